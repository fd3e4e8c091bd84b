"""Streams: events of a source as they happen, each a line of one answer that does not end.

    open      the source is opened at a read point like a query's; what is wrong is a 400
    replay    what happened since its start, looked up in the state of this member
    follow    the changes of each transaction that this member applies, looked at one after
              the other, a few at a time, whenever the client took what was sent
    end       an error event and the end; or a cut, after which drivers come back with their cursor

A stream holds no events: while its client does not read, only the places of changes wait, and
more than `stream_changes_max` of them are one too many. All streams share the loop in slices.

Trap: the first status says where the stream begins, not where the member is: a driver keeps the
cursor of every event, and one that breaks off before the replay must not skip it.
"""

import asyncio
import secrets
from collections import deque
from collections.abc import Callable, Sequence
from http import HTTPStatus
from typing import Protocol

import msgspec

from faunadb.api.feeds import feed_response
from faunadb.api.limits import Limits
from faunadb.api.ports import Database
from faunadb.api.responses import JSON_TYPE, Headers, Response, error_response
from faunadb.errors import FaunaError, TooManyPending, Unavailable
from faunadb.fql.wire.event_cursors import decode_position, encode_position
from faunadb.model.codec import QueryResponse
from faunadb.node.query.feed_request import OpenedStream
from faunadb.node.query.request import Outcome, Query
from faunadb.store.changes import ORDINAL_MAX, Change, EventPosition, KeyRange

REPLAYED_MAX = 128  # schema.md §9
CHANGES_AT_ONCE = 16
SLICE_S = 0.002
PAGE_CACHE_MAX = 64  # pages that are kept while nothing new is applied
READ_MS = 60_000
_NO_STATS = (
    b'{"read_ops":0,"storage_bytes_read":0,"compute_ops":0,"processing_time_ms":0,'
    b'"rate_limits_hit":[]}'
)
_encode = msgspec.json.Encoder().encode


class Sink(Protocol):
    """Where the bytes of one stream go, whatever HTTP it came by."""

    @property
    def full(self) -> bool:
        """Return whether the client has not taken what was written; `drained` comes later."""
        ...

    def write(self, data: bytes) -> None: ...

    def end(self) -> None:
        """End the answer as one that is complete."""
        ...

    def abort(self) -> None:
        """Break the answer off."""
        ...


class StreamProducer(Protocol):
    """What a connection tells of the stream whose answer it carries."""

    @property
    def id(self) -> str: ...

    def begin(self, sink: Sink) -> None:
        """The answer has begun: its bytes go to `sink`."""
        ...

    def drained(self) -> None:
        """The client took what was written."""
        ...

    def lost(self) -> None:
        """Nobody listens any more."""
        ...


class _Page(msgspec.Struct):
    events: list[msgspec.Raw]
    cursor: str
    has_next: bool


class Streams:
    """All streams of one member."""

    def __init__(self, database: Database, limits: Limits) -> None:
        self.database, self.limits = database, limits
        self._loop = asyncio.get_running_loop()
        self._open: dict[Stream, None] = {}
        self._opening = 0
        self._ready: dict[Stream, None] = {}
        self._scheduled = self._stopping = False
        self._page_cache: dict[object, QueryResponse] = {}
        self._page_cache_ts = 0

    @property
    def count(self) -> int:
        return len(self._open)

    def start(
        self, query: Query, respond: "Callable[[Response | StreamingResponse], None]"
    ) -> None:
        """Open the source that `query` asks for, and answer with a stream of its events."""
        if len(self._open) + self._opening >= self.limits.streams_max:
            respond(error_response(TooManyPending("Too many streams are open.", retry_after_s=1)))
            return
        self._opening += 1

        def on_opened(outcome: Outcome) -> None:
            self._opening -= 1
            if self._stopping or isinstance(outcome, Unavailable):
                respond(StreamingResponse(_AbortedStream()))
                return
            if not isinstance(outcome, QueryResponse) or outcome.http_status != HTTPStatus.OK:
                respond(feed_response(outcome))
                return
            stream = Stream(self, query, msgspec.msgpack.decode(outcome.data, type=OpenedStream))
            self._open[stream] = None
            self.database.watch(stream.stretch, stream)
            respond(StreamingResponse(stream))

        self.database.submit(query, on_opened)

    def ready(self, stream: "Stream") -> None:
        """Let `stream` go on in one of the next slices."""
        self._ready[stream] = None
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._run)

    def remove(self, stream: "Stream") -> None:
        self._open.pop(stream, None)
        self._ready.pop(stream, None)
        self.database.unwatch(stream.stretch, stream)

    def sweep(self, now_s: float) -> None:
        """Called once a second: say on quiet streams how far this member is."""
        for stream in list(self._open):
            stream.schedule_status(now_s)

    def abort_all(self) -> None:
        """The member stops: drivers go on elsewhere with their cursors."""
        self._stopping = True
        for stream in list(self._open):
            stream.on_state_replaced()

    def now_s(self) -> float:
        return self._loop.time()

    def read(self, query: Query, done: Callable[[Outcome], None]) -> None:
        """Evaluate here and now; who asks the same of the same state gets the same answer."""
        ts = self.database.applied_ts()
        if ts != self._page_cache_ts or len(self._page_cache) >= PAGE_CACHE_MAX:
            self._page_cache, self._page_cache_ts = {}, ts
        key = (query.caller, query.feed) if query.feed and query.feed.changes else None
        cached = self._page_cache.get(key)
        if cached is not None:
            done(cached)
            return

        def on_outcome(outcome: Outcome) -> None:
            if key is not None and isinstance(outcome, QueryResponse) and ts == self._page_cache_ts:
                self._page_cache[key] = outcome
            done(outcome)

        self.database.read_here(query, on_outcome)

    def _run(self) -> None:
        """Advance streams for one slice, then let others have the loop."""
        self._scheduled = False
        until_s = self._loop.time() + SLICE_S
        while self._ready and self._loop.time() < until_s:
            stream = next(iter(self._ready))
            del self._ready[stream]
            stream.advance()
        if self._ready and not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._run)


