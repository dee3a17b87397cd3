"""The Python SDK for Covey: for functions, and for the programs that call them.

A task is a function that runs in the background, and any program submits it with typed arguments::

    @covey.task(attempts=5)
    def process_report(report_id: int, force: bool = False) -> int: ...

    process_report.submit(7, force=True)

A function with one handler is a callable that gets an event and the call's context::

    import covey

    def handler(event, context):
        if not event.get("name"):
            raise covey.Error("MissingName", "the input has no name")
        return {"greeting": f"Hello, {event['name']}!"}

Another function, or any program with COVEY_ADDR and COVEY_TOKEN, calls it like this::

    call = covey.submit("greet", {"name": "quail"})
    print(covey.wait(call).json())

In a function, the package imports only the standard library. Tests need no cluster; see covey.testing.
"""

from ._context import Context, Ended, as_file, current, raw
from ._errors import Cancelled, Conflict, Error, Interrupted, NotFound, NotStarted, Timeout
from ._host import CallID, Reply
from ._log import LogHandler
from ._platform import Bucket, Item, Source, Store, ainvoke, asubmit, bucket, bus, invoke, queue, stream, submit, table, topic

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
__version__ = "0.4.0"


def __getattr__(name):
    # Functions do not need map, whose imports would slow every cold start. It is not in __all__, where it would hide the builtin.
    if name == "map":
        from ._map import map

        return map
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    # The others are loaded late for the same reason.
    if name in ("Arguments", "Task", "task"):
        from . import _tasks as home
    elif name in ("Submission", "around_call", "around_submit"):
        from . import _middleware as home
    elif name == "Schedule":
        from . import _schedules as home
    else:
        from . import _calls

        home = _calls.module if hasattr(_calls.module, name) else _calls
    globals()[name] = getattr(home, name)
    return globals()[name]
