"""The routes of subscriptions, and the use of indexes to find the changes that matter to a feed.

A `Route` is the form of `fql.planner.routing` clauses that the event loop can match against a
written version with a few hash lookups. It only selects changes. Each one is still evaluated.

A feed has no subscription. It finds the documents that have satisfied one clause at any time in
the history of an index, and then reads the history of only those documents.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, Literal, NamedTuple

import msgspec

from faunadb.fql.optimizer.routing import Alternative, Clause
from faunadb.fql.planner.constraints import ID, Missing
from faunadb.fql.runtime.comparison import as_id
from faunadb.fql.runtime.context import Context
from faunadb.model.schema import (
    SPECIAL_FIELDS,
    USER_COLLECTION_MIN,
    CollectionDefinition,
    Document,
    IndexDefinition,
    TermPattern,
)
from faunadb.model.values import Date, Long, Ref, Uuid, Value
from faunadb.store.history.changes import KeyRange, terms_key_range
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import Reader
from faunadb.store.writes.effects import ReadSet
from faunadb.text import shortened

RETRY_US = 1_000_000
CLAUSES_MAX = 4
CLAUSE_KEYS_MAX = 1024
DEPENDENCIES_MAX = 1024
CHECKED_VERSIONS_MAX = 2048  # Those that `next_write_us` looks at.
_KEY_CHARACTERS_MAX = 48
# The keys of a version in which a query meets null, or a value of another type, on the way.
_ABSENT = "absent"
_IRREGULAR = "irregular"
_ROUTED_TERMS = frozenset({str, int, Long, float, bool, Ref, Date, Uuid})


class Probe(msgspec.Struct, frozen=True, array_like=True, cache_hash=True):
    """A field by whose value, elements or referenced ID subscriptions are found."""

    names: tuple[str | int, ...]
    kind: Literal["value", "elements", "id"]

    def keys_in(self, document: Document) -> set[str]:
        """Return the keys that a version has for this field."""
        value: Any = {"id": document.id} if self.names == ID.parts else document.data
        for name in self.names:
            if type(value) is not dict:
                return {_ABSENT if value is None else _IRREGULAR}
            value = value.get(name)
        if self.kind == "value":
            return {_key(value)}
        if self.kind == "elements" and type(value) is list:
            return set(map(_key, value))
        if self.kind == "id" and type(value) is Ref and value.coll >= USER_COLLECTION_MIN:
            return {_key(value)}
        return {_ABSENT if value is None else _IRREGULAR}


KeyClause = tuple[tuple[Probe, frozenset[str]], ...]  # A version must have one of these keys.


class Route(msgspec.Struct, frozen=True):
    """The changes of the collection `coll` that can matter to one subscriber after `ts`.

    Such a change has an old or a new version that satisfies all `clauses`. That holds for each
    transaction before `valid_before`, and before the first one that writes a key in `reads`.
    Times are in microseconds.
    """

    scope: int
    coll: int
    ts: int
    clauses: tuple[KeyClause, ...] = ()
    reads: ReadSet = ReadSet()
    valid_before: int | None = None

    def open(self) -> Route:
        """Return a route that admits every change and soon ends, so that it is planned again."""
        return Route(self.scope, self.coll, self.ts, valid_before=self.ts + RETRY_US)

    @property
    def size(self) -> int:
        """The number of its keys and dependencies."""
        count = sum(len(found) for clause in self.clauses for _, found in clause)
        return count + len(self.reads.points) + len(self.reads.ranges)


class Plan(NamedTuple):
    """Clauses, and the `reads` and the expiry on which they depend."""

    clauses: list[Clause]
    reads: ReadSet
    valid_before: int | None


def key_clauses(clauses: Sequence[Clause]) -> tuple[KeyClause, ...]:
    """Return the first clauses that are small enough, with keys in place of their values."""
    converted = (tuple(map(_keys_of, clause)) for clause in clauses)
    small = [one for one in converted if sum(len(found) for _, found in one) <= CLAUSE_KEYS_MAX]
    return tuple(small[:CLAUSES_MAX])


def term_clauses(
    coll: CollectionDefinition, index: IndexDefinition, terms: Sequence[Value]
) -> Iterator[KeyClause]:
    """Yield clauses that hold for each version with an entry under `terms`."""
    for path, term in zip(index.terms, terms, strict=True):
        name = path.parts[0]
        is_stored = name not in SPECIAL_FIELDS and name not in coll.computed_field_names
        if is_stored and type(term) in _ROUTED_TERMS:
            probe = Probe(path.parts, "elements" if path.mva else "value")
            is_plain = len(path.parts) == 1 and not path.mva
            others = () if is_plain else (_key([]), _IRREGULAR)  # An index looks into arrays.
            yield ((probe, frozenset({_key(term), *others})),)


def _keys_of(alternative: Alternative) -> tuple[Probe, frozenset[str]]:
    one = alternative.values
    members = alternative.values.members.values()
    probe = Probe(
        one.path.parts, "id" if alternative.compares_id else "elements" if one.path.mva else "value"
    )
    found = {*map(_key, members)}
    found |= {_key(p.id) for p in one.patterns if type(p) is TermPattern and p.kind != "object"}
    if alternative.compares_id or one.path.can_be_irregular:
        found.add(_IRREGULAR)
        if not alternative.is_role or None in members:  # A `where` fails, and `?.` gives null.
            found.add(_ABSENT)
    return probe, frozenset(found)


def _key(value: Any) -> str:
    """Return a key that equal values share. A number, an ID and a reference to it share one."""
    kind = type(value)
    if kind is Ref:
        return str(value.id)
    if kind is str and (number := as_id(value)) is not None:
        return str(number)
    if (kind is float and value.is_integer()) or (isinstance(value, int) and kind is not bool):
        value = int(value)
    return "container" if kind in (list, dict) else shortened(ascii(value), _KEY_CHARACTERS_MAX)


def next_write_us(
    reader: Reader, reads: ReadSet, after_us: int, charge: Callable[[int], None] = lambda _: None
) -> int | None:
    """Return a time after `after_us` before which `reads` stay unchanged, or None for ever."""
    suffix = keys.suffix(after_us)
    times = []
    spans = [*((prefix, prefix + suffix) for prefix in reads.points), *reads.ranges]
    charge(len(spans))
    for start, end in spans:
        for key, _ in reader.scan(start, end):
            charge(1)
            times.append(keys.key_ts(key))
            if len(times) > CHECKED_VERSIONS_MAX:
                return after_us + 1
    return min((ts for ts in times if ts > after_us), default=None)


def earliest(*times: int | None) -> int | None:
    """Return the lowest of the times that are not None, if there is one."""
    return min((time for time in times if time is not None), default=None)


def jwt_expiry_us(context: Context) -> int | None:
    """Return the time at which the caller's JWT expires, or None if it does not."""
    expiry_s = (context.payload or {}).get("exp")
    is_valid = isinstance(expiry_s, int | float) and 0 <= expiry_s < 2**40
    return int(expiry_s * 1_000_000) if expiry_s is not None and is_valid else None


