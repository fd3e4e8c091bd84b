"""Construction of one page of an event feed or stream, as JSON.

`store.history.changes` lists the documents that were written. For each change,
`fql.executor.set_events` compares the views just before and at its transaction to determine the
event. Feeds, and streams that are replaying, read the changes from history. A live stream supplies
the changes that its subscription received, or that it has requested as a `ChangeList`. If an index
serves the conditions of the source, only the history of the documents that it finds is read.

A page ends when it reaches its event count, size or time limit, or after an error. Its cursor
points after the last change processed, even if that change failed. If history is missing, the
feed cannot continue, and the cursor stays at the last event.

An event from before its source was issued shows past versions, so it requires `history_read`. A
later event requires the privileges that the caller had at its time (`past_roles.py`). For a caller
that cannot read every document, `stats`, `has_next` and the cursors depend only on its own events.

Note: a page can contain no events and still advance the cursor, because changes that the source
filters out also take time to process.
"""

from collections.abc import Callable

import msgspec

from faunadb.errors import Forbidden, InvalidRequest, QueryError
from faunadb.fql.compile import compiler_of
from faunadb.fql.evaluate import STEPS_PER_COMPUTE_OP
from faunadb.fql.executor.computed_index import IndexFieldEvaluator
from faunadb.fql.executor.pagination.cursor_fields import OutdatedCursor
from faunadb.fql.executor.pagination.cursors import DecodedCursor, decode_event_source
from faunadb.fql.executor.set_events import (
    EventType,
    SourceParts,
    Versions,
    changed_versions,
    compute_event,
    decompose_source,
)
from faunadb.fql.executor.sets import AllSet, IndexSet, SingleSet
from faunadb.fql.optimizer.selection import IndexPlanner
from faunadb.fql.runtime.authorization import may_list, may_list_history
from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.fql.runtime.compile_budget import within_budget
from faunadb.fql.runtime.context import SERVER_ROLES, Context, ReadTime
from faunadb.fql.runtime.documents import collection_name
from faunadb.fql.runtime.errors import permission_denied
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import Doc, EventSource
from faunadb.fql.wire.event_cursors import encode_position
from faunadb.fql.wire.tagged import Format, encode_error, encode_result, fill_transaction_time
from faunadb.model.schema import (
    CollectionDefinition,
    Document,
    IndexDefinition,
    Schema,
    are_all_null,
)
from faunadb.model.times import format_micros, format_time
from faunadb.model.values import Time, resolved
from faunadb.node.query.event_history import MissingHistory, ShortHistory, missing_history
from faunadb.node.query.past_roles import PastRoles
from faunadb.node.query.role_indexes import check_role_indexes, is_older_than_index
from faunadb.node.query.routes import Route, earliest, jwt_expiry_us, term_clauses
from faunadb.node.query.source_plans import SourcePlanner
from faunadb.node.requests import OVERFLOW, Caller, ChangeList, FeedRequest, OpenedStream
from faunadb.store.history.changes import (
    ORDINAL_MAX,
    Change,
    EventPosition,
    KeyRange,
    changes_of_indexed,
    changes_since,
    collection_key_range,
    document_key_range,
    ordered_by_id,
    packed,
    terms_key_range,
)
from faunadb.store.horizon import HISTORY_MIN_US, collection_horizon
from faunadb.store.indexes.entries import IndexContext, compute_entries
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import Reader
from faunadb.store.meter import meter_of
from faunadb.store.transaction import QueryView
from faunadb.store.writes.effects import ReadSet

PAGE_BYTES_MAX = 8 * 1024 * 1024  # a page ends at this size; its last event may exceed it
STREAM_PAGE_BYTES_MAX = 256 * 1024  # a stream checks for backpressure after this many bytes

CHANGE_STEPS = 150  # the budget for reading a document twice and encoding one event
# The seeks and keys that a page may spend on the history that an index finds: in all, and for each
# change that it would otherwise take from the cache.
INDEXED_KEYS_MAX = 100_000
INDEXED_KEYS_PER_CHANGE = 16
ACCESS_READS_MAX = 12  # the keys and ranges of its caller that a stream watches
FEW_CHANGES = 2  # are cheaper to evaluate than to plan for

