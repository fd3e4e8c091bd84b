"""Tests of point-in-time restore, which replays archived log entries on top of a backup."""

from collections.abc import Sequence
from pathlib import Path

import msgspec
import pytest

from faunadb.backup.archive_format import (
    Incarnation,
    TargetUnreachable,
    archive_folder,
    encode_segment,
)
from faunadb.backup.progress import Progress
from faunadb.backup.replay import ReplayEnd, Target, apply, make_plan, parse_time, predict_end
from faunadb.backup.stores.object_store import FolderObjectStore, ObjectStore
from faunadb.errors import Corrupt
from faunadb.model.codec import decode_payload, encode_payload, payload_of, transactions_in
from faunadb.model.times import format_micros
from faunadb.raft.entries import Entry, EntryKind, Index, Term
from faunadb.state_machine import describe
from faunadb.store.replicated.metadata import StateMetadata, metadata_pair
from support.backup import (
    CLUSTER_ID,
    SALT,
    STARTED_US,
    apply_log,
    make_log,
    make_manifest,
    state_pairs,
)
from support.store import LogEntry, MemoryKeyValue

LOG = make_log(20)
BASE = 9  # the index at which the backup was taken
FOLDER = archive_folder(CLUSTER_ID, Incarnation(1, SALT))


def state_at(index: int) -> tuple[MemoryKeyValue, StateMetadata]:
    kv = MemoryKeyValue()
    return kv, apply_log(kv, LOG[:index])


MANIFEST = make_manifest(state_at(BASE)[1])


def no_progress() -> Progress:
    return Progress(lambda _event, **_facts: None)


def entry(log_entry: LogEntry) -> Entry:
    return Entry.make(
        Term(log_entry.term),
        Index(log_entry.index),
        EntryKind(log_entry.kind),
        bytes(log_entry.payload),
    )


def put_segments(
    objects: ObjectStore, *ranges: tuple[int, int], log: Sequence[LogEntry] = LOG
) -> None:
    for first, last in ranges:
        segment, block = encode_segment(FOLDER, [entry(each) for each in log[first - 1 : last]])
        objects.put(segment.key, block)


@pytest.fixture
def objects(tmp_path: Path) -> ObjectStore:
    """Provide an archive of the entire log, with some overlapping segments."""
    store = FolderObjectStore(tmp_path)
    put_segments(store, (1, 5), (6, 12), (10, 14), (15, 15), (16, len(LOG)))
    return store


def base_state() -> MemoryKeyValue:
    """Return the state as the restore has loaded it before the replay starts."""
    kv = MemoryKeyValue()
    record = StateMetadata(
        applied=(MANIFEST.term, MANIFEST.index),
        last_ts=MANIFEST.last_ts,
        ceiling=MANIFEST.ceiling,
        state_hash=bytes.fromhex(MANIFEST.state_hash),
    )
    with kv.write() as writer:
        writer.put_many([*state_pairs(state_at(BASE)[0]), metadata_pair(record)])
    return kv


def replay(objects: ObjectStore, target: Target) -> tuple[MemoryKeyValue, StateMetadata]:
    kv = base_state()
    apply(make_plan(objects, MANIFEST, target), objects, kv, no_progress())
    with kv.read() as reader:
        return kv, describe(reader)


@pytest.mark.sampled(7)
@pytest.mark.parametrize("index", range(BASE, len(LOG) + 1))
def test_replay_reaches_every_index(objects: ObjectStore, index: int) -> None:
    """The result equals a member's state at that index, and the dry run predicts the same end."""
    expected, record = state_at(index)
    kv, actual = replay(objects, Target(index=index))

    assert state_pairs(expected) == state_pairs(kv)
    assert (record.applied, record.last_ts, record.state_hash) == (
        actual.applied,
        actual.last_ts,
        actual.state_hash,
    )
    plan = make_plan(objects, MANIFEST, Target(index=index))
    assert ReplayEnd(*record.applied, record.last_ts) == predict_end(plan, objects, no_progress())


def test_time_target_stops_before_the_first_later_transaction(objects: ObjectStore) -> None:
    """Entries without a timestamp that precede that transaction are applied too."""
    for at in (0, 6, 7, 14):
        target_us = STARTED_US + max(at, 4)
        _, actual = replay(objects, Target(ts_us=target_us))
        until = [
            index for index in range(1, len(LOG) + 1) if state_at(index)[1].last_ts <= target_us
        ]
        assert (target_us, until[-1]) == (actual.last_ts, actual.applied[1])


def test_time_target_selects_single_transactions_of_a_batch(tmp_path: Path) -> None:
    """The batch is the last entry of its segment, and a later segment follows."""
    written = [
        transaction
        for each in LOG[BASE:]
        if each.kind == EntryKind.DATA
        for transaction in transactions_in(decode_payload(each.payload))
    ]
    log = LOG[:BASE] + [
        LogEntry(LOG[-1].term, index, EntryKind.DATA, memoryview(encode_payload(payload_of(part))))
        for index, part in enumerate((written[:4], written[4:]), BASE + 1)
    ]
    objects = FolderObjectStore(tmp_path)
    put_segments(objects, (1, BASE + 1), (BASE + 2, BASE + 2), log=log)
    last_index = {state_at(index)[1].last_ts: index for index in range(BASE, len(LOG) + 1)}

    for transaction in written:
        target = Target(ts_us=transaction.ts)
        kv, actual = replay(objects, target)
        assert state_pairs(state_at(last_index[transaction.ts])[0]) == state_pairs(kv)
        predicted = predict_end(make_plan(objects, MANIFEST, target), objects, no_progress())
        assert ReplayEnd(*actual.applied, transaction.ts) == predicted


