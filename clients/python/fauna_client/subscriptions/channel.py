"""A long-lived response of JSON lines that continues on another member after a failure.

The HTTP messages are parsed here, with h11, because httpx can neither change the read timeout of an
open response nor interrupt a blocked read from another thread.
"""

import random
import time
from collections.abc import Mapping
from typing import Any

import h11
import httpx

from fauna_client.errors import FaunaError, QueryError, Unauthorized, Unavailable
from fauna_client.responses import is_final, json_object, read_error
from fauna_client.retry_policy import BACKOFF_S, read_retry_after_s
from fauna_client.session import Session
from fauna_client.settings import positive_s
from fauna_client.steps import Connect, Disconnect, Iteration, NoResponse, Receive, Wait
from fauna_client.transport import json_bytes

RECONNECT_TIMEOUT_S = 60.0
BACKOFF_MAX_S = 4.0
# The clients of a member lose their responses together. After one that has lasted for `STABLE_S`,
# they spread their reconnections over `SPREAD_S`.
STABLE_S = 5.0
SPREAD_S = 2.0


class _Interrupted(Exception):
    """The response failed for a reason that may not apply to another attempt."""


def is_temporary(error: FaunaError) -> bool:
    """Return whether a subscription reconnects after this error."""
    if not isinstance(error, QueryError) or is_final(error):
        return False
    return error.status == httpx.codes.TOO_MANY_REQUESTS or error.status >= 500


class Channel:
    """The successive responses of one subscription.

    It raises `Unavailable` once it has failed for `reconnect_s` seconds without a call of
    `confirm`. None means no limit.
    """

    def __init__(self, session: Session, path: str, reconnect_s: float | None) -> None:
        self._session = session
        self._path = path
        self._reconnect_s = (
            float("inf") if reconnect_s is None else positive_s("reconnect_timeout", reconnect_s)
        )
        self.silence_s = session.connect_s  # the longest wait for data in the current response
        self._http: h11.Connection | None = None  # None between two responses
        self._unfinished_line = bytearray()
        self._endpoint = ""
        self._secret = ""  # that of the current response
        self._may_renew = True
        self._opened_at = 0.0
        self._failing_since: float | None = None
        self._backoff_s = BACKOFF_S
        self._retry_after_s = 0.0

    def receive(self, request: Mapping[str, Any]) -> Iteration[list[dict[str, Any]]]:
        """Return the messages that have arrived, at least one. `request` starts a new response."""
        while True:
            try:
                if self._http is None:
                    self._http = yield from self._open(request)
                return (yield from self._read_messages(self._http))
            except (_Interrupted, h11.RemoteProtocolError) as error:
                reason = str(error)
            except Unauthorized as error:
                yield from self.renew_secret(error)
                continue
            yield from self.fail(reason)

    def confirm(self) -> None:
        """Record that the current response has delivered current data."""
        self._failing_since = None
        self._may_renew = True
        self._session.directory.record_success(self._endpoint, time.monotonic())

    def disconnect(self) -> Iteration:
        """Close the current response. The next `receive` starts another."""
        self._http = None
        self._unfinished_line.clear()
        yield Disconnect()

    def renew_secret(self, error: FaunaError) -> Iteration:
        """Close a response whose secret was rejected. Raises `error` unless there is a new one.

        A new secret that is rejected before the next `confirm` is not renewed.
        """
        if not self._may_renew:
            raise error
        self._session.settings.secret.renew(self._secret, error)
        self._may_renew = False
        yield from self.disconnect()

    def fail(self, reason: str) -> Iteration:
        """Close the current response, and pause before the next member is tried."""
        yield from self.disconnect()
        now = time.monotonic()
        self._session.directory.record_failure(self._endpoint, now)
        self._session.on_failure()
        was_stable = self._failing_since is None and now - self._opened_at > STABLE_S
        if self._failing_since is None:
            self._failing_since = now
        if (remaining_s := self._failing_since + self._reconnect_s - now) <= 0:
            raise Unavailable(
                f"no member served the subscription within {self._reconnect_s:g} s: "
                f"{self._endpoint}: {reason}"
            )
        jitter = random.uniform(0, 1)  # noqa: S311 - not used for security
        pause_s = SPREAD_S * jitter if was_stable else self._backoff_s * (0.5 + jitter)
        pause_s = max(pause_s, self._retry_after_s * (1 + jitter / 2))
        self._backoff_s = BACKOFF_S if was_stable else min(BACKOFF_MAX_S, self._backoff_s * 2)
        self._retry_after_s = 0.0
        yield Wait(min(remaining_s, pause_s))

    def _open(self, request: Mapping[str, Any]) -> Iteration[h11.Connection]:
        """Send the request to a member other than the previous one, if there is another."""
        endpoints = self._session.directory.order()
        self._endpoint = next((each for each in endpoints if each != self._endpoint), endpoints[0])
        self._secret = self._session.settings.secret.current
        self._opened_at = time.monotonic()
        self.silence_s = self._session.connect_s
        http = h11.Connection(h11.CLIENT)
        if failure := (yield self._connect_step(http, json_bytes(request))):
            raise _Interrupted(failure.reason)
        while not isinstance(response := http.next_event(), h11.Response):
            if response is h11.NEED_DATA:
                yield from self._fill(http)
        if response.status_code == httpx.codes.OK:
            return http
        self._retry_after_s = read_retry_after_s(httpx.Headers(list(response.headers)))
        body = b""
        while part := (yield from self._read_body(http)):
            body += part
        error = read_error(response.status_code, body, self._retry_after_s)
        raise _Interrupted(error) if is_temporary(error) else error

    def _connect_step(self, http: h11.Connection, body: bytes) -> Connect:
        url = httpx.URL(self._endpoint)
        headers = {
            **self._session.headers(self._secret),
            "host": url.netloc.decode(),
            "content-length": str(len(body)),
        }
        head = h11.Request(method="POST", target=self._path, headers=list(headers.items()))
        events = (head, h11.Data(body), h11.EndOfMessage())
        is_encrypted = url.scheme == "https"
        return Connect(
            host=url.raw_host.decode(),
            port=url.port or (443 if is_encrypted else 80),
            tls=self._session.ssl_context if is_encrypted else None,
            timeout_s=self._session.connect_s,
            request=b"".join(http.send(event) or b"" for event in events),
        )

    def _read_messages(self, http: h11.Connection) -> Iteration[list[dict[str, Any]]]:
        while part := (yield from self._read_body(http)):
            self._unfinished_line += part
            if b"\n" not in part:
                continue
            *lines, self._unfinished_line = self._unfinished_line.split(b"\n")
            try:
                messages = [json_object(bytes(line)) for line in lines if line.strip()]
            except ValueError as error:
                raise _Interrupted(error) from error
            if messages:
                return messages
        raise _Interrupted("the member ended the response")

    def _read_body(self, http: h11.Connection) -> Iteration[bytes]:
        """Wait for more of the body, and return all that has arrived. Return b"" at its end."""
        parts: list[bytes | bytearray] = []
        while http.their_state is h11.SEND_BODY:
            event = http.next_event()
            if isinstance(event, h11.Data):
                parts.append(event.data)
            elif parts:
                break
            elif event is h11.NEED_DATA:
                yield from self._fill(http)
        return b"".join(parts)

    def _fill(self, http: h11.Connection) -> Iteration:
        received = yield Receive(self.silence_s)
        if isinstance(received, NoResponse):
            raise _Interrupted(received.reason)
        if not received and http.their_state is not h11.SEND_BODY:
            raise _Interrupted("the member closed the connection without a response")
        http.receive_data(received)
