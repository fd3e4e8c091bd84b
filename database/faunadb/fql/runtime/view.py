"""What a running program may ask of the database and do to it: one snapshot, one query.

The store implements this (`store/transaction.py`); the language never learns how. Everything
read is recorded by the implementation in the read set; everything written is buffered and seen
by later reads of the same query.

Trap: `at` is a snapshot in the past, in microseconds (`at(time) expr`); `None` is this query's
own snapshot *with* its own writes.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from typing import Protocol, Self

from faunadb.model.migration_steps import Step
from faunadb.model.schema import (
    Bound,
    CollectionDefinition,
    Document,
    IndexDefinition,
    IndexEntry,
    Schema,
)
from faunadb.model.values import Fields, Time, Value

__all__ = ["Bound", "Catalog", "Document", "IndexEntry", "View"]


class Catalog(Protocol):
    """Writes to the system collections, as part of the transaction of a `View`."""

    def put_definition(
        self, coll: int, doc_id: int, data: Fields, steps: Sequence[Step] = ()
    ) -> CollectionDefinition | None:
        """Write a definition or secret to the `SystemCollection` `coll`.

        Except for databases, keys, tokens and credentials, this creates a new schema version,
        which conflicts with every concurrent transaction that used the old one.

        For a collection, `steps` migrate its existing documents, and the result is its new
        definition. For anything else, the result is None.
        """
        ...

    def delete_definition(self, coll: int, doc_id: int) -> None:
        """Delete a definition or secret from the `SystemCollection` `coll`."""
        ...

    def next_definition_id(self, coll: int) -> int:
        """Return the lowest unused ID for a new definition in `coll`."""
        ...

    def next_index_id(self) -> int:
        """Return the lowest unused ID for a new index."""
        ...

    def staging(self) -> AbstractContextManager[None]:
        """Stage the definitions written inside the `with` block and start their index builds."""
        ...

    def discard_staged(self) -> None:
        """Remove the staged definitions of all collections."""
        ...


class View(Protocol):
    """Reads at `snapshot_ts` plus this query's writes. Errors: `QueryError`, `OverBudget`."""

    @property
    def snapshot_ts(self) -> int:
        """Return the snapshot in microseconds; also what `Time.now()` says."""
        ...

    @property
    def bytes_read(self) -> int:
        """Return how many bytes of documents and entries the query was given so far."""
        ...

    @property
    def schema(self) -> Schema: ...

    @property
    def ancestors(self) -> Sequence[Document]:
        """Return the definitions that lead to this database, its own last; none in the root."""
        ...

    @property
    def catalog(self) -> Catalog:
        """The interface for writing definitions and secrets in this transaction."""
        ...

    def secret(self, database: int, coll: int, doc_id: int) -> Document | None:
        """Return a key or token of any database, whether that exists or not."""
        ...

    def database(self, number: int) -> Self | None:
        """Return the same snapshot of a database, None when it or one above it is gone."""
        ...

    def child(self, name: str) -> Self | None:
        """Return the same snapshot of the database `name` right below this one."""
        ...

    def get(self, coll: int, doc_id: int, *, at: int | None = None) -> Document | None:
        """Return the version in force, `None` when missing, deleted, or expired by ttl."""
        ...

    def was_deleted(self, coll: int, doc_id: int) -> bool:
        """Return whether this very query deleted it (the cause of a missing document)."""
        ...

    def scan(
        self,
        coll: int,
        *,
        lower: Bound | None = None,
        upper: Bound | None = None,
        reverse: bool = False,
        at: int | None = None,
    ) -> Iterator[Document]:
        """Yield a collection's documents in order of id. Bounds use `id` only."""
        ...

    def scan_index(
        self,
        index: IndexDefinition,
        coll: int,
        terms: Sequence[Value],
        *,
        lower: Bound | None = None,
        upper: Bound | None = None,
        reverse: bool = False,
        at: int | None = None,
        charge: Callable[[], None] | None = None,
    ) -> Iterator[IndexEntry]:
        """Yield entries with exactly these terms in index order; `reverse` runs backwards.

        `lower` and `upper` are in index direction also when reversed. `charge` is called for each
        entry that has to wait until others are read.
        """
        ...

    def put(self, coll: CollectionDefinition, doc_id: int, data: Fields, ttl: Time | None) -> None:
        """Write a new version. Maintains indexes; raises `constraint_failure` when a unique
        constraint of `coll` is violated, `value_too_large` beyond 8 MiB.
        """
        ...

    def delete(self, coll: CollectionDefinition, doc_id: int) -> None: ...

    def is_empty(self, coll: int) -> bool:
        """Return whether a collection has no version of a document, however old or deleted."""
        ...

    def new_id(self) -> int:
        """Draw a number that grows with time and that no other worker draws (FQL.md §1)."""
        ...

    def free_id(self, coll: int) -> int:
        """Draw an id that no document of the collection has had."""
        ...