def test_timestamps_of_discarded_history_are_not_reissued(objects: ObjectStore) -> None:
    """For any target, the ceiling covers the entire archive, including other incarnations."""
    highest = state_at(len(LOG))[1].ceiling
    assert highest == replay(objects, Target(index=BASE + 1))[1].ceiling
    assert highest == replay(objects, Target())[1].ceiling
    later = archive_folder(CLUSTER_ID, Incarnation(2, "00" * 16))
    longer = make_log(40)
    segment, block = encode_segment(later, [entry(each) for each in longer[30:]])
    objects.put(segment.key, block)

    assert apply_log(MemoryKeyValue(), longer).ceiling == replay(objects, Target())[1].ceiling


def test_corrupt_segment_fails_only_targets_that_need_it(
    objects: ObjectStore, tmp_path: Path
) -> None:
    """The newest segment is always read for its timestamps, but that alone must not fail."""
    (newest,) = tmp_path.rglob(f"{16:020d}-*")
    newest.write_bytes(newest.read_bytes()[:-1] + b"x")

    assert BASE == replay(objects, Target())[1].applied[1]
    assert BASE + 2 == replay(objects, Target(index=BASE + 2))[1].applied[1]
    with pytest.raises(Corrupt):
        replay(objects, Target(index=len(LOG)))


def test_ceiling_skips_segments_without_timestamps(objects: ObjectStore) -> None:
    """The highest timestamp is then taken from the previous segment."""
    highest = replay(objects, Target())[1].ceiling
    last = Index(len(LOG) + 1)
    noop = Entry.make(Term(9), last, EntryKind.NOOP, b"")
    segment, block = encode_segment(FOLDER, [noop])
    objects.put(segment.key, block)

    assert highest == replay(objects, Target())[1].ceiling


def test_ceiling_comes_from_the_segment_that_ends_last(objects: ObjectStore) -> None:
    """When segments overlap, the one that starts last may not hold the last entry."""
    highest = replay(objects, Target())[1].ceiling
    put_segments(objects, (1, len(LOG)), (18, 18))
    for stored in list(objects.list(FOLDER)):
        if f"/{16:020d}-" in stored.key:
            objects.delete(stored.key)

    assert highest == replay(objects, Target())[1].ceiling


def unreachable_error(objects: ObjectStore, target: Target) -> str:
    with pytest.raises(TargetUnreachable) as caught:
        make_plan(objects, MANIFEST, target)
    return f"{caught.value.reason}: {caught.value.detail}"


def test_unreachable_target_is_rejected(objects: ObjectStore, tmp_path: Path) -> None:
    """A target before the backup, beyond the archive or after a gap has its own message."""
    last_us = state_at(len(LOG))[1].last_ts
    assert "before_backup: entry 8 is before backup b1, which ends at entry 9" in (
        unreachable_error(objects, Target(index=8))
    )
    assert unreachable_error(objects, Target(ts_us=MANIFEST.last_ts - 1)).startswith(
        "before_backup: 20"
    )
    assert "beyond_archive: the archive ends at entry" in unreachable_error(
        objects, Target(index=999)
    )
    assert "beyond_archive" in unreachable_error(objects, Target(ts_us=last_us + 1))
    assert format_micros(last_us) in unreachable_error(objects, Target(ts_us=last_us + 1))
    with_hole = FolderObjectStore(tmp_path / "holed")
    put_segments(with_hole, (6, 12), (14, len(LOG)))
    assert "archive_gap: entries 13 to 13" in unreachable_error(with_hole, Target(index=15))
    assert "archive_gap: entries 13 to 13" in unreachable_error(with_hole, Target(ts_us=last_us))
    empty = FolderObjectStore(tmp_path / "empty")
    assert "beyond_archive" in unreachable_error(empty, Target(ts_us=MANIFEST.last_ts + 1))
    assert make_plan(empty, MANIFEST, Target(ts_us=MANIFEST.last_ts)).path == ()


def test_replay_uses_only_the_incarnation_of_the_backup(objects: ObjectStore) -> None:
    other = msgspec.structs.replace(MANIFEST, incarnation=2)
    with pytest.raises(TargetUnreachable, match="the archive ends at entry 9"):
        make_plan(objects, other, Target(index=12))


def test_archive_with_decreasing_terms_is_corrupt(tmp_path: Path) -> None:
    objects = FolderObjectStore(tmp_path)
    old = [LogEntry(1, each.index, each.kind, each.payload) for each in LOG]
    put_segments(objects, (10, 12), log=old)
    plan = make_plan(objects, MANIFEST, Target(index=12))
    with pytest.raises(Corrupt, match="does not follow"):
        apply(plan, objects, base_state(), no_progress())


def test_unknown_payload_fails_the_replay(tmp_path: Path) -> None:
    """An entry that cannot be decoded must not be skipped."""
    objects = FolderObjectStore(tmp_path)
    foreign = [LogEntry(3, 10, 1, memoryview(b"\xff")), *LOG[10:]]
    put_segments(objects, (1, 3), log=foreign)
    with pytest.raises(Corrupt):
        apply(make_plan(objects, MANIFEST, Target(index=12)), objects, base_state(), no_progress())


@pytest.mark.parametrize(
    ("text", "us"),
    [
        ("1970-01-01T00:00:00Z", 0),
        ("1970-01-01T01:00:00.000001+01:00", 1),
        ("2026-11-22T10:00:00Z", 1_795_341_600_000_000),
    ],
)
def test_times_are_parsed_to_the_microsecond(text: str, us: int) -> None:
    assert us == parse_time(text) == parse_time(format_micros(us))


@pytest.mark.parametrize("text", ["", "yesterday", "2026-11-22T10:00:00", "2026-11-22"])
def test_time_without_a_zone_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="is not a time like"):
        parse_time(text)
