# The types are apart from the code, because importing typing would slow every cold start.
# test/packaging compares the two.

import io
import logging
import os
import threading
from collections.abc import AsyncIterator, Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from types import GenericAlias
from typing import Any, Generic, Literal, NamedTuple, TypedDict, TypeVar, overload

from typing_extensions import ParamSpec, Self, TypeAlias, Unpack

__all__ = [
    "Arguments",
    "Bucket",
    "CallID",
    "Cancelled",
    "Client",
    "Conflict",
    "Context",
    "Ended",
    "Error",
    "Group",
    "Interrupted",
    "Item",
    "LogHandler",
    "NotFound",
    "NotStarted",
    "Reply",
    "Schedule",
    "Selection",
    "Source",
    "Store",
    "Submission",
    "Task",
    "Timeout",
    "acancel",
    "ainvoke",
    "aprogress",
    "around_call",
    "around_submit",
    "as_file",
    "aschedule",
    "aschedules",
    "astatus",
    "asubmit",
    "asubmit_all",
    "aunschedule",
    "await_",
    "bucket",
    "bus",
    "cancel",
    "current",
    "group",
    "invoke",
    "progress",
    "queue",
    "raw",
    "schedule",
    "schedules",
    "select",
    "status",
    "stream",
    "submit",
    "submit_all",
    "table",
    "task",
    "topic",
    "unschedule",
    "wait",
]
__version__: str

_Handler = TypeVar("_Handler", bound=Callable[..., object])
_Payload = TypeVar("_Payload")
_P = ParamSpec("_P")
_Result = TypeVar("_Result", covariant=True)
_Around: TypeAlias = Iterator[object] | AbstractContextManager[object]
_OfSubmit = TypeVar("_OfSubmit", bound=Callable[[Submission], _Around])
_OfCall = TypeVar("_OfCall", bound=Callable[[Context, dict[str, Any]], _Around])
_Seconds: TypeAlias = float | timedelta
_Priority = Literal["high", "normal", "low"]
_State = Literal["waiting", "running", "succeeded", "failed", "cancelled"]

class _Conditions(TypedDict, total=False):
    function: str | None
    group: str | None
    status: _State | None
    error_type: str | None
    since: datetime | None
    until: datetime | None

class _Settings(TypedDict, total=False):
    name: str | None
    timeout: _Seconds | None
    attempts: int | None
    min_backoff: _Seconds | None
    max_backoff: _Seconds | None
    max_age: _Seconds | None
    rate: float | None
    max_concurrency: int | None
    group_rate: float | None
    group_max_concurrency: int | None
    priority: _Priority | None
    job: bool | None
    schedule: str | None
    zone: str | None

class _Options(TypedDict, total=False):
    group: str | None
    priority: _Priority | None
    key: str | None
    dedup: str | None
    replace: bool
    delay: _Seconds | datetime | None
    attributes: Mapping[str, object] | None
    timeout: _Seconds | None
    retry_id: str | None
    tx: object
    unique: str | None
    after: str | None
    zone: str | None
    client: Client | None

class Ended(NamedTuple):
    group: str
    succeeded: int
    failed: int
    cancelled: int

class Context:
    request_id: str
    attempt: int
    runs: int
    last_attempt: bool
    app: str
    function: str
    task: str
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
        runs: int | None = None,
        last_attempt: bool = False,
        app: str = "default",
        function: str = "",
        task: str = "",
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
    def group(self) -> str: ...
    @property
    def after(self) -> Ended | None: ...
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
    ids: Sequence[str | None]
    retry_id: str | None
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

class Timeout(Error):
    def __init__(self, message: str = ...) -> None: ...

class Interrupted(KeyboardInterrupt): ...

class LogHandler(logging.Handler):
    def __init__(self, fd: int = 2) -> None: ...

class Reply(bytes):
    content_type: str
    attributes: dict[str, str]
    def __new__(cls, body: bytes = b"", content_type: str = "", attributes: dict[str, str] | None = None) -> Self: ...
    def json(self) -> Any: ...
    def text(self) -> str: ...

