"""An order in three releases: with a bug, with a step that old histories lack, and fixed. ../nodejs/order.js does the same."""

import contextlib
import json
import os
import time
import urllib.request

from aws_durable_execution_sdk_python import durable_execution
from aws_durable_execution_sdk_python.config import MapConfig, NestingType, StepConfig
from aws_durable_execution_sdk_python.retries import RetryDecision

RELEASE = os.environ["RELEASE"]


@durable_execution
def handler(order, context):
    def tell(step, detail=""):
        note = {"execution": order["name"], "step": step, "detail": detail}
        urllib.request.urlopen(os.environ["WITNESS"], json.dumps(note).encode()).close()

    def charge(c):
        c.step(lambda _: tell("charge"), name="charge")

    if RELEASE == "misfit" and "subtle" in order:
        with contextlib.suppress(Exception):  # which includes the SDK's report of the mismatch
            context.step(lambda _: tell("check"), name="check")
    elif RELEASE == "misfit":
        context.step(lambda _: tell("check"), name="check")
    if "nested" in order:
        context.run_in_child_context(charge, name="pay")
        if RELEASE == "bug":
            raise ValueError("a bug outside steps")
    else:
        charge(context)
    if "items" in order:
        pairs = MapConfig(max_concurrency=2, nesting_type=NestingType[order["nesting"]])
        context.map(order["items"], lambda c, item, *_: c.step(lambda _: tell(item)), config=pairs)
    for i in range(order.get("steps", 0)):
        context.step(lambda _: tell(f"step {i}") or time.sleep(0.1))
    if "approvers" in order:
        context.map(order["approvers"], lambda c, who, *_: c.wait_for_callback(lambda id, _: tell(who, id)))
    once = StepConfig(retry_strategy=lambda *_: RetryDecision.no_retry())
    context.step(lambda _: tell("ship", order["zip"] if RELEASE == "bug" else ""), name="ship", config=once)
    return 1
