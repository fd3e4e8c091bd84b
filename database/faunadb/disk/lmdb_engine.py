"""LMDB behind the port `KeyValue`: the state of a member, atomic but not durable by itself.

Durability is the log's. LMDB runs without fsync and writes through `pwrite`, so that a crash of
the process leaves whole transactions and an I/O error is heard by `force_sync`. Every stored
value begins with the CRC32C of key and value; a mismatch is `Corrupt`, never an answer.

House rules: only this directory imports lmdb. Readers are opened for one piece of work: LMDB
keeps a spare one, so opening costs a microsecond.
Trap: one open reader stops the reuse of pages, and the file grows (SAFETY 19); `set_mapsize`
would kill readers of other processes, therefore the map is 1 TiB from the first day.
"""

import errno
import os
import struct
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import lmdb
from crc32c import crc32c

from faunadb.disk.files import DirectoryFile
from faunadb.disk.ports import DATA_NAME, PACE_BYTES, CopyAborted, Describe, Description
from faunadb.errors import Corrupt
from faunadb.store.keyspace.ports import Reader

MAP_BYTES = 1 << 40
READERS_MAX = 512
CACHED_READERS = 16
META_PAGES = 2  # each names one of the last two transactions
GROWTH_BYTES_MIN = 64 << 20  # a small state may grow by this while it is copied
CHECK_IN_PROCESS_BYTES_MAX = 16 << 20  # larger copies are walked by a process of their own
CHECK_POLL_S = 0.1  # how soon a walk hears that it shall end
CHECK_SLICE_BYTES = 4 << 20  # maps up to 16 times as much
SCRUB_BYTES_MAX = 1 << 20  # of values, in one slice
CRC_BYTES = 4
_pack_crc = struct.Struct("<I").pack

_READ = os.O_RDONLY | os.O_CLOEXEC
_WRITE = os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC

_CORRUPTION_ERRORS = (
    lmdb.CorruptedError,
    lmdb.PageNotFoundError,
    lmdb.InvalidError,
    lmdb.VersionMismatchError,
    lmdb.PanicError,
)


