"""Tests that applying the log is deterministic, regardless of batching, hash seed or crashes.

Safety rules are numbered as in docs/internals/safety.md.
"""

import hashlib
import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from faunadb.errors import Corrupt, Malformed
from faunadb.model.codec import (
    FEATURE_LEVEL,
    DisableWrites,
    EnableWrites,
    HashPoint,
    LeaseWorker,
    Payload,
    QueryResponse,
    RaiseCeiling,
    RaiseFeatureLevel,
    RemoveVersions,
    RequestId,
    Transaction,
    TransactionBatch,
    encode_payload,
)
from faunadb.model.values import Value
from faunadb.state_machine import (
    CONFIGURATION,
    DATA,
    NOOP,
    Applied,
    CeilingRaised,
    ConfigurationApplied,
    FeatureLevelRaised,
    HashChange,
    Hashed,
    NoopApplied,
    StateHash,
    StateMachine,
    VersionsRemoved,
    WorkerLeased,
    WritesDisabled,
    WritesEnabled,
    add_to_hash,
    describe,
)
from faunadb.store.keyspace.keys import META, REQUESTS, REQUESTS_END, document_prefix, suffix
from faunadb.store.keyspace.mvcc import DELETED, encode_version
from faunadb.store.replicated.idempotency import REQUEST_HORIZON_US, EvictionPlanner, RequestTable
from faunadb.store.replicated.mismatches import Mismatch
from support.effort import examples
from support.store import Crash, LogEntry, MemoryKeyValue, compute_state_hash

ROOT = Path(__file__).parents[3]
START = 10**15


def entry(index: int, payload: Payload, *, term: int = 1) -> LogEntry:
    return LogEntry(term, index, DATA, memoryview(encode_payload(payload)))


def transaction(ts: int, writes: dict[int, Value], request: RequestId | None = None) -> Transaction:
    pairs = tuple(
        (document_prefix(0, 1024, doc_id) + suffix(ts), _raw(content))
        for doc_id, content in writes.items()
    )
    return Transaction(ts, ts + 10, pairs, request, QueryResponse(200, b"1", "", ts, 0))


def _raw(content: Value) -> bytes:
    return DELETED if content is None else encode_version({"n": content}, None)


def request_id(number: int, created_us: int) -> RequestId:
    return RequestId(created_us, number.to_bytes(16, "big"))


def build_log(steps: Sequence[tuple[int, int, int]]) -> list[LogEntry]:
    """Build a log of mixed entry kinds. Each step is (kind, number, elapsed milliseconds)."""
    log, ts = [LogEntry(1, 1, NOOP, memoryview(b""))], START
    for kind, number, milliseconds in steps:
        index, ts = len(log) + 1, ts + 1 + milliseconds * 1000
        payload: Payload = HashPoint()
        match kind:
            case 0 | 1 | 2:
                request = request_id(index, ts - number * 10_000_000)
                content = None if number == 0 else number
                payload = transaction(ts, {number: content, number + 1: 1}, request)
                payload = replace(payload, requests_end=REQUESTS_END if kind else b"")
            case 3:
                payload = RemoveVersions(
                    ts - 50_000,
                    (document_prefix(0, 1024, number) + suffix(ts - 60_000),),
                    None if number else (document_prefix(0, 1024, 3), b"e"),
                )
            case 4:
                payload = RaiseCeiling(ts + number)
            case 5:
                payload = LeaseWorker(number, b"p%d" % number)
            case 6:
                log.append(LogEntry(1, index, CONFIGURATION, memoryview(b"c%d" % number)))
                continue
        log.append(entry(index, payload))
    return log


steps = st.lists(
    st.tuples(st.integers(0, 7), st.integers(0, 4), st.sampled_from([0, 0, 30, 40_000])),
    max_size=25,
)


