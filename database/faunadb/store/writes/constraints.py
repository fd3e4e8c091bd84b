"""Enforcement of unique constraints: at most one live document for each tuple of terms.

A constraint's backing index has one entry per document and tuple, so a tuple is free if its key
range contains no other document. The check scans that range, which adds it to the read set. A
concurrent insert of the same tuple (a phantom) therefore causes a conflict.

Note: only the entries that a write adds are checked. Duplicates that are older than the constraint
can therefore still be updated.
"""

from collections.abc import Iterable, Iterator, Mapping

from faunadb.errors import QueryError
from faunadb.model.schema import IndexDefinition
from faunadb.store.indexes.entries import Entry
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.writes.buffer import Buffer

ConstraintFailure = tuple[tuple[tuple[str | int, ...], ...], str]


def check_unique(
    doc_id: int,
    by_index: Iterable[tuple[IndexDefinition, Mapping[bytes, Entry]]],
    stored: Mapping[bytes, Entry],
    buffer: Buffer,
) -> None:
    """Raise `constraint_failure` if another live document has the same terms in a unique index.

    `by_index` pairs each unique index with the entries of the document `doc_id`. `stored`
    holds the entries that the document had before the query.
    """
    failures: list[ConstraintFailure] = []
    for index, entries in by_index:
        for prefix, entry in entries.items():
            if entry.is_unlisted:
                continue
            # An earlier write of this query may have released the entry.
            if prefix in stored and mvcc.is_live(
                buffer.own.get(prefix, stored[prefix]).raw, buffer.ts
            ):
                continue
            if _other_holder(prefix, doc_id, buffer) is not None:
                paths = tuple(path.parts for path in index.terms)
                failures.append((paths, "Failed unique constraint"))
                break
    if failures:
        raise QueryError(
            "constraint_failure", "Failed unique constraint.", constraint_failures=tuple(failures)
        )


def other_holders(doc_id: int, entries: Mapping[bytes, Entry], buffer: Buffer) -> Iterator[int]:
    """Yield the ID of another live document for each of the unique `entries` that is shared."""
    for prefix, entry in entries.items():
        if not entry.is_unlisted and (other := _other_holder(prefix, doc_id, buffer)) is not None:
            yield other


def _other_holder(prefix: bytes, doc_id: int, buffer: Buffer) -> int | None:
    head = prefix[: -keys.ID_BYTES]
    end = keys.successor(head)
    if buffer.lacks_terms(head, end):
        return None
    holders = (keys.entry_doc_id(found.prefix) for found in buffer.live(head, end))
    return next((holder for holder in holders if holder != doc_id), None)
