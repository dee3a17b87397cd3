"""Brings a request to a node that answers, and repeats it where that is safe. Every request outside a function passes here.

The rules are those of Go's client, in node/client/send.go. All threads and event loops of a process share a Transport. It takes no lock,
because a lost update of what it knows about a node costs at most an attempt or a probe.
"""

from __future__ import annotations

import functools
import itertools
import json
import math
import os
import random
import ssl
import time
from dataclasses import dataclass, field
from typing import Any

from . import _trust
from ._errors import Conflict, Error, NotFound, NotStarted, Timeout, function_error
from ._http import IO, LARGE, SILENCE, Broken, Exchange, Response, Untrusted
from ._settings import NotConfigured, Settings

_ATTEMPTS = 10
_BACKOFF_MIN, _BACKOFF_MAX = 0.05, 2.0
# A request that has waited for a second makes the client probe its node. After _SUSPECT seconds without any answer, requests
# that can do so move to another node. The others give up after _SILENT, which outlasts an election.
_SUSPECT, _SILENT = 3, 10
# Behind a load balancer, another node may answer the probes for a frozen one. So every attempt has a limit of its own.
QUICK, SLOW = 15, 3600
# A submission without a timeout gives up after this many seconds without progress, over all of its attempts.
PATIENCE = 10
# A request has to wait for the probe of a failed node. So the next probe comes after this many times as long as a failure took.
_PROBE_SPACING = 30
# The types that the API's codes have in a function.
_ERROR_TYPES = {
    "bad_request": "InvalidRequest",
    "async_only": "InvalidRequest",
    "unauthenticated": "AccessDenied",
    "denied": "AccessDenied",
    "tls_required": "AccessDenied",
    "too_large": "TooLarge",
    "limit": "QuotaExceeded",
}


_DIGIT_PAIRS = ["".join(pair) for pair in itertools.product("0123456789ABCDEFGHJKMNPQRSTVWXYZ", repeat=2)]


def new_id() -> str:
    """Return a ULID."""
    number = time.time_ns() // 1_000_000 << 80 | int.from_bytes(os.urandom(10), "big")
    return "".join([_DIGIT_PAIRS[number >> shift & 1023] for shift in range(120, -1, -10)])


def new_ids(count: int) -> list[str]:
    """Return up to 1,024 ULIDs that sort in their order, and differ only in their last two characters."""
    first = new_id()[:-2]
    return [first + last for last in _DIGIT_PAIRS[:count]]


@dataclass
class Request:
    """One request, which may take several attempts. They share its id, by which the cluster recognizes a repeat."""

    method: str
    path: str
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)
    # What to do once an attempt may have run: "reads" and "safe" repeat it, "ask" lets the node decide, and "never" fails.
    # "publishes" is "safe", but even a refusal of the repeat says nothing about the first attempt.
    repeat: str = "reads"
    seconds: int = QUICK
    lane: str = "quick"
    id: str = field(default_factory=new_id)
    deadline: float = math.inf  # by time.monotonic, as are the other times
    progress: float = math.inf  # The request gives up PATIENCE seconds after this.
    lost: str = ""  # why an earlier attempt may have run

    def left(self) -> float:
        return min(self.deadline, self.progress + PATIENCE) - time.monotonic()


@dataclass(eq=False)
class _Node:
    base: str
    is_fallback: bool
    tls: ssl.SSLContext | None
    failed: float = 0  # when it last did, or 0 if it works
    heard: float = 0
    next_probe: float = 0  # by a request that waits for it
    next_chance: float = 0  # when a request probes it, if it has failed

    def fail(self, since: float) -> None:
        self.failed = time.monotonic()
        self.next_chance = self.failed + max(1, _PROBE_SPACING * min(self.failed - since, 1))


