"""A case for each group of durable operations. ../nodejs/app.js has the same cases and results."""

import json
import os
import urllib.request
import uuid

import boto3
from aws_durable_execution_sdk_python import durable_execution
from aws_durable_execution_sdk_python.config import CallbackConfig, Duration, MapConfig, StepConfig
from aws_durable_execution_sdk_python.exceptions import DurableOperationError
from aws_durable_execution_sdk_python.retries import RetryDecision
from aws_durable_execution_sdk_python.waits import WaitForConditionConfig, WaitForConditionDecision

SECOND, HOUR = Duration(1), Duration(3600)


def failure(operation):
    try:
        return operation()
    except DurableOperationError as err:
        return f"failed: {err}"


class Cases:
    def __init__(self, event):
        self.event = event

    def tell(self, step, **note):
        note.update(execution=self.event["name"], step=step)
        urllib.request.urlopen(os.environ["WITNESS"], json.dumps(note).encode()).close()

    def witnessed(self, c, name, value=None, detail=None):
        """Runs a step that returns value, and reports it as durabletest.Note describes."""

        def body(_):
            run = uuid.uuid4().hex
            self.tell(name, run=run, detail=detail or os.environ["AWS_ENDPOINT_URL"])
            return [run, value]

        run, stored = c.step(body, name)
        self.tell(name, run=run, acknowledged=True)
        return stored

    def step(self, c):
        return self.witnessed(c, "middle", "héllo")

    def retry(self, c):
        def body(step):
            if step.attempt < 2:
                raise ValueError("declined")
            return step.attempt

        def attempts(n):
            return c.step(body, config=StepConfig(lambda _, made: RetryDecision(made < n, SECOND)))

        return [attempts(2), failure(lambda: attempts(1))]

    def wait(self, c):
        c.wait(SECOND)
        return self.step(c)

    def child(self, c):
        return c.run_in_child_context(lambda outer: [outer.run_in_child_context(self.wait)])

    def callback(self, c):
        callback = c.create_callback(config=CallbackConfig(HOUR, HOUR))
        self.witnessed(c, "submit", detail=callback.callback_id)
        return failure(callback.result)

    rejected = callback

    def timeouts(self, c):
        callbacks = [c.create_callback(config=config) for config in (CallbackConfig(SECOND), CallbackConfig(HOUR, SECOND))]
        return ["timed out" in failure(callback.result) for callback in callbacks]

    def submitter(self, c):
        return c.wait_for_callback(lambda callback, _: self.tell("submit", detail=callback))

    def invoke(self, c):
        return [c.invoke("echo", 7), c.invoke("python:$LATEST", {"case": "step", "name": self.event["name"] + "-callee"})]

    def condition(self, c):
        config = WaitForConditionConfig(lambda n, _: WaitForConditionDecision(n < 20, SECOND), 5)
        return c.wait_for_condition(lambda n, _: 2 * n, config)

    def parallel(self, c):
        return c.parallel([self.wait, self.condition, lambda branch: self.witnessed(branch, "third", 3)]).get_results()

    def map(self, c):
        return c.map([1, 2, 3], lambda item, n, *_: self.witnessed(item, f"item-{n}", n * n), config=MapConfig(2)).get_results()

    def large(self, c):
        """The steps need more than one page, and the context's result is too large for a checkpoint."""
        text = self.event["text"]
        whole = c.run_in_child_context(lambda child: "".join(self.witnessed(child, f"part-{n}", text) for n in range(4)))
        return [len(whole), whole == 4 * text]

    def denied(self, c):
        api, callback = boto3.client("lambda"), c.create_callback()
        own = {"DurableExecutionArn": c.execution_context.durable_execution_arn}

        def refusal(operation, part="Code", **arguments):
            try:
                operation(**arguments)
            except api.exceptions.ClientError as err:
                return err.response["Error"][part]

        return [
            refusal(api.send_durable_execution_callback_success, CallbackId=callback.callback_id),
            refusal(api.get_durable_execution_history, **own),
            refusal(api.stop_durable_execution, **own),
            "function/echo" in str(failure(lambda: c.invoke("echo", 7))),
            "StopDurableExecutionsByFunction" in refusal(api.stop_durable_executions_by_function, "Message", FunctionName="python", ExecutionStatuses=["RUNNING"]),
        ]


@durable_execution
def handler(event, c):
    cases = Cases(event)
    cases.witnessed(c, "first")
    result = getattr(cases, event["case"])(c)
    c.wait(SECOND)  # The result therefore comes from a replay.
    cases.witnessed(c, "last")
    return result
