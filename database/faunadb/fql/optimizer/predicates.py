"""The work that the role predicates of one query share: their reads and their decisions.

A predicate reads each document and each lookup once, until the query writes to that collection.

A read predicate runs on a stand-in for the document, which records the fields that are used. Its
result then holds for every document with the same values in those fields, until the query writes.
If the terms of a lookup supply all these fields, the result holds for the whole lookup. A predicate
that needs more than such fields, for example the ID, runs once for each stored version.

Invariants: the cache belongs to one `Runtime` and one view, and so to one caller and one read time.
The read set of that view has everything that the cache holds. See safety rule 31 in
`docs/internals/safety.md`.
"""

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NoReturn

from faunadb.cache import code_bytes, memoized
from faunadb.fql.executor.batches.documents import Documents
from faunadb.fql.executor.member_access import global_value
from faunadb.fql.executor.scans import IndexScan, is_stored_field
from faunadb.fql.executor.search import SearchSet
from faunadb.fql.executor.sets import AllSet, Elements, IndexSet, read_time
from faunadb.fql.planner.constraints import member_key
from faunadb.fql.runtime.authorization import is_granted, predicate_holds
from faunadb.fql.runtime.context import SERVER_ROLES
from faunadb.fql.runtime.documents import from_stored
from faunadb.fql.runtime.interfaces import Decide, SharedPredicateWork
from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import Doc, LambdaCode, UserFunction
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.parameter_uses import ParameterUses, parameter_uses
from faunadb.fql.syntax.parser import parse_lambda
from faunadb.model.schema import USER_COLLECTION_MIN, Document, IndexDefinition
from faunadb.model.values import Date, Ref, Uuid, Value

# The cache is emptied when it has this many entries, or the query has read this much more data.
ENTRIES_MAX = 20_000
READ_BYTES_MAX = 4 * 1024 * 1024
KEY_CHARS_MAX = 256
# A time is not among them, because an index also holds a pending `TransactionTime` as one.
_KEY_TYPES = frozenset({type(None), bool, int, float, str, Date, Ref, Uuid})
_UNKNOWN = sentinel("_UNKNOWN")  # A field with any value.
_UNEQUAL = sentinel("_UNEQUAL")  # A field that equals nothing.


class _Undecided(Exception):
    """A predicate needs more of a document than its stand-in has."""


@dataclass(slots=True)
class _Branch:
    """A node of a decision tree. For each value of a field, it has another node or a result."""

    name: str
    outcomes: dict[Hashable, Any] = field(default_factory=dict)


@dataclass(slots=True)
class _Prefix:
    """The first documents of a set and their positions."""

    elements: list[tuple[Doc, Any]] = field(default_factory=list)
    is_whole: bool = False


class _StandIn:
    """A `Scan` that serves the fields of a predicate's argument, and allows no other read of it."""

    at = None

    def __init__(self, value_of: Callable[[str], Any]) -> None:
        self._value_of = value_of
        self.used: dict[str, Hashable] = {}  # The key of each field, in the order of their use.

    @property
    def epoch(self) -> NoReturn:
        raise _Undecided

    def load(self, rt: Runtime, doc: Doc) -> NoReturn:  # noqa: ARG002 - part of `Scan`
        raise _Undecided

    def is_current(self, rt: Runtime) -> bool:
        return rt.at is None and rt.context.role in SERVER_ROLES

    def field(self, rt: Runtime, doc: Doc, name: str) -> Any:
        if not self.is_current(rt) or not is_stored_field(rt, doc.coll, name):
            raise _Undecided
        value = self._value_of(name)
        if self.used.setdefault(name, _key_of(value)) is _UNKNOWN:
            raise _Undecided
        return object() if value is _UNEQUAL else from_stored(value, rt, doc.at)


