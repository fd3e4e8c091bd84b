"""Event streams (`/stream/1`), which send one event per line in a long-lived response.

1. Open: the event source is opened at a read point, like a query. An invalid source returns 400.
2. Replay: the events since the stream's start position are read from the local state.
3. Follow: as the member applies transactions, their changes are converted to events in small
   batches, whenever the client has read the previous output. The stream's route selects the changes
   that can matter to it. It is planned after the replay, and with the first change after it ends.
4. Catch up: if the changes of a transaction do not fit in the stream's queue, the stream ignores
   notifications until the queue is empty. It then refills the queue from the history.
5. End: either an error event ends the response, or the response is aborted and the driver
   reconnects with its cursor. A stream ends when its caller loses access, even if it is idle.

A stream buffers no events. While the client is not reading, only the positions of changes are
queued, up to `stream_changes_max` and its tenant's share of `streams_changes_max`. The stream fails
if its client reads nothing during `stream_changes_max` transactions. All streams share the event
loop in short time slices.

Note: the first status event carries the stream's start position, not the member's current one.
Drivers resume from the cursor of the last event, so a later position would skip the replay after an
early disconnect.
"""

import asyncio
import secrets
from collections.abc import Callable, Sequence
from functools import partial
from http import HTTPStatus
from time import monotonic

import msgspec

from faunadb.api.auth.access_watch import AccessWatch
from faunadb.api.auth.gate import Gate, RevocationCheck
from faunadb.api.endpoints.feeds import feed_response, stream_query
from faunadb.api.headers import Options
from faunadb.api.limits import Limits
from faunadb.api.ports import Database
from faunadb.api.request import Request
from faunadb.api.responses import (
    INTERNAL_ERROR,
    AnyResponse,
    Response,
    Sink,
    StreamingResponse,
    error_response,
)
from faunadb.cache import SizedCache
from faunadb.errors import (
    FaunaError,
    RateLimited,
    TooManyPending,
    TooManyWrongPasswords,
    Unauthorized,
    Unavailable,
)
from faunadb.failures import FAILURES, Boundary
from faunadb.fql.wire.event_cursors import decode_position, encode_position
from faunadb.model.codec import QueryResponse
from faunadb.node.call import Call
from faunadb.node.query.routes import Route
from faunadb.node.requests import (
    OVERFLOW,
    Caller,
    Cancel,
    ChangeList,
    FeedRequest,
    OpenedStream,
    Outcome,
    Query,
)
from faunadb.node.tenants.fair_queue import FairQueue
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import TenantPath
from faunadb.store.history.changes import (
    ORDINAL_MAX,
    PACKED_CHANGE,
    Change,
    EventPosition,
    KeyRange,
    ordered_by_id,
    packed,
)

REPLAYED_MAX = 128  # a stream that would replay more events fails, unless it resumes a transaction
LISTED_MAX = 32_768  # changes per refill, each of which may scan the stream's whole key range
CHANGES_AT_ONCE = 16
SLICE_S = 0.002
PAGE_CACHE_MAX = 64  # pages cached until the next transaction is applied
PAGE_CACHE_BYTES_MAX = 4 * 1024 * 1024
TOKEN_CHARS_PER_STREAM = 4096  # a stream keeps its token, so a long one counts as several streams
READ_MS = 60_000
_PERMISSION_LOSS = "permission_loss"
_INVALID_SECRET = "Stream authentication is no longer valid."  # noqa: S105 - a message
_NO_STATS = (
    b'{"read_ops":0,"storage_bytes_read":0,"compute_ops":0,"processing_time_ms":0,'
    b'"rate_limits_hit":[]}'
)
_encode = msgspec.json.Encoder().encode


class _Event(msgspec.Struct):
    txn_ts: int | None = None


class _Page(msgspec.Struct):
    events: list[msgspec.Raw]
    cursor: str
    has_next: bool


