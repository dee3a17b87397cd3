"""Finds a cluster's addresses and credentials, in the arguments, the environment, or a login that one of them names."""

from __future__ import annotations

import ipaddress
import json
import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from ._errors import Error

# A unit test must not reach the cluster that its author deploys to.
NO_CLUSTER = (
    "there is no node to ask; set COVEY_ADDR and COVEY_TOKEN, or use covey.testing in a test. "
    "The SDK uses a cluster of `covey login` only if COVEY_CONTEXT names it; see `covey context list`"
)


class NotConfigured(Error, RuntimeError):
    """The settings name no cluster, or cannot be used."""

    def __init__(self, message: str) -> None:
        super().__init__("NotConfigured", message, platform=True)


@dataclass(frozen=True)
class Settings:
    """How to reach a cluster. Clients with equal settings share what they know about its nodes."""

    addresses: tuple[str, ...]
    fallbacks: tuple[str, ...]  # used while all addresses fail
    ca: str  # in PEM; if empty, the CA that the token names and the system's
    token: str = field(repr=False)


def find(address: str | Sequence[str] | None, token: str | None, ca: str | os.PathLike[str] | None, context: str | None) -> Settings:
    """Complete the arguments from the environment or a login. A login's token goes only to that login's nodes."""
    stored: dict[str, Any] = {}
    if context:  # Like the command's flag, it overrides an environment that may describe another cluster.
        stored = _login(context)
    else:
        address = address or os.environ.get("COVEY_ADDR")
        ca = ca or os.environ.get("COVEY_CA")
        if not token:
            token = _read(os.environ["COVEY_TOKEN_FILE"]) if os.environ.get("COVEY_TOKEN_FILE") else os.environ.get("COVEY_TOKEN")
        if not address and not os.environ.get("COVEY_CONTEXT"):
            raise NotConfigured(NO_CLUSTER)
        if not address:
            stored = _login(os.environ["COVEY_CONTEXT"])
    if isinstance(address, str):
        address = address.split(",")
    token = (token or stored.get("token") or "").strip()
    if not token or not token.isascii() or not token.isprintable():
        raise NotConfigured("the token is missing or malformed; set COVEY_TOKEN to the output of `covey token create`")
    return Settings(
        addresses=tuple(map(_base_url, address or stored["addresses"])),
        fallbacks=() if address else tuple(map(_base_url, stored.get("fallbacks", ()))),
        ca=_read(ca) if ca else stored.get("ca", ""),
        token=token,
    )


def _login(name: str) -> dict[str, Any]:
    """Return a context that `covey login` has stored."""
    path = os.path.join(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "covey", "contexts.yaml")
    try:
        file = json.loads(_read(path)) if os.path.exists(path) else {}
    except ValueError:
        raise NotConfigured(f"{path} is not in JSON's syntax; `covey context use NAME` rewrites it") from None
    found = (file.get("contexts") or {}).get(name)
    if found is None:
        raise NotConfigured(f"there is no context {name!r}; see `covey context list`")
    return found


def _read(path: str | os.PathLike[str]) -> str:
    try:
        raw = Path(path).read_bytes()
        return raw.decode("utf-16" if raw[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig")
    except (OSError, UnicodeError) as err:
        raise NotConfigured(f"read {os.fspath(path)}: {err}") from None


def _base_url(address: str) -> str:
    """Without a scheme, only a loopback address gets plain HTTP."""
    address = address.strip()
    try:
        url = urlsplit(address if "://" in address else "//" + address)
        valid = url.scheme in ("", "http", "https") and url.hostname and url.port != 0 and not url.path.strip("/") and "@" not in url.netloc
    except ValueError:
        valid = False
    if not valid:
        raise NotConfigured(f"the address {address!r} is neither host:port nor a http(s) URL without a path")
    return f"{url.scheme or ('http' if _is_loopback(url.hostname or '') else 'https')}://{url.netloc}"


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
