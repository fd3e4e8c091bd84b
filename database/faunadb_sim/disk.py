"""A simulated disk that can lose, tear and reorder unsynced writes, and fail on demand.

`SimDisk` implements the `Files` port. A process crash keeps everything written, as the page cache
does. A power loss keeps the synced data and a random subset of the unsynced sectors, some of them
torn. It also keeps a random subset of the creations, renames and removals whose directory was not
synced. `SimEngines` provides in-memory storage engines that are subject to the same two kinds of
crash.

Invariants: all randomness comes from one `random.Random`, so a seed can be replayed.

Note: as on Linux, a failed fsync leaves the pages clean but not durable. A later fsync succeeds
without writing them.
"""

import errno
import os
from bisect import bisect_left, insort
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from random import Random
from types import TracebackType
from typing import Self

import msgspec

from faunadb.disk.ports import StateImage, Usage
from faunadb.errors import Corrupt
from faunadb.store.keyspace.ports import AFTER_ALL_KEYS

SECTOR_BYTES = 512
BLOCK_PAIRS = 7  # few, so that a small state has many blocks
COMMIT_BYTES = 4096  # the pages that a commit writes besides its pairs
DISK_BYTES = 1 << 40
Names = list[str]


class PowerLossOdds(msgspec.Struct, frozen=True):
    """The probabilities that determine what a power loss does to unsynced changes."""

    sector_survives: float = 0.5
    sector_tears: float = 0.1
    name_survives: float = 0.5
    size_survives: float = 0.5


class PowerLoss(BaseException):
    """A power cut that a fault plan injects into an operation. The product must not catch it."""