class Streams:
    """The registry and scheduler of all event streams of a member."""

    def __init__(self, database: Database, limits: Limits) -> None:
        self.database = database
        self.limits = limits
        self._loop = asyncio.get_running_loop()
        self.now_s = self._loop.time
        self._open: dict[Stream, tuple[TenantPath, int]] = {}  # with its tenant and its weight
        self._shares = Shares(limits.streams_max)  # includes the streams that are being opened
        self.backlogs = Shares(limits.streams_changes_max)
        self._notified: Sequence[Change] = ()  # the last argument of `pack`
        self._packed: dict[bool, bytes] = {}  # its results, by `by_id`
        self._ready: set[Stream] = set()
        self._turns = FairQueue[Stream]()  # the ready streams, and some that have been removed
        self._scheduled = False
        self._stopping = False
        self._page_cache = SizedCache[object, QueryResponse](PAGE_CACHE_BYTES_MAX, PAGE_CACHE_MAX)
        self._page_cache_ts = 0

    @property
    def count(self) -> int:
        return len(self._open)

    def handle(self, gate: Gate, request: Request, caller: Caller) -> None:
        """Open a stream. Raises `InvalidRequest` and `TooManyPending`."""
        revocation = gate.revocation_check(caller, request.headers.get("authorization"))
        query = stream_query(request.body, Options(), caller)
        assert isinstance(query.kind, FeedRequest)
        share = (
            self.database.tenant(query.caller),
            1 + len(query.kind.token) // TOKEN_CHARS_PER_STREAM,
        )
        if not self._shares.allows(*share):
            text = (
                f"Too many streams are open. All clients of a member share "
                f"{self.limits.streams_max}, so close some or use an event feed."
            )
            request.respond(error_response(TooManyPending(text, retry_after_s=1)))
            return
        self._shares.take(*share)

        def on_opened(_: Request, outcome: Outcome) -> AnyResponse:
            self._shares.release(*share)
            if isinstance(outcome, RateLimited | TooManyWrongPasswords):
                return error_response(outcome)
            if self._stopping or isinstance(outcome, Unavailable):
                return StreamingResponse(_AbortedStream())
            if not isinstance(outcome, QueryResponse) or outcome.http_status != HTTPStatus.OK:
                return feed_response(outcome)
            opened = msgspec.msgpack.decode(outcome.data, type=OpenedStream)
            stream = Stream(self, query, opened, revocation, share[0])
            self._open[stream] = share
            self._shares.take(*share)
            self.database.subscriptions.add(stream.key_range, stream)
            return StreamingResponse(stream)

        self.database.submit(Call(query, request.then(on_opened)))

    @staticmethod
    def rejection(error: FaunaError) -> Response | StreamingResponse:
        """Return the response to a request whose stream was not opened because of `error`."""
        if isinstance(error, TooManyPending):
            return StreamingResponse(_AbortedStream())
        return feed_response(error)

    def pack(self, changes: Sequence[Change], *, by_id: bool) -> bytes:
        """Encode a notification for a backlog, once for all the streams that receive it."""
        if changes is not self._notified:
            self._notified = changes
            self._packed = {}
        if by_id not in self._packed:
            self._packed[by_id] = packed(ordered_by_id(changes) if by_id else changes)
        return self._packed[by_id]

    def ready(self, stream: Stream) -> None:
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

    def remove(self, stream: Stream) -> None:
        if (share := self._open.pop(stream, None)) is not None:
            self._shares.release(*share)
        self._ready.discard(stream)
        self.database.subscriptions.remove(stream.key_range, stream)

    def sweep(self, now_s: float) -> None:
        """Schedule the streams that have work without a change. Called once a second."""
        for stream in list(self._open):
            stream.contain(stream.tick, now_s)

    def abort_all(self) -> None:
        """Abort all streams at shutdown, including those that are opened later."""
        self._stopping = True
        self.abort_open()

    def abort_open(self) -> None:
        """Abort the open streams. Drivers resume on another member with their cursors."""
        for stream in list(self._open):
            stream.on_state_replaced()

    def read(self, query: Query, done: Callable[[Outcome], None]) -> Cancel | None:
        """Evaluate an event query locally. Identical queries on the same state share one result."""
        ts = self.database.applied_ts()
        if ts != self._page_cache_ts:
            self._page_cache.clear()
            self._page_cache_ts = ts
        assert isinstance(query.kind, FeedRequest)
        key = (query.caller, query.kind) if query.kind.changes else None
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
            (tenant, stream) = self._turns.pop()
            began_s = monotonic()
            self._ready.discard(stream)
            stream.contain(stream.advance)
            self._turns.charge(tenant, monotonic() - began_s)
        if self._turns and not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._run)