class LmdbEngine:
    """One LMDB environment in the directory `path`. Raises `Corrupt` or OSError."""

    def __init__(self, root: Path, path: str, *, map_bytes: int = MAP_BYTES) -> None:
        self._root, self.path = root, path
        self._written = 0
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
                meminit=True,  # what was in memory never reaches the disk
                mode=0o600,
            )
        except _CORRUPTION_ERRORS as error:
            raise Corrupt("state", f"{path} is not a state: {error}") from error
        except lmdb.Error as error:
            raise _as_oserror(error) from error
        self._env.reader_check()

    def read(self) -> "LmdbReader":
        return LmdbReader(self._env)

    def write(self) -> "LmdbWriter":
        return LmdbWriter(self, self._env)

    def force_sync(self) -> None:
        try:
            self._env.sync(True)  # noqa: FBT003 - lmdb takes it by position
        except lmdb.Error as error:
            raise _as_oserror(error) from error

    def data_bytes(self) -> int:
        info = self._env.info()
        return int(info["last_pgno"] + 1) * int(self._env.stat()["psize"])

    def written_bytes(self) -> int:
        return self._written

    def reader_check(self) -> int:
        """Free the slots of readers whose process died; return how many."""
        return int(self._env.reader_check())

    def stats(self) -> dict[str, int]:
        """Return sizes and counts for metrics: bytes, pairs, pages, readers."""
        stat, info = self._env.stat(), self._env.info()
        return {
            "data_bytes": self.data_bytes(),
            "pairs": int(stat["entries"]),
            "depth": int(stat["depth"]),
            "pages": int(stat["branch_pages"] + stat["leaf_pages"] + stat["overflow_pages"]),
            "readers": int(info["num_readers"]),
            "last_transaction": int(info["last_txnid"]),
        }

    def copy_to(self, path: str, check_cancelled: Callable[[], None]) -> None:
        """Copy what is committed now: what LMDB does itself, but not through its mapping.

        Reading all of the state there would drive out of a small memory what queries need, and the
        event loop would wait for the disk (measured: an election every two seconds).
        """
        limit = max(self.data_bytes() * 5 // 4, self.data_bytes() + GROWTH_BYTES_MIN)
        source = DirectoryFile(os.open(self._root / self.path / DATA_NAME, _READ))
        target = DirectoryFile(os.open(self._root / path, _WRITE, 0o600))
        try:
            write_lock = self._env.begin(write=True)
            try:
                reader = self._env.begin()
                head = source.pread(META_PAGES * int(self._env.stat()["psize"]), 0)
                size = self.data_bytes()
            finally:
                write_lock.abort()
            try:
                target.pwrite(head, 0)
                for start in range(len(head), size, PACE_BYTES):
                    length = min(PACE_BYTES, size - start)
                    _copy_range(source, target, start, length)
                    target.write_out(length, start)
                    target.drop_cache(length, start)
                    check_cancelled()
                    if self.data_bytes() > limit:
                        raise CopyAborted("the state grew by a quarter while it was copied")
            finally:
                reader.abort()
        except lmdb.Error as error:
            raise _as_oserror(error) from error
        finally:
            source.close()
            target.close()

    def close(self) -> None:
        self._env.close()

    def count_written(self, byte_count: int) -> None:
        """Count what a transaction put."""
        self._written += byte_count


class LmdbReader:
    """One consistent state; a context manager, and the `Reader` that it gives."""

    __slots__ = ("_env", "_txn")

    def __init__(self, env: Any) -> None:
        self._env = env

    def __enter__(self) -> Self:
        self._txn = self._env.begin()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        exception: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._txn.abort()

    def get(self, key: bytes) -> bytes | None:
        try:
            stored = self._txn.get(key)
        except _CORRUPTION_ERRORS as error:
            raise _as_corrupt(error) from error
        return None if stored is None else _verified_value(key, stored)

    def first(self, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        try:
            cursor = self._txn.cursor()
            if not cursor.set_range(start) or (key := cursor.key()) >= end:
                return None
            return key, _verified_value(key, cursor.value())
        except _CORRUPTION_ERRORS as error:
            raise _as_corrupt(error) from error

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        return _scan(self._txn, start, end, reverse=reverse)


class LmdbWriter(LmdbReader):
    """A write transaction; leaving the context with an exception undoes it."""

    __slots__ = ("_byte_count", "_engine")

    def __init__(self, engine: LmdbEngine, env: Any) -> None:
        super().__init__(env)
        self._engine = engine
        self._byte_count = 0

    def __enter__(self) -> Self:
        self._txn = self._env.begin(write=True)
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
        self._engine.count_written(self._byte_count)

    def put_many(self, pairs: Iterable[tuple[bytes, bytes]]) -> None:
        stored = [(key, _pack_crc(crc32c(value, crc32c(key))) + value) for key, value in pairs]
        try:
            self._txn.cursor().putmulti(stored)
        except _CORRUPTION_ERRORS as error:
            raise _as_corrupt(error) from error
        except lmdb.Error as error:
            raise _as_oserror(error) from error
        self._byte_count += sum(map(len, chain.from_iterable(stored)))

    def delete_many(self, keys: Iterable[bytes]) -> None:
        try:
            for key in keys:
                self._txn.delete(key)
        except _CORRUPTION_ERRORS as error:
            raise _as_corrupt(error) from error
        except lmdb.Error as error:
            raise _as_oserror(error) from error


class LmdbEngines:
    """Opens LMDB states under the data directory `root`."""

    def __init__(self, root: Path, *, map_bytes: int = MAP_BYTES) -> None:
        self._root, self._map_bytes = root, map_bytes

    def open(self, path: str) -> LmdbEngine:
        return LmdbEngine(self._root, path, map_bytes=self._map_bytes)

    def describe(self, path: str, describe: Describe) -> Description:
        env = _open_copy(self._root / path)
        try:
            with LmdbReader(env) as reader:
                return describe(reader)
        except lmdb.Error as error:
            raise Corrupt("snapshot", f"{path}: {error}") from error
        finally:
            env.close()

    def check(self, path: str, check_cancelled: Callable[[], None]) -> int:
        if (self._root / path / DATA_NAME).stat().st_size <= CHECK_IN_PROCESS_BYTES_MAX:
            return check_integrity(self._root / path)
        return check_in_subprocess(self._root / path, check_cancelled)


def _copy_range(source: DirectoryFile, target: DirectoryFile, start: int, length: int) -> None:
    """Copy a range from file to file inside the kernel; the last pages may not be written yet."""
    os.lseek(target.fd, start, os.SEEK_SET)
    end = start + length
    while start < end:
        moved = os.sendfile(target.fd, source.fd, start, end - start)
        if not moved:
            target.truncate(end)  # allocated by LMDB and never written: no tree leads there
            return
        start += moved


def check_integrity(path: Path) -> int:
    """Read every pair of the copy in a directory and return how many. Raises `Corrupt`.

    It is opened anew for each slice: what a mapping has touched stays in the process's memory.
    """
    count, after = 0, b""
    while True:
        env = _open_copy(path)
        try:
            with env.begin() as txn:
                entries = int(txn.stat()["entries"])
                read, last = _check_slice(txn, after)
        except lmdb.Error as error:
            raise Corrupt("snapshot", f"{path.name}: {error}") from error
        finally:
            env.close()
            _drop_page_cache(path / DATA_NAME)
        count += read
        if last == after:
            break
        after = last
    if count != entries:
        raise Corrupt("snapshot", f"{path.name} holds {count} pairs, not {entries}")
    return count


def _drop_page_cache(path: Path) -> None:
    """Nobody reads a snapshot again soon; its pages would drive out those of the state."""
    file = DirectoryFile(os.open(path, _READ))
    file.drop_cache(0, 0)  # all of it
    file.close()


def _check_slice(txn: Any, after: bytes) -> tuple[int, bytes]:
    """Check pairs behind the key `after`; return how many, and the last key.

    Each key is looked for from the root as well: a leaf that is whole helps nobody who is led past
    it. Keys that do not rise would lead in a circle.
    """
    count, size, last = 0, 0, after
    for key, value in _iterate(txn, after, None, reverse=False):
        if key == after:
            continue
        if key < last or txn.get(key) is None:
            raise Corrupt("snapshot", f"no way leads to the key {key.hex()}")
        count, size, last = count + 1, size + len(value), key
        if size >= CHECK_SLICE_BYTES:
            break
    return count, last


def check_in_subprocess(path: Path, check_cancelled: Callable[[], None]) -> int:
    """Walk a copy in a process of its own: a broken tree may kill it, and it holds no lock of ours.

    Raises `Corrupt`, and what `check_cancelled` raises, which is called again and again.
    """
    with subprocess.Popen(  # noqa: S603 - our own interpreter and module
        [sys.executable, "-P", "-m", "faunadb.disk.lmdb_check", str(path), str(os.getpid())],
        env={"PYTHONPATH": os.pathsep.join(sys.path)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as process:
        try:
            stdout, stderr = _wait_for_output(process, check_cancelled)
        except BaseException:
            process.kill()
            raise
    if process.returncode != 0:
        last = stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise Corrupt("snapshot", f"walking {path.name} ended with {process.returncode}: {last}")
    return int(stdout)


def _wait_for_output(
    process: "subprocess.Popen[bytes]", check_cancelled: Callable[[], None]
) -> tuple[bytes, bytes]:
    while True:
        try:
            return process.communicate(timeout=CHECK_POLL_S)
        except subprocess.TimeoutExpired:
            check_cancelled()


def scrub(reader: Reader, start: bytes, pairs_max: int) -> bytes | None:
    """Check up to `pairs_max` pairs from `start` on; return where to go on, None at the end.

    Raises `Corrupt` for a value that does not match its checksum, for a key that is not found from
    the root, and for a broken tree (SAFETY 18).
    """
    size = 0
    try:
        for count, (key, value) in enumerate(reader.scan(start, None)):
            if count == pairs_max or size > SCRUB_BYTES_MAX:
                return key
            if reader.get(key) is None:
                raise Corrupt("state", f"no way leads to the key {key.hex()}")
            size += len(value)
    except lmdb.Error as error:
        raise Corrupt("state", f"a scrub met a broken page: {error}") from error
    return None


def _open_copy(path: Path) -> Any:
    try:
        return lmdb.open(str(path), readonly=True, lock=False, create=False, readahead=False)
    except lmdb.Error as error:
        raise Corrupt("snapshot", f"{path.name} is not a state: {error}") from error


def _scan(
    txn: Any, start: bytes, end: bytes | None, *, reverse: bool
) -> Iterator[tuple[bytes, bytes]]:
    try:
        yield from _iterate(txn, start, end, reverse=reverse)
    except _CORRUPTION_ERRORS as error:
        raise _as_corrupt(error) from error


def _iterate(
    txn: Any, start: bytes, end: bytes | None, *, reverse: bool
) -> Iterator[tuple[bytes, bytes]]:
    cursor = txn.cursor()
    if reverse:
        found = cursor.set_range(end) if end is not None else False
        at_last = cursor.prev() if found else cursor.last()
        if not at_last:
            return
        for key, stored in cursor.iterprev(keys=True, values=True):
            if key < start:
                return
            yield key, _verified_value(key, stored)
        return
    if not (cursor.set_range(start) if start else cursor.first()):
        return
    for key, stored in cursor.iternext(keys=True, values=True):
        if end is not None and key >= end:
            return
        yield key, _verified_value(key, stored)


def _verified_value(key: bytes, stored: bytes) -> bytes:
    value = stored[CRC_BYTES:]
    if _pack_crc(crc32c(value, crc32c(key))) != stored[:CRC_BYTES]:
        raise Corrupt("state", f"the value of key {key.hex()} does not match its checksum")
    return value


def _as_corrupt(error: Exception) -> Corrupt:
    return Corrupt("state", f"a page of the state is broken: {error}")


def _as_oserror(error: Exception) -> OSError:
    full = isinstance(error, lmdb.DiskError | lmdb.MapFullError) or "No space" in str(error)
    return OSError(errno.ENOSPC if full else errno.EIO, f"state: {error}")
