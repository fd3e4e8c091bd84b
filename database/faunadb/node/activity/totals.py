"""Bounded totals for each query shape, like those of PostgreSQL's `pg_stat_statements`.

The member that received a query counts the call, and a member that evaluates it counts that work.
The sum over all members therefore has a forwarded write once, and every attempt to evaluate it.

Invariants: no value of a query is kept. Even a refused request needs its shape, so the CPU time for
finding new shapes is limited for each top-level database.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable
from copy import copy
from hashlib import blake2b
from itertools import chain, zip_longest

import msgspec

from faunadb.failures import FAILURES, Boundary
from faunadb.fql.typecheck.arguments import mask_literals
from faunadb.fql.wire.query_shape import TRUNCATED, query_name, query_text, template_of, text_shape
from faunadb.model.schema import ROOT
from faunadb.node.activity.models import Shape
from faunadb.node.requests import Query
from faunadb.node.tenants.tenant import databases_of

SHAPES_MAX = 5000  # before an eviction
SHAPES_KEPT = 4500  # after an eviction
ALIASES_MAX = 4 * SHAPES_MAX
LOOKUP_CPU_S_MAX = 0.02
LOOKUP_WINDOW_S = 0.2
OTHER = "(other)"  # the shape of the queries beyond that limit
LARGE_KEYS = 200  # a shape that has read this many keys at once gets its plan sampled
SAMPLE_INTERVAL_S = 10.0
SPARE_SAMPLES = 2  # in a burst, because an evaluation can run out of time before it has a plan

Scope = tuple[int, ...]  # database numbers from the top down; empty for the root database
_Alias = tuple[Scope, int]  # has only the hash of a template or a text, which can contain literals


class ShapeEntry(msgspec.Struct, eq=False, gc=False):
    """A shape with what this member has learned about it. Admission puts it into each `Call`."""

    shape: Shape
    scope: Scope
    is_complete: bool  # `shape.query` is neither truncated nor `OTHER`
    is_read_only: bool = False  # a prediction, which each evaluation checks
    no_login_version: int = -1  # the schema version in which it lacks the words of a login
    offload_from_s: float = 0.0  # Until then, this member leaves all its work to the leader.
    offload_debt: int = 0  # see `state/write_offload.py`
    is_large: bool = False
    next_sample_s: float = 0.0

    def is_within(self, scope: Scope) -> bool:
        return self.scope[: len(scope)] == scope


class ShapeTotals:
    """The totals of one member. With the default clocks, it measures no time and takes no samples.

    `in_use` returns the entries of the queries in progress, which are evicted last.
    """

    def __init__(
        self, now_s: Callable[[], float] = float, cpu_time_s: Callable[[], float] = float
    ) -> None:
        self._now_s = now_s
        self._cpu_time_s = cpu_time_s
        self._entries: dict[tuple[Scope, str, str], ShapeEntry] = {}
        self._aliases: dict[_Alias, ShapeEntry] = {}
        self._lookup_s = defaultdict[Scope, float](float)
        self._window_end_s = 0.0
        self.in_use: Callable[[], set[ShapeEntry | None]] = set
        self.evictions_total = 0

    def find(self, query: Query) -> ShapeEntry:
        """Return the entry for the shape and the database of `query`."""
        try:
            template = query.kind.label or template_of(query.kind.body)
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.QUERY, error)
            template = None
        try:
            return self._aliases[query.tenant.path[:-1], hash(template)]
        except KeyError:
            return self._look_up(query, template)

    def add_evaluation(self, entry: ShapeEntry, cpu_s: float, keys: int) -> bool:
        """Add an evaluation on the event loop, even a failed one. Return whether to sample it."""
        entry.shape.evaluations += 1
        entry.shape.cpu_s += cpu_s
        entry.shape.keys += keys
        if keys >= LARGE_KEYS:
            entry.is_large = True
        if not entry.is_large or self._now_s() <= entry.next_sample_s:
            return False
        due_s = max(entry.next_sample_s, self._now_s() - SPARE_SAMPLES * SAMPLE_INTERVAL_S)
        entry.next_sample_s = due_s + SAMPLE_INTERVAL_S
        return True

    def begin_job(self, query: Query) -> None:
        """Count an evaluation in a worker, which may exit before its cost is known."""
        self.find(query).shape.evaluations += 1

    def add_job(self, query: Query, cpu_s: float, keys: int) -> None:
        """Add the cost of an evaluation in a worker."""
        entry = self.find(query)
        entry.is_large = True
        entry.shape.cpu_s += cpu_s
        entry.shape.keys += keys

    def snapshot(self, scope: Scope) -> dict[ShapeEntry, Shape]:
        """Return copies of the totals of a database and of its descendants."""
        return {each: copy(each.shape) for each in self._entries.values() if each.is_within(scope)}

    def since(self, scope: Scope, earlier: dict[ShapeEntry, Shape]) -> list[Shape]:
        """Return the increase since the snapshot `earlier`, for the shapes that have one."""
        current = self.snapshot(scope)
        for entry in current.keys() & earlier.keys():
            current[entry].add(earlier[entry], -1)
        return [shape for shape in current.values() if shape.has_activity]

    def _look_up(self, query: Query, template: Hashable) -> ShapeEntry:
        scope = () if query.tenant.database == ROOT else databases_of(query.tenant.path)
        if (now_s := self._now_s()) >= self._window_end_s:
            self._window_end_s = now_s + LOOKUP_WINDOW_S
            self._lookup_s.clear()
        may_learn = self._lookup_s[scope[:1]] < LOOKUP_CPU_S_MAX
        if not may_learn and template is None:
            return self._entry(scope, OTHER)
        began_s = self._cpu_time_s()
        kind = query.kind
        if may_learn and len(self._aliases) >= ALIASES_MAX:
            self._aliases.clear()
        try:
            if kind.label:
                entry = self._entry(scope, kind.label)
            else:
                entry = self._by_text(scope, kind.body, may_learn=may_learn)
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.QUERY, error)
            entry = self._entry(scope, OTHER)
        if may_learn and template is not None:
            self._aliases[query.tenant.path[:-1], hash(template)] = entry
        self._lookup_s[scope[:1]] += self._cpu_time_s() - began_s
        return entry

    def _by_text(self, scope: Scope, body: bytes, *, may_learn: bool) -> ShapeEntry:
        """Return the entry of an FQL query. Other literals in a known text need no lexer."""
        text, is_complete = query_text(body)
        alias = scope, hash((mask_literals(text), is_complete))
        if (entry := self._aliases.get(alias)) is None:
            if not may_learn:
                return self._entry(scope, OTHER)
            entry = self._entry(scope, text_shape(text, is_complete=is_complete), query_name(text))
            self._aliases[alias] = entry
        return entry

    def _entry(self, scope: Scope, text: str, name: str = "") -> ShapeEntry:
        """Return the entry of a shape. Another name has its own, so no caller can rename one."""
        if (entry := self._entries.get((scope, text, name))) is None:
            if len(self._entries) >= SHAPES_MAX:
                self._evict()
            database = str(scope[-1] if scope else ROOT)
            identity = f"{database}/{name} {text}" if name else f"{database} {text}"
            digest = blake2b(identity.encode(), digest_size=6).hexdigest()
            shape = Shape(f"s{digest}", database, text, name=name)
            is_complete = text != OTHER and not text.endswith(TRUNCATED)
            entry = ShapeEntry(shape, scope, is_complete)
            self._entries[scope, text, name] = entry
        return entry

    def _evict(self) -> None:
        used = self.in_use()
        entries = sorted(
            self._entries.values(),
            key=lambda each: (each not in used, -max(each.shape.cpu_s, each.shape.total_s)),
        )
        evicted = set(_in_turns(entries, 0)[SHAPES_KEPT:])
        self.evictions_total += len(evicted)
        self._entries = {key: each for key, each in self._entries.items() if each not in evicted}
        self._aliases = {key: each for key, each in self._aliases.items() if each not in evicted}


def _in_turns(entries: list[ShapeEntry], depth: int) -> list[ShapeEntry]:
    """Reorder entries so that a database at `depth` and each of its children take turns.

    The last entries then belong to the tenant that has the most, however many databases it creates.
    """
    groups = defaultdict[Scope, list[ShapeEntry]](list)
    for entry in entries:
        groups[entry.scope[depth : depth + 1]].append(entry)
    turns = [_in_turns(group, depth + 1) if child else group for child, group in groups.items()]
    return list(filter(None, chain.from_iterable(zip_longest(*turns))))
