"""The storage engine interfaces that recovery and checkpoints depend on.

They are implemented by `lmdb_engine` and by the simulator's in-memory engine. An engine has its own
subdirectory of the data directory and keeps its data in a single file, `data.mdb`.

Note: an engine's commits are not durable. After a crash, a state may be opened only once it has
been reverted to a checkpoint (`checkpoint.py`).
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Protocol

import msgspec

from faunadb.raft.entries import NO_ENTRY, Configuration, EntryId
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.ports import KeyValue, Reader

DATA_NAME = "data.mdb"
CAPACITY_BYTES_MAX = 2 << 40  # the size of a state's mapping; a member uses no more of its volume
PACE_BYTES = 8 * 1024 * 1024  # step size for writing, flushing and evicting large files


class Description(msgspec.Struct, frozen=True):
    """The Raft position stored in a state. `configuration` is None until one has been applied."""

    applied: EntryId = NO_ENTRY
    configuration: Configuration | None = None
    configuration_id: EntryId = NO_ENTRY


class Usage(msgspec.Struct, frozen=True):
    """The use of a state file."""

    file_bytes: int
    used_bytes: int  # without the free pages
    leaf_bytes: int  # the pages that hold keys, which a write copies and may split
    pairs: int


class StateImage(msgspec.Struct, frozen=True):
    """The facts that `Engines.revert` needs to return a data file to one committed version."""

    head: bytes = b""  # the beginning of the file, which leads to all pages of that version
    data_bytes: int = 0
    inode: int = 0


class Pin(Protocol):
    """Protection of one committed version: no later commit overwrites its pages."""

    image: StateImage

    def is_held(self) -> bool:
        """Return False if another process has removed the protection."""
        ...

    def release(self) -> None: ...


Describe = Callable[[Reader], Description]


class BulkReader(Reader, Protocol):
    """A reader that can also read its version from the file, without filling the page cache."""

    def scan_file(self, start: bytes) -> Iterator[list[Pair]]:
        """Yield the pairs from `start` on, in small blocks that are not empty. Raises `Corrupt`.

        Their checksums and order are verified. Only a hash proves that none is missing or stale.
        """
        ...


class Engine(KeyValue, Protocol):
    """An open state database."""

    @property
    def has_direct_reads(self) -> bool:
        """False if the file system makes `read_for_scrub` use the page cache."""
        ...

    def read_for_scrub(self) -> AbstractContextManager[BulkReader]:
        """Return a reader that bypasses the page cache. Enter it on the thread that commits."""
        ...

    def read_in_bulk(self) -> AbstractContextManager[BulkReader]:
        """Return a reader that uses cached pages. Enter it on the thread that commits."""
        ...

    def data_bytes(self) -> int:
        """Return the size of the data, including free pages."""
        ...

    def usage(self) -> Usage: ...

    def hold_reserve(self, size_bytes: int) -> int:
        """Set about `size_bytes` aside for the growth of the file, and return how much is held.

        On a full volume, that is the rest of an earlier call's reserve.
        """
        ...

    def written_bytes(self) -> int:
        """Return the total number of bytes written since the state was opened."""
        ...

    def page_bytes(self) -> int:
        """Estimate the size of the pages written since the state was opened, reused or not."""
        ...

    def drop_cache(self) -> None:
        """Make later reads fetch their pages from the disk, unless they are already mapped."""
        ...

    def pin(self) -> Pin:
        """Pin the last commit. Call this on the thread that commits."""
        ...

    def reader_check(self) -> int:
        """Release the reader slots of dead processes and return their number."""
        ...

    def close(self) -> None: ...


@contextmanager
def synced_in_steps(engine: Engine) -> Iterator[None]:
    """Surround each write of a bulk load, and sync the state after every `PACE_BYTES`.

    Writing out a large file at once would stall the log of every member on the same disk.
    """
    steps = engine.written_bytes() // PACE_BYTES
    yield
    if engine.written_bytes() // PACE_BYTES > steps:
        engine.force_sync()


class Engines(Protocol):
    """A factory for engines. Paths are relative to the data directory."""

    def open(self, path: str) -> Engine:
        """Open the state in the directory `path`, creating an empty one if there is no data."""
        ...

    def revert(self, path: str, image: StateImage) -> bool:
        """Return a state that is not open to a version that was synced, and pinned ever since.

        Returns False if the data file is a copy of the one that was pinned. Raises `Corrupt` if it
        is missing or too short.
        """
        ...
