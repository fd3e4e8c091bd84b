"""The state that the requests of one client share, and the attributes that expose it."""

import copy
import random
import secrets
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any

from fauna_client.discovery import DiscoveryResult, discover
from fauna_client.endpoints import EndpointDirectory
from fauna_client.errors import Unauthorized
from fauna_client.responses import expected_structure, read_feed_page
from fauna_client.retry import (
    FEED_PATH,
    ID_HEADER,
    QUERY_PATH,
    Call,
    execute_query,
    execute_read,
    new_request_id,
)
from fauna_client.secret import SecretSource
from fauna_client.settings import Settings, positive_s
from fauna_client.steps import Exchange
from fauna_client.tagged import encode_request
from fauna_client.template import Template
from fauna_client.transport import json_bytes, ssl_context
from fauna_client.values import FeedPage, Result


class Session:
    """A client without its connections. Its requests are generators of `steps`."""

    def __init__(self, settings: Settings, connect_s: float, query_s: float) -> None:
        self.settings = settings
        self.connect_s = positive_s("connect_timeout", connect_s)
        self.query_s = positive_s("query_timeout", query_s)
        self.ssl_context = ssl_context(settings)
        self.directory = EndpointDirectory(settings.endpoints)
        self._last_txn_ts = 0
        self._origin: Session | None = None  # set by `with_secret`
        self.on_failure: Callable[[], None] = lambda: None  # triggers member discovery
        self._lock = threading.Lock()

    def with_secret(self, secret: str) -> Session:
        """Return a session that shares the endpoints and the observed transaction times."""
        derived = copy.copy(self)
        derived.settings = replace(self.settings, secret=SecretSource(secret))
        derived._origin = self._origin or self  # noqa: SLF001 - the same class
        return derived

    def reset_after_fork(self) -> None:
        """Replace the locks inherited from the parent process. The origin must be reset first."""
        if (origin := self._origin) is None:
            self.directory = EndpointDirectory(self.settings.endpoints)
            self._lock = threading.Lock()
        else:
            self.directory = origin.directory
            self.on_failure = origin.on_failure

    @property
    def last_txn_ts(self) -> int:
        """The latest time observed or assigned. An assignment never affects the origin."""
        return max(self._last_txn_ts, self._origin.last_txn_ts if self._origin else 0)

    @last_txn_ts.setter
    def last_txn_ts(self, txn_ts: int) -> None:
        self._last_txn_ts = txn_ts

    def observe(self, txn_ts: int) -> None:
        """Record a transaction time, so that no later request reads older data."""
        if self._origin is not None:
            self._origin.observe(txn_ts)
            return
        with self._lock:
            self._last_txn_ts = max(self._last_txn_ts, txn_ts)

    def headers(self, secret: str) -> dict[str, str]:
        """Return the headers of a request that starts now."""
        headers = {
            **self.settings.headers,
            "authorization": f"Bearer {secret}",
            "content-type": "application/json;charset=utf-8",
            "x-format": "tagged",
            "x-driver": "fauna_client",
        }
        if self.last_txn_ts:
            headers["x-last-txn-ts"] = str(self.last_txn_ts)
        return headers

    def query(
        self, query: str | Template, arguments: Mapping[str, Any], *, explain: bool = False
    ) -> Exchange[Result]:
        """Run a query. Raises `ValueError` or `TypeError` if it cannot be encoded."""
        call = self._new_call(QUERY_PATH, encode_request(query, arguments))
        if explain:
            call.headers["x-explain"] = "true"
        first_attempt_succeeded = False
        try:
            result = yield from execute_query(call, self.directory, time.monotonic, random.random)
            first_attempt_succeeded = result.attempts == 1
        finally:
            if not first_attempt_succeeded:
                self.on_failure()
        self.observe(result.txn_ts)
        return result

    def feed_page(self, request: Mapping[str, Any]) -> Exchange[FeedPage]:
        """Fetch one page of events. `request` is the body for `/feed/1`."""
        call = self._new_call(FEED_PATH, request)
        body = yield from execute_read(call, self.directory, time.monotonic, random.random)
        with expected_structure():
            page = read_feed_page(body)
        if page.events:
            self.observe(page.events[-1].txn_ts)
        return page

    def discover(self, *, first: bool) -> Exchange[DiscoveryResult]:
        """Probe the endpoints. With `first`, stop at the first that returns a member list."""
        source = (self._origin or self).settings.secret
        probe = partial(discover, self.directory, time.monotonic, self.connect_s, first=first)
        secret = source.current
        result = yield from probe(secret)
        if result.auth_error is None:
            return result
        try:
            source.renew(secret, result.auth_error)
        except Unauthorized as error:
            return replace(result, auth_error=error)
        return (yield from probe(source.current))

    def _new_call(self, path: str, content: Mapping[str, Any]) -> Call:
        request_id = new_request_id(secrets.token_bytes(16), self.directory.clock_offset_us)
        source = self.settings.secret
        headers = {
            **self.headers(source.current),
            ID_HEADER: request_id,
            "x-fauna-shared-client": "1",
        }
        return Call(path, json_bytes(content), headers, self.query_s, self.connect_s, source)


class SessionAttributes:
    """The attributes that `Client` and `AsyncClient` have in common."""

    _session: Session

    @property
    def connect_timeout(self) -> float:
        """Seconds to wait for a connection. A change applies to later requests."""
        return self._session.connect_s

    @connect_timeout.setter
    def connect_timeout(self, seconds: float) -> None:
        self._session.connect_s = positive_s("connect_timeout", seconds)

    @property
    def query_timeout(self) -> float:
        """Seconds allowed for a query, including retries. A change applies to later queries."""
        return self._session.query_s

    @query_timeout.setter
    def query_timeout(self, seconds: float) -> None:
        self._session.query_s = positive_s("query_timeout", seconds)

    @property
    def last_txn_ts(self) -> int:
        """The latest transaction time seen, in microseconds. No later query reads older data."""
        return self._session.last_txn_ts

    @last_txn_ts.setter
    def last_txn_ts(self, txn_ts: int) -> None:
        self._session.last_txn_ts = txn_ts
