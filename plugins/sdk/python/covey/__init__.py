"""The Python SDK for Covey functions: call context, typed errors, logging and app resources.

A function is a callable that gets an event and the call's context::

    import covey

    def handler(event, context):
        if not event.get("name"):
            raise covey.Error("MissingName", "the input has no name")
        return {"greeting": f"Hello, {event['name']}!"}

The package needs only the standard library and works without a node: create a Context and call the handler
(see covey.testing for host calls).
"""

from ._context import Context, as_file, current, raw
from ._errors import Cancelled, Conflict, Error, NotFound, NotStarted
from ._host import Reply, ainvoke, invoke
from ._log import LogHandler
from ._platform import Bucket, Item, Source, Store, asubmit, bucket, bus, queue, stream, submit, table, topic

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
__version__ = "0.1.0"


def __getattr__(name):
    # Functions do not need map, whose imports would slow every cold start. It is not in __all__, where it would hide the builtin.
    if name == "map":
        from ._map import map

        return map
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
