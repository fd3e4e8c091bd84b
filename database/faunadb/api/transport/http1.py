"""The server side of an HTTP/1.1 connection, parsed with httptools.

Pipelined requests wait in `_queue` and are handled sequentially, so each sees the effects of the
previous one. Protocol errors are queued as ready-made responses to keep their order.

A request whose head is in `KnownHeads` bypasses the parser, which stays between two messages.

An `Upgrade: h2c` offer is accepted only for event streams. HTTP/2 sends each event in its own
frame, and Fauna's JVM driver reads only one event from each chunk of data that it receives.

Note: httptools hides exceptions raised in its callbacks. The callbacks therefore only collect data
and look up the secret. Requests are handled after `feed_data` returns, where a failed assertion is
visible.
"""

import asyncio
import re
import sys
from collections import deque
from collections.abc import Callable
from functools import lru_cache

import httptools

from faunadb.api.request import Request
from faunadb.api.responses import (
    Headers,
    Response,
    StreamingResponse,
    StreamProducer,
    channel_error,
)
from faunadb.api.transport.http2 import Http2, InvalidUpgradeSettings
from faunadb.api.transport.http_request import HEADER_OVERHEAD_BYTES, HttpRequest
from faunadb.api.transport.intake import Intake, Parser
from faunadb.api.transport.known_heads import Head, Shape
from faunadb.api.transport.paced_transport import PIECE_BYTES
from faunadb.api.transport.server_state import ServerState
from faunadb.api.transport.tracing import response_traceparent

_REASONS = {
    200: b"OK",
    304: b"Not Modified",
    308: b"Permanent Redirect",
    400: b"Bad Request",
    401: b"Unauthorized",
    403: b"Forbidden",
    404: b"Not Found",
    405: b"Method Not Allowed",
    408: b"Request Timeout",
    409: b"Conflict",
    410: b"Gone",
    413: b"Content Too Large",
    429: b"Too Many Requests",
    440: b"Time Out",
    500: b"Internal Server Error",
    503: b"Service Unavailable",
}
_PIECE_BYTES = 4096
_LINE_BYTES = 32  # overhead counted per header line, as in HTTP/2
_ABSOLUTE = re.compile(r"^https?://[^/?]*/?", re.IGNORECASE)  # absolute-form (RFC 9112, 3.2.2)
_THROTTLE_S = 0.002  # pause between reads of a rejected upload, to throttle its sender
# The idle timeout while the member cannot serve. A busy client may be sending its next request.
_UNABLE_IDLE_S = 1.0
_STATUS_LINE_START = b"HTTP/1.1 "
_PROBE_DELAYS_S = (0.05, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 16.0)  # one for each of those bytes
_SWITCHING = b"HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: h2c\r\n\r\n"
_BAD_REQUEST = channel_error(400, "bad request")


def _head(status: int, headers: Headers) -> bytes:
    """Encode the status line and headers, without the final blank line."""
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers)
    return b"HTTP/1.1 %d %s\r\n" % (status, _REASONS.get(status, b"-")) + lines.encode("latin-1")


_cached_head = lru_cache(64)(_head)  # nearly all responses have the same headers


@lru_cache(256)
def _header_name(name: bytes) -> str:
    return sys.intern(name.decode("latin-1").lower())


