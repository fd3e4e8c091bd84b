"""Disk-space accounting: decides which writes fit and how a member gets space back.

Three limits protect a volume (safety rule 21 in docs/internals/safety.md):

- The *data limit* is 70% of the volume. Above it, ordinary writes are refused. The log and
  the free pages in the state file do not count against it.
- The *file limit* is eight ninths of the volume, and the rest belongs to the log. Deleting data
  first adds tombstones, which split pages. Ordinary writes are therefore also refused if the state
  would exceed this limit once everything in it was deleted.
- The *room* is the free space above a last reserve. When it gets short, the member gives up the log
  that it keeps for others, or compacts its state file. If the room runs out first, writes wait for
  that work. They are refused only if nothing would help.

Another program can take all free space. The log, the state file and CHECKPOINT therefore each hold
the space that reads, elections and a restart need, and that space does not count as free.

Note: a write is never expected to reuse free pages. A checkpoint may still pin them, and a large
value needs consecutive ones.

All sizes are in bytes, and all reserves are fractions of the volume. This module does no I/O.
"""

import msgspec

from faunadb.disk.ports import Usage
from faunadb.ports import SpaceVerdict, WriteCost
from faunadb.store.keyspace.ports import PAGE_BYTES

MIB = 1024 * 1024
SEGMENT_BYTES_MAX = 64 * MIB
COMPACTION_GAIN_BYTES = 64 * MIB  # the least that an unhurried compaction frees on a large volume
# Deleting a key first adds a tombstone. Space for that is set aside when the key is written.
TOMBSTONE_BYTES = 64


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


def state_reserve_bytes(capacity: int) -> int:
    """Return the space that the state file holds beyond its end, where no other file can take it.

    It covers the pages of all commits that may wait for one checkpoint.
    """
    return last_reserve_bytes(capacity) // 2


def data_limit_bytes(capacity: int) -> int:
    """Return how much data a volume may hold before ordinary writes are refused.

    >>> [data_limit_bytes(size * MIB) // MIB for size in (128, 2048)]
    [89, 1433]
    """
    return capacity * 7 // 10


def volume_bytes(data: int) -> int:
    """Return the size of the volume whose data limit is `data`."""
    return data * 10 // 7


