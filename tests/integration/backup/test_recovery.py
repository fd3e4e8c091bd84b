"""Recovery from a single survivor after two of three members are permanently lost.

Rule numbers refer to `docs/internals/safety.md`.
"""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from faunadb.backup.archive_format import parse_listing
from faunadb_sim.linearizable import check
from integration.backup.test_archive import ArchiveProcess, running_archiver
from support.process.cluster import Cluster, MemberProcess, cluster, run_program, wait_until
from support.process.load import load

pytestmark = pytest.mark.process
USAGE, IDENTITY = 64, 78
WRITES_MIN = 500
RECOVERY = ("--recover-single", "--from-incarnation", "1", "--to-incarnation", "2")


@pytest.fixture
def members() -> Iterator[Cluster]:
    """Five members. Members 1 to 3 form a cluster, and 4 and 5 are stopped."""
    with cluster(5, formed=False) as created:
        for member in created.members[3:]:
            member.kill()
        Cluster(created.members[:3], created.folder, created.cluster_id).form()
        yield created


def inspect(data_dir: Path) -> dict[str, Any]:
    found: dict[str, Any] = json.loads(run_program("volume", "inspect", str(data_dir)).stdout)
    return found


def last_entry(member: MemberProcess) -> tuple[int, int]:
    """Return the (term, index) of a stopped member's last log entry."""
    last = inspect(member.data_dir)["log"]["last"]
    return last["term"], last["index"]


def args_with_incarnation(member: MemberProcess, number: int, *extra_args: str) -> list[str]:
    args = list(member.arguments)
    args[args.index("--incarnation") + 1] = str(number)
    return [*args, *extra_args]


def lose_majority(members: Cluster) -> tuple[MemberProcess, MemberProcess, Path]:
    """Kill all three voters and remove the data of the two that are furthest behind.

    Returns the survivor, one lost member, and the path to which its data was moved.
    """
    voters = members.members[:3]
    for member in voters:
        assert member.process is not None
        member.process.kill()
    for member in voters:
        member.kill()
    survivor = max(voters, key=last_entry)
    first, second = (member for member in voters if member is not survivor)
    saved_dir = first.data_dir.with_name("saved")
    first.data_dir.rename(saved_dir)
    shutil.rmtree(second.data_dir)
    return survivor, first, saved_dir


def scale_up(members: Cluster, survivor: MemberProcess) -> None:
    for member in members.members[3:]:
        member.arguments = args_with_incarnation(member, 2)
        member.start()
        wait_until(member.status, "a new member responds")
    members.add_voters(members.members[3:])
    members.enable_writes(3)
    voters = [found["id"] for found in members.leader().status()["configuration"]["voters"]]
    assert [survivor.address.id, 4, 5] == voters


def test_cluster_recovers_from_survivor_and_scales_up(members: Cluster, tmp_path: Path) -> None:
    """The history stays linearizable across the recovery.

    The survivor has the most up-to-date log of the three, so it has every acknowledged write. An
    archiver that runs throughout stores each incarnation's log in a separate folder.
    """
    with (
        running_archiver(members, tmp_path, members.members[:3]) as archive,
        load(members, is_paced=True) as running,
    ):
        wait_until(archive.is_ready, "the archive is ready")
        running.wait_for_writes(WRITES_MIN)
        before = max(member.status().get("txn_ts", 0) for member in members.members[:3])
        cursor = create_cursor(members.leader())
        survivor, former, saved_dir = lose_majority(members)
        old = inspect(survivor.data_dir)
        survivor.arguments = args_with_incarnation(survivor, 2, *RECOVERY)
        survivor.start()
        wait_until(survivor.is_leader, "the survivor is the leader")
        alone = survivor.status()
        check_single_voter(survivor, alone, old)
        refused = survivor.query('Collection.create({name: "TooEarly"})')
        assert 429 == refused.status, "writes require full redundancy (safety rule 26)"

        scale_up(members, survivor)
        running.wait_for_writes(WRITES_MIN)
        check_old_member_is_fenced(members, former, saved_dir)
        running.wait_for_writes(WRITES_MIN)
        late = members.leader().query(f'Set.paginate("{cursor}")')
        check_archive(members, archive, tmp_path)
    former.kill()
    members.wait_for_catch_up()

    assert (400, "invalid_cursor") == (late.status, late.body["error"]["code"])
    assert before < members.leader().status()["txn_ts"]
    assert check(running.history) is None
    check_restart_without_recovery_flags(members, survivor)