class PredicateCache(SharedPredicateWork):
    """The value of `Runtime.predicates`. It keeps no iterator and no reference to the runtime."""

    __slots__ = ("_bytes_end", "_entries", "_size", "_view")

    def __init__(self) -> None:
        self._entries: dict[Hashable, Any] = {}
        self._view: object = None
        self._size = self._bytes_end = 0

    def _current(self, rt: Runtime) -> dict[Hashable, Any]:
        view = rt.view
        if view is not self._view or self._size > ENTRIES_MAX or view.bytes_read > self._bytes_end:
            self._entries = {}
            self._view = view
            self._size, self._bytes_end = 0, view.bytes_read + READ_BYTES_MAX
        return self._entries

    def _once[T](self, rt: Runtime, key: Hashable, compute: Callable[..., T], *args: Any) -> T:
        entries = self._current(rt)
        if key not in entries:
            entries[key] = compute(*args)
            self._size += 1
        found: T = entries[key]
        return found

    # ------------------------------------------------------------ reads

    def read[T](self, rt: Runtime, coll: int, key: Hashable, read: Callable[[], T]) -> T:
        """Return the result of `read`, which depends only on `key` and the documents of `coll`."""
        if coll < USER_COLLECTION_MIN or rt.redefined:
            return read()
        epoch = rt.epoch if ("documents", coll) in rt.changed else None
        return self._once(rt, (coll, epoch, key), read)

    def count(self, rt: Runtime, source: IndexSet, count: Callable[[], int]) -> int:
        """Return the result of `count`, which is the size of `source`."""
        key = _set_key(rt, source)
        return count() if key is None else self.read(rt, source.coll, ("count", key), count)

    def elements(
        self,
        rt: Runtime,
        source: AllSet | IndexSet,
        read: Callable[[Runtime, Any], Elements],
        after: Any,
        plan: Hashable = None,
    ) -> Elements:
        """Yield the results of `read`: the documents of `source`, or those that `plan` finds."""
        if (key := _set_key(rt, source)) is None:
            yield from read(rt, after)
            return
        known = self.read(rt, source.coll, (key, plan, repr(after)), _Prefix)
        entries = self._entries
        reader = rt.context_for(source.author)
        count = 0
        scan = None
        if known.elements and isinstance(source, IndexSet) and (index := source.definition(rt)):
            scan = IndexScan(rt, reader, source.coll, None, index, source.terms)
        for doc, after in known.elements:  # noqa: PLR1704 - the read resumes there
            rt.charge(1)
            count += 1
            if doc.version is None and scan is not None:
                # The entry may cover the fields that are used. If not, the copy keeps its version.
                copy = Doc(doc.coll, doc.id, author=reader, scan=scan, values=doc.values)
                known.elements[count - 1] = copy, after
                yield copy, after
                continue
            if doc.version is None or doc.version_at is not None:
                doc.version = rt.view.get(doc.coll, doc.id)
                doc.version_at = None
                rt.charge_bytes_read()
            yield Doc(doc.coll, doc.id, author=reader, version=doc.version, epoch=rt.epoch), after
        if not known.is_whole:
            for element in read(rt, after):
                # A nested read of the same set can be ahead of this one.
                if count == len(known.elements) and self._current(rt) is entries:
                    known.elements.append(element)
                    self._size += 1
                    count += 1
                else:
                    count = -1
                yield element
            known.is_whole |= count == len(known.elements)

    # ------------------------------------------------------------ decisions

    def allows(self, rt: Runtime, code: LambdaCode, doc: Doc, version: Document) -> bool:
        """Return whether a read predicate accepts `doc`, the `predicate_document` of `version`."""
        if doc.coll < USER_COLLECTION_MIN or rt.effect_limit < READ or rt.computing:
            return predicate_holds(rt, code, (doc,))
        result = self.decide(rt, code, doc.coll, doc.at, version.data.get)
        if result is not None:
            return result
        entries = self._current(rt)
        key = _circumstances(rt, code, doc.coll, doc.at), doc.id, version.ts
        if (result := entries.get(key)) is None:
            before = rt.unique_values
            result = predicate_holds(rt, code, (doc,))
            if version.ts is not None and rt.unique_values == before:
                entries[key] = result
                self._size += 1
        return result

    def allows_each(self, rt: Runtime, documents: Documents, decide: Decide) -> list[bool] | None:
        """Return the result of `decide` for each document, or None unless a few cover them all."""
        columns: dict[str, Any] = {}

        def value_of(place: int, name: str) -> Any:
            if name not in columns:
                columns[name] = documents.stored(rt, name)
            return _UNKNOWN if columns[name] is None else columns[name][place]

        if (first := decide(partial(value_of, 0))) is None or None in columns.values():
            return None
        if not columns:
            return [first] * documents.size
        count = len(columns)
        keys = list(zip(*[map(_key_of, column) for column in columns.values()], strict=True))
        places = dict(zip(keys, range(documents.size), strict=True))
        results: dict[Any, Any] = {key: decide(partial(value_of, at)) for key, at in places.items()}
        if len(columns) > count or None in results.values():
            return None
        return list(map(results.__getitem__, keys))

    def decide(
        self,
        rt: Runtime,
        code: LambdaCode,
        coll: int,
        at: int | None,
        value_of: Callable[[str], Any],
    ) -> bool | None:
        """Return whether a read predicate accepts the versions at `at` that have certain fields.

        `value_of` returns a stored field. None means that the fields do not determine the result.
        """
        rt.charge(1)
        outcomes = self._current(rt)
        tested = []
        key = _circumstances(rt, code, coll, at)
        while type(found := outcomes.get(key, _UNKNOWN)) is _Branch:
            tested.append(found.name)
            outcomes = found.outcomes
            key = _key_of(value_of(found.name))
        result: bool | None = found
        if found is _UNKNOWN:
            stand_in: Any = _StandIn(value_of)
            argument = Doc(coll, 0, at, scan=stand_in)
            try:
                result = self._evaluate(rt, code, argument)
            finally:
                argument.scan = None  # The runtime may keep the argument (safety rule 42).
            for name, value in stand_in.used.items():
                if name not in tested:
                    branch = outcomes[key] = _Branch(name)
                    outcomes = branch.outcomes
                    key = value
            outcomes[key] = result
            self._size += 1 + len(stand_in.used)
        return result

    def _evaluate(self, rt: Runtime, code: LambdaCode, argument: Doc) -> bool | None:
        if self._once(rt, code, _document_uses, rt, code) is None:
            return None
        before = rt.unique_values
        try:
            result = predicate_holds(rt, code, (argument,))
        except _Undecided:
            return None
        return result if rt.unique_values == before else None

    def proves(
        self,
        rt: Runtime,
        source: AllSet | IndexSet | SearchSet,
        index: IndexDefinition,
        terms: Sequence[Value],
        used: list[int] | None = None,
    ) -> bool:
        """Return whether the reader of `source` may read any document with these first `terms`.

        `used` collects the positions of the terms on which the results depend.
        """

        def fields(code: LambdaCode) -> Callable[[str], Any] | None:
            key = code, index.id, len(terms)
            if (places := self._once(rt, key, self._places, rt, code, index, terms)) is None:
                return None
            return partial(_shared_value, places, (*terms, _UNEQUAL), used)

        reader = rt.context_for(source.author)
        return is_granted(rt, reader, source.coll, read_time(rt, source.at), fields)

    def _places(
        self, rt: Runtime, code: LambdaCode, index: IndexDefinition, terms: Sequence[Value]
    ) -> dict[Any, int] | None:
        """Return the position of each field among `terms`, or -1 if the predicate can do without.

        Returns None if the predicate uses more of its document than fields.
        """
        if (uses := self._once(rt, code, _document_uses, rt, code)) is None:
            return None
        places: dict[Any, int] = dict.fromkeys(uses.optional_fields, -1)
        for number, path in enumerate(index.terms[: len(terms)]):
            if len(path.parts) == 1 and not path.mva:
                places[path.parts[0]] = number
        return places


