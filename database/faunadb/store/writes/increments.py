"""The buffering of increments, and their conversion into new versions of totals on the leader.

A query buffers an increment under the key of its total, without reading that total. Writers
therefore do not conflict with each other. The leader adds each increment to the total at the tip
directly before it proposes the transaction, so the log contains only ordinary versions. See safety
rule 40 in `docs/internals/safety.md`.
"""

from collections.abc import Callable, Generator, Sequence
from operator import neg

import msgspec

from faunadb.model.schema import Document, IndexDefinition
from faunadb.store.indexes.entries import Entry, IndexContext
from faunadb.store.indexes.totals import (
    NUMBER_BYTES,
    Increments,
    add_document,
    encode_total,
    incremented,
)
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import prefix_of
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.ports import Reader
from faunadb.store.writes.buffer import Buffer
from faunadb.store.writes.effects import REPLACED_MAX, Effects, Writes

PART_INCREMENTS_MAX = 64  # Resolved in one step. Each may need a page that is not in memory.


def buffer_increments(buffer: Buffer, increments: Increments, *, undo: bool = False) -> None:
    """Add `increments` to those in `buffer`, or subtract them. Raises as `Buffer.write` does."""
    entries = []
    for prefix, (header, terms, numbers) in increments.items():
        raw = encode_total(header, terms, [*map(neg, numbers)] if undo else numbers)
        if prefix in buffer.own and raw != mvcc.DELETED:
            raw = incremented(buffer.own[prefix].raw, raw)
            buffer.discard_writes((prefix,))
        if raw != mvcc.DELETED:
            growth_bytes = NUMBER_BYTES * len(numbers)
            entries.append((prefix, Entry(raw, None, growth_bytes=growth_bytes)))
            buffer.growth_bytes += growth_bytes
    if entries:
        buffer.write(entries)


def count_document(
    buffer: Buffer, context: IndexContext, index: IndexDefinition, document: Document
) -> None:
    """Buffer the increments that add an existing document to the totals of `index`."""
    increments: Increments = {}
    add_document(increments, context, index, document)
    buffer_increments(buffer, increments)


def with_totals(effects: Effects, tip: Reader, ts: int) -> Effects:
    """Return `effects` with each increment replaced by the version of its total at `ts`."""
    writes = [*effects.writes]
    replaces = [*effects.replaces]
    _resolve(writes, replaces, effects.increments, tip, ts)
    return _resolved(effects, writes, replaces)


def with_totals_in_steps(
    effects: Effects, tip: Callable[[], Reader], ts: int
) -> Generator[Writes, None, Effects]:
    """Return the result of `with_totals`, and yield an empty part after each step.

    No other transaction may be added to the tip meanwhile.
    """
    writes = [*effects.writes]
    replaces = [*effects.replaces]
    positions = effects.increments
    for start in range(0, len(positions), PART_INCREMENTS_MAX):
        _resolve(writes, replaces, positions[start : start + PART_INCREMENTS_MAX], tip(), ts)
        yield ()
    return _resolved(effects, writes, replaces)


def _resolve(
    writes: list[Pair],
    replaces: list[tuple[int, int]],
    positions: Sequence[int],
    tip: Reader,
    ts: int,
) -> None:
    suffix = keys.suffix(ts)
    for position in positions:
        prefix, increment = writes[position]
        key, total = tip.first(prefix + suffix, prefix + keys.AFTER) or (b"", b"")
        # A forged backup can have a longer key that begins with the prefix.
        if prefix_of(key) == prefix and (total[0] == mvcc.LIVE or mvcc.is_live(total, ts)):
            writes[position] = prefix, incremented(total, increment)
            replaces.append((position, keys.key_ts(key)))
        else:
            replaces.append((position, 0))


def _resolved(effects: Effects, writes: list[Pair], replaces: list[tuple[int, int]]) -> Effects:
    return msgspec.structs.replace(
        effects, writes=tuple(writes), replaces=tuple(replaces[:REPLACED_MAX]), increments=()
    )
