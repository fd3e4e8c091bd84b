"""Enforcement of unique constraints: at most one live document for each tuple of terms.

A constraint's backing index has one entry per document and tuple, so a tuple is free if its key
range contains no other document. The check scans that range, which adds it to the read set. A
concurrent insert of the same tuple (a phantom) therefore causes a conflict.
"""

from collections.abc import Callable, Iterable, Iterator

from faunadb.errors import QueryError
from faunadb.model.schema import IndexDefinition
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import Version

Scan = Callable[[bytes, bytes], Iterator[Version]]
ConstraintFailure = tuple[tuple[tuple[str | int, ...], ...], str]


def check_unique(
    doc_id: int,
    prefixes: Iterable[tuple[IndexDefinition, Iterable[bytes]]],
    live_entries: Scan,
) -> None:
    """Raise `constraint_failure` if another live document has the same terms in a unique index.

    `prefixes` pairs each unique index with the entry prefixes of the document `doc_id`.
    """
    failures: list[ConstraintFailure] = [
        (tuple(path.parts for path in index.terms), "Failed unique constraint")
        for index, entries in prefixes
        if any(
            _is_taken(terms_prefix, doc_id, live_entries)
            for terms_prefix in _terms_prefixes(entries)
        )
    ]
    if failures:
        raise QueryError(
            "constraint_failure", "Failed unique constraint.", constraint_failures=tuple(failures)
        )


def _terms_prefixes(entries: Iterable[bytes]) -> set[bytes]:
    return {prefix[: keys.TERMS_HEAD_BYTES] for prefix in entries}


def _is_taken(terms_prefix: bytes, doc_id: int, live_entries: Scan) -> bool:
    return any(
        keys.entry_doc_id(found.prefix) != doc_id
        for found in live_entries(terms_prefix, keys.successor(terms_prefix))
    )
