"""The totals of an index that declares aggregates, and the increments by which writes change them.

A total counts and sums the documents that have the same terms and expire at the same time. It has
the TTL of those documents, so it expires with them. Its key is that of an index entry, with the
expiry time in place of the document ID. Its payload is the array [terms, numbers]:

    numbers   the documents, and for each summed field: the sum of its integers, their number, and
              the number of its other values apart from null

An increment has the same encoding. The leader adds it to the stored total when it orders the
transaction (`writes/increments.py`), so a write does not read the totals that it changes.

Note: a sum is exact. If a number exceeds 64 bits, all numbers are stored as decimal strings.
"""

from collections.abc import Container
from operator import add
from typing import Any

from faunadb.errors import Malformed
from faunadb.model.schema import (
    OTHER_TERM,
    Document,
    IndexDefinition,
    is_counted_term,
)
from faunadb.model.value_codec import decode_value, encode_value
from faunadb.model.values import LONG_MAX, Long, Time, Value
from faunadb.store.documents import as_staged
from faunadb.store.indexes.entries import IndexContext, combinations, indexed_row
from faunadb.store.keyspace import keys, mvcc

NUMBER_BYTES = 21  # The average size of the numbers of a total is less, even as strings.
_NEVER_US = LONG_MAX  # The expiry time in the key of a total without a TTL.
_NEVER = keys.entry_prefix(b"", b"", _NEVER_US)  # The end of the prefix of such a total.
_WITHOUT_TTL = bytes((mvcc.LIVE,))
_INCREMENT_BYTES = 1024  # The memory of one increment.
# By key prefix: the tag and the TTL of the total's versions, its terms, and the numbers to add.
Increments = dict[bytes, tuple[bytes, list[Value], list[int]]]


def increments_between(
    context: IndexContext,
    old: Document | None,
    new: Document | None,
    unchanged: Container[int] = (),
) -> Increments:
    """Return the increments for replacing `old` with `new`, in the active and the staged schema.

    None stands for a document that does not exist. The aggregates whose IDs are in `unchanged`
    are skipped. If the versions add the same to any others, their increments cancel each other.
    """
    found: Increments = {}
    coll = context.coll
    for index in coll.maintained_aggregates:
        if index.id in unchanged:
            continue
        context.meter.charge_memory(_INCREMENT_BYTES)
        if old is not None:
            add_document(found, context, index, old, sign=-1)
        if new is not None:
            add_document(found, context, index, new)
    if (staged := coll.staged) is not None and staged.aggregates:
        scope = context.scope
        meter = context.meter
        found |= increments_between(
            IndexContext(scope, staged, context.compute, context.now_us, meter),
            old and as_staged(staged, old, meter),
            new and as_staged(staged, new, meter),
        )
    return found


def _row(context: IndexContext, index: IndexDefinition, document: Document) -> list[Value]:
    """Return the terms and the summed values of a document."""
    if (names := index.field_names) is not None and index.id not in context.coll.computed_index_ids:
        return [*map(document.data.get, names)]
    row = indexed_row(context, index, document)
    for place, value in enumerate(index.values, len(index.terms)):
        if not value.path.is_regular_in(document.data, is_term=False):
            row[place] = False  # A query would fail here, or follow a reference.
    return row


def add_document(
    increments: Increments,
    context: IndexContext,
    index: IndexDefinition,
    document: Document,
    *,
    sign: int = 1,
) -> None:
    """Add a document to `increments`, or subtract it if `sign` is -1."""
    end = _NEVER
    header = _WITHOUT_TTL
    if document.ttl is not None:
        expiry_us = min(-(-document.ttl.nanos // 1000), _NEVER_US - 1)
        if expiry_us <= context.now_us:
            return  # Its totals have expired too.
        header = mvcc.encode_version(None, Time.from_micros(expiry_us))[:-1]
        end = keys.entry_prefix(b"", b"", expiry_us)
    row: list[Any] = _row(context, index, document)
    term_count = len(index.terms)
    numbers = [sign]
    for value in row[term_count:]:
        if type(value) is int or type(value) is Long:
            numbers += sign * value, sign, 0
        else:
            numbers += 0, 0, 0 if value is None else sign
    terms = row[:term_count]
    is_single = all(map(is_counted_term, terms))
    for one in (terms,) if is_single else _combined_terms(context, index, row, document.id):
        prefix = keys.terms_prefix(context.scope, index.id, one) + end
        known = increments.get(prefix)
        increments[prefix] = header, one, [*map(add, known[2], numbers)] if known else numbers


def _combined_terms(
    context: IndexContext, index: IndexDefinition, row: list[Value], doc_id: int
) -> list[list[Value]]:
    """Return the distinct terms of the totals that count a document."""
    found: dict[bytes, list[Value]] = {}
    for terms in combinations(context, index, row, doc_id)[0]:
        context.meter.charge_memory(_INCREMENT_BYTES * len(row))
        counted = [term if is_counted_term(term) else OTHER_TERM for term in terms]
        found[encode_value(counted)] = counted
    return list(found.values())


def encode_total(header: bytes, terms: Value, numbers: list[Any]) -> bytes:
    """Encode a total or an increment after its tag and TTL. All zeros are a deletion."""
    if not any(numbers):
        return mvcc.DELETED
    try:
        return header + encode_value([terms, numbers])
    except OverflowError:
        return header + encode_value([terms, [*map(str, numbers)]])


def decode_total(raw: bytes) -> tuple[list[Value], list[int]]:
    """Return the terms and the numbers of a total or an increment."""
    payload: Any = decode_value(raw[mvcc.PAYLOAD_OFFSETS[raw[0]] :])
    return payload[0], [*map(int, payload[1])]


def incremented(total: bytes, increment: bytes) -> bytes:
    """Return the sum of two live versions that have the same key prefix.

    The leader calls this outside any failure boundary. A `total` that no writes can have produced
    comes from a forged backup, and counts as zero (safety rule 50).
    """
    offset = mvcc.PAYLOAD_OFFSETS[increment[0]]
    change: Any = decode_value(increment[offset:])
    terms, numbers = change
    size_bytes_max = len(increment) + NUMBER_BYTES * len(numbers)
    if len(total) > size_bytes_max:
        return increment
    try:
        old: Any = decode_value(total[offset:])
        sums = [*map(add, map(int, old[1]), map(int, numbers))]
    except Malformed, ArithmeticError, LookupError, TypeError, ValueError:
        return increment
    result = encode_total(increment[:offset], terms, sums)
    return result if len(result) <= size_bytes_max else increment
