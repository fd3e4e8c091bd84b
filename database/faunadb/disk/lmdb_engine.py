"""The LMDB implementation of `KeyValue`, which stores a member's state.

Transactions are atomic but not durable: durability comes from the WAL and from checkpoints. LMDB
runs without fsync and writes with `pwrite` rather than through its mapping. Every stored value
starts with a CRC32C of its key and value. A mismatch raises `Corrupt`, so damaged data is never
returned.

A search also depends on keys that it does not return, and LMDB verifies none of them. Every search
therefore verifies the pairs on both sides of the position that it reached, and that the wanted key
lies between them (safety rule 18). The pairs are stored in the order of their undamaged keys, so
that position is then the right one, whichever leaf or branch keys the search compared on its way.

Invariants:
- The pairs are stored in the order of their undamaged keys. A write verifies its position like a
  search, and never overwrites or deletes a pair that it has not verified. The exception is
  `put_unverified`, after which a state is verified as a whole or discarded.
- Only the `disk` package imports lmdb.
- A reader is opened for one unit of work. LMDB caches read transactions, so opening one costs about
  a microsecond. The exception is the pin of a checkpoint.
- An aborted transaction keeps its reader slot for as long as it is referenced. Its reader or pin
  therefore drops it, and a scan, which may stay suspended, gets a weak proxy (safety rule 42).
- A member opens each state once, and never opens its lock file otherwise. Closing any descriptor of
  that file drops the process's POSIX locks, and its pins then look like dead readers.

Note: an open reader prevents page reuse and makes the file grow (safety rule 19,
docs/internals/safety.md). The map size is fixed, because `set_mapsize` would crash readers in other
processes.
"""

import errno
import os
import struct
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing
from functools import partial
from itertools import pairwise
from operator import itemgetter, lt
from pathlib import Path
from types import TracebackType
from typing import Any, Self
from weakref import proxy

import lmdb
from crc32c import crc32c

from faunadb import syscalls
from faunadb.disk.files import DirectoryFile
from faunadb.disk.lmdb_pages import (
    CRC_BYTES,
    LMDB_MAJOR_VERSION,
    DirectPageScan,
    PageScan,
    ReadAhead,
    limit_dirty_pages,
    major_faults,
    open_direct,
)
from faunadb.disk.ports import CAPACITY_BYTES_MAX, DATA_NAME, PACE_BYTES, StateImage, Usage
from faunadb.errors import Corrupt
from faunadb.store.keyspace.blocks import (
    BLOCK_BYTES_MAX,
    Block,
    BlockSource,
    growing_blocks,
    key_of,
)
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.pairs import pairs_bytes
from faunadb.store.keyspace.ports import AFTER_ALL_KEYS

READERS_MAX = 512
CACHED_READERS = 16
META_PAGES = 2  # one for each of the last two transactions
LOCK_NAME = "lock.mdb"
LOCK_BYTES = 4096 + 64 * READERS_MAX  # a header, and a cache line for each reader
WRITE_OUT_STEPS_MAX = 32  # so that the cost of a sync does not grow with the file
READ_AHEAD_FROM_PAIRS = 256  # a shorter scan in blocks reads only the pages that it needs
LIMITED_FROM_PLACES = 512  # a transaction that changes fewer places modifies few pages
_CRC, _VALUE = slice(CRC_BYTES), slice(CRC_BYTES, None)  # the two parts of a stored value
_crc_of, _value_of = itemgetter(_CRC), itemgetter(_VALUE)
_NO_GAP = b"", b""
_pack_crc = struct.Struct("<I").pack
# Any data followed by its own CRC has the CRC `_RESIDUE`. Appending `_RESTART` restores the CRC of
# no data. One call thus verifies many pairs that are joined by it, each as well as on its own.
_RESIDUE, _RESTART = crc32c(_pack_crc(crc32c(b""))), bytes.fromhex("6cd087d3")

