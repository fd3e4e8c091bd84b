"""The storage interface of the FQL runtime: one query's view of one snapshot.

`View` reads and writes documents, and `Catalog` writes definitions. The store implements them in
`store/transaction.py` and `store/catalog/writer.py`, so the language does not depend on the storage
format. The implementation records every read in the read set, and buffers writes so that later
reads of the same query see them.

Note: an `at` argument is a past timestamp in microseconds, from the FQL expression `at (time)`.
None selects the query's own snapshot, including its buffered writes.
"""

from array import array
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any, Protocol, Self

from faunadb.model.field_types import ObjectOf
from faunadb.model.migration_steps import Step
from faunadb.model.schema import (
    Bound,
    CollectionDefinition,
    Document,
    IndexDefinition,
    IndexEntry,
    LookupRange,
    Schema,
    TermKey,
    TermPattern,
)
from faunadb.model.text_query import TextQuery
from faunadb.model.values import Fields, Ref, Time, Value

__all__ = [
    "Bound",
    "CachedBlock",
    "Catalog",
    "Document",
    "DocumentBlock",
    "DocumentLookup",
    "DocumentRows",
    "EntryBlock",
    "IndexEntry",
    "IndexProbe",
    "IndexRows",
    "RowBlock",
    "Search",
    "View",
]


class RowBlock(Protocol):
    """Documents or index entries, of which only the first `read_count` count as read.

    A place is the position of a row in its block. Lists of places are not empty.
    """

    read_count: int

    def __len__(self) -> int: ...

    def ids(self, places: Sequence[int]) -> list[int]: ...

    def rows(self, places: Sequence[int]) -> Iterable[Any]:
        """Return the row of each document, or None for one that has not been looked up."""
        ...

    def versions(self, places: Sequence[int]) -> Iterable[Document | None]:
        """Return each document that has been decoded in full, and None for the others."""
        ...

    def read(self, end: int) -> None:
        """Add the rows before `end` to the read set and to `View.bytes_read`."""
        ...


class DocumentBlock(RowBlock, Protocol):
    def field(self, name: str, places: Sequence[int]) -> list[Value] | None:
        """Return a field, whose name is an identifier, or None if the rows are too large."""
        ...


class CachedBlock(DocumentBlock, Protocol):
    """Documents from the column cache. Its place 0 is the row `start` of its arrays."""

    start: int

    @property
    def last_id(self) -> int:
        """The end of the range of IDs whose documents its arrays have."""
        ...

    def id_array(self) -> Any: ...

    def record_expiry(self, rows: Any) -> None:
        """Let the query's result depend on the TTLs of the documents in some rows of its arrays."""
        ...

    def array(self, name: str) -> Any:
        """Return a field, whose name is an identifier, as a `model.arrays.fields.FieldArray`."""
        ...

    def decoded(self, array: bytes) -> list[Value]:
        """Decode an array of values from the pool of such an array."""
        ...


class EntryBlock(RowBlock, Protocol):
    """Index entries. Only the documents for which `field` has been called count as read."""

    def values(self, places: Sequence[int]) -> list[list[Value]]:
        """Return the covered values of each entry."""
        ...

    def field(self, documents: Any, name: str, places: Sequence[int]) -> list[Value] | None:
        """Return a field as a `DocumentBlock` does. `documents` is a `DocumentLookup`."""
        ...


# A `CachedBlock`, NumPy arrays with the rows and the IDs of some documents, and their size.
Run = tuple[Any, Any, Any, int]


class DocumentLookup(Protocol):
    """The documents of one user collection at one time."""

    def fetch(self, ids: Sequence[int]) -> Iterator[list[Document]]:
        """Read documents as `View.get` does, and yield those that exist in short lists."""
        ...

    def blocks(self, ids: array[int], wanted: Callable[[], int]) -> Iterator[DocumentBlock]:
        """Yield the documents with `ids`, which come from an index at the same time."""
        ...

    def is_small_part(self, count: int) -> bool:
        """Return whether the column cache has far more documents. This precedes `segment`."""
        ...

    def segment(self, doc_id: int, names: Iterable[str]) -> CachedBlock | None:
        """Return the cached documents around an ID with the fields `names`, and record no read."""
        ...

    def read_run(self, block: Any, count: int, names: Iterable[str]) -> Run | None:
        """Read up to `count` further documents of a block from one segment of the column cache.

        Return None if it lacks the fields `names`. The run can continue into later `blocks`.
        """
        ...

    def read_matching(
        self, first: int, count: int, names: Iterable[str], terms: dict[str, Value]
    ) -> Run | None:
        """Like `read_run`, for up to `count` documents with the fields `terms`, from `first` on."""
        ...