class _Inode:
    """A file's cached and durable contents, and the sectors in which they differ."""

    def __init__(self) -> None:
        self.cached = bytearray()
        self.synced = bytearray()
        self.dirty: set[int] = set()
        self.size_dirty = False

    def write(self, data: bytes | memoryview, offset: int) -> None:
        end = offset + len(data)
        if end > len(self.cached):
            self.dirty.update(range(len(self.cached) // SECTOR_BYTES, offset // SECTOR_BYTES + 1))
            self.cached.extend(bytes(end - len(self.cached)))
            self.size_dirty = True
        self.cached[offset:end] = data
        self.dirty.update(range(offset // SECTOR_BYTES, -(-end // SECTOR_BYTES)))

    def resize(self, length: int) -> None:
        if length < len(self.cached):
            del self.cached[length:]
        else:
            self.write(b"", length)
            self.cached.extend(bytes(length - len(self.cached)))
        self.size_dirty = True

    def sync(self) -> None:
        if len(self.synced) != len(self.cached):
            self.synced = self.synced[: len(self.cached)].ljust(len(self.cached), b"\0")
        if self.dirty:
            first, last = min(self.dirty), max(self.dirty)
            is_contiguous = len(self.dirty) == last - first + 1
            for low, high in [(first, last)] if is_contiguous else [(n, n) for n in self.dirty]:
                piece = slice(low * SECTOR_BYTES, (high + 1) * SECTOR_BYTES)
                self.synced[piece] = self.cached[piece]
        self.mark_clean()

    def mark_clean(self) -> None:
        """Mark everything as clean, whether or not it is durable."""
        self.dirty.clear()
        self.size_dirty = False

    def lose_power(self, rng: Random, odds: PowerLossOdds) -> None:
        size = len(self.synced)
        if self.size_dirty and rng.random() < odds.size_survives:
            size = len(self.cached)
        kept = self.synced[:size] + bytes(max(0, size - len(self.synced)))
        for sector in sorted(self.dirty):
            offset = sector * SECTOR_BYTES
            new = self.cached[offset : min(offset + SECTOR_BYTES, size)]
            if not new or rng.random() >= odds.sector_survives:
                continue
            if rng.random() < odds.sector_tears:
                new = new[: rng.randrange(len(new) + 1)]
            kept[offset : offset + len(new)] = new
        self.cached, self.synced = bytearray(kept), kept
        self.mark_clean()


class _NameChange(msgspec.Struct, frozen=True):
    """An atomic directory update that maps names to inodes. None removes a name."""

    names: tuple[tuple[str, _Inode | None], ...]
    directories: frozenset[str]


class SimFile:
    """An open file of a `SimDisk`."""

    def __init__(self, disk: SimDisk, inode: _Inode, path: str) -> None:
        self._disk, self._inode, self._path = disk, inode, path

    def pread(self, length: int, offset: int) -> bytes:
        self._disk.step("pread", self._path)
        return bytes(self._inode.cached[offset : offset + length])

    def pwrite(self, data: bytes | memoryview, offset: int) -> None:
        self._disk.step("pwrite", self._path)
        self._disk.check_space(offset + len(data) - len(self._inode.cached))
        self._inode.write(data, offset)

    def fdatasync(self) -> None:
        try:
            self._disk.step("fdatasync", self._path)
        except OSError:
            self._inode.mark_clean()
            raise
        self._inode.sync()

    def write_out(self, length: int, offset: int) -> None:
        """Do nothing: writeback gives no durability guarantee."""

    def drop_cache(self, length: int, offset: int) -> None:
        """Do nothing: cache eviction is not simulated."""

    def allocate(self, length: int) -> None:
        if length > len(self._inode.cached):
            self.pwrite(bytes(length - len(self._inode.cached)), len(self._inode.cached))

    def reserve(self, length: int, offset: int) -> bool:  # noqa: ARG002 - the port names them
        """Do nothing, like a file system that cannot set space aside."""
        return True

    def truncate(self, length: int) -> None:
        self._disk.step("truncate", self._path)
        self._inode.resize(length)

    def size(self) -> int:
        return len(self._inode.cached)

    def close(self) -> None:
        pass


class SimDisk:
    """One data directory on a simulated disk.

    `plan(number, operation, path)` is called before each operation, numbered from 1. It injects a
    fault by raising OSError or `PowerLoss`.
    """

    def __init__(
        self,
        rng: Random,
        *,
        capacity_bytes: int = DISK_BYTES,
        odds: PowerLossOdds = PowerLossOdds(),  # noqa: B008 - frozen
        plan: Callable[[int, str, str], None] | None = None,
    ) -> None:
        self.rng, self.odds, self.plan = rng, odds, plan
        self.capacity_bytes = capacity_bytes
        self.operations = 0
        self.reads_count = 0  # of the pairs in its states
        self._names: dict[str, _Inode | None] = {}  # directories map to `_DIRECTORY`
        self._durable: dict[str, _Inode | None] = {}
        self._directories: set[str] = {""}
        self._changes: list[_NameChange] = []
        self.states: dict[str, SimState] = {}

    # ------------------------------------------------------------ Files

    def open(self, path: str, *, create: bool = False) -> SimFile:
        inode = self._names.get(path)
        if inode is None:
            if path in self._directories:
                raise IsADirectoryError(errno.EISDIR, path)
            if not create:
                raise FileNotFoundError(errno.ENOENT, path)
            self._check_parent(path)
            self.step("create", path)
            inode = _Inode()
            self._change((path, inode))
        return SimFile(self, inode, path)

    def rename(self, old: str, new: str) -> None:
        self.step("rename", old)
        if old in self._directories:
            self._rename_directory(old, new)
            return
        inode = self._names.get(old)
        if inode is None:
            raise FileNotFoundError(errno.ENOENT, old)
        self._change((old, None), (new, inode))

    def exchange(self, old: str, new: str) -> None:
        if self._names.get(new) is None:
            self.rename(old, new)
            return
        self.step("rename", old)
        self._change((old, self._names[new]), (new, self._names[old]))

    def _rename_directory(self, old: str, new: str) -> None:
        """Move a directory and its entries. Entries that were not durable remain unsynced."""
        assert new not in self._directories, "a directory never replaces another"
        self._directories -= {old}
        self._directories |= {new}
        if old in self.states:
            self.states[new] = self.states.pop(old)
        known: list[tuple[str, _Inode | None]] = [(old, None), (new, _DIRECTORY)]
        pending: list[tuple[str, _Inode | None]] = []
        for path in self._below(old):
            group = known if path in self._durable else pending
            group += [(path, None), (new + path[len(old) :], self._names[path])]
        self._change(*known, directories=frozenset((_parent(old), _parent(new))))
        if pending:
            self._change(*pending, directories=frozenset((new,)))

    def remove(self, path: str) -> None:
        self.step("remove", path)
        if path in self._directories:
            # syncing the parent makes all these removals durable
            parents = frozenset((_parent(path),))
            for below in self._below(path):
                self._change((below, None), directories=parents | {_parent(below)})
            self._directories -= {path}
            self.states.pop(path, None)
            self._change((path, None))
        elif self._names.get(path) is not None:
            self._change((path, None))
        else:
            raise FileNotFoundError(errno.ENOENT, path)

    def make_directory(self, path: str) -> None:
        if path not in self._directories:
            self._check_parent(path)
            self.step("make_directory", path)
            self._directories.add(path)
            self._change((path, _DIRECTORY))

    def list(self, path: str) -> Names:
        names = [name for name, inode in self._names.items() if inode is not None]
        return sorted(name.rpartition("/")[2] for name in names if _parent(name) == path)

    def fsync_directory(self, path: str) -> None:
        self.step("fsync_directory", path)
        kept: list[_NameChange] = []
        for change in self._changes:
            if path in change.directories:
                self._durable.update(change.names)
            else:
                kept.append(change)
        self._changes = kept

    def total_bytes(self) -> int:
        return self.capacity_bytes

    def free_bytes(self) -> int:
        used = sum(len(inode.cached) for inode in self._names.values() if inode is not None)
        return max(0, self.capacity_bytes - used)

    # ------------------------------------------------------------ faults and inspection

    def step(self, operation: str, path: str) -> None:
        """Count an operation and let the fault plan fail it."""
        self.operations += 1
        if self.plan is not None:
            self.plan(self.operations, operation, path)

    def check_space(self, count: int) -> None:
        if count > 0 and count > self.free_bytes():
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def crash_process(self) -> None:
        """Simulate a process crash: keep all written data and cancel the fault plan."""
        self.plan = None

    def lose_power(self) -> None:
        """Simulate a power loss: discard a random part of the unsynced changes."""
        self.plan = None
        for change in self._changes:
            if self.rng.random() < self.odds.name_survives:
                self._durable.update(change.names)
        self._changes.clear()
        self._drop_orphans()
        self._names = dict(self._durable)
        self._directories = {""} | {p for p, inode in self._names.items() if inode is _DIRECTORY}
        for inode in {id(i): i for i in self._names.values() if i is not None}.values():
            inode.lose_power(self.rng, self.odds)
        self.states = {path: s for path, s in self.states.items() if path in self._directories}
        for state in self.states.values():
            state.lose_power()

    def flip_bit(self, path: str, offset: int, bit: int = 0) -> None:
        """Corrupt one bit in both the cached and the durable contents of a file."""
        inode = self._names[path]
        assert inode is not None
        for copy in (inode.cached, inode.synced):
            if offset < len(copy):
                copy[offset] ^= 1 << bit

    def paths(self, start: str) -> Names:
        """Return the non-empty files whose path begins with `start`."""
        names = self._names.items()
        return sorted(
            path for path, inode in names if path.startswith(start) and inode and len(inode.cached)
        )

    def size(self, path: str) -> int:
        inode = self._names[path]
        assert inode is not None
        return len(inode.cached)

    def is_durable(self, path: str) -> bool:
        """Return whether the file's name and current contents would survive a power loss."""
        inode = self._names.get(path)
        return (
            inode is not None
            and self._durable.get(path) is inode
            and (inode.cached == inode.synced)
        )

    def synced_bytes(self, path: str) -> bytes:
        """Return the durable contents of a file."""
        inode = self._names[path]
        assert inode is not None
        return bytes(inode.synced)

    def _drop_orphans(self) -> None:
        """Remove the names whose parent directory did not survive."""
        alive = {path: inode for path, inode in self._durable.items() if inode is not None}
        for path in sorted(alive):
            parent = _parent(path)
            if parent and alive.get(parent) is not _DIRECTORY:
                del alive[path]
        self._durable = dict(alive)

    def _change(
        self, *names: tuple[str, _Inode | None], directories: frozenset[str] | None = None
    ) -> None:
        for name, inode in names:
            if inode is None:
                self._names.pop(name, None)
            else:
                self._names[name] = inode
        touched = directories or frozenset(_parent(name) for name, _ in names)
        self._changes.append(_NameChange(names, touched))

    def _below(self, path: str) -> Names:
        return [name for name in self._names if name.startswith(f"{path}/")]

    def _check_parent(self, path: str) -> None:
        if _parent(path) not in self._directories:
            raise FileNotFoundError(errno.ENOENT, path)


_DIRECTORY = _Inode()


def _parent(path: str) -> str:
    return path.rpartition("/")[0]


# ---------------------------------------------------------------- states


class _Pairs(msgspec.Struct):
    """A sorted map. Simulated states are small, so a list is faster than a tree."""

    values: dict[bytes, bytes] = {}
    keys: list[bytes] = []

    def put(self, key: bytes, value: bytes) -> None:
        if key not in self.values:
            insort(self.keys, key)
        self.values[key] = value

    def delete(self, key: bytes) -> None:
        if self.values.pop(key, None) is not None:
            del self.keys[bisect_left(self.keys, key)]

    def copy(self) -> _Pairs:
        return _Pairs(self.values.copy(), self.keys.copy())


class SimState:
    """The stored data of an engine: its committed pairs, and the versions that it can revert to.

    This is the worst case of LMDB. A commit destroys every version that is not pinned, and a power
    loss destroys every version that is not synced.
    """

    def __init__(self, pairs: _Pairs) -> None:
        self.pairs = pairs
        self.version = 0  # the number of commits
        self.intact: dict[int, _Pairs] = {}  # by version
        self.synced: set[int] = set()
        self.pins: list[int] = []
        self.has_lost_pages = False  # a sync has failed, so later ones prove nothing
        self.is_damaged = False  # a complete check fails
        self.is_garbage = False
        self.file_bytes = 0  # like LMDB's file, it never shrinks

    def keep_only(self, versions: Iterable[int]) -> None:
        self.intact = {each: self.intact[each] for each in versions if each in self.intact}
        self.synced &= self.intact.keys()

    def lose_power(self) -> None:
        self.keep_only(self.synced)
        self.is_garbage = True

    def revert(self, version: int) -> None:
        self.keep_only([each for each in self.intact if each <= version])
        self.pairs, self.version, self.pins = self.intact[version].copy(), version, []
        self.is_garbage = self.has_lost_pages = False


class SimPin:
    """A reader that keeps the current version of `state` intact."""

    def __init__(self, engine: SimEngine, state: SimState) -> None:
        self._engine, self._state, self._version = engine, state, state.version
        self._pairs = state.intact[state.version] = engine.begin_read()
        state.pins.append(state.version)
        self.image = StateImage(head=b"%d" % state.version, data_bytes=engine.data_bytes())

    def is_held(self) -> bool:
        return self._version in self._state.pins

    def release(self) -> None:
        self._state.pins.remove(self._version)
        self._engine.end_read(self._pairs)


class SimReader:
    """A read transaction. A writer copies the map before changing it if a reader holds it."""

    moves = 0

    def __init__(self, engine: SimEngine) -> None:
        self._engine = engine

    def __enter__(self) -> Self:
        self._pairs = self._engine.begin_read()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._engine.end_read(self._pairs)

    def get(self, key: bytes) -> bytes | None:
        self._engine.count_read()
        return self._pairs.values.get(key)

    def first(self, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        return next(self.scan(start, end), None)

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        keys, values = self._pairs.keys, self._pairs.values
        found = keys[bisect_left(keys, start) : None if end is None else bisect_left(keys, end)]
        self._engine.count_read()
        for key in reversed(found) if reverse else found:
            self._engine.count_read()
            yield key, values[key]

    def scan_file(self, start: bytes) -> Iterator[list[tuple[bytes, bytes]]]:
        pairs = self.scan(start, None)
        while block := list(islice(pairs, BLOCK_PAIRS)):
            yield block


class SimWriter(SimReader):
    """A write transaction. Its changes are undone if the block raises an exception."""

    def __enter__(self) -> Self:
        self._pairs = self._engine.begin_write()
        self._undo: dict[bytes, bytes | None] = {}
        self._byte_count = 0
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if kind is not None:
            for key, value in self._undo.items():
                if value is None:
                    self._pairs.delete(key)
                else:
                    self._pairs.put(key, value)
        self._engine.end_write(self._byte_count)

    def put_many(self, pairs: Iterable[tuple[bytes, bytes]]) -> dict[bytes, bytes]:
        written = dict(pairs)
        for key, value in written.items():
            self._undo.setdefault(key, self._pairs.values.get(key))
            self._pairs.put(key, bytes(value))
            self._byte_count += len(key) + len(value)
        return {key: self._key_after(key) for key in sorted(written)}

    def _key_after(self, key: bytes) -> bytes:
        keys = self._pairs.keys
        position = bisect_left(keys, key) + 1
        return keys[position] if position < len(keys) else AFTER_ALL_KEYS

    def put_sorted(self, pairs: Sequence[tuple[bytes, bytes]]) -> None:
        stored = self.put_many(pairs)
        assert list(stored) == [key for key, _ in pairs], "the keys are distinct and in order"

    def put_unverified(self, pairs: Sequence[tuple[bytes, bytes]]) -> None:
        self.put_many(pairs)

    def delete_many(self, keys: Iterable[bytes]) -> None:
        for key in keys:
            self._undo.setdefault(key, self._pairs.values.get(key))
            self._pairs.delete(key)


class SimEngine:
    """An in-memory `Engine`. Readers opened before a commit do not see it."""

    has_direct_reads = True

    def __init__(self, disk: SimDisk, path: str, state: SimState) -> None:
        self._disk, self._path, self._state = disk, path, state
        self._readers: dict[int, int] = {}  # number of open readers, by the ID of their map
        self._writing = False
        self._written = self._commits = 0

    def count_read(self) -> None:
        self._disk.reads_count += 1

    def read(self) -> SimReader:
        return SimReader(self)

    def read_for_scrub(self) -> SimReader:
        return SimReader(self)

    def read_in_bulk(self) -> SimReader:
        return SimReader(self)

    def write(self) -> SimWriter:
        return SimWriter(self)

    def force_sync(self) -> None:
        state = self._state
        try:
            self._disk.step("force_sync", self._path)
        except OSError:
            state.has_lost_pages = True
            raise
        if not state.has_lost_pages:
            state.synced.update(state.intact)

    def pin(self) -> SimPin:
        return SimPin(self, self._state)

    def data_bytes(self) -> int:
        return self.usage().file_bytes

    def usage(self) -> Usage:
        state, pairs = self._state, self._state.pairs
        used_bytes = sum(map(len, pairs.keys)) + sum(map(len, pairs.values.values()))
        state.file_bytes = max(state.file_bytes, used_bytes)
        return Usage(state.file_bytes, used_bytes, used_bytes, len(pairs.keys))

    def hold_reserve(self, size_bytes: int) -> int:  # noqa: ARG002 - the port names it
        return 0

    def written_bytes(self) -> int:
        return self._written

    def page_bytes(self) -> int:
        return self._written + self._commits * COMMIT_BYTES

    def drop_cache(self) -> None:
        """Reveal the damage that only a complete check finds, because that begins here."""
        if self._state.is_damaged:
            raise Corrupt("state", "a pair does not match its checksum")

    def reader_check(self) -> int:
        """Return 0: there are no readers in other processes."""
        return 0

    def close(self) -> None:
        pins, self._state.pins = self._state.pins, []  # as in LMDB, they end with the engine
        assert sum(self._readers.values()) <= len(pins), "a reader outlives its state"

    def begin_read(self) -> _Pairs:
        pairs = self._state.pairs
        assert not self._writing, "one thread writes and reads: commit first"
        self._readers[id(pairs)] = self._readers.get(id(pairs), 0) + 1
        return pairs

    def end_read(self, pairs: _Pairs) -> None:
        self._readers[id(pairs)] -= 1
        if not self._readers[id(pairs)]:
            del self._readers[id(pairs)]

    def begin_write(self) -> _Pairs:
        assert not self._writing, "one writer at a time"
        self._writing = True
        self._state.keep_only(self._state.pins)
        self._state.version += 1
        if id(self._state.pairs) in self._readers:
            self._state.pairs = self._state.pairs.copy()
        return self._state.pairs

    def end_write(self, byte_count: int) -> None:
        self._writing = False
        self._written += byte_count
        self._commits += 1


class SimEngines:
    """Opens the states on a `SimDisk`. Opening a garbage state fails an assertion."""

    def __init__(self, disk: SimDisk) -> None:
        self._disk = disk

    def open(self, path: str) -> SimEngine:
        state = self._disk.states.get(path)
        if state is None:
            state = self._disk.states[path] = SimState(_Pairs())
        assert not state.is_garbage, f"{path} was not synced and must not be opened"
        return SimEngine(self._disk, path, state)

    def revert(self, path: str, image: StateImage) -> bool:
        self._disk.step("revert", path)
        state, version = self._disk.states.get(path), int(image.head)
        assert state is not None, f"{path} was deleted and must not be opened"
        assert version in state.intact, f"{path} has lost its checkpoint and must not be opened"
        state.revert(version)
        return True
