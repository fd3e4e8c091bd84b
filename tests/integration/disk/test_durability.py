"""A system-call-level check that no write is acknowledged before it is on disk.

Every document contains a marker. A preloaded library (`proof.c`) records when the marker is written
to the WAL, when that file is synced, and when the leader sends the marker to a client. One of the
three members is paused, so each commit needs both others. A response sent before the follower's
fsync has returned therefore shows that the follower acknowledged too early, even though the
acknowledgement itself is encrypted.

The negative controls run a mutated copy of the server and must be detected.
"""

import dataclasses
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

import faunadb
from support.process.cluster import Cluster, MemberProcess, cluster, wait_until
from support.process.markers import needs_compiler

pytestmark = pytest.mark.process
LEADER, FOLLOWER, STOPPED = 1, 2, 3
DELAY_MS = 100  # added to each fsync, so that it dominates the latency of a write
CLIENTS_COUNT, WRITES_EACH = 4, 5
SYNC = (
    "                self._wal.sync()\n                self.syncs.add(self.oldest_sync_age_s())\n"
)
DONE = (
    "                self._sync_started_s = 0.0\n"  # otherwise the disk appears to be stalled
    "                if self._wal.needs_preallocation():\n"
    "                    self._maintenance_due.set()\n"
)
REPORT = (
    "                tokens = [write.token for write in batch]\n"
    "                self._call_soon_threadsafe(partial(self._persisted, tokens))\n"
)
MUTATIONS = {  # name: (module, original text, replacement)
    "removed": (
        "disk/wal/writer.py",
        "        self._file.fdatasync()\n        self._unsynced = False\n",
        "        self._unsynced = False\n",
    ),
    "late": ("disk/wal/writer_thread.py", SYNC + DONE + REPORT, REPORT + SYNC + DONE),
}


@dataclasses.dataclass(frozen=True)
class Event:
    """One line of a trace. Times are in nanoseconds of the monotonic clock."""

    kind: str
    begin: int
    end: int
    fd: int
    detail: str