class DocumentRows(Protocol):
    """One scan of a collection, whose documents stay encoded as opaque rows until they are used."""

    def __iter__(self) -> Iterator[tuple[int, Any]]:
        """Yield the ID and the row of each document."""
        ...

    def blocks(self, wanted: Callable[[], int], /) -> Iterator[DocumentBlock]:
        """Consume the scan in blocks. Each must be read to its end before the next is requested.

        `wanted` returns how many more rows the consumer wants. A scan that cannot fetch rows
        without reading them, as after a write to its range, has no more than that in a block.
        """
        ...

    @property
    def may_be_cached(self) -> bool: ...

    def cached_blocks(
        self, wanted: Callable[[], int], is_wide: Callable[[], bool], /
    ) -> Iterator[DocumentBlock]:
        """Like `blocks`, if it `may_be_cached`. While `is_wide`, a block can be a `CachedBlock`."""
        ...

    def document(self, row: Any) -> Document: ...

    @property
    def decoder(self) -> FieldDecoder: ...


class FieldDecoder(Protocol):
    """Decodes only some fields of rows. Each new field costs as much as decoding tens of rows."""

    def learn(self, name: str) -> int:
        """Include the field `name`, an identifier, from now on, and return its position."""
        ...

    def row(self, row: Any) -> Sequence[Value]:
        """Return the learned fields, with None for a missing one."""
        ...


class IndexRows(Protocol):
    """One scan of an index."""

    def __iter__(self) -> Iterator[tuple[int, list[Value]]]:
        """Yield the document ID and the covered values of each entry."""
        ...

    def first_entry(self) -> tuple[int, list[Value]] | None:
        """Return the first result of the iteration, or None. It usually needs no scan."""
        ...

    def blocks(self, wanted: Callable[[], int], /) -> Iterator[EntryBlock]:
        """Consume the scan as `DocumentRows.blocks` does."""
        ...

    @property
    def can_skip(self) -> bool:
        """Whether it reads stored entries of the query's snapshot, in ascending order."""
        ...

    def skipped(self, block: Any, doc_id: int) -> IndexRows:
        """Count the entries up to that of `doc_id` as read, and return the others.

        The index has no values, and `block` is one of this scan.
        """
        ...


class IndexProbe(Protocol):
    """The planner's reads of one index. Unlike a call, they also find terms that are all null."""

    def ids(self, terms: Sequence[Value | TermPattern]) -> Iterator[int]:
        """Yield the document ID of each entry with these leading terms, in no useful order."""
        ...

    def skip(self, terms: Sequence[Value], lower: Bound | None, upper: Bound | None) -> None:
        """Count the entries of a lookup in the query's snapshot as read, without reading them."""
        ...

    def representatives(self) -> Iterator[int]:
        """Yield the ID of one document for each distinct first term."""
        ...

    def first_terms(self) -> Iterator[TermKey]:
        """Yield each distinct first term, of any type. It reads no document."""
        ...

    def has_entries(self, count: int) -> bool:
        """Return whether there are `count` entries or more. The read set does not record this."""
        ...

    def references(self, terms: Sequence[Value]) -> Iterator[Ref]:
        """Yield each distinct reference that is the term after these leading ones."""
        ...

    def rows(
        self,
        terms: Sequence[Value],
        lower: Bound | None,
        upper: Bound | None,
        *,
        reverse: bool,
        by_code_unit: bool,
    ) -> IndexRows:
        """Return the entries with exactly these terms, as `View.index_rows` does.

        With `by_code_unit`, an entry whose first value is a string has all its strings in the order
        of `<`. The bounds must then have strings only if their first value is one.
        """
        ...

    def sort_key(self, values: Sequence[Value], document_id: int) -> bytes:
        """Return the key by which an entry sorts among those with the same terms."""
        ...

    def entries_of(
        self, document: Document, terms: Sequence[Value], lower: Bound | None, upper: Bound | None
    ) -> list[tuple[bytes, list[Value]]]:
        """Compute the sort key and the values of each entry that a document has in this range."""
        ...


