"""The worker of a function app for Python. Microsoft's library lists the functions and converts all values.

worker.go describes the messages. The main thread runs the event loop, a second one reads, and a pool runs plain handlers.
"""

import asyncio
import base64
import concurrent.futures
import contextvars
import importlib
import inspect
import json
import logging
import os
import signal
import socket
import sys
import threading
import traceback
import types
import typing

LEVELS = {"trace": 1, "debug": 10, "information": 20, "warning": 30, "error": 40, "critical": 50, "none": 100}
THREADS = int(os.environ.get("PYTHON_THREADPOOL_THREAD_COUNT") or 32)

current = contextvars.ContextVar("request", default={})
thread_local = threading.local()
functions = {}
meta = None  # azure.functions.meta, once the app's packages are on the path


class LogHandler(logging.Handler):
    """Writes records in Covey's format, with the call that they belong to."""

    def emit(self, record):
        try:
            level = "error" if record.levelno >= 40 else "warn" if record.levelno >= 30 else "info" if record.levelno >= 20 else "debug"
            line = {"@level": level, "@message": self.format(record)}
            if request := current.get():
                line.update(request_id=request["requestId"], azure_function=request["function"])
            sys.stderr.write(json.dumps(line) + "\n")
        except Exception:
            self.handleError(record)


class Out:
    """The argument for an output binding."""

    value = None

    def set(self, val):
        self.value = val

    def get(self):
        return self.value


def to_datum(data):
    if not data:
        return None
    ((kind, value),) = data.items()
    if kind == "bytes":
        value = base64.b64decode(value)
    elif kind == "collectionBytes":
        kind, value = "collection_bytes", types.SimpleNamespace(bytes=[base64.b64decode(one) for one in value["bytes"]])
    elif kind == "http":
        http, value = value, {"body": to_datum(value["body"]) or meta.Datum(b"", "bytes")}
        for name in "method", "url":
            value[name] = meta.Datum(http[name], "string")
        for name in "headers", "query", "params":
            value[name] = {key: meta.Datum(text, "string") for key, text in http.get(name, {}).items()}
    return meta.Datum(value, kind)


def from_datum(datum):
    if datum.type == "bytes":
        return {"bytes": base64.b64encode(datum.value).decode()}
    if datum.type != "http":
        return {datum.type: datum.value}
    http = datum.value
    headers = {name: value.value for name, value in http["headers"].items()}
    cookies = [{"raw": morsel.OutputString()} for cookie in http.get("cookies") or () for morsel in cookie.values()]
    return {"http": {"statusCode": http["status_code"].value, "headers": headers, "cookies": cookies, "body": from_datum(http["body"])}}


def encode(kind, value):
    """Convert an output. As in Azure, one that the library does not know may still be a plain value."""
    converter = meta.get_binding_registry().get(kind)
    try:
        datum = converter.encode(value, expected_type=None) if converter else None
    except NotImplementedError:
        datum = None
    if datum is not None and datum.type is not None:
        return from_datum(datum)
    if isinstance(value, (bytes, bytearray)):
        return from_datum(meta.Datum(value, "bytes"))
    return {"string": value} if isinstance(value, str) else {"json": json.dumps(value, allow_nan=False)}


def decode(kind, annotation, datum, metadata):
    """Convert an input. A parameter of the type str or bytes gets the plain value."""
    converter = meta.get_binding_registry().get(kind)
    if datum is None:
        return None
    if annotation is str and isinstance(datum.value, bytes):
        return datum.value.decode()  # a parameter of the type bytes takes what is not UTF-8
    if annotation is bytes and isinstance(datum.value, str):
        return datum.value.encode()
    if converter is None or annotation in (str, bytes) and isinstance(datum.value, annotation):
        return datum.value
    return converter.decode(datum, trigger_metadata=metadata)


class Function:
    """A handler with its bindings."""

    def __init__(self, declared, handler, directory):
        self.declared, self.handler, self.directory = declared, handler, directory
        self.is_async = inspect.iscoroutinefunction(handler)
        parameters = inspect.signature(handler).parameters
        try:
            self.annotations = typing.get_type_hints(handler)
        except Exception:  # A name may exist only for type checkers.
            self.annotations = {name: parameter.annotation for name, parameter in parameters.items()}
        self.types = {binding["name"]: binding["type"] for binding in declared["bindings"]}
        self.outputs = [b["name"] for b in declared["bindings"] if b.get("direction", "in").lower() != "in" and b["name"] != "$return"]
        self.takes_context = "context" in parameters and "context" not in self.types
        for binding in declared["bindings"]:
            if "azurefunctions.extensions" in repr(self.annotations.get(binding["name"])):
                binding["sdkBinding"] = True

    def arguments(self, request):
        metadata = {name: to_datum(data) for name, data in request["triggerMetadata"].items()}
        values = {name: Out() for name in self.outputs}
        for position, given in enumerate(request["inputData"]):
            name = given["name"]
            own_metadata = metadata if position == 0 else {}
            values[name] = decode(self.types[name], self.annotations.get(name), to_datum(given["data"]), own_metadata)
        if self.takes_context:
            retry = request.get("retryContext", {})
            thread_local.invocation_id = request["invocationId"]
            values["context"] = types.SimpleNamespace(
                invocation_id=request["invocationId"],
                function_name=request["function"],
                function_directory=self.directory,
                thread_local_storage=thread_local,
                trace_context=types.SimpleNamespace(trace_parent=request.get("traceParent", ""), trace_state="", attributes={}),
                retry_context=types.SimpleNamespace(retry_count=retry.get("retryCount", 0), max_retry_count=retry.get("maxRetryCount", 0), rpc_exception=None),
            )
            values["context"].trace_context.Traceparent = request.get("traceParent", "")
            values["context"].trace_context.Tracestate = ""
        return values

    def reply(self, arguments, result):
        values = {name: arguments[name].get() for name in self.outputs}
        if "$return" in self.types:
            values["$return"] = result
        try:
            return {"outputs": {name: encode(self.types[name], value) for name, value in values.items() if value is not None}}
        except Exception as error:
            return {"error": {"type": "BadResult", "message": f"the handler's result cannot be encoded: {error}"}}


