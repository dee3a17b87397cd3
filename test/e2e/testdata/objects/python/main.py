"""Transfers large objects with Covey's SDK."""

import zlib

import covey

photos = covey.bucket("photos")


def handler(event, context):
    if event[0] == "copy":
        return photos.put(event[2], photos.open(event[1]))
    photos.put("whole", photos.get(event[1]))
    checksum, stale = zlib.crc32(photos.get("whole")), photos.open("whole")
    photos.put("whole", b"replaced")
    try:
        photos.put("torn", stale)
    except covey.Conflict:
        return checksum
