"""Tests of the WAL writer and checkpoint threads, and of the real file system layer.

"Safety rule" refers to docs/internals/safety.md.
"""

import asyncio
import errno
import multiprocessing
import os
import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from random import Random

import pytest

from faunadb.disk.checkpoint import read_checkpoint
from faunadb.disk.directory import DataDirectory, open_data_directory
from faunadb.disk.files import DirectoryFiles, DirectoryInUse
from faunadb.disk.identity import create_identity, read_identity
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.wal import writer_thread
from faunadb.disk.wal.writer import PAGE_BYTES, PREALLOCATED, WalLimits, segment_path
from faunadb.disk.wal.writer_thread import WalThread
from faunadb.raft.entries import EntryId, HardState, Index, MemberId, Term
from faunadb.raft.events import Token, Write
from faunadb.server.storage import checkpoint_thread
from faunadb_sim.disk import SimDisk
from support.disk.member import CLUSTER, SALT, Storage, describe, describe_pairs, entry

HANG_S = 60
LIMITS = WalLimits(segment_bytes=1 << 17, start_bytes=1 << 14)


class CallbackRecorder:
    """Records the callbacks of a `WalThread` and lets a test wait for them."""

    def __init__(self) -> None:
        self.condition = threading.Condition()
        self.tokens: list[Token] = []
        self.fatal: list[BaseException] = []

    def persisted(self, tokens: Sequence[Token]) -> None:
        with self.condition:
            self.tokens += tokens
            self.condition.notify_all()

    def on_fatal(self, error: BaseException) -> None:
        with self.condition:
            self.fatal.append(error)
            self.condition.notify_all()

    def wait(self, done: Callable[[], bool]) -> None:
        with self.condition:
            assert self.condition.wait_for(done, HANG_S)


def open_directory(files: DirectoryFiles) -> DataDirectory:
    if read_identity(files) is None:
        create_identity(
            files,
            cluster_id=CLUSTER,
            member_id=MemberId(1),
            incarnation=1,
            incarnation_salt=SALT,
            cursor_key=b"k" * 32,
            created_us=0,
            random_bytes=os.urandom,
        )
    directory = open_data_directory(
        files,
        LmdbEngines(files.root, map_bytes=1 << 28),
        None,
        describe=describe,
        random_bytes=os.urandom,
        limits=LIMITS,
    )
    assert directory is not None
    return directory


def run_now(callback: Callable[[], None]) -> None:
    callback()


def append(index: int) -> Write:
    state = HardState(Term(1), MemberId(1), Index(0)) if index == 1 else None
    return Write(Token(Term(1), index), state, None, (entry(index, 1, bytes(2000)),))