_CORRUPTION_ERRORS = (
    lmdb.CorruptedError,
    lmdb.PageNotFoundError,
    lmdb.InvalidError,
    lmdb.VersionMismatchError,
    lmdb.PanicError,
    lmdb.CursorFullError,  # the branch pages form a cycle
    lmdb.PageFullError,  # the header of a page misstates its free space
    lmdb.MapFullError,  # a page misstates its length; admission keeps the file below the map size
    lmdb.MapResizedError,  # a meta page misstates the last page; the map size is fixed
    lmdb.IncompatibleError,  # a pair has the flags of a named database
    lmdb.BadTxnError,  # LMDB has met a damaged page earlier in this transaction
)


class LmdbEngine:
    """One LMDB environment in the directory `path`. Raises `Corrupt` or OSError."""

    def __init__(self, root: Path, path: str, *, map_bytes: int = CAPACITY_BYTES_MAX) -> None:
        self.path = path
        self._written = self._page_bytes = self._reserved_end = 0
        try:
            self._env: Any = lmdb.open(
                str(root / path),
                map_size=map_bytes,
                max_readers=READERS_MAX,
                max_spare_txns=CACHED_READERS,
                sync=False,
                metasync=False,
                writemap=False,
                readahead=False,  # the state may be larger than memory
                meminit=True,  # do not leak uninitialized memory to disk
                lib_version=LMDB_MAJOR_VERSION,
                mode=0o700,  # of a new directory; the files are created without the execute bit
            )
        except _CORRUPTION_ERRORS as error:
            raise Corrupt("state", f"{path} is not a valid LMDB database: {error}") from error
        except lmdb.Error as error:
            raise _as_oserror(error) from error
        with ExitStack() as on_error:
            on_error.callback(self._env.close)
            # Linux reports a write error to the descriptors that were open when it happened.
            self._file = DirectoryFile(os.open(root / path / DATA_NAME, os.O_RDWR | os.O_CLOEXEC))
            on_error.callback(self._file.close)
            syscalls.advise(self._file.fd, 0, 0, "RANDOM")  # no read-ahead here either
            self._size_min = self._file.size()
            self._direct = open_direct(root / path / DATA_NAME)
            on_error.pop_all()
        self._faults = major_faults()

    @property
    def has_direct_reads(self) -> bool:
        return self._direct is not None

    def _check_size(self) -> None:
        """Raise `Corrupt` if the data file has shrunk. Reading a lost page would raise SIGBUS."""
        size_min = self._size_min  # first, because another thread may grow the file
        size = os.lseek(self._file.fd, 0, os.SEEK_END)  # cheaper than fstat
        if size < size_min:
            raise Corrupt("state", f"{self.path} has {size} bytes, expected {size_min}")
        self._size_min = size

    def read(self) -> LmdbReader:
        self._check_size()
        return LmdbReader(self._env, self._file, self._faults)

    def read_in_bulk(self) -> LmdbBulkReader:
        self._check_size()
        return LmdbBulkReader(self._env, self._file, direct=None)

    def read_for_scrub(self) -> LmdbBulkReader:
        self._check_size()
        return LmdbBulkReader(self._env, self._file, self._direct)

    def write(self) -> LmdbWriter:
        self._check_size()
        return LmdbWriter(self, self._env)

    def force_sync(self) -> None:
        """Write the file out in steps, so that the log's syncs get their turn, and then sync it."""
        size = self._file.size()
        step = max(PACE_BYTES, size // WRITE_OUT_STEPS_MAX)
        for start in range(0, size, step):
            self._file.write_out(step, start)
        self._file.fdatasync()

    def drop_cache(self) -> None:
        self.force_sync()  # The kernel drops only clean pages.
        self._file.drop_cache(0, 0)  # length 0 means the entire file

    def pin(self) -> LmdbPin:
        self._check_size()
        status = os.fstat(self._file.fd)
        head = self._file.pread(META_PAGES * int(self._env.stat()["psize"]), 0)
        # The file ends before the last page if LMDB has allocated pages that it never wrote.
        size = min(status.st_size, self.data_bytes())
        return LmdbPin(self._env, StateImage(head, size, status.st_ino))

    def data_bytes(self) -> int:
        self._check_size()
        info = self._env.info()
        return int(info["last_pgno"] + 1) * int(self._env.stat()["psize"])

    def usage(self) -> Usage:
        file_bytes = self.data_bytes()
        stat = self._env.stat()
        pages = META_PAGES + stat["branch_pages"] + stat["leaf_pages"] + stat["overflow_pages"]
        return Usage(
            file_bytes=file_bytes,
            used_bytes=pages * stat["psize"],
            leaf_bytes=stat["leaf_pages"] * stat["psize"],
            pairs=stat["entries"],
        )

    def hold_reserve(self, size_bytes: int) -> int:
        end = self.data_bytes()
        is_low = self._reserved_end < end + size_bytes * 7 // 8
        if is_low and self._file.reserve(size_bytes, end):
            self._reserved_end = end + size_bytes
        return max(0, self._reserved_end - end)

    def written_bytes(self) -> int:
        return self._written

    def page_bytes(self) -> int:
        return self._page_bytes

    def reader_check(self) -> int:
        """Release the reader slots of dead processes and return their number."""
        return int(self._env.reader_check())

    def close(self) -> None:
        self._env.close()
        self._file.close()
        if self._direct is not None:
            self._direct.close()

    def count_written(self, byte_count: int, places: int) -> None:
        """Count a commit that stored `byte_count` bytes and changed the tree in so many places."""
        self._check_size()
        stat = self._env.stat()
        leaves = min(places, stat["leaf_pages"])
        branches = min(places * max(0, stat["depth"] - 1), stat["branch_pages"])
        self._written += byte_count
        self._page_bytes += byte_count + (leaves + branches + META_PAGES) * stat["psize"]


class LmdbPin:
    """A read transaction that stays open. Implements `Pin`."""

    def __init__(self, env: Any, image: StateImage) -> None:
        self._env = env
        self._txn = env.begin()
        self.image = image

    def is_held(self) -> bool:
        slots = (line.split() for line in self._env.readers().splitlines())  # pid, thread, txnid
        return [str(os.getpid()), str(self._txn.id())] in (slot[::2] for slot in slots)

    def release(self) -> None:
        if self._txn is not None:
            self._txn.abort()
            self._txn = None


class LmdbReader(BlockSource):
    """A read transaction. It is a context manager and implements `Reader`.

    It remembers the last gap between two keys that it has verified. The creates of a batch share a
    reader, and all look for their new IDs in the same gap.

    A long scan in full-size blocks reads ahead once `major_faults` exceeds `faults`. A worker opens
    the state for each job, so that holds for all scans of a job that has waited for the disk.
    A scan that asks for many pairs in small blocks reads ahead after each of its own faults.
    """

    __slots__ = ("_cursor", "_env", "_faults", "_file", "_gap", "_txn")
    moves = 0

    def __init__(self, env: Any, file: DirectoryFile | None = None, faults: int = 0) -> None:
        self._env = env
        self._file = file
        self._faults = faults
        self._cursor: Any = None
        self._gap = _NO_GAP

    def __enter__(self) -> Self:
        try:
            self._txn = self._env.begin()
            self._cursor = None
            self._gap = _NO_GAP
        except _CORRUPTION_ERRORS as error:
            raise _as_corrupt(error) from error
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        exception: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._txn.abort()
        self._txn = self._cursor = None

    def get(self, key: bytes) -> bytes | None:
        try:
            stored = self._txn.get(key)
        except _CORRUPTION_ERRORS as error:
            raise _as_corrupt(error) from error
        if stored is not None:
            return _verified_value(key, stored)
        if self.first(key, key + b"\0") is not None:
            raise _misplaced(key)
        return None

    def first(self, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        if end <= self._gap[1] and self._gap[0] < start:
            return None
        try:
            cursor = self._cursor
            if cursor is None:  # A cursor that is already near the key need not start at the root.
                cursor = self._cursor = self._txn.cursor()
            below, above, value = _seek(cursor, start)
            is_found = b"" < above < end
            if is_found and len(above) <= len(end):  # The range holds the versions of one prefix.
                return above, value
            _verify_gap(self._txn, below, above)
        except _CORRUPTION_ERRORS as error:
            raise _as_corrupt(error) from error
        self._gap = below, above or AFTER_ALL_KEYS
        return (above, value) if is_found else None

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        scan = _scan_backward if reverse else _scan_forward
        return scan(proxy(self._txn), start, AFTER_ALL_KEYS if end is None else end)

    def scan_blocks(
        self, start: bytes, end: bytes | None, count: int, bytes_max: int = BLOCK_BYTES_MAX
    ) -> Iterator[Block]:
        end = AFTER_ALL_KEYS if end is None else end
        blocks = _scan_blocks(proxy(self._txn), start, end, count, bytes_max)
        if self._file is None or (
            bytes_max < BLOCK_BYTES_MAX and 2 * count < READ_AHEAD_FROM_PAIRS
        ):
            yield from blocks
            return
        read_ahead = partial(ReadAhead, self._file.fd, self._env.stat()["psize"], end=end)
        if bytes_max < BLOCK_BYTES_MAX:  # It may end after any block, so it keeps no window.
            faults = major_faults()
            for small in blocks:
                if faults < (faults := major_faults()):
                    read_ahead(small.keys[-1]).reached(small.keys[-1], max(map(len, small.raws)))
                yield small
            return
        read_count = count  # A scan that starts with large blocks is a long one.
        while read_count < READ_AHEAD_FROM_PAIRS or major_faults() <= self._faults:
            if (block := next(blocks, None)) is None:
                return
            yield block
            read_count = read_count + len(block)
            start = block.keys[-1]
        ahead = read_ahead(start)
        ahead.reached(start)
        for block in blocks:
            ahead.reached(block.keys[-1], max(map(len, block.raws)))
            yield block


class LmdbBulkReader(LmdbReader):
    """Implements `BulkReader`. `direct` is the file opened with `O_DIRECT`, or None."""

    __slots__ = ("_direct", "_pages")

    def __init__(self, env: Any, file: DirectoryFile, direct: DirectoryFile | None) -> None:
        super().__init__(env, file)
        self._direct = direct

    def __enter__(self) -> Self:
        super().__enter__()
        assert self._file is not None
        version = self._file.fd, self._env.stat()["psize"], self._txn.id()
        direct = self._direct
        self._pages = PageScan(*version) if direct is None else DirectPageScan(*version, direct.fd)
        return self

    def scan_file(self, start: bytes) -> Iterator[list[Pair]]:
        last = b""
        for fields in self._pages.blocks(start):
            keys = fields[::3]
            crcs = fields[1::3]
            values = fields[2::3]
            _verify_block(last, keys, crcs, values)
            yield list(zip(keys, values, strict=True))
            last = keys[-1]


class LmdbWriter(LmdbReader):
    """A write transaction. It commits on exit, or aborts if an exception was raised."""

    __slots__ = ("_byte_count", "_engine", "_places")

    def __init__(self, engine: LmdbEngine, env: Any) -> None:
        super().__init__(env)
        self._engine = engine
        self._byte_count = self._places = 0

    def __enter__(self) -> Self:
        try:
            self._txn = self._env.begin(write=True)
        except _CORRUPTION_ERRORS as error:
            raise _as_corrupt(error) from error
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        exception: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if kind is not None:
            self._txn.abort()
            return
        try:
            self._txn.commit()
        except _CORRUPTION_ERRORS as error:
            raise _as_corrupt(error) from error
        except lmdb.Error as error:
            raise _as_oserror(error) from error
        self._engine.count_written(self._byte_count, self._places)

    def put_many(self, pairs: Iterable[Pair]) -> dict[bytes, bytes]:
        ordered = sorted(dict(pairs).items())
        return self._put(ordered) or dict(pairwise([*map(key_of, ordered), AFTER_ALL_KEYS]))

    def put_sorted(self, pairs: Sequence[Pair]) -> None:
        self._put(pairs)

    def put_unverified(self, pairs: Sequence[Pair]) -> None:
        self._changed(len(pairs))  # first, because it limits the memory of the modified pages
        stored = ((key, _pack_crc(crc32c(key + value)) + value) for key, value in pairs)
        try:
            self._txn.cursor().putmulti(stored)
        except _CORRUPTION_ERRORS as error:
            raise _as_corrupt(error) from error
        except lmdb.Error as error:
            raise _as_oserror(error) from error
        self._byte_count += pairs_bytes(pairs) + CRC_BYTES * len(pairs)

    def _put(self, pairs: Sequence[Pair]) -> dict[bytes, bytes]:
        """Store sorted pairs, and return the key that follows each, unless they were appended.

        Pairs after the last key are appended, which fills each page. Ordinary splits would make a
        copy of a state up to twice as large as its `stored_bytes`, which predict its size.
        """
        keys = list(map(key_of, pairs))
        values = _stored_values(pairs)
        stored = zip(keys, values, strict=True)
        try:
            cursor = self._txn.cursor()
            if not keys or cursor.set_range(keys[0]):
                places, next_keys = _put_verified(cursor, stored)
            else:
                is_last = self.first(keys[0], AFTER_ALL_KEYS) is None
                if not is_last or cursor.putmulti(stored, append=True) != (len(keys), len(keys)):
                    raise _misplaced(keys[0])
                places = 1
                next_keys = {}
        except _CORRUPTION_ERRORS as error:
            raise _as_corrupt(error) from error
        except lmdb.Error as error:
            raise _as_oserror(error) from error
        self._changed(places)
        self._byte_count += len(b"".join(keys)) + sum(map(len, values))
        return next_keys

    def _changed(self, count: int) -> None:
        """Record a change of the tree in `count` places, which ends what searches have verified."""
        self._cursor = None
        self._gap = _NO_GAP
        if self._places < LIMITED_FROM_PLACES <= self._places + count:
            limit_dirty_pages(self._txn)
        self._places += count

    def delete_many(self, keys: Iterable[bytes]) -> None:
        try:
            for key in keys:
                if self.get(key) is not None and not self._txn.delete(key):
                    raise _misplaced(key)
                self._changed(1)
        except _CORRUPTION_ERRORS as error:
            raise _as_corrupt(error) from error
        except lmdb.Error as error:
            raise _as_oserror(error) from error


class LmdbEngines:
    """Opens LMDB states under the data directory `root`."""

    def __init__(self, root: Path, *, map_bytes: int = CAPACITY_BYTES_MAX) -> None:
        self._root = root
        self._map_bytes = map_bytes

    def open(self, path: str) -> LmdbEngine:
        _create_lock_file(self._root / path)
        return LmdbEngine(self._root, path, map_bytes=self._map_bytes)

    def revert(self, path: str, image: StateImage) -> bool:
        try:
            fd = os.open(self._root / path / DATA_NAME, os.O_RDWR | os.O_CLOEXEC)
        except FileNotFoundError:
            raise Corrupt("state", f"{path} has no data file") from None
        with closing(DirectoryFile(fd)) as file:
            status = os.fstat(fd)
            if status.st_size < image.data_bytes:
                raise Corrupt(
                    "state", f"{path} has {status.st_size} bytes, expected {image.data_bytes}"
                )
            file.pwrite(image.head, 0)
        # While a worker of the last process has this file open, LMDB would keep the transaction
        # number in it, and select the meta page by that number.
        (self._root / path / LOCK_NAME).unlink(missing_ok=True)
        return status.st_ino == image.inode


def _create_lock_file(folder: Path) -> None:
    """Set the space of a new lock file aside. A write to its mapping would otherwise raise SIGBUS.

    Raises OSError if the volume is full.
    """
    path = folder / LOCK_NAME
    if not folder.exists() or path.exists():
        return
    with closing(
        DirectoryFile(os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600))
    ) as file:
        if not file.reserve(LOCK_BYTES, 0):
            path.unlink()
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), LOCK_NAME)