class Search(Protocol):
    """One search in a text index. A match is the negated score and the ID of a document.

    `index_terms` are values for all terms of the index, or None for documents with any terms.
    """

    def count_rarities(self, lookups: Sequence[Sequence[Value]] | None) -> Sequence[int]:
        """Return the rarity of each word among the documents with any of these `index_terms`.

        None stands for all documents. The result can be empty if rarities would change no order.
        """
        ...

    def weigh(self, rarities: Sequence[int]) -> None:
        """Multiply the weights of the words by a result of `count_rarities`."""
        ...

    def matches(
        self, index_terms: Sequence[Value] | None, after: tuple[int, int] | None
    ) -> Iterator[tuple[int, int]]:
        """Yield the matches that follow `after`, or all if it is None, in ascending order."""
        ...

    def match(self, doc_id: int, index_terms: Sequence[Value] | None) -> tuple[int, int] | None:
        """Return the match of one document, or None if it has none."""
        ...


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
        """Return the lowest ID for a new definition in `coll` that is unused."""
        ...

    def staging(self) -> AbstractContextManager[None]:
        """Stage the definitions written inside the `with` block and start their index builds."""
        ...

    def recount_duplicates(self, coll: CollectionDefinition) -> None:
        """Queue the searches for duplicates in the active and staged constraints of `coll`."""
        ...

    def add_type_check(self, coll: int, fits: ObjectOf, *, is_complete: bool) -> None:
        """Track the documents of a staged collection that do not have the type `fits`.

        `is_complete` means that there are none now. Otherwise a background build finds them.
        """
        ...

    def suspects(self, coll: CollectionDefinition) -> Iterator[Document]:
        """Yield the documents that may not fit the staged types, as far as they are checked."""
        ...

    def discard_staged(self) -> None:
        """Remove the staged definitions of all collections."""
        ...

    def documents_indexed(self, index: int) -> int:
        """Return the number of documents that the running build of an index has read."""
        ...

    def is_searching(self, index: int) -> bool:
        """Return whether a search for duplicates in a unique constraint is queued or running."""
        ...

    def duplicate_holders(self, index: IndexDefinition) -> Iterator[list[int]]:
        """Yield the IDs of the documents that share a value. A large index is read only in part."""
        ...


