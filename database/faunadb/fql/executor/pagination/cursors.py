"""Encoding of pagination cursors and event source tokens.

Tokens are stateless, so any member can resume one. A token is the Base64 encoding of a MessagePack
body that AES-SIV (RFC 5297) encrypts and authenticates:

    [version, kind, scope, incarnation, issuer, time of issue, snapshot or null, page size,
     position, set, the issuer's privileges at the snapshot, true if it awaits its commit time,
     the computed fields that it may use, the digest of the code that orders it,
     `watches_documents`, `copied`, null, `is_frozen`, true if it is from a function with a role]

Those after the privileges are omitted from the end if false or empty. The set is stored as its tree
(see `sets.py`). Its functions are stored as source text with their captured values, which the
client may not be allowed to see. `cursor_authors` decides with which privileges they run. A token
that fails verification raises `invalid_cursor`. So does a token whose index was replaced, whose
order has changed (`cursor_order`), or that may read a field which is gone (`cursor_fields`).

Invariants: the body is never decoded before it has been authenticated.
"""

import base64
import binascii
from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any, NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from faunadb.errors import Malformed
from faunadb.fql.executor.consumers import read_all
from faunadb.fql.executor.index_lookup import index_method
from faunadb.fql.executor.member_access import SCHEMA_MODULE, find_method
from faunadb.fql.executor.pagination.cursor_authors import (
    CursorAuthors,
    Issuer,
    encode_author,
    issuer_of,
)
from faunadb.fql.executor.pagination.cursor_copies import copied_collections
from faunadb.fql.executor.pagination.cursor_fields import (
    CODE_CHARS_PER_STEP,
    OutdatedCursor,
    TokenCode,
    TokenFunction,
    check_computed_fields,
    check_migrations,
    computed_fields_in,
)
from faunadb.fql.executor.pagination.cursor_order import check_order_fields, order_digest
from faunadb.fql.executor.search import SearchSet
from faunadb.fql.executor.sets import (
    SETS,
    AllSet,
    ArraySet,
    DistinctSet,
    GroupSet,
    IndexSet,
    MapSet,
    OrderSet,
    ReverseSet,
    TakeSet,
    WhereSet,
    head,
    parts_of,
)
from faunadb.fql.runtime.authorization import past_of, snapshot_privileges
from faunadb.fql.runtime.budget import READ_STEPS
from faunadb.fql.runtime.context import SERVER_ROLES, Context, Privileges, ReadTime
from faunadb.fql.runtime.documents import DELETED_COLLECTION, MODULES
from faunadb.fql.runtime.errors import invalid_cursor
from faunadb.fql.runtime.page_time import PageTime, PinnedSet, guards_access, unpinned
from faunadb.fql.runtime.registry import GLOBALS
from faunadb.fql.runtime.sizes import charge_value
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.subscripts import specialized
from faunadb.fql.runtime.values import (
    ELEMENTS_MAX,
    PAGE_SIZE_MAX,
    BoundMethod,
    Collection,
    Cursor,
    Doc,
    EventSource,
    Id,
    Lambda,
    Module,
    SetValue,
    UserFunction,
)
from faunadb.fql.wire import time_signatures
from faunadb.model.schema import Bound, IndexStatus
from faunadb.model.times import parse_time
from faunadb.model.value_codec import decode_value, encode_value
from faunadb.model.values import (
    Date,
    Long,
    Ref,
    Time,
    TransactionTime,
    Uuid,
    replace_surrogates,
    resolved,
)

VERSION = 7
KEY_BYTES = 32
IDS_FEATURE_LEVEL = 4  # An earlier member knows an ID in a token only as a string.
FILTERS_FEATURE_LEVEL = 4  # An earlier member watches only the entries of a filtered index.
TOKEN_CHARS_MAX = 8 * 1024 * 1024
_PLAIN = frozenset(
    {type(None), bool, int, float, str, bytes, Time, Date, Uuid, Ref, TransactionTime}
)
_WITHOUT_TIME = (
    "It comes from a function with a role, and has lost the time of its first page. Return the "
    "cursor itself from a query that writes, and not a text that is made from it."
)
_OTHER_CALLER = (
    "It comes from a function with a role, and has expired, or was issued to another user, another "
    "key or a JWT with other claims."
)
_NESTED_MODULES = {module.name: module for module in (DELETED_COLLECTION, SCHEMA_MODULE)}


