"""The division of a step of an index build into parts, each of which is one transaction.

The entries of consecutive documents are spread over the whole index, and a commit copies every page
that it changes. A step therefore sorts many entries, so that each part changes few pages. Only the
last part advances the build, so a step that is interrupted is repeated as a whole.

Invariant: every part has the base and the read set of its step, and is validated on its own (safety
rule 13 in `docs/internals/safety.md`).
"""

from bisect import bisect_left

import msgspec
from msgspec.structs import replace

from faunadb.store.keyspace import keys
from faunadb.store.keyspace.blocks import key_of
from faunadb.store.keyspace.ports import stored_bytes
from faunadb.store.writes.effects import Effects

PART_ENTRIES_MAX = 900  # Few enough to be proposed at once.


def first_part(step: Effects) -> Effects:
    """Return the first part of a step, with the others in `later_parts`."""
    if step.increments:  # They must not be repeated.
        return step
    writes = sorted(step.writes, key=key_of)
    first = bisect_left(writes, (keys.INDEXES,))
    end = bisect_left(writes, (keys.successor(keys.INDEXES),))
    parts = []
    rest_bytes = step.stored_bytes
    earlier = replace(step, deferred=(), schema_changed=False)
    for start in range(first, end - PART_ENTRIES_MAX, PART_ENTRIES_MAX):
        entries = tuple(writes[start : start + PART_ENTRIES_MAX])
        parts.append(replace(earlier, writes=entries, stored_bytes=stored_bytes(entries)))
        rest_bytes -= parts[-1].stored_bytes
    del writes[first : first + PART_ENTRIES_MAX * len(parts)]
    parts.append(replace(step, writes=tuple(writes), stored_bytes=rest_bytes))
    return replace(parts[0], later_parts=tuple(map(msgspec.msgpack.encode, parts[1:])))


def next_part(later_parts: tuple[bytes, ...]) -> Effects:
    """Decode the first of these parts, and return it with the others in `later_parts`."""
    part = msgspec.msgpack.decode(later_parts[0], type=Effects)
    return replace(part, later_parts=later_parts[1:])