_encode = msgspec.json.Encoder().encode
_FAILED = sentinel("_FAILED")  # the outcome of an event whose computation raises an error
Changes = tuple[list[Change], bool]  # the changes, and whether the list is complete
CachedChanges = Callable[[KeyRange, EventPosition, int, Callable[[int], None]], Changes | None]


class FeedContext(msgspec.Struct, frozen=True):
    """The snapshot, caller and limits for one page."""

    reader: Reader
    schema: Schema
    context: Context
    view: QueryView
    caller: Caller
    ts: int  # `reader` contains every transaction up to this timestamp
    budget: Budget
    cached_changes: CachedChanges | None


class _ResolvedSource(msgspec.Struct, frozen=True):
    parts: SourceParts
    position: EventPosition
    issued_us: int
    past_roles: PastRoles
    key_range: KeyRange
    index: IndexDefinition | None
    head: bytes  # key prefix of the matching index entries; empty without an index
    is_by_id: bool  # The events of a transaction are in the order of their IDs, and not of keys.

    @property
    def watches_documents(self) -> bool:
        """Whether the source is an index, but a write can matter without changing an entry."""
        return self.index is not None and self.is_by_id


def build_feed_response(request: FeedRequest, feed: FeedContext) -> bytes:
    """Return a page of events as JSON, or another result of the request as MessagePack.

    Raises `InvalidRequest` if the event source is invalid or no longer accessible, `Forbidden` if
    the caller of an open stream has lost the `read` privilege, and `OverBudget`.
    """
    try:
        source = _open(request, feed)
    except RecursionError:
        if not feed.budget.deep:
            raise OverBudget("stack") from None
        raise InvalidRequest("The event source is nested too deeply.") from None
    if not request.page_size:
        return msgspec.msgpack.encode(_opened_stream(source, feed))
    if request.plans_route:
        return msgspec.msgpack.encode(_route(request, feed, source))
    page = _Page(request, feed, source)
    if request.lists_changes:
        return msgspec.msgpack.encode(page.list_changes())
    page.fill()
    return page.encoded()


# ---------------------------------------------------------------- the source


def _open(request: FeedRequest, feed: FeedContext) -> _ResolvedSource:
    rt = Runtime(
        feed.view.at(feed.ts),
        feed.context,
        within_budget(compiler_of(feed.schema), feed.budget),
        steps_left=feed.budget.steps_max,
    )
    source, token = _decode(rt, request)
    start = token.snapshot
    issued_us = token.issued_us
    created = EventPosition(feed.ts if start is None else start, ORDINAL_MAX)
    position = created if request.start is None else EventPosition(*request.start)
    is_by_id = token.watches_documents or feed.context.role not in SERVER_ROLES
    if position.ordinal == 0 and is_by_id:
        position = EventPosition(position.ts, ORDINAL_MAX)  # `start_ts` skips that transaction.
    if request.stream and position.ts < created.ts:
        raise InvalidRequest(
            "Invalid stream start time: Stream start time can not be before the stream create time."
        )
    _check_after_restore(feed.view, position.ts)
    parts = decompose_source(source)
    noun = "stream" if request.stream else "event source"
    if parts.coll not in feed.schema.collections:
        raise InvalidRequest(f"Error evaluating provided {noun}, the collection does not exist.")
    is_opening = not request.stream or (not request.page_size and request.changes is None)
    if not may_list(rt, parts.coll):
        if is_opening:
            reason = _permission_message(rt, parts)
            raise InvalidRequest(f"Error evaluating provided {noun}, {reason}")
        raise Forbidden(
            "The secret has lost the `read` privilege on collection "
            f"{collection_name(rt, parts.coll)}. Resume with a secret that has it."
        )
    if is_opening and position.ts < issued_us and not may_list_history(rt, parts.coll):
        raise InvalidRequest(
            f"Error evaluating provided {noun}, starting before its creation at "
            f"{format_micros(issued_us)} requires the `history_read` privilege on collection "
            f"{collection_name(rt, parts.coll)}. Resume with the original event source, or grant "
            "the privilege."
        )
    is_live = request.changes is not None and not request.is_replay
    past_roles = PastRoles(feed.view, feed.caller, token.privileges, is_live=is_live)
    if is_opening and past_roles.is_foreign and not may_list_history(rt, parts.coll):
        _check_roles_are_known(rt, past_roles, position.ts, noun)
    # A stream's requests for a status or for a route have no events to lose.
    if feed.context.roles and request.changes != () and not request.plans_route:
        ts = Change(*request.changes[0]).ts - 1 if request.changes else position.ts
        if ts < feed.schema.version or feed.schema.has_unusable_index:
            check_role_indexes(rt, feed.reader, parts.coll, ts, noun)
    feed.budget.spent = feed.budget.steps_max - rt.steps_left
    base = _base_keys(rt, parts, watches_documents=is_by_id)
    return _ResolvedSource(parts, position, issued_us, past_roles, *base, is_by_id)


