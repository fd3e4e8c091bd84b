"""A single leader without Raft, for evaluating, appending and applying transactions in tests."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, cast

import msgspec

from faunadb.fql.compile import compiler_of
from faunadb.fql.executor.computed_index import IndexFieldEvaluator
from faunadb.model.codec import Payload, RequestId, Transaction, encode_payload
from faunadb.model.schema import (
    CollectionDefinition,
    Document,
    IndexDefinition,
    IndexStatus,
    IndexValue,
    Path,
    Schema,
    SystemCollection,
)
from faunadb.model.values import Fields, Time, Value
from faunadb.state_machine import DATA, Outcome, StateHash, StateMachine
from faunadb.store.catalog.definitions import free_index_id
from faunadb.store.catalog.index_backfill import StepLimits
from faunadb.store.catalog.index_builds import BuildScanner
from faunadb.store.columns.cache import ColumnCache
from faunadb.store.indexes.entries import Compute
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ids import IdSource
from faunadb.store.keyspace.ports import Reader
from faunadb.store.replicated.overlay import Overlay
from faunadb.store.schema import SchemaCache
from faunadb.store.transaction import QueryView
from faunadb.store.writes.effects import Effects, seal
from faunadb.store.writes.increments import with_totals
from faunadb.store.writes.pending import with_final_entries
from support.store.memory import MemoryKeyValue

LEADER_TERM = 1


@dataclass(frozen=True)
class LogEntry:
    term: int
    index: int
    kind: int
    payload: memoryview


def no_computed_fields(
    coll: CollectionDefinition, name: str, document: Document, now_us: int
) -> Value:
    raise AssertionError(f"{coll.name} has no computed field {name} for {document.id}")


def collection(
    *indexes: tuple[str, Sequence[str], Sequence[str]], unique: Sequence[str] = ()
) -> CollectionDefinition:
    """Return the definition of collection 1024 with the given (name, terms, values) indexes.

    The prefix "-" marks a descending value, and "*" a multi-valued attribute (MVA).
    """
    definitions = [
        IndexDefinition(
            32768 + number,
            name,
            tuple(_path(term) for term in terms),
            tuple(IndexValue(_path(value.lstrip("-")), value[0] == "-") for value in values),
            IndexStatus.COMPLETE,
            queryable=True,
            collation=1,
        )
        for number, (name, terms, values) in enumerate(indexes)
    ]
    if unique:
        definitions.append(
            IndexDefinition(
                33000,
                "",
                tuple(_path(term) for term in unique),
                (),
                IndexStatus.COMPLETE,
                queryable=False,
                collation=1,
                unique=True,
            )
        )
    return CollectionDefinition(1024, "Thing", indexes=tuple(definitions))


Program = Callable[[QueryView], object]


def put_document(
    coll: CollectionDefinition, doc_id: int, data: Fields, ttl: Time | None = None
) -> Program:
    """Return a program that writes one document."""
    return lambda view: view.put(coll, doc_id, data, ttl)


def delete_document(coll: CollectionDefinition, doc_id: int) -> Program:
    """Return a program that deletes one document."""
    return lambda view: view.delete(coll, doc_id)


def _path(text: str) -> Path:
    return Path(tuple(text.lstrip("*").split(".")), mva=text.startswith("*"))


@dataclass
class StoreHarness:
    """A state machine, its log and the overlay of unapplied entries.

    Each new view and each commit advances `now_us` by one microsecond. Tests may also set it.
    """

    kv: MemoryKeyValue = field(default_factory=MemoryKeyValue)
    now_us: int = 2_000_000_000_000_000
    scope: int = 0
    compute: Compute = no_computed_fields
    log: list[LogEntry] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.machine = StateMachine(self.kv)
        self.overlay = Overlay(self.machine.record)
        self.schemas = SchemaCache()
        self.ids = IdSource(7)
        self.columns = ColumnCache(lambda: self.machine.record.last_ts, int, float)

    def view(self, *, scope: int | None = None) -> QueryView:
        """Return a view of the tip at a timestamp later than all previous ones."""
        self.now_us = max(self.now_us, self.overlay.last_ts) + 1
        with self.kv.read() as reader:
            tip = self.overlay.over(reader)
            schema = self.schemas.at(tip, self.scope if scope is None else scope, self.now_us)
            return QueryView(
                tip,
                schema,
                snapshot_ts=self.now_us,
                generate_id=self.ids.generate,
                computer=self.computer,
                schema_of=lambda number: self.schemas.at(tip, number, self.now_us),
            )

    def computer(self, _: Schema) -> Any:
        """Return a `FieldEvaluator` with `compute`, for documents without a `TransactionTime`."""
        return SimpleNamespace(compute=self.compute)

    def run(self, program: Program, *, apply: bool = True) -> Effects:
        """Evaluate a program at the tip, append its writes and, by default, apply them."""
        view = self.view()
        program(view)
        effects = view.effects(self.overlay.last, LEADER_TERM)
        self.commit(effects, apply=apply)
        return effects

    def commit(
        self, effects: Effects, *, request: RequestId | None = None, apply: bool = True
    ) -> int:
        """Append the effects at the next timestamp and return it. By default, also apply them."""
        self.now_us = max(self.now_us, self.overlay.last_ts) + 1
        if effects.pending is not None:
            effects = self._with_final_entries(effects)
        if effects.increments:
            with self.kv.read() as reader:
                effects = with_totals(effects, self.overlay.over(reader), self.now_us)
        writes = seal(effects, self.now_us)
        ceiling, replaces = self.now_us + 1_000_000, effects.replaces
        self.append(Transaction(self.now_us, ceiling, writes, request, replaces=replaces))
        if apply:
            self.apply()
        return self.now_us

    def _with_final_entries(self, effects: Effects) -> Effects:
        with self.kv.read() as reader:
            tip = self.overlay.over(reader)
            schema = self.schemas.at(tip, effects.database, self.now_us)
            evaluator = IndexFieldEvaluator(schema, compiler_of(schema))
            steps = with_final_entries(effects, schema, evaluator, lambda: tip, self.now_us)
            while True:
                try:
                    next(steps)
                except StopIteration as end:
                    return cast("Effects", end.value)

    def append(self, payload: Payload) -> None:
        index = self.overlay.last[1] + 1
        raw = memoryview(encode_payload(payload))
        self.log.append(LogEntry(LEADER_TERM, index, DATA, raw))
        self.overlay.append((LEADER_TERM, index), payload)

    def apply(self, count: int | None = None) -> tuple[Outcome, ...]:
        """Apply up to `count` appended entries (all if None) and prune the overlay."""
        done = self.machine.record.applied[1]
        last = None if count is None else done + count
        outcomes = self.machine.apply(self.log[done:last])
        self.overlay.prune(self.machine.record.applied[1])
        for outcome in outcomes:
            self.columns.applied(getattr(outcome, "transactions", ()))
        return outcomes

    def define(self, doc_id: int, data: Fields) -> CollectionDefinition:
        """Write a collection definition and return its parsed form from the schema."""
        self.run(
            lambda view: view.catalog.put_definition(SystemCollection.COLLECTION, doc_id, data)
        )
        return self.view().schema.collections[doc_id]


def compute_state_hash(reader: Reader) -> bytes:
    """Recompute the state hash from all key-value pairs, to compare it with the stored one."""
    state_hash = StateHash()
    state_hash.add(reader.scan(b"", keys.META))
    state_hash.add(reader.scan(keys.REQUESTS, None))
    return state_hash.digest()


def next_index_id(view: QueryView) -> int:
    """Return the ID that the next index defined through `view` would get."""
    return free_index_id(view._buffer, ())


def next_build_step(root: QueryView, **changes: Any) -> QueryView | None:
    """Run a step of the first pending index build, and return the view that holds its writes.

    `changes` replace fields of the `BuildStep`.
    """
    scanner, reader = BuildScanner(), root._buffer.reader
    for _, step in scanner.next(reader, lambda: False):
        changed = msgspec.structs.replace(step, **changes)
        return root.catalog.advance_index_build(changed, StepLimits(lambda: False))[0]
    return None