@settings(max_examples=examples(100), deadline=None)
@given(steps, st.lists(st.integers(1, 7), min_size=1), st.lists(st.integers(0, 3), max_size=5))
def test_state_is_independent_of_batching_and_crashes(
    log_steps: list[tuple[int, int, int]], batches: list[int], crashes: list[int]
) -> None:
    log = build_log(log_steps)
    one_by_one = MemoryKeyValue()
    reference = StateMachine(one_by_one)
    outcomes = [outcome for item in log for outcome in reference.apply([item])]

    kv = MemoryKeyValue()
    machine, seen, batch_number = StateMachine(kv), list(outcomes[:0]), 0
    left = list(crashes)
    while machine.record.applied[1] < len(log):
        done = machine.record.applied[1]
        kv.commits_left = left.pop() if left else None
        try:
            for _ in range(4):
                done = machine.record.applied[1]
                batch_outcomes = machine.apply(
                    log[done : done + batches[batch_number % len(batches)]]
                )
                seen += batch_outcomes
                batch_number += 1
        except Crash:
            machine = StateMachine(kv)
            assert done == machine.record.applied[1]
    assert outcomes == seen
    assert one_by_one.pairs == kv.pairs
    with kv.read() as reader:
        assert (
            compute_state_hash(reader) == describe(reader).state_hash == machine.record.state_hash
        )


@settings(max_examples=examples(100), deadline=None)
@given(steps, st.integers(0, 25), st.randoms())
def test_applying_commutes_with_restricting_to_any_keys(
    log_steps: list[tuple[int, int, int]], applied_first: int, rng: Random
) -> None:
    """A state that lacks some pairs ends up like a complete one without those pairs."""
    log, complete, partial = build_log(log_steps), MemoryKeyValue(), MemoryKeyValue()
    StateMachine(complete).apply(log[:applied_first])
    missing = {key for key in complete.pairs if not key.startswith(META) and rng.random() < 0.5}
    partial.pairs.update({key: raw for key, raw in complete.pairs.items() if key not in missing})
    missing |= {key for key in complete.pairs if key.startswith(META)}

    for kv in (complete, partial):
        StateMachine(kv).apply(log[applied_first:])

    assert {key: raw for key, raw in complete.pairs.items() if key not in missing} == {
        key: raw for key, raw in partial.pairs.items() if key not in missing
    }


@settings(max_examples=examples(50), deadline=None)
@given(steps, st.integers(1, 25))
def test_reported_hash_changes_sum_to_the_hash_of_each_pair(
    log_steps: list[tuple[int, int, int]], batch_size: int
) -> None:
    log, kv, reported = build_log(log_steps), MemoryKeyValue(), list[HashChange]()
    machine = StateMachine(kv, on_hash_changes=reported.extend)
    for first in range(0, len(log), batch_size):
        machine.apply(log[first : first + batch_size])

    assert all(each.keys == sorted(each.keys) for each in reported)
    assert all(each.total == sum(each.amounts) for each in reported)
    changes = [pair for each in reported for pair in zip(each.keys, each.amounts, strict=True)]
    for key in {key for key, _ in changes} | {key for key in kv.pairs if key[:1] != META}:
        expected = StateHash()
        expected.add([(key, kv.pairs[key])] if key in kv.pairs else [])
        total = sum(change for changed, change in changes if changed == key)
        assert expected.digest() == add_to_hash(b"", total)


def test_every_entry_kind_returns_its_outcome_in_log_order() -> None:
    kv = MemoryKeyValue()
    machine = StateMachine(kv)
    write = transaction(START, {1: 1})
    outcomes = machine.apply(
        [
            LogEntry(2, 1, NOOP, memoryview(b"")),
            LogEntry(2, 2, CONFIGURATION, memoryview(b"members")),
            entry(3, write, term=2),
            entry(4, RaiseCeiling(START + 5), term=2),
            entry(5, LeaseWorker(3, b"p"), term=2),
            entry(6, EnableWrites(), term=2),
            entry(7, HashPoint(), term=2),
            entry(8, RemoveVersions(0, dropped=(b"d", b"e")), term=3),
            entry(9, DisableWrites(), term=3),
            entry(10, RaiseFeatureLevel(1), term=3),
        ]
    )
    assert (
        NoopApplied(1),
        ConfigurationApplied(2, 2, b"members"),
        Applied(3, (write,)),
        CeilingRaised(4, START + 10),
        WorkerLeased(5, 3, b"p", 0),
        WritesEnabled(6),
        Hashed(7, machine.record.state_hash, b"members"),
        VersionsRemoved(8, 0),
        WritesDisabled(9),
        FeatureLevelRaised(10, 1),
    ) == outcomes
    with kv.read() as reader:
        record = describe(reader)
    assert record == machine.record == StateMachine(kv).record
    assert ((3, 10), b"members", (2, 2)) == (
        record.applied,
        record.configuration,
        record.configuration_id,
    )
    assert (START, START + 10) == (record.last_ts, record.ceiling)
    assert not record.open_for_clients
    assert () == machine.apply([])


