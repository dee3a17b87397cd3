"""A cluster's limits, for the calls that no node sees when they are submitted."""

from __future__ import annotations

import re
from collections.abc import Mapping

from ._errors import Error
from ._options_gen import MAX_DELAY_MILLIS, MAX_GROUP, MAX_KEY, MAX_VERSION_DELAY_MILLIS, PRIORITIES

_DAY = 24 * 3600
_MAX_BODY = 6 << 20  # the default of --max-body, and the limit of an outbox


def check_options(target: str, options: Mapping[str, object]) -> None:
    """Refuse what wire.CallOptions.Validate does, given the options of a host call. The conformance suite compares the two."""
    names = "group", "after", "priority", "key", "dedup", "unique"
    group, after, priority, key, dedup, unique = (str(options.get("covey-" + name) or "") for name in names)
    for name in group, after:
        _require(len(name.encode()) <= MAX_GROUP, f"a group's name can have at most {MAX_GROUP} bytes")
        _require(not re.search(r"^\.\.?$|^ | $|[\x00-\x1f\x7f-\x9f]", name), f"a group cannot have the name {name!r}")
    _require(priority in ("", *PRIORITIES), f"the priority must be high, normal or low, not {priority!r}")
    _require(max(len(text.encode()) for text in (key, dedup, unique)) <= MAX_KEY, f"key, dedup and unique can have at most {MAX_KEY} bytes")
    _require("covey-replace" not in options or not unique, "a call cannot have both replace and unique")
    _require("covey-replace" not in options or bool(dedup), "replace needs dedup, which says what to replace")
    most = MAX_VERSION_DELAY_MILLIS if target.partition(":")[2].isdigit() else MAX_DELAY_MILLIS
    _require(int(str(options.get("covey-delay", 0))) <= most, f"the delay can be at most {most // 1000 // _DAY} days")


def _require(condition: bool, message: str) -> None:
    if not condition:
        raise Error("InvalidRequest", message, platform=True)


def _limit(what: str, size: int, limit: int) -> None:
    if size > limit:
        raise Error("TooLarge", f"{what} has {size} bytes; the limit is {limit}", platform=True)