def load_decorated(directory, script):
    """Yield the functions of model v2."""
    import azure.functions

    module = importlib.import_module(script[:-3].replace("/", "."))
    apps = {id(value): value for value in vars(module).values() if isinstance(value, azure.functions.FunctionRegister)}
    if len(apps) != 1:
        raise ValueError(f"{script} must have one FunctionApp, and has {len(apps)}")
    for function in apps.popitem()[1].get_functions():
        bindings = [json.loads(binding) for binding in function.get_raw_bindings()]
        retry = function.get_settings_dict("retry_policy") if hasattr(function, "get_settings_dict") else None
        yield Function({"name": function.get_function_name(), "bindings": bindings, "retry": retry}, function.get_user_function(), directory)


def load_folders(directory, folders):
    """Yield the functions of model v1. They are modules of the package __app__, so that relative imports work."""
    package = sys.modules["__app__"] = types.ModuleType("__app__")
    package.__path__ = [directory]
    for declared in folders:
        script = os.path.normpath(os.path.join(declared["name"], declared["scriptFile"] or "__init__.py"))
        module = importlib.import_module("__app__." + script.removesuffix(".py").removesuffix("/__init__").replace("/", "."))
        yield Function(declared, getattr(module, declared["entryPoint"] or "main"), os.path.join(directory, declared["name"]))


def load(request):
    global meta
    directory = request["directory"]
    sys.path[0] = directory
    sys.path += [directory + "/.python_packages/lib/site-packages", directory + "/.azure-worker/python"]
    logging.basicConfig(level=LEVELS.get(request["logLevel"], logging.INFO), format="%(message)s", handlers=[LogHandler()])
    meta = importlib.import_module("azure.functions.meta")
    script = os.environ.get("PYTHON_SCRIPT_FILE_NAME", "function_app.py")
    decorated = os.path.exists(os.path.join(directory, script))
    for function in load_decorated(directory, script) if decorated else load_folders(directory, request["functions"] or ()):
        functions[function.declared["name"]] = function
    return {"functions": [function.declared for function in functions.values()]}


def failure(error):
    stack = "".join(traceback.format_exception(type(error), error, error.__traceback__.tb_next))
    return {"error": {"type": type(error).__name__, "message": str(error), "stack": stack}}


class Host:
    """The connection to the host."""

    def __init__(self, path):
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.connect(path)
        self.lines = self.socket.makefile("rb", 1 << 16)
        self.writing = threading.Lock()
        self.loop = asyncio.new_event_loop()
        self.pool = concurrent.futures.ThreadPoolExecutor(THREADS)
        self.tasks = set()  # The loop itself has only weak references.

    def send(self, request, reply):
        line = json.dumps({"id": request.get("id", 0), **reply}, default=str).encode() + b"\n"
        with self.writing:
            self.socket.sendall(line)

    def call(self, function, request):
        token = current.set(request)
        try:
            arguments = function.arguments(request)
            reply = function.reply(arguments, function.handler(**arguments))
        except BaseException as error:
            reply = failure(error)
        current.reset(token)
        self.send(request, reply)

    async def call_async(self, function, request):
        current.set(request)
        try:
            arguments = function.arguments(request)
            reply = function.reply(arguments, await function.handler(**arguments))
        except BaseException as error:
            reply = failure(error)
        self.send(request, reply)

    def start_task(self, function, request):
        task = self.loop.create_task(self.call_async(function, request))
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    def read(self):
        try:
            for line in self.lines:
                request = json.loads(line)
                function = functions.get(request.get("function"))
                if function is None:  # A ping must show that the loop runs.
                    self.loop.call_soon_threadsafe(self.send, request, {})
                elif function.is_async:
                    self.loop.call_soon_threadsafe(self.start_task, function, request)
                else:
                    self.pool.submit(self.call, function, request)
        except BaseException:
            traceback.print_exc()
        os._exit(1)

    def run(self):
        asyncio.set_event_loop(self.loop)
        request = json.loads(self.lines.readline())
        try:
            reply = load(request)
        except BaseException as error:
            reply = failure(error)
        self.send(request, reply)
        threading.Thread(target=self.read, daemon=True).start()
        asyncio.set_event_loop(self.loop)  # The app may have used asyncio.run.
        self.loop.add_signal_handler(signal.SIGTERM, self.loop.stop)
        self.loop.run_forever()


if __name__ == "__main__":
    Host(sys.argv.pop()).run()
