"""Disk-space accounting: decides which writes fit and how a member gets space back.

A snapshot is deleted only after its replacement is verified, so a volume must hold the state three
times: the state file, the newest snapshot and the next one. Two limits follow from that (safety
rule 21 in docs/internals/safety.md):

- The *data limit* is a little under a third of the volume. Above it, ordinary writes are refused.
  Only data counts against it. The log, old snapshots and free pages in the state file do not.
- The *room* is the free space that the next snapshot does not need. When it gets short, the member
  deletes its older snapshot, takes a snapshot and compacts its log, or compacts its state file. If
  the room runs out first, writes wait for that work. They are refused only if nothing would help.

A state file can shrink only while the volume has space for its compacted copy. No write may use up
that space, because deleting data would then never give it back.

All sizes are in bytes, and all reserves are fractions of the volume. This module does no I/O.
"""

import msgspec

from faunadb.disk.ports import Usage
from faunadb.ports import SpaceVerdict, WriteCost
from faunadb.store.keyspace.ports import PAGE_BYTES

MIB = 1024 * 1024
SEGMENT_BYTES_MAX = 64 * MIB
SNAPSHOT_LOG_BYTES = 256 * MIB  # the log that makes a snapshot due, unless the volume is small
COMPACTION_GAIN_BYTES = 64 * MIB  # the least that an automatic compaction frees, likewise
# Deleting a key first adds a tombstone. Space for that is set aside when the key is written.
TOMBSTONE_BYTES = 64
COPIES = 3  # the state file, the newest snapshot and the next snapshot


