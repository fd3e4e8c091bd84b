"""Computation of the index entries of a document version.

A document has one entry for each distinct combination of its terms and values. A multi-value
(`mva`) path contributes each element of its array, and of the arrays nested in it. An index without
terms contains every document.

Two kinds of entry serve only the query planner. One has null for every term, which a call of the
index never finds. The other is a copy of an entry whose first value is a string. Its strings sort
by code unit, as in `order` and `<`, and not by collation.
The entries of a text index are described in `text.py`, and marks in `marks.py`.

The key of an entry that contains a `TransactionTime` is unknown until the transaction has a
timestamp. The writing query sees the entry at a provisional key, based on its snapshot time. A
`DeferredKey` (`deferred.py`) holds the data needed to compute the final key. `commit_time.py` lists
the cases in which that is not enough.

Note: an index can cover computed fields. The `Compute` callback must be pure and returns None if
the field would fail in a query too. It receives the snapshot time in microseconds, which stands in
for the timestamp of an uncommitted version.
"""

from collections.abc import Callable, Container, Iterable, Sequence
from itertools import product
from math import prod

import msgspec

from faunadb.errors import QueryError
from faunadb.model.field_types import admits
from faunadb.model.schema import (
    INDEX_MIN,
    CollectionDefinition,
    Document,
    IndexDefinition,
    IndexStatus,
    Path,
    are_all_null,
)
from faunadb.model.value_codec import encode_value
from faunadb.model.values import TRANSACTION_TIME, Date, Ref, Time, Value, flattened, resolved
from faunadb.store.indexes import text
from faunadb.store.indexes.deferred import DeferredKey, deferred_key
from faunadb.store.indexes.equal_terms import MAY_HOLD_NUMBERS
from faunadb.store.indexes.marks import is_irregular
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.key_encoding import (
    DEPTH_MAX,
    has_transaction_time,
    in_code_units,
    nesting_depth,
)
from faunadb.store.keyspace.mvcc import NO_VALUES, PLACEHOLDER, encode_version
from faunadb.store.meter import UNMETERED, Meter

Compute = Callable[[CollectionDefinition, str, Document, int], Value]

OUTDATED = (
    "It was built with another collation or text analysis. It is rebuilt in the background once "
    "all members run the same version."
)
INDEX_KEY_BYTES_MAX = 64_000
ENTRIES_PER_VERSION_MAX = 10_000  # Per document and index.
_COLUMN_VALUE_BYTES = 1024  # The memory for finding one term or value of an entry.
_POSTING_BYTES = 4096  # Leaves the event loop about 1,000 postings to write.
_UNCHARGED_COLUMNS_MAX = 4  # An entry with up to this many is encoded first, and charged then.


class Entry(msgspec.Struct, frozen=True, gc=False):
    """An encoded version to write. `deferred` is set if its key prefix is provisional.

    `is_unlisted` is set for a mark and for an entry whose terms are all null. If `growth_bytes` is
    set, `raw` is an increment (`totals.py`), and its total can be larger by that much. `terms` is
    set in a unique constraint if equal terms may have another key (`equal_terms.py`).
    """

    raw: bytes
    deferred: DeferredKey | None
    is_unlisted: bool = False
    growth_bytes: int = 0
    terms: Sequence[Value] = ()


_ENTRY_WITHOUT_VALUES = Entry(NO_VALUES, None)
_SINGLE_TERMS = frozenset({str, int, float, bool, bytes, Time, Date, Ref})  # Encoded as they are.
_SHORT_VALUES = _SINGLE_TERMS - {str, bytes}  # They need neither a copy nor a check of their size.
_COMPLETE = IndexStatus.COMPLETE  # Looking up an enum member takes as long as a call.


class IndexContext(msgspec.Struct, frozen=True, gc=False):
    """The database, collection, field evaluator and snapshot time for computing index entries."""

    scope: int
    coll: CollectionDefinition
    compute: Compute
    now_us: int
    meter: Meter = UNMETERED


def check_current(index: IndexDefinition) -> None:
    """Raise `invalid_index_invocation` for an outdated index, whose reads could miss entries."""
    if index.is_outdated:
        message = f"The index `{index.name}` is not queryable. {OUTDATED}"
        raise QueryError("invalid_index_invocation", message)