class Transport:
    """The nodes of one cluster."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._trusting = functools.cache(_trust.trusting)
        self._turns = itertools.count(random.randrange(1000))
        bases = dict.fromkeys(settings.addresses + settings.fallbacks)
        try:
            self._nodes = [
                _Node(base, base not in settings.addresses, self._trusting(settings.ca) if base.startswith("https:") else None) for base in bases
            ]
        except (ssl.SSLError, TypeError) as err:
            raise NotConfigured(f"the CA is no certificate in PEM: {err}") from None

    async def perform(self, io: IO, request: Request) -> Response:
        """Return a node's response, or raise the Error that a function would get."""
        tried: list[_Node] = []  # in this round over all nodes
        problem: dict[str, Any] = {"code": "unavailable", "detail": "the time ran out before the request's turn", "resend": "safe"}
        for attempt in itertools.count(1):
            if request.left() <= 0:
                break
            node = await self._pick(io, tried, request)
            tried = [] if len(tried) + 1 == len(self._nodes) else [*tried, node]
            headers = {**request.headers, "X-Covey-Request-Id": request.id, "Authorization": "Bearer " + self._settings.token}
            if request.lost and request.repeat == "ask":
                headers["X-Covey-Resend"] = "unknown"
            exchange = Exchange(request.method, node.base, request.path, headers, request.body, request.lane, request.deadline)
            began = time.monotonic()
            try:
                response = await self._attempt(io, node, exchange, request)
                problem = _problem_of(response, node.base, request)
                if not problem:
                    return response
            except Broken as err:
                if time.monotonic() < request.deadline:  # A short timeout says nothing about the node.
                    node.fail(began)
                code = "untrusted" if isinstance(err, Untrusted) else "unavailable"
                problem = {"code": code, "detail": f"{node.base}: {err}", "resend": "if_idempotent" if exchange.sent else "safe"}
            may_have_run = problem["resend"] == "if_idempotent" or exchange.resent
            if may_have_run and request.repeat != "reads":
                request.lost = request.lost or problem["detail"]
            pause = problem.get("retry_after", 0)
            if problem["code"] == "draining" and len(self._nodes) > 1:
                node.fail(began)
                pause = 0
            rounds = attempt // len(self._nodes)
            # A node without a quorum has already waited for an election, so only the others are worth trying.
            hopeless = problem["resend"] == "no" or rounds > 0 and problem["code"] in ("no_quorum", "untrusted")
            if hopeless or attempt >= max(_ATTEMPTS, len(self._nodes)) or request.lost and request.repeat == "never":
                break
            if rounds:
                pause = max(pause, min(_BACKOFF_MIN * 2 ** (rounds - 1), _BACKOFF_MAX) * random.uniform(0.5, 1))
            await io.sleep(max(min(pause, request.left()), 0))
        settled = problem["resend"] == "no" and problem["code"] != "not_idempotent" and request.repeat != "publishes"
        if request.lost and not settled:
            raise Error("OutcomeUnknown", f"request {request.id} may have taken effect: {request.lost}", platform=True)
        raise error_of(problem)

    async def _pick(self, io: IO, tried: list[_Node], request: Request) -> _Node:
        """Take turns among the nodes that work. Failing that, return the one that has failed longest ago."""
        untried = [node for node in self._nodes if node not in tried]
        working = [node for node in untried if not node.failed]
        preferred = [node for node in working if not node.is_fallback]
        if 0 < len(working) < len(untried) and request.left() > _SUSPECT:
            due = (node for node in untried if node.failed and node.next_chance <= time.monotonic() and not (node.is_fallback and preferred))
            if node := next(due, None):
                node.next_chance = time.monotonic() + _PROBE_SPACING
                await self._probe(io, node, 1)
        if preferred:
            return preferred[next(self._turns) % len(preferred)]
        return working[0] if working else min(untried, key=lambda node: node.failed)

    async def _attempt(self, io: IO, node: _Node, exchange: Exchange, request: Request) -> Response:
        """Wait for a response for as long as the node answers others."""
        is_large = len(exchange.body) > LARGE
        tick, quiet, waited = time.monotonic(), 0.0, 0.0

        async def on_stall(io: IO) -> None:
            nonlocal tick, quiet, waited
            now = time.monotonic()
            step = now - max(tick, exchange.moved)
            if step > _SUSPECT + 2:  # That is longer than a probe and a stall, so this process has stood still.
                request.progress += step - 1
                step = 1
            quiet = 0 if node.heard >= tick else step if exchange.moved >= tick else quiet + step
            if is_large and request.progress < math.inf:  # A node that answers others is receiving or storing the body.
                request.progress = max(request.progress, now - quiet)
            waited += step * exchange.sent
            tick = now
            if quiet >= (2 * _SUSPECT if is_large else _SUSPECT):  # A large body may fill the link, and so delay the probes.
                node.fail(now - quiet)
                can_move = not exchange.sent or request.repeat not in ("ask", "never")
                if can_move and any(not other.failed for other in self._nodes):
                    raise Broken(SILENCE)
            if quiet >= _SILENT or waited >= request.seconds or request.left() <= 0:
                raise Broken(SILENCE)
            seconds = min(quiet, _SUSPECT, request.left() - 1)
            if seconds > 0.5 and now >= node.next_probe:
                node.next_probe = now + seconds
                await self._probe(io, node, seconds)

        exchange.on_stall = on_stall
        try:
            response = await self._send(io, node, exchange)
        finally:
            exchange.on_stall = None  # It refers to the exchange, and the cycle would keep the body in memory.
        if response.headers.get("connection") != "close":  # A node that shuts down says that.
            node.failed = 0
        return response

    async def _send(self, io: IO, node: _Node, exchange: Exchange) -> Response:
        exchange.tls, deadline = node.tls, exchange.deadline
        try:
            response = await io.send(exchange)
        except Untrusted:
            digest = _trust.hash_in(self._settings.token)
            if self._settings.ca or not digest:
                raise
            # Python cannot see the chain of a certificate that it has rejected, so ask for the CA that the token names.
            asking = Exchange("GET", node.base, "/v1/ca?hash=" + digest, {"Connection": "close"}, tls=_trust.unverified())
            asking.deadline = min(deadline, time.monotonic() + _SUSPECT)
            named = self._trusting(_trust.has_hash((await io.send(asking)).body, digest))
            exchange.tls = node.tls = self._trusting("") if named is exchange.tls else named
            exchange.deadline = deadline
            response = await io.send(exchange)
        node.heard = time.monotonic()
        return response

    async def _probe(self, io: IO, node: _Node, seconds: float) -> None:
        """Find out whether a node is ready. Only a request in progress does that, so an idle client sends nothing."""
        began = time.monotonic()
        try:
            is_ready = (await self._send(io, node, Exchange("GET", node.base, "/readyz", {}, lane="probe", deadline=began + seconds))).status == 200
        except Broken:
            is_ready = False
        if is_ready:
            node.failed = 0
        else:
            node.fail(began)


