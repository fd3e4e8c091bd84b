"""Requests to a cluster that are repeated through failovers, for commands such as `import`.

Note: the requests have no request ID, so each must be safe to repeat.
"""

import math
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from copy import copy
from dataclasses import replace
from http import HTTPStatus
from itertools import repeat
from random import SystemRandom
from typing import Any, Self

import click
import httpx
import msgspec

from faunadb.cli.connection import Connection
from faunadb.cli.retry_policy import (
    FINAL_CODES,
    NO_RESPONSE,
    RETRIED_STATUSES,
    Attempts,
    RetryBudget,
    read_retry_after_s,
)

RESPONSE_TIMEOUT_S = 130.0  # The server gives up after 120 s.
PROBE_TIMEOUT_S = 3.0
Body = bytes | Iterator[bytes]  # An iterator is endless, and has a body for each attempt.


class RequestFailed(click.ClickException):
    """A request did not succeed. The message includes what to do. The exit status is 1."""


class RequestRefused(RequestFailed):
    """The server refused a request for good. `code` and `summary` are those of the protocol."""

    def __init__(self, status: int, code: str, message: str, summary: str) -> None:
        super().__init__(message)
        self.status, self.code, self.summary = status, code, summary


def decode_response[Result](response: httpx.Response, result: type[Result]) -> Result:
    """Return the JSON body of a response. Raises `RequestFailed` if it has another type."""
    try:
        return msgspec.json.decode(response.content, type=result)
    except msgspec.DecodeError as error:
        raise RequestFailed(f"the response is not that of a database: {error}") from None


class _Member(msgspec.Struct):
    endpoint: str


class _Cluster(msgspec.Struct):
    cluster_id: str
    time_us: int
    members: list[_Member]


def discover(connection: Connection, *, members: bool) -> tuple[list[str], int]:
    """Return the usable endpoints, and the cluster's time minus the local time in microseconds.

    With `members`, the members that respond follow the connection's own endpoint. The cluster lists
    them only for a secret of the root database. Nothing depends on this succeeding.
    """

    def describe(endpoint: str) -> _Cluster | None:
        with suppress(httpx.HTTPError, httpx.InvalidURL, msgspec.DecodeError):
            response = http.get(f"{endpoint}/cluster/1", timeout=PROBE_TIMEOUT_S)
            return msgspec.json.decode(response.content, type=_Cluster)
        return None

    endpoints = [connection.endpoint]
    with connection.in_database(()).client() as http:
        if (cluster := describe(connection.endpoint)) is None:
            return endpoints, 0
        clock_offset_us = cluster.time_us - time.time_ns() // 1000
        scheme = connection.endpoint.partition(":")[0]
        # A lone member in a container lists an address of this machine, which must get no secret.
        listed = cluster.members if members and len(cluster.members) > 1 else []
        for endpoint in (each.endpoint for each in listed):
            if endpoint not in endpoints and endpoint.startswith(f"{scheme}:"):
                other = describe(endpoint)
                if other is not None and other.cluster_id == cluster.cluster_id:
                    endpoints.append(endpoint)
    return endpoints, clock_offset_us


