"""The workloads' HTTP client, which spreads requests over the members and retries them.

Every attempt of a request has the same request ID, so a write is applied at most once. The client
uses aiohttp, because httpx needs more CPU time for a request than a member does.
"""

import asyncio
import re
import secrets
import time
from collections import Counter, deque
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import asynccontextmanager, suppress
from random import Random
from typing import Any, NamedTuple

import aiohttp
import msgspec

from faunadb.api.responses import LEADER_WEIGHT_HEADER
from faunadb.cli import cluster_client
from faunadb.cli.connection import Connection
from faunadb.cli.retry_policy import (
    FINAL_CODES,
    NO_RESPONSE,
    NOT_SENT,
    RETRIED_STATUSES,
    RETRY_WINDOW_S,
    Attempts,
    RetryBudget,
    budgets_by_secret,
    read_retry_after_s,
)
from faunadb.cli.workload.connector import PacedConnector

CONNECT_S = 3.0
GRACE_S = 1.0  # for a member to report a timeout itself
AVOID_S = 5.0  # for which an endpoint that did not respond is passed over
WEIGHT_S = 5.0  # for which the weight of a saturated leader applies
SILENCE_S = 15.0  # three heartbeats of a live query
_TIMED_OUT = 440
_TEMPORARY = RETRIED_STATUSES | {_TIMED_OUT}
_TRANSPORT_ERRORS = (aiohttp.ClientError, OSError, msgspec.DecodeError)
_decode = msgspec.json.Decoder(dict[str, Any]).decode


class RetryPolicy(NamedTuple):
    """The most attempts for a request, and the time limit of each."""

    tries: int = 30
    timeout_s: int = 120


class QueryFailed(Exception):
    """A request that did not succeed. `response` is its decoded body.

    `reason` is its code. A temporary error has many causes, so the first sentence of its message
    follows, with `N` in place of each number.
    """

    def __init__(
        self, status: int, response: Mapping[str, Any], retry_after_s: float = 0.0
    ) -> None:
        self.status = status
        self.retry_after_s = retry_after_s
        error = response.get("error")
        details = error if isinstance(error, dict) else {}  # A proxy has its own format.
        self.code: str = details.get("code", f"http_{status}")
        self.is_temporary = status in _TEMPORARY and self.code not in FINAL_CODES
        self.maybe_applied = status >= 500
        cause = re.sub(r"\d[\d.,]*", "N", str(details.get("message", "")).partition(". ")[0])
        self.reason = f"{self.code}: {cause}" if cause and self.is_temporary else self.code
        super().__init__(f"{self.code}: {response.get('summary') or details.get('message')}")