class CallID(str):
    duplicate: bool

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
        delay: _Seconds | datetime | None = None,
        attributes: Mapping[str, object] | None = None,
        group: str | None = None,
        priority: _Priority | None = None,
        replace: bool = False,
    ) -> str: ...
    async def asend(
        self,
        payload: object = None,
        *,
        type: str | None = None,
        key: str | None = None,
        dedup: str | None = None,
        delay: _Seconds | datetime | None = None,
        attributes: Mapping[str, object] | None = None,
        group: str | None = None,
        priority: _Priority | None = None,
        replace: bool = False,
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

class Selection:
    def __init__(self, conditions: Mapping[str, Any], app: str | None) -> None: ...
    def list(self) -> Iterator[dict[str, Any]]: ...
    def alist(self) -> AsyncIterator[dict[str, Any]]: ...
    def cancel(self) -> int: ...
    async def acancel(self) -> int: ...
    def redrive(self) -> int: ...
    async def aredrive(self) -> int: ...
    def delete(self) -> int: ...
    async def adelete(self) -> int: ...

class Group(Selection):
    name: str
    def counts(self) -> dict[str, Any]: ...
    async def acounts(self) -> dict[str, Any]: ...
    def wait(self, *, timeout: _Seconds | None = None) -> dict[str, Any]: ...
    async def await_(self, *, timeout: _Seconds | None = None) -> dict[str, Any]: ...

@dataclass
class Schedule:
    key: str
    cron: str
    zone: str = ""
    payload: Any = None
    arguments: dict[str, Any] | None = None
    next: datetime | None = None
    last: datetime | None = None
    problem: str = ""
    group: str = ""
    priority: str = "normal"
    order_key: str = ""
    unique: str = ""
    attributes: dict[str, str] = field(default_factory=dict)

class Client:
    def __init__(
        self,
        address: str | Sequence[str] | None = None,
        token: str | None = None,
        *,
        app: str | None = None,
        ca: str | os.PathLike[str] | None = None,
        context: str | None = None,
    ) -> None: ...
    def invoke(self, name: str, payload: object = None, *, timeout: _Seconds | None = None) -> Reply: ...
    async def ainvoke(self, name: str, payload: object = None, *, timeout: _Seconds | None = None) -> Reply: ...
    def submit(
        self,
        name: str,
        payload: object = None,
        *,
        group: str | None = None,
        priority: _Priority | None = None,
        key: str | None = None,
        dedup: str | None = None,
        replace: bool = False,
        delay: _Seconds | datetime | None = None,
        attributes: Mapping[str, object] | None = None,
        timeout: _Seconds | None = None,
        retry_id: str | None = None,
        tx: object = None,
        unique: str | None = None,
        after: str | None = None,
    ) -> CallID: ...
    async def asubmit(
        self,
        name: str,
        payload: object = None,
        *,
        group: str | None = None,
        priority: _Priority | None = None,
        key: str | None = None,
        dedup: str | None = None,
        replace: bool = False,
        delay: _Seconds | datetime | None = None,
        attributes: Mapping[str, object] | None = None,
        timeout: _Seconds | None = None,
        retry_id: str | None = None,
        tx: object = None,
        unique: str | None = None,
        after: str | None = None,
    ) -> CallID: ...
    def submit_all(
        self,
        name: str,
        payloads: Iterable[_Payload],
        *,
        group: str | None = None,
        priority: _Priority | None = None,
        key: str | None = None,
        delay: _Seconds | datetime | None = None,
        attributes: Mapping[str, object] | None = None,
        each: Callable[[_Payload], Mapping[str, Any]] | None = None,
        tx: object = None,
        after: str | None = None,
    ) -> list[CallID]: ...
    async def asubmit_all(
        self,
        name: str,
        payloads: Iterable[_Payload],
        *,
        group: str | None = None,
        priority: _Priority | None = None,
        key: str | None = None,
        delay: _Seconds | datetime | None = None,
        attributes: Mapping[str, object] | None = None,
        each: Callable[[_Payload], Mapping[str, Any]] | None = None,
        tx: object = None,
        after: str | None = None,
    ) -> list[CallID]: ...
    def status(self, id: str, *, app: str | None = None) -> dict[str, Any]: ...
    async def astatus(self, id: str, *, app: str | None = None) -> dict[str, Any]: ...
    def wait(self, id: str, *, timeout: _Seconds | None = None, app: str | None = None) -> Reply: ...
    async def await_(self, id: str, *, timeout: _Seconds | None = None, app: str | None = None) -> Reply: ...
    def cancel(self, id: str, *, app: str | None = None) -> bool: ...
    async def acancel(self, id: str, *, app: str | None = None) -> bool: ...
    def progress(self, value: object) -> None: ...
    async def aprogress(self, value: object) -> None: ...
    def schedule(
        self,
        name: str,
        schedule_key: str,
        cron: str,
        /,
        payload: object = None,
        *,
        zone: str | None = None,
        group: str | None = None,
        priority: _Priority | None = None,
        key: str | None = None,
        unique: str | None = None,
        attributes: Mapping[str, object] | None = None,
    ) -> None: ...
    async def aschedule(
        self,
        name: str,
        schedule_key: str,
        cron: str,
        /,
        payload: object = None,
        *,
        zone: str | None = None,
        group: str | None = None,
        priority: _Priority | None = None,
        key: str | None = None,
        unique: str | None = None,
        attributes: Mapping[str, object] | None = None,
    ) -> None: ...
    def unschedule(self, name: str, schedule_key: str, /) -> bool: ...
    async def aunschedule(self, name: str, schedule_key: str, /) -> bool: ...
    def schedules(self, name: str) -> Iterator[Schedule]: ...
    def aschedules(self, name: str) -> AsyncIterator[Schedule]: ...
    def group(self, name: str, *, app: str | None = None) -> Group: ...
    def select(self, *, app: str | None = None, **conditions: Unpack[_Conditions]) -> Selection: ...
    def queue(self, name: str) -> Source: ...
    def topic(self, name: str) -> Source: ...
    def bus(self, name: str) -> Source: ...
    def stream(self, name: str) -> Source: ...
    def table(self, name: str) -> Store: ...
    def bucket(self, name: str) -> Bucket: ...

class Arguments(dict[str, Any]): ...

class Task(Generic[_P, _Result]):
    name: str
    def __init__(self, function: Callable[_P, _Result], declaration: Mapping[str, object]) -> None: ...
    def __class_getitem__(cls, item: Any, /) -> GenericAlias: ...
    def __call__(self, /, *args: _P.args, **kwargs: _P.kwargs) -> _Result: ...
    def options(self, **options: Unpack[_Options]) -> Self: ...
    def bind(self, /, *args: _P.args, **kwargs: _P.kwargs) -> Arguments: ...
    def submit(self, /, *args: _P.args, **kwargs: _P.kwargs) -> CallID: ...
    async def asubmit(self, /, *args: _P.args, **kwargs: _P.kwargs) -> CallID: ...
    def submit_all(self, calls: Iterable[Arguments], *, each: Callable[[Arguments], Mapping[str, Any]] | None = None) -> list[CallID]: ...
    async def asubmit_all(self, calls: Iterable[Arguments], *, each: Callable[[Arguments], Mapping[str, Any]] | None = None) -> list[CallID]: ...
    def schedule(self, key: str, cron: str, /, *args: _P.args, **kwargs: _P.kwargs) -> None: ...
    async def aschedule(self, key: str, cron: str, /, *args: _P.args, **kwargs: _P.kwargs) -> None: ...
    def unschedule(self, key: str) -> bool: ...
    async def aunschedule(self, key: str) -> bool: ...
    def schedules(self) -> Iterator[Schedule]: ...
    def aschedules(self) -> AsyncIterator[Schedule]: ...

@dataclass
class Submission:
    task: str
    calls: list[dict[str, Any]]
    options: dict[str, Any]
    attributes: dict[str, object]

@overload
def task(function: Callable[_P, _Result], /, **settings: Unpack[_Settings]) -> Task[_P, _Result]: ...
@overload
def task(function: None = None, /, **settings: Unpack[_Settings]) -> Callable[[Callable[_P, _Result]], Task[_P, _Result]]: ...
def around_submit(middleware: _OfSubmit) -> _OfSubmit: ...
def around_call(middleware: _OfCall) -> _OfCall: ...

# The module's functions are the methods of a Client.
_module: Client
invoke = _module.invoke
ainvoke = _module.ainvoke
submit = _module.submit
asubmit = _module.asubmit
submit_all = _module.submit_all
asubmit_all = _module.asubmit_all
status = _module.status
astatus = _module.astatus
wait = _module.wait
await_ = _module.await_
cancel = _module.cancel
acancel = _module.acancel
progress = _module.progress
aprogress = _module.aprogress
schedule = _module.schedule
aschedule = _module.aschedule
unschedule = _module.unschedule
aunschedule = _module.aunschedule
schedules = _module.schedules
aschedules = _module.aschedules
group = _module.group
select = _module.select
queue = _module.queue
topic = _module.topic
bus = _module.bus
stream = _module.stream
table = _module.table
bucket = _module.bucket

def current() -> Context | None: ...
def as_file(handler: _Handler) -> _Handler: ...
def raw(handler: _Handler) -> _Handler: ...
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