class _Backlog:
    """The changes that one stream has yet to process, charged to its tenant's share."""

    def __init__(self, shares: Shares, tenant: TenantPath) -> None:
        self._shares = shares
        self._tenant = tenant
        self._packed = bytearray()
        self._reserved = 0
        self._charged = 0

    def __len__(self) -> int:
        return len(self._packed) // PACKED_CHANGE.size

    def allows(self, count: int) -> bool:
        return self._shares.allows(self._tenant, count)

    def reserve(self, count: int) -> None:
        """Hold room for `count` changes until the next `prepend` or `clear`."""
        self._reserved = count
        self._settle()

    def prepend(self, changes: bytes) -> None:
        self._packed[:0] = changes
        self.reserve(0)

    def append(self, changes: bytes) -> None:
        self._packed += changes
        self._settle()

    def oldest(self, count: int) -> tuple[Change, ...]:
        first = self._packed[: count * PACKED_CHANGE.size]
        return tuple(map(Change._make, PACKED_CHANGE.iter_unpack(first)))

    def discard_through(self, position: EventPosition) -> None:
        while self._packed and PACKED_CHANGE.unpack_from(self._packed)[:2] <= position:
            del self._packed[: PACKED_CHANGE.size]
        self._settle()

    def clear(self) -> None:
        self._packed.clear()
        self.reserve(0)

    def _settle(self) -> None:
        held = len(self) + self._reserved
        self._shares.take(self._tenant, held - self._charged)
        self._charged = held