class DecodedCursor(NamedTuple):
    """The contents of a cursor or an event source token. Times are in microseconds.

    `snapshot` is the time at which to read the page or to start the events, or None for now.
    Unlike the start of the events, `issued_us` is always authenticated. `context` holds the
    privileges with which to read the page. `privileges` are those that the caller had at the
    snapshot, or None if another caller issued the cursor. `watches_documents` is set for an event
    source on a filtered index, whose filter can change its result while no entry changes.
    """

    source: SetValue
    position: Any
    size: int
    snapshot: int | None
    issued_us: int
    context: Context
    privileges: Privileges | None
    watches_documents: bool
    copied: Sequence[int]  # See `copied_collections`.
    is_frozen: bool  # `freeze_order` has replaced a set, in a function with a role.


def encode_cursor(
    rt: Runtime,
    source: SetValue,
    position: Any,
    size: int,
    *,
    is_first: bool = True,
    previous: DecodedCursor | None = None,
) -> Cursor:
    """Return a cursor that resumes after `position`, or at the start if that is None.

    A query that has written sees its own writes, which have no timestamp yet. Its cursors therefore
    have no snapshot, and `wire/tagged.py` appends a dot and the transaction time. The query may go
    on to write, so sorted sets are stored in their current order if this `is_first` page. On a
    later page, the offset in `position` may no longer match that. In a function with a role, the
    set may be all that hides data from the caller, so the appended time is signed.

    The cursors of a live query contain no current time, so that they change only with the data.
    Their time of issue is that of the last migration. One that `guards_access` needs a snapshot,
    and takes it from the query's clock.
    """
    if type(source) is PinnedSet:
        return source.time.run(rt, encode_cursor, rt, source.source, position, size)
    rt.unique_values += 1
    if rt.context.live is not None:
        snapshot = rt.now_us() if guards_access(rt, rt.context) else rt.base_at
        return Cursor(_encrypt_token(rt, "page", snapshot, size, position, source))
    snapshot = rt.base_at
    if snapshot is None and not rt.writes:
        snapshot = rt.view.before_writes_us if rt.may_write else rt.view.snapshot_ts
    has_role = bool(rt.context.function_role)
    is_frozen = previous is not None and previous.is_frozen
    if snapshot is None and position is not None and is_first:
        frozen = freeze_order(rt, source)
        is_frozen = frozen is not source and has_role
        source = frozen
    copied = previous.copied if previous else copied_collections(rt, source)
    text = _encrypt_token(rt, "page", snapshot, size, position, source, copied, is_frozen=is_frozen)
    if snapshot is not None:
        return Cursor(text)
    time_key = time_signatures.key_of(rt.context.cursor_key, text) if has_role else b""
    return Cursor(text, begins_now=True, time_key=time_key)


def encode_event_source(rt: Runtime, source: EventSource) -> str:
    """Return the token of an event source. If the query has written, it contains no start time."""
    rt.refuse_if_live("The token of an event source")
    snapshot = None if rt.writes else rt.view.snapshot_ts
    return _encrypt_token(
        rt, "events", snapshot, 0, [list(path) for path in source.fields], source.source
    )


def decode_event_source(rt: Runtime, token: str) -> tuple[EventSource, DecodedCursor]:
    """Return an event source and the other contents of its token. Raises `invalid_cursor`."""
    cursor = decode_cursor(rt, token, "events")
    fields = tuple(tuple(path) for path in cursor.position)
    return EventSource(cursor.source, fields), cursor


