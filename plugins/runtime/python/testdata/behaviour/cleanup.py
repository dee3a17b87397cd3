"""Handlers that are busy in some way when their call ends, and record that in a table."""

import asyncio
import subprocess
import time

import covey


def spin():
    while True:
        pass


def swallow():
    while True:
        try:
            time.sleep(60)
        except Exception:
            pass


def chatter():
    while True:
        covey.table("t").get("any")


WAYS = {
    "sleep": lambda context: time.sleep(3600),
    "spin": lambda context: spin(),
    "swallow": lambda context: swallow(),
    "chatter": lambda context: chatter(),
    "child": lambda context: subprocess.run(["sleep", "3600"]),
    "loop": lambda context: asyncio.run(asyncio.sleep(3600)),
    "invoke": lambda context: covey.invoke("never"),
    "watch": lambda context: context.cancelled.wait(),
}


def plain(event, context):
    if event not in WAYS:
        return None
    if event == "watch":
        assert not context.cancelled.is_set()
    try:
        covey.table("t").put("began", 1)
        WAYS[event](context)
    finally:
        time.sleep(0.05)  # A second interrupt would come here.
        covey.table("t").put("cleaned", 1)


async def awaiting(event, context):
    if event not in WAYS:
        return
    try:
        await covey.table("t").aput("began", 1)
        await (covey.ainvoke("never") if event == "invoke" else asyncio.sleep(3600))
    finally:
        await asyncio.sleep(0.05)
        await covey.table("t").aput("cleaned", 1)