class ClusterClient:
    """One database of a cluster. Its methods may be called from several threads.

    After a failure, the next of the members that `discover_members` found is tried. A request fails
    after `patience_s` of retries, with `advice` at the end of the message.
    """

    advice = "Run the same command again."
    retried_statuses = RETRIED_STATUSES | {440}
    retried_codes = frozenset[str]()

    def __init__(self, connection: Connection, patience_s: float) -> None:
        self._connection = connection
        self._patience_s = patience_s
        self._endpoints = [connection.endpoint]
        self._http = connection.client(RESPONSE_TIMEOUT_S)
        self._budget = RetryBudget()
        self._stopped = threading.Event()
        self._has_responded = False

    def in_database(self, database: tuple[str, ...]) -> Self:
        """Return a client for another path, which shares this one's connections and members."""
        client = copy(self)
        client._connection = self._connection.in_database(database)  # noqa: SLF001
        return client

    def child(self, name: str) -> Self:
        """Return the result of `in_database` for a child of this database."""
        return self.in_database((*self._connection.database, name))

    def stop(self) -> None:
        """End all retries."""
        self._stopped.set()

    def close(self) -> None:
        self._http.close()

    def discover_members(self) -> None:
        """Learn the other members, unless a tunnel is in use, which fails over by itself."""
        if not self._connection.is_forwarded:
            self._endpoints, _ = discover(self._connection, members=True)

    def query(self, text: str, arguments: dict[str, Any]) -> dict[str, Any]:
        """Return the whole response to a query, with its data in the simple format."""
        body = msgspec.json.encode({"query": text, "arguments": arguments})
        return self.post_json("/query/1", body, dict[str, Any])

    def post_json[Result](self, path: str, body: Body, result: type[Result]) -> Result:
        """Return the decoded response of `post`."""
        return decode_response(self.post(path, body), result)

    def post(self, path: str, body: Body, *, typecheck: bool = False) -> httpx.Response:
        """Return a successful response. Raises `RequestFailed`."""
        return self.request("POST", path, body, {"x-typecheck": str(typecheck).lower()})

    def request(
        self, method: str, path: str, body: Body, headers: Mapping[str, str]
    ) -> httpx.Response:
        """Return a successful response. Raises `RequestFailed`."""
        bodies = repeat(body) if isinstance(body, bytes) else body
        headers = {"authorization": f"Bearer {self._connection.scoped_secret}", **headers}
        attempts = Attempts(self._budget, time.monotonic, SystemRandom().random)
        give_up_s = math.inf
        reason = ""
        while (remaining_s := give_up_s - time.monotonic()) > 0:
            endpoints = self._endpoints.copy()
            pause_s = attempts.pause_s(endpoints)
            if reason and self._stopped.wait(min(pause_s, remaining_s)):
                break
            if pause_s:
                continue
            endpoint = next(each for each in endpoints if each not in attempts.tried)
            try:
                response = self._http.request(
                    method, endpoint + path, content=next(bodies), headers=headers
                )
            except httpx.HTTPError as error:
                reason = replace(self._connection, endpoint=endpoint).describe_failure(error)
                if not self._has_responded:
                    raise RequestFailed(reason) from None
                attempts.record_failure(endpoint, NO_RESPONSE)
            else:
                self._has_responded = True
                if response.is_success:
                    attempts.record_success()
                    return response
                reason = self._retry_reason(response)
                retry_after_s = read_retry_after_s(response.headers)
                attempts.record_failure(endpoint, response.status_code, retry_after_s)
            if endpoint in attempts.tried:  # Later requests also try it last.
                self._endpoints[:] = sorted(self._endpoints, key=endpoint.__eq__)
            give_up_s = min(give_up_s, time.monotonic() + self._patience_s)
        raise RequestFailed(f"{reason} {self.advice}")

    def _retry_reason(self, response: httpx.Response) -> str:
        """Return the message of an error that may pass. Raises `RequestRefused` for any other."""
        try:
            body = response.json()
            error, summary = body["error"], str(body.get("summary", ""))
            code, message = str(error.get("code", "")), str(error["message"])
        except ValueError, LookupError, TypeError, AttributeError:
            code, summary, message = (
                "",
                "",
                f"the server responded with HTTP {response.status_code}.",
            )
        is_transient = response.status_code in self.retried_statuses or code in self.retried_codes
        if is_transient and code not in FINAL_CODES:
            return message
        if response.status_code == HTTPStatus.UNAUTHORIZED:
            message = self._connection.describe_rejection()
        elif response.status_code == HTTPStatus.NOT_FOUND:
            message = "the server does not support this command; check --endpoint and its version"
        raise RequestRefused(response.status_code, code, message, summary)
