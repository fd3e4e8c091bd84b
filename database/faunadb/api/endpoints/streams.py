"""Event streams (`/stream/1`), which send one event per line in a long-lived response.

1. Open: the event source is opened at a read point, like a query. An invalid source returns 400.
2. Replay: the events since the stream's start position are read from the local state.
3. Follow: as the member applies transactions, their changes are converted to events in small
   batches, whenever the client has read the previous output.
4. End: either an error event ends the response, or the response is aborted and the driver
   reconnects with its cursor.

A stream buffers no events. While the client is not reading, only the positions of changes are
queued. The stream fails if there are more than `stream_changes_max`, or if its tenant exceeds its
share of `streams_changes_max`. All streams share the event loop in short time slices.

Note: the first status event carries the stream's start position, not the member's current one.
Drivers resume from the cursor of the last event, so a later position would skip the replay after an
early disconnect.
"""

import asyncio
import secrets
import struct
from collections.abc import Callable, Sequence
from functools import partial
from http import HTTPStatus
from itertools import starmap
from time import monotonic

import msgspec

from faunadb.api.auth.header import Authenticator
from faunadb.api.endpoints.feeds import feed_response, stream_query
from faunadb.api.headers import Options
from faunadb.api.limits import Limits
from faunadb.api.ports import Database
from faunadb.api.request import Request
from faunadb.api.responses import Respond, Response, Sink, StreamingResponse, error_response
from faunadb.cache import SizedCache
from faunadb.errors import FaunaError, RateLimited, TooManyPending, Unavailable
from faunadb.fql.wire.event_cursors import decode_position, encode_position
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Caller, Cancel, OpenedStream, Outcome, Query
from faunadb.node.tenants.fair_queue import FairQueue
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import TenantPath
from faunadb.store.history.changes import (
    ORDINAL_MAX,
    Change,
    EventPosition,
    KeyRange,
    ordered_by_id,
)

REPLAYED_MAX = 128  # a stream that would replay more events fails
CHANGES_AT_ONCE = 16
SLICE_S = 0.002
PAGE_CACHE_MAX = 64  # pages cached until the next transaction is applied
PAGE_CACHE_BYTES_MAX = 4 * 1024 * 1024
TOKEN_CHARS_PER_STREAM = 4096  # a stream keeps its token, so a long one counts as several streams
READ_MS = 60_000
_PERMISSION_LOSS = ("permission_loss", "Stream authentication is no longer valid.")
_NO_STATS = (
    b'{"read_ops":0,"storage_bytes_read":0,"compute_ops":0,"processing_time_ms":0,'
    b'"rate_limits_hit":[]}'
)
_encode = msgspec.json.Encoder().encode
_CHANGE = struct.Struct("<3Q")  # a queued `Change`


class _Page(msgspec.Struct):
    events: list[msgspec.Raw]
    cursor: str
    has_next: bool


class StreamEndpoint:
    """Opens a stream, which ends if the root secret of its request is revoked."""

    def __init__(self, streams: "Streams", authenticator: Authenticator) -> None:
        self._streams, self._authenticator = streams, authenticator

    def handle(self, request: Request, caller: Caller, respond: Respond) -> None:
        query = stream_query(request.body, Options(), caller)
        is_revoked = partial(
            self._authenticator.is_revoked, caller, request.headers.get("authorization")
        )
        self._streams.start(query, respond, is_revoked)