def unchanged_indexes(coll: CollectionDefinition, old: Document, new: Document) -> set[int]:
    """Return the IDs of the indexes and aggregates that provably hold the same for two versions.

    Both versions must be migrated to the definition `coll`.
    """
    if old.ttl != new.ttl:
        return set()
    changed = {
        name
        for name in coll.indexed_field_names
        if (before := old.data.get(name)) is not (after := new.data.get(name))
        and encode_value(before) != encode_value(after)  # Equality would confuse 1, 1.0 and true.
    }
    return {number for number, names in coll.index_inputs.items() if changed.isdisjoint(names)}


def affected_indexes(
    coll: CollectionDefinition, unchanged: Container[int], *, holds_entries: bool
) -> Sequence[IndexDefinition]:
    """Return the indexes whose entries must be computed to replace a stored version.

    An index that is being built is always included, because it may be unable to hold that version.
    So is a unique index, unless the version still `holds_entries`: another document may have taken
    its terms.
    """
    return [
        index
        for index in coll.maintained_indexes
        if index.id not in unchanged
        or index.status is not _COMPLETE
        or (index.unique and not holds_entries)
    ]


def compute_entries(
    context: IndexContext, index: IndexDefinition, document: Document
) -> dict[bytes, Entry]:
    """Return a document's entries in `index`, and its mark if it needs one, by key prefix.

    An outdated index gets none. Raises `invalid_request` if there are too many entries or one is
    too large, and `Unindexable`.
    """
    if index.is_outdated:
        return {}
    if index.fits is not None and admits(index.fits, document.data, context.meter.check_time):
        return {}
    if (names := index.field_names) is None or index.id in context.coll.computed_index_ids:
        row = indexed_row(context, index, document)
    else:
        row = [*map(document.data.get, names)]
    found = entries_for(context, index, row, document.id, document.ttl)
    if index.has_marks and is_irregular(context.coll, index, document.data):
        mark = keys.entry_prefix(keys.marks_prefix(context.scope, index.id), b"", document.id)
        found[mark] = Entry(encode_version([], document.ttl), None, is_unlisted=True)
    return found


def indexed_row(context: IndexContext, index: IndexDefinition, document: Document) -> list[Value]:
    """Return the values of `document` at `index.paths`."""
    return [value_at(context, path.parts, document) for path in index.paths]


def entries_for(
    context: IndexContext, index: IndexDefinition, row: list[Value], doc_id: int, ttl: Time | None
) -> dict[bytes, Entry]:
    """Return the entries, but not the mark, of a document that has `row` at `index.paths`."""
    if index.text is not None:
        return _text_entries(context, index, row, doc_id, ttl)
    if len(row) > _UNCHARGED_COLUMNS_MAX:  # Every path can lead to the same large value.
        for value in row:
            context.meter.charge_decoding(encode_value(value))
        context.meter.check_time()
    if row and ttl is None and _SINGLE_TERMS.issuperset(map(type, row)):
        count = len(index.terms)
        terms = row[:count]
        values = row[count:]
        encoded = encode_value(terms)
        is_short = not values or _SHORT_VALUES.issuperset(map(type, values))
        if is_short and len(encoded) <= INDEX_KEY_BYTES_MAX:
            context.meter.charge_decoding(encoded)
            head = keys.terms_prefix(context.scope, index.id, terms, encoded)
            if index.unique and _may_have_equal_keys(context, index, terms):
                return {keys.entry_prefix(head, b"", doc_id): Entry(NO_VALUES, None, terms=terms)}
            if not values:
                return {keys.entry_prefix(head, b"", doc_id): _ENTRY_WITHOUT_VALUES}
            context.meter.charge_sorting(values)
            prefix = keys.entry_prefix(head, keys.values_key(values, index.descending), doc_id)
            return {prefix: Entry(encode_version(values, None), None)}
    return _combined_entries(context, index, row, doc_id, ttl)


