"""Cached authentication reads, which are revalidated in each snapshot.

A saved view holds the versions that its lookups found. A later snapshot repeats the lookups and
compares the bytes, which is much cheaper than decoding and interpreting them again. No component
has to announce a write, so the comparison is equally valid at the tip, in the applied state, in a
worker, and after the state or the log has been replaced.
"""

import msgspec

from faunadb.model.schema import Document
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import Reader

# The start and the end of a lookup's keys, without the snapshot's timestamp, and the pair it found.
Lookup = tuple[bytes, bytes, tuple[bytes, bytes] | None]


class SavedView(msgspec.Struct, frozen=True):
    """A view of `database` without writes, as it was at `ts`. Times are in microseconds.

    `points` and `ranges` are its read set, and `lookups` are the results of reading `points`.
    `valid_before` is the earliest TTL among the versions read, or None if none has one.
    """

    database: int
    schema_version: int
    ancestors: tuple[Document, ...]
    ts: int
    valid_before: int | None
    bytes_read: int
    points: frozenset[bytes]
    ranges: tuple[tuple[bytes, bytes], ...]
    lookups: tuple[Lookup, ...]

    def is_unchanged(self, reader: Reader, ts: int) -> bool:
        """Return whether the snapshot at `ts` has the same versions, and none of them has expired.

        An earlier snapshot never qualifies, because an expired version may be live in it.
        """
        if ts < self.ts or (self.valid_before is not None and ts >= self.valid_before):
            return False
        suffix = keys.suffix(ts)
        for prefix, end, found in self.lookups:
            if reader.first(prefix + suffix, end) != found:
                return False
        return True


def look_up(reader: Reader, points: frozenset[bytes], ts: int) -> tuple[Lookup, ...]:
    """Return the newest stored pair of each prefix in `points` at or before `ts`."""
    suffix = keys.suffix(ts)
    bounds = [(prefix, keys.after(prefix)) for prefix in sorted(points)]
    return tuple([(prefix, end, reader.first(prefix + suffix, end)) for prefix, end in bounds])
