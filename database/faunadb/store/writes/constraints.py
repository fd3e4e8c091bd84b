"""Enforcement of unique constraints: at most one live document for each tuple of terms.

A constraint's backing index has one entry per document and tuple, so a tuple is free if its key
range contains no other document. The check scans that range, which adds it to the read set. A
concurrent insert of the same tuple (a phantom) therefore causes a conflict. A tuple with numbers
can have several ranges, because 1 equals 1.0 (`indexes/equal_terms.py`).

Note: only the entries that a write adds are checked. Duplicates that are older than the constraint
can therefore still be updated.
"""

from collections.abc import Iterable, Mapping, Sequence

from faunadb.errors import QueryError
from faunadb.model.schema import CollectionDefinition, IndexDefinition
from faunadb.model.values import Value
from faunadb.store.indexes.entries import Entry
from faunadb.store.indexes.equal_terms import Terms, equal_terms
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.writes.buffer import Buffer

ConstraintFailure = tuple[tuple[tuple[str | int, ...], ...], str]


def check_unique(
    coll: CollectionDefinition,
    by_index: Iterable[tuple[IndexDefinition, Mapping[bytes, Entry]]],
    stored: Mapping[bytes, Entry],
    buffer: Buffer,
) -> None:
    """Raise `constraint_failure` if another live document has equal terms in a unique index.

    `by_index` pairs each unique index with the entries of one document of `coll`. `stored`
    holds the entries that the document had before the query.
    """
    failures: list[ConstraintFailure] = []
    for index, entries in by_index:
        for prefix, entry in entries.items():
            # An earlier write of this query may have released the entry.
            if prefix in stored and mvcc.is_live(
                buffer.own.get(prefix, stored[prefix]).raw, buffer.ts
            ):
                continue
            if other_holder(buffer, coll, index, prefix, entry) is not None:
                paths = tuple(path.parts for path in index.terms)
                failures.append((paths, "Failed unique constraint"))
                break
    if failures:
        raise QueryError(
            "constraint_failure", "Failed unique constraint.", constraint_failures=tuple(failures)
        )


def other_holder(
    buffer: Buffer, coll: CollectionDefinition, index: IndexDefinition, prefix: bytes, entry: Entry
) -> int | None:
    """Return the ID of another live document with the terms of a unique entry, if there is one."""
    for head in equal_heads(buffer, coll, index, prefix, entry):
        for holder in holders_of(buffer, head):
            if holder != keys.entry_doc_id(prefix):
                return holder
    return None


def equal_heads(
    buffer: Buffer, coll: CollectionDefinition, index: IndexDefinition, prefix: bytes, entry: Entry
) -> Iterable[bytes]:
    """Return each `terms_prefix` under which a document would conflict with a unique entry."""
    if entry.is_unlisted:
        return ()
    if not entry.terms:
        return (prefix[: -keys.ID_BYTES],)
    found = terms_to_look_up(buffer, coll, index, entry.terms)
    return (keys.terms_prefix(buffer.scope, index.id, terms) for terms in found)


def terms_to_look_up(
    buffer: Buffer, coll: CollectionDefinition, index: IndexDefinition, terms: Sequence[Value]
) -> list[Terms]:
    """Return the `equal_terms` of `terms`. The absence of the others is added to the read set."""

    def is_unused(head: bytes) -> bool:
        return buffer.lacks_terms(head, keys.successor(head))

    return equal_terms(buffer.scope, coll, index, terms, is_unused)


def holders_of(buffer: Buffer, head: bytes) -> Iterable[int]:
    """Return the IDs of the live documents under a `terms_prefix`, which are read on demand."""
    end = keys.successor(head)
    if buffer.lacks_terms(head, end):
        return ()
    return (keys.entry_doc_id(found.prefix) for found in buffer.live(head, end))