def test_first_write_to_a_wal_page_fills_the_page(tmp_path: Path) -> None:
    """After a partial write, the commit would wait for the kernel to read the rest of the page."""
    files = DirectoryFiles(tmp_path)
    directory = open_directory(files)
    wal, filler = directory.wal, b"\xee"
    segment = tmp_path / segment_path(wal.position().seq)
    with segment.open("r+b") as file:
        file.seek(PAGE_BYTES)
        file.write(filler * (LIMITS.start_bytes - PAGE_BYTES))

    ends, written = [], []
    for index in range(1, 6):
        wal.write([append(index)])
        wal.sync()
        ends.append(wal.position().end)
        written.append(len(segment.read_bytes().rstrip(filler)))
    wal.close()
    directory.engine.close()
    files.close()

    assert ends != written
    assert [(end // PAGE_BYTES + 1) * PAGE_BYTES for end in ends] == written


@pytest.mark.parametrize("clean", [True, False])
def test_storage_lifecycle_on_real_files(tmp_path: Path, clean: bool) -> None:
    """Covers batching, segment rolls, preallocation, compaction, checkpoints and a restart."""
    files = DirectoryFiles(tmp_path)
    directory = open_directory(files)
    recorder = CallbackRecorder()
    log = WalThread(directory.wal, run_now, recorder.persisted, recorder.on_fatal)
    for index in range(1, 401):
        log.submit(append(index))
        if index % 20 == 0:
            recorder.wait(lambda count=index: len(recorder.tokens) == count)  # type: ignore[misc]
    assert [Token(Term(1), i) for i in range(1, 401)] == recorder.tokens
    assert 0.0 == log.oldest_sync_age_s()
    for through in (300, 400):
        with directory.engine.write() as writer:
            writer.put_many(describe_pairs(EntryId(Term(1), Index(through))))
    directory.checkpoints.request()
    bytes_before = directory.wal.total_bytes()
    log.compact(Index(300))
    log.submit(append(401))
    log.close()
    assert [] == recorder.fatal
    directory.wal.compact(Index(300))
    assert directory.wal.total_bytes() <= bytes_before
    if clean:
        directory.close_cleanly()
    else:
        directory.close()
    files.close()

    files = DirectoryFiles(tmp_path)
    directory = open_directory(files)
    recovered = directory.recovered
    assert 401 == recovered.entries[-1].index
    assert recovered.entries[0].index > 1
    assert 400 == recovered.state_applied.index
    assert recovered.snapshot is not None
    assert 400 == recovered.snapshot.id.index
    directory.close()
    files.close()


def test_idle_writer_confirms_its_last_write_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Writes that follow each other within the idle time need no confirming frames."""
    files = DirectoryFiles(tmp_path)
    directory = open_directory(files)
    recorder = CallbackRecorder()
    log = WalThread(directory.wal, run_now, recorder.persisted, recorder.on_fatal)
    try:
        for index in range(1, 4):
            monkeypatch.setattr(writer_thread, "CONFIRM_AFTER_S", HANG_S if index < 3 else 0.001)
            log.submit(append(index))
            recorder.wait(lambda count=index: len(recorder.tokens) == count)  # type: ignore[misc]
            assert index == 3 or directory.wal.needs_confirmation()
        for _ in range(HANG_S * 100):
            if sum(log.syncs.counts) > 3:
                break
            threading.Event().wait(0.01)
        threading.Event().wait(0.05)  # time for frames that must not be written
    finally:
        log.close()

    assert (4, 3, []) == (sum(log.syncs.counts), len(recorder.tokens), recorder.fatal)
    directory.close()
    files.close()


class _FailingSyncWal:
    """A WAL whose sync always fails."""

    def write(self, writes: Sequence[object]) -> None: ...

    def sync(self) -> None:
        raise OSError(errno.EIO, "no")

    def needs_confirmation(self) -> bool:
        return False

    def needs_preallocation(self) -> bool:
        return False

    def preallocate_segment(self) -> None: ...

    def compact(self, through: int) -> None: ...


def test_failed_sync_is_reported_once_and_not_retried() -> None:
    """The kernel marks the pages clean after the failure, so a retry would falsely succeed."""
    recorder = CallbackRecorder()
    log = WalThread(_FailingSyncWal(), run_now, recorder.persisted, recorder.on_fatal)  # type: ignore[arg-type]
    log.submit(append(1))
    recorder.wait(lambda: bool(recorder.fatal))
    log.submit(append(2))
    log.close()

    assert [] == recorder.tokens
    assert 1 == len(recorder.fatal)
    assert log.oldest_sync_age_s() > 0


class _FailingPreallocationWal(_FailingSyncWal):
    def preallocate_segment(self) -> None:
        raise OSError(errno.EIO, "no")


def test_failed_preallocation_is_fatal() -> None:
    """An error in the maintenance thread must not go unnoticed."""
    recorder = CallbackRecorder()
    log = WalThread(_FailingPreallocationWal(), run_now, recorder.persisted, recorder.on_fatal)  # type: ignore[arg-type]
    recorder.wait(lambda: bool(recorder.fatal))
    log.close()

    assert isinstance(recorder.fatal[0], OSError)


@pytest.mark.parametrize("fails", [False, True])
def test_checkpoint_is_taken_on_time_and_never_retried(
    monkeypatch: pytest.MonkeyPatch, fails: bool
) -> None:
    """After a failed sync, a second one would succeed without writing the pages."""
    monkeypatch.setattr(checkpoint_thread, "INTERVAL_S", 0.001)
    storage, fatal, syncs = Storage(SimDisk(Random(1)), Random(1)), list[BaseException](), []
    checkpoints = storage.open().checkpoints
    storage.append(1)
    storage.apply(1)

    def plan(_: int, operation: str, _path: str) -> None:
        if operation == "force_sync":
            syncs.append(threading.current_thread())
            if fails:
                raise OSError(errno.EIO, "no")

    async def run() -> None:
        thread = checkpoint_thread.CheckpointThread(checkpoints, run_now, fatal.append)
        async with asyncio.timeout(HANG_S), asyncio.TaskGroup() as group:
            timer = group.create_task(thread.run())
            while not (fatal or checkpoints.durable.description.applied.index):  # noqa: ASYNC110
                await asyncio.sleep(0.001)
            await asyncio.sleep(0.01)
            timer.cancel()
        thread.close()

    storage.disk.plan = plan
    asyncio.run(run())

    assert [False] == [thread is threading.current_thread() for thread in syncs]
    assert fails == bool(fatal)
    assert (0 if fails else 1) == read_checkpoint(storage.disk).description.applied.index


# ---------------------------------------------------------------- the directory


def _try_to_open(root: str) -> None:
    try:
        DirectoryFiles(Path(root))
    except DirectoryInUse:
        os._exit(7)
    os._exit(0)


@pytest.mark.slow
def test_directory_lock_excludes_other_processes(tmp_path: Path) -> None:
    """A second process can open the directory only after the first has closed it."""
    files = DirectoryFiles(tmp_path)
    context = multiprocessing.get_context("spawn")
    codes: list[int | None] = []
    with pytest.raises(DirectoryInUse, match="another process"):
        DirectoryFiles(tmp_path)
    for _ in range(2):
        child = context.Process(target=_try_to_open, args=(str(tmp_path),))
        child.start()
        child.join(HANG_S)
        codes.append(child.exitcode)
        files.close()
    files.close()

    assert [7, 0] == codes


def test_directory_files_implements_the_files_interface(tmp_path: Path) -> None:
    files = DirectoryFiles(tmp_path)
    files.make_directory("a")
    files.make_directory("a")
    with pytest.raises(FileNotFoundError):
        files.open("a/x")
    file = files.open("a/x", create=True)
    file.allocate(3_000_000)
    file.pwrite(memoryview(b"hello"), 2_999_999)
    file.write_out(1 << 20, 0)
    file.fdatasync()
    assert 3_000_004 == file.size()
    assert b"\0hello" == file.pread(100, 2_999_998)
    file.truncate(5)
    assert b"\0" * 5 == file.pread(100, 0)
    file.close()
    file.close()
    files.rename("a/x", "a/y")
    files.fsync_directory("a")
    assert (["y"], []) == (files.list("a"), files.list("nowhere"))
    files.remove("a/y")
    files.remove("a")
    assert ["LOCK"] == files.list("")
    assert files.free_bytes() > 0
    files.close()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("task", ["fill another", "recycle a segment"])
def test_preallocated_segment_is_not_replaced_during_a_roll(task: str) -> None:
    """The maintenance thread prepares the next file while the writer is activating this one.

    If it replaced the file at that moment, the segment would get the wrong contents and the synced
    frames would go to an unlinked file.
    """
    disk = SimDisk(Random(1))
    storage = Storage(disk, Random(2))
    wal = storage.open().wal
    for _ in range(2):  # checkpoints allow the earlier segments to be compacted
        for _ in range(20):
            wal.preallocate_segment()
            storage.append(6)
        storage.commit_and_apply()
        storage.checkpoint()
    wal.preallocate_segment()
    through = Index(storage.applied // 2)
    act = wal.preallocate_segment if task == "fill another" else lambda: wal.compact(through)
    maintenance = threading.Thread(target=act)

    def interleave(_: int, operation: str, path: str) -> None:
        if (operation, path) == (
            "rename",
            PREALLOCATED,
        ) and threading.current_thread() is not maintenance:
            disk.plan = None
            maintenance.start()
            maintenance.join(0.5)  # let it run until it finishes or blocks

    disk.plan = interleave
    while disk.plan is not None:
        storage.append(6)
    maintenance.join(HANG_S)
    storage.append(2)
    storage.crash()

    assert storage.reported.last_index == storage.open().recovered.entries[-1].index