def check_archive(members: Cluster, archive: ArchiveProcess, store: Path) -> None:
    """Check that the survivor's whole log is archived again under the new incarnation."""
    archive.wait_for(members.leader().status()["commit"])
    assert (2, []) == (archive.status()["incarnation"], archive.status()["gaps"])
    folders = sorted((store / members.cluster_id / "log").iterdir())
    assert 2 == len(folders)
    for folder in folders:
        found = parse_listing(str(path) for path in folder.iterdir())
        assert (1, []) == (found.segments[0].first, found.holes())


def create_cursor(leader: MemberProcess) -> str:
    """Return the cursor for the second page of a set."""
    page = leader.query("Set.sequence(0, 10).pageSize(2)")
    return str(page.data["after"])


def check_single_voter(
    survivor: MemberProcess, status: dict[str, Any], old: dict[str, Any]
) -> None:
    """Check that the survivor is the only voter, with its old nonce and a new salt."""
    configuration = status["configuration"]
    assert [survivor.address.id] == [found["id"] for found in configuration["voters"]]
    assert ([], 3) == (configuration["learners"], configuration["highest_member_id"])
    assert (2, old["nonce"]) == (status["incarnation"], status["nonce"])
    assert old["incarnation_salt"] != status["incarnation_salt"]
    assert not status["open"]
    last_index = old["log"]["last"]["index"]
    survivor.wait_for_log(f"everything up to {last_index} is kept")


def check_old_member_is_fenced(members: Cluster, former: MemberProcess, saved_dir: Path) -> None:
    """Check that a member of the old incarnation is rejected and has no effect."""
    before = members.leader().status()["configuration"]["id"]
    saved_dir.rename(former.data_dir)
    shown = inspect(former.data_dir)
    former.start()
    wait_until(lambda: "wrong incarnation" in former.log.read_text(), "it is rejected")
    status = former.status()
    assert (1, shown["nonce"]) == (status["incarnation"], status["nonce"])
    assert "leader" != status["role"]
    assert 200 != former.query("1 + 1", timeout_s=20).status
    assert before == members.leader().status()["configuration"]["id"]


def check_restart_without_recovery_flags(members: Cluster, survivor: MemberProcess) -> None:
    """Check that the survivor restarts normally, but not in the old incarnation."""
    salt = survivor.status()["incarnation_salt"]
    survivor.kill()
    old = run_program(*args_with_incarnation(survivor, 1)[:-5], check=False)
    survivor.arguments = args_with_incarnation(survivor, 2)[:-5]
    survivor.start()
    members.wait_for_catch_up()
    wait_until(survivor.status, "the survivor responds")
    assert IDENTITY == old.returncode
    assert salt == survivor.status()["incarnation_salt"]


def test_recovery_rejects_invalid_flags_and_directories(members: Cluster) -> None:
    """Contradictory flags exit with 64. An empty or mismatched directory exits with 78."""
    member = members[2]
    member.kill()
    wrong = [
        args_with_incarnation(member, 2, "--recover-single"),
        args_with_incarnation(member, 2, "--from-incarnation", "1"),
        args_with_incarnation(member, 1, *RECOVERY),
        args_with_incarnation(
            member, 2, "--recover-single", "--from-incarnation", "2", *RECOVERY[3:]
        ),
    ]
    assert [USAGE] * len(wrong) == [run_program(*args, check=False).returncode for args in wrong]
    other = args_with_incarnation(
        member, 4, "--recover-single", "--from-incarnation", "3", "--to-incarnation", "4"
    )
    empty = args_with_incarnation(members[4], 2, *RECOVERY)
    assert [IDENTITY] * 2 == [run_program(*w, check=False).returncode for w in (other, empty)]
    assert 1 == inspect(member.data_dir)["incarnation"]
