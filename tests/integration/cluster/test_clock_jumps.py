"""Real members whose wall clocks jump (safety rule 11 in `docs/internals/safety.md`)."""

import json
import re
import time
from pathlib import Path

import pytest

from faunadb.server.time_keeper import CLOCK_FILE
from integration.backup.test_backup import backup_args, restore_args
from support.process.cluster import Cluster, MemberProcess, cluster, run_program, wait_until
from support.process.shifted_clock import PROGRAM, ShiftedClock

pytestmark = pytest.mark.process
HOUR_S, DAY_S, YEAR_S = 3600, 86_400, 365 * 86_400
TOLERANCE_S = 60
EXISTS = 'Session.byId("1").exists()'


def create_session(member: MemberProcess) -> None:
    assert 200 == member.query('Collection.create({name: "Session", history_days: 30})').status
    assert 200 == member.query('Session.create({id: "1", ttl: Time.now().add(30, "days")})').status


def lead_s(member: MemberProcess) -> float:
    """Return how far a query's timestamp is ahead of this machine's real clock."""
    return member.query("1").body["txn_ts"] / 1e6 - time.time()


def wait_for_offset(member: MemberProcess, offset_s: float) -> None:
    def matches() -> bool:
        clock = member.status().get("clock")
        return bool(clock) and abs(clock["offset_us"] / 1e6 - offset_s) < TOLERANCE_S

    wait_until(matches, f"cluster time is {offset_s} s from the clocks")


def wait_for_saved_time(members: Cluster) -> None:
    files = [member.data_dir / CLOCK_FILE for member in members.members]
    wait_until(lambda: all(each.exists() and each.stat().st_size for each in files), "CLOCK exists")


def restart_all(members: Cluster, *, reboot: bool = False) -> MemberProcess:
    wait_for_saved_time(members)
    members.kill_all()
    for member in members.members:
        if reboot:
            (member.data_dir / CLOCK_FILE).unlink()
        member.start()
    return members.leader()


def test_jump_is_held_across_restart_and_followed_once_it_is_certain(tmp_path: Path) -> None:
    clock, ids = ShiftedClock(tmp_path / "clock"), (1, 2, 3)
    programs, environments = dict.fromkeys(ids, PROGRAM), dict.fromkeys(ids, clock.environment)
    with cluster(3, programs=programs, environments=environments) as members:
        create_session(members.leader())
        clock.set_jump(YEAR_S)
        for member in members.members:
            member.wait_for_log("cluster_time_behind")
        leader = restart_all(members)
        wait_for_offset(leader, -YEAR_S)
        metric = re.search(
            r"\nfaunadb_cluster_time_offset_seconds (.*)", leader.admin("/metrics").body
        )
        assert metric is not None
        assert float(metric[1]) == pytest.approx(-YEAR_S, abs=TOLERANCE_S)
        assert leader.query(EXISTS).data
        assert lead_s(leader) == pytest.approx(0, abs=TOLERANCE_S)

        clock.set_jump(HOUR_S)
        follower = members.followers()[0]
        connection = ["--endpoint", follower.address.admin_endpoint]
        output = run_program(
            "cluster", "confirm-clock", *connection, "--tls-dir", str(follower.operator_tls)
        )
        assert 0 == json.loads(output.stdout)["clock"]["follows_in_ms"]
        assert lead_s(follower) == pytest.approx(HOUR_S, abs=TOLERANCE_S)
        assert 200 == follower.query("Session.create({})").status

        clock.set_jump(DAY_S)
        wait_for_offset(leader, HOUR_S - DAY_S)
        clock.advance(600)
        wait_for_offset(leader, 0)
        assert lead_s(leader) == pytest.approx(DAY_S + 600, abs=TOLERANCE_S)
        assert leader.query(EXISTS).data


@pytest.mark.alone
def test_wrong_clock_after_reboot_and_the_way_back(tmp_path: Path) -> None:
    """The last part is the mitigation in `docs/runbooks/FaunaClusterTimeOffset.md`."""
    clock, store = ShiftedClock(tmp_path / "clock"), ["--store", f"file://{tmp_path}/backups"]
    with cluster(1, programs={1: PROGRAM}, environments={1: clock.environment}) as members:
        create_session(members[1])
        clock.set_jump(YEAR_S)
        member = restart_all(members, reboot=True)
        member.wait_for_log("cluster_time_provisional")
        clock.set_jump(0)
        member.wait_for_log("cluster_time_in_sync")
        assert member.query(EXISTS).data, "no query saw the wrong time, so it was revoked"

        wait_for_saved_time(members)
        members.kill_all()
        clock.set_jump(YEAR_S)
        member = restart_all(members, reboot=True)
        assert lead_s(member) == pytest.approx(YEAR_S, abs=TOLERANCE_S), "it may be a long stop"
        clock.set_jump(0)
        member.wait_for_log("cluster_time_ahead")
        assert not member.query(EXISTS).data
        run_program(*backup_args(members, "ahead", *store))

        with cluster(1, formed=False) as restored:
            restored[1].kill()
            run_program(*restore_args(members, "ahead", restored[1], *store))
            restored[1].start()
            assert restored.leader().query(EXISTS).data
            assert lead_s(restored[1]) == pytest.approx(0, abs=TOLERANCE_S)