def _encrypt_token(
    rt: Runtime,
    kind: str,
    snapshot: int | None,
    size: int,
    position: Any,
    source: SetValue,
    copied: Sequence[int] = (),
    *,
    is_frozen: bool = False,
) -> str:
    context = rt.context
    issued_us = rt.view.snapshot_ts if context.live is None else rt.schema.last_migration_us
    charge_value(rt, [position, source], with_code=True)
    awaits_commit = kind == "page" and snapshot is None and context.live is None
    place, tree = _encode(rt, position), _encode(rt, source)
    code = [place, tree] if kind == "events" else tree
    computed = computed_fields_in(rt, code)
    digest = order_digest(rt, tree) if kind == "page" else b""
    watches_documents = (
        kind == "events"
        and _is_filtered_index(source)
        and rt.view.feature_level() >= FILTERS_FEATURE_LEVEL
    )
    extras: list[Any] = [awaits_commit, computed, digest, watches_documents, [*copied]]
    extras += [None, is_frozen, kind == "page" and bool(context.function_role)]
    while extras and not extras[-1]:
        extras.pop()
    body = encode_value(
        [VERSION, kind, rt.schema.scope, context.incarnation, [*issuer_of(rt)],
         issued_us, snapshot, size, place, tree, _encode(rt, list(snapshot_privileges(rt))),
         *extras]
    )  # fmt: skip
    return base64.b64encode(_cipher(context.cursor_key).encrypt(body, None)).decode()


def _is_filtered_index(source: SetValue) -> bool:
    has_filter = False
    while isinstance(source, WhereSet | MapSet):
        has_filter |= type(source) is WhereSet
        source = source.source
    return has_filter and type(source) is IndexSet


@lru_cache(4)
def _cipher(key: bytes) -> AESSIV:
    return AESSIV(key)


def _decrypt(rt: Runtime, token: str) -> bytes:
    try:
        return _cipher(rt.context.cursor_key).decrypt(base64.b64decode(token, validate=True), None)
    except binascii.Error, ValueError, InvalidTag:
        raise invalid_cursor() from None


def decode_cursor(rt: Runtime, text: str, kind: str = "page") -> DecodedCursor:
    """Return the contents of a cursor. Raises `invalid_cursor`.

    A time after the dot is the commit time of the transaction that issued the cursor. It replaces
    the `TransactionTime` placeholders in the position and the set, and is the start time of an
    event source or the snapshot of a page. A caller with limited privileges must not read the past
    without the privilege, so it resumes another caller's page at the present time, if at all.
    """
    if len(text) > TOKEN_CHARS_MAX:
        raise invalid_cursor()
    rt.charge(len(text) >> 5)
    token, _, suffix = text.partition(".")
    time_text, _, signature = suffix.partition(time_signatures.SEPARATOR)
    time = parse_time(time_text)
    if suffix and (time is None or time.micros < 0):
        raise invalid_cursor()
    body = _decrypt(rt, token)
    try:
        decoded: Any = decode_value(body)
        version, token_kind, scope, incarnation, issuer, issued_us, *page = decoded
        snapshot, size, position, tree, held, *flags = page  # A later version may add elements.
    except RecursionError:
        raise  # The cursor is authentic, so the query has used up the stack.
    except Malformed, ValueError, TypeError:
        raise invalid_cursor() from None
    if (version, token_kind, scope, incarnation) != (
        VERSION, kind, rt.schema.scope, rt.context.incarnation,
    ):  # fmt: skip
        raise invalid_cursor()
    issuer = Issuer(*issuer)
    is_signed = kind == "page" and bool(issuer.function_role)
    awaits_commit = flags[:1] == [True]
    if time is not None:
        key = time_signatures.key_of(rt.context.cursor_key, token) if is_signed else b""
        if key and not time_signatures.is_signed(key, time_text, signature):
            raise invalid_cursor()
        position = resolved(position, time)
        tree = resolved(tree, time)
        if kind == "events" or (
            awaits_commit and (is_signed or _may_be_commit(rt, issued_us, time.micros))
        ):
            snapshot = time.micros
    elif awaits_commit and issued_us == rt.view.snapshot_ts:
        snapshot = issued_us  # This query has issued it.
    authors = CursorAuthors(rt, issuer)
    decoder = _Decoder(rt, authors, is_page=kind == "page")
    privileges = decoder.privileges(held)
    source = decoder.decode(tree)
    assert isinstance(source, SetValue)
    assert isinstance(size, int)
    assert size <= PAGE_SIZE_MAX
    assert snapshot is None or isinstance(snapshot, int)
    position = decoder.decode(position)
    watched = [tuple(path) for path in position] if kind == "events" else []
    if issued_us < rt.schema.last_migration_us:
        check_migrations(rt, issued_us, decoder.code, watched)
        check_order_fields(rt, issued_us, decoder.code, tree)
    for computed in flags[1:2]:
        check_computed_fields(rt, decoder.code, computed, watched)
    if flags[2:] and flags[2] != order_digest(rt, tree):
        raise OutdatedCursor("A function, a computed field or an index that orders it has changed.")
    return DecodedCursor(
        source,
        position,
        size,
        snapshot,
        issued_us,
        authors.context,
        privileges,
        any(flags[3:4]),
        flags[4] if flags[4:] else (),
        any(flags[5:7]),
    )


