"""The interface through which a view reads the column cache (`columns/`). It needs no NumPy."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple, Protocol

from faunadb.model.schema import CollectionDefinition, Document, Schema
from faunadb.model.values import Value
from faunadb.store.field_decoder import FieldDecoder
from faunadb.store.writes.buffer import Buffer

ROW_BYTES = 128  # Decoding this much costs as much as a further small document.


def weight_of(count: int, size_bytes: int) -> int:
    """Return the work of reading some documents, as a number of small ones."""
    return max(count, size_bytes // ROW_BYTES)


class Run(NamedTuple):
    """The documents in the `rows` of a `CachedBlock`, with their `ids` and their stored size."""

    block: Any
    rows: Any  # a NumPy array, as is `ids`
    ids: Any
    size_bytes: int


class CachingView(Protocol):
    """The view that reads. `cached_reads` counts the documents from the cache, by collection."""

    schema: Schema
    ancestors: tuple[Document, ...]
    bytes_read: int
    cached_reads: dict[str, int]


class CachedCollection(Protocol):
    """One read of a user collection that may use the cache."""

    def blocks(
        self,
        bounds: tuple[bytes, bytes],
        decoder: FieldDecoder,
        wanted: Callable[[], int],
        is_wide: Callable[[], bool],
    ) -> Iterator[Any]:
        """Return the result of `DocumentRows.blocks` for the keys within `bounds`."""
        ...

    def earn(self, total: int) -> None:
        """Count the `total` weight of this read's lookups towards filling the cache."""
        ...

    def is_small_part(self, count: int) -> bool:
        """Return whether so few documents are quicker to look up than patching the segments."""
        ...

    def expect(self, count: int) -> None:
        """Let this read fill the cache at up to twice the cost of `count` lookups that follow."""
        ...

    def find(self, ids: Sequence[int], name: str) -> tuple[list[Value], list[int]] | None:
        """Return the field `name` and the sizes of visible documents, or None if one is uncached.

        The caller records the read.
        """
        ...

    def first_run(self, ids: Sequence[int], names: Iterable[str]) -> Run | None:
        """Return the first of some visible documents that are in one segment with `names`.

        A large read gets a temporary segment where the cache has none. The caller records the read.
        """
        ...

    def segment(self, doc_id: int, names: Iterable[str]) -> Any:
        """Return the `CachedBlock` whose range has `doc_id`, or None. It counts as unread."""
        ...

    def matching_run(
        self, first: int, count: int, names: Iterable[str], terms: dict[str, Value]
    ) -> Run | None:
        """Like `first_run`, for up to `count` documents with the fields `terms`, from `first`."""
        ...


class CacheSource(Protocol):
    def collection(
        self, view: CachingView, buffer: Buffer, coll: CollectionDefinition, past: int | None
    ) -> CachedCollection:
        """Begin a read at the time `past`, or in the snapshot of `buffer`, which has no writes."""
        ...
