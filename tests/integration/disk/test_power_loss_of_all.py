"""Simultaneous power loss on all three members. Acknowledged writes must survive.

The members are real processes, each recorded by `recorder.c`. While clients write, a follower and
the leader are killed and restarted, and one member shuts down cleanly. For many points in time, the
test then generates a possible state of each disk and runs the real recovery code on it. In every
pair of members, the one that would win an election must have all documents acknowledged so far. For
the last point, the three processes are also restarted and queried.

`POWER_LOSS_MOMENTS=2000` tests more points in time.
"""

import copy
import heapq
import os
import re
import shutil
import signal
import tempfile
import threading
import uuid
from collections.abc import Iterator
from itertools import combinations
from pathlib import Path
from random import Random

import msgspec
import pytest

from faunadb.disk.checkpoint import read_description
from faunadb.disk.directory import open_data_directory
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.errors import Corrupt
from faunadb.raft.entries import EntryId
from support.process.cluster import CONNECTION_ERRORS, Cluster, MemberProcess, cluster, wait_until
from support.process.recording import (
    DiskModel,
    Event,
    Recorder,
    Tree,
    compile_recorder,
    read_events,
)

pytestmark = [pytest.mark.process, pytest.mark.extended]
MOMENTS = int(os.environ.get("POWER_LOSS_MOMENTS", "40"))
SEED = int(os.environ.get("POWER_LOSS_SEED", "1"))
MEMBERS = (1, 2, 3)
CLIENTS, WRITES_MIN = 3, 200
MARKER = re.compile(rb"PROOF-([0-9]{8})")


class RecoveredState(msgspec.Struct, frozen=True):
    """A member's last entry ID, document markers and log entries after recovery."""

    last: EntryId
    markers: frozenset[int]
    entries: dict[EntryId, bytes]


class Writers:
    """Client threads that create documents with markers through random members."""

    def __init__(self, members: Cluster) -> None:
        self._members, self._stop = members, threading.Event()
        self.acknowledged: list[int] = []
        self._threads = [threading.Thread(target=self._run, args=(n,)) for n in range(CLIENTS)]
        for thread in self._threads:
            thread.start()

    def wait_for(self, count: int) -> None:
        target = len(self.acknowledged) + count
        wait_until(lambda: len(self.acknowledged) >= target, f"{count} more writes")

    def stop(self) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def _run(self, client: int) -> None:
        rng, number = Random(client), client * 1_000_000
        while not self._stop.is_set():
            number += 1
            member = rng.choice(self._members.members)
            text = f'Proof.create({{marker: "PROOF-{number:08}"}}).marker'
            try:
                if member.query(text).status == 200:
                    self.acknowledged.append(number)
            except CONNECTION_ERRORS:
                self._stop.wait(0.02)


@pytest.fixture
def tmpfs_dir() -> Iterator[Path]:
    """A directory in memory, because real fsyncs would only slow the replay down."""
    with tempfile.TemporaryDirectory(dir="/dev/shm", prefix="power-loss-") as folder:
        yield Path(folder)


class RecordedCluster(msgspec.Struct, frozen=True):
    """A cluster after its recorded run. `disks` are the models as of the start of the run."""

    members: Cluster
    recorders: dict[int, Recorder]
    disks: dict[int, DiskModel]


@pytest.fixture(scope="module")
def recorded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RecordedCluster]:
    """Three members that were recorded through crashes and a clean shutdown under load."""
    logs = tmp_path_factory.mktemp("recorded")
    folder = logs / f"power-loss-{uuid.uuid4().hex[:8]}"
    recorders = create_recorders(folder, logs)
    disks = {number: DiskModel(recorders[number].root) for number in MEMBERS}
    environments = {number: recorder.environment for number, recorder in recorders.items()}
    with cluster(len(MEMBERS), environments=environments, folder=folder) as members:
        run_workload(members)
        yield RecordedCluster(members, recorders, disks)


def test_acknowledged_writes_survive_power_loss_of_all_members(
    recorded: RecordedCluster, tmpfs_dir: Path
) -> None:
    checker, checked = HistoryChecker(), 0
    for trees, acknowledged in crash_states(recorded, Random(SEED), MOMENTS):
        checker.check(
            {n: recover(tree, tmpfs_dir / f"{n}") for n, tree in trees.items()}, acknowledged
        )
        checked += 1
    check_restart(recorded.members, trees, acknowledged)

    assert checked == MOMENTS
    assert len(acknowledged) >= WRITES_MIN


def test_missing_file_fsyncs_are_detected(recorded: RecordedCluster, tmpfs_dir: Path) -> None:
    """Negative control: the check fails if file fsyncs have no effect."""
    checker, found = HistoryChecker(), 0
    for trees, acknowledged in crash_states(
        recorded, Random(SEED), MOMENTS // 4, without_syncs=True
    ):
        try:
            checker.check(
                {n: recover(tree, tmpfs_dir / f"{n}") for n, tree in trees.items()}, acknowledged
            )
        except AssertionError, Corrupt:
            found += 1

    assert found