def index_ranges(
    scope: int, coll: CollectionDefinition, clauses: Sequence[Clause], since_us: int
) -> list[KeyRange] | None:
    """Return ranges with an entry for each version since `since_us` that satisfies `clauses`.

    Return None if the collection has no indexes for any of the clauses.
    """
    by_path = {
        index.terms[0]: index.id
        for index in coll.indexes
        if index.terms and not index.text and index.is_complete_at(since_us)
        # An empty array in another path would leave a document without entries.
        if not any(path.mva for path in index.paths[1:])
    }
    for clause in clauses:
        if all(one.values.path in by_path and _is_indexed(one) for one in clause):
            return [
                terms_key_range(keys.terms_prefix(scope, by_path[one.path], [term]))
                for one, _ in clause
                for term in (*one.members.values(), *one.patterns)
                if not isinstance(term, Missing)
            ]
    return None


def _is_indexed(alternative: Alternative) -> bool:
    """Return whether no version with an irregular or null field satisfies `alternative`."""
    path = alternative.values.path
    members = alternative.values.members.values()
    if len(path.parts) > 1 or path == ID or None in members:
        return False
    if path.mva and str in map(type, members):  # A string also includes its substrings.
        return False
    return alternative.is_role or not (path.mva or alternative.compares_id)
