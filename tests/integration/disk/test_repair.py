"""Members whose state is damaged after their log was compacted (safety rules 35 and 36)."""

import os
import shutil
import signal
from pathlib import Path

import pytest

from faunadb.disk.space import MIB
from integration.disk.test_small_volumes import BLOB, query, small_cluster
from support.process.cluster import Cluster, MemberProcess, cluster, wait_until
from support.process.markers import needs_root

pytestmark = pytest.mark.process
CORRUPTION = 78
MARKER = "this document is damaged"


def stop(member: MemberProcess) -> None:
    member.signal(signal.SIGTERM)
    assert 0 == member.exit_code()


def damage(members: Cluster, member: MemberProcess) -> None:
    """Leave `member` stopped, after it has found damage that its own files cannot repair."""
    assert members.leader().query('Collection.create({name: "A"}).name').data
    members.wait_for_catch_up()
    stop(member)
    member.start()  # in a new segment
    assert members.leader().query(f'A.create({{id: 1, text: "{MARKER}"}}).id').data
    members.wait_for_catch_up()
    assert MARKER == member.query("A.byId(1)!.text").data
    stop(member)
    for segment in sorted(member.data_dir.glob("wal/0*.wal"))[:-1]:
        segment.unlink()
    (state,) = member.data_dir.glob("state-*/data.mdb")
    state.write_bytes(state.read_bytes().replace(MARKER.encode(), MARKER.upper().encode()))
    (member.data_dir / "CRASHED").write_text("damage was found")


def wait_for_repair(member: MemberProcess) -> None:
    wait_until(lambda: member.status().get("serving") == "serving", "the member is repaired")
    assert MARKER == member.query("A.byId(1)!.text").data
    wait_until(lambda: len([*member.data_dir.glob("state-*")]) == 1, "the old state is deleted")


def test_damaged_member_votes_and_gets_a_state_from_the_new_leader() -> None:
    with cluster(3) as members:
        intact, damaged = members.followers()
        damage(members, damaged)
        members.kill_all()
        damaged.start()
        wait_until(lambda: damaged.status().get("serving") == "no_state", "it has no state")
        assert 429 == damaged.query("1").status
        intact.start()

        wait_for_repair(damaged)
        assert damaged.query("A.create({}).id").data


@pytest.mark.extended
def test_damaged_single_member_stops_and_points_to_the_backups() -> None:
    with cluster(1) as members:
        (member,) = members.members
        damage(members, member)
        files = [member.data_dir / "CHECKPOINT", *member.data_dir.glob("*/data.mdb")]
        files += member.data_dir.glob("wal/0*.wal")
        before = [path.read_bytes() for path in files]
        member.start()

        assert CORRUPTION == member.exit_code()
        assert "Restore a backup" in member.last_line()["detail"]
        assert before == [path.read_bytes() for path in files]


@needs_root
@pytest.mark.extended
def test_damaged_state_is_deleted_first_if_both_do_not_fit(tmp_path: Path) -> None:
    with small_cluster(tmp_path, 3) as members:
        leader, damaged = members.leader(), members.followers()[0]
        assert query(leader, 'Collection.create({name: "Big"}).name').data
        create = "Set.sequence(0, 10).forEach(_ => Big.create({b: b}))"
        assert {200} == {query(leader, create, b=BLOB).status for _ in range(20)}
        damage(members, damaged)
        with (damaged.data_dir / "ballast").open("wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(ballast.name).free - 10 * MIB)
        damaged.start()

        wait_for_repair(damaged)
        assert 200 == damaged.query("Big.all().count()").data
