"""Microbenchmarks of the WAL, the LMDB state and startup.

    make bench NAME=disk ARGS="[DIRECTORY]"

The fdatasync latency of the machine is printed first, because every other result depends on it.
DIRECTORY must be on the file system that will hold the data. Results on tmpfs are meaningless.
"""

import argparse
import os
import shutil
import statistics
import tempfile
import threading
import time
from collections.abc import Sequence
from pathlib import Path

import msgspec

from faunadb.disk.directory import DataDirectory, open_data_directory
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.identity import create_identity
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.ports import Description
from faunadb.disk.wal.writer_thread import WalThread
from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryId,
    EntryKind,
    Index,
    MemberId,
    Peer,
    Term,
)
from faunadb.raft.events import Token, Write
from faunadb.store.keyspace.ports import Reader

VALUE = os.urandom(256)
SYNCS = 2_000
WRITES = 40_000
PAIRS = 400_000
STATE_KEY = b"\x00state"


def describe(reader: Reader) -> Description:
    block = reader.get(STATE_KEY)
    return Description() if block is None else msgspec.msgpack.decode(block, type=Description)


def open_directory(files: DirectoryFiles) -> DataDirectory:
    directory = open_data_directory(
        files,
        LmdbEngines(files.root),
        None,
        describe=describe,
        random_bytes=os.urandom,
    )
    assert directory is not None
    return directory


def calibrate(root: Path) -> None:
    """Print the latency of a 4 KiB overwrite followed by fdatasync."""
    fd = os.open(root / "calibration", os.O_RDWR | os.O_CREAT)
    os.pwrite(fd, bytes(16 << 20), 0)
    os.fdatasync(fd)
    times_s: list[float] = []
    for number in range(500):
        start = time.perf_counter()
        os.pwrite(fd, bytes(4096), number * 4096)
        os.fdatasync(fd)
        times_s.append(time.perf_counter() - start)
    os.close(fd)
    print(f"calibration: fdatasync of 4 KiB   {statistics.median(times_s) * 1e6:10.0f} us (median)")


def entry_write(index: int) -> Write:
    log_entry = Entry.make(Term(1), Index(index), EntryKind.DATA, VALUE)
    return Write(Token(Term(1), index), None, None, (log_entry,))


def measure_wal_serial(directory: DataDirectory) -> int:
    """Print the cost of writing and syncing one entry at a time. Return the last index."""
    times_s: list[float] = []
    for index in range(1, SYNCS + 1):
        start = time.perf_counter()
        directory.wal.write([entry_write(index)])
        directory.wal.sync()
        times_s.append(time.perf_counter() - start)
    print(f"log: one frame, one fsync         {statistics.median(times_s) * 1e6:10.0f} us (median)")
    print(f"log: frames                       {SYNCS / sum(times_s):10.0f} /s")
    return SYNCS


def measure_wal_batched(directory: DataDirectory, first: int) -> None:
    """Print the WAL throughput with 512 entries in flight."""
    done = threading.Semaphore(512)

    def persisted(tokens: Sequence[Token]) -> None:
        done.release(len(tokens))

    log = WalThread(directory.wal, lambda callback: callback(), persisted, _exit_on_error)
    start = time.perf_counter()
    for index in range(first, first + WRITES):
        done.acquire()
        log.submit(entry_write(index))
    log.close()
    rate = WRITES / (time.perf_counter() - start)
    print(f"log: entries of 256 B, 512 waiting{rate:10.0f} /s")


def _exit_on_error(error: BaseException) -> None:
    print(f"log failed: {error}")
    os._exit(1)


def measure_state(directory: DataDirectory) -> None:
    """Print the speed of puts, gets and scans."""
    engine = directory.engine
    pairs = [(b"k%012d" % (i * 7919 % 1_000_003), VALUE) for i in range(PAIRS)]
    start = time.perf_counter()
    for offset in range(0, PAIRS, 100):
        with engine.write() as writer:
            writer.put_many(pairs[offset : offset + 100])
    print(f"state: puts in batches of 100     {PAIRS / (time.perf_counter() - start):10.0f} /s")
    start = time.perf_counter()
    for key, _ in pairs[:50_000]:
        with engine.read() as reader:
            reader.get(key)
    print(f"state: reader and get             {(time.perf_counter() - start) / 0.05:10.2f} us")
    start = time.perf_counter()
    with engine.read() as reader:
        count = sum(1 for _ in reader.scan(b"", None))
    print(f"state: pairs scanned              {count / (time.perf_counter() - start):10.0f} /s")
    entry_id = EntryId(Term(1), Index(1))
    peers = Configuration(voters=(Peer(MemberId(1), "a", bytes(16)),))
    with engine.write() as writer:
        block = msgspec.msgpack.encode(Description(entry_id, peers, entry_id))
        writer.put_many([(STATE_KEY, block)])
    start = time.perf_counter()
    engine.force_sync()
    print(f"state: forced sync                {time.perf_counter() - start:10.3f} s")


def run(root: Path) -> None:
    calibrate(root)
    files = DirectoryFiles(root)
    create_identity(
        files,
        cluster_id=bytes(16),
        member_id=MemberId(1),
        incarnation=1,
        incarnation_salt=bytes(16),
        cursor_key=bytes(32),
        created_us=0,
        random_bytes=os.urandom,
    )
    directory = open_directory(files)
    directory.wal.preallocate_segment()
    measure_wal_batched(directory, measure_wal_serial(directory) + 1)
    measure_state(directory)
    directory.close()
    start = time.perf_counter()
    directory = open_directory(files)
    print(f"start: after kill -9              {time.perf_counter() - start:10.3f} s")
    directory.invalidate_state()
    directory.close()
    start = time.perf_counter()
    directory = open_directory(files)
    print(f"start: checkpoint verified        {time.perf_counter() - start:10.3f} s")
    directory.close()


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("directory", nargs="?", default=".", help="where to put temporary data")
    root = Path(tempfile.mkdtemp(prefix="faunadb-bench-", dir=parser.parse_args().directory))
    try:
        run(root)
    finally:
        shutil.rmtree(root)


if __name__ == "__main__":
    main()