class View(Protocol):
    """The database at `snapshot_ts` plus the writes of the current query.

    Methods may raise `QueryError` or `OverBudget`.
    """

    @property
    def snapshot_ts(self) -> int:
        """The snapshot timestamp in microseconds, which is also the value of `Time.now()`."""
        ...

    @property
    def before_writes_us(self) -> int:
        """A time that has the data of the snapshot, even after this query has committed writes."""
        ...

    @property
    def past_reads(self) -> dict[int, int]:
        """The earliest time at which each collection was read, if that is before the snapshot."""
        ...

    def collections_read(self) -> dict[int, bool]:
        """Return the user collections whose documents or indexes are in the read set so far.

        The value is True if the only read was that of one document by its ID.
        """
        ...

    def has_read_changes(self, since_us: int) -> bool:
        """Return whether a document or an index entry in the read set may differ at `since_us`."""
        ...

    @property
    def cached_reads(self) -> Mapping[str, int]:
        """The number of documents that the column cache has supplied, by collection."""
        ...

    @property
    def bytes_read(self) -> int:
        """The size of the documents and index entries returned to the query so far."""
        ...

    @property
    def transaction_bytes(self) -> int:
        """`bytes_written` and what the work at the commit counts against the same limit."""

    @property
    def bytes_written(self) -> int:
        """The size of the buffered writes, including index entries."""
        ...

    @property
    def schema(self) -> Schema: ...

    @property
    def ancestors(self) -> Sequence[Document]:
        """The `Database` documents on the path to this one, its own last. Empty in the root."""
        ...

    @property
    def catalog(self) -> Catalog:
        """The interface for writing definitions and secrets in this transaction."""
        ...

    def secret(self, database: int, coll: int, doc_id: int) -> Document | None:
        """Return a key or token of any database, even of a deleted one. None if it is missing."""
        ...

    def database(self, number: int) -> Self | None:
        """Return a view of another database, or None if it or an ancestor has been deleted."""
        ...

    def child(self, name: str) -> Self | None:
        """Return a view of the direct child database `name`, or None if there is none."""
        ...

    def inspect(self, child: Document) -> Self:
        """Return a view for reading the child database that the document `child` defines.

        Unlike `child`, it leaves the query in its own database, so it may be used after a write.
        """
        ...

    def descendants(self, number: int) -> Iterator[int]:
        """Yield the numbers of all databases below any database, including this query's writes."""
        ...

    def feature_level(self) -> int:
        """Return a feature level that the cluster has reached. It may lag behind a recent rise."""
        ...

    def audience_bits(self) -> int:
        """Return the random bits in the JWT audience of the root database, which never change."""
        ...

    def at(self, ts: int) -> View:
        """Return a read-only view of this database at `ts`, with the current schema."""
        ...

    def with_schema_at(self, ts: int) -> View:
        """Return a view like `at` that uses the schema of that time."""
        ...

    def get(self, coll: int, doc_id: int, *, at: int | None = None) -> Document | None:
        """Return a document, or None if it is missing, deleted or expired."""
        ...

    @property
    def has_cache(self) -> bool:
        """Whether a read may now use the column cache."""
        ...

    def documents(self, coll: int, *, at: int | None) -> DocumentLookup:
        """Return a reader of many documents of a user collection by their IDs."""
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
        """Yield the documents of a collection in ID order. Only the `id` of a bound is used."""
        ...

    def rows(
        self,
        coll: int,
        *,
        lower: Bound | None = None,
        upper: Bound | None = None,
        reverse: bool = False,
        at: int | None = None,
    ) -> DocumentRows:
        """Return the documents that `scan` yields, without decoding them."""
        ...

    def scan_index(
        self, index: IndexDefinition, coll: int, terms: Sequence[Value], *, at: int | None = None
    ) -> Iterator[IndexEntry]:
        """Yield the index entries with exactly these terms, in index order."""
        ...

    def scan_constraint(
        self, index: IndexDefinition, coll: CollectionDefinition, terms: Sequence[Value]
    ) -> Iterator[IndexEntry]:
        """Yield the entries of a unique constraint whose terms equal these, as 1 equals 1.0."""
        ...

    def former_holders(self, coll: CollectionDefinition, new: Document, at: int) -> Iterator[int]:
        """Yield the IDs of the documents that had the ID or a unique key of `new` at a time."""
        ...

    def index_rows(
        self,
        index: IndexDefinition,
        coll: int,
        terms: Sequence[Value] | None,
        *,
        lower: Bound | None = None,
        upper: Bound | None = None,
        reverse: bool = False,
        at: int | None = None,
        charge: Callable[[], None] | None = None,
    ) -> IndexRows:
        """Return the index entries with exactly these terms, in index order or reversed.

        `lower` and `upper` refer to index order even if `reverse` is set. `charge` is called for
        each entry that must be sorted in memory, so that the caller can account for the work.

        If `terms` is None, return the marks of an index that is complete at `at`, without values.
        """
        ...

    def lookups(
        self,
        index: IndexDefinition,
        coll: int,
        lookups: Sequence[LookupRange],
        count: int,
        *,
        reverse: bool,
        at: int | None,
        is_whole: bool,
    ) -> tuple[EntryBlock, list[int]] | None:
        """Read the first `count` results of `index_rows` for each of `lookups`.

        Return all of these entries and the number that each lookup has found. Return None if a
        term or an entry needs `index_rows` itself, or if the entries are too large for one block.
        If `is_whole`, a lookup that reaches `count` is of no use, so two in a row end the read.
        """
        ...

    def totals(
        self, index: IndexDefinition, coll: int, terms: Sequence[Value], *, at: int | None
    ) -> Iterator[tuple[list[Value], list[int]]]:
        """Yield the terms and the numbers of each total with these leading terms, in no order.

        The index must be one of `CollectionDefinition.aggregates`. Several totals can have the same
        terms. `store/indexes/totals.py` describes the numbers.
        """
        ...

    def probe(
        self, index: IndexDefinition, coll: int, *, at: int | None, charge: Callable[[], None]
    ) -> IndexProbe:
        """Return the planner's reader of an index that is complete at `at`."""
        ...

    def search(
        self,
        index: IndexDefinition,
        coll: int,
        query: TextQuery,
        *,
        at: int | None,
        charge: Callable[[int], None],
        records_counts: bool,
    ) -> Search:
        """Return a search in a text index. `charge` is called for each examined document.

        Its argument is the number of bytes that are about to be searched for words or phrases.
        The entries that are only counted enter the read set if `records_counts` is true.
        """
        ...

    def put(self, coll: CollectionDefinition, doc_id: int, data: Fields, ttl: Time | None) -> None:
        """Write a new version of a document and update its index entries.

        Raises `constraint_failure` if a unique constraint is violated, and `invalid_request` if the
        document exceeds 8 MiB.
        """
        ...

    def delete(self, coll: CollectionDefinition, doc_id: int) -> None:
        """Delete an existing document and its index entries."""

    def saved_writes(self) -> Any:
        """Return a copy of the writes so far, for `rewound`."""
        ...

    def rewound(self, saved: Any) -> AbstractContextManager[None]:
        """Let the reads inside the `with` block see only the `saved` writes. It must not write."""
        ...

    def discard_writes(self) -> None:
        """Undo all writes. The read set stays."""

    def is_empty(self, coll: int) -> bool:
        """Return True if the collection has no stored version, not even a deleted or old one."""
        ...

    def new_id(self) -> int:
        """Generate a time-ordered ID that no other process generates."""
        ...

    def free_id(self, coll: int) -> int:
        """Generate an ID that no stored version in the collection uses."""
        ...