def volume_bytes_needed(cost: WriteCost) -> int:
    """Return the most by which new data lowers the available space, as a size of a volume.

    In `admit`, small pairs count twice against the file limit, which is scaled by four fifths.
    """
    return volume_bytes((cost.stored + _tombstone_bytes(cost.pairs, cost.key_bytes)) * 8 // 5)


def _file_limit_bytes(capacity: int) -> int:
    return capacity * 8 // 9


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
    uncopied: int = 0  # what the running compaction has yet to write
    log_applied: int = 0  # segments that this member does not need after its next checkpoint
    wanted: int = 0  # room that a waiting write or an incoming snapshot needs
    is_busy: bool = False  # a state is being copied or deleted
    may_compact: bool = True  # False for a while after a compaction has failed


def room_needed(cost: WriteCost) -> int:
    """Return the room that writes use up: in the log, in the state and in a copy of the state."""
    return 3 * cost.stored


class SpaceDecision(msgspec.Struct, frozen=True, kw_only=True):
    """The decisions of `admit`."""

    space: Space
    data: int  # the size of the data, with the tombstones that would delete it
    available: int  # how much more data may be written; 0 while ordinary writes are refused
    room: int
    deletes: bool
    is_short: bool  # give up the log that is kept for others
    can_reclaim: bool  # there will be more room soon, if a write asks for it
    compaction_fits: bool
    compaction_due: bool
    may_wait: bool  # the compaction can queue behind those of other members

    def check(self, cost: WriteCost, *, only_deletes: bool) -> SpaceVerdict:
        """Decide about writes that the measurement does not include yet."""
        space = self.space
        overshoot = _overshoot_bytes(self.space.capacity)
        if not (self.deletes if only_deletes else self.available):
            return SpaceVerdict.REFUSED
        data = cost.stored + _tombstone_bytes(cost.pairs, cost.key_bytes)
        if not only_deletes and data > self.available + overshoot:
            return SpaceVerdict.TOO_LARGE
        # Deletes are not limited, but their idempotency records must not fill the volume.
        is_flooded = space.request_bytes > overshoot
        if only_deletes and is_flooded and space.state.used_bytes > space.capacity * 4 // 5:
            return SpaceVerdict.THROTTLED
        return self._check_room(cost, only_deletes=only_deletes)

    def _check_room(self, cost: WriteCost, *, only_deletes: bool) -> SpaceVerdict:
        space = self.space
        # At worst, each pair lands on a full page of its own, which is copied and split.
        growth = 2 * cost.stored + 2 * min(cost.pairs * PAGE_BYTES, space.state.leaf_bytes)
        # A small write is exempt from the file limit, so that free pages are still used.
        below_limit = _file_limit_bytes(space.capacity) - space.state.file_bytes
        if growth > max(below_limit, _overshoot_bytes(space.capacity)):
            will_shrink = space.is_busy or (self.compaction_fits and _is_compaction_useful(space))
            return SpaceVerdict.WAIT if will_shrink else SpaceVerdict.TOO_LARGE
        can_apply = growth + cost.stored <= space.free - last_reserve_bytes(space.capacity)
        if can_apply and room_needed(cost) <= self.room:
            return SpaceVerdict.FITS
        if self.can_reclaim:
            return SpaceVerdict.WAIT
        return SpaceVerdict.FITS if can_apply and only_deletes else SpaceVerdict.TOO_LARGE


def _is_compaction_useful(space: Space) -> bool:
    """Return whether a compaction frees clearly more than the pages that checkpoints pin."""
    return space.may_compact and space.state.file_bytes - space.packed >= space.capacity // 32


def _used_after_deletes(space: Space, tombstones: int) -> int:
    """Return the pages in use once every key has a tombstone. A split leaves pages half full."""
    leaves = space.state.leaf_bytes
    others = space.state.used_bytes - leaves
    return others + max(leaves, 2 * (max(0, space.packed - others) + tombstones))


def admit(space: Space, *, was_refusing: bool = False) -> SpaceDecision:
    """Decide which writes are allowed, and whether a compaction is due.

    After `was_refusing`, ordinary writes resume only with a margin, so that they do not flap.
    """
    capacity = space.capacity
    file = space.state.file_bytes
    last_reserve = last_reserve_bytes(capacity)
    overshoot = _overshoot_bytes(capacity)
    room = space.free - last_reserve - min(space.segment, capacity // 32) - space.uncopied
    needed = capacity // 24 + space.wanted
    compaction_fits = space.packed + last_reserve // 2 <= space.free + space.log_applied
    can_compact = compaction_fits and _is_compaction_useful(space)

    tombstones = _tombstone_bytes(space.state.pairs, space.key_bytes)
    # Pages that are less than three quarters full count as if they had been compacted.
    in_use = min(space.state.used_bytes, space.packed * 4 // 3)
    data = max(in_use, space.packed + tombstones)
    after_deletes = _used_after_deletes(space, tombstones)
    below_file_limit = _file_limit_bytes(capacity) - after_deletes
    # The factor scales the file limit to about the data limit, so that the two are comparable.
    available = min(data_limit_bytes(capacity) - data, below_file_limit * 4 // 5)
    if not (space.is_busy or can_compact):
        # Fragmentation or other programs' files can use up the space before the data does.
        spare = room + space.log_applied - capacity // 16
        available = min(available, spare + file - space.state.used_bytes) if spare > 0 else 0
    if available <= (overshoot // 2 if was_refusing else 0):
        available = 0

    is_urgent = (
        room + space.log_applied < needed
        or (space.wanted > 0 and not space.log_applied)  # a write waits for the file to shrink
        or (not available and after_deletes == space.state.used_bytes)  # the pages are half empty
    )
    gain_min = min(COMPACTION_GAIN_BYTES, capacity // 32)
    is_mostly_empty = in_use < file // 2 and file - in_use >= gain_min and space.may_compact
    return SpaceDecision(
        space=space,
        data=data,
        available=available,
        room=room,
        deletes=space.free + space.log_applied >= last_reserve or space.is_busy,
        is_short=room < needed,
        can_reclaim=space.is_busy or can_compact or space.log_applied > 0,
        compaction_fits=compaction_fits,
        compaction_due=(can_compact and is_urgent) or (compaction_fits and is_mostly_empty),
        may_wait=not is_urgent,
    )
