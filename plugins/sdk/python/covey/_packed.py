"""How calls and their receipts look in a request with many calls, and in its answer."""

from __future__ import annotations

import json
import re

from ._errors import Error
from ._host import CallID
from ._options_gen import OPTIONS

TYPE_CHECKING = False  # Importing typing would slow a function's first call.
if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from typing import Any

    Fields = dict[str, Any]


def check_attributes(attributes: Mapping[str, str]) -> None:
    """Refuse the attributes of a call that the API, which treats them as headers, would change or refuse."""
    for name, value in attributes.items():
        if not re.fullmatch(r"[a-z0-9_.-]+", name) or re.search(r"[\x00-\x1f\x7f]", value):
            raise Error("InvalidRequest", f"the attribute {name!r} needs a name in lower case, and a value without control characters", platform=True)


def submission(body: bytes, content_type: str, options: Mapping[str, str]) -> Fields:
    """Describe a call for the first line of a packed request, given the options of its own request."""
    fields: Fields = {"size": len(body), "content_type": content_type}
    for name, value in options.items():
        if name in OPTIONS:
            field, _, kind = OPTIONS[name]
            fields[field] = kind(value)
    return fields


def pack(head: Fields, payloads: Iterable[bytes]) -> bytes:
    """Return a request with many calls: a line of JSON, and then their payloads."""
    return b"".join([json.dumps(head, separators=(",", ":")).encode(), b"\n", *payloads])


def call_ids(answer: Fields) -> list[CallID | None]:
    """Return the ids in the answer to a request with many calls, with None for a refused call."""
    ids = [CallID(id_) if id_ else None for id_ in answer["ids"]]
    originals = [call["original"] for call in answer.get("duplicates", ())]
    for id_ in reversed(ids):  # The original of a duplicate may be an earlier call of this request.
        if id_ and id_ in originals:
            originals.remove(id_)
            id_.duplicate = True
    return ids


class _Submission:
    """One call of submit_all, or of a transaction."""

    id = ""  # Unless it is set, the call gets one when it is sent.

    def __init__(self, body: bytes, content_type: str, options: list[tuple[str, str]]) -> None:
        self.body, self.content_type, self.options = body, content_type, options

    def fields(self) -> Fields:
        fields = submission(self.body, self.content_type, dict(self.options))
        return {**fields, "id": self.id} if self.id else fields
