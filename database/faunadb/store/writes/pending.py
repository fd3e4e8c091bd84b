"""The computation of the entries and totals of pending documents with the commit's timestamp.

A query withholds its writes to each index that has a pending document (`indexes/commit_time.py`).
The leader adds the final entries to them, checks the unique constraints at the tip, and returns
them to the effects. See safety rule 52 in `docs/internals/safety.md`.
"""

from collections.abc import Callable, Generator
from itertools import islice
from typing import Any

import msgspec

from faunadb.model.schema import CollectionDefinition, Document, IndexDefinition, Schema
from faunadb.model.value_codec import decode_value
from faunadb.model.values import Fields, Time, resolved
from faunadb.store.indexes.commit_time import (
    FieldEvaluator,
    PendingDocument,
    entries_or_increments,
    with_values,
)
from faunadb.store.indexes.entries import Entry, IndexContext
from faunadb.store.keyspace.ports import Reader, stored_bytes
from faunadb.store.meter import meter_of
from faunadb.store.writes.buffer import Buffer
from faunadb.store.writes.constraints import check_unique
from faunadb.store.writes.effects import PART_PAIRS_MAX, Effects
from faunadb.store.writes.increments import buffer_increments


def with_final_entries(
    effects: Effects,
    schema: Schema,
    evaluator: FieldEvaluator,
    tip: Callable[[], Reader],
    ts: int,
    *,
    on_index: Callable[[CollectionDefinition, IndexDefinition], object] = lambda *_: None,
) -> Generator[None, None, Effects]:
    """Return `effects` without pending documents, for a commit at `ts`. Yield after each step.

    A step handles one document, one unique entry or one part of the writes, with a new result of
    `tip`. No other transaction may be added to the tip meanwhile. `on_index` is called before each
    step that works on an index. Raises the `QueryError` of a query that writes these entries
    itself.
    """
    pending = effects.pending
    assert pending is not None
    buffer = Buffer(tip(), schema.scope, ts)
    buffer.reserved_bytes = pending.other_bytes + len(effects.audit)
    if any(schema.collections[coll].constraints for coll in pending.collections):
        buffer.prepare_scans()
    for start in range(0, len(pending.writes), PART_PAIRS_MAX):
        part = pending.writes[start : start + PART_PAIRS_MAX]
        buffer.growth_bytes += sum([growth_bytes for _, _, growth_bytes in part])
        buffer.write([(key, Entry(raw, None, growth_bytes=growth)) for key, raw, growth in part])
        yield
    unchecked: list[tuple[CollectionDefinition, IndexDefinition, bytes]] = []
    for document in pending.documents:
        buffer.reader = tip()
        active = schema.collections[document.coll]
        coll = active if document.index in active.maintained_by_id else active.staged
        assert coll is not None, "a schema change conflicts with the query"
        index = coll.maintained_by_id[document.index]
        on_index(coll, index)
        entries = _add_entries(buffer, evaluator, coll, index, document)
        if index.unique and coll is active:  # A staged constraint is not enforced.
            # The query has checked its provisional entries, and those checks are in its read set.
            checked = set(document.provisional)
            unchecked += [
                (coll, index, prefix)
                for prefix, entry in entries.items()
                if prefix not in checked and not entry.is_unlisted
            ]
        yield
    for coll, index, prefix in unchecked:
        on_index(coll, index)
        buffer.reader = tip()
        check_unique(coll, [(index, {prefix: buffer.own[prefix]})], {}, buffer)
        yield
    return (yield from _with_writes(effects, buffer))


def _add_entries(
    buffer: Buffer,
    evaluator: FieldEvaluator,
    coll: CollectionDefinition,
    index: IndexDefinition,
    pending: PendingDocument,
) -> dict[bytes, Entry]:
    """Buffer the final entries or increments of a document, and return the entries."""
    meter = meter_of(buffer.reader)
    meter.charge_decoding(pending.data + pending.known)
    data = _decode(pending.data, buffer.ts)
    values = _decode(pending.known, buffer.ts)
    ttl: Any = decode_value(pending.ttl)
    document = Document(coll.id, pending.doc_id, buffer.ts, data, ttl, pending.original_ts)
    steps = []
    for path in index.paths:
        name = str(path.parts[0])
        if name in coll.computed_field_names and name not in values:
            values[name], spent = evaluator.compute_pending(coll, name, document, buffer.ts)
            steps.append(spent)
    context = IndexContext(buffer.scope, coll, evaluator.compute, buffer.ts, meter)
    context = with_values(context, values)
    entries, increments = entries_or_increments(context, index, document)
    buffer.reserved_bytes += pending.size_bytes(steps, entries, increments)
    buffer_increments(buffer, increments)
    buffer.write(entries.items())  # It checks the size even without entries.
    return entries


def _decode(encoded: bytes, ts: int) -> Fields:
    fields = resolved(decode_value(encoded), Time.from_micros(ts))
    assert isinstance(fields, dict)
    return fields


def _with_writes(effects: Effects, buffer: Buffer) -> Generator[None, None, Effects]:
    """Return `effects` with the writes of `buffer` after their own, which keep their positions."""
    writes = [*effects.writes]
    increments = [*effects.increments]
    size_bytes = effects.stored_bytes + buffer.growth_bytes
    remaining = iter(buffer.own.items())
    while part := list(islice(remaining, PART_PAIRS_MAX)):
        pairs = [(prefix, entry.raw) for prefix, entry in part]
        increments += [at for at, (_, entry) in enumerate(part, len(writes)) if entry.growth_bytes]
        writes += pairs
        size_bytes += stored_bytes(pairs)
        yield
    return msgspec.structs.replace(
        effects,
        writes=tuple(writes),
        increments=tuple(increments),
        stored_bytes=size_bytes,
        growth_bytes=effects.growth_bytes + buffer.growth_bytes,
        pending=None,
    )
