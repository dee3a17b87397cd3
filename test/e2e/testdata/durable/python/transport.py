"""Records a step, and returns its length from a replay. ../nodejs/transport.js does the same."""

import sys

from aws_durable_execution_sdk_python import durable_execution, state
from aws_durable_execution_sdk_python.config import Duration

state._STOP_SIGNAL_POLL_SECONDS = 3600  # An invocation ends only if the runtime wakes the SDK's thread.


@durable_execution
def handler(event, context):
    text = context.step(lambda _: '"' * event["quotes"], name=event["step"])
    context.wait(Duration.from_seconds(1))
    if event["step"] == "small" and "botocore" in sys.modules:
        raise ValueError("botocore has been imported")
    if state._BLOCKED_CALLER_WAIT_SECONDS >= 1e-6:
        raise ValueError("the SDK waits before a checkpoint")
    return len(text)
