"""The queue of pending index builds and the position that each has reached.

    (ROOT, INTERNAL, database << 32 | index)    {"place": the next document ID to index,
                                                 "documents": the number indexed so far,
                                                 "search": a `SearchPosition`, if it has one,
                                                 "check": a `CheckPosition`, if it has one}

The builds of all databases are stored in the root database, so the leader finds them with one scan.
The queue also holds the searches for duplicates in unique constraints that are already built.
The check of an index (`index_check.py`) has the number `index | CHECK`, so it follows the builds.
"""

from collections.abc import Callable, Iterator
from typing import Literal, NamedTuple

import msgspec

from faunadb.model.schema import INDEX_MIN, ROOT
from faunadb.model.values import Fields
from faunadb.store.catalog.databases import path_numbers
from faunadb.store.horizon import HISTORY_MIN_US, INTERNAL
from faunadb.store.indexes.entries import Entry
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.ports import Reader
from faunadb.store.writes.buffer import Buffer

SCAN_RECORDS_MAX = 200  # Includes the records of ended builds that have not been removed yet.
_INDEX_BITS = 32
CHECK = 1 << (_INDEX_BITS - 1)


class BuildStep(msgspec.Struct, frozen=True, array_like=True):
    """A request for the next step of a build. With a `failure`, the step only records that.

    A step that `lacks_space` writes no entries, and records that the build is waiting.
    """

    database: int
    index: int
    failure: str = ""
    lacks_space: bool = False

    @property
    def is_check(self) -> bool:
        return self.index >= CHECK


class PendingBuild(NamedTuple):
    """The first build of a database. `path` holds the database numbers from the top down."""

    path: tuple[int, ...]
    step: BuildStep


class SearchPosition(msgspec.Struct, frozen=True):
    """The progress of a search for duplicates. The prefixes are empty before its first step.

    While it reads the documents, `entry` is the end of the index and `holder` the next document.
    """

    entry: bytes = b""  # The prefix at which it continues.
    holder: bytes = b""  # The prefix of the first live entry of the last value that it has seen.
    duplicates: int = 0


class CheckPosition(msgspec.Struct, frozen=True):
    """The progress of a check. It continues at the document ID `place` or the prefix `entry`.

    `digest` has the sums of the hashes so far. A repair without one examines all documents.
    """

    phase: Literal["documents", "entries", "rewrite", "sweep"] = "documents"
    place: int = 0
    entry: bytes = b""
    digest: bytes = b""

    @property
    def is_comparing(self) -> bool:
        return self.phase in ("documents", "entries")


class BuildPosition(msgspec.Struct, frozen=True):
    """The document ID at which a build continues, and the number of documents that it has read.

    `search` is set once all documents are indexed, while a unique constraint is being searched.
    """

    place: int = 0
    documents: int = 0
    search: SearchPosition | None = None
    check: CheckPosition | None = None


class BuildScanner:
    """A scan of the queue in slices, which starts again when it has reached the end."""

    def __init__(self) -> None:
        self._position = _build_prefix(ROOT, INDEX_MIN)

    def next(self, reader: Reader, is_late: Callable[[], bool]) -> list[PendingBuild]:
        """Return the builds in the next slice, which ends early once `is_late` returns True."""
        end = keys.successor(keys.collection_prefix(ROOT, INTERNAL))
        found = []
        for _ in range(SCAN_RECORDS_MAX):
            if (pair := reader.first(self._position, end)) is None:
                self._position = _build_prefix(ROOT, INDEX_MIN)
                break
            record = mvcc.as_version(pair)
            database, index = divmod(keys.entry_doc_id(record.prefix), 1 << _INDEX_BITS)
            if not record.deleted:
                found.append(
                    PendingBuild(path_numbers(reader, database), BuildStep(database, index))
                )
                index = (1 << _INDEX_BITS) - 1
            self._position = keys.after(_build_prefix(database, index))
            if is_late():
                break
        return found


def build_position(buffer: Buffer, index: int) -> BuildPosition:
    """Return the position at which the build of `index` in the buffer's database continues."""
    found = buffer.visible(_build_prefix(buffer.scope, index))
    fields = {} if found is None else mvcc.decode_fields(found.raw, found.ts)
    return msgspec.convert(fields, BuildPosition)


def is_queued(buffer: Buffer, index: int) -> bool:
    """Return whether the queue has a build of `index`, which may have been dropped since."""
    return buffer.visible(_build_prefix(buffer.scope, index)) is not None


def is_check_idle(reader: Reader, database: int, index: int, ts: int) -> bool:
    """Return whether the check of `index` has made no step since `HISTORY_MIN_US` before `ts`."""
    found = mvcc.newest(reader, _build_prefix(database, index | CHECK), keys.TS_MAX)
    return found is None or found.deleted or (found.ts or 0) < ts - HISTORY_MIN_US


def queued_builds(reader: Reader, database: int) -> Iterator[tuple[int, BuildPosition]]:
    """Yield the index and the position of each build of a child database, without the checks."""
    start, end = builds_prefix(database), _build_prefix(database, CHECK)
    for found in mvcc.scan_newest(reader, start, end, keys.TS_MAX):
        if not found.deleted:
            position = msgspec.convert(mvcc.decode_fields(found.raw, found.ts), BuildPosition)
            yield keys.entry_doc_id(found.prefix) % (1 << _INDEX_BITS), position


def save_build_position(
    buffer: Buffer, index: int, position: BuildPosition, database: int | None = None
) -> None:
    """Queue or update the build of `index`, by default in the buffer's database."""
    fields: Fields = {"place": position.place, "documents": position.documents}
    if position.search is not None:
        fields["search"] = msgspec.structs.asdict(position.search)
    if position.check is not None:
        fields["check"] = msgspec.structs.asdict(position.check)
    raw = mvcc.encode_version(fields, None)
    prefix = _build_prefix(buffer.scope if database is None else database, index)
    buffer.write([(prefix, Entry(raw, None))])


def end_build(buffer: Buffer, database: int, index: int) -> None:
    """Remove a finished, failed or obsolete build from the queue."""
    buffer.write([(_build_prefix(database, index), Entry(mvcc.DELETED, None))])


def builds_prefix(database: int) -> bytes:
    """Return the common prefix of the records of a child database's builds."""
    return _build_prefix(database, 0)[: -_INDEX_BITS // 8]


def _build_prefix(database: int, index: int) -> bytes:
    return keys.document_prefix(ROOT, INTERNAL, database << _INDEX_BITS | index)
