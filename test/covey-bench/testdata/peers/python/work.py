"""The task of every system in Python, and the step of their workflows. See package driver for their input."""

import asyncio
import time


def log(event):
    if event["log"]:
        print("handling", len(event["text"]), "bytes", flush=True)


def work(event, result):
    log(event)
    if event["ms"]:
        time.sleep(event["ms"] / 1000)
    return result


async def awork(event, result):
    log(event)
    if event["ms"]:
        await asyncio.sleep(event["ms"] / 1000)
    return result


def task(event, context=None):
    return work(event, {"size": len(event["text"])})


async def atask(event, context):
    return await awork(event, {"size": len(event["text"])})