def segment_bytes(capacity: int) -> int:
    """Return the size of a WAL segment: a power of two, at most 1/128 of the volume.

    >>> [segment_bytes(size * MIB) // MIB for size in (100, 2048, 100_000)]
    [1, 16, 64]
    """
    return min(SEGMENT_BYTES_MAX, 1 << (max(MIB, capacity // 128).bit_length() - 1))


def checkpoint_bytes(segment: int) -> int:
    """Return the size of the written pages that makes a checkpoint due, given a segment's size.

    >>> [checkpoint_bytes(segment_bytes(size * MIB)) // 1024 for size in (128, 2048, 100_000)]
    [256, 4096, 16384]
    """
    return segment // 4


def last_reserve_bytes(capacity: int) -> int:
    """Return the free space that only elections, garbage collection and restarts may use."""
    return min(32 * MIB, max(2 * MIB, capacity // 64))


def data_limit_bytes(capacity: int) -> int:
    """Return how much data a volume may hold before ordinary writes are refused.

    >>> [data_limit_bytes(size * MIB) // MIB for size in (128, 2048)]
    [37, 594]
    """
    for_copies = capacity - last_reserve_bytes(capacity) - _log_room_bytes(capacity)
    return for_copies // COPIES - _overshoot_bytes(capacity)


def _log_room_bytes(capacity: int) -> int:
    """Return the space that is left for the log when the data is at its limit."""
    return capacity // 12


def _overshoot_bytes(capacity: int) -> int:
    """Return how far the write that crosses the data limit may exceed it."""
    return capacity // 100


def _tombstone_bytes(pairs: int, key_bytes: int) -> int:
    """Return the space that deleting the pairs adds.

    A tombstone repeats its key. Long keys also need many branch pages and fill pages badly.
    """
    return max(pairs * TOMBSTONE_BYTES, key_bytes * 3 // 2)


class Space(msgspec.Struct, frozen=True, kw_only=True):
    """A measurement of the data volume."""

    capacity: int  # the free space plus the member's own files
    free: int
    state: Usage
    packed: int  # the size that the state file would have after a compaction
    segment: int
    key_bytes: int = 0  # the length of all keys in the state
    request_bytes: int = 0  # the part of `packed` that expires within two minutes
    snapshot: int = 0  # the newest one
    older_snapshot: int = 0  # including one that is being deleted
    copied: int = 0  # already written by the snapshot or compaction in progress
    log_since_snapshot: int = 0  # what a restart would have to replay
    log_in_snapshot: int = 0  # segments that only the older snapshot needs
    log_applied: int = 0  # further segments that a new snapshot would make unnecessary
    wanted: int = 0  # room that a waiting write or an incoming snapshot needs
    is_busy: bool = False  # files are being copied or deleted
    may_snapshot: bool = True  # False if a snapshot would contain nothing new
    may_compact: bool = True  # False for a while after a compaction has failed


def room_needed(cost: WriteCost) -> int:
    """Return the room that writes use up: once in the log and once in each copy of the state."""
    return (1 + COPIES) * cost.stored


class SpaceDecision(msgspec.Struct, frozen=True, kw_only=True):
    """The decisions of `admit`."""

    space: Space
    data: int  # what counts against the data limit
    available: int  # how much more data may be written; 0 while ordinary writes are refused
    room: int  # negative if the next snapshot does not fit
    growth_max: int  # how much the files may grow at once, so that a compaction still fits
    deletes: bool
    is_short: bool  # give up the older snapshot and the log that it needs
    can_reclaim: bool  # there will be more room soon, if a write asks for it
    snapshot_fits: bool
    snapshot_due: bool
    compaction_fits: bool
    compaction_due: bool
    may_wait: bool  # the due work can queue behind that of other members

    def check(self, cost: WriteCost, *, only_deletes: bool) -> SpaceVerdict:
        """Decide about writes that the measurement does not include yet."""
        space = self.space
        if not (self.deletes if only_deletes else self.available):
            return SpaceVerdict.REFUSED
        data = cost.stored + _tombstone_bytes(cost.pairs, cost.key_bytes)
        if not only_deletes and data > self.available + _overshoot_bytes(space.capacity):
            return SpaceVerdict.TOO_LARGE
        # At worst, each pair lands on a full page of its own, which is copied and split.
        rewritten = 2 * min(cost.pairs * PAGE_BYTES, space.state.leaf_bytes)
        growth, spare = 2 * cost.stored + rewritten, space.free - last_reserve_bytes(space.capacity)
        can_apply = growth <= spare and growth + cost.stored <= self.growth_max
        if can_apply and room_needed(cost) <= self.room:
            return SpaceVerdict.FITS
        if self.can_reclaim:
            return SpaceVerdict.WAIT
        if not (can_apply and only_deletes):
            return SpaceVerdict.TOO_LARGE
        # Deletes may use the room of the next snapshot, but their idempotency records may not.
        is_flooded = space.request_bytes > _overshoot_bytes(space.capacity)
        return SpaceVerdict.THROTTLED if is_flooded else SpaceVerdict.FITS


def _snapshot_gain_bytes(space: Space) -> int:
    """Return the space that a snapshot would free, or 0 if it is not worth taking."""
    gain = space.log_applied + max(0, space.snapshot - space.state.file_bytes)
    return gain if gain >= space.capacity // 128 else 0


def _compaction_gain_bytes(space: Space) -> int:
    """Return the space that a compaction would free, or 0 if it is not worth running."""
    gain = space.state.file_bytes - space.packed
    return COPIES * gain if gain >= space.capacity // 128 else 0


def admit(
    space: Space, *, was_refusing: bool = False, log_bytes_min: int | None = None
) -> SpaceDecision:
    """Decide which writes are allowed, and whether a snapshot or a compaction is due.

    After `was_refusing`, ordinary writes resume only with a margin, so that they do not flap.
    `log_bytes_min` overrides the least amount of log that makes a snapshot due.
    """
    capacity, file = space.capacity, space.state.file_bytes
    last_reserve = last_reserve_bytes(capacity)
    spare = space.free - last_reserve - min(space.segment, capacity // 32)
    for_snapshots = max(0, file - space.copied) + max(0, file - space.snapshot)
    # The older snapshot cannot be deleted during a copy, because one thread does both.
    droppable = 0 if space.copied else space.older_snapshot
    room = min(spare, spare + droppable - for_snapshots)
    needed = _log_room_bytes(capacity) // 2 + space.wanted
    is_short = spare - for_snapshots < needed
    stays_short = room + space.log_in_snapshot < needed

    copy_max = space.free + space.older_snapshot + space.copied
    snapshot_fits = file + last_reserve <= copy_max
    compaction_fits = space.packed + last_reserve // 2 <= copy_max
    can_snapshot = snapshot_fits and space.may_snapshot
    can_compact = compaction_fits and space.may_compact
    snapshot_gain = _snapshot_gain_bytes(space) if can_snapshot else 0
    compaction_gain = _compaction_gain_bytes(space) if can_compact else 0
    can_reclaim = space.is_busy or any(
        (space.older_snapshot, space.log_in_snapshot, snapshot_gain, compaction_gain)
    )

    # Pages that are less than three quarters full count as if they had been compacted.
    in_use = min(space.state.used_bytes, space.packed * 4 // 3)
    data = max(in_use, space.packed + _tombstone_bytes(space.state.pairs, space.key_bytes))
    available = data_limit_bytes(capacity) - data
    if not can_reclaim:
        available = min(available, room // (1 + COPIES) - _overshoot_bytes(capacity))
    if available <= (_overshoot_bytes(capacity) // 2 if was_refusing else 0):
        available = 0

    log_bytes_max = max(log_bytes_min or min(SNAPSHOT_LOG_BYTES, capacity // 16), file // 2)
    gain_min = min(COMPACTION_GAIN_BYTES, capacity // 32)
    is_log_long = space.log_since_snapshot > log_bytes_max
    are_snapshots_large = max(space.snapshot, space.older_snapshot) > 2 * file + gain_min
    is_mostly_empty = in_use < file // 2 and file - in_use >= gain_min
    if stays_short and (snapshot_gain or compaction_gain):
        snapshot_due = snapshot_gain > compaction_gain
        compaction_due = not snapshot_due
    else:
        snapshot_due = can_snapshot and (is_log_long or are_snapshots_large)
        compaction_due = can_compact and is_mostly_empty
    return SpaceDecision(
        space=space,
        data=data,
        available=available,
        room=room,
        # A small write is exempt, so that deletes work on a volume that other files have filled.
        growth_max=max(
            copy_max + space.log_in_snapshot - space.packed - last_reserve,
            _overshoot_bytes(capacity),
        ),
        deletes=space.free >= last_reserve or space.is_busy,
        is_short=is_short,
        can_reclaim=can_reclaim,
        snapshot_fits=snapshot_fits,
        snapshot_due=snapshot_due,
        compaction_fits=compaction_fits,
        compaction_due=compaction_due,
        may_wait=not stays_short and space.log_since_snapshot <= 2 * log_bytes_max,
    )
