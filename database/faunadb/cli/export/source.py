"""The requests of an export to a cluster.

Every request is a read that any member can answer, so a failed one is simply repeated, on another
member if the cluster lists any.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from http import HTTPStatus

import httpx
import msgspec

from faunadb.api.exports import AFTER_HEADER, PAGE_PATH, START_PATH
from faunadb.cli.connection import Connection
from faunadb.errors import DeadlineExceeded
from faunadb.node.admin.models import ClientCluster
from faunadb.node.query.export_request import LAST_ID, ExportRequest, ExportSnapshot, ExportStart

RETRY_S_MAX = 120.0  # for one request, from its first failure
PAUSE_S_MIN, PAUSE_S_MAX = 0.1, 2.0
_TEMPORARY = frozenset({429, DeadlineExceeded.http_status, 502, 503, 504})


class ExportFailed(Exception):
    """The export cannot be completed. The message says why and what to do."""


class ExportSource:
    """One database of a cluster. Methods raise `ExportFailed`.

    `on_retry` is called with the reason when a request fails for the first time.
    """

    def __init__(
        self, connection: Connection, http: httpx.Client, on_retry: Callable[[str], None]
    ) -> None:
        self._connection, self._http, self._on_retry = connection, http, on_retry
        self._endpoints = [connection.endpoint]  # the first one is in use

    def start(self) -> ExportStart:
        """Fix the point in time, and return the schema and the collections at that time."""
        response = self._request(START_PATH, ExportRequest())
        try:
            start = msgspec.json.decode(response.content, type=ExportStart)
        except msgspec.DecodeError:
            raise ExportFailed(
                f"{self._connection.endpoint} is not a faunadb server; check --endpoint"
            ) from None
        self._discover_members()
        return start

    def pages(self, snapshot: ExportSnapshot, collection: int) -> Iterator[bytes]:
        """Yield the documents of a collection as blocks of complete lines, in ID order."""
        after = None
        while True:
            response = self._request(PAGE_PATH, ExportRequest(snapshot, collection, after))
            yield response.content
            if AFTER_HEADER not in response.headers:
                break
            after = int(response.headers[AFTER_HEADER])
        # This fails if history was removed while the last page was being read.
        self._request(PAGE_PATH, ExportRequest(snapshot, collection, LAST_ID))

    def _discover_members(self) -> None:
        """Add the other members, which the cluster lists only for its root database's secrets."""
        if self._connection.is_forwarded:
            return
        endpoint = self._endpoints[0]
        headers = {"authorization": f"Bearer {self._connection.secret}"}
        with suppress(httpx.HTTPError, msgspec.DecodeError):
            body = self._http.get(f"{endpoint}/cluster/1", headers=headers).content
            members = msgspec.json.decode(body, type=ClientCluster).members
            listed = [member.endpoint for member in members]
            # Behind a Service or a proxy, the members' own addresses may be unreachable, or belong
            # to other hosts. That Service or proxy then provides the failover.
            if endpoint.replace("//localhost:", "//127.0.0.1:") in listed:
                self._endpoints += [other for other in listed if other != endpoint]

    def _request(self, path: str, request: ExportRequest) -> httpx.Response:
        body, pause_s = msgspec.json.encode(request), PAUSE_S_MIN
        deadline_s = None
        while True:
            try:
                response = self._http.post(self._endpoints[0] + path, content=body)
            except httpx.HTTPError as error:
                reason = self._connection.describe_failure(error)
                if path == START_PATH:  # a wrong address must not take minutes to report
                    raise ExportFailed(reason) from None
            else:
                if response.status_code == HTTPStatus.OK:
                    return response
                reason = self._describe(response)
                if response.status_code not in _TEMPORARY:
                    raise ExportFailed(reason)
            if deadline_s is None:
                deadline_s = time.monotonic() + RETRY_S_MAX
                self._on_retry(reason)
            if time.monotonic() >= deadline_s:
                raise ExportFailed(f"gave up after {RETRY_S_MAX:.0f} s of retries: {reason}")
            self._endpoints.append(self._endpoints.pop(0))
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, PAUSE_S_MAX)

    def _describe(self, response: httpx.Response) -> str:
        if response.status_code == HTTPStatus.UNAUTHORIZED:
            return self._connection.describe_rejection()
        with suppress(ValueError, KeyError, TypeError):
            if response.status_code != HTTPStatus.NOT_FOUND:
                return str(response.json()["error"]["message"])
        return f"{response.url} responded with the status {response.status_code}; check --endpoint"
