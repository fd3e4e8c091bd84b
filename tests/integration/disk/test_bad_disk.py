"""Members with a slow or failing disk."""

import re
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from faunadb.server.process.exit_codes import IDENTITY_OR_CORRUPTION, IO_ERROR
from kind_test_helpers.bad_disk import BadDisk, compile_shim, failing, slow
from support.process.cluster import (
    CONNECTION_ERRORS,
    TIMEOUT_S,
    Cluster,
    MemberProcess,
    cluster,
    wait_until,
)

pytestmark = pytest.mark.process

MEMBERS, WRITES = 3, 20
IDEMPOTENT_WRITE = 'if (Thing.byId("1") == null) { Thing.create({ id: "1" }) }'
SLOW_S = 30.0  # per fsync, far longer than all the writes together
STALL_S = 1.0


@pytest.fixture
def disks(tmp_path: Path) -> dict[int, BadDisk]:
    """A fault-injecting disk for each member."""
    library = compile_shim(tmp_path)
    return {number: BadDisk(library, tmp_path / f"order-{number}") for number in (1, 2, 3)}


@pytest.fixture
def members(disks: dict[int, BadDisk]) -> Iterator[Cluster]:
    """Three members with a collection. No disk fault is active yet."""
    environments = {number: disk.environment for number, disk in disks.items()}
    with cluster(MEMBERS, environments=environments) as running:
        assert try_write(running.leader(), 'Collection.create({ name: "Thing" })')
        yield running


def try_write(member: MemberProcess, text: str) -> bool:
    """Return whether the member acknowledged the write."""
    try:
        return member.query(text).status == 200
    except CONNECTION_ERRORS:
        return False


def test_slow_follower_disk_does_not_delay_writes(
    members: Cluster, disks: dict[int, BadDisk]
) -> None:
    """The other two members acknowledge all writes in less time than one slow fsync."""
    slowed = members.followers()[0]
    with disks[slowed.address.id].obeys(slow(SLOW_S, "/wal/")):
        started_s = time.monotonic()
        for _ in range(WRITES):
            assert try_write(members.leader(), "Thing.create({})")
        elapsed_s = time.monotonic() - started_s

    assert elapsed_s < SLOW_S


@pytest.mark.parametrize("on_leader", [True, pytest.param(False, marks=pytest.mark.extended)])
def test_member_exits_when_wal_fsync_fails(
    members: Cluster, disks: dict[int, BadDisk], *, on_leader: bool
) -> None:
    """It exits with the I/O error code instead of retrying, and the others accept writes."""
    victim = members.leader() if on_leader else members.followers()[0]
    others = [member for member in members.members if member is not victim]
    with disks[victim.address.id].obeys(failing("sync", "/wal/")):
        wait_until(
            lambda: (
                any(try_write(member, IDEMPOTENT_WRITE) for member in others)
                and victim.process is not None
                and victim.process.poll() is not None
            ),
            "the others accept a write and the member has exited",
        )
        assert IO_ERROR == victim.exit_code()

    victim.start()
    wait_until(victim.status, "the member has restarted")
    members.wait_for_catch_up()
    assert "1" == victim.query('Thing.byId("1")!.id').data


def test_running_member_exits_when_its_log_is_deleted() -> None:
    """Its open files would otherwise accept writes that no restart can find."""
    with cluster(1) as running:
        member = running.leader()
        assert try_write(member, 'Collection.create({ name: "Thing" })')

        for segment in (member.data_dir / "wal").glob("0*.wal"):
            segment.unlink()

        assert IDENTITY_OR_CORRUPTION == member.exit_code()
        assert "log" == member.last_line()["reason"]


def test_member_logs_disk_and_event_loop_stalls(
    members: Cluster, disks: dict[int, BadDisk]
) -> None:
    """The log names the stalled resource, which helps to explain an unexpected election."""

    def logged_stall(member: MemberProcess, field: str) -> bool:
        durations = re.findall(rf"stall_detected .*{field}=([\d.]+)", member.log.read_text())
        return any(float(seconds) > STALL_S / 2 for seconds in durations)

    slowed, stopped = members.followers()
    with disks[slowed.address.id].obeys(slow(2 * TIMEOUT_S, "/wal/")):
        wait_until(
            lambda: (
                try_write(members.leader(), "Thing.create({})")
                and logged_stall(slowed, "wal_fsync_s")
            ),
            "the unfinished fsync is logged",
        )
    stopped.signal(signal.SIGSTOP)
    time.sleep(STALL_S)
    stopped.signal(signal.SIGCONT)
    wait_until(
        lambda: logged_stall(stopped, "event_loop_delay_s"), "the event loop stall is logged"
    )