def _text_entries(
    context: IndexContext, index: IndexDefinition, row: list[Value], doc_id: int, ttl: Time | None
) -> dict[bytes, Entry]:
    """Return a document's postings, word list and folded text."""
    assert index.text is not None
    term_count = len(index.terms)
    postings, folded_text = text.analyze(row[term_count:], index.text.language, context.meter)
    if not postings:
        return {}
    columns = [_column(context, *pair) for pair in zip(index.terms, row, strict=False)]
    count = len(postings) * prod(map(len, columns))
    _check_count(index, doc_id, count, text.POSTINGS_MAX)
    if len(folded_text) > text.FOLDED_TEXT_BYTES_MAX:
        raise QueryError(
            "invalid_request",
            f"The words of doc {doc_id} take {len(folded_text)} bytes in the text index "
            f"{index.name}, which exceeds the limit of {text.FOLDED_TEXT_BYTES_MAX}. Split the "
            "text among several documents.",
        )
    context.meter.charge_memory(_POSTING_BYTES * count)
    heads = []
    entry = Entry(encode_version([], ttl), None)
    for terms in product(*columns):
        context.meter.charge_decoding(encode_value([*terms]))
        if has_transaction_time([*terms]):
            raise QueryError(
                "invalid_request",
                f"A term of the text index {index.name} cannot be the transaction's time. Store "
                "`Time.now()` in place of `TransactionTime()`.",
            )
        heads.append(keys.terms_prefix(context.scope, index.id, terms))
    found = {keys.entry_prefix(head, one, doc_id): entry for head in heads for one in postings}
    words = text.SEPARATOR.join([b"", *postings, b""])
    word_list = encode_version([words, *[head[keys.HEAD_BYTES :] for head in heads]], ttl)
    head = keys.index_prefix(context.scope, index.id)
    found[keys.entry_prefix(head, text.WORD_LIST, doc_id)] = Entry(word_list, None)
    in_order = encode_version([folded_text], ttl)
    found[keys.entry_prefix(head, text.FOLDED_TEXT, doc_id)] = Entry(in_order, None)
    return found


def _combined_entries(
    context: IndexContext, index: IndexDefinition, row: list[Value], doc_id: int, ttl: Time | None
) -> dict[bytes, Entry]:
    """Return an entry for each combination of the terms and values in `row`."""
    terms, values = combinations(context, index, row, doc_id)
    found: dict[bytes, Entry] = {}
    positions: dict[tuple[bytes, bool], bytes] = {}  # Each value is sorted once for all terms.
    for term in terms:
        is_unlisted = None in term and are_all_null(term)
        if is_unlisted and index.id < INDEX_MIN:
            continue  # The planner does not use the indexes of system collections.
        encoded = encode_value([*term])
        head = keys.terms_prefix(context.scope, index.id, term, encoded)
        kept = term if index.unique and _may_have_equal_keys(context, index, term) else ()
        for value in values:
            raw = encode_version(value, ttl)
            if len(raw) > INDEX_KEY_BYTES_MAX or len(encoded) > INDEX_KEY_BYTES_MAX:
                raise _too_large(index, raw if len(raw) > INDEX_KEY_BYTES_MAX else encoded)
            # The bytes of a placeholder can also occur inside a number or a string.
            is_deferred = (raw + encoded).find(PLACEHOLDER) >= 0 and has_transaction_time(
                [*term, *value]
            )
            has_copy = value and type(value[0]) is str and _has_copies(context, index)
            for is_copy in (False, True) if has_copy else (False,):
                context.meter.charge_decoding(raw + encoded)
                position = None if is_deferred else positions.get((raw, is_copy))
                # This also counts the entry itself.
                context.meter.charge_sorting(value if value and position is None else (None,))
                columns = in_code_units(value) if is_copy else value
                deferred = None
                if is_deferred:
                    _check_depth([*term, *value])
                    deferred = deferred_key(
                        head, [*term], columns, index.descending, doc_id, is_copy=is_copy
                    )
                    prefix = deferred.prefix_at(context.now_us)
                    kept = [resolved(one, Time.from_micros(context.now_us)) for one in kept]
                else:
                    if position is None:
                        position = keys.values_key(columns, index.descending) if columns else b""
                        positions[raw, is_copy] = position
                    start = keys.copy_prefix(head) if is_copy else head
                    prefix = keys.entry_prefix(start, position, doc_id)
                if prefix not in found:
                    found[prefix] = Entry(raw, deferred, is_unlisted, 0, kept)
    return found


