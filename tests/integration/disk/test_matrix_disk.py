"""Disk I/O errors at arbitrary calls, and corruption of a stopped member's files.

A member with a failing disk must exit with an I/O error while the others continue. A member with
corrupt files must either recover every acknowledged write or refuse to start with a reason, and
must then be replaceable.

The corruption tests damage many copies of two real data directories, one from a clean shutdown and
one from SIGKILL. `MATRIX_DAMAGES=3000` raises the number of copies.
"""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from faunadb.disk.checkpoint import read_checkpoint
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.wal.writer import segment_path
from faunadb.server.process.exit_codes import IDENTITY_OR_CORRUPTION, IO_ERROR
from kind_test_helpers.bad_disk import BadDisk, Call, compile_shim, failing
from support.e2e.workload import Workload
from support.process.cluster import Cluster, MemberProcess, cluster, wait_until
from support.process.damage import FILE_KINDS, ProbeResult, damage, pick_file, probe

pytestmark = [pytest.mark.process, pytest.mark.extended]
DAMAGES = int(os.environ.get("MATRIX_DAMAGES", "150"))
FAILURES = int(os.environ.get("MATRIX_FAILURES", "1"))  # rounds
SEED = int(os.environ.get("MATRIX_SEED", "1"))
NTH_MAX = 60
WRITES = 60
DOCUMENTS = 25
MAY_REFUSE = {
    "identity",
    "checkpoint",
    "newest segment",
    "older segment",
    "state",
}  # recovery can do without all other files
FAILING: tuple[tuple[Call, str], ...] = (
    ("sync", "/wal/"),
    ("write", "/wal/"),
    ("write", "/state-"),
)


def test_io_error_stops_member_without_losing_writes(tmp_path: Path) -> None:
    """Writes or fsyncs fail with EIO from a random call on, and the member exits with 74."""
    rng, library = Random(SEED), compile_shim(tmp_path)
    disks = {n: BadDisk(library, tmp_path / f"order-{n}") for n in (1, 2, 3)}
    environments = {number: disk.environment for number, disk in disks.items()}
    with (
        cluster(3, environments=environments) as members,
        Workload([m.address.endpoint for m in members.members], seed=SEED) as workload,
    ):
        for call, part in FAILING * FAILURES:
            victim = rng.choice([members.leader(), *members.followers()])
            fault = failing(call, part, nth=rng.randrange(1, NTH_MAX))
            with (
                workload.fault(f"{fault} of {victim.address.id}"),
                disks[victim.address.id].obeys(fault),
            ):
                assert IO_ERROR == victim.exit_code()
                workload.run_until(writes=WRITES)
            victim.start()
            members.wait_for_catch_up()
        workload.run_until(writes=max(WRITES, 1000 - workload.acknowledged()))
    print(workload.report())
    workload.assert_linearizable()


# ---------------------------------------------------------------- corruption


class SavedDirectories:
    """Copies of the data directories of a cleanly stopped member and a killed member."""

    def __init__(self, folder: Path, members: Cluster) -> None:
        self.folder, self.members = folder, members
        self.clean, self.killed = members.followers()
        self.written = 0

    def write(self, count: int) -> None:
        leader = self.members.leader()
        for _ in range(count):
            self.written += 1
            text = f'Proof.create({{marker: "PROOF-{self.written:08}", pad: "{"x" * 300}"}})'
            assert leader.query(text).status == 200

    def copy(self, name: str) -> Path:
        """Make a fresh copy to damage."""
        target = self.folder / "copy"
        shutil.rmtree(target, ignore_errors=True)
        _copy(self.folder / name, target)
        return target


@pytest.fixture(scope="module")
def saved() -> Iterator[SavedDirectories]:
    """Directories with a WAL, a checkpoint and a state. The leader keeps running."""
    with (
        tempfile.TemporaryDirectory(dir="/dev/shm", prefix="damage-") as folder,
        cluster(4, formed=False) as members,
    ):
        members[4].kill()
        voters = Cluster(members.members[:3], members.folder, members.cluster_id)
        voters.form()
        assert voters.leader().query('Collection.create({name: "Proof"})').status == 200
        directories = SavedDirectories(Path(folder), voters)
        for number in range(3):
            directories.write(DOCUMENTS)
            if number == 0:  # so that there is a sealed segment
                directories.killed.kill()
                directories.killed.start()
            voters.wait_for_catch_up()
        directories.clean.signal(signal.SIGTERM)
        assert directories.clean.exit_code() == 0
        directories.killed.kill()
        for name, member in (("clean", directories.clean), ("killed", directories.killed)):
            _copy(member.data_dir, directories.folder / name)
        directories.members.members.append(members[4])
        yield directories


