"""Tests of checkpoints on real LMDB files (safety rule 16 in docs/internals/safety.md).

`Machine` keeps a model of what the device holds of the data file. A power loss makes every page
that was written since the last successful sync old, new, torn or garbage.
"""

import errno
import multiprocessing
import os
import resource
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random

import pytest

from faunadb.disk.checkpoint import BEHIND_FACTOR, NAME, Callback, read_checkpoint
from faunadb.disk.files import DirectoryFile, DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngine, LmdbEngines, LmdbPin
from faunadb.disk.space import checkpoint_bytes
from faunadb.disk.wal.writer import WalLimits
from faunadb.errors import Corrupt
from faunadb.store.keyspace.ports import PAGE_BYTES
from support.disk.member import StoredMember
from support.effort import seeds

LIMITS = WalLimits(segment_bytes=1 << 20, start_bytes=4096)
DUE_BYTES = checkpoint_bytes(LIMITS.segment_bytes)
KEYS = 1500
Pairs = dict[bytes, bytes]


class Machine:
    """A member on real files, whose checkpoint thread runs one step at a time."""

    def __init__(self, root: Path, seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
        self.rng, self.files = Random(seed), DirectoryFiles(root)
        self.member = StoredMember(self.files, LmdbEngines(root), self.rng, limits=LIMITS)
        self.data = root / "state-1/data.mdb"
        self.steps: list[Callback] = []
        self.is_sync_failing = False
        self._versions: list[list[bytes]] = [[]]  # the file at the last sync, and after each commit
        self._history: dict[int, Pairs] = {0: {}}  # by applied index
        self._pairs: Pairs = {}
        monkeypatch.setattr(DirectoryFile, "fdatasync", lambda file: self._sync(file.fd))
        monkeypatch.setattr(DirectoryFile, "write_out", lambda *_: None)
        monkeypatch.setattr(DirectoryFiles, "fsync_directory", lambda *_: None)
        self.start()
        self.commit(KEYS)

    def start(self) -> None:
        """Start a process, and assert that it has exactly the state of the checkpoint."""
        applied = read_checkpoint(self.files).description.applied
        directory = self.member.open()
        assert ((), applied) == (directory.notes, directory.recovered.state_applied)
        self._pairs = dict(self._history[applied.index])
        with directory.engine.read() as reader:
            assert self._pairs == dict(reader.scan(b"x", None))
        self.steps.clear()
        directory.checkpoints.run = lambda work, done: self.steps.extend((work, done))

    def commit(self, count: int = 8) -> None:
        """Apply one entry that changes `count` scattered keys."""
        rng, member = self.rng, self.member
        keys = [b"x%05d" % number for number in rng.sample(range(KEYS), count)]
        puts = {key: rng.randbytes(rng.choice([100] * 30 + [5000])) for key in keys[count // 4 :]}
        with member.opened.engine.write() as writer:
            writer.delete_many(keys[: count // 4])
            writer.put_many(puts.items())
        for key in keys:
            self._pairs.pop(key, None)
        self._pairs |= puts
        member.append(1)
        member.apply(member.applied + 1)
        self._history[member.applied] = dict(self._pairs)
        self._versions.append(self._pages())
        member.opened.state.on_commit()

    def work(self, count: int) -> None:
        """Interleave commits with the steps of the checkpoints that they make due."""
        for _ in range(count):
            if self.steps and self.rng.random() < 0.3:
                self.steps.pop(0)()
            else:
                self.commit()

    def finish_checkpoints(self) -> None:
        while self.steps:
            self.steps.pop(0)()

    def lose_unsynced_pages(self) -> None:
        rng, current = self.rng, self._pages()
        synced = self._versions[0]
        pages = current[: rng.randint(len(synced), len(current))]
        for number, page in enumerate(pages):
            seen = [b"".join(version[number : number + 1]) for version in self._versions]
            if any(each != page for each in seen):
                old, new = seen[0].ljust(PAGE_BYTES), rng.choice(seen).ljust(PAGE_BYTES)
                cut = rng.randrange(PAGE_BYTES)
                torn = new[:cut] + old[cut:]
                pages[number] = rng.choice([old, new, page, torn, rng.randbytes(PAGE_BYTES)])
        self.data.write_bytes(b"".join(pages))
        self._versions = [pages]

    def _pages(self) -> list[bytes]:
        block = self.data.read_bytes()
        return [block[at : at + PAGE_BYTES] for at in range(0, len(block), PAGE_BYTES)]

    def _sync(self, fd: int) -> None:
        if self.data.exists() and os.fstat(fd).st_ino == self.data.stat().st_ino:
            if self.is_sync_failing:
                raise OSError(errno.EIO, "the device failed")
            self._versions = [self._pages()]


@pytest.fixture
def machine(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Machine]:
    machine = Machine(tmp_path, getattr(request, "param", 0), monkeypatch)
    yield machine
    if machine.member.directory is not None:
        machine.member.crash()
    machine.files.close()


def lose_power(machine: Machine) -> None:
    machine.member.crash()
    machine.lose_unsynced_pages()


def crash_then_lose_power(machine: Machine) -> None:
    """The pin ends with the process, so the next one must pin before it writes."""
    machine.member.crash()
    machine.start()
    for _ in range(6):
        machine.commit()
    lose_power(machine)


def fail_sync(machine: Machine) -> None:
    """The kernel marks the pages clean without writing them, and later evicts them."""
    machine.finish_checkpoints()
    machine.commit()
    machine.member.opened.checkpoints.request()
    machine.is_sync_failing = True
    with pytest.raises(OSError, match="the device failed"):
        machine.steps.pop(0)()
    machine.is_sync_failing = False
    lose_power(machine)


def run_failures(machine: Machine, fail: Callable[[Machine], None]) -> None:
    for _ in range(4):
        machine.work(machine.rng.randrange(10, 30))
        fail(machine)
        machine.start()


@pytest.mark.sampled(1)
@pytest.mark.generated
@pytest.mark.parametrize("machine", seeds(1, 3), indirect=True)
@pytest.mark.parametrize("fail", [lose_power, crash_then_lose_power, fail_sync])
def test_start_returns_to_the_checkpoint(machine: Machine, fail: Callable[[Machine], None]) -> None:
    run_failures(machine, fail)

    assert machine.member.applied > 0


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")  # by earlier tests
def test_checkpoint_without_a_pin_is_destroyed(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This is the negative control. It forks, because a damaged tree can crash its reader."""
    pin = LmdbEngine.pin

    def pin_and_release(engine: LmdbEngine) -> LmdbPin:
        released = pin(engine)
        released.release()
        return released

    def run() -> None:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        machine.start()
        run_failures(machine, lose_power)

    def exit_code() -> int | None:
        child = multiprocessing.get_context("fork").Process(target=run)
        child.start()
        child.join(60)
        child.kill()
        return child.exitcode

    machine.member.crash()
    saved = {path: path.read_bytes() for path in machine.files.root.rglob("*") if path.is_file()}
    assert 0 == exit_code()
    for segment in machine.files.root.glob("wal/*"):
        segment.unlink()
    for path, block in saved.items():
        path.write_bytes(block)
    monkeypatch.setattr(LmdbEngine, "pin", pin_and_release)
    monkeypatch.setattr(LmdbPin, "is_held", lambda _: True)

    assert 0 != exit_code()


def test_start_ignores_the_lock_file_of_a_surviving_worker(machine: Machine) -> None:
    """That file has the number of a later transaction, which selects the other meta page."""
    script = "import lmdb, sys; env = lmdb.open(sys.argv[1]); print(flush=True); sys.stdin.read()"
    command = [sys.executable, "-S", "-c", script, str(machine.data.parent)]
    machine.finish_checkpoints()
    with subprocess.Popen(
        command,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env={"PYTHONPATH": os.pathsep.join(sys.path)},
    ) as worker:
        assert worker.stdout is not None
        assert worker.stdout.readline()
        with machine.member.opened.engine.write() as writer:
            writer.put_many([(b"x", b"lost")])
        machine.member.crash()

        machine.start()


def test_cleared_pin_is_reported_at_the_next_checkpoint(machine: Machine) -> None:
    """Closing the lock file drops the locks that tell other processes that the reader is alive."""
    (machine.data.parent / "lock.mdb").open("rb").close()
    script = "import lmdb, sys; env = lmdb.open(sys.argv[1]); env.reader_check()"
    subprocess.run(
        [sys.executable, "-S", "-c", script, str(machine.data.parent)],
        env={"PYTHONPATH": os.pathsep.join(sys.path)},
        check=True,
    )

    with pytest.raises(Corrupt, match="cleared the reader"):
        machine.finish_checkpoints()


@pytest.mark.slow
def test_file_stops_growing_if_commits_wait_for_a_slow_disk(machine: Machine) -> None:
    checkpoints = machine.member.opened.checkpoints
    machine.finish_checkpoints()
    size = machine.data.stat().st_size
    for _ in range(8):
        while not checkpoints.is_behind():
            machine.commit()
        machine.steps.pop(0)()
        machine.steps.pop(0)()

    assert machine.data.stat().st_size - size < 1.5 * BEHIND_FACTOR * DUE_BYTES


def test_request_waits_for_a_checkpoint_that_begins_after_it(machine: Machine) -> None:
    checkpoints, durable = machine.member.opened.checkpoints, list[int]()
    assert machine.steps, "a checkpoint is running"
    machine.commit()
    checkpoints.request(lambda: durable.append(checkpoints.durable.description.applied.index))
    machine.finish_checkpoints()
    checkpoints.request_if_changed()

    assert [machine.member.applied] == durable
    assert [] == machine.steps


def test_checkpoint_survives_damage_to_either_copy(machine: Machine) -> None:
    path, expected = machine.files.root / NAME, read_checkpoint(machine.files)
    block = path.read_bytes()
    for at in [*range(32), *range(32, len(block), 97)]:
        path.write_bytes(block[:at] + bytes([block[at] ^ 0x40]) + block[at + 1 :])
        assert expected == read_checkpoint(machine.files)
    path.write_bytes(block[:100])

    with pytest.raises(Corrupt, match="checkpoint: both copies"):
        read_checkpoint(machine.files)