def _may_be_commit(rt: Runtime, issued_us: int, ts: int) -> bool:
    """Return whether to trust the unauthenticated commit time `ts` of a cursor's query.

    A limited caller has the recorded privileges at a later time only if its roles are unchanged.
    """
    is_known = rt.caller.role in SERVER_ROLES or rt.caller.roles_since_us <= issued_us
    return ts == issued_us or (is_known and ts > issued_us)


def page_time(rt: Runtime, ts: int | None, held: Privileges | None) -> PageTime | None:
    """Return the time of a page with the snapshot `ts`, or None if it is read at the present time.

    `held` is as `DecodedCursor.privileges`. Raises `invalid_cursor` if the page `guards_access` and
    cannot be read at its snapshot, because its set holds a decision of that time.
    """
    now = rt.view.snapshot_ts
    if rt.caller.role in SERVER_ROLES:
        return None if ts is None or ts >= now else PageTime(ts, rt.context, None)
    if ts is None or ts >= now or held is None or not _is_same_caller(rt, held, ts):
        if guards_access(rt, rt.context) and (ts != now or held is None):
            raise OutdatedCursor(_WITHOUT_TIME if ts is None else _OTHER_CALLER)
        return None
    then = rt.view.with_schema_at(ts)
    rt.charge(0 if then.schema is rt.schema else then.schema.size_bytes >> 8)
    present = rt.view if rt.past is None else rt.past.present
    return PageTime(ts, rt.context, past_of(rt, then, held, present))


def _is_same_caller(rt: Runtime, held: Privileges, ts: int) -> bool:
    """Return whether the caller had the same key or claims at `ts`, and its identity is known."""
    caller = rt.caller
    if ts < caller.key_ts or not held.has_claims_of(caller):
        return False
    if caller.identity is None or caller.roles_since_us <= ts:
        return True
    rt.charge(READ_STEPS)
    return rt.view.at(ts).get(caller.identity.coll, caller.identity.id) is not None


# ---------------------------------------------------------------- values


