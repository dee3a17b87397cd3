"""Runs a Python Lambda package with preload, in the workers of the runtime python.

This process has replaced the relay, and speaks to the node itself. It therefore also does the
relay's part of a call: the context of environment.go, and the log format of logs.go.
"""

import gc
import json
import os
import re
import socket
import sys
import time
import types

import covey_lambda as client

CLIENT_MODULES = frozenset(sys.modules)

import covey
from covey_runtime import snapshot
from covey_runtime.host import Node
from covey_runtime.instance import Instance

TRACEPARENT = re.compile(r"..-([0-9a-f]{8})([0-9a-f]{24})-([0-9a-f]{16})-([0-9a-fA-F]{2})")
LEVELS = {"CRITICAL": "error", "ERROR": "error", "WARNING": "warn", "DEBUG": "debug"}


class NodeFormatter(client.JSONFormatter):
    """Writes Lambda's JSON format as the relay would have translated it."""

    def fields(self, record):
        line = super().fields(record)
        line["@level"] = LEVELS.get(line.pop("level"), "info")
        line["@message"] = line.pop("message")
        line["@timestamp"] = line.pop("timestamp")
        request_id = line.pop("requestId")
        if request_id:
            line["request_id"] = request_id
        return line


class Handler:
    """Calls a Lambda handler on behalf of a worker."""

    __covey_raw__ = True

    def __init__(self, function, given):
        """given is the handover of preload.go."""
        self.function = function
        self.given = given
        self.merged = False

    def __call__(self, payload, context):
        if not self.merged:  # As on Lambda, stdout and stderr share a pipe to preserve their order.
            os.dup2(1, 2)
            self.merged = True
        headers = self.headers(context)
        client.current.request_id = context.request_id
        os.environ["_X_AMZN_TRACE_ID"] = xray_trace(context.trace)
        try:
            answer = self.function(client.take_event(payload or b"{}"), client.LambdaContext(headers))
            answer, context._reply_content_type = client.give_answer(answer)
        except Exception as error:
            described = client.describe(error, context.request_id)
            client.log_error(described)
            raise failure_of(described) from None
        finally:
            client.flush()
        return answer

    def headers(self, context):
        """Returns the headers that the Runtime API would have sent with the event."""
        deadline = context.deadline or time.time() + self.given.timeout_ms / 1000
        return {
            "lambda-runtime-aws-request-id": context.request_id,
            "lambda-runtime-deadline-ms": int(deadline * 1000),
            "lambda-runtime-invoked-function-arn": self.given.arn,
            "lambda-runtime-client-context": self.client_context(context.attributes),
        }

    def client_context(self, attributes):
        """Returns the input's name or the fencing token, or else the caller's context without any key that could pass for one."""
        fence, prefix = self.given.fencing_token, self.given.sender_prefix
        for name in (self.given.input_name, fence):
            if attributes.get(name):
                return json.dumps({"custom": {name: attributes[name]}})
        text = attributes.get(self.given.client_context)
        if not text:
            return None

        def escape(pairs):
            return {prefix + name if name.casefold() == fence else name: value for name, value in pairs}

        try:
            return json.dumps(json.loads(text, object_pairs_hook=escape))
        except (ValueError, RecursionError):
            return None


def xray_trace(traceparent):
    """Converts a W3C traceparent to X-Ray's format. Without one, it begins a trace that is not sampled."""
    parts = TRACEPARENT.match(traceparent)
    if parts is None:
        return "Root=1-%08x-%s;Parent=%s;Sampled=0" % (int(time.time()), os.urandom(12).hex(), os.urandom(8).hex())
    return "Root=1-%s-%s;Parent=%s;Sampled=%d" % (*parts.group(1, 2, 3), int(parts[4], 16) & 1)


def failure_of(described):
    """Converts an error in the Runtime API's format, as failureOf in api.go does."""
    stack = "".join(described["stackTrace"]).rstrip("\n")
    unhandled = bool(stack) or described["errorType"].startswith("Runtime.")
    return covey.Error(described["errorType"], described["errorMessage"], stack=stack, unhandled=unhandled)


def unhide_modules(root):
    """Lets the package have a module with the name of one that only preload needs, such as covey."""
    own = {name.removesuffix(".py") for name in os.listdir(root) if name.endswith(".py") or os.path.isfile(f"{root}/{name}/__init__.py")}
    for name in set(sys.modules) - CLIENT_MODULES:
        if name.partition(".")[0] in own:
            del sys.modules[name]


def load(given):
    """Imports the package's handler."""
    unhide_modules(os.environ["LAMBDA_TASK_ROOT"])
    hold = client.enter_package()
    client.set_up_logging(NodeFormatter)
    try:
        function = client.load(os.environ["_HANDLER"])
        if hold:
            hold.install()
    except Exception as error:
        raise failure_of(client.describe(error)) from None
    return Handler(function, given)


def main():
    gc.disable()  # What is loaded now is permanent.
    given = types.SimpleNamespace(**json.loads(os.environ.pop("_COVEY_LAMBDA_HANDOVER")))
    client.HIDDEN += (os.path.abspath(__file__),)
    os.set_inheritable(given.plane, False)
    plane = socket.socket(fileno=given.plane)
    plane.setblocking(True)
    instance = Instance(plane)
    instance.setup = given  # The relay has read SETUP, and workers need only its memory.
    covey._host._node = Node(instance)
    instance.run(lambda: snapshot.serve(instance, lambda: load(given)))