def _opened_stream(source: _ResolvedSource, feed: FeedContext) -> OpenedStream:
    """Describe a stream. The view of `feed` has been used only to authenticate."""
    context = feed.context
    caller = feed.view.reads()
    is_small = len(caller.points) + len(caller.ranges) <= ACCESS_READS_MAX
    watched = caller if is_small else ReadSet()
    schema = keys.schema_prefix(feed.schema.scope)
    return OpenedStream(
        source.key_range.start,
        source.key_range.end,
        source.position,
        by_id=source.is_by_id,
        opened_us=feed.ts,
        is_routable=_has_conditions(source, feed) and source.issued_us <= feed.ts,
        access_reads=ReadSet(watched.points | {schema}, watched.ranges),
        access_before=earliest(feed.view.valid_before, jwt_expiry_us(context)),
        is_access_exact=is_small and not context.has_timed_roles,
    )


def _check_after_restore(view: QueryView, ts: int) -> None:
    """Raise `InvalidRequest` for a position that may belong to a discarded history."""
    for definition in view.ancestors:
        match definition.data.get("restored"):
            case {"ts": Time() as restored} if Time.from_micros(ts) < restored:
                raise InvalidRequest(
                    f"The database was restored at {format_time(restored)}, and has no events "
                    "before that time. Read the set again, and start without a cursor."
                )


def _decode(rt: Runtime, request: FeedRequest) -> tuple[EventSource, DecodedCursor]:
    try:
        return decode_event_source(rt, request.token)
    except OutdatedCursor as error:
        raise InvalidRequest(
            f"Invalid request body: invalid event source provided. {error.change} Create a new "
            "event source, and read its feed from your last cursor. A role needs the "
            "`history_read` privilege for that."
        ) from None
    except QueryError:
        dot = "" if request.stream else "."
        raise InvalidRequest(f"Invalid request body: invalid event source provided{dot}") from None


def _has_conditions(source: _ResolvedSource, feed: FeedContext) -> bool:
    """Return whether a filter or a role may exclude some of the documents in the key range."""
    is_limited = bool(source.parts.filters) or feed.context.role not in SERVER_ROLES
    return is_limited and not isinstance(source.parts.base, SingleSet)


def _planner(request: FeedRequest, feed: FeedContext, source: _ResolvedSource) -> SourcePlanner:
    return SourcePlanner(request.token, source.parts.coll, feed.view, feed.context, feed.budget)


def _route(request: FeedRequest, feed: FeedContext, source: _ResolvedSource) -> Route:
    route = _planner(request, feed, source).route()
    if not source.watches_documents:
        return route
    base = source.parts.base
    assert isinstance(base, IndexSet)
    assert source.index is not None
    terms = term_clauses(feed.schema.collections[base.coll], source.index, base.terms)
    return msgspec.structs.replace(route, clauses=(*route.clauses, *terms))


def _check_roles_are_known(rt: Runtime, past_roles: PastRoles, ts: int, noun: str) -> None:
    """Raise `InvalidRequest` rather than omit events that the caller may have been able to read."""
    past, short = past_roles.at(rt, ts)
    if past and short and not set(rt.caller.roles) <= set(past.privileges.roles):
        raise InvalidRequest(
            f"Error evaluating provided {noun}, another secret created it, and the roles of this "
            f"secret at {format_micros(ts)} are no longer known. Start at a later time, create "
            "the event source with this secret, or grant the `history_read` privilege."
        )


