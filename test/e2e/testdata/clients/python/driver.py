"""Performs the steps of the conformance suite with the Python SDK. See clients_test.go for the format.

As a program it takes a mode: blocking, async or fake. As a module it has the functions `task` and `inside`.
"""

import asyncio
import concurrent.futures
import contextlib
import json
import multiprocessing
import os
import sys
import time

import covey

LISTS = "list", "schedules"


def task(event, context):
    if "progress" in event:
        covey.progress(event["progress"])
    if "needs" in event and covey.table("notes").get(event["needs"]) is None:
        raise covey.Error("Missing", "the item is missing", final=True)
    if "crash" in event:
        raise TypeError(event["crash"])
    if "status" in event:
        context.set_status(event["status"])
    for n in range(event.get("headers", 0) if isinstance(event, dict) else 0):
        context.set_attribute(f"x-detail-{n}", "x" * (60_000 // event["headers"]))
    if "fork" in event:
        with multiprocessing.get_context("fork").Pool(1) as pool:
            return pool.apply(submit_task)
    if "sleep" in event:
        time.sleep(event["sleep"])
    if "steps" in event:
        return {"group": context.group, "outcomes": [inside(step) for step in event["steps"]]}
    if "record" in event:
        return covey.table("notes").put(f"{event['record']}/{context.request_id}", 1)
    if "after" in event:
        return context.after and context.after._asdict()
    if "attribute" in event:
        return context.attributes.get(event["attribute"])
    return event


def submit_task():
    return covey.submit("task", {})


def method_of(step, rename=lambda name: name):
    options, subject = step.get("options") or {}, covey
    if step.get("on") == "select":
        subject, options = covey.select(**options), {}
    elif step.get("on"):
        subject = getattr(covey, step["on"])(step.get("name"))
    if "each" in options:
        options["each"] = lambda payload: payload["options"]
    options = {name: value for name, value in options.items() if name != "receipt"}
    return lambda: getattr(subject, rename(step["op"]))(*step.get("args") or (), **options)


def plain(value, step):
    if isinstance(value, covey.CallID) and "receipt" in step.get("options", ()):
        return {"id": value, "duplicate": value.duplicate}
    if isinstance(value, covey.Schedule):
        return {**vars(value), "next": value.next and value.next.isoformat().replace("+00:00", "Z"), "last": value.last and value.last.isoformat()}
    if isinstance(value, covey.Item):
        return {"key": value.key, "text": value.text(), "revision": value.revision, "type": value.content_type, "attributes": value.attributes}
    if isinstance(value, covey.Reply):
        return value.text() if value.content_type.startswith("text/") else value.json()
    return [plain(item, step) for item in value] if isinstance(value, list) else value


def failure(err):
    details = {"ids": err.ids, "notStarted": isinstance(err, covey.NotStarted), "retryId": err.retry_id}
    return {"error": {"type": err.type, "message": err.message, "platform": err.platform, **details}}


def inside(step, context=None):
    if step["op"] == "together":
        with concurrent.futures.ThreadPoolExecutor(64) as threads:
            return {"value": list(threads.map(inside, step["args"]))}
    try:
        value = method_of(step)()
        return {"value": plain(list(value) if step["op"] in LISTS else value, step)}
    except covey.Error as err:
        return failure(err)


async def awaited(step):
    if step["op"] == "together":
        return {"value": await asyncio.gather(*map(awaited, step["args"]))}
    try:
        value = method_of(step, lambda name: "await_" if name == "wait" else "a" + name)()
        return {"value": plain([item async for item in value] if step["op"] in LISTS else await value, step)}
    except covey.Error as err:
        return failure(err)


async def main(mode):
    loop, threads, tasks = asyncio.get_running_loop(), concurrent.futures.ThreadPoolExecutor(64), set()

    async def answer(step):
        try:
            outcome = await (awaited(step) if mode == "async" else loop.run_in_executor(threads, inside, step))
        except Exception as err:
            outcome = {"error": {"type": "DriverFailed", "message": repr(err)}}
        print(json.dumps({"n": step["n"], **outcome}), flush=True)

    while line := await asyncio.to_thread(sys.stdin.readline):
        tasks.add(asyncio.create_task(answer(json.loads(line))))


if __name__ == "__main__":
    import covey.testing

    functions = {"task": task}
    if os.environ.get("CALLEE") == "task":
        functions = {}
        covey.task(name="task")(lambda event, /: task(event, covey.current()))
    fake = covey.testing.Cluster(functions, ["table/notes", "bucket/files", "queue/mail", "queue/chores", "topic/news"])
    with fake if sys.argv[1] == "fake" else contextlib.nullcontext():
        asyncio.run(main(sys.argv[1]))
