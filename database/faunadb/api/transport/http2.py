"""The server side of an HTTP/2 connection, in cleartext or over TLS.

libnghttp2, through the ngh2 package, implements the frames, HPACK, the stream states and flow
control. It keeps response bodies until the client's window allows them. Responses produced in one
iteration of the event loop are sent in a single write.

Input is parsed a few frames at a time, so that `Intake` can interrupt a flood. Frame and header
block sizes are checked before the library buffers them, and it limits the decoded headers.

Note: resetting a stream cancels its query, but the request counts as in flight until the query has
ended, so a client cannot accumulate work by opening and resetting streams.

Note: the library has processed a whole piece of input before the first of its events is handled.
Any call for a stream can therefore find that the stream or the connection has already ended.
"""

import asyncio
import base64
import math
import struct
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache, partial
from typing import ClassVar

import msgspec
import ngh2
from ngh2 import ErrorCode, Setting

from faunadb.api.request import Request
from faunadb.api.responses import (
    Headers,
    Response,
    StreamingResponse,
    StreamProducer,
    protocol_error,
)
from faunadb.api.transport.frame_scanner import FRAME_BYTES_MAX, FrameScanner
from faunadb.api.transport.http_request import HttpRequest
from faunadb.api.transport.intake import Intake, Parser
from faunadb.api.transport.server_state import ServerState
from faunadb.api.transport.tracing import response_traceparent

_PIECE_FRAMES = 8  # on an authenticated connection; an anonymous one gets one frame at a time
_CONTINUATIONS_MAX = 64
_STREAM_BYTES = 2048  # the memory of an open stream, apart from its request
_WINDOW_BYTES = 1024 * 1024  # flow-control window for request bodies
_BODY_PART_BYTES = 1024 * 1024  # the library frees a response body in parts of this size
_STREAM_ID_MAX = 2**31 - 1
_HOLD_S = 0.25  # time for which output is held back before GOAWAY; see `_ask_to_reconnect`
_HOLDS_MAX = 8  # for a client that has not acknowledged the raised limit of concurrent requests
_OPTIONAL_HOLDS_MAX = 2  # if the client is only moved to balance the load
_KEEP_S = 10.0  # time for which a client is not moved after `_could_fail_if_moved`
# These user agents fail their requests in flight on any GOAWAY (for Java, see JDK-8335181).
_AGENTS_WITHOUT_GOAWAY = ("Java-http-client/", "python-httpx/")

_Fields = tuple[tuple[bytes, bytes], ...]
# Replaces a request once its response has begun. The client decides how long the stream then stays
# open, and the request's memory is no longer counted.
_NO_REQUEST = Request(method="", target="", headers={})
# A proxy that forwards an upgrade cannot see the later requests. Java's HTTP client sends all of
# its requests on the upgraded connection, so the paths that drivers use must remain.
_PATHS_AFTER_UPGRADE = frozenset({"/stream/1", "/query/1", "/feed/1", "/ping"})
_MISDIRECTED = protocol_error(
    421,
    "invalid_request",
    "A connection that was upgraded to HTTP/2 serves only queries, feeds and streams. Send this "
    "request on a new connection.",
)


class InvalidUpgradeSettings(Exception):
    """The HTTP2-Settings header of an h2c upgrade request is invalid."""


class _Stream(msgspec.Struct):
    """An open stream. `receiving` is None once its request has been dispatched or refused."""

    request: Request
    receiving: HttpRequest | None = None
    is_answered: bool = False
    answered_early_s: float | None = None  # set while the rest of the request is being discarded


class _StreamSink:
    """The output of one event stream on an HTTP/2 connection. Implements `streams.Sink`."""

    def __init__(self, connection: Http2, stream_id: int) -> None:
        self._connection = connection
        self._stream_id = stream_id

    @property
    def full(self) -> bool:
        return self._connection.is_stream_full(self._stream_id)

    def write(self, data: bytes) -> None:
        self._connection.write_stream(self._stream_id, data)

    def end(self) -> None:
        self._connection.end_stream(self._stream_id)

    def abort(self) -> None:
        self._connection.abort_stream(self._stream_id)


