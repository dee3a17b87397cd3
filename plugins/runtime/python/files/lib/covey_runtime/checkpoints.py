"""Gives AWS's durable execution SDK a client that sends checkpoints on the instance's socket.

boto3 is then imported only if a request needs HTTP. An SDK of another shape keeps its own client.
See events/durable/DESIGN.md.
"""

from __future__ import annotations

import builtins
import itertools
import json
import os
import sys
from collections.abc import Callable, Sequence
from datetime import datetime, timezone
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from threading import current_thread, main_thread
from types import ModuleType, SimpleNamespace
from typing import Any

import covey
from covey import _host

_MODULE = "aws_durable_execution_sdk_python.lambda_service"


def install() -> None:
    """Take effect once the function imports the SDK. Without an endpoint and a key, HTTP would not lead to this cluster."""
    if os.environ.get("AWS_ENDPOINT_URL") and os.environ.get("AWS_ACCESS_KEY_ID"):
        sys.meta_path.insert(0, _Finder())


class _Finder:
    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path, target) if name == _MODULE else None
        if spec is not None and type(spec.loader) is SourceFileLoader:
            spec.loader = _Loader(name, spec.loader.path)
        return spec


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        """Run the SDK's module with placeholders for boto3. If it needs more of them than their names, run it as it is."""
        names = vars(module)
        pristine = dict(names)
        names["__builtins__"] = own = {**vars(builtins), "__import__": _import_placeholder}
        try:
            super().exec_module(module)
            fits = _fits(module)
        except Exception:
            fits = False
        own["__import__"] = builtins.__import__
        if fits:
            module.LambdaClient._cached_boto_client = _Client(lambda: _http_client(module))
            return
        names.clear()
        names.update(pristine)
        super().exec_module(module)


_BOTO3, _CONFIG = object(), object()


def _import_placeholder(name: str, *args: Any, **kwargs: Any) -> object:
    if name == "boto3":
        return _BOTO3
    if name == "botocore.config":
        return SimpleNamespace(Config=_CONFIG)
    return builtins.__import__(name, *args, **kwargs)


def _fits(module: Any) -> bool:
    """Return whether the module keeps its client where we expect, and uses boto3 only to create that."""
    create = module.LambdaClient.initialize_client.__code__
    if module.LambdaClient._cached_boto_client is not None or "_cached_boto_client" not in create.co_names:
        return False
    placeholders = {name for name, value in vars(module).items() if value is _BOTO3 or value is _CONFIG}
    nested = list(module.__loader__.get_code(_MODULE).co_consts)
    for code in nested:
        if type(code) is type(create) and code != create:
            if placeholders.intersection(code.co_names):
                return False
            nested.extend(code.co_consts)
    return placeholders <= {"boto3", "Config"}


def _http_client(module: Any) -> Any:
    """Return the client that the SDK would have created."""
    import boto3
    from botocore.config import Config

    module.boto3, module.Config = boto3, Config
    uncached: Any = type("LambdaClient", (module.LambdaClient,), {"_cached_boto_client": None})
    uncached.initialize_client()
    return uncached._cached_boto_client


class _Client:
    """Stands in for boto3's Lambda client, and leaves all to that but the checkpoints that succeed."""

    def __init__(self, create: Callable[[], Any]) -> None:
        self._create = create
        self._http: Any = None
        self._numbers = itertools.count()  # A ClientToken must be unique only within its invocation.

    def __getattr__(self, name: str) -> Any:
        if self._http is None:
            self._http = self._create()
        return getattr(self._http, name)

    def checkpoint_durable_execution(self, *, DurableExecutionArn: str, **request: Any) -> Any:
        request.setdefault("ClientToken", str(next(self._numbers)))  # With it, a repetition is harmless.
        node: Any = _host._node
        try:
            reply = node.call("checkpoint", DurableExecutionArn, json.dumps(request).encode(), "", None, reads=current_thread() is not main_thread())
        except (covey.Error, TypeError):
            # The API takes larger requests, and has the errors by which the SDK decides between a retry and a failure.
            # Only boto3 can encode a value that is no JSON.
            return self.__getattr__("checkpoint_durable_execution")(DurableExecutionArn=DurableExecutionArn, **request)
        response = json.loads(reply)
        for operation in response["NewExecutionState"]["Operations"]:
            for fields in (operation, operation.get("StepDetails", ()), operation.get("WaitDetails", ())):
                for name in fields:
                    if name.endswith("Timestamp"):
                        fields[name] = datetime.fromtimestamp(fields[name], timezone.utc)
        return response
