"""The server side of an HTTP/2 connection, in cleartext or over TLS, implemented with the h2
library.

Responses produced in one iteration of the event loop are sent in a single write. Response bodies
wait in `_unsent` until the client's flow-control window allows them.

Input is parsed one frame at a time, so that `Intake` can interrupt a flood. Frame and header block
sizes are checked before h2 buffers them, and h2 limits the size of the decoded headers.

Note: resetting a stream cancels its query, but the request counts as in flight until the query has
ended, so a client cannot accumulate work by opening and resetting streams.
"""

import asyncio
from functools import partial

import h2.config
import h2.connection
import h2.errors
import h2.events
import h2.exceptions
import h2.settings
import hyperframe.exceptions
import hyperframe.frame
import msgspec

from faunadb.api.responses import Response
from faunadb.api.routes import Request
from faunadb.api.streams import StreamingResponse, StreamProducer
from faunadb.api.transport.intake import Intake
from faunadb.api.transport.server_state import ServerState
from faunadb.api.transport.tracing import response_traceparent
from faunadb.api.transport.upload import Upload

PREFACE_BYTES = 24
_FRAME_BYTES_MAX = 16_384  # the protocol's default maximum frame size
_FRAME_HEAD_BYTES = 9
_HEADERS, _CONTINUATION, _END_HEADERS = 1, 9, 4  # two frame types and their flag
_STREAM_BYTES = 2048  # the memory of an open stream, apart from its request
_ENCODER_TABLE_BYTES_MAX = 64 * 1024  # for response headers, whatever size the client allows
_WINDOW_BYTES = 1024 * 1024  # flow-control window for request bodies
# A graceful GOAWAY that rejects no request, because some may be in transit (RFC 9113, 6.8).
_GOAWAY = hyperframe.frame.GoAwayFrame(last_stream_id=2**31 - 1).serialize()
_HOLD_S = 0.25  # time for which output is held back before GOAWAY; see `_ask_to_reconnect`
_HOLD_REQUESTS_FACTOR = 4  # raises the limit of concurrent requests, which pile up in that time
_ERROR = h2.errors.ErrorCodes
_SETTING = h2.settings.SettingCodes


class InvalidUpgradeSettings(Exception):
    """The HTTP2-Settings header of an h2c upgrade request is invalid."""


class _Stream(msgspec.Struct):
    """A request without a complete response. `upload` is None once it has been received."""

    traceparent: str  # of the response
    upload: Upload | None = None
    dispatched: Request | None = None  # while its query is in progress


class _StreamSink:
    """The output of one event stream on an HTTP/2 connection. Implements `streams.Sink`."""

    def __init__(self, connection: "Http2", stream_id: int) -> None:
        self._connection, self._stream_id = connection, stream_id

    @property
    def full(self) -> bool:
        return self._connection.is_stream_full(self._stream_id)

    def write(self, data: bytes) -> None:
        self._connection.write_stream(self._stream_id, data)

    def end(self) -> None:
        self._connection.end_stream(self._stream_id)

    def abort(self) -> None:
        self._connection.abort_stream(self._stream_id)


class _GracefulConnection(h2.connection.H2Connection):
    """An h2 connection that stays open after a graceful GOAWAY from the client (RFC 9113, 6.8).

    h2 would discard the responses that are not flushed yet, and reject the frames that follow.
    """

    MAX_CLOSED_STREAMS = 1024  # h2 would remember 65,536, which take 6 MiB

    def discard(self) -> None:
        """End h2's reference cycle, so that its buffers are freed with the connection."""
        self._frame_dispatch_table.clear()

    def _receive_goaway_frame(
        self, frame: hyperframe.frame.GoAwayFrame
    ) -> tuple[list[hyperframe.frame.Frame], list[h2.events.Event]]:
        if frame.error_code != _ERROR.NO_ERROR:
            return super()._receive_goaway_frame(frame)
        event = h2.events.ConnectionTerminated()
        event.error_code = _ERROR.NO_ERROR
        return [], [event]


