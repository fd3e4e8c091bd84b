"""Crash consistency of one member's storage under simulated power loss, on real files.

The method follows ALICE and CrashMonkey. `recorder.c` records every write, rename, removal and
fsync. The test replays the recording up to some point, writes out a random subset of the unsynced
changes, and runs the real recovery code on the result. Recovery must always succeed and must find
everything that was reported as durable.

`POWER_LOSS_POINTS=20000` tests more crash points, and `POWER_LOSS_SEED` selects different ones. The
negative controls remove fsyncs from a recording and must be detected.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from random import Random

import msgspec
import pytest

from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.errors import Corrupt
from support.disk.member import StoredMember
from support.process.markers import needs_compiler
from support.process.recorded_run import Expectation, InitialState
from support.process.recording import (
    DiskModel,
    Event,
    Recorder,
    Tree,
    compile_recorder,
    read_events,
)

pytestmark = pytest.mark.process
POINTS = int(os.environ.get("POWER_LOSS_POINTS", "400"))
SEED = int(os.environ.get("POWER_LOSS_SEED", "1"))
POINTS_PER_RECOVERY = 60  # crash points in each run that starts with recovery
RECOVERY_RUNS = max(2, POINTS // 350)
PROCESS_CRASH_PROBABILITY = 0.15  # only the process crashes, so unsynced data survives


class Recording(msgspec.Struct, frozen=True):
    """A recorded run: the initial disk, the events, and the expected log for each marker."""

    disk: DiskModel
    events: list[Event]
    expectations: list[Expectation]
    initial: InitialState


class Crash(msgspec.Struct, frozen=True):
    """The expected log, and the files that survive a crash."""

    expected: Expectation
    tree: Tree


@pytest.fixture
def tmpfs_dir() -> Iterator[Path]:
    """A directory in memory, because real fsyncs would only slow the replay down."""
    with tempfile.TemporaryDirectory(dir="/dev/shm", prefix="power-loss-") as folder:
        yield Path(folder)


@pytest.fixture(scope="module")
def library(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The compiled recorder library."""
    return compile_recorder(tmp_path_factory.mktemp("recorder"))


@needs_compiler
@pytest.mark.gate
def test_storage_recovers_from_power_loss_at_any_point(
    tmp_path: Path, tmpfs_dir: Path, library: Path
) -> None:
    """For some crashes the recovery is recorded as well, and is itself interrupted."""
    rng, to_record = Random(SEED), []
    for number, crash in enumerate(crashes(record_first_run(tmp_path / "0", library), rng, POINTS)):
        check_recovery(crash, tmpfs_dir / "data")
        if crash.expected.reported.last_index and number % (POINTS // RECOVERY_RUNS) == 7:
            to_record.append(crash)
    for number, crash in enumerate(to_record, 1):
        recording = record_recovery(tmp_path / f"{number}", library, crash)
        for second_crash in crashes(recording, rng, POINTS_PER_RECOVERY):
            check_recovery(second_crash, tmpfs_dir / "data")

    assert len(to_record) >= RECOVERY_RUNS // 2


@pytest.mark.parametrize("unsynced", ["files", "directories"])
def test_missing_fsyncs_are_detected(
    tmp_path: Path, tmpfs_dir: Path, library: Path, unsynced: str
) -> None:
    """Negative control: a recording without file or directory fsyncs fails the check."""
    recording = record_first_run(tmp_path / "0", library)
    folders = {event.inode for event in recording.events if event.kind == "M"}
    folders.add((tmp_path / "0" / "data").stat().st_ino)
    events = [
        event
        for event in recording.events
        if event.kind not in "BE" or (event.inode in folders) != (unsynced == "directories")
    ]
    failures = 0
    for crash in crashes(msgspec.structs.replace(recording, events=events), Random(SEED), 100):
        try:
            check_recovery(crash, tmpfs_dir / "data")
        except AssertionError, Corrupt:
            failures += 1

    assert failures


def record_first_run(folder: Path, library: Path) -> Recording:
    """Record the full workload, starting from an empty directory."""
    (folder / "data").mkdir(parents=True)
    (folder / "leader").mkdir()
    return record(folder, library, InitialState(Expectation()))


def record_recovery(folder: Path, library: Path, crash: Crash) -> Recording:
    """Record a short run that starts from the files left by `crash`."""
    folder.mkdir()
    crash.tree.write_to(folder / "data")
    return record(folder, library, InitialState(crash.expected))


def record(folder: Path, library: Path, initial: InitialState) -> Recording:
    disk, recorder = DiskModel(folder / "data"), Recorder(library, folder / "data", folder / "log")
    (folder / "initial-state").write_bytes(msgspec.msgpack.encode(initial))
    command = [sys.executable, "-m", "support.process.recorded_run", str(folder), str(SEED)]
    paths = os.pathsep.join(sys.path)
    environment = {**os.environ, **recorder.environment, "PYTHONPATH": paths}
    subprocess.run(command, env=environment, check=True, timeout=120)
    expectations = msgspec.msgpack.decode(
        (folder / "expectations").read_bytes(), type=list[Expectation]
    )
    return Recording(disk, list(read_events(recorder.log)), expectations, initial)


def crashes(recording: Recording, rng: Random, count: int) -> Iterator[Crash]:
    """Yield `count` crashes, spread evenly over the recording."""
    disk, expected, generated = recording.disk, recording.initial.expected, 0
    for number, event in enumerate(recording.events, 1):
        disk.apply(event)
        if event.kind == "O":
            expected = recording.expectations[event.marker]
        while generated < count * number // len(recording.events):
            generated += 1
            if rng.random() < PROCESS_CRASH_PROBABILITY:
                yield Crash(expected, disk.after_process_crash())
            else:
                yield Crash(expected, disk.after_power_loss(rng))


def check_recovery(crash: Crash, folder: Path) -> None:
    """Write out the surviving files and recover. `StoredMember` checks them against its model."""
    crash.tree.write_to(folder)
    files = DirectoryFiles(folder)
    member = StoredMember(files, LmdbEngines(folder), Random(SEED))
    member.reported, member.pending = crash.expected.reported, crash.expected.pending
    try:
        notes = member.open().notes
        assert not [note for note in notes if re.search("(?<!the log begins): rebuilding", note)]
        member.vote()
        member.append(2)
        member.commit_and_apply()
        member.crash()
        member.open()
    finally:
        if member.directory is not None:
            member.crash()
        files.close()
        shutil.rmtree(folder)
