"""Disk-space accounting: decides which writes a member can accept and when to take a snapshot.

A member with a full disk cannot take the snapshot that would let it compact its log. It therefore
keeps enough space free for the next snapshot, the next WAL segments and the entries that are not
applied yet. When space is low, the older snapshot is deleted first, and then ordinary writes are
refused. Deletes, configuration changes and snapshots continue on the remaining reserve. See safety
rule 21 in docs/internals/safety.md.

This module does no I/O.
"""

import msgspec

MIB = 1024 * 1024
APPLY_RESERVE_BYTES = 128 * MIB  # for uncommitted entries that Raft admits, and page splits
LAST_RESERVE_BYTES = 32 * MIB  # for deletes and configuration changes when writes are refused
SNAPSHOT_LOG_BYTES_MIN = 256 * MIB
COPY_GROWTH = 5, 4  # a copy is aborted if the state grows beyond this ratio


class Space(msgspec.Struct, frozen=True):
    """Current disk usage in bytes. A restart would have to replay `log_since_snapshot`."""

    free: int
    state: int
    older_snapshot: int
    log_since_snapshot: int
    segment: int
    has_preallocated: bool
    copied: int = 0  # bytes already written by the snapshot in progress


class Admission(msgspec.Struct, frozen=True):
    """The decisions of `admit`. `needed` is the number of bytes that should be free."""

    needed: int
    available: int  # how much more may be used before ordinary writes are refused
    ordinary_writes: bool
    reserved_writes: bool
    drop_older_snapshot: bool
    snapshot_due: bool
    # The snapshot can queue behind other members': the log is not too long and has space to grow.
    snapshot_may_wait: bool


def admit(space: Space, *, log_bytes_min: int = SNAPSHOT_LOG_BYTES_MIN) -> Admission:
    """Decide which writes are allowed and whether a snapshot is due.

    >>> admit(Space(free=10**10, state=10**9, older_snapshot=10**9, log_since_snapshot=0,
    ...             segment=64 * MIB, has_preallocated=True)).ordinary_writes
    True
    """
    next_copy = space.state * COPY_GROWTH[0] // COPY_GROWTH[1] - space.copied
    next_segments = space.segment if space.has_preallocated else 2 * space.segment
    needed = next_copy + next_segments + APPLY_RESERVE_BYTES + LAST_RESERVE_BYTES
    is_space_low = space.free < needed
    reclaimable = space.free + space.older_snapshot
    log_bytes_max = max(log_bytes_min, space.state // 2)
    overlong = 2 * log_bytes_max
    return Admission(
        needed=needed,
        available=max(0, reclaimable - needed),
        ordinary_writes=reclaimable >= needed,
        reserved_writes=space.free >= LAST_RESERVE_BYTES,
        drop_older_snapshot=is_space_low and space.older_snapshot > 0,
        snapshot_due=space.log_since_snapshot > log_bytes_max
        and reclaimable >= next_copy + LAST_RESERVE_BYTES,
        snapshot_may_wait=space.log_since_snapshot <= overlong and space.free >= needed + overlong,
    )