class Http2:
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
        self._state, self._limits, self._transport = state, state.limits, transport
        self._intake = intake
        config = h2.config.H2Configuration(client_side=False, header_encoding=None)
        self._h2 = _GracefulConnection(config)
        self._streams: dict[int, _Stream] = {}
        self._unsent: dict[int, memoryview] = {}
        self._unsent_bytes = 0
        self._producers: dict[int, StreamProducer] = {}  # streaming responses by stream ID
        self._in_flight = 0
        self._resets = self._anonymous_frames = 0
        self._frame_bytes_left = PREFACE_BYTES  # of the current frame, after its header
        self._frame_head = b""  # the incomplete header of the next frame
        self._frame_bytes = self._block_bytes = 0  # of the current frame and header block
        self._ends_block = True
        self._block_began_s: float | None = None
        self._closed = False
        self._goaway_received = self._goaway_sent = False
        self._holding = False  # no output is written until GOAWAY has been sent
        self._requests_max = self._limits.requests_per_connection_max
        self._paused = False
        self._flush_scheduled = False
        self._connected_s = self._idle_since_s = self._progress_s = state.now_s()
        self._loop = asyncio.get_running_loop()
        self._h2.local_settings = h2.settings.Settings(
            client=False,
            initial_values={
                _SETTING.MAX_CONCURRENT_STREAMS: self._requests_max,
                _SETTING.MAX_HEADER_LIST_SIZE: self._limits.header_bytes_max,
                _SETTING.INITIAL_WINDOW_SIZE: _WINDOW_BYTES,
                _SETTING.ENABLE_PUSH: 0,
            },
        )
        self._h2.decoder.max_header_list_size = self._limits.header_bytes_max
        if h2c_settings is None:
            self._h2.initiate_connection()
        else:
            self._accept_upgrade(h2c_settings)
        self._h2.increment_flow_control_window(_WINDOW_BYTES)
        self._schedule_flush()

    def _accept_upgrade(self, h2c_settings: str) -> None:
        padded = h2c_settings + "=" * (-len(h2c_settings) % 4)
        try:
            self._h2.initiate_upgrade_connection(padded.encode("latin-1"))
        except (h2.exceptions.H2Error, hyperframe.exceptions.HyperframeError, ValueError) as error:
            raise InvalidUpgradeSettings from error

    def start_upgraded_stream(self, request: Request, streaming: StreamingResponse) -> None:
        """Start the response to the request that carried the upgrade, which becomes stream 1."""
        self._streams[1] = _Stream(response_traceparent(request.headers.get("traceparent")))
        self._begin_streaming(1, streaming)

    # ------------------------------------------------------------ input

    @property
    def buffered_bytes(self) -> int:
        input_bytes = self._block_bytes + (self._frame_bytes if self._frame_bytes_left else 0)
        output_bytes = self._unsent_bytes + self._transport.get_write_buffer_size()
        return input_bytes + output_bytes + _STREAM_BYTES * len(self._streams)

    def piece_end(self, data: bytes, start: int) -> int:
        """Return the end of the current frame, or of `data`. Close if the frame is refused."""
        if not self._frame_bytes_left and not self._closed:
            end = start + _FRAME_HEAD_BYTES - len(self._frame_head)
            self._frame_head += data[start:end]
            if len(self._frame_head) < _FRAME_HEAD_BYTES:
                return len(data)
            head, self._frame_head, start = self._frame_head, b"", end
            self._begin_frame(int.from_bytes(head[:3], "big"), kind=head[3], flags=head[4])
        if self._closed:
            return len(data)
        count = min(self._frame_bytes_left, len(data) - start)
        self._frame_bytes_left -= count
        if self._ends_block and not self._frame_bytes_left:
            self._block_bytes, self._block_began_s = 0, None
        return start + count

    def _begin_frame(self, length: int, *, kind: int, flags: int) -> None:
        self._frame_bytes = self._frame_bytes_left = length
        if kind in (_HEADERS, _CONTINUATION):
            self._block_bytes += length
            self._block_began_s = self._block_began_s or self._state.now_s()
            self._ends_block = bool(flags & _END_HEADERS)
        self._anonymous_frames += not self._intake.is_authenticated
        if length > _FRAME_BYTES_MAX:
            self._close(_ERROR.FRAME_SIZE_ERROR)
        elif (
            self._block_bytes > self._limits.header_bytes_max
            or self._anonymous_frames > 2 * self._limits.anonymous_frames_max
        ):
            self._close(_ERROR.ENHANCE_YOUR_CALM)
        elif self._anonymous_frames > self._limits.anonymous_frames_max:
            self._send_goaway()  # a health checker reconnects without losing a request

    def feed(self, data: bytes) -> None:
        """Process the piece of input that `piece_end` has delimited."""
        if self._closed:
            return
        try:
            events = self._h2.receive_data(data)
        except (h2.exceptions.H2Error, ValueError):
            self._close()
            return
        for event in events:
            if not self._closed:
                self._on_event(event)
        if events:
            self._verify_secret(events[0])
        self._schedule_flush()

    def _verify_secret(self, event: h2.events.Event) -> None:
        """Verify the secret of the event's request, if its body is about to become large."""
        if isinstance(event, h2.events.RequestReceived | h2.events.DataReceived):
            stream_id = event.stream_id or 0
            upload = self._upload(stream_id)
            if upload is not None and upload.must_verify:
                upload.verify(partial(self._on_verified, stream_id))

    def _on_verified(self, stream_id: int, is_accepted: bool) -> None:  # noqa: FBT001 - a callback
        if not is_accepted:
            self._dispatch(stream_id)

    def _upload(self, stream_id: int) -> Upload | None:
        stream = self._streams.get(stream_id)
        return None if stream is None else stream.upload

    def _on_event(self, event: h2.events.Event) -> None:
        match event:
            case h2.events.RequestReceived():
                self._on_headers(event)
            case h2.events.DataReceived():
                self._on_data(event)
            case h2.events.StreamEnded():
                self._dispatch(event.stream_id or 0)
            case h2.events.StreamReset():
                self._on_reset(event.stream_id)
            case h2.events.WindowUpdated() | h2.events.RemoteSettingsChanged():
                self._limit_encoder_table()
                for stream_id in list(self._unsent):
                    self._send_body(stream_id)
            case h2.events.ConnectionTerminated():
                self._on_goaway(event)

    def _limit_encoder_table(self) -> None:
        encoder = self._h2.encoder
        if encoder.header_table_size > _ENCODER_TABLE_BYTES_MAX:
            encoder.table_size_changes.clear()
            encoder.header_table_size = _ENCODER_TABLE_BYTES_MAX

    def _on_goaway(self, event: h2.events.ConnectionTerminated) -> None:
        """Close the connection, but after a graceful GOAWAY only when all responses are sent."""
        if event.error_code != _ERROR.NO_ERROR or not self._streams:
            self._close()
            return
        self._goaway_received = True

    def _on_headers(self, event: h2.events.RequestReceived) -> None:
        fields = {
            bytes(name).decode("latin-1"): bytes(value).decode("latin-1")
            for name, value in event.headers or ()
        }
        stream_id = event.stream_id or 0
        if self._in_flight >= self._requests_max:
            self._reset(stream_id, _ERROR.REFUSED_STREAM)
            self._on_reset(stream_id)  # h2 will not report the client's own reset of this stream
            return
        request = Request(fields.get(":method", ""), fields.get(":path", ""), fields, b"")
        upload = Upload(self._state, self._intake, request, self._state.now_s())
        self._streams[stream_id] = _Stream(response_traceparent(fields.get("traceparent")), upload)
        rejection = self._state.too_large if upload.is_too_large else upload.reserve_headers()
        if rejection is not None:
            self._refuse(stream_id, rejection)

    def _on_data(self, event: h2.events.DataReceived) -> None:
        stream_id = event.stream_id or 0
        length = event.flow_controlled_length or 0
        self._h2.acknowledge_received_data(length, stream_id)
        upload = self._upload(stream_id)
        if upload is not None and event.data and (rejection := upload.add(event.data)):
            self._refuse(stream_id, rejection)

    def _dispatch(self, stream_id: int) -> None:
        """Dispatch a request that is complete, or whose secret was rejected."""
        upload = self._upload(stream_id)
        if upload is None:
            return
        stream = self._streams[stream_id]
        stream.upload, stream.dispatched = None, upload.request
        upload.finish()
        self._in_flight += 1

        def respond(response: Response | StreamingResponse) -> None:
            self._in_flight -= 1
            stream.dispatched = upload.request.cancel = None
            upload.release()
            if isinstance(response, StreamingResponse):
                self._begin_streaming(stream_id, response)
                return
            self._respond(stream_id, response, head_only=upload.request.method == "HEAD")

        self._state.dispatch(upload.request, respond)

    def _refuse(self, stream_id: int, response: Response) -> None:
        """Respond before the request is complete, and discard the rest of its body."""
        self._release(self._streams[stream_id])
        self._respond(stream_id, response, head_only=False)

    def _reset(self, stream_id: int, code: h2.errors.ErrorCodes) -> None:
        self._remove_stream(stream_id)
        self._h2.reset_stream(stream_id, code)
        self._schedule_flush()

    def _on_reset(self, stream_id: int | None) -> None:
        self._remove_stream(stream_id or 0)
        self._resets += 1
        if self._resets > self._limits.resets_max:
            self._close(_ERROR.ENHANCE_YOUR_CALM)

    def _remove_stream(self, stream_id: int) -> None:
        stream = self._streams.pop(stream_id, None)
        if stream is not None:
            self._release(stream)
            if stream.dispatched is not None and stream.dispatched.cancel is not None:
                stream.dispatched.cancel()
        unsent = self._unsent.pop(stream_id, None)
        self._count_unsent(-len(unsent) if unsent is not None else 0)
        producer = self._producers.pop(stream_id, None)
        if producer is not None:
            producer.lost()
        self._idle_since_s = self._state.now_s()

    def _release(self, stream: _Stream) -> None:
        """Release the memory reserved for an incomplete request."""
        if stream.upload is not None:
            stream.upload.release()
        stream.upload = None

    # ------------------------------------------------------------ output

    def _respond(self, stream_id: int, response: Response, *, head_only: bool) -> None:
        if self._closed or stream_id not in self._streams:
            return
        if self._state.wants_reconnect(self._connected_s):
            self._ask_to_reconnect()
        headers = [
            (":status", str(response.status)),
            *response.headers,
            ("content-length", str(len(response.body))),
            ("traceparent", self._streams[stream_id].traceparent),
        ]
        body = b"" if head_only else response.body
        self._h2.send_headers(stream_id, headers, end_stream=not body)
        if body:
            self._add_body(stream_id, body)
        else:
            self._remove_stream(stream_id)
            self._schedule_flush()

    def _begin_streaming(self, stream_id: int, streaming: StreamingResponse) -> None:
        """Send the headers of a streaming response and start its producer."""
        if self._closed or stream_id not in self._streams:
            streaming.stream.lost()
            return
        trace = ("traceparent", self._streams[stream_id].traceparent)
        headers = [(":status", str(streaming.status)), *streaming.headers, trace]
        self._h2.send_headers(stream_id, headers)
        self._producers[stream_id] = streaming.stream
        self._schedule_flush()
        streaming.stream.begin(_StreamSink(self, stream_id))

    def _add_body(self, stream_id: int, data: bytes) -> None:
        """Append data to a response and send as much as flow control allows."""
        waiting = self._unsent.get(stream_id)
        self._unsent[stream_id] = memoryview(data if waiting is None else bytes(waiting) + data)
        if not self._unsent_bytes:
            self._progress_s = self._state.now_s()
        self._count_unsent(len(data))
        self._send_body(stream_id)
        limits, unsent_bytes = self._limits, self._unsent_bytes
        too_many = unsent_bytes > 0 and self._intake.has_too_much_unsent
        if unsent_bytes > (limits.header_bytes_max if too_many else limits.responses_bytes_max):
            self._close(_ERROR.ENHANCE_YOUR_CALM)
        self._schedule_flush()

    def _count_unsent(self, more_bytes: int) -> None:
        self._unsent_bytes += more_bytes
        self._intake.count_unsent(more_bytes)

    def _send_body(self, stream_id: int) -> None:
        """Send as much pending data as the client's flow-control window allows."""
        unsent = self._unsent.get(stream_id)
        if unsent is None:
            return
        is_streaming = stream_id in self._producers
        while unsent:
            window = self._h2.local_flow_control_window(stream_id)
            count = min(window, self._h2.max_outbound_frame_size, len(unsent))
            if count <= 0:
                break
            last = count == len(unsent) and not is_streaming
            self._h2.send_data(stream_id, bytes(unsent[:count]), end_stream=last)
            unsent = unsent[count:]
            self._count_unsent(-count)
            self._progress_s = self._state.now_s()
        self._unsent[stream_id] = unsent
        if not unsent:
            del self._unsent[stream_id]
            if is_streaming:
                self._producers[stream_id].drained()
            else:
                self._remove_stream(stream_id)

    # ------------------------------------------------------------ calls from `_StreamSink`

    def is_stream_full(self, stream_id: int) -> bool:
        return self._paused or stream_id in self._unsent

    def write_stream(self, stream_id: int, data: bytes) -> None:
        if not self._closed and stream_id in self._producers:
            self._add_body(stream_id, data)

    def end_stream(self, stream_id: int) -> None:
        """End a streaming response after its pending data has been sent."""
        if self._closed or self._producers.pop(stream_id, None) is None:
            return
        if stream_id not in self._unsent:
            self._h2.end_stream(stream_id)
            self._remove_stream(stream_id)
        self._schedule_flush()

    def abort_stream(self, stream_id: int) -> None:
        """Reset a streaming response with INTERNAL_ERROR, which makes drivers reconnect."""
        if not self._closed and self._producers.pop(stream_id, None) is not None:
            self._reset(stream_id, _ERROR.INTERNAL_ERROR)

    def _schedule_flush(self) -> None:
        if not self._flush_scheduled:
            self._flush_scheduled = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._flush_scheduled = False
        if self._holding:
            return
        data = self._h2.data_to_send()
        if data and not self._transport.is_closing():
            self._transport.write(data)

    def _ask_to_reconnect(self) -> None:
        """Hold back all output for `_HOLD_S`, and then send GOAWAY ahead of it.

        Node.js fails a request that it has queued but not sent when it reads GOAWAY, and the
        JavaScript driver does not retry it. Responses cause new requests, so the client gets time
        to act on the earlier responses, and reads the later ones only after GOAWAY. It also queues
        the requests that exceed the limit of concurrent streams, so that limit is raised.
        """
        if self._closed or self._goaway_sent:
            return
        if not self._holding:
            self._requests_max *= _HOLD_REQUESTS_FACTOR
            self._h2.update_settings({_SETTING.MAX_CONCURRENT_STREAMS: self._requests_max})
            self._flush()
            self._holding = True
            self._loop.call_later(_HOLD_S, self._send_goaway)
        if self._state.draining:  # the process is about to exit
            self._send_goaway()

    def _send_goaway(self) -> None:
        """Send GOAWAY once, ahead of any held output. h2 would send nothing after its own."""
        if not self._goaway_sent and not self._transport.is_closing():
            self._flush()
            self._holding, self._goaway_sent = False, True
            self._transport.write(_GOAWAY + self._h2.data_to_send())

    def _close(self, code: h2.errors.ErrorCodes = _ERROR.NO_ERROR) -> None:
        """Close the connection, sending GOAWAY if `code` is an error.

        After a protocol error, h2 has already queued its own GOAWAY.
        """
        if self._closed:
            return
        self._closed, self._holding = True, False
        if code != _ERROR.NO_ERROR:
            self._h2.close_connection(code)
        self._flush()
        self._transport.close()

    # ------------------------------------------------------------ backpressure, timeouts, closing

    def pause(self) -> None:
        """Stop reading requests, because the client is not reading its responses."""
        self._paused = True
        self._progress_s = self._state.now_s()
        self._intake.hold(self)

    def resume(self) -> None:
        self._paused = False
        for producer in list(self._producers.values()):
            producer.drained()
        self._intake.release(self)

    def expire(self, now_s: float) -> None:
        """Enforce the write, request and idle timeouts. Called once a second."""
        stalled = self._paused or self._unsent
        if stalled and now_s - self._progress_s > self._limits.write_s:
            self._transport.abort()
            return
        late_s = now_s - self._limits.request_s
        if self._block_began_s is not None and self._block_began_s < late_s:
            self._close(_ERROR.ENHANCE_YOUR_CALM)
        for stream_id, stream in list(self._streams.items()):
            if stream.upload is not None and stream.upload.began_s < late_s and not self._closed:
                self._reset(stream_id, _ERROR.CANCEL)
        if self._state.wants_reconnect(self._connected_s):
            self._ask_to_reconnect()
        idle = now_s - self._idle_since_s > self._limits.idle_s or self._state.draining
        idle = idle or self._goaway_received
        if not self._streams and not self._in_flight and idle and not self._closed:
            self._h2.close_connection()
            self._close()

    def lost(self) -> None:
        """Release the resources of a closed connection. Later responses are discarded."""
        self._closed = True
        for stream_id in list(self._streams):
            self._remove_stream(stream_id)
        self._h2.discard()