def _shared_value(places: dict[Any, int], values: Sequence[Any], used: Any, name: str) -> Any:
    """Return a field of all documents of a lookup, or `_UNKNOWN`. See `proves` for `used`."""
    if (place := places.get(name)) is None:
        return _UNKNOWN
    if used is not None and place >= 0 and place not in used:
        used.append(place)
    return values[place]


def _circumstances(rt: Runtime, code: LambdaCode, coll: int, at: int | None) -> Hashable:
    """Return everything besides the document on which the result of a read predicate depends."""
    past = rt.past and rt.past.runtime
    return code, coll, at, past, rt.epoch, rt.depth


def _key_of(value: Any) -> Hashable:
    """Return a key that only identical stored values share, or `_UNKNOWN`."""
    kind = type(value)
    if kind not in _KEY_TYPES or (kind is str and len(value) > KEY_CHARS_MAX):
        return _UNEQUAL if value is _UNEQUAL else _UNKNOWN
    return member_key(value)


def _set_key(rt: Runtime, source: AllSet | IndexSet) -> Hashable | None:
    """Return the key of an unrestricted read of the present, or None for any other read."""
    if read_time(rt, source.at) is not None or rt.effect_limit < READ:
        return None
    if source.coll < USER_COLLECTION_MIN or rt.context_for(source.author).role not in SERVER_ROLES:
        return None
    if isinstance(source, AllSet):
        return source.lower, source.upper, source.backward
    index = source.definition(rt)
    terms = tuple(map(_key_of, source.terms))
    bounds = repr((source.lower, source.upper))  # Unlike `==`, it distinguishes 1 from true.
    if index is None or _UNKNOWN in terms or len(bounds) > KEY_CHARS_MAX:
        return None
    return index.id, terms, bounds, source.backward


def _document_uses(rt: Runtime, code: LambdaCode) -> ParameterUses | None:
    """Return how a predicate uses its document, or None unless it only accesses fields.

    It may pass the document to functions that do the same, and that keep its privileges.
    """
    pending = [(code.text(), 0)]
    found = dict[tuple[str, int], ParameterUses]()
    while pending:
        rt.charge(1)
        if (parameter := pending.pop()) in found:
            continue
        rt.compiler.check(parameter[0])
        if (uses := _stored_uses(rt.schema.scope, *parameter)[0]) is None:
            return None
        found[parameter] = uses
        for name, position in sorted(uses.calls):
            if (text := helper_text(rt, name)) is None:
                return None
            pending.append((text, position))
    return found[code.text(), 0]


def helper_text(rt: Runtime, name: str) -> str | None:
    """Return the body of the function `name`, or None unless it has a predicate's privileges."""
    if type(function := global_value(rt, name)) is not UserFunction:
        return None
    found = function.definition
    return found.body if found.written_by != "user" and found.role in (None, "server") else None


def syntax_of(rt: Runtime, text: str) -> nodes.Lambda | nodes.ShortLambda:
    """Return the syntax tree of a stored function."""
    rt.compiler.check(text)
    return _parsed(rt.schema.scope, text)


@memoized(lambda _database, text: code_bytes(text))
def _parsed(_database: int, text: str) -> nodes.Lambda | nodes.ShortLambda:
    return parse_lambda(text)


@memoized(lambda _database, text, _position: code_bytes(text))
def _stored_uses(database: int, text: str, position: int) -> tuple[ParameterUses | None]:
    """Return `parameter_uses` in a tuple, because None itself would not be cached."""
    function = _parsed(database, text)
    return (parameter_uses(function, [*walk_nodes(function)], position),)