@pytest.fixture(scope="module")
def shim(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The compiled tracing library."""
    library = tmp_path_factory.mktemp("proof") / "proof.so"
    source = Path(__file__).parents[2] / "support/process/proof.c"
    command = [
        "gcc",
        "-shared",
        "-fPIC",
        "-O2",
        "-Wall",
        "-Werror",
        "-o",
        str(library),
        str(source),
    ]
    subprocess.run([*command, "-ldl"], check=True, timeout=60)
    return library


@needs_compiler
@pytest.mark.gate
def test_response_waits_for_fsync_on_leader_and_follower(shim: Path, tmp_path: Path) -> None:
    early = find_early_responses(shim, tmp_path, {})

    assert {LEADER: [], FOLLOWER: []} == early


@pytest.mark.parametrize(
    "mutations",
    [
        {LEADER: "removed", FOLLOWER: "late"},
        pytest.param({LEADER: "late", FOLLOWER: "removed"}, marks=pytest.mark.extended),
    ],
    ids=lambda mutations: "-".join(mutations.values()),
)
def test_missing_or_late_fsync_is_detected(
    shim: Path, tmp_path: Path, mutations: dict[int, str]
) -> None:
    """Negative control: the check finds either mutation on either member."""
    early = find_early_responses(shim, tmp_path, mutations)

    assert {LEADER: True, FOLLOWER: True} == {
        member: bool(markers) for member, markers in early.items()
    }


def test_partly_overwritten_marker_is_not_traced(shim: Path, tmp_path: Path) -> None:
    program = r"import os; os.write(1, b'PROOF-00\xcb\n PROOF-PROOF-00010002')"
    environment = {"LD_PRELOAD": str(shim), "PROOF_TRACE": str(tmp_path / "trace")}

    subprocess.run([sys.executable, "-c", program], env=environment, check=True, timeout=60)

    (trace,) = tmp_path.iterdir()
    assert ["PROOF-00010002"] == [event.detail for event in read_trace(trace)]


def find_early_responses(
    shim: Path, folder: Path, mutations: Mapping[int, str]
) -> dict[int, list[str]]:
    """Write documents and return, by member, the markers acknowledged before its fsync."""
    delay_file = folder / "delay"
    environments = {
        member: {
            "LD_PRELOAD": str(shim),
            "PROOF_TRACE": str(folder / f"trace-{member}"),
            "PROOF_DELAY": str(delay_file),
            "PROOF_DELAY_MS": str(DELAY_MS),
        }
        for member in (LEADER, FOLLOWER)
    }
    for member, mutation in mutations.items():
        environments[member]["PYTHONPATH"] = str(mutated_copy(folder / f"copy-{member}", mutation))
    with cluster(3, environments=environments) as members:
        move_leadership(members)
        assert members[LEADER].query('Collection.create({name: "Proof"})').status == 200
        members.wait_for_catch_up()
        members[STOPPED].signal(signal.SIGSTOP)
        delay_file.touch()
        markers = write_documents(members[LEADER])
        delay_file.unlink()
        traces = {
            member: list(read_trace(folder / f"trace-{member}.{members[member].pid}"))
            for member in (LEADER, FOLLOWER)
        }
    sent_at = {e.detail: e.begin for e in reversed(traces[LEADER]) if e.kind == "O"}
    assert set(markers) <= sent_at.keys(), "the trace must contain every response"
    return {
        member: [m for m in markers if not was_synced_before(trace, m, sent_at[m])]
        for member, trace in traces.items()
    }


def move_leadership(members: Cluster) -> None:
    """Transfer leadership to the member whose responses are traced."""

    def try_transfer() -> bool:
        leader = members.leader()
        if leader is not members[LEADER]:
            leader.admin("/cluster/transfer", {"to": LEADER})
        return leader is members[LEADER]

    wait_until(try_transfer, "member 1 is the leader")


def write_documents(leader: MemberProcess) -> list[str]:
    """Write concurrently, so that writes share fsyncs, and return the markers."""
    markers: list[str] = []

    def run(client: int) -> None:
        for number in range(WRITES_EACH):
            marker = f"PROOF-{client:04}{number:04}"
            response = leader.query(f'Proof.create({{marker: "{marker}"}})', timeout_s=60)
            assert response.data["marker"] == marker
            markers.append(marker)

    threads = [threading.Thread(target=run, args=(n,)) for n in range(CLIENTS_COUNT)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert CLIENTS_COUNT * WRITES_EACH == len(markers)
    return markers


def was_synced_before(trace: list[Event], marker: str, sent_ns: int) -> bool:
    """Return whether a successful fsync ran between the marker's write and `sent_ns`."""
    return any(
        sync.kind == "S"
        and sync.detail == "0"
        and sync.fd == write.fd
        and write.end <= sync.begin
        and sync.end <= sent_ns
        for write in trace
        if write.kind == "W" and write.detail == marker
        for sync in trace
    )


def read_trace(path: Path) -> Iterator[Event]:
    """Yield the complete lines of a trace, to which the member may still be appending."""
    for line in path.read_text().split("\n")[:-1]:
        kind, begin, end, fd, detail = line.split(" ", 4)
        yield Event(kind, int(begin), int(end), int(fd), detail)


def mutated_copy(folder: Path, mutation: str) -> Path:
    """Copy the server's source, apply the mutation and return the import path."""

    source = Path(faunadb.__file__).parent
    shutil.copytree(source, folder / "faunadb", ignore=shutil.ignore_patterns("__pycache__"))
    module, correct, mutated = MUTATIONS[mutation]
    path = folder / "faunadb" / module
    text = path.read_text()
    assert 1 == text.count(correct), f"{module} has changed: update MUTATIONS"
    path.write_text(text.replace(correct, mutated))
    return folder