class Client:
    """A pool of connections. `retries` counts the repeated attempts by their error code."""

    def __init__(self, session: aiohttp.ClientSession, endpoint: str, secret: str) -> None:
        self.policy = RetryPolicy()
        self.retries = Counter[str]()
        self.on_retry: Callable[[QueryFailed], None] = lambda _: None
        self.endpoints = deque([endpoint])
        self.clock_offset_us = 0  # the cluster's time minus the local time, for request IDs
        self._session = session
        self._secret = secret
        self._avoided_until_s: dict[str, float] = {}
        self._weights: dict[str, tuple[float, float]] = {}  # each with the time of its expiry
        self._jitter = Random().random
        self._budget_of = budgets_by_secret()

    async def query(self, text: str, arguments: Mapping[str, Any], secret: str | None) -> Any:
        """Return a query's result. A `secret` of None is the client's. Raises `QueryFailed`."""
        body = msgspec.json.encode({"query": text, "arguments": arguments})
        now_us = time.time_ns() // 1000 + self.clock_offset_us
        headers = self._headers(secret)
        headers["x-fauna-request-id"] = f"{now_us}-{secrets.token_hex(16)}"
        return await self._send(body, headers, self._budget_of(hash(secret)))

    async def _send(self, body: bytes, headers: dict[str, str], budget: RetryBudget) -> Any:
        """Send attempts until one succeeds or the policy allows no more."""
        now_s = asyncio.get_running_loop().time
        give_up_s = now_s() + RETRY_WINDOW_S
        tries = self.policy.tries
        attempts = Attempts(budget, now_s, self._jitter)
        while True:
            headers["x-fauna-request-attempt"] = "2" if attempts.maybe_applied else "1"
            endpoint = self._next_endpoint(attempts.tried)
            try:
                result = await self._attempt(endpoint, body, headers)
            except QueryFailed as error:
                error.maybe_applied |= attempts.maybe_applied
                tries -= 1
                if not error.is_temporary or error.status == _TIMED_OUT or not tries:
                    raise
                attempts.record_failure(endpoint, error.status, error.retry_after_s)
                while pause_s := attempts.pause_s(self.endpoints):
                    if now_s() + pause_s > give_up_s:
                        raise
                    await asyncio.sleep(pause_s)
                self.retries[error.code] += 1
                self.on_retry(error)
            else:
                attempts.record_success()
                return result

    async def subscribe(self, text: str, secret: str, on_result: Callable[[Any], None]) -> None:
        """Deliver a live query's results until it is interrupted. Raises `QueryFailed`."""
        with suppress(*_TRANSPORT_ERRORS):
            async with self._session.post(
                f"{self._next_endpoint()}/live/1",
                json={"subscriptions": [{"id": "query", "query": text}]},
                headers=self._headers(secret),
                timeout=aiohttp.ClientTimeout(connect=CONNECT_S, sock_read=SILENCE_S),
            ) as response:
                async for line in response.content:
                    message = _decode(line)
                    for entry in message.get("results", [message]):
                        if "error" in entry:
                            status = entry.get("status", response.status)
                            raise QueryFailed(status, entry, read_retry_after_s(response.headers))
                        if "data" in entry:
                            on_result(entry["data"])

    async def _attempt(self, endpoint: str, body: bytes, headers: dict[str, str]) -> Any:
        timeout = aiohttp.ClientTimeout(self.policy.timeout_s + GRACE_S, connect=CONNECT_S)
        try:
            async with self._session.post(
                f"{endpoint}/query/1", data=body, headers=headers, timeout=timeout
            ) as response:
                content = _decode(await response.read())
        except _TRANSPORT_ERRORS as error:
            self._avoided_until_s[endpoint] = time.monotonic() + AVOID_S
            unsent = isinstance(
                error, aiohttp.ClientConnectorError | aiohttp.ConnectionTimeoutError
            )
            status, code = (NOT_SENT, "unreachable") if unsent else (NO_RESPONSE, "no_response")
            message = f"{type(error).__name__}. {endpoint}: {str(error) or 'timed out'}"
            raise QueryFailed(status, {"error": {"code": code, "message": message}}) from None
        with suppress(KeyError, ValueError):
            weight = float(response.headers[LEADER_WEIGHT_HEADER])
            self._weights[endpoint] = weight, time.monotonic() + WEIGHT_S
        if "data" not in content:
            raise QueryFailed(response.status, content, read_retry_after_s(response.headers))
        return content["data"]

    def _headers(self, secret: str | None) -> dict[str, str]:
        return {
            "authorization": f"Bearer {self._secret if secret is None else secret}",
            "x-query-timeout-ms": str(self.policy.timeout_s * 1000),
        }

    def _next_endpoint(self, tried: Collection[str] = ()) -> str:
        """Take the untried endpoints in turn. If all are avoided, they are used nevertheless.

        A saturated leader takes its turn only with the probability of its weight.
        """
        now_s = time.monotonic()
        weight, expiry_s = self._weights.get(self.endpoints[0], (1.0, 0.0))
        if now_s < expiry_s and self._jitter() >= weight:
            self.endpoints.rotate(-1)
        untried = (each for each in self.endpoints if each not in tried)
        endpoint = min(untried, key=lambda each: self._avoided_until_s.get(each, 0.0) > now_s)
        self.endpoints.remove(endpoint)
        self.endpoints.append(endpoint)
        return endpoint


@asynccontextmanager
async def open_client(
    connection: Connection, secret: str, *, discover: bool = False
) -> AsyncIterator[Client]:
    """Yield a client that authenticates with `secret` instead of the connection's secret."""
    connector = PacedConnector(connection.tls_context())
    async with aiohttp.ClientSession(
        connector=connector, cookie_jar=aiohttp.DummyCookieJar()
    ) as session:
        client = Client(session, connection.endpoint, secret)
        endpoints, client.clock_offset_us = await asyncio.to_thread(
            cluster_client.discover, connection, members=discover
        )
        client.endpoints = deque(endpoints)
        yield client