class Stream:
    """One event stream. Implements `StreamProducer` and `node.state.subscriptions.Subscriber`."""

    def __init__(
        self,
        streams: Streams,
        query: Query,
        opened: OpenedStream,
        revocation: RevocationCheck,
        tenant: TenantPath,
    ) -> None:
        assert isinstance(query.kind, FeedRequest)
        self._revocation = revocation
        self.changes_max = streams.limits.stream_changes_max
        self._streams = streams
        self._query = msgspec.structs.replace(query, last_txn_ts=opened.opened_us)
        self._feed_request = query.kind
        self.id = secrets.token_hex(8)
        self.key_range = KeyRange(opened.start, opened.end)
        self._position = EventPosition(*opened.position)
        self._by_id = opened.by_id
        self._opened_us = opened.opened_us
        self._backlog = _Backlog(streams.backlogs, tenant)
        self._is_behind = False  # changes after those in the backlog have been dropped
        self._unread_transactions = 0  # those that arrived since the client last read
        self._replaying = True
        self._replayed = 0
        self._is_route_due = opened.is_routable
        self._has_route_ended = False
        self._busy = False
        self._ended = False
        self._status_due = False
        self._sink: Sink | None = None
        self._cancel: Cancel | None = None  # of the last read
        self._last_write_s = streams.now_s()
        self._access = AccessWatch(streams.database, opened, self.on_state_replaced)
        self._is_check_due = False

    # ------------------------------------------------------------ connection callbacks

    def begin(self, sink: Sink) -> None:
        """Send the initial status event to `sink` and start the replay."""
        self._sink = sink
        self._write_status()
        self._streams.ready(self)

    def drained(self) -> None:
        """Resume, because the client has read the pending output."""
        self._unread_transactions = 0
        if not self._ended:
            self._streams.ready(self)

    def lost(self) -> None:
        """Mark the stream as ended and unsubscribe it."""
        if not self._ended:
            self._ended = True
            self._streams.remove(self)
            self._access.close()
            self._backlog.clear()
            if self._busy and self._cancel is not None:
                asyncio.get_running_loop().call_soon(self._cancel)

    # ------------------------------------------------------------ subscription callbacks

    def on_changes(self, changes: Sequence[Change]) -> None:
        if self._ended:
            return
        self._unread_transactions += self._sink is not None and self._sink.full
        backlog = self._backlog
        count = len(changes)
        if self._is_behind or len(backlog) + count > self.changes_max or not backlog.allows(count):
            self._fall_behind()
        else:
            backlog.append(self._streams.pack(changes, by_id=self._by_id))
        self._streams.ready(self)

    def _fall_behind(self) -> None:
        self._is_behind = True
        if self._replaying:  # The backlog does not start at the stream's position yet.
            self._replaying = False
            self._backlog.clear()

    def on_state_replaced(self) -> None:
        sink = self._sink
        self.lost()
        if sink is not None:
            sink.abort()

    # ------------------------------------------------------------ producing events

    def contain(self, step: Callable[..., None], *arguments: object) -> None:
        """Call `step`. If it fails, abort the response, so that the driver resumes the stream."""
        try:
            step(*arguments)
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.SUBSCRIPTION, error)
            self.on_state_replaced()

    def advance(self) -> None:
        """Start the next read, unless one is in progress or the client is behind."""
        sink = self._sink
        if self._ended or sink is None:
            return
        if (refusal := self._revocation()) is not None:
            self._end_with(refusal)
            return
        if self._unread_transactions > self.changes_max:
            text = (
                f"Too many events to process. The client read nothing during {self.changes_max} "
                "transactions, so catch up with an event feed."
            )
            self._fail("stream_overflow", text)
            return
        if not (self._busy or sink.full):
            self._start_read()

    def _start_read(self) -> None:
        if self._replaying:
            self._read(REPLAYED_MAX + 1 - self._replayed, None)
        elif self._is_route_due:
            self._plan_route()
        elif self._backlog:
            self._is_route_due = self._has_route_ended
            self._has_route_ended = False
            self._read(CHANGES_AT_ONCE, self._backlog.oldest(CHANGES_AT_ONCE))
        elif self._is_behind:
            self._refill()
        elif self._is_check_due:
            self._check_access()
        elif self._status_due:
            self._read(1, ())

    def tick(self, now_s: float) -> None:
        """Schedule a status event after `stream_status_s` of silence, a check or a refill."""
        self._is_check_due = self._access.is_written or self._access.is_expired
        self._status_due |= now_s - self._last_write_s >= self._streams.limits.stream_status_s
        if self._status_due or self._is_behind or self._is_check_due or self._revocation():
            self._streams.ready(self)

    def _read(self, size: int, changes: tuple[Change, ...] | None) -> None:
        request = msgspec.structs.replace(
            self._feed_request,
            page_size=size,
            start=None if changes else tuple(self._position),
            changes=changes,
            is_replay=changes is not None and any(each.ts <= self._opened_us for each in changes),
        )
        self._submit(request, self._on_page)

    def _check_access(self) -> None:
        """Authenticate again. An expiry needs a read point, as the local state may be earlier."""
        request = msgspec.structs.replace(
            self._feed_request, start=tuple(self._position), changes=()
        )
        query = msgspec.structs.replace(self._query, kind=request)
        done = partial(self.contain, self._on_checked)
        is_expired = self._access.is_expired
        self._access.begin_check()
        self._is_check_due = False
        self._busy = True
        if is_expired:
            self._cancel = (call := Call(query, done)).cancel
            self._streams.database.submit(call)
        else:
            self._cancel = self._streams.read(query, done)

    def _on_checked(self, outcome: Outcome) -> None:
        if isinstance(outcome, Unavailable):  # Pages still authenticate, so the check can wait.
            self._busy = False
        else:
            self._on_outcome(self._on_access, outcome)
        self._streams.ready(self)

    def _on_access(self, data: bytes) -> None:
        checked = msgspec.msgpack.decode(data, type=OpenedStream)
        self._query = msgspec.structs.replace(self._query, last_txn_ts=checked.opened_us)
        self._access.update(checked)

    def _plan_route(self) -> None:
        self._is_route_due = False
        request = msgspec.structs.replace(self._feed_request, page_size=1, plans_route=True)
        self._submit(request, self._on_route)

    def _on_route(self, data: bytes) -> None:
        route = msgspec.msgpack.decode(data, type=Route)
        self._streams.database.subscriptions.set_route(
            self.key_range, self, route, self._on_route_ended
        )
        self._streams.ready(self)

    def _on_route_ended(self) -> None:
        self._has_route_ended = True

    def _refill(self) -> None:
        """Request the dropped changes, if there is memory for them. Otherwise, `tick` retries."""
        size = min(LISTED_MAX, self._streams.limits.streams_changes_max // 8)
        if self._backlog.allows(size):
            self._backlog.reserve(size)
            self._is_behind = False  # The changes after the list are queued in the meantime.
            request = msgspec.structs.replace(
                self._feed_request, page_size=size, start=tuple(self._position), lists_changes=True
            )
            self._submit(request, self._on_list)

    def _submit(self, request: FeedRequest, on_data: Callable[[bytes], None]) -> None:
        self._busy = True
        query = msgspec.structs.replace(self._query, kind=request, timeout_ms=READ_MS)
        self._cancel = self._streams.read(query, partial(self.contain, self._on_outcome, on_data))

    def _on_outcome(self, on_data: Callable[[bytes], None], outcome: Outcome) -> None:
        self._busy = False
        if self._ended:
            return
        if isinstance(outcome, QueryResponse) and outcome.http_status == HTTPStatus.OK:
            on_data(outcome.data)
        else:
            self._end_with(outcome)

    def _end_with(self, failure: Outcome) -> None:
        """End with an error event, or abort the response if the driver should reconnect."""
        match failure:
            case QueryResponse(http_status=HTTPStatus.INTERNAL_SERVER_ERROR):
                self._fail(*INTERNAL_ERROR)
            case QueryResponse(http_status=HTTPStatus.FORBIDDEN):
                self._fail(_PERMISSION_LOSS, msgspec.json.decode(failure.data)["message"])
            case QueryResponse() | Unauthorized():
                self._fail(_PERMISSION_LOSS, _INVALID_SECRET)
            case Unavailable() if not isinstance(failure, TooManyWrongPasswords):
                self.on_state_replaced()
            case _:
                self._fail(failure.code, str(failure))

    def _on_list(self, data: bytes) -> None:
        listed = msgspec.msgpack.decode(data, type=ChangeList)
        if listed.is_expired:
            self._fail(*OVERFLOW)
            return
        if listed.complete_through_us is None:
            self._is_behind = True
            self._backlog.clear()
        else:
            self._backlog.discard_through(EventPosition(listed.complete_through_us, ORDINAL_MAX))
        self._backlog.prepend(listed.changes)
        self._streams.ready(self)

    def _on_page(self, data: bytes) -> None:
        page = msgspec.json.decode(data, type=_Page)
        events = [bytes(event) for event in page.events]
        failed = bool(events) and events[-1].startswith(b'{"type":"error"')
        if self._replaying and self._resumes_transaction(events):
            self._fall_behind()
        if self._replaying:
            self._replayed += len(events) - failed
            if self._replayed > REPLAYED_MAX:
                text = (
                    "Too many events to replay. Recreate the stream and try again. The limit is "
                    f"{REPLAYED_MAX} events, so catch up with an event feed first."
                )
                self._fail("stream_replay_volume_exceeded", text)
                return
        for event in events:
            self._write(event + b"\r\n")  # separate writes: a driver may parse one event per chunk
        if failed:
            self._end()
            return
        self._position = max(self._position, EventPosition(*decode_position(page.cursor)))
        self._backlog.discard_through(self._position)
        self._replaying = self._replaying and page.has_next
        is_due = self._is_route_due or self._is_check_due
        if self._replaying or self._backlog or self._is_behind or is_due:
            self._streams.ready(self)
        elif self._status_due:
            self._position = max(
                self._position, EventPosition(self._streams.database.applied_ts(), ORDINAL_MAX)
            )
            self._write_status()

    def _resumes_transaction(self, events: Sequence[bytes]) -> bool:
        """Return whether the first replayed event belongs to the transaction of the cursor."""
        if self._replayed or not events or self._feed_request.start is None:
            return False
        return msgspec.json.decode(events[0], type=_Event).txn_ts == self._feed_request.start[0]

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
