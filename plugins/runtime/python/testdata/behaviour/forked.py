"""A plain function whose module has state that workers must not share."""

import atexit
import os
import random
import tempfile
import time
import uuid

LOADED_BY = os.getpid()
generator = random.Random()
PREFIX = uuid.uuid4()  # of IDs
handle, certificate = tempfile.mkstemp()
os.close(handle)
atexit.register(os.remove, certificate)
handled = []
atexit.register(lambda: print("flushed", *handled))


def handler(event, context):
    """Wait until as many calls as the event says are running, and describe this worker."""
    if event["then"] == "hang":
        print("unfinished", end="")
        try:
            time.sleep(3600)
        finally:
            time.sleep(3600)  # Only a kill ends this.
    with open(os.path.join(event["folder"], context.request_id), "w"):
        pass
    while len(os.listdir(event["folder"])) < event["calls"]:
        time.sleep(0.005)
    if event["then"] == "crash":
        os.abort()
    if event["then"] == "exit":
        raise SystemExit(3)
    os.stat(certificate)
    handled.append(context.request_id)
    print("line of", context.request_id, flush=True)
    os.system("echo child of " + context.request_id)
    own = [os.getpid(), random.random(), generator.random(), tempfile.gettempdir(), PREFIX]
    return {"Own": [str(value) for value in own], "LoadedBy": LOADED_BY}