def _problem_of(response: Response, base: str, request: Request) -> dict[str, Any]:
    """Return the error document of a response, which is empty for a success. Make one up if no node has written the response."""
    headers, status = response.headers, response.status
    if "x-covey-error" in headers or status >= 400 and headers.get("content-type") == "application/problem+json":
        try:
            problem = json.loads(response.body)
            return {
                **problem,
                "code": problem["code"],
                "resend": problem["resend"],
                "detail": problem.get("detail") or problem["title"],
                "retry_after": min(float(headers.get("retry-after", 0)), _SILENT),
                "unhandled": headers.get("x-covey-function-error") == "Unhandled",
            }
        except (ValueError, KeyError, TypeError):
            pass
    elif "x-covey-request-id" in headers and (status < 300 or request.repeat == "ask"):  # A function may return any status.
        if int(headers.get("x-covey-length", len(response.body))) != len(response.body):  # A proxy can hide a cut.
            raise Broken("the response is incomplete")
        return {}
    if response.body.startswith(b"Client sent an HTTP request to an HTTPS server"):
        return {"code": "bad_request", "resend": "no", "detail": f"the node expects HTTPS; use the address https{base[4:]}"}
    return {
        "code": {401: "denied", 403: "denied", 413: "too_large"}.get(status, "unavailable"),
        "resend": "if_idempotent" if status in (408, 429) or status >= 500 else "no",
        "detail": f"{base} answered {status}, but not as a Covey node; check the address and any proxy in between",
    }


def error_of(problem: dict[str, Any]) -> Error:
    """Return the Error that a function would get for an error document."""
    code, detail = problem["code"], problem["detail"]
    if problem.get("error"):
        return function_error(problem["error"], unhandled=problem["unhandled"])
    if code == "untrusted":
        return Error("Untrusted", f"{detail}; use a token of this cluster, or name its CA in COVEY_CA", platform=True)
    if problem["resend"] != "no":
        return NotStarted(code, detail, retry_after=problem.get("retry_after", 0.0))
    if code == "not_found":
        return NotFound(detail)
    if code in ("conflict", "precondition_failed"):
        return Conflict(detail)
    if code == "timeout":
        return Timeout(detail)
    return Error(_ERROR_TYPES.get(code, code), detail, platform=True)
