"""The requests of an import to a cluster, with retries through failovers.

Every request is safe to repeat: a schema import only adds what is missing, and the server
recognizes a batch that it has already applied.
"""

import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from http import HTTPStatus
from typing import Any, TypeVar

import httpx
import msgspec

from faunadb.cli.connection import Connection
from faunadb.cli.importer.errors import ImportFailed
from faunadb.fql.importing.messages import (
    CREDENTIALS,
    PATH,
    BatchImport,
    BatchResult,
    SchemaImport,
    SchemaResult,
)

RESPONSE_TIMEOUT_S = 130.0  # The server gives up after 120 s.
BACKOFF_S, BACKOFF_MAX_S = 0.05, 2.0
COUNTED_PER_QUERY = 100_000
_RETRIED = frozenset({409, 429, 440, 502, 503, 504})
_COUNT = """let rest = (if (name == null) Credential else Collection(name)).all({ from: ID(from) })
let next = rest.drop(size).first()
if (next == null) [rest.count(), null] else [size, next?.id]"""
_Result = TypeVar("_Result")


class RequestRefused(ImportFailed):
    """The server refused a request for good. `code` is the error code of the protocol."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


class Target:
    """One database of a cluster. Its methods may be called from several threads.

    `reconnect` returns a new connection after the current one has failed. Without it, the other
    members are tried, if the secret may list them. A request fails after `patience_s` of retries.
    """

    def __init__(
        self,
        connection: Connection,
        patience_s: float,
        reconnect: Callable[[], Connection] | None = None,
    ) -> None:
        self._connection, self._patience_s = connection, patience_s
        self._reconnect = reconnect or self._next_member
        self._endpoints = [connection.endpoint]
        self._http = connection.client(RESPONSE_TIMEOUT_S)
        self._lock, self._stopped = threading.Lock(), threading.Event()
        self._has_responded = False

    def stop(self) -> None:
        """End all retries."""
        self._stopped.set()

    def close(self) -> None:
        self._http.close()

    def discover_members(self) -> None:
        """Learn the endpoints of the other members. Nothing depends on this succeeding."""
        headers = {"authorization": f"Bearer {self._connection.secret}"}
        with suppress(httpx.HTTPError, ValueError, LookupError, TypeError):
            members = self._http.get("/cluster/1", headers=headers).json()["members"]
            scheme = self._connection.endpoint.partition(":")[0]
            found = [each["endpoint"] for each in members]
            usable = [each for each in found if each.startswith(f"{scheme}:")]
            self._endpoints = list(dict.fromkeys([*self._endpoints, *usable]))

    def import_schema(self, request: SchemaImport) -> SchemaResult:
        return self._post(PATH, msgspec.json.encode(request), SchemaResult)

    def import_batch(self, batch: BatchImport, lines: Sequence[bytes]) -> BatchResult:
        return self._post(PATH, b"\n".join([msgspec.json.encode(batch), *lines]), BatchResult)

    def count(self, collection: str) -> tuple[int, int]:
        """Return the number of documents, and the time of the last read in microseconds."""
        name = None if collection == CREDENTIALS else collection
        total, start, read_us = 0, "0", 0
        while start is not None:
            arguments = {"name": name, "from": start, "size": COUNTED_PER_QUERY}
            body = msgspec.json.encode({"query": _COUNT, "arguments": arguments})
            response = self._post("/query/1", body, dict[str, Any])
            (count, start), read_us = response["data"], response["txn_ts"]
            total += count
        return total, read_us

    def _post(self, path: str, body: bytes, result: type[_Result]) -> _Result:
        give_up_s, backoff_s = None, BACKOFF_S
        while True:
            connection = self._connection
            try:
                response = self._http.post(
                    connection.endpoint + path, content=body, headers={"x-typecheck": "false"}
                )
            except httpx.HTTPError as error:
                reason = connection.describe_failure(error)
                if not self._has_responded:
                    raise ImportFailed(reason) from None
                self._fail_over(connection)
            else:
                self._has_responded = True
                if response.is_success:
                    return _decoded(response, result)
                reason = self._retry_reason(response)
                if response.status_code == HTTPStatus.SERVICE_UNAVAILABLE or (
                    response.status_code == HTTPStatus.TOO_MANY_REQUESTS
                    and backoff_s == BACKOFF_MAX_S
                ):  # This member may be cut off from the others.
                    self._fail_over(connection)
            give_up_s = give_up_s or time.monotonic() + self._patience_s
            if time.monotonic() >= give_up_s or self._stopped.wait(backoff_s):
                raise ImportFailed(f"{reason} Run the same command again to resume.")
            backoff_s = min(2 * backoff_s, BACKOFF_MAX_S)

    def _retry_reason(self, response: httpx.Response) -> str:
        """Return the message of an error that may pass. Raises `RequestRefused` for any other."""
        try:
            error = response.json()["error"]
            code, message = str(error["code"]), str(error["message"])
        except (ValueError, LookupError, TypeError):
            code, message = "", f"the server responded with HTTP {response.status_code}."
        if response.status_code in _RETRIED:
            return message
        if response.status_code == HTTPStatus.UNAUTHORIZED:
            message = self._connection.describe_rejection()
        elif response.status_code == HTTPStatus.NOT_FOUND:
            message = "the server does not support imports; check --endpoint and its version"
        raise RequestRefused(code, message)

    def _fail_over(self, failed: Connection) -> None:
        with self._lock, suppress(ImportFailed):
            if self._connection is failed:
                self._connection = self._reconnect()

    def _next_member(self) -> Connection:
        self._endpoints.append(self._endpoints.pop(0))
        return replace(self._connection, endpoint=self._endpoints[0])


def _decoded(response: httpx.Response, result: type[_Result]) -> _Result:
    try:
        return msgspec.json.decode(response.content, type=result)
    except msgspec.DecodeError as error:
        raise ImportFailed(f"the response is not that of a database: {error}") from None