def _permission_message(rt: Runtime, parts: SourceParts) -> str:
    """Return the message that the caller would have received when creating this event source."""
    if isinstance(parts.base, SingleSet):
        return "Insufficient privileges to create a stream on the source document."
    return permission_denied(collection_name(rt, parts.coll)).message


def _base_keys(
    rt: Runtime, parts: SourceParts, *, watches_documents: bool
) -> tuple[KeyRange, IndexDefinition | None, bytes]:
    """Return the `key_range`, `index` and `head` of the source's base set."""
    scope = rt.schema.scope
    base = parts.base
    match base:
        case IndexSet():
            index = base.definition(rt)
            assert index is not None, "decoding the token verified that the index exists"
            terms = [resolved(term, Time.from_micros(rt.view.snapshot_ts)) for term in base.terms]
            head = keys.terms_prefix(scope, index.id, terms)
            if are_all_null(terms):
                head = keys.unused_prefix(scope, index.id)
            if watches_documents:  # A filter or a role may read a field that is not covered.
                return collection_key_range(scope, parts.coll), index, head
            return terms_key_range(head), index, head
        case SingleSet(value=Doc() as doc):
            return document_key_range(scope, doc.coll, doc.id), None, b""
    return collection_key_range(scope, parts.coll), None, b""


# ---------------------------------------------------------------- the page


