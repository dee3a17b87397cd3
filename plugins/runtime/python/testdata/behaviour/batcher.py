"""The first call starts a task that makes host calls for all calls."""

import asyncio

import covey

requests = task = None


async def serve():
    while True:
        done = await requests.get()
        done.set_result(await covey.ainvoke("other"))


async def handler(event, context):
    global requests, task
    if task is None:
        requests, task = asyncio.Queue(), asyncio.create_task(serve())
    done = asyncio.get_running_loop().create_future()
    requests.put_nowait(done)
    return f"task {(await done).text()}, handler {(await covey.ainvoke('other')).text()}"
