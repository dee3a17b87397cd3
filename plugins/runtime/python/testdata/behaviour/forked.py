"""A plain function whose module may be forked."""

import atexit
import os
import random
import tempfile
import time

LOADED_BY = os.getpid()
generator = random.Random()
handled = []
atexit.register(lambda: print("flushed", *handled))


def handler(event, context):
    """Wait until as many calls as the event says are running, and describe this worker."""
    if event["then"] == "hang":
        print("unfinished", end="")
        time.sleep(3600)
    with open(os.path.join(event["folder"], context.request_id), "w"):
        pass
    while len(os.listdir(event["folder"])) < event["calls"]:
        time.sleep(0.005)
    if event["then"] == "crash":
        os.abort()
    handled.append(context.request_id)
    print("line of", context.request_id, flush=True)
    os.system("echo child of " + context.request_id)
    own = [os.getpid(), random.random(), generator.random(), tempfile.gettempdir()]
    return {"Own": [str(value) for value in own], "LoadedBy": LOADED_BY}
