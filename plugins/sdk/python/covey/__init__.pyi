# The types are apart from the code, because importing typing would slow every cold start.
# test/packaging compares the two.

import io
import logging
import os
import threading
from collections.abc import AsyncIterator, Callable, Generator, Iterable, Iterator, Mapping
from typing import Any, TypeVar

from typing_extensions import Self

__all__ = [
    "Bucket",
    "Cancelled",
    "Conflict",
    "Context",
    "Error",
    "Item",
    "LogHandler",
    "NotFound",
    "NotStarted",
    "Reply",
    "Source",
    "Store",
    "ainvoke",
    "as_file",
    "asubmit",
    "bucket",
    "bus",
    "current",
    "invoke",
    "queue",
    "raw",
    "stream",
    "submit",
    "table",
    "topic",
]
__version__: str

_Handler = TypeVar("_Handler", bound=Callable[..., object])

class Context:
    request_id: str
    attempt: int
    app: str
    function: str
    version: int
    node: str
    content_type: str
    trace: str
    depth: int
    attributes: dict[str, str]
    def __init__(
        self,
        request_id: str = "",
        *,
        attempt: int = 1,
        app: str = "default",
        function: str = "",
        version: int = 0,
        node: str = "",
        content_type: str = "",
        trace: str = "",
        depth: int = 0,
        attributes: Mapping[str, str] | None = None,
        timeout: float | None = None,
        payload: bytes = b"",
    ) -> None: ...
    @property
    def aws_request_id(self) -> str: ...
    @property
    def input_name(self) -> str: ...
    @property
    def payload(self) -> bytes: ...
    @property
    def deadline(self) -> float | None: ...
    @property
    def cancelled(self) -> threading.Event: ...
    def remaining(self) -> float | None: ...
    def set_content_type(self, content_type: str) -> None: ...
    def set_result_name(self, name: str) -> None: ...
    def set_status(self, status: int) -> None: ...
    def set_attribute(self, name: str, value: object) -> None: ...

class Error(Exception):
    type: str
    message: str
    final: bool
    retry_after: float
    stack: str
    platform: bool
    unhandled: bool
    def __init__(
        self,
        type: str,
        message: str = "",
        *,
        final: bool = False,
        retry_after: float = 0.0,
        stack: str = "",
        platform: bool = False,
        unhandled: bool = False,
    ) -> None: ...

class NotStarted(Error):
    retry_after: float
    def __init__(self, type: str, message: str = "", *, retry_after: float = 0.0) -> None: ...

class NotFound(Error):
    def __init__(self, message: str = ...) -> None: ...

class Conflict(Error):
    def __init__(self, message: str = ...) -> None: ...

class Cancelled(Error):
    def __init__(self, message: str = ...) -> None: ...

class LogHandler(logging.Handler):
    def __init__(self, fd: int = 2) -> None: ...

class Reply(bytes):
    content_type: str
    attributes: dict[str, str]
    def __new__(cls, body: bytes = b"", content_type: str = "", attributes: dict[str, str] | None = None) -> Self: ...
    def json(self) -> Any: ...
    def text(self) -> str: ...

class Item(Reply):
    key: str
    revision: int
    modified: float
    size: int

class Source:
    def __init__(self, kind: str, name: str) -> None: ...
    def send(
        self,
        payload: object = None,
        *,
        type: str | None = None,
        key: str | None = None,
        dedup: str | None = None,
        delay: float | None = None,
        attributes: Mapping[str, object] | None = None,
    ) -> str: ...
    async def asend(
        self,
        payload: object = None,
        *,
        type: str | None = None,
        key: str | None = None,
        dedup: str | None = None,
        delay: float | None = None,
        attributes: Mapping[str, object] | None = None,
    ) -> str: ...

class Store:
    def __init__(self, kind: str, name: str) -> None: ...
    def get(
        self, key: str | Mapping[str, Any], *, offset: int | None = None, length: int | None = None
    ) -> Item | None: ...
    async def aget(
        self, key: str | Mapping[str, Any], *, offset: int | None = None, length: int | None = None
    ) -> Item | None: ...
    def put(
        self,
        key: str | Mapping[str, Any],
        value: object,
        *,
        revision: int | None = None,
        ttl: float | None = None,
        content_type: str | None = None,
        attributes: Mapping[str, object] | None = None,
    ) -> int: ...
    async def aput(
        self,
        key: str | Mapping[str, Any],
        value: object,
        *,
        revision: int | None = None,
        ttl: float | None = None,
        content_type: str | None = None,
        attributes: Mapping[str, object] | None = None,
    ) -> int: ...
    def delete(self, key: str | Mapping[str, Any], *, revision: int | None = None) -> None: ...
    async def adelete(self, key: str | Mapping[str, Any], *, revision: int | None = None) -> None: ...
    def list(self, prefix: str = "") -> Iterator[Item]: ...
    def alist(self, prefix: str = "") -> AsyncIterator[Item]: ...

class Bucket(Store):
    def open(self, key: str) -> io.BufferedReader: ...
    # Objects have no ttl.
    def put(  # type: ignore[override]
        self,
        key: str,
        value: object,
        *,
        revision: int | None = None,
        content_type: str | None = None,
        attributes: Mapping[str, object] | None = None,
    ) -> int: ...
    async def aput(  # type: ignore[override]
        self,
        key: str,
        value: object,
        *,
        revision: int | None = None,
        content_type: str | None = None,
        attributes: Mapping[str, object] | None = None,
    ) -> int: ...

def current() -> Context | None: ...
def as_file(handler: _Handler) -> _Handler: ...
def raw(handler: _Handler) -> _Handler: ...
def invoke(name: str, payload: object = None) -> Reply: ...
async def ainvoke(name: str, payload: object = None) -> Reply: ...
def submit(
    name: str,
    payload: object = None,
    *,
    key: str | None = None,
    dedup: str | None = None,
    attributes: Mapping[str, object] | None = None,
) -> str: ...
async def asubmit(
    name: str,
    payload: object = None,
    *,
    key: str | None = None,
    dedup: str | None = None,
    attributes: Mapping[str, object] | None = None,
) -> str: ...
def queue(name: str) -> Source: ...
def topic(name: str) -> Source: ...
def bus(name: str) -> Source: ...
def stream(name: str) -> Source: ...
def table(name: str) -> Store: ...
def bucket(name: str) -> Bucket: ...
def map(
    name: str,
    inputs: Iterable[Any] | os.PathLike[str],
    *,
    batch: int | None = None,
    resume: str | None = None,
    retry: str | None = None,
    return_exceptions: bool = False,
    progress: bool | None = None,
    flags: Iterable[str] = (),
) -> Generator[Any, None, None]: ...