class _Page:
    """A page of events under construction."""

    def __init__(self, request: FeedRequest, feed: FeedContext, source: _ResolvedSource) -> None:
        self._request = request
        self._feed = feed
        self._source = source
        self._position = source.position
        self._last_event = source.position
        self._events: list[bytes] = []
        self._bytes = 0
        self._reads = 0
        self._bytes_read = 0
        self._sees_all_changes = feed.context.role in SERVER_ROLES
        self._exact_stats = self._sees_all_changes
        self._has_next = False
        is_narrowed = type(source.parts.base) is AllSet and _has_conditions(source, feed)
        self._may_use_index = is_narrowed or source.watches_documents
        self._indexed: set[tuple[int, int]] | None = None  # (time, ID) of all possible events
        compiler = compiler_of(feed.schema)
        self._compiler = within_budget(compiler, feed.budget)
        is_on_loop = not feed.budget.deep
        self._compute = IndexFieldEvaluator(feed.schema, compiler, is_on_loop=is_on_loop).compute

    def fill(self) -> None:
        """Process changes in order until the page is full or none are left."""
        horizon = collection_horizon(self._collection(), self._feed.ts)
        if (expired := self._expiry_error(horizon)) is not None:
            self._add_error(expired, horizon)
            return
        self._check_index_has_history()
        complete = False
        while not complete:
            changes, complete = self._changes()
            for change in changes:
                if self._is_full():
                    self._has_next = True
                    return
                try:
                    self._process_change(change)
                except MissingHistory as error:
                    self._add_error(error, change.ts)
                    self._position = self._last_event  # The change may be of a hidden document.
                    return
                except QueryError as error:
                    self._add_error(error, change.ts)
                    self._position = change.position
                    is_last = complete and change is changes[-1] and self._sees_all_changes
                    if not is_last:
                        self._has_next = True
                        return
        if not self._sees_all_changes and self._has_enough_events():
            self._has_next = True
            return
        if self._request.changes is None:
            self._position = max(self._position, EventPosition(self._feed.ts, ORDINAL_MAX))

    def list_changes(self) -> ChangeList:
        """Return up to `page_size` changes without computing their events."""
        if self._position.ts < collection_horizon(self._collection(), self._feed.ts):
            return ChangeList(b"", is_expired=True)
        changes, complete = self._changes()
        while not changes and not complete:
            changes, complete = self._changes()
        size = self._request.page_size
        complete = complete and len(changes) <= size
        self._spend(min(size, len(changes)))
        return ChangeList(packed(changes[:size]), self._feed.ts if complete else None)

    def encoded(self) -> bytes:
        """Return the response body for `/feed/1`."""
        return b'{"events":[%s],"cursor":%s,"has_next":%s,"stats":%s}' % (
            b",".join(self._events),
            _encode(encode_position(*self._position)),
            b"true" if self._has_next else b"false",
            _stats(self._feed.budget.spent, self._reads, self._bytes_read)
            if self._exact_stats
            else _stats(0, 0, 0),
        )

    def _expiry_error(self, horizon: int) -> QueryError | None:
        """Return the error for a page that begins before the history of its collection."""
        changes = self._request.changes
        if changes is None and self._position.ts < horizon:
            return QueryError(
                "invalid_stream_start_time",
                f"Stream start time {format_micros(self._position.ts)} is too far in the past. "
                "Recreate the stream and try again.",
            )
        if changes and Change(*changes[0]).ts <= horizon:
            return QueryError(*OVERFLOW)  # Its versions may have been removed.
        return None

    def _check_index_has_history(self) -> None:
        """Raise `InvalidRequest` rather than omit the events from before the source's index."""
        feed = self._feed
        index = self._source.index
        (ts, ordinal) = self._position
        if index is None or ts >= index.since_us or self._request.changes is not None:
            return
        coll = self._collection()
        last_us = index.since_us - 1
        if self._sees_all_changes:
            after = self._position if ordinal == ORDINAL_MAX else EventPosition(ts, -1)
            key_range = collection_key_range(feed.schema.scope, coll.id)
            may_omit = bool(changes_since(feed.reader, key_range, after, last_us, self._spend)[0])
        else:  # The outcome must not depend on writes to hidden documents (safety rule 31).
            self._spend(feed.schema.size_bytes >> 8)
            may_omit = is_older_than_index(feed.view, coll.id, index)
        if may_omit:
            raise InvalidRequest(
                f"Error evaluating provided event source, the index `{index.name}` has no events "
                f"before its build ended at {format_micros(index.since_us)}. Read them from a "
                f"source on `{coll.name}.where(...)` with `start_ts` {max(0, ts - 1)}. This "
                f"source can start at `start_ts` {index.since_us}."
            )

    def _is_full(self) -> bool:
        return self._has_enough_events() or self._feed.budget.is_late() or self._should_yield()

    def _has_enough_events(self) -> bool:
        bytes_max = STREAM_PAGE_BYTES_MAX if self._request.stream else PAGE_BYTES_MAX
        return len(self._events) >= self._request.page_size or self._bytes >= bytes_max

    def _should_yield(self) -> bool:
        """Return whether to end a page that has made progress and used half its step budget.

        For a stream, a short page is faster than moving to a worker. In a worker, there is no
        larger budget to fall back on.
        """
        budget = self._feed.budget
        advanced = self._position > self._source.position
        return (
            advanced
            and (self._request.stream or budget.deep)
            and 2 * budget.spent > budget.steps_max
        )

    def _changes(self) -> Changes:
        """Return the next changes after the current position, and whether they are the last."""
        notified = self._request.changes
        if notified is not None:
            changes = [Change(*change) for change in notified]
            return [change for change in changes if change.position > self._position], True
        feed = self._feed
        key_range = self._source.key_range
        (ts, ordinal) = self._position
        is_by_id = self._source.is_by_id
        is_exact = not is_by_id or ordinal == ORDINAL_MAX
        after = self._position if is_exact else EventPosition(ts, -1)
        cached = feed.cached_changes and feed.cached_changes(key_range, after, feed.ts, self._spend)
        if self._may_use_index and (indexed := self._indexed_changes(cached)) is not None:
            if is_by_id or not indexed:
                return [change for change in indexed if change.position > self._position], True
            # These ordinals count the other changes of a transaction, so they must be listed too.
            self._indexed = {(change.ts, change.doc_id) for change in indexed}
        batch, complete = cached or changes_since(
            feed.reader, key_range, after, feed.ts, self._spend
        )
        if not is_by_id:
            return batch, complete
        changes = [change for change in ordered_by_id(batch) if change.position > self._position]
        if not changes and not complete:
            self._position = EventPosition(ts, ORDINAL_MAX)
        return changes, complete

    def _indexed_changes(self, cached: Changes | None) -> list[Change] | None:
        """Return the remaining changes that can be events, or None if no index finds them cheaply.

        `cached` is the batch that the page would process otherwise. A page tries this only once.
        """
        feed = self._feed
        source = self._source
        (ts, ordinal) = self._position
        self._may_use_index = False
        since_us = ts if ordinal == ORDINAL_MAX else ts - 1
        is_few = cached is not None and len(cached[0]) <= FEW_CHANGES
        # Earlier events are judged by `history_read`, for which no plan is made.
        is_history = since_us < source.issued_us and not self._sees_all_changes
        if is_few or (is_history and not source.watches_documents):
            return None
        if since_us >= feed.ts:
            return []
        ranges = self._index_ranges(since_us)
        if ranges is None:
            return None
        left = INDEXED_KEYS_MAX if cached is None else INDEXED_KEYS_PER_CHANGE * len(cached[0])

        def is_affordable() -> bool:
            nonlocal left
            self._spend(1)
            left -= 1
            return left >= 0

        times = since_us + 1, feed.ts
        return changes_of_indexed(feed.reader, ranges, source.key_range, times, is_affordable)

    def _index_ranges(self, since_us: int) -> list[KeyRange] | None:
        source = self._source
        if source.index is None:
            return _planner(self._request, self._feed, source).index_ranges(since_us, self._spend)
        return [terms_key_range(source.head)] if source.index.is_complete_at(since_us) else None

    def _process_change(self, change: Change) -> None:
        """Add the event for a change, if it produces one. Raises `QueryError` and `OverBudget`."""
        if self._indexed is not None and (change.ts, change.doc_id) not in self._indexed:
            self._position = change.position
            return
        self._spend(CHANGE_STEPS)
        feed = self._feed
        before_spent = self._feed.budget.spent
        views = feed.view.at(change.ts - 1), feed.view.at(change.ts)
        before, after = map(self._runtime, views)
        try:
            short = self._set_privileges(change, before, after)
            coll = self._source.parts.coll
            versions = changed_versions(coll, change.doc_id, before, after, self._in_base_set)
            event = self._outcome(change, versions, before, after)
            # Unknown roles cannot matter if the fewest and the most possible ones agree.
            if short and event != self._with_present_roles(change, versions, before, after):
                raise short.error()
        except RecursionError:
            if not feed.budget.deep:
                raise OverBudget("stack") from None
            raise QueryError("stack_overflow", "A document is nested too deeply.") from None
        finally:
            del before.planner, after.planner
            steps = feed.budget.steps_max - before_spent
            self._spend(2 * steps - before.steps_left - after.steps_left)
            self._exact_stats &= before.exact_stats and after.exact_stats
        reads = before.reads + after.reads
        bytes_read = sum(view.bytes_read for view in views)
        self._reads += reads
        self._bytes_read += bytes_read
        self._position = change.position
        if event is not None:
            steps = feed.budget.spent - before_spent
            cost = (steps, reads, bytes_read) if self._exact_stats else (0, 0, 0)
            self._add(*event, _stats(*cost))

    def _set_privileges(
        self, change: Change, before: Runtime, after: Runtime
    ) -> ShortHistory | None:
        """Give both runtimes the privileges for a change. Return the history that those lack."""
        context = self._feed.context
        if change.ts <= self._source.issued_us:
            before.past_snapshot = ReadTime(change.ts, context)
            after.past_snapshot = before.past_snapshot
        elif change.ts <= context.roles_since_us:
            before.past, short_before = self._source.past_roles.at(before, change.ts - 1)
            after.past, short_after = self._source.past_roles.at(after, change.ts)
            return short_before or short_after
        return None

    def _event(
        self, change: Change, versions: Versions, before: Runtime, after: Runtime
    ) -> tuple[EventType, bytes] | None:
        old, new = versions
        may_update = True
        if self._source.watches_documents and old is not None and new is not None:
            may_update = self._entries(old) != self._entries(new)
        event = compute_event(self._source.parts, versions, before, after, may_update=may_update)
        if event is None:
            return None
        data = encode_result(event.data, Format.TAGGED)
        return event.kind, fill_transaction_time(data, change.ts)

    def _outcome(
        self, change: Change, versions: Versions, before: Runtime, after: Runtime
    ) -> tuple[EventType, bytes] | None:
        """Return `_event`. Raises `MissingHistory` if its result or error may be wrong."""
        try:
            event = self._event(change, versions, before, after)
        except QueryError:
            self._check_history(before, after)
            raise
        self._check_history(before, after)
        return event

    def _check_history(self, before: Runtime, after: Runtime) -> None:
        if after.view.snapshot_ts < self._feed.ts - HISTORY_MIN_US:
            after.charge(len(self._feed.schema.collections) >> 3)
        pasts = [rt.past.runtime for rt in (before, after) if rt.past]
        views = [rt.view for rt in (before, after, *pasts) if isinstance(rt.view, QueryView)]
        if (short := missing_history(views, self._feed.view)) is not None:
            raise short.error()

    def _with_present_roles(
        self, change: Change, versions: Versions, before: Runtime, after: Runtime
    ) -> object:
        """Return `_outcome` as if the caller had always had its present roles, or `_FAILED`."""
        old, new = (
            self._runtime(self._feed.view.at(rt.view.snapshot_ts)) for rt in (before, after)
        )
        for copy, rt in ((old, before), (new, after)):
            copy.steps_left = rt.steps_left
            copy.epoch += 1 << 31  # A captured document must be read again.
        try:
            return self._outcome(change, versions, old, new)
        except QueryError:
            return _FAILED  # The error could quote a version that the caller could not read.
        finally:
            del old.planner, new.planner
            before.steps_left = old.steps_left
            after.steps_left = new.steps_left

    def _add(self, kind: EventType, data: bytes, stats: bytes) -> None:
        encoded = b'{"type":"%s","data":%s,"txn_ts":%d,"cursor":%s,"stats":%s}' % (
            kind.encode(),
            data,
            self._position.ts,
            _encode(encode_position(*self._position)),
            stats,
        )
        self._events.append(encoded)
        self._last_event = self._position
        self._bytes += len(encoded)

    def _add_error(self, error: QueryError, ts: int) -> None:
        """Add an error event with the transaction time `ts`."""
        encoded = fill_transaction_time(encode_error(error, Format.TAGGED), ts)
        self._events.append(b'{"type":"error","error":%s,"stats":%s}' % (encoded, _stats(0, 0, 0)))

    def _runtime(self, view: QueryView) -> Runtime:
        feed = self._feed
        left = feed.budget.steps_max - feed.budget.spent
        rt = Runtime(view, feed.context, self._compiler, left, IndexPlanner())
        # A captured document caches a version for one epoch, so each time has its own epochs.
        rt.epoch = view.snapshot_ts << 32
        rt.effect_limit = READ
        rt.effect_scope = "set functions"
        return rt

    def _in_base_set(self, document: Document) -> bool:
        """Return whether a document version belongs to the source's base set."""
        return self._source.index is None or bool(self._entries(document))

    def _entries(self, document: Document) -> dict[bytes, bytes]:
        """Return the entries that a version has under the terms of the source's index."""
        source = self._source
        feed = self._feed
        assert source.index is not None
        index_context = IndexContext(
            feed.schema.scope, self._collection(), self._compute, feed.ts, meter_of(feed.reader)
        )
        entries = compute_entries(index_context, source.index, document)
        return {key: entry.raw for key, entry in entries.items() if key.startswith(source.head)}

    def _collection(self) -> CollectionDefinition:
        return self._feed.schema.collections[self._source.parts.coll]

    def _spend(self, steps: int) -> None:
        budget = self._feed.budget
        budget.spent += steps
        if budget.spent > budget.steps_max:
            raise OverBudget


def _stats(steps: int, reads: int, bytes_read: int) -> bytes:
    return (
        b'{"read_ops":%d,"storage_bytes_read":%d,"compute_ops":%d,"processing_time_ms":0,'
        b'"rate_limits_hit":[]}' % (reads, bytes_read, 1 + steps // STEPS_PER_COMPUTE_OP)
    )