def _encode(rt: Runtime, value: Any) -> Any:
    kind = type(value)
    if kind is str:
        return replace_surrogates(value)
    if kind in _PLAIN:
        return value
    match value:
        case Long():
            return ["L", int(value)]
        case ReadTime():
            return ["t", int(value), encode_author(rt, value.author)]
        case PageTime():
            held = _encode(rt, list(value.run(rt, snapshot_privileges, rt)))
            return ["p", value.micros, held, encode_author(rt, value.context)]
        case list() | tuple():
            return ["[", *(_encode(rt, item) for item in value)]
        case dict():
            return [
                "{",
                {replace_surrogates(key): _encode(rt, item) for key, item in value.items()},
            ]
        case Id():
            is_known = rt.view.feature_level() >= IDS_FEATURE_LEVEL
            return ["i", value.value] if is_known else str(value.value)
        case Doc():
            at = _encode(rt, value.at)
            author = encode_author(rt, value.author)
            stored_id = [] if value.stored_as is None else [value.stored_as.id]
            return ["d", value.coll, value.id, value.name, at, value.cause, author, *stored_id]
        case Module():
            return ["m", value.name]
        case Collection():
            return ["c", value.id, value.name]
        case Cursor():
            return ["k", value.text]
        case EventSource():
            return ["e", _encode(rt, value.source), [list(path) for path in value.fields]]
        case UserFunction():
            return ["u", value.definition.name, encode_author(rt, value.author)]
        case BoundMethod():
            return [
                "b",
                _encode(rt, value.this),
                value.method.name,
                encode_author(rt, value.author),
            ]
        case Bound():
            return ["r", list(value.values), value.id, value.exclusive]
        case Lambda():
            return _encode_lambda(rt, value)
        case SetValue():
            fields = [_encode(rt, getattr(value, name)) for name in _encoded_fields(type(value))]
            author = encode_author(rt, getattr(value, "author", None))
            return ["s", value.tag, *fields, _index_id(rt, value), author]
    raise AssertionError(f"{kind.__name__} cannot be in a cursor")


def _index_id(rt: Runtime, source: SetValue) -> int | None:
    """Return the ID of a set's index, to detect a different index that has taken over its name."""
    index = source.definition(rt) if isinstance(source, IndexSet | SearchSet) else None
    return None if index is None or index.status is IndexStatus.FAILED else index.id


def _encoded_fields(set_type: type) -> tuple[str, ...]:
    declared = set_type.__dataclass_fields__  # type: ignore[attr-defined]
    return tuple(name for name, field in declared.items() if field.compare)


