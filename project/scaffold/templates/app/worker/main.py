"""Counts the words of a note, and stores it."""

import covey


def counted(note):
    return {**note, "words": len(note["text"].split())}


def handler(note, context):
    print("storing", note["id"])
    covey.table("notes").put(note["id"], counted(note))  # a redelivery writes the same again
