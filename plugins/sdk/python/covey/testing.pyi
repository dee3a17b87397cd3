from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager

from . import Context, Reply
from ._fake import Call, Cluster

__all__ = ["Call", "Cluster", "Platform", "call"]

def call(
    context: Context | None = None,
    invoke: Callable[[str, Reply], object] | None = None,
    platform: Callable[[str, str, Reply], Reply] | None = None,
) -> AbstractContextManager[Context]: ...

class Platform:
    sent: list[tuple[str, bytes]]
    items: dict[str, bytes]
    def __init__(self, items: Mapping[str, object] | None = None) -> None: ...
    def __call__(self, op: str, target: str, payload: Reply) -> Reply: ...
