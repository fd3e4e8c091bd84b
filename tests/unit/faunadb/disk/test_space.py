"""Tests of disk-space accounting (safety rule 21 in docs/internals/safety.md)."""

import pytest

from faunadb.disk.space import (
    APPLY_RESERVE_BYTES,
    LAST_RESERVE_BYTES,
    MIB,
    SNAPSHOT_LOG_BYTES_MIN,
    Space,
    admit,
)

STATE = 1000 * MIB
NEEDED = 1250 * MIB + 64 * MIB + APPLY_RESERVE_BYTES + LAST_RESERVE_BYTES


@pytest.mark.parametrize(
    ("free", "older", "writes", "reserved", "drop"),
    [
        (NEEDED, STATE, True, True, False),
        (NEEDED - 1, STATE, True, True, True),
        (NEEDED - 1, 0, False, True, False),
        (NEEDED - STATE - 1, STATE, False, True, True),
        (LAST_RESERVE_BYTES, 0, False, True, False),
        (LAST_RESERVE_BYTES - 1, 0, False, False, False),
    ],
)
def test_admission_tightens_as_free_space_shrinks(
    free: int, older: int, writes: bool, reserved: bool, drop: bool
) -> None:
    """The older snapshot is dropped first, then ordinary writes are refused, then all writes."""
    admission = admit(Space(free, STATE, older, 0, 64 * MIB, has_preallocated=True))

    assert NEEDED == admission.needed
    assert (writes, reserved, drop) == (
        admission.ordinary_writes,
        admission.reserved_writes,
        admission.drop_older_snapshot,
    )


def test_missing_preallocated_segment_increases_the_reserve() -> None:
    """The reserve covers two segments: the next one and the preallocated one after it."""
    space = Space(NEEDED, STATE, 0, 0, 64 * MIB, has_preallocated=False)

    assert NEEDED + 64 * MIB == admit(space).needed


def test_snapshot_is_not_due_unless_it_fits() -> None:
    """An attempt would fill the disk, use up the last reserve and still fail."""
    log, copy = 1 << 40, 1250 * MIB + LAST_RESERVE_BYTES
    fits, too_large = (
        admit(Space(copy - less, STATE, 0, log, 64 * MIB, has_preallocated=True)) for less in (0, 1)
    )
    freed = admit(Space(copy - 1, STATE, 1, log, 64 * MIB, has_preallocated=True))

    assert [True, False] == [fits.snapshot_due, too_large.snapshot_due]
    assert freed.drop_older_snapshot
    assert freed.snapshot_due


@pytest.mark.parametrize(
    ("log", "state", "due"),
    [
        (SNAPSHOT_LOG_BYTES_MIN, 0, False),
        (SNAPSHOT_LOG_BYTES_MIN + 1, 0, True),
        (1024 * MIB, 2048 * MIB, False),
        (1024 * MIB + 1, 2048 * MIB, True),
    ],
)
def test_snapshot_is_due_when_the_log_exceeds_the_threshold(
    log: int, state: int, due: bool
) -> None:
    """The threshold for the log since the last snapshot is max(128 MiB, half the state)."""
    assert due == admit(Space(1 << 50, state, 0, log, 64 * MIB, has_preallocated=True)).snapshot_due