class Stream:
    """One stream; implements `node.followers.Subscriber`."""

    def __init__(self, streams: Streams, query: Query, opened: OpenedStream) -> None:
        assert query.feed is not None
        self._streams, self._query, self._feed_request = streams, query, query.feed
        self.id = secrets.token_hex(8)
        self.stretch = KeyRange(opened.start, opened.end)
        self._position = EventPosition(*opened.position)
        self._changes: deque[Change] = deque()
        self._replaying = True
        self._replayed = 0
        self._busy = self._ended = self._status_due = False
        self._sink: Sink | None = None
        self._last_write_s = streams.now_s()

    # ------------------------------------------------------------ of the connection

    def begin(self, sink: Sink) -> None:
        """The answer has begun: its bytes go to `sink`."""
        self._sink = sink
        self._write_status()
        self._streams.ready(self)

    def drained(self) -> None:
        """The client took what was written."""
        if not self._ended:
            self._streams.ready(self)

    def lost(self) -> None:
        """Nobody listens any more."""
        if not self._ended:
            self._ended = True
            self._streams.remove(self)

    # ------------------------------------------------------------ of the member

    def on_changes(self, changes: Sequence[Change]) -> None:
        if not self._ended:
            self._changes.extend(changes)
            self._streams.ready(self)

    def on_state_replaced(self) -> None:
        sink = self._sink
        self.lost()
        if sink is not None:
            sink.abort()

    # ------------------------------------------------------------ going on

    def advance(self) -> None:
        """Do the next small thing that there is to do, if the client is ready for it."""
        sink = self._sink
        if self._ended or sink is None:
            return
        if len(self._changes) > self._streams.limits.stream_changes_max:
            self._fail("stream_overflow", "Too many events to process.")
            return
        if self._busy or sink.full:
            return
        while self._changes and self._changes[0].position <= self._position:
            self._changes.popleft()
        if self._replaying:
            self._read(REPLAYED_MAX + 1 - self._replayed, None)
        elif self._changes:
            count = min(CHANGES_AT_ONCE, len(self._changes))
            changes = tuple([self._changes[n] for n in range(count)])
            self._read(CHANGES_AT_ONCE, changes)
        elif self._status_due:
            self._read(1, ())

    def schedule_status(self, now_s: float) -> None:
        """Say how far we are when nothing was said for long."""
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
        self._streams.read(query, self._on_page)

    def _on_page(self, outcome: Outcome) -> None:
        self._busy = False
        if self._ended:
            return
        match outcome:
            case QueryResponse(http_status=HTTPStatus.OK):
                self._send(msgspec.json.decode(outcome.data, type=_Page))
            case Unavailable():
                self.on_state_replaced()
            case FaunaError():
                self._fail(outcome.code, str(outcome))
            case _:
                self._fail("permission_loss", "Stream authentication is no longer valid.")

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
            self._write(event + b"\r\n")  # one at a time, as a driver may read them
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
        """Say why, and end."""
        error = _encode({"code": code, "message": message})
        self._write(b'{"type":"error","error":%s,"stats":%s}\r\n' % (error, _NO_STATS))
        self._end()

    def _end(self) -> None:
        sink = self._sink
        self.lost()
        if sink is not None:
            sink.end()


class _AbortedStream:
    """A stream that cannot be opened now: drivers ask again after a break, not after a 429."""

    id = ""

    def begin(self, sink: Sink) -> None:
        sink.abort()

    def drained(self) -> None:
        """Nothing waits."""

    def lost(self) -> None:
        """Nothing is held."""


class StreamingResponse(msgspec.Struct, frozen=True):
    """An answer that goes on: the connection writes its head and begins `stream`."""

    stream: StreamProducer
    status: int = 200
    more_headers: Headers = ()

    @property
    def headers(self) -> Headers:
        return (JSON_TYPE, ("x-fauna-stream-id", self.stream.id), *self.more_headers)