@pytest.mark.parametrize(
    "broken",
    [
        LogEntry(1, 1, 9, memoryview(b"")),
        LogEntry(1, 1, DATA, memoryview(b"")),
        LogEntry(1, 1, DATA, memoryview(b"\x63\x92\x02\x05")),
        entry(1, Transaction(5, 5, ((b"d" + suffix(4), b"x"),))),
        entry(1, Transaction(5, 5, (), replaces=((0, 0),))),
        entry(1, Transaction(5, 5, ((b"m" + suffix(5), b"x"),))),
    ],
)
def test_malformed_entry_aborts_its_batch(broken: LogEntry) -> None:
    """An unknown kind, format or key raises an error and is never skipped."""
    kv = MemoryKeyValue()
    machine = StateMachine(kv)
    good = entry(1, transaction(1, {1: 1}))
    second = LogEntry(1, 2, broken.kind, broken.payload)
    with pytest.raises(Malformed):
        machine.apply([good, second])
    assert 0 == len(kv.pairs)
    assert (0, 0) == machine.record.applied


def test_unsupported_feature_level_is_rejected() -> None:
    """An older version stops before such an entry, and does not open a state that has applied
    it.
    """
    kv = MemoryKeyValue()
    StateMachine(kv).apply([entry(1, transaction(1, {1: 1}))])
    of_a_new_kind = LogEntry(1, 3, DATA, memoryview(encode_payload(HashPoint())[:2] + b"\x63"))
    with pytest.raises(Corrupt, match=r"too-new: .* start the later version"):
        StateMachine(kv).apply([entry(2, RaiseFeatureLevel(FEATURE_LEVEL + 1)), of_a_new_kind])
    assert (1, 1) == StateMachine(kv).record.applied

    StateMachine(kv, FEATURE_LEVEL + 1).apply([entry(2, RaiseFeatureLevel(FEATURE_LEVEL + 1))])

    with pytest.raises(Corrupt, match="too-new"):
        StateMachine(kv)


def test_out_of_order_entry_fails_assertion() -> None:
    """Covers an index gap, a lower term and a timestamp that does not increase."""
    machine = StateMachine(MemoryKeyValue())
    machine.apply([entry(1, transaction(5, {1: 1}), term=2)])
    for broken, message in (
        (entry(3, HashPoint(), term=2), "order"),
        (entry(2, HashPoint(), term=1), "term must not"),
        (entry(2, transaction(5, {1: 1}), term=2), "timestamps"),
    ):
        with pytest.raises(AssertionError, match=message):
            machine.apply([broken])


@pytest.mark.parametrize("grouping", ["one entry", "one batch", "two batches"])
def test_duplicate_request_is_applied_and_reported(grouping: str) -> None:
    """A leader that has lost a record must not stop the healthy members (safety rule 5)."""
    request, kv = request_id(1, START), MemoryKeyValue()
    first, second = (transaction(START + number, {1: number}, request) for number in (1, 2))
    log = [entry(1, first), entry(2, second)]
    batches = {
        "one entry": [[entry(1, TransactionBatch((first, second)))]],
        "one batch": [log],
        "two batches": [log[:1], log[1:]],
    }[grouping]
    machine = StateMachine(kv)

    outcomes = [outcome for batch in batches for outcome in machine.apply(batch)]

    mismatches = [each for each in outcomes if isinstance(each, Mismatch)]
    assert [(machine.record.applied_index, START + 2)] == [(m.index, m.ts) for m in mismatches]
    assert mismatches[0].duplicate.startswith(REQUESTS)
    assert second.writes[0] in kv.pairs.items()
    with kv.read() as reader:
        assert compute_state_hash(reader) == machine.record.state_hash