@pytest.mark.parametrize("name", ["clean", "killed"])
def test_corruption_is_repaired_or_reported(saved: SavedDirectories, name: str) -> None:
    """Recovery finds every acknowledged write, or refuses to start with a precise reason.

    A corrupt state may crash the probe. `test_torn_state_is_rebuilt` covers the next start.
    """
    rng = Random(f"{SEED}-{name}")
    all_markers = frozenset(range(1, saved.written + 1))
    counts: dict[str, int] = {}
    with probe() as prober:
        assert all_markers == prober.open(saved.copy(name)).markers
        for number in range(DAMAGES):
            kind = list(FILE_KINDS)[number % len(FILE_KINDS)]
            folder = saved.copy(name)
            path = pick_file(folder, kind, rng)
            if path is None:
                continue
            how = damage(path, rng)
            result = prober.open(folder)
            verdict = classify(result, kind, all_markers, may_lose_tail=name == "killed")
            assert verdict, f"{how}: {result}"
            counts[f"{kind}: {verdict}"] = counts.get(f"{kind}: {verdict}", 0) + 1
    print(name, dict(sorted(counts.items())))


def classify(
    result: ProbeResult, kind: str, all_markers: frozenset[int], *, may_lose_tail: bool
) -> str:
    """Return a label for the outcome, or "" if the outcome is not acceptable."""
    if result.died:
        return f"died of {result.died}" if kind == "state" and "SIG" in result.died else ""
    if result.refused:
        is_precise = re.match("[a-z-]+: .{10}", result.refused) is not None
        return "refused" if is_precise and kind in MAY_REFUSE else ""
    missing = all_markers - result.markers
    if not missing:
        return "all there"
    is_tail = missing == {max(all_markers)}
    return "the last frame is gone" if may_lose_tail and is_tail and "segment" in kind else ""


@pytest.mark.parametrize("how", ["torn", "no tree"])
def test_torn_state_is_rebuilt(saved: SavedDirectories, how: str) -> None:
    """A member that crashes on its state rebuilds it at the next start and loses nothing."""
    member = saved.clean
    with restored_directory(member, saved.folder / "clean"):
        data = next(member.data_dir.glob("state-*/data.mdb"))
        if how == "torn":
            os.truncate(data, 3 * 4096)
        else:
            data.write_bytes(bytes(data.stat().st_size))
        starts = restart_until_serving(member, saved)

    assert starts <= 2
    member.wait_for_log("rebuilding")


def restart_until_serving(member: MemberProcess, saved: SavedDirectories) -> int:
    """Restart the member until it serves all documents, and return the number of starts."""
    starts = 1
    member.start()

    def serves() -> bool:
        nonlocal starts
        assert member.process is not None
        if member.process.poll() is not None:
            starts += 1
            member.start()
        return bool(member.status().get("applied", 0) >= saved.written)

    wait_until(serves, "the member has applied all writes")
    assert saved.written == member.query("Proof.all().count()").data
    return starts


def test_member_with_corrupt_wal_exits_and_can_be_replaced(saved: SavedDirectories) -> None:
    """A corrupt frame that the checkpoint needs causes exit code 78 at every start."""
    member, fresh = saved.clean, saved.members.members[-1]
    with restored_directory(member, saved.folder / "clean"):
        with contextlib.closing(DirectoryFiles(member.data_dir, read_only=True)) as files:
            start = read_checkpoint(files).log_start
        assert start is not None
        segment = member.data_dir / segment_path(start.seq)
        block = bytearray(segment.read_bytes())
        block[start.offset + 20] ^= 1
        segment.write_bytes(block)
        for _ in range(2):
            member.start()
            assert IDENTITY_OR_CORRUPTION == member.exit_code()
            assert member.last_line()["reason"] in {"frame", "tail"}
        saved.killed.start()
        fresh.start()
        wait_until(fresh.status, "the new member responds")
        saved.members.add_voters([fresh])
        leader = saved.members.leader()
        body = {
            "op": "remove",
            "member": {"id": member.address.id},
            "if": leader.status()["configuration"]["id"],
        }
        removed = leader.admin("/cluster/membership", body)
        saved.members.wait_for_catch_up()

    assert removed.status == 200, removed.body
    assert saved.written == fresh.query("Proof.all().count()").data


@contextlib.contextmanager
def restored_directory(member: MemberProcess, saved: Path) -> Iterator[None]:
    """Stop the member and restore its saved directory, both on entry and on exit."""
    member.kill()
    for last in (False, True):
        shutil.rmtree(member.data_dir)
        _copy(saved, member.data_dir)
        if not last:
            yield
            member.kill()


def _copy(source: Path, target: Path) -> None:
    subprocess.run(["cp", "-r", "--sparse=always", source, target], check=True, timeout=60)