def _fields(status: int, headers: Headers) -> _Fields:
    encoded = ((name.encode("latin-1"), value.encode("latin-1")) for name, value in headers)
    return (b":status", b"%d" % status), *encoded


_cached_fields = lru_cache(64)(_fields)  # nearly all responses have the same headers


def _goaway(last_stream_id: int, code: ErrorCode) -> bytes:
    """Encode a GOAWAY frame. The library cannot send one out of order, or after it has failed."""
    return b"\0\0\x08\x07\0\0\0\0\0" + struct.pack(">II", last_stream_id, code)


def _queue_body(session: ngh2.Connection, stream_id: int, data: bytes, *, is_last: bool) -> None:
    """Queue `data` in parts, so that sent bytes are not held both here and in the transport."""
    for start in range(0, len(data), _BODY_PART_BYTES):
        end = start + _BODY_PART_BYTES
        session.send_data(stream_id, data[start:end], end_stream=is_last and end >= len(data))


class Http2(Parser):
    """The protocol state of one HTTP/2 connection. `intake` feeds it data.

    For an upgrade from HTTP/1.1, `h2c_settings` is the HTTP2-Settings header (RFC 7540, 3.2.1). The
    constructor writes nothing itself, so the caller can first send the 101 response and then call
    `start_upgraded_stream`. Raises `InvalidUpgradeSettings`.
    """

    def __init__(
        self,
        state: ServerState,
        transport: asyncio.Transport,
        intake: Intake,
        h2c_settings: str | None = None,
    ) -> None:
        self._state = state
        self._limits = state.limits
        self._transport = transport
        self._intake = intake
        self._is_upgraded = h2c_settings is not None
        self._scanner = FrameScanner()
        self._streams: dict[int, _Stream] = {}
        self._producers: dict[int, StreamProducer] = {}  # streaming responses by stream ID
        self._blocked: set[int] = set()  # those that wait for the client's window
        self._output: list[bytes] = []  # frames for the next write
        # Bodies that wait for the client's window, by stream ID. Each part counts in full until
        # its last byte is sent, because the library frees it only then.
        self._body_bytes: dict[int, int] = {}
        self._unsent_bytes = 0  # their sum, as of the last `_serialize`
        self._backlog_bytes = 0  # of frames that wait for the socket, as of the last `_write`
        self._in_flight = 0
        self._resets = 0
        self._last_stream_id = 0
        self._blocks_reported = 0
        self._open_block: tuple[int, float] = (0, 0.0)  # its number, and when `expire` first saw it
        self._closed = False
        self._goaway_sent = False
        self._holding = False  # no output is written until GOAWAY has been sent
        self._kept_until_s = 0.0  # Until then, the client is not moved to balance the load.
        self._requests_max = self._limits.requests_per_connection_max
        self._settings_unacknowledged = 1
        self._paused = False
        self._flush_scheduled = False
        self._connected_s = state.now_s()
        self._idle_since_s = self._connected_s
        self._progress_s = self._connected_s
        self._loop = asyncio.get_running_loop()
        self._session = self._start_session(h2c_settings)
        self._schedule_flush()

    def _start_session(self, h2c_settings: str | None) -> ngh2.Connection:
        config = ngh2.Configuration(
            max_continuations=_CONTINUATIONS_MAX,
            max_inbound_header_list_size=self._limits.header_bytes_max,
            max_send_header_block_length=4 * self._limits.header_bytes_max,  # CORS echoes headers
        )
        session = ngh2.Connection(ngh2.Role.SERVER, config)
        settings = {
            Setting.MAX_CONCURRENT_STREAMS: self._requests_max,
            Setting.MAX_HEADER_LIST_SIZE: self._limits.header_bytes_max,
            Setting.INITIAL_WINDOW_SIZE: _WINDOW_BYTES,
        }
        if h2c_settings is None:
            session.initiate_connection(settings)
        else:
            try:
                payload = base64.urlsafe_b64decode(h2c_settings + "=" * (-len(h2c_settings) % 4))
                session.initiate_upgrade(payload, local_settings=settings)
            except (ngh2.NGH2Error, ValueError) as error:
                raise InvalidUpgradeSettings from error
            self._output.append(session.data_to_send())
            if not session.want_read:  # a setting has an invalid value
                raise InvalidUpgradeSettings
        session.set_local_window_size(_WINDOW_BYTES)
        return session

    def start_upgraded_stream(self, request: Request, streaming: StreamingResponse) -> None:
        """Start the response to the request that carried the upgrade, which becomes stream 1."""
        self._streams[1] = _Stream(request)
        self._last_stream_id = 1
        self._begin_streaming(1, streaming)

    # ------------------------------------------------------------ input

    @property
    def buffered_bytes(self) -> int:
        output_bytes = self._session.queued_body_size() + self._transport.get_write_buffer_size()
        output_bytes += sum(map(len, self._output))
        return self._scanner.buffered_bytes + output_bytes + _STREAM_BYTES * len(self._streams)

    def piece_end(self, data: bytes, start: int) -> int:
        """Return the end of the next few frames, or of `data`. Close if a frame is refused."""
        if self._closed:
            return len(data)
        scanner = self._scanner
        limits = self._limits
        is_anonymous = not self._intake.is_authenticated
        end = scanner.piece_end(data, start, 1 if is_anonymous else _PIECE_FRAMES)
        if scanner.frame_bytes > FRAME_BYTES_MAX:
            self._close(ErrorCode.FRAME_SIZE_ERROR)
        elif scanner.block_bytes > limits.header_bytes_max:
            self._close(ErrorCode.ENHANCE_YOUR_CALM)
        elif is_anonymous and scanner.frames_total > limits.anonymous_frames_max:
            self._send_goaway()  # a health checker reconnects without losing a request
            if scanner.frames_total > 2 * limits.anonymous_frames_max:
                self._close(ErrorCode.ENHANCE_YOUR_CALM)
        return end

    def feed(self, data: bytes) -> None:
        """Process the piece of input that `piece_end` has delimited."""
        if self._closed:
            return
        try:
            self._session.receive_data(data)
        except ngh2.DenialOfServiceError:
            self._close(ErrorCode.ENHANCE_YOUR_CALM)
        except ngh2.NGH2Error, ValueError:
            self._close(ErrorCode.PROTOCOL_ERROR)
        else:
            self._handle_events()
            # The library refuses or ignores some header blocks without an event.
            if self._scanner.blocks_total - self._blocks_reported > self._limits.resets_max:
                self._close(ErrorCode.ENHANCE_YOUR_CALM)
            if not self._closed and (
                self._session.want_write or self._output or self._unsent_bytes
            ):
                self._schedule_flush()

    def _handle_events(self) -> None:
        while events := self._session.events():
            for event in events:
                handler = self._HANDLERS.get(type(event))
                if handler is not None and not self._closed:
                    handler(self, event)

    def _on_headers(self, event: ngh2.RequestReceived) -> None:
        stream_id = event.stream_id
        self._last_stream_id = stream_id
        self._blocks_reported += 1
        if self._in_flight >= self._requests_max:
            self._reset(stream_id, ErrorCode.REFUSED_STREAM)
            self._count_reset()
            return
        fields = {name.decode(): value.decode("latin-1") for name, value in event.headers}
        method = fields[":method"]
        target = fields.get(":path", "")
        state = self._state
        request = HttpRequest(
            method=method,
            target=target,
            headers=fields,
            state=state,
            intake=self._intake,
            opened_s=state.now_s(),
            stream_id=stream_id,
        )
        stream = _Stream(request, request)
        self._streams[stream_id] = stream
        rejection = None
        if request.declared_bytes > self._limits.request_bytes_max:
            rejection = self._state.limit_responses.too_large
        elif self._is_upgraded and request.path not in _PATHS_AFTER_UPGRADE:
            rejection = _MISDIRECTED
        elif len(self._streams) > 1 or self._in_flight or not request.is_trusted:
            rejection = request.reserve_headers()  # the connection limit bounds the others
        if rejection is not None or event.end_stream or not request.is_trusted:
            self._advance(stream_id, stream, rejection, is_complete=event.end_stream)

    def _on_data(self, event: ngh2.DataReceived) -> None:
        stream = self._streams.get(event.stream_id)
        if stream is not None:
            data = event.data
            request = stream.receiving
            rejection = request.add(data) if request is not None and data else None
            self._advance(event.stream_id, stream, rejection, is_complete=event.end_stream)

    def _on_trailers(self, event: ngh2.TrailersReceived) -> None:
        """End the request. Trailers are ignored, because they must not alter credentials."""
        self._blocks_reported += 1
        stream = self._streams.get(event.stream_id)
        if stream is not None:
            self._advance(event.stream_id, stream, None, is_complete=True)

    def _advance(
        self, stream_id: int, stream: _Stream, rejection: Response | None, *, is_complete: bool
    ) -> None:
        """Refuse, dispatch or verify a request of which another part has arrived."""
        request = stream.receiving
        if request is None:
            if is_complete:
                stream.answered_early_s = None
        elif rejection is not None:
            request.release()
            stream.receiving = None
            stream.answered_early_s = None if is_complete else self._state.now_s()
            rejection = self._state.browsers.with_headers(rejection, stream.request.headers)
            self._respond(stream_id, stream, rejection)
        elif is_complete:
            self._dispatch(stream, request)
        elif request.must_verify:
            request.verify(partial(self._on_verified, stream_id))

    def _on_verified(self, stream_id: int, is_accepted: bool) -> None:  # noqa: FBT001 - a callback
        stream = self._streams.get(stream_id)
        if not is_accepted and stream is not None and stream.receiving is not None:
            stream.answered_early_s = self._state.now_s()
            self._dispatch(stream, stream.receiving)

    def _dispatch(self, stream: _Stream, request: HttpRequest) -> None:
        """Dispatch a request that is complete, or whose secret was rejected."""
        stream.receiving = None
        request.complete()
        self._in_flight += 1
        request.dispatch(self._on_response)

    def _on_response(self, request: HttpRequest, response: Response | StreamingResponse) -> None:
        self._in_flight -= 1
        if isinstance(response, StreamingResponse):
            self._begin_streaming(request.stream_id, response)
        elif (stream := self._streams.get(request.stream_id)) is not None:
            self._respond(request.stream_id, stream, response)

    def _on_stream_closed(self, event: ngh2.StreamClosed) -> None:
        stream = self._streams.get(event.stream_id)
        if stream is None:
            return
        if stream.is_answered and not event.error_code:
            del self._streams[event.stream_id]
            self._idle_since_s = self._state.now_s()
        else:  # reset by the client, or by the library because of an invalid frame
            self._remove_stream(event.stream_id)
            self._count_reset()

    def _on_goaway(self, event: ngh2.GoAwayReceived) -> None:
        """After a graceful GOAWAY, the library reports the end once all responses are sent."""
        if event.error_code == ErrorCode.NO_ERROR:
            self._serialize()
        else:
            self._close()

    def _on_settings_acknowledged(self, _event: ngh2.SettingsAcknowledged) -> None:
        self._settings_unacknowledged -= 1

    def _on_connection_closed(self, _event: ngh2.ConnectionClosed) -> None:
        self._close()

    def _reset(self, stream_id: int, code: ErrorCode) -> None:
        self._remove_stream(stream_id)
        with suppress(ngh2.NGH2Error):
            self._session.reset_stream(stream_id, code)
        self._schedule_flush()

    def _count_reset(self) -> None:
        self._resets += 1
        if self._resets > self._limits.resets_max:
            self._close(ErrorCode.ENHANCE_YOUR_CALM)

    def _remove_stream(self, stream_id: int) -> None:
        """Cancel whatever is still in progress for a stream."""
        stream = self._streams.pop(stream_id, None)
        if stream is not None and stream.receiving is not None:
            stream.receiving.release()
        if stream is not None and not stream.is_answered:
            stream.request.cancel()
        self._blocked.discard(stream_id)
        producer = self._producers.pop(stream_id, None)
        if producer is not None:
            producer.lost()
        self._idle_since_s = self._state.now_s()

    # ------------------------------------------------------------ output

    def _respond(self, stream_id: int, stream: _Stream, response: Response) -> None:
        request = stream.request
        stream.request = _NO_REQUEST
        intake = self._intake
        if not self._holding and self._could_fail_if_moved(request):
            self._keep_client(_KEEP_S)
        if (
            self._state.wants_reconnect(self._connected_s)
            or intake.must_reconnect
            or intake.should_move
        ):
            self._ask_to_reconnect()
        if self._closed:
            return
        fields = (
            *_cached_fields(response.status, response.headers),
            (b"content-length", b"%d" % len(response.body)),
            (b"traceparent", response_traceparent(request.headers.get("traceparent"))),
        )
        body = b"" if request.method == "HEAD" else response.body
        try:
            self._session.send_response(stream_id, fields, end_stream=not body)
            if body:
                _queue_body(self._session, stream_id, body, is_last=True)
                self._body_bytes[stream_id] = len(body)
        except ngh2.NGH2Error:
            return  # the event that reports the end of the stream follows
        stream.is_answered = True
        if len(body) > FRAME_BYTES_MAX:
            self._serialize()  # applies the limits on unsent responses at once
        self._schedule_flush()

    def _begin_streaming(self, stream_id: int, streaming: StreamingResponse) -> None:
        """Send the headers of a streaming response and start its producer."""
        stream = self._streams.get(stream_id)
        if self._closed or stream is None:
            streaming.stream.lost()
            return
        trace = b"traceparent", response_traceparent(stream.request.headers.get("traceparent"))
        stream.request = _NO_REQUEST
        fields = (*_fields(200, streaming.headers), trace)
        with suppress(ngh2.NGH2Error):
            self._session.send_response(stream_id, fields)
        self._producers[stream_id] = streaming.stream
        self._schedule_flush()
        streaming.stream.begin(_StreamSink(self, stream_id))

    # ------------------------------------------------------------ calls from `_StreamSink`

    def is_stream_full(self, stream_id: int) -> bool:
        return self._paused or stream_id in self._blocked

    def write_stream(self, stream_id: int, data: bytes) -> None:
        """Send `data` in a frame of its own, if the client's window allows it."""
        if self._closed or stream_id not in self._producers:
            return
        with suppress(ngh2.NGH2Error):
            _queue_body(self._session, stream_id, data, is_last=False)
            self._body_bytes[stream_id] = self._body_bytes.get(stream_id, 0) + len(data)
        self._serialize()
        if self._session.queued_body_size(stream_id):
            self._blocked.add(stream_id)
        self._schedule_flush()

    def end_stream(self, stream_id: int) -> None:
        """End a streaming response after its pending data has been sent."""
        if self._closed or self._producers.pop(stream_id, None) is None:
            return
        self._blocked.discard(stream_id)
        self._streams[stream_id].is_answered = True
        with suppress(ngh2.NGH2Error):
            self._session.end_stream(stream_id)
        self._schedule_flush()

    def abort_stream(self, stream_id: int) -> None:
        """Reset a streaming response with INTERNAL_ERROR, which makes drivers reconnect."""
        if not self._closed and self._producers.pop(stream_id, None) is not None:
            self._reset(stream_id, ErrorCode.INTERNAL_ERROR)

    # ------------------------------------------------------------ writing

    def _schedule_flush(self) -> None:
        if not self._flush_scheduled:
            self._flush_scheduled = True
            self._state.routes.pipeline.respond(self._flush)

    def _flush(self) -> None:
        """Write the output of this iteration, and handle the streams that it has ended."""
        self._flush_scheduled = False
        if self._closed:
            return
        self._serialize()
        self._write()
        self._handle_events()
        for stream_id in list(self._blocked):
            if stream_id in self._blocked and not self._session.queued_body_size(stream_id):
                self._blocked.remove(stream_id)
                self._producers[stream_id].drained()

    def _serialize(self) -> None:
        """Move the frames that flow control allows to `_output`, and account for the rest."""
        waiting_bytes = self._session.queued_body_size()
        try:
            data = self._session.data_to_send()
        except ngh2.NGH2Error:
            self._close(ErrorCode.INTERNAL_ERROR)
            return
        if data:
            self._output.append(data)
        queued_bytes = self._session.queued_body_size
        if not queued_bytes() and not self._unsent_bytes:
            self._body_bytes.clear()
            return
        if queued_bytes() < waiting_bytes or not self._unsent_bytes:
            self._progress_s = self._state.now_s()
        self._body_bytes = {
            key: min(size, queued_bytes(key) + _BODY_PART_BYTES)
            for key, size in self._body_bytes.items()
            if queued_bytes(key)
        }
        unsent_bytes = sum(self._body_bytes.values())
        has_grown = unsent_bytes > self._unsent_bytes
        self._count_unsent(unsent_bytes)
        if has_grown and self._has_too_much_unsent():
            self._close(ErrorCode.ENHANCE_YOUR_CALM)

    def _has_too_much_unsent(self) -> bool:
        has_backlog = self._unsent_bytes + self._backlog_bytes > self._limits.header_bytes_max
        return has_backlog and self._intake.must_drop_unsent()

    def _count_unsent(self, unsent_bytes: int) -> None:
        self._intake.count_unsent(unsent_bytes - self._unsent_bytes)
        self._unsent_bytes = unsent_bytes

    def _write(self) -> None:
        """Write the output unless it is held, and account for what the socket has not accepted."""
        if self._output and not self._holding:
            data = b"".join(self._output)
            self._output = []
            if not self._transport.is_closing():
                self._transport.write(data)
        backlog_bytes = self._transport.get_write_buffer_size() + sum(map(len, self._output))
        if more_bytes := backlog_bytes - self._backlog_bytes:
            self._intake.count_unsent(more_bytes)
            self._backlog_bytes = backlog_bytes
            if more_bytes > 0 and self._has_too_much_unsent():
                self._closed = True
                self._transport.abort()  # closing would keep the backlog

    def _could_fail_if_moved(self, request: Request) -> bool:
        """Return whether the client cannot handle GOAWAY, or may have a queue of requests.

        A move raises the limit of concurrent streams, which would release the whole queue at once.
        Some of the client's streams are in transit, so half of the limit counts as reaching it.
        """
        agent = request.headers.get("user-agent", "")
        may_have_queue = 2 * len(self._streams) > self._requests_max
        return may_have_queue or agent.startswith(_AGENTS_WITHOUT_GOAWAY)

    def _keep_client(self, duration_s: float) -> None:
        """Exempt the connection from load balancing, and cancel a move that was requested."""
        self._kept_until_s = max(self._kept_until_s, self._state.now_s() + duration_s)
        self._intake.can_move = False
        self._intake.should_move = False

    def _ask_to_reconnect(self) -> None:
        """Hold back all output for `_HOLD_S`, and then send GOAWAY ahead of it.

        Node.js fails a request that it has queued but not sent when it reads GOAWAY, and the
        JavaScript driver does not retry it. Responses cause new requests, so the client gets time
        to act on the earlier responses, and reads the later ones only after GOAWAY. It also queues
        the requests that exceed the limit of concurrent streams, so that limit is raised. The hold
        is extended until the client has acknowledged the new limit, and has thus sent its queue.
        """
        if self._closed or self._goaway_sent:
            return
        if not self._holding:
            self._requests_max = max(self._requests_max, self._limits.requests_in_flight_max)
            self._settings_unacknowledged += 1
            with suppress(ngh2.NGH2Error):
                self._session.update_settings({Setting.MAX_CONCURRENT_STREAMS: self._requests_max})
            self._serialize()
            self._write()
            self._holding = not self._closed
            self._schedule_flush()
            self._loop.call_later(_HOLD_S, self._end_hold, 1, None)
        if self._state.draining:  # the process is about to exit
            self._send_goaway()

    def _end_hold(self, holds: int, earlier_stream_id: int | None) -> None:
        """Extend the hold or end it. `earlier_stream_id` was the last one at the previous call.

        A move is optional, so it is abandoned if GOAWAY could fail a request. Without TLS, that is
        the case unless the client has stopped sending for a whole hold (see `_send_goaway`).
        """
        if not self._holding:
            return
        is_required = self._state.wants_reconnect(self._connected_s) or self._intake.must_reconnect
        is_optional = self._intake.should_move and not is_required
        is_cleartext = self._transport.get_extra_info("ssl_object") is None
        may_send = is_optional and is_cleartext and earlier_stream_id != self._last_stream_id
        is_unsafe = may_send or self._settings_unacknowledged
        if is_unsafe and holds < (_OPTIONAL_HOLDS_MAX if is_optional else _HOLDS_MAX):
            self._loop.call_later(_HOLD_S, self._end_hold, holds + 1, self._last_stream_id)
        elif is_unsafe and is_optional:
            self._keep_client(math.inf)
            self._holding = False
            self._write()
        else:
            self._send_goaway()

    def _send_goaway(self) -> None:
        """Send GOAWAY once, ahead of any held output.

        It rejects no request, because some may be in transit (RFC 9113, 6.8).

        The frame is split between two writes, which become two TLS records in one TCP segment.
        Node.js sends its queued requests after each record, so its queue is empty when it has the
        whole frame. That covers requests that were started by something other than a response.
        """
        if self._goaway_sent or self._closed:
            return
        if not self._holding:
            self._serialize()  # the first frame must be SETTINGS
            self._write()
            self._schedule_flush()
        self._holding = False
        self._goaway_sent = True
        frame = _goaway(_STREAM_ID_MAX, ErrorCode.NO_ERROR)
        if not self._transport.is_closing():
            self._transport.write(frame[:1])
        self._output.insert(0, frame[1:])
        self._write()

    def _close(self, code: ErrorCode | None = None) -> None:
        """Write the pending output and close the connection. With `code`, send GOAWAY last."""
        if self._closed:
            return
        self._closed = True
        self._holding = False
        with suppress(ngh2.NGH2Error):
            self._output.append(self._session.data_to_send())
        if code is not None:
            self._output.append(_goaway(self._last_stream_id, code))
        self._write()
        self._transport.close()

    # ------------------------------------------------------------ backpressure, timeouts, closing

    def pause(self) -> None:
        """Stop reading requests, because the client is not reading its responses."""
        self._paused = True
        self._progress_s = self._state.now_s()
        self._intake.hold(self)

    def resume(self) -> None:
        self._paused = False
        self._schedule_flush()  # updates `_backlog_bytes`
        for producer in list(self._producers.values()):
            producer.drained()
        self._intake.release(self)

    def expire(self, now_s: float) -> None:
        """Enforce the write, request and idle timeouts. Called once a second."""
        stalled = self._paused or self._unsent_bytes
        if stalled and now_s - self._progress_s > self._limits.write_s:
            self._transport.abort()
            return
        late_s = now_s - self._limits.request_s
        if self._scanner.is_in_block:
            if self._open_block[0] != self._scanner.blocks_total:
                self._open_block = self._scanner.blocks_total, now_s
            if self._open_block[1] < late_s:
                self._close(ErrorCode.ENHANCE_YOUR_CALM)
        for stream_id, stream in list(self._streams.items()):
            began_s = (
                stream.answered_early_s if stream.receiving is None else stream.receiving.opened_s
            )
            if began_s is not None and began_s < late_s:
                self._reset(stream_id, ErrorCode.CANCEL)
        self._intake.can_move = now_s >= self._kept_until_s
        if self._state.wants_reconnect(self._connected_s) or self._intake.must_reconnect:
            self._ask_to_reconnect()
        self._flush()
        idle = now_s - self._idle_since_s > self._limits.idle_s or self._state.draining
        if idle and not self._streams and not self._in_flight:
            self._close(ErrorCode.NO_ERROR)

    def lost(self) -> None:
        """Release the resources of a closed connection. Later responses are discarded."""
        self._closed = True
        for stream_id in list(self._streams):
            self._remove_stream(stream_id)
        self._count_unsent(0)
        self._intake.count_unsent(-self._backlog_bytes)
        self._backlog_bytes = 0
        self._output.clear()
        with suppress(ngh2.NGH2Error):
            self._session.terminate_connection()  # frees the bodies while queries are still running

    _HANDLERS: ClassVar[dict[type[ngh2.Event], Callable[..., None]]] = {
        ngh2.RequestReceived: _on_headers,
        ngh2.DataReceived: _on_data,
        ngh2.TrailersReceived: _on_trailers,
        ngh2.StreamClosed: _on_stream_closed,
        ngh2.SettingsAcknowledged: _on_settings_acknowledged,
        ngh2.GoAwayReceived: _on_goaway,
        ngh2.ConnectionClosed: _on_connection_closed,
    }
