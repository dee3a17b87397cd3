"""Brings a request to a node that answers, and repeats it where that is safe. Every request outside a function passes here.

The rules are those of Go's client, in node/client/send.go. All of this runs on the loop of _http.Background.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import os
import random
import ssl
import time
from dataclasses import dataclass, field
from typing import Any

from . import _trust
from ._calls import function_error
from ._errors import Conflict, Error, NotFound, NotStarted, Timeout
from ._http import CONFIRM_ABOVE, Background, Broken, Exchange, Response, Untrusted
from ._settings import NotConfigured, Settings

_ATTEMPTS = 10
_BACKOFF_MIN, _BACKOFF_MAX = 0.05, 2.0
# A request that has waited for a second makes the client probe its node. After _SUSPECT seconds without any answer, requests
# that can do so move to another node. The others give up after _SILENT, which outlasts an election.
_SUSPECT, _SILENT = 3, 10
# Behind a load balancer, another node may answer the probes for a frozen one. So every attempt has a limit of its own.
QUICK, SLOW = 15, 3600
# The connections to one node. Requests that it holds have their own, so that they delay no others.
_LANES = {"quick": 64, "invoke": 256, "wait": 256}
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
    """Return up to 1,024 ULIDs that sort in their order."""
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


@dataclass(eq=False)
class _Node:
    base: str
    is_fallback: bool
    tls: ssl.SSLContext | None
    lanes: dict[str, asyncio.Semaphore] = field(default_factory=lambda: {lane: asyncio.Semaphore(n) for lane, n in _LANES.items()})
    failed: float = 0  # when it last did, or 0 if it works
    heard: float = 0
    probed: float = 0
    probe: asyncio.Task[None] | None = None


class Transport:
    """The nodes of one cluster."""

    def __init__(self, settings: Settings, http: Background) -> None:
        self._settings, self._http = settings, http
        self._turns = itertools.count(random.randrange(1000))
        bases = dict.fromkeys(settings.addresses + settings.fallbacks)
        try:
            self._nodes = [
                _Node(base, base not in settings.addresses, _trust.trusting(settings.ca) if base.startswith("https:") else None) for base in bases
            ]
        except (ssl.SSLError, TypeError) as err:
            raise NotConfigured(f"the CA is no certificate in PEM: {err}") from None

    async def perform(self, request: Request) -> Response:
        """Return a node's response, or raise the Error that a function would get."""
        tried: list[_Node] = []  # in this round over all nodes
        lost = ""  # why an earlier attempt may have run
        for attempt in itertools.count(1):
            node = self._pick(tried)
            tried = [] if len(tried) + 1 == len(self._nodes) else [*tried, node]
            headers = {**request.headers, "X-Covey-Request-Id": request.id, "Authorization": "Bearer " + self._settings.token}
            if lost and request.repeat == "ask":
                headers["X-Covey-Resend"] = "unknown"
            exchange = Exchange(request.method, node.base, request.path, headers, request.body)
            try:
                response = await self._attempt(node, exchange, request)
                problem = _problem_of(response, node.base, request)
                if not problem:
                    return response
            except Broken as err:
                node.failed = time.monotonic()
                code = "untrusted" if isinstance(err, Untrusted) else "unavailable"
                problem = {"code": code, "detail": f"{node.base}: {err}", "resend": "if_idempotent" if exchange.sent else "safe"}
            if problem["resend"] == "if_idempotent" and request.repeat != "reads":
                lost = lost or problem["detail"]
            pause = problem.get("retry_after", 0)
            if problem["code"] == "draining" and len(self._nodes) > 1:
                node.failed, pause = time.monotonic(), 0
            rounds = attempt // len(self._nodes)
            # A node without a quorum has already waited for an election, so only the others are worth trying.
            hopeless = problem["resend"] == "no" or rounds > 0 and problem["code"] in ("no_quorum", "untrusted")
            if hopeless or attempt >= max(_ATTEMPTS, len(self._nodes)) or lost and request.repeat == "never":
                break
            if rounds:
                pause = max(pause, min(_BACKOFF_MIN * 2 ** (rounds - 1), _BACKOFF_MAX) * random.uniform(0.5, 1))
            await asyncio.sleep(pause)
        settled = problem["resend"] == "no" and problem["code"] != "not_idempotent" and request.repeat != "publishes"
        if lost and not settled:
            raise Error("OutcomeUnknown", f"request {request.id} may have taken effect: {lost}", platform=True)
        raise error_of(problem)

    def _pick(self, tried: list[_Node]) -> _Node:
        """Take turns among the nodes that work. Failing that, return the one that has failed longest ago."""
        untried = [node for node in self._nodes if node not in tried]
        working = [node for node in untried if not node.failed]
        preferred = [node for node in working if not node.is_fallback]
        for node in untried:
            if node.failed and not (node.is_fallback and preferred):
                self._check(node)
        if preferred:
            return preferred[next(self._turns) % len(preferred)]
        return working[0] if working else min(untried, key=lambda node: node.failed)

    async def _attempt(self, node: _Node, exchange: Exchange, request: Request) -> Response:
        """Wait for a response for as long as the node answers others. It counts its ticks, because this process may stand still too."""
        sending = asyncio.ensure_future(self._send_in_turn(node, exchange, node.lanes[request.lane]))
        is_large = len(exchange.body) > CONFIRM_ABOVE  # It may fill the link, and so delay the probes.
        quiet = waited = 0
        try:
            while True:
                tick = time.monotonic()
                if (await asyncio.wait([sending], timeout=1))[0]:
                    return sending.result()
                quiet = 0 if node.heard >= tick else quiet + 1
                waited += exchange.sent
                if quiet:
                    self._check(node)
                if quiet >= _SUSPECT and not is_large:
                    node.failed = time.monotonic()
                    can_move = not exchange.sent or request.repeat not in ("ask", "never")
                    if can_move and any(not other.failed for other in self._nodes):
                        break
                if quiet >= _SILENT or waited >= request.seconds:
                    break
        finally:
            sending.cancel()
        raise Broken("the node does not respond")

    async def _send_in_turn(self, node: _Node, exchange: Exchange, places: asyncio.Semaphore) -> Response:
        async with places:
            response = await self._send(node, exchange)
        if response.headers.get("connection") != "close":  # A node that shuts down says that.
            node.failed = 0
        return response

    async def _send(self, node: _Node, exchange: Exchange) -> Response:
        exchange.tls = node.tls
        try:
            response = await self._http.send(exchange)
        except Untrusted:
            digest = _trust.hash_in(self._settings.token)
            if self._settings.ca or not digest:
                raise
            # Python cannot see the chain of a certificate that it has rejected, so ask for the CA that the token names.
            answer = await self._http.send(Exchange("GET", node.base, "/v1/ca?hash=" + digest, {}, tls=_trust.unverified()))
            named = _trust.trusting(_trust.has_hash(answer.body, digest))
            exchange.tls = node.tls = _trust.trusting("") if named is exchange.tls else named
            response = await self._http.send(exchange)
        node.heard = time.monotonic()
        return response

    def _check(self, node: _Node) -> None:
        """Find out in the background whether a node is ready, so that no request has to. An idle client sends no probes."""
        if time.monotonic() - node.probed >= 0.9 and (node.probe is None or node.probe.done()):
            node.probed = time.monotonic()
            node.probe = asyncio.ensure_future(self._probe(node))

    async def _probe(self, node: _Node) -> None:
        try:
            response = await asyncio.wait_for(self._send(node, Exchange("GET", node.base, "/readyz", {})), _SILENT / 2)
            node.failed = 0 if response.status == 200 else time.monotonic()
        except (Broken, asyncio.TimeoutError):
            node.failed = time.monotonic()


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
