"""Tests of disk-space accounting (safety rule 21 in docs/internals/safety.md)."""

from typing import Any

import pytest

from faunadb.disk.ports import Usage
from faunadb.disk.space import (
    MIB,
    SNAPSHOT_LOG_BYTES,
    Space,
    admit,
    data_limit_bytes,
    last_reserve_bytes,
    segment_bytes,
)
from faunadb.ports import SpaceVerdict, WriteCost
from faunadb.store.keyspace.ports import stored_bytes

VOLUME = 1024 * MIB
LIMIT = data_limit_bytes(VOLUME)
SMALL_WRITE = WriteCost(100_000, 1)


def volume(
    data: int,
    *,
    capacity: int = VOLUME,
    file: int | None = None,
    used: int | None = None,
    snapshot: int | None = None,
    older: int = 0,
    log: int = 0,
    **others: Any,
) -> Space:
    """Return a volume with `data` bytes in large documents, and `log` since the last snapshot."""
    file = data if file is None else file
    snapshot = file if snapshot is None else snapshot
    segment = segment_bytes(capacity)
    fields: dict[str, Any] = {
        "capacity": capacity,
        "free": capacity - file - snapshot - older - log - 2 * segment,
        "state": Usage(file, data if used is None else used, leaf_bytes=0, pairs=0),
        "packed": data,
        "segment": segment,
        "snapshot": snapshot,
        "older_snapshot": older,
        "log_since_snapshot": log,
        "log_applied": log,
    }
    return Space(**(fields | others))


@pytest.mark.parametrize(
    ("space", "is_short", "writes", "deletes"),
    [
        (volume(100 * MIB, older=100 * MIB), False, True, True),
        (volume(250 * MIB, older=250 * MIB), True, True, True),
        (volume(LIMIT), False, False, True),
        (volume(LIMIT, free=last_reserve_bytes(VOLUME)), True, False, True),
        (volume(LIMIT, free=last_reserve_bytes(VOLUME) - 1), True, False, False),
    ],
)
def test_admission_tightens_as_free_space_shrinks(
    space: Space, is_short: bool, writes: bool, deletes: bool
) -> None:
    """The older snapshot is dropped first, then ordinary writes are refused, then all writes."""
    admission = admit(space)

    assert (is_short, writes, deletes) == (
        admission.is_short,
        admission.available > 0,
        admission.deletes,
    )