def create_recorders(folder: Path, logs: Path) -> dict[int, Recorder]:
    """Create an empty data directory and a recorder for each member."""
    library = compile_recorder(logs)
    recorders = {n: Recorder(library, folder / f"data-{n}", logs / f"log-{n}") for n in MEMBERS}
    for recorder in recorders.values():
        recorder.root.mkdir(parents=True)
    return recorders


def run_workload(members: Cluster) -> None:
    """Crash and restart members while clients write, then kill all of them."""
    assert members.leader().query('Collection.create({name: "Proof"})').status == 200
    writers = Writers(members)
    try:
        writers.wait_for(WRITES_MIN // 4)
        for member in (members.followers()[0], members.leader()):
            member.kill()
            writers.wait_for(WRITES_MIN // 4)
            member.start()
            members.wait_for_catch_up()
        stopped = members.followers()[1]
        stopped.signal(signal.SIGTERM)
        assert stopped.exit_code() == 0
        writers.wait_for(WRITES_MIN // 4)
        stopped.start()
        writers.wait_for(WRITES_MIN // 4)
    finally:
        writers.stop()
        for member in members.members:
            member.kill()


def crash_states(
    recorded: RecordedCluster, rng: Random, moments_count: int, *, without_syncs: bool = False
) -> Iterator[tuple[dict[int, Tree], frozenset[int]]]:
    """Yield possible disk states, by member, and the markers acknowledged by then.

    The points are spread evenly over the run, and the last one is its end.
    """
    disks = copy.deepcopy(recorded.disks)
    logs = [
        [(event.at_ns, number, event) for event in read_events(recorder.log)]
        for number, recorder in recorded.recorders.items()
    ]
    count, generated, acknowledged = sum(map(len, logs)), 0, set[int]()
    first_ack = _events_before_first_ack(logs)
    for at, (_, number, event) in enumerate(heapq.merge(*logs, key=lambda found: found[0]), 1):
        if not (without_syncs and event.kind == "E" and disks[number].is_file(event.inode)):
            disks[number].apply(event)
        if event.kind == "O":
            acknowledged.add(event.marker)
        if at >= first_ack and generated < moments_count * (at - first_ack + 1) // (
            count - first_ack + 1
        ):
            generated += 1
            yield (
                {n: disk.after_power_loss(rng) for n, disk in disks.items()},
                frozenset(acknowledged),
            )


def _events_before_first_ack(logs: list[list[tuple[int, int, Event]]]) -> int:
    """Return the number of events before the first marker was sent to a client."""
    first_ns = min(at_ns for log in logs for at_ns, _, event in log if event.kind == "O")
    return sum(1 for log in logs for at_ns, _, _ in log if at_ns < first_ns)


def recover(tree: Tree, folder: Path) -> RecoveredState:
    """Write out `tree` and recover it as a starting member does. Recovery must succeed."""
    tree.write_to(folder)
    files = DirectoryFiles(folder)
    try:
        directory = open_data_directory(
            files,
            LmdbEngines(folder),
            None,
            describe=read_description,
            random_bytes=os.urandom,
        )
        assert directory is not None
        found = directory.recovered
        markers = {int(m) for entry in found.entries for m in MARKER.findall(entry.raw)}
        with directory.engine.read() as reader:
            for _, value in reader.scan(b"", None):
                markers.update(map(int, MARKER.findall(value)))
        directory.close()
        last = found.entries[-1].id if found.entries else found.state_applied
        return RecoveredState(
            last, frozenset(markers), {entry.id: entry.raw for entry in found.entries}
        )
    finally:
        files.close()
        shutil.rmtree(folder)


class HistoryChecker:
    """Checks recovered states, and remembers every log entry across all of them."""

    def __init__(self) -> None:
        self._entries: dict[EntryId, bytes] = {}

    def check(self, states: dict[int, RecoveredState], acknowledged: frozenset[int]) -> None:
        """Assert that no acknowledged write is lost and that an entry ID never changes content."""
        for found in states.values():
            for id_, raw in found.entries.items():
                assert self._entries.setdefault(id_, raw) == raw
        for pair in combinations(states.values(), 2):
            elected = max(pair, key=lambda found: (found.last.term, found.last.index))
            assert acknowledged <= elected.markers


def check_restart(members: Cluster, trees: dict[int, Tree], acknowledged: frozenset[int]) -> None:
    """Start the members on the surviving files, without the recorder, and read all documents."""
    for member in members.members:
        shutil.rmtree(member.data_dir)
        trees[member.address.id].write_to(member.data_dir)
        member.environment = {}
        member.start()
    members.wait_for_catch_up()
    found = wait_until(lambda: read_markers(members.leader()), "all documents are read")
    assert acknowledged <= {int(marker.removeprefix("PROOF-")) for marker in found}


def read_markers(leader: MemberProcess) -> list[str]:
    """Return the markers of all documents, or [] if the query fails, as during an election."""
    try:
        response = leader.query("Proof.all().pageSize(10000).map(.marker)")
    except CONNECTION_ERRORS:
        return []
    markers: list[str] = response.data["data"] if response.status == 200 else []
    return markers