def _encode_lambda(rt: Runtime, value: Lambda) -> Any:
    captured = [_encode(rt, item) for item in value.captured]
    text = value.code.text()
    rt.charge(len(text) // CODE_CHARS_PER_STEP)
    return ["f", text, list(value.code.captures), captured, encode_author(rt, value.author)]


class _Decoder:
    """Converts the encoded values of one cursor to run-time values."""

    def __init__(self, rt: Runtime, authors: CursorAuthors, *, is_page: bool) -> None:
        self._rt = rt
        self._is_page = is_page  # An event source outlives the snapshot of any page.
        self._author = authors.decode
        self._is_own = authors.is_own
        self._times: dict[bytes, PageTime | None] = {}  # by their encoding
        self.code = TokenCode([], set())
        self._has_mapped = False  # whether the next function can get something else than documents

    def privileges(self, held: Any) -> Privileges | None:
        """Return the privileges that the caller had, or None if another caller issued the token."""
        roles, token_id, payload = self.decode(held)
        return Privileges(tuple(roles), token_id, payload) if self._is_own else None

    def decode(self, value: Any) -> Any:
        if type(value) is not list:
            return value
        self._rt.charge(1)
        match value:
            case ["L", number]:
                return Long(number)
            case ["i", number]:
                return Id(number)
            case ["[", *items]:
                return [self.decode(item) for item in items]
            case ["{", fields]:
                return {key: self.decode(item) for key, item in fields.items()}
            case ["m", name] if name in MODULES or name in _NESTED_MODULES:
                return MODULES.get(name) or _NESTED_MODULES[name]
            case ["c", coll, name]:
                return Collection(coll, name)
            case ["k", text]:
                return Cursor(text)
            case ["e", source, fields]:
                return EventSource(self.decode(source), tuple(tuple(path) for path in fields))
            case ["r", values, doc_id, exclusive]:
                return Bound(tuple(values), doc_id, exclusive)
        return self._decode_authored(value)

    def _decode_authored(self, value: list[Any]) -> Any:
        match value:
            case ["t", micros, author]:
                return ReadTime(micros, self._author(author))
            case ["p", micros, held, author]:
                if (key := encode_value(value)) not in self._times and self._is_page:
                    arguments = self._rt, micros, self.privileges(held)
                    self._times[key] = self._rt.run_as(self._author(author), page_time, *arguments)
                return self._times.get(key)
            case ["d", coll, doc_id, name, at, cause, author, *stored_id]:
                self.code.collections.add(coll)
                context = None if author is None else self._author(author)
                doc = Doc(coll, doc_id, self.decode(at), name=name, cause=cause, author=context)
                doc.stored_as = Ref(coll, stored_id[0]) if stored_id else None
                return doc
            case ["u", name, author]:
                return self._function(name, self._author(author))
            case ["b", this, name, author]:
                return self._method(self.decode(this), name, author)
            case ["f", text, captures, captured, author]:
                code = self._rt.compiler.closure(text, tuple(captures), "*decoded_set*")
                has_mapped, self._has_mapped = self._has_mapped, True  # for captured functions
                values = [self.decode(item) for item in captured]
                self._has_mapped = has_mapped
                named = dict(zip(captures, values, strict=True))
                self.code.functions.append(TokenFunction(text, named, not has_mapped))
                return Lambda(specialized(self._rt, code, values), values, self._author(author))
            case ["s", tag, *fields, index, author]:
                source = self._set(tag, fields, author)
                if isinstance(source, IndexSet | SearchSet) and (
                    index is None or _index_id(self._rt, source) != index
                ):
                    change = "has failed, or was removed or replaced"
                    raise OutdatedCursor(f"The index `{source.index}` {change}.")
                return source
        raise invalid_cursor()

    def _function(self, name: str, author: Context) -> UserFunction:
        for definition in self._rt.schema.functions.values():
            if definition.name == name:
                return UserFunction(definition, name, author)
        raise invalid_cursor()

    def _method(self, this: Any, name: str, author: Any) -> Any:
        method: Any = GLOBALS.get(name) if author is None else find_method(this, name)
        if method is None and isinstance(this, Collection):
            method = index_method(self._rt, this.id, name)
        if method is None:
            raise invalid_cursor()
        return method if author is None else BoundMethod(this, method, self._author(author))

    def _set(self, tag: str, fields: list[Any], author: Any) -> SetValue:
        set_type = SearchSet if tag == SearchSet.tag else SETS.get(tag)
        if set_type is SearchSet and len(fields) == len(_encoded_fields(SearchSet)) - 1:
            fields = [*fields, False]
        if set_type is None or len(fields) != len(_encoded_fields(set_type)):
            raise invalid_cursor()  # A later version has issued it.
        decoded = [self.decode(item) for item in fields]
        self._has_mapped |= tag in ("map", "flatMap", "groupBy")
        if tag == "order":
            decoded[1] = tuple((function, descending) for function, descending in decoded[1])
        if tag == "groupBy":
            decoded[2] = tuple(map(tuple, decoded[2]))
        if set_type in (AllSet, IndexSet, SearchSet):
            self.code.collections.add(decoded[0])
            decoded.append(self._author(author))
        source = set_type(*decoded)
        if isinstance(source, IndexSet):
            source = replace(source, terms=tuple(source.terms))
        return unpinned(source) if set_type is PinnedSet and decoded[1] is None else source


def freeze_order(rt: Runtime, source: SetValue) -> SetValue:
    """Return an equivalent set in which the sorted and reversed parts are read into arrays.

    Their positions are offsets, which would point to other elements if the next page were sorted
    again at a later snapshot. A sorted set of more than 16,000 elements stays as it is, and resumes
    after the sort keys in its position, as an index does. A set without such parts is returned.
    """
    if isinstance(source, PinnedSet):
        return source
    if isinstance(source, OrderSet):
        items = [item for item, _ in head(source, ELEMENTS_MAX + 1).elements(rt, None)]
        return ArraySet(items, source.size) if len(items) <= ELEMENTS_MAX else source
    if isinstance(source, DistinctSet | GroupSet | ReverseSet):
        return ArraySet(read_all(rt, source), source.size)
    rt.charge(1)
    parts = parts_of(source)
    if isinstance(source, TakeSet):
        parts["source"] = head(source.source, source.limit)
    frozen = {name: freeze_order(rt, part) for name, part in parts.items()}
    if all(part is getattr(source, name) for name, part in frozen.items()):
        return source
    return replace(source, **frozen)  # type: ignore[type-var]