@pytest.mark.parametrize("capacity_mib", [100, 128, 256, 1024, 2048, 20_000, 1_000_000])
@pytest.mark.parametrize("fill", [0.0, 0.5, 0.9, 0.999])
def test_log_never_causes_a_refusal(capacity_mib: int, fill: float) -> None:
    """However long the log is, a write fits or waits for a snapshot that is due and has room."""
    capacity = capacity_mib * MIB
    data = int(fill * data_limit_bytes(capacity))
    log_max = capacity - 3 * data - last_reserve_bytes(capacity) - 2 * segment_bytes(capacity)
    for step in range(21):
        admission = admit(volume(data, capacity=capacity, log=log_max * step // 20))
        verdict = admission.check(SMALL_WRITE, only_deletes=False)

        assert verdict is SpaceVerdict.FITS or (
            verdict is SpaceVerdict.WAIT and admission.snapshot_due
        )
    assert (SpaceVerdict.WAIT, False) == (verdict, admission.may_wait)


def test_two_gibibytes_hold_500_mebibytes_of_large_documents() -> None:
    """An ext4 file system with default options leaves 1,827 MiB of them."""
    documents = 500 * MIB // 102_400

    assert documents * stored_bytes([(bytes(25), bytes(102_450))]) < data_limit_bytes(1827 * MIB)


def test_free_pages_count_as_free() -> None:
    admission = admit(volume(MIB, file=LIMIT))

    assert LIMIT - MIB == admission.available
    assert admission.compaction_due


def test_half_empty_pages_count_as_partly_free() -> None:
    """Deleting every second document frees no page, but a compaction does."""
    thinned = volume(LIMIT // 2, file=LIMIT, used=LIMIT)
    refilled = volume(LIMIT * 6 // 10, file=LIMIT * 11 // 10, used=LIMIT * 11 // 10)

    assert LIMIT // 4 < admit(thinned).available
    assert admit(refilled).compaction_due


@pytest.mark.parametrize(
    ("data_mib", "file_mib", "is_due"), [(101, 200, False), (99, 200, True), (1, 30, False)]
)
def test_compaction_is_due_when_the_file_is_mostly_empty(
    data_mib: int, file_mib: int, is_due: bool
) -> None:
    admission = admit(volume(data_mib * MIB, file=file_mib * MIB))

    assert (is_due, True) == (admission.compaction_due, admission.may_wait)


def test_snapshots_of_a_larger_state_are_replaced() -> None:
    assert admit(volume(MIB, snapshot=200 * MIB)).snapshot_due
    assert admit(volume(MIB, older=200 * MIB)).snapshot_due


def test_space_for_tombstones_is_set_aside() -> None:
    many = volume(0, state=Usage(100 * MIB, 100 * MIB, 100 * MIB, 1_000_000), packed=100 * MIB)

    assert 100 * MIB + 64_000_000 == admit(many).data


def test_space_for_the_tombstones_of_long_keys_is_set_aside() -> None:
    state = Usage(100 * MIB, 100 * MIB, 100 * MIB, 100_000)
    long_keys = volume(0, state=state, packed=100 * MIB, key_bytes=50_000_000)

    assert 100 * MIB + 75_000_000 == admit(long_keys).data


@pytest.mark.parametrize("only_deletes", [False, True])
def test_page_splits_never_use_the_space_that_a_compaction_needs(only_deletes: bool) -> None:
    """They would fit on the disk, but the state file could then never shrink again."""
    data = LIMIT * 9 // 10
    admission = admit(volume(data, state=Usage(data, data, data, 0)))
    smaller, larger = WriteCost(MIB, 20_000), WriteCost(2 * MIB, 40_000)

    assert SpaceVerdict.FITS is admission.check(smaller, only_deletes=only_deletes)
    assert SpaceVerdict.TOO_LARGE is admission.check(larger, only_deletes=only_deletes)


@pytest.mark.parametrize(
    ("requests", "verdict"), [(1, SpaceVerdict.FITS), (40, SpaceVerdict.THROTTLED)]
)
def test_idempotency_records_leave_room_for_the_next_snapshot(
    requests: int, verdict: SpaceVerdict
) -> None:
    admission = admit(volume(LIMIT + 40 * MIB, request_bytes=requests * MIB))

    assert verdict is admission.check(SMALL_WRITE, only_deletes=True)


def test_refused_writes_resume_only_with_a_margin() -> None:
    barely, clearly = volume(LIMIT - MIB), volume(LIMIT - 20 * MIB)

    assert MIB == admit(barely).available
    assert 0 == admit(barely, was_refusing=True).available
    assert 20 * MIB == admit(clearly, was_refusing=True).available


def test_largest_transaction_is_admitted_only_if_it_fits() -> None:
    largest = WriteCost(16 * MIB, 2)
    empty, half = (admit(volume(data * MIB, capacity=104 * MIB)) for data in (0, 20))

    assert SpaceVerdict.FITS is empty.check(largest, only_deletes=False)
    assert SpaceVerdict.TOO_LARGE is half.check(largest, only_deletes=False)
    assert SpaceVerdict.FITS is half.check(SMALL_WRITE, only_deletes=False)


def test_delete_that_could_fill_the_disk_with_page_splits_is_too_large() -> None:
    full = admit(volume(LIMIT, state=Usage(LIMIT, LIMIT, LIMIT, 0)))

    assert SpaceVerdict.FITS is full.check(WriteCost(500_000, 10_000), only_deletes=True)
    assert SpaceVerdict.TOO_LARGE is full.check(WriteCost(5_000_000, 100_000), only_deletes=True)


def test_snapshot_is_not_due_unless_it_fits() -> None:
    """An attempt would fill the disk, use up the last reserve and still fail."""
    data, log = 200 * MIB, 400 * MIB
    copy = data + last_reserve_bytes(VOLUME)
    fits, too_large = (admit(volume(data, log=log, free=copy - less)) for less in (0, 1))
    freed = admit(volume(data, log=log, free=copy - 1, older=1))

    assert [True, False] == [fits.snapshot_due, too_large.snapshot_due]
    assert freed.is_short
    assert freed.snapshot_due


@pytest.mark.parametrize(
    ("capacity", "log", "state", "due"),
    [
        (1 << 50, SNAPSHOT_LOG_BYTES, 0, False),
        (1 << 50, SNAPSHOT_LOG_BYTES + 1, 0, True),
        (1 << 50, 1024 * MIB, 2048 * MIB, False),
        (1 << 50, 1024 * MIB + 1, 2048 * MIB, True),
        (128 * MIB, 8 * MIB, 0, False),
        (128 * MIB, 8 * MIB + 1, 0, True),
    ],
)
def test_snapshot_is_due_when_the_log_exceeds_the_threshold(
    capacity: int, log: int, state: int, due: bool
) -> None:
    """The threshold is 256 MiB or 1/16 of a small volume, but at least half the state."""
    assert due == admit(volume(state, capacity=capacity, log=log)).snapshot_due
