"""Performs the driver's steps inside a host.

As a module it has apps for Gunicorn and uvicorn, which take a step in each request. As a program it reads steps when
Python is about to exit: in an `atexit` handler, or in a `thread` that outlives the main one. A second argument selects the async forms.
"""

import asyncio
import atexit
import json
import sys
import threading

import driver


def wsgi(environ, start_response):
    import django.utils.asyncio

    outcome = driver.inside(json.loads(environ["wsgi.input"].read()))
    django.utils.asyncio.async_unsafe(lambda: None)()  # This guards each of Django's queries, and raises if the thread has a loop.
    start_response("200 OK", [])
    return [json.dumps(outcome).encode()]


async def asgi(scope, receive, send):
    body, more = b"", True
    while more:
        message = await receive()
        body, more = body + message["body"], message.get("more_body")
    outcome = await driver.awaited(json.loads(body))
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": json.dumps(outcome).encode()})


def serve():
    if sys.argv[1] == "thread":
        threading.main_thread().join()
    for step in map(json.loads, sys.stdin):
        outcome = asyncio.run(driver.awaited(step)) if sys.argv[2:] else driver.inside(step)
        print(json.dumps({"n": step["n"], **outcome}), flush=True)


if __name__ == "__main__":
    if sys.argv[1] == "thread":
        threading.Thread(target=serve).start()
    else:
        atexit.register(serve)