class Http1(Parser):
    """The protocol state of one HTTP/1.1 connection.

    `intake` feeds it data until it calls `switch` to upgrade to HTTP/2.
    """

    def __init__(
        self,
        state: ServerState,
        transport: asyncio.Transport,
        intake: Intake,
        switch: Callable[[Http2], None],
    ) -> None:
        self._state = state
        self._limits = state.limits
        self._transport = transport
        self._intake = intake
        self._switch = switch
        self._next_h2c_settings: str | None = None  # h2c offer of the request about to be reparsed
        self._h2c_settings: str | None = None  # h2c offer of the most recent request
        self._parser = httptools.HttpRequestParser(self)
        self._queue: deque[HttpRequest | Response] = deque()
        self._responding = False  # a request has been dispatched and has no response yet
        self._pumping = False
        self._paused = False
        self._throttled = False
        self._reading_paused = False
        self._finished = False  # no further input is parsed
        self._eof_received = False  # close after the last response
        self._request_began_s: float | None = None
        self._connected_s = state.now_s()
        self._idle_since_s = self._connected_s
        self._messages = 0
        self._stalled_since_s: float | None = None
        self._stream: StreamProducer | None = None  # the streaming response in progress
        self._unsent_bytes = 0
        self._dispatched: Request | None = None  # the request whose query is in progress
        self._probed_bytes = 0  # of its response, which `_probe` has already sent
        self._receiving: HttpRequest | None = None  # the request whose body is being received
        self._body_bytes_left = 0  # of that request, if it has bypassed the parser
        self._new_shape: Shape | None = None  # of the head that the parser is reading
        self._start_message()

    def _start_message(self) -> None:
        self._target = b""
        self._headers: dict[str, str] = {}
        self._header_bytes = 0
        self._body_bytes = 0
        self._unfinished_bytes = 0
        self._in_headers = True
        self._wants_continue = False
        self._rejection: Response | None = None

    # ------------------------------------------------------------ input

    @property
    def buffered_bytes(self) -> int:
        head_bytes = self._header_bytes + HEADER_OVERHEAD_BYTES * len(self._headers)
        return head_bytes + self._unfinished_bytes + self._unsent_bytes

    def piece_end(self, data: bytes, start: int) -> int:
        """Return the end of the next piece, which completes the headers of at most two requests."""
        if self._finished:
            return len(data)
        end = start + _PIECE_BYTES
        first = data.find(b"\r\n\r\n", start, end)
        second = data.find(b"\r\n\r\n", first + 4, end) if first >= 0 else -1
        return second + 4 if second >= 0 else end

    def feed(self, data: bytes) -> None:
        """Process bytes received from the client."""
        if self._finished:
            self._throttled = True
            asyncio.get_running_loop().call_later(_THROTTLE_S, self._end_throttle)
        while data and not self._finished:
            data = self._feed(data)
        self._pump()
        if self._queue or self._finished or self._reading_paused:
            self._update_reading()

    def _end_throttle(self) -> None:
        self._throttled = False
        self._update_reading()

    def refuse(self) -> None:
        """Respond with 400 and close the connection."""
        self._fail(_BAD_REQUEST)
        self._pump()

    def _feed(self, data: bytes) -> bytes:
        """Process the start of `data`, and return the rest."""
        if self._body_bytes_left:
            rest = self._read_body(data)
        elif self._request_began_s is not None:
            rest = self._parse(data)
        else:
            rest = self._read_head(data)
        if self._rejection is not None:
            self._fail(self._rejection)
        elif self._receiving is not None and self._receiving.must_verify:
            self._receiving.verify(self._on_verified)
        elif self._wants_continue:
            self._send_continue()
        return rest

    def _read_head(self, data: bytes) -> bytes:
        """Begin the request at the start of `data`, without the parser if its head is known."""
        known, head_bytes = self._state.known_heads.match(data)
        if not isinstance(known, Head):
            self._new_shape = known
            rest = self._parse(data)
            self._new_shape = None
            return rest
        self._h2c_settings = self._next_h2c_settings
        self._next_h2c_settings = None
        self._request_began_s = self._state.now_s()
        self._body_bytes_left = self._begin_request(known, self._request_began_s).declared_bytes
        return self._read_body(data[head_bytes:])

    def _read_body(self, data: bytes) -> bytes:
        body = data[: self._body_bytes_left]
        if body:
            self._body_bytes_left -= len(body)
            self.on_body(body)
        if not self._body_bytes_left:
            self._end_upload(keep_alive=True)
        return data[len(body) :]

    def _parse(self, data: bytes) -> bytes:
        """Parse `data`. After an upgrade request, return the bytes that must be parsed again."""
        rest = b""
        before = self._progress()
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            if self._rejection is None and not self._finished:
                rest = self._decline_upgrade() + data[upgrade.args[0] :]
        except httptools.HttpParserError:
            self._rejection = self._rejection or _BAD_REQUEST
        if before == self._progress():
            self._unfinished_bytes += len(data)  # bounds a partial line buffered in the parser
        if self._limits.header_bytes_max < max(self._unfinished_bytes, self._header_bytes):
            self._rejection = self._rejection or self._state.limit_responses.headers_too_large
        return rest

    def _begin_request(self, head: Head, began_s: float) -> HttpRequest:
        request = HttpRequest(
            method=head.method,
            target=head.target,
            headers=head.headers,
            state=self._state,
            intake=self._intake,
            opened_s=began_s,
        )
        self._receiving = request
        if request.declared_bytes > self._limits.request_bytes_max:
            self._rejection = self._state.limit_responses.too_large
        elif self._queue or self._responding or not request.is_trusted:
            self._rejection = request.reserve_headers()  # the connection limit bounds the others
        return request

    def _end_upload(self, *, keep_alive: bool) -> None:
        self._request_began_s = None
        if self._rejection is None and self._receiving is not None:
            self._receiving.complete()
            self._receiving.keep_alive = keep_alive
            self._queue.append(self._receiving)
            self._receiving = None
            self._wants_continue = False

    def _send_continue(self) -> None:
        if self._wants_continue:
            self._wants_continue = False
            if not self._queue and not self._transport.is_closing():
                self._transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")

    def _on_verified(self, is_accepted: bool) -> None:  # noqa: FBT001 - a callback
        assert self._receiving is not None
        if is_accepted:
            self._send_continue()
        else:
            self._fail(self._receiving)
            self._pump()

    def _progress(self) -> tuple[int, bool, int]:
        """Return a value that changes when the parser completes headers or reads body data."""
        return self._messages, self._in_headers, self._body_bytes

    def _decline_upgrade(self) -> bytes:
        """Re-encode the request head without its upgrade headers, for a new parser.

        httptools does not parse the body of an upgrade request.
        """
        if not self._queue or self._parser.get_method() == b"CONNECT":
            self._fail(_BAD_REQUEST)
            return b""
        request = self._queue.pop()
        assert isinstance(request, HttpRequest)
        request.release()
        if self._limits.allows_http2 and request.headers.get("upgrade", "").lower() == "h2c":
            self._next_h2c_settings = request.headers.get("http2-settings")
        self._parser = httptools.HttpRequestParser(self)
        kept = [
            item for item in request.headers.items() if item[0] not in {"upgrade", "connection"}
        ]
        if not request.keep_alive:
            kept.append(("connection", "close"))
        lines = [f"{request.method} {request.target} HTTP/1.1", *(f"{k}: {v}" for k, v in kept)]
        return "\r\n".join([*lines, "", ""]).encode("latin-1")

    def _fail(self, last: Response | HttpRequest) -> None:
        """Queue an error or a rejected request after the pending ones, and stop parsing input."""
        if not self._finished:
            if isinstance(last, Response) and self._receiving is not None:
                last = self._state.browsers.with_headers(last, self._receiving.headers)
            self._abandon_upload()
            self._queue.append(last)
            self._finished = True

    def _abandon_upload(self) -> None:
        if self._receiving is not None:
            self._receiving.release()
        self._receiving = None
        self._request_began_s = None

    # ------------------------------------------------------------ parser callbacks

    def on_message_begin(self) -> None:
        if self._rejection is not None:  # the previous request, which ended in the same read
            self._fail(self._rejection)
        if self._finished:
            return
        self._start_message()
        self._messages += 1
        self._request_began_s = self._state.now_s()
        self._h2c_settings = self._next_h2c_settings
        self._next_h2c_settings = None

    def on_url(self, url: bytes) -> None:
        self._target += url
        self._header_bytes += len(url)

    def on_header(self, name: bytes, value: bytes) -> None:
        if not self._in_headers:
            return  # ignore trailers, which must not alter credentials (RFC 9110, 6.5.1)
        self._header_bytes += len(name) + len(value) + _LINE_BYTES
        if self._header_bytes <= self._limits.header_bytes_max:
            self._headers[_header_name(name)] = value.decode("latin-1")

    def on_headers_complete(self) -> None:
        self._in_headers = False
        self._unfinished_bytes = 0
        if self._header_bytes > self._limits.header_bytes_max:
            self._rejection = self._state.limit_responses.headers_too_large
        if self._rejection is not None or self._finished:
            return
        method = self._parser.get_method().decode("latin-1")
        target = self._target.decode("latin-1")
        if target[:1] != "/":
            target = _ABSOLUTE.sub("/", target)
        assert self._request_began_s is not None
        request = self._begin_request(Head(method, target, self._headers), self._request_began_s)
        shape = self._new_shape
        self._new_shape = None
        if shape is not None and request.is_trusted and self._parser.should_keep_alive():
            self._state.known_heads.remember(shape, request)
        self._wants_continue = self._headers.get("expect", "").lower() == "100-continue"

    def on_body(self, body: bytes) -> None:
        if self._rejection is None and self._receiving is not None:
            self._rejection = self._receiving.add(body)
            self._body_bytes += len(body)
            self._unfinished_bytes = 0

    def on_message_complete(self) -> None:
        # An HTTP/1.0 proxy may have delimited a chunked body differently (RFC 9112, 6.1).
        is_ambiguous = (
            "transfer-encoding" in self._headers and self._parser.get_http_version() != "1.1"
        )
        self._end_upload(keep_alive=self._parser.should_keep_alive() and not is_ambiguous)
        self._in_headers = True
        self._header_bytes = 0
        self._target = b""
        self._headers = {}
        self._body_bytes = 0

    # ------------------------------------------------------------ request dispatch

    def _pump(self) -> None:
        """Handle queued requests until one is pending or the client stops reading."""
        if self._pumping:
            return
        self._pumping = True
        while self._queue and not self._responding and not self._paused:
            queued = self._queue.popleft()
            self._responding = True
            if isinstance(queued, Response):
                self._respond(queued, "", keep_alive=False)
                continue
            self._dispatched = queued
            queued.dispatch(self._on_response)
            if self._eof_received:
                self._schedule_probe()
        self._pumping = False

    def _on_response(self, request: HttpRequest, response: Response | StreamingResponse) -> None:
        self._dispatched = None
        trace = response_traceparent(request.headers.get("traceparent"))
        if isinstance(response, Response):
            self._respond(response, request.method, keep_alive=request.keep_alive, trace=trace)
        elif not self._upgrade_to_http2(response, request):
            self._begin_stream(response, trace)

    def _schedule_probe(self) -> None:
        if self._dispatched is not None and self._probed_bytes < len(_PROBE_DELAYS_S):
            delay_s = _PROBE_DELAYS_S[self._probed_bytes]
            asyncio.get_running_loop().call_later(delay_s, self._probe, self._dispatched)

    def _probe(self, request: Request) -> None:
        """Send one byte of the response early, to find out whether the client has gone.

        A closed connection looks like a half-closed one, whose client still wants the response,
        until a write fails. Every response begins with the same bytes.
        """
        if request is self._dispatched and not self._transport.is_closing():
            if request.reply or request.successor:  # Its query can be cancelled.
                self._probed_bytes += 1
                self._transport.write(
                    _STATUS_LINE_START[self._probed_bytes - 1 : self._probed_bytes]
                )
            self._schedule_probe()

    def _upgrade_to_http2(self, streaming: StreamingResponse, request: Request) -> bool:
        """Upgrade to HTTP/2 if the client offered it and sent nothing since. Return success."""
        busy = bool(self._queue) or self._finished or self._request_began_s is not None
        if self._h2c_settings is None or busy or self._transport.is_closing():
            return False
        try:
            http2 = Http2(self._state, self._transport, self._intake, self._h2c_settings)
        except InvalidUpgradeSettings:
            return False
        self._transport.write(_SWITCHING)
        self._intake.count_unsent(-self._unsent_bytes)  # `http2` counts the same buffer
        self._unsent_bytes = 0
        self._switch(http2)
        http2.start_upgraded_stream(request, streaming)
        return True

    def _begin_stream(self, streaming: StreamingResponse, trace: bytes) -> None:
        """Start a chunked response, which is the last one on this connection."""
        if self._transport.is_closing() or self._eof_received:
            streaming.stream.lost()
            self._transport.close()
            return
        self._finished = True
        self._drop()
        self._stream = streaming.stream
        lines = (*streaming.headers, ("traceparent", trace.decode()))
        end = b"transfer-encoding: chunked\r\nconnection: close\r\n\r\n"
        self._transport.write(_head(200, lines) + end)
        streaming.stream.begin(self)

    # ------------------------------------------------------------ streams.Sink

    @property
    def full(self) -> bool:
        return self._paused

    def write(self, data: bytes) -> None:
        """Write one chunk, unless the connection is closing."""
        if not self._transport.is_closing():
            self._transport.write(b"%x\r\n%s\r\n" % (len(data), data))
            self._count_unsent()

    def end(self) -> None:
        """End the response, and close the connection once the output is flushed."""
        if not self._transport.is_closing():
            self._transport.write(b"0\r\n\r\n")
        self.abort()

    def abort(self) -> None:
        self._stream = None
        self._transport.close()

    # ------------------------------------------------------------ complete responses

    def _respond(
        self, response: Response, method: str, *, keep_alive: bool, trace: bytes = b""
    ) -> None:
        self._responding = False
        if self._transport.is_closing():
            return
        body = b"" if method == "HEAD" else response.body
        is_large = len(body) > PIECE_BYTES  # then it is not copied to join the head
        keep = keep_alive and not response.close and not self._intake.must_reconnect
        keep = keep and not self._state.wants_reconnect(self._connected_s)
        keep = keep and not self._intake.should_move
        keep = keep and not (self._eof_received and not self._queue)
        self._transport.write(
            b"%bcontent-length: %d\r\n%b%b\r\n%b"
            % (
                _cached_head(response.status, response.headers)[self._probed_bytes :],
                len(response.body),
                b"traceparent: %b\r\n" % trace if trace else b"",
                b"" if keep else b"connection: close\r\n",
                b"" if is_large else body,
            )
        )
        if is_large:
            self._transport.write(body)
        self._probed_bytes = 0
        self._count_unsent()
        self._idle_since_s = self._state.now_s()
        if not keep:
            # A client may send all of a valid upload before it reads that it should retry.
            is_retryable = response.status == self._state.limit_responses.too_many.status
            self._close(self._limits.request_s if is_retryable else self._limits.linger_s)
        elif self._queue or self._reading_paused:
            self._pump()
            self._update_reading()

    def _count_unsent(self) -> None:
        """Update the unsent byte count. Above the tenant's share, drop a client with a backlog."""
        waiting = self._transport.get_write_buffer_size()
        if waiting or self._unsent_bytes:
            self._intake.count_unsent(waiting - self._unsent_bytes)
            self._unsent_bytes = waiting
            if waiting > self._limits.header_bytes_max and self._intake.must_drop_unsent():
                self._transport.abort()

    def _close(self, linger_s: float) -> None:
        """Close after flushing the output.

        The rest of a rejected upload is read and discarded for up to `linger_s`, because closing a
        socket with unread data resets the connection and destroys the response.
        """
        lingering = self._finished and not self._eof_received
        self._finished = True
        self._drop()
        if lingering:
            if self._transport.can_write_eof():  # not possible over TLS
                self._transport.write_eof()
            self._idle_since_s = self._state.now_s() - self._limits.idle_s + linger_s
            self._update_reading()
        else:
            self._transport.close()

    def _drop(self) -> None:
        """Discard the queued requests and the one that is being received."""
        self._abandon_upload()
        while self._queue:
            dropped = self._queue.pop()
            if isinstance(dropped, HttpRequest):
                dropped.release()

    # ------------------------------------------------------------ backpressure, timeouts, closing

    def pause(self) -> None:
        """Stop reading requests, because the client is not reading its responses."""
        self._paused = True
        self._stalled_since_s = self._state.now_s()
        self._update_reading()

    def resume(self) -> None:
        self._paused = False
        self._count_unsent()
        self._stalled_since_s = None
        if self._stream is not None:
            self._stream.drained()
        self._pump()
        self._update_reading()

    def _update_reading(self) -> None:
        full = len(self._queue) >= self._limits.requests_per_connection_max
        wait = self._paused or self._throttled or full
        if wait == self._reading_paused:
            return
        self._reading_paused = wait
        if wait:
            self._intake.hold(self)
        else:
            self._intake.release(self)

    def eof(self) -> None:
        """Handle the client's half-close. The connection closes after the pending responses."""
        self._abandon_upload()
        self._finished = True
        self._eof_received = True
        if self._stream is not None or not (self._responding or self._queue):
            self._transport.close()
        self._schedule_probe()

    def expire(self, now_s: float) -> None:
        """Enforce the write, request and idle timeouts. Called once a second."""
        self._count_unsent()
        began = self._request_began_s if self._receiving is None else self._receiving.opened_s
        limits = self._limits
        is_moving = self._state.unable_since_s is not None
        idle_s_max = _UNABLE_IDLE_S if is_moving and not self._finished else limits.idle_s
        is_idle = now_s - self._idle_since_s > idle_s_max
        if self._stalled_since_s is not None and now_s - self._stalled_since_s > limits.write_s:
            self._transport.abort()
        elif began is not None and now_s - began > limits.request_s:
            self._fail(self._state.limit_responses.too_slow)
            self._pump()
        elif not self._responding and ((is_idle and began is None) or self._state.draining):
            self._transport.close()

    def lost(self) -> None:
        """Release the resources of a closed connection. Later responses are discarded."""
        if self._stream is not None:
            self._stream.lost()
            self._stream = None  # It refers to this object as its sink.
        if self._dispatched is not None:
            self._dispatched.cancel()
        self._intake.count_unsent(-self._unsent_bytes)
        self._unsent_bytes = 0
        self._finished = True
        self._drop()
        self._parser = httptools.HttpRequestParser(None)  # ends the reference cycle
