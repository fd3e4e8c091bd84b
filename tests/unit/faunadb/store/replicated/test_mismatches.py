"""Tests that the first write on top of a stale version is reported, and that no other write is."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest import mock

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from faunadb import state_machine
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.model.values import Fields, Time
from faunadb.state_machine import StateMachine
from faunadb.store.history.mvcc_gc import QUERY_US_MAX, RemovalPlanner
from faunadb.store.horizon import HISTORY_MIN_US
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.ports import KeyValue
from faunadb.store.replicated.mismatches import DOCUMENTS_REPORTED_MAX, DocumentMismatch, Mismatch
from support.effort import examples
from support.store import LogEntry, MemoryKeyValue, StoreHarness, delete_document, put_document

DEFINITION: Fields = {"name": "Thing", "indexes": {"by_n": {"terms": ["n"]}}}
PREFIX = keys.document_prefix(0, 1024, 1)
Step = tuple[str, int]  # What happens, and to which document.
steps = st.lists(
    st.tuples(st.sampled_from(["put", "put", "ttl", "delete", "wait", "sweep"]), st.integers(1, 2)),
    max_size=14,
)


def write_history(history: list[Step]) -> StoreHarness:
    """Return a leader that has appended a history. It applies entries only before a sweep."""
    leader = StoreHarness()
    coll = leader.define(1024, DEFINITION)
    for number, (kind, doc_id) in enumerate(history):
        if kind == "wait":
            leader.now_us += HISTORY_MIN_US + QUERY_US_MAX + 100
        elif kind == "sweep":
            leader.apply()
            planner = RemovalPlanner(leader.schemas.at)
            with leader.kv.read() as reader:
                commands = [planner.next(reader, leader.now_us) for _ in range(6)]
            for command in filter(None, commands):
                leader.append(command)  # The next writes are evaluated before it is applied.
        elif kind == "delete":
            leader.run(delete_document(coll, doc_id), apply=False)
        else:
            ttl = Time.from_micros(leader.now_us + 2 * doc_id) if kind == "ttl" else None
            leader.run(put_document(coll, doc_id, {"n": number}, ttl), apply=False)
    return leader


def mismatches(kv: KeyValue, log: list[LogEntry], batch_size: int = 100) -> list[Mismatch]:
    machine = StateMachine(kv)
    return [
        outcome
        for first in range(machine.record.applied_index, len(log), batch_size)
        for outcome in machine.apply(log[first : first + batch_size])
        if isinstance(outcome, Mismatch)
    ]


@settings(max_examples=examples(100), deadline=None)
@given(steps, st.integers(1, 9), st.integers(1, 9))
@example([("put", 1), ("delete", 1), ("wait", 1), ("sweep", 1), ("put", 1)], 1, 1)
@example([("put", 1), ("put", 1), ("put", 1)], 9, 1)
def test_healthy_member_reports_no_mismatch(
    history: list[Step], batch_size: int, step_pairs_max: int
) -> None:
    """This holds for any batches, and for versions that expire or are removed."""
    log = write_history(history).log

    with mock.patch.multiple(
        state_machine, STEP_PAIRS_MAX=step_pairs_max, BUFFERED_PAIRS_MAX=5 * step_pairs_max
    ):
        assert [] == mismatches(MemoryKeyValue(), log, batch_size)


def live_ts(kv: MemoryKeyValue, ts: int) -> int:
    with kv.read() as reader:
        found = mvcc.newest(reader, PREFIX, ts)
    return found.ts or 0 if found is not None and found.live_at(ts) else 0


@settings(max_examples=examples(100), deadline=None)
@given(steps, st.integers(1, 3), st.booleans())
def test_write_is_reported_exactly_if_the_live_versions_differ(
    history: list[Step], lost_count: int, is_leader_stale: bool
) -> None:
    """One of two members loses the latest versions of a document. Both apply the write."""
    leader, follower = write_history(history), MemoryKeyValue()
    leader.apply()
    StateMachine(follower).apply(leader.log)
    stale = leader.kv if is_leader_stale else follower
    for key in [key for key in stale.pairs if key.startswith(PREFIX)][:lost_count]:
        del stale.pairs[key]
    leader.now_us += 10  # Every TTL has passed.
    versions = live_ts(leader.kv, leader.now_us), live_ts(follower, leader.now_us)

    leader.run(put_document(leader.view().schema.collections[1024], 1, {"n": -1}))

    expected = Mismatch(len(leader.log), leader.now_us, (DocumentMismatch(PREFIX, *versions),))
    assert [expected] * (versions[0] != versions[1]) == mismatches(follower, leader.log)
    assert leader.now_us == live_ts(follower, leader.now_us)
    assert leader.machine.record == StateMachine(follower).record


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[LmdbEngine]:
    with closing(LmdbEngine(tmp_path, "state")) as opened:
        yield opened


def test_lmdb_returns_the_same_next_keys_as_the_model(engine: LmdbEngine) -> None:
    """The batches append, overwrite, and land singly or in runs between stored keys."""
    model = MemoryKeyValue()
    for batch in (b"fh", b"xy", b"ab", b"gcdz", b"efg", b"", b"ijjkw"):
        pairs = [(bytes([key]), b"") for key in batch]
        with engine.write() as writer, model.write() as expected:
            assert expected.put_many(pairs) == writer.put_many(pairs)


def test_large_transaction_reports_its_first_documents(engine: LmdbEngine) -> None:
    leader = StoreHarness()
    coll = leader.define(1024, DEFINITION)

    def write_all() -> list[Mismatch]:
        view = leader.view()
        for doc_id in range(100):
            view.put(coll, doc_id, {"n": len(leader.log)}, None)
        leader.commit(view.effects(leader.overlay.last, 1))
        return mismatches(engine, leader.log)

    assert [] == write_all()
    with engine.write() as writer:
        head = keys.collection_prefix(0, 1024)
        writer.delete_many([key for key, _ in writer.scan(head, keys.successor(head))])

    (mismatch,) = write_all()

    assert DOCUMENTS_REPORTED_MAX == len(mismatch.documents)