def _may_have_equal_keys(
    context: IndexContext, index: IndexDefinition, terms: Sequence[Value]
) -> bool:
    is_numeric = not MAY_HOLD_NUMBERS.isdisjoint(map(type, terms))
    return is_numeric and index.id in context.coll.numeric_constraint_ids


def combinations(
    context: IndexContext, index: IndexDefinition, row: list[Value], doc_id: int
) -> tuple[Iterable[Sequence[Value]], Sequence[list[Value]]]:
    """Return the combinations of the terms in `row`, and those of the values."""
    term_count = len(index.terms)
    if list not in map(type, row):
        return (row[:term_count],), (row[term_count:],)
    columns = [_column(context, *pair) for pair in zip(index.paths, row, strict=True)]
    count = prod(map(len, columns))
    _check_count(index, doc_id, count, ENTRIES_PER_VERSION_MAX)
    context.meter.charge_memory(8 * len(columns) * count)
    return product(*columns[:term_count]), [*map(list, product(*columns[term_count:]))]


def _has_copies(context: IndexContext, index: IndexDefinition) -> bool:
    """Return whether the planner could read the values of `index` in code unit order."""
    is_computed = index.values[0].path.parts[0] in context.coll.computed_field_names
    return not is_computed and not any(value.path.mva for value in index.values)


def _check_count(index: IndexDefinition, doc_id: int, count: int, count_max: int) -> None:
    if count > count_max:
        subject = f"index {index.name}" if index.name else "a unique constraint"
        raise QueryError(
            "invalid_request",
            f"Index entries for doc {doc_id} and {subject} are {count}, which "
            f"exceeds the limit of {count_max}",
            hints=("Index fewer values, or split them among several documents.",),
        )


def _check_depth(row: list[Value]) -> None:
    """Limit what the leader traverses for a deferred key. A computed value can have any depth."""
    if nesting_depth(row) > DEPTH_MAX + 1:
        raise QueryError(
            "invalid_request",
            f"An index entry cannot be nested more than {DEPTH_MAX} levels deep. Index a field "
            "that has a flatter value.",
        )


def _too_large(index: IndexDefinition, key: bytes) -> QueryError:
    subject = f"the index `{index.name}`" if index.name else "a unique constraint"
    return QueryError(
        "invalid_request",
        f"Key bytes ({len(key)}) exceeds threshold ({INDEX_KEY_BYTES_MAX})",
        hints=(f"An entry of {subject} is too large. Shorten its values, or index fewer fields.",),
    )


def _column(context: IndexContext, path: Path, value: Value) -> list[Value]:
    """Return the value of `path` in a list, or the distinct elements of an `mva` array."""
    if path.mva and isinstance(value, list):
        elements = flattened(value)
        context.meter.charge_memory(_COLUMN_VALUE_BYTES * len(elements))
        return _distinct(elements) or [None]
    return [value]


def _distinct(values: list[Value]) -> list[Value]:
    return list({encode_value(keys.canonical(value)): value for value in values}.values())


def value_at(context: IndexContext, path: tuple[str | int, ...], document: Document) -> Value:
    """Return the value of a stored field, a computed field or the metadata of `document`."""
    first = path[0]
    rest = path[1:]
    if first in _META:
        return None if rest else _META[first](document)
    if first == "data":
        return get_path(document.data, rest)
    if first in context.coll.computed_field_names:
        context.meter.charge_memory(_COLUMN_VALUE_BYTES)
        return get_path(context.compute(context.coll, str(first), document, context.now_us), rest)
    return get_path(document.data, path)


_META: dict[str | int, Callable[[Document], Value]] = {
    "id": lambda document: document.id,
    "ttl": lambda document: document.ttl,
    "ts": lambda document: (
        TRANSACTION_TIME if (ts := document.shown_ts) is None else Time.from_micros(ts)
    ),
}


def get_path(value: Value, path: Sequence[str | int]) -> Value:
    for part in path:
        if isinstance(value, dict):
            value = value.get(str(part))
        elif isinstance(value, list):
            at = part if isinstance(part, int) else -1
            value = value[at] if 0 <= at < len(value) else None
        elif isinstance(value, Ref):
            value = {"id": value.id, "coll": value.coll}.get(str(part))
        else:
            return None
    return value