def _scan_forward(txn: Any, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield verified pairs. The loop runs for each key of each scan, so it calls no helper."""
    try:
        cursor = txn.cursor()
        below, last, value = _seek(cursor, start)
        _verify_gap(txn, below, last)
        if not last or last >= end:
            return
        yield last, value
        has_more = (cursor.next() if below else cursor.first()) and cursor.next()
        for key, stored in cursor.iternext() if has_more else ():
            value = stored[_VALUE]
            if stored[_CRC] != _pack_crc(crc32c(key + value)):
                raise _checksum_mismatch(key)
            if key <= last:
                raise _misplaced(key)
            if key >= end:
                _verify_gap(txn, last, key)
                return
            yield key, value
            last = key
    except _CORRUPTION_ERRORS as error:
        raise _as_corrupt(error) from error


def _scan_blocks(txn: Any, start: bytes, end: bytes, count: int, bytes_max: int) -> Iterator[Block]:
    """Yield the pairs of `_scan_forward` in blocks, each of which is verified without a loop."""
    try:
        cursor = txn.cursor()
        last, first, _ = _seek(cursor, start)
        _verify_gap(txn, last, first)
        if not first or first >= end:
            return
        has_more = cursor.next() if last else cursor.first()
        for block in growing_blocks(cursor.iternext() if has_more else iter(()), count, bytes_max):
            keys = block.keys
            stored = block.raws
            size = bisect_left(keys, end)
            del keys[size + 1 :], stored[size + 1 :]  # Only one pair beyond the range matters.
            values = list(map(_value_of, stored))
            _verify_block(last, keys, map(_crc_of, stored), values)
            if size < len(keys):
                _verify_gap(txn, keys[size - 1] if size else last, keys[size])
                if size:
                    yield Block(keys[:size], values[:size])
                return
            last = keys[-1]
            yield Block(keys, values)
    except _CORRUPTION_ERRORS as error:
        raise _as_corrupt(error) from error


def _verify_block(
    last: bytes, keys: list[bytes], crcs: Iterable[bytes], values: list[bytes]
) -> None:
    """Raise `Corrupt` unless pairs match their checksums, and are in order after the key `last`."""
    checked = [_RESTART] * (4 * len(keys) - 1)  # key, value, CRC, restart, key, ...
    checked[::4] = keys
    checked[1::4] = values
    checked[2::4] = crcs
    if crc32c(b"".join(checked)) != _RESIDUE:
        for key, crc, value in zip(keys, checked[2::4], values, strict=True):
            _verified_value(key, crc + value)
        raise _checksum_mismatch(keys[0])
    if not all(map(lt, before := [last, *keys], keys)):
        raise _misplaced(keys[list(map(lt, before, keys)).index(False)])


def _stored_values(pairs: Iterable[Pair]) -> list[bytes]:
    return [_pack_crc(crc32c(key + value)) + value for key, value in pairs]


def _scan_backward(txn: Any, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the pairs of `_scan_forward` in reverse order."""
    try:
        cursor = txn.cursor()
        below, above, _ = _seek(cursor, end)
        _verify_gap(txn, below, above)
        if not below or below < start:
            return
        last = end
        for key, stored in cursor.iterprev():
            value = stored[_VALUE]
            if stored[_CRC] != _pack_crc(crc32c(key + value)):
                raise _checksum_mismatch(key)
            if key >= last:
                raise _misplaced(key)
            if key < start:
                _verify_gap(txn, key, last)
                return
            yield key, value
            last = key
    except _CORRUPTION_ERRORS as error:
        raise _as_corrupt(error) from error


def _seek(cursor: Any, key: bytes) -> tuple[bytes, bytes, bytes]:
    """Return the last key before `key`, the first key from `key` on, and the value of the latter.

    Both pairs are verified, and a key that does not exist is `b""`. The cursor is left on the lower
    key. This runs for each read by ID, so it calls no helper.
    """
    if cursor.set_range(key):
        above, stored = cursor.item()
        value = stored[_VALUE]
        if stored[_CRC] != _pack_crc(crc32c(above + value)):
            raise _checksum_mismatch(above)
        if above < key:
            raise _misplaced(above)
        if not cursor.prev():
            return b"", above, value
    elif cursor.last():
        above = value = b""
    else:
        return b"", b"", b""
    below, stored = cursor.item()
    if stored[_CRC] != _pack_crc(crc32c(below + stored[_VALUE])):
        raise _checksum_mismatch(below)
    if below >= key:
        raise _misplaced(below)
    return below, above, value


def _verify_gap(txn: Any, below: bytes, above: bytes) -> None:
    """Raise `Corrupt` unless two keys are also neighbours when each is looked up from the root.

    A damaged page number leads a cursor to an intact leaf that belongs elsewhere, and hides the
    right leaf. The keys around the gap can then be in order, but one of them has another neighbour
    at its own place in the tree. As in `_seek`, a key that does not exist is `b""`.
    """
    if below:
        cursor = txn.cursor()
        if not cursor.set_key(below) or above != (cursor.key() if cursor.next() else b""):
            raise _misplaced(below)
    if above:
        cursor = txn.cursor()
        if not cursor.set_key(above) or below != (cursor.key() if cursor.prev() else b""):
            raise _misplaced(above)


def _put_verified(cursor: Any, pairs: Iterable[Pair]) -> tuple[int, dict[bytes, bytes]]:
    """Store pairs that are in key order, and verify the neighbours between which each one lands.

    Each is verified after it is stored, because an earlier search could take another path through
    the tree. Returns the number of runs of adjacent pairs, and the key that follows each pair.
    Raises `Corrupt`, which must abort the transaction.
    """
    last: tuple[bytes, bytes] | None = None
    above = b""  # the key after `last`
    runs = 0
    next_keys: dict[bytes, bytes] = {}
    for pair in pairs:
        key = pair[0]
        replaced = cursor.replace(*pair)
        if replaced is not None:
            _verified_value(key, replaced)
        below = cursor.item() if cursor.prev() else None
        if below is None or below != last or key >= above:
            runs += 1
            if below is not None:
                _verified_value(*below)
                if below[0] >= key:
                    raise _misplaced(below[0])
            above = AFTER_ALL_KEYS
            if (cursor.first() if below is None else cursor.next()) and cursor.next():
                above, stored = cursor.item()
                _verified_value(above, stored)
            if above <= key:
                raise _misplaced(above)
        else:
            next_keys[below[0]] = key
        next_keys[key] = above
        last = pair
    return runs, next_keys


def _verified_value(key: bytes, stored: bytes) -> bytes:
    value = stored[_VALUE]
    if _pack_crc(crc32c(key + value)) != stored[_CRC]:
        raise _checksum_mismatch(key)
    return value


def _checksum_mismatch(key: bytes) -> Corrupt:
    return Corrupt("state", f"the value of key {key.hex()} does not match its checksum")


def _misplaced(key: bytes) -> Corrupt:
    return Corrupt("state", f"key {key.hex()} is not at its place in the tree")


def _as_corrupt(error: Exception) -> Corrupt:
    return Corrupt("state", f"a page of the LMDB database is corrupt: {error}")


def _as_oserror(error: Exception) -> OSError:
    full = isinstance(error, lmdb.DiskError) or "No space" in str(error)
    return OSError(errno.ENOSPC if full else errno.EIO, f"state: {error}", DATA_NAME)


def is_failed_state_write(error: BaseException) -> bool:
    """Return whether LMDB could not write its file, and did not report a lack of space.

    The state then counts as damaged. A damaged page number in the free list makes LMDB write to an
    impossible offset, which would fail again after every restart.
    """
    return isinstance(error, OSError) and (error.errno, error.filename) == (errno.EIO, DATA_NAME)
