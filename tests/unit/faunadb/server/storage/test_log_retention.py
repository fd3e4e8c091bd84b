"""Tests for the log that a member keeps for others, and for a start that does not read it."""

from dataclasses import dataclass
from random import Random
from typing import cast

import pytest

from faunadb.disk.wal.reader import oldest_index, read_committed
from faunadb.disk.wal.scan import scan_log
from faunadb.disk.wal.writer import Wal, list_segments, segment_path
from faunadb.errors import Corrupt
from faunadb.raft.core import StorageView
from faunadb.raft.entries import Index
from faunadb.server.storage.log_retention import ARCHIVER_SILENT_S_MAX, LogRetention
from faunadb_sim.disk import SimDisk
from support.disk.member import LIMITS, Storage

LAST = Index(100)


@dataclass
class Peers:
    """Stands in for Raft's `StorageView`, and for the clock."""

    log_needed_after: int = LAST
    may_compact: bool = True
    now_s: float = 0.0


def storage_with_log() -> Storage:
    storage = Storage(SimDisk(Random(1)), Random(1))
    storage.open()
    for index in range(LAST):
        storage.append(commit=index, large=700)
    return storage


def retention_of(storage: Storage, peers: Peers, bytes_max: int = 1 << 20) -> LogRetention:
    view = cast("StorageView", peers)
    return LogRetention(storage.opened, view, lambda: peers.now_s, bytes_max=bytes_max)


@pytest.mark.parametrize(("member", "archived"), [(30, None), (30, 60), (60, 30), (100, 30)])
def test_log_is_kept_for_the_slowest_reader(member: int, archived: int | None) -> None:
    storage = storage_with_log()
    retention = retention_of(storage, Peers(member))
    if archived is not None:
        retention.record_archived(Index(archived))
    storage.opened.wal.compact(retention.compaction_index(LAST, is_short=False))
    batch = next(read_committed(storage.disk, Index(31), 1))
    assert batch.prev is not None
    assert 30 == batch.prev.index
    assert (oldest_index(storage.disk) or 0) > 15


@pytest.mark.parametrize("bytes_max", range(0, 50_000, 7_000))
def test_kept_log_fills_the_limit_but_does_not_exceed_it(bytes_max: int) -> None:
    storage = storage_with_log()
    wal = storage.opened.wal
    wal.compact(retention_of(storage, Peers(0), bytes_max).compaction_index(LAST, is_short=False))
    assert bytes_max - LIMITS.segment_bytes < wal.removable_bytes(LAST) <= bytes_max


def test_shortage_of_space_overrides_retention() -> None:
    assert LAST == retention_of(storage_with_log(), Peers(0)).compaction_index(LAST, is_short=True)


def test_member_without_state_does_not_compact_even_if_space_is_short() -> None:
    retention = retention_of(storage_with_log(), Peers(may_compact=False))
    assert 0 == retention.compaction_index(LAST, is_short=True)


def test_restart_keeps_the_archived_index_and_does_not_read_the_kept_log() -> None:
    storage = storage_with_log()
    storage.commit_and_apply()
    retention_of(storage, Peers()).record_archived(Index(30))
    storage.stop()
    assert storage.open().recovered.entries[0].index > 80
    assert 30 == retention_of(storage, Peers()).compaction_index(LAST, is_short=False)
    assert next(read_committed(storage.disk, Index(31), 1)).prev


def test_silent_archiver_is_forgotten() -> None:
    peers = Peers()
    retention = retention_of(storage_with_log(), peers)
    retention.record_archived(Index(30))
    peers.now_s = ARCHIVER_SILENT_S_MAX - 1
    assert 30 == retention.compaction_index(LAST, is_short=False)
    peers.now_s += 1
    assert LAST == retention.compaction_index(LAST, is_short=False)


@pytest.mark.parametrize("seed", range(6))
def test_partial_scan_agrees_with_a_complete_one(seed: int) -> None:
    rng = Random(seed)
    storage = Storage(SimDisk(rng), rng)
    storage.open()
    storage.append()
    for _ in range(12):
        storage.append(
            commit=rng.randint(storage.reported.hard_state.commit, storage.reported.last_index)
        )
        for _ in range(rng.randrange(8)):
            storage.append(large=1500)
        if rng.random() < 0.5:
            storage.vote()
            storage.replace_tail()
    complete = scan_log(storage.disk, storage.identity(), LIMITS)
    for needed in range(1, complete.hard_state.commit + 1):
        scan = scan_log(storage.disk, storage.identity(), LIMITS, needed)
        assert scan.entries[0].index <= needed
        assert complete.entries[-len(scan.entries) :] == scan.entries
        assert complete.hard_state == scan.hard_state
        assert list_segments(storage.disk) == [segment.seq for segment in scan.start.sealed]


@pytest.mark.parametrize("offset", [20, 600])
def test_damage_in_a_kept_segment_only_makes_its_entries_unavailable(offset: int) -> None:
    storage = storage_with_log()
    disk, identity = storage.disk, storage.identity()
    file = disk.open(segment_path(list_segments(disk)[3]))
    file.pwrite(b"damaged", offset)
    with pytest.raises(Corrupt):
        scan_log(disk, identity, LIMITS)
    scan = scan_log(disk, identity, LIMITS, 90)
    found = [e.index for batch in read_committed(disk, Index(1), 1) for e in batch.entries]
    assert list(range(1, len(found) + 1)) == found
    assert len(found) < 50
    Wal(disk, identity, scan.start, storage.random_bytes, LIMITS).compact(Index(60))
    assert 50 < (oldest_index(disk) or 0) <= 60