class Streams:
    """The registry and scheduler of all event streams of a member."""

    def __init__(self, database: Database, limits: Limits) -> None:
        self.database, self.limits = database, limits
        self._loop = asyncio.get_running_loop()
        self._open: dict[Stream, tuple[TenantPath, int]] = {}  # with its tenant and its weight
        self._shares = Shares(limits.streams_max)  # includes the streams that are being opened
        self.backlogs = Shares(limits.streams_changes_max)
        self._notified: Sequence[Change] = ()  # the last argument of `pack`
        self._packed: dict[bool, bytes] = {}  # its results, by `by_id`
        self._ready: set[Stream] = set()
        self._turns = FairQueue[Stream]()  # the ready streams, and some that have been removed
        self._scheduled = self._stopping = False
        self._page_cache = SizedCache[object, QueryResponse](PAGE_CACHE_BYTES_MAX, PAGE_CACHE_MAX)
        self._page_cache_ts = 0

    @property
    def count(self) -> int:
        return len(self._open)

    def start(self, query: Query, respond: Respond, is_revoked: Callable[[], bool]) -> None:
        """Open the event source of `query`, and respond with a stream or an error.

        The stream ends when `is_revoked` returns true, which `wake_all` makes it check.
        """
        assert query.feed is not None
        share = (
            self.database.tenant(query.caller),
            1 + len(query.feed.token) // TOKEN_CHARS_PER_STREAM,
        )
        if not self._shares.allows(*share):
            respond(error_response(TooManyPending("Too many streams are open.", retry_after_s=1)))
            return
        self._shares.take(*share)

        def on_opened(outcome: Outcome) -> None:
            self._shares.release(*share)
            if isinstance(outcome, RateLimited):
                respond(error_response(outcome))
                return
            if self._stopping or isinstance(outcome, Unavailable):
                respond(StreamingResponse(_AbortedStream()))
                return
            if not isinstance(outcome, QueryResponse) or outcome.http_status != HTTPStatus.OK:
                respond(feed_response(outcome))
                return
            opened = msgspec.msgpack.decode(outcome.data, type=OpenedStream)
            stream = Stream(self, query, opened, is_revoked, share[0])
            self._open[stream] = share
            self._shares.take(*share)
            self.database.watch(stream.key_range, stream)
            respond(StreamingResponse(stream))

        self.database.submit(query, on_opened)

    @staticmethod
    def rejection(error: FaunaError) -> Response | StreamingResponse:
        """Return the response to a request whose stream was not opened because of `error`."""
        if isinstance(error, TooManyPending):
            return StreamingResponse(_AbortedStream())
        return feed_response(error)

    def pack(self, changes: Sequence[Change], *, by_id: bool) -> bytes:
        """Encode a notification for a backlog, once for all the streams that receive it."""
        if changes is not self._notified:
            self._notified, self._packed = changes, {}
        if by_id not in self._packed:
            ordered = ordered_by_id(changes) if by_id else changes
            self._packed[by_id] = b"".join(starmap(_CHANGE.pack, ordered))
        return self._packed[by_id]

    def ready(self, stream: "Stream") -> None:
        """Schedule `stream` to advance in an upcoming time slice."""
        if stream in self._ready or stream not in self._open:
            return
        self._ready.add(stream)
        self._turns.push(self._open[stream][0], stream)
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._run)

    def wake_all(self) -> None:
        """Schedule every stream, so that those with a revoked root secret end."""
        for stream in self._open:
            self.ready(stream)

    def remove(self, stream: "Stream") -> None:
        if (share := self._open.pop(stream, None)) is not None:
            self._shares.release(*share)
        self._ready.discard(stream)
        self.database.unwatch(stream.key_range, stream)

    def sweep(self, now_s: float) -> None:
        """Schedule status events for idle streams. Called once a second."""
        for stream in list(self._open):
            stream.schedule_status(now_s)

    def abort_all(self) -> None:
        """Abort all streams at shutdown, including those that are opened later."""
        self._stopping = True
        self.abort_open()

    def abort_open(self) -> None:
        """Abort the open streams. Drivers resume on another member with their cursors."""
        for stream in list(self._open):
            stream.on_state_replaced()

    def now_s(self) -> float:
        return self._loop.time()

    def read(self, query: Query, done: Callable[[Outcome], None]) -> Cancel | None:
        """Evaluate an event query locally. Identical queries on the same state share one result."""
        ts = self.database.applied_ts()
        if ts != self._page_cache_ts:
            self._page_cache.clear()
            self._page_cache_ts = ts
        key = (query.caller, query.feed) if query.feed and query.feed.changes else None
        cached = self._page_cache.get(key)
        if cached is not None:
            done(cached)
            return None

        def on_outcome(outcome: Outcome) -> None:
            if key is not None and isinstance(outcome, QueryResponse) and ts == self._page_cache_ts:
                self._page_cache.put(key, outcome, len(outcome.data))
            done(outcome)

        return self.database.read_here(query, on_outcome)

    def _run(self) -> None:
        """Advance ready streams for one time slice, then yield to the event loop."""
        self._scheduled = False
        until_s = self._loop.time() + SLICE_S
        while self._turns and self._loop.time() < until_s:
            (tenant, stream), began_s = self._turns.pop(), monotonic()
            self._ready.discard(stream)
            stream.advance()
            self._turns.charge(tenant, monotonic() - began_s)
        if self._turns and not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._run)