def test_idempotency_records_expire_by_request_creation_time() -> None:
    """They are removed in batches, even if the leader plans before the store has applied one."""
    kv, planner = MemoryKeyValue(), EvictionPlanner()
    machine = StateMachine(kv)
    times = [START + number * 1000 for number in range(1, 2501)]
    machine.apply(
        [entry(n, transaction(ts, {1: n}, request_id(n, ts))) for n, ts in enumerate(times, 1)]
    )
    late, sizes = START + REQUEST_HORIZON_US + 10_000_000, []
    with kv.read() as reader:
        assert b"" == planner.next_end(reader, START + REQUEST_HORIZON_US)
        ends = [planner.next_end(reader, late + number) for number in range(4)]

    for number, end in enumerate(ends):
        machine.apply([entry(2501 + number, Transaction(late + number, 0, (), requests_end=end))])
        sizes.append(sum(key.startswith(REQUESTS) for key in kv.pairs))

    assert [1476, 452, 0, 0] == sizes
    assert b"" == ends[-1]
    assert planner.due_us > late


def test_removed_pair_is_removed_from_state_hash() -> None:
    """This includes keys written in the same batch. Removing a key twice has no further effect."""
    machine, write = StateMachine(MemoryKeyValue()), transaction(START, {1: 1})
    removal = RemoveVersions(START, (write.writes[0][0],) * 2, (b"d", b"e"))
    machine.apply([entry(1, write), entry(2, removal)])
    assert bytes(16) == machine.record.state_hash


def test_version_removal_sees_writes_of_same_batch() -> None:
    log = [
        entry(1, transaction(START, {1: 1})),
        entry(2, transaction(START + 1, {1: 2})),
        entry(3, RemoveVersions(START + 2, (document_prefix(0, 1024, 1) + suffix(START),))),
    ]
    kv = MemoryKeyValue()
    assert VersionsRemoved(3, 1) == StateMachine(kv).apply(log)[2]
    assert 1 == sum(key.startswith(b"d") for key in kv.pairs)


def test_idempotency_records_expire_correctly_when_applied_out_of_order() -> None:
    """The oldest request expires on time, and newer ones are kept whatever the leader asks."""
    kv = MemoryKeyValue()
    machine = StateMachine(kv)
    young, late = START + 60_000_000, START + REQUEST_HORIZON_US + 2_000_000
    machine.apply([entry(1, transaction(young, {1: 1}, request_id(1, young)))])
    machine.apply([entry(2, transaction(young + 1, {1: 2}, request_id(2, START)))])
    evicting = replace(transaction(late, {1: 3}, request_id(3, late)), requests_end=REQUESTS_END)
    machine.apply([entry(3, evicting)])
    with kv.read() as reader:
        known = [
            RequestTable(reader).find(request_id(number, created_us)) is not None
            for number, created_us in ((1, young), (2, START), (3, late))
        ]
    assert [True, False, True] == known


DIGEST_SCRIPT = """
import hashlib, sys
sys.path[:0] = ["tests", "database"]
from support.store.scenario import run_mixed_workload
harness = run_mixed_workload()
print(hashlib.sha256(b"".join(k + v for k, v in harness.kv.pairs.items())).hexdigest())
"""


def test_state_is_independent_of_python_hash_seed() -> None:
    digests = {
        subprocess.run(
            [sys.executable, "-c", DIGEST_SCRIPT],
            cwd=ROOT,
            env={**os.environ, "PYTHONHASHSEED": seed},
            capture_output=True,
            text=True,
            check=True,
            timeout=120,
        ).stdout
        for seed in ("1", "2")
    }
    assert 1 == len(digests)
    assert 65 == len(digests.pop())
    assert hashlib.sha256(b"").hexdigest() not in digests