class Stream:
    """One event stream. Implements `StreamProducer` and `node.state.subscriptions.Subscriber`."""

    def __init__(
        self,
        streams: Streams,
        query: Query,
        opened: OpenedStream,
        is_revoked: Callable[[], bool],
        tenant: TenantPath,
    ) -> None:
        assert query.feed is not None
        self._is_revoked, self._tenant = is_revoked, tenant
        self._streams, self._query, self._feed_request = streams, query, query.feed
        self.id = secrets.token_hex(8)
        self.key_range = KeyRange(opened.start, opened.end)
        self._position = EventPosition(*opened.position)
        self._by_id = opened.by_id
        self._changes = bytearray()  # packed with `_CHANGE`
        self._has_overflowed = False
        self._replaying = True
        self._replayed = 0
        self._busy = self._ended = self._status_due = False
        self._sink: Sink | None = None
        self._cancel: Cancel | None = None  # of the last read
        self._last_write_s = streams.now_s()

    # ------------------------------------------------------------ connection callbacks

    def begin(self, sink: Sink) -> None:
        """Send the initial status event to `sink` and start the replay."""
        self._sink = sink
        self._write_status()
        self._streams.ready(self)

    def drained(self) -> None:
        """Resume, because the client has read the pending output."""
        if not self._ended:
            self._streams.ready(self)

    def lost(self) -> None:
        """Mark the stream as ended and unsubscribe it."""
        if not self._ended:
            self._ended = True
            self._streams.remove(self)
            self._discard(len(self._changes) // _CHANGE.size)
            if self._busy and self._cancel is not None:
                asyncio.get_running_loop().call_soon(self._cancel)

    # ------------------------------------------------------------ subscription callbacks

    @property
    def changes_max(self) -> int:
        return self._streams.limits.stream_changes_max

    def on_changes(self, changes: Sequence[Change]) -> None:
        if self._ended or self._has_overflowed:
            return
        streams, count = self._streams, len(changes)
        fits = len(self._changes) // _CHANGE.size + count <= self.changes_max
        if fits and streams.backlogs.allows(self._tenant, count):
            streams.backlogs.take(self._tenant, count)
            self._changes += streams.pack(changes, by_id=self._by_id)
        else:
            self._has_overflowed = True
        streams.ready(self)

    def _discard(self, count: int) -> None:
        """Remove the oldest `count` changes from the backlog."""
        del self._changes[: count * _CHANGE.size]
        self._streams.backlogs.release(self._tenant, count)

    def _discard_sent(self) -> None:
        offsets, count = range(0, len(self._changes), _CHANGE.size), 0
        for offset in offsets:
            if _CHANGE.unpack_from(self._changes, offset)[:2] > self._position:
                break
            count += 1
        if count:
            self._discard(count)

    def on_state_replaced(self) -> None:
        sink = self._sink
        self.lost()
        if sink is not None:
            sink.abort()

    # ------------------------------------------------------------ producing events

    def advance(self) -> None:
        """Start the next read, unless one is in progress or the client is behind."""
        sink = self._sink
        if self._ended or sink is None:
            return
        if self._is_revoked():
            self._fail(*_PERMISSION_LOSS)
            return
        if self._has_overflowed:
            self._fail("stream_overflow", "Too many events to process.")
            return
        if self._busy or sink.full:
            return
        self._discard_sent()
        if self._replaying:
            self._read(REPLAYED_MAX + 1 - self._replayed, None)
        elif self._changes:
            oldest = _CHANGE.iter_unpack(self._changes[: CHANGES_AT_ONCE * _CHANGE.size])
            self._read(CHANGES_AT_ONCE, tuple(map(Change._make, oldest)))
        elif self._status_due:
            self._read(1, ())

    def schedule_status(self, now_s: float) -> None:
        """Schedule a status event if nothing has been sent for `stream_status_s`."""
        if now_s - self._last_write_s >= self._streams.limits.stream_status_s:
            self._status_due = True
            self._streams.ready(self)

    def _read(self, size: int, changes: tuple[Change, ...] | None) -> None:
        self._busy = True
        start = None if changes else tuple(self._position)
        request = msgspec.structs.replace(
            self._feed_request, page_size=size, start=start, changes=changes
        )
        query = msgspec.structs.replace(self._query, feed=request, timeout_ms=READ_MS)
        self._cancel = self._streams.read(query, self._on_page)

    def _on_page(self, outcome: Outcome) -> None:
        self._busy = False
        if self._ended or self._has_overflowed:  # a status event would skip the dropped changes
            return
        match outcome:
            case QueryResponse(http_status=HTTPStatus.OK):
                self._send(msgspec.json.decode(outcome.data, type=_Page))
            case Unavailable():
                self.on_state_replaced()
            case FaunaError():
                self._fail(outcome.code, str(outcome))
            case _:
                self._fail(*_PERMISSION_LOSS)

    def _send(self, page: _Page) -> None:
        events = [bytes(event) for event in page.events]
        failed = bool(events) and events[-1].startswith(b'{"type":"error"')
        if self._replaying:
            self._replayed += len(events) - failed
            if self._replayed > REPLAYED_MAX:
                text = "Too many events to replay. Recreate the stream and try again."
                self._fail("stream_replay_volume_exceeded", text)
                return
        for event in events:
            self._write(event + b"\r\n")  # separate writes: a driver may parse one event per chunk
        if failed:
            self._end()
            return
        self._position = max(self._position, EventPosition(*decode_position(page.cursor)))
        self._replaying = self._replaying and page.has_next
        if self._status_due and not self._replaying and not self._changes:
            self._position = max(
                self._position, EventPosition(self._streams.database.applied_ts(), ORDINAL_MAX)
            )
            self._write_status()
        if self._replaying or self._changes:
            self._streams.ready(self)

    def _write_status(self) -> None:
        self._status_due = False
        cursor = _encode(encode_position(*self._position))
        self._write(
            b'{"type":"status","txn_ts":%d,"cursor":%s,"stats":%s}\r\n'
            % (self._position.ts, cursor, _NO_STATS)
        )

    def _write(self, data: bytes) -> None:
        assert self._sink is not None
        if data:
            self._last_write_s = self._streams.now_s()
            self._sink.write(data)

    def _fail(self, code: str, message: str) -> None:
        """Send an error event and end the response."""
        error = _encode({"code": code, "message": message})
        self._write(b'{"type":"error","error":%s,"stats":%s}\r\n' % (error, _NO_STATS))
        self._end()

    def _end(self) -> None:
        sink = self._sink
        self.lost()
        if sink is not None:
            sink.end()


class _AbortedStream:
    """A response that is aborted immediately, for a stream that cannot be opened right now.

    Drivers reconnect after an interrupted stream, but not after a 429.
    """

    id = ""

    def begin(self, sink: Sink) -> None:
        sink.abort()

    def drained(self) -> None:
        """Do nothing, as there is no pending output."""

    def lost(self) -> None:
        """Do nothing, as there is nothing to release."""
