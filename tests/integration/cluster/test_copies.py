"""A backup and a new member's snapshot, under inserts and updates that would outrun them."""

import json
import shutil
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from integration.backup.test_backup import backup_args
from integration.cluster.test_slow_member import is_sending_snapshot
from integration.disk.test_small_volumes import BLOB, query
from support.process import broken_functions, short_log
from support.process.cluster import (
    CONNECTION_ERRORS,
    Cluster,
    MemberProcess,
    cluster,
    run_program,
    wait_until,
)

pytestmark = pytest.mark.process
DOCUMENTS = 150
SNAPSHOT_S_MAX = 240
# A member that is slow to write blocks, and stops after the first while the file `STALL` exists.
SLOW_RECEIVER = f"""
import os, runpy, time
from faunadb.disk.stream.receiver import Receiver

def add_slowly(receiver, block, add=Receiver.add):
    time.sleep(0.2)
    while block.after.is_started and os.path.exists(os.environ["STALL"]):
        time.sleep(0.02)
    add(receiver, block)

Receiver.add = add_slowly
runpy.run_path({short_log.__file__!r}, run_name="__main__")
"""
# A member that writes one block each time that the file `STALL` is removed, and has no patience.
STEPPED_RECEIVER = """
import os, pathlib, time
from faunadb.cli.main import main
from faunadb.disk.stream import outrun
from faunadb.disk.stream.receiver import Receiver

def add_in_steps(receiver, block, add=Receiver.add, stall=pathlib.Path(os.environ["STALL"])):
    if stall.parent.exists():
        stall.touch()
    while stall.exists():
        time.sleep(0.02)
    add(receiver, block)

Receiver.add, outrun.PATIENCE_S = add_in_steps, 0
main()
"""
INSERT = "Set.sequence(0, 5).forEach(_ => Big.create({b: b}))"
UPDATE = "Big.all().first()!.update({b: b}).id"


def fill(leader: MemberProcess) -> None:
    assert query(leader, 'Collection.create({name: "Big"}).name').data
    assert {200} == {query(leader, INSERT, b=BLOB).status for _ in range(DOCUMENTS // 5)}


@contextmanager
def writing(members: Cluster, pause_s: float) -> Iterator[None]:
    """Insert and update documents through the first member."""
    stopped = threading.Event()

    def write() -> None:
        while not stopped.wait(pause_s):
            with suppress(*CONNECTION_ERRORS):
                query(members[1], f"{INSERT}\n{UPDATE}", b=BLOB)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()


def incoming(member: MemberProcess) -> dict[str, Any]:
    copies = member.status().get("copies", ())
    return next((each for each in copies if each["kind"] == "incoming"), {})


def peers_served(member: MemberProcess) -> list[int]:
    return [each["peer"] for each in member.status()["copies"] if each["kind"] == "member"]


@pytest.mark.parametrize(
    ("voters_count", "fault"),
    [(2, "leader changes"), pytest.param(3, "source is killed", marks=pytest.mark.extended)],
)
def test_snapshot_from_a_follower_ends_under_writes_without_starting_again(
    tmp_path: Path, voters_count: int, fault: str
) -> None:
    (stall := tmp_path / "stall").touch()
    new_id = voters_count + 1
    environments = {new_id: {"STALL": str(stall)}}
    programs = dict.fromkeys(range(1, new_id), short_log.PROGRAM)
    programs[new_id] = (sys.executable, "-P", "-c", SLOW_RECEIVER)
    with cluster(new_id, formed=False, programs=programs, environments=environments) as members:
        voters = Cluster(members.members[:-1], members.folder, members.cluster_id)
        voters.form()
        fill(voters.leader())
        wait_until((new := members[new_id]).status, "the new member responds")
        reports: list[dict[str, Any]] = []

        def is_installed() -> bool:
            reports.extend(filter(None, [incoming(new)]))
            return " snapshot_installed " in new.log.read_text()

        voters.wait_for_catch_up()
        voters.change_membership("add_learner", lambda _: {"id": new_id, "name": new.address.name})
        first = wait_until(lambda: incoming(new).get("done_bytes") and incoming(new), "it begins")
        source = members[first["peer"]]
        assert [new_id] == peers_served(source)
        assert source is not voters.leader()
        if fault == "leader changes":
            voters.move_leadership(source)
            wait_until(lambda: is_sending_snapshot(source), "the new leader reports the snapshot")
        else:
            source.kill()
            source.start()
        # Writes are slowed only for a third member. A spare needs a link that is faster than them.
        with writing(members, pause_s=0.1 if voters_count < 3 else 0.5):
            stall.unlink()
            wait_until(is_installed, "the snapshot is installed", SNAPSHOT_S_MAX)
        members.wait_for_catch_up()

        done = [each["done_bytes"] for each in reports]
        assert sorted(done) == done
        assert done[-1] <= first["total_bytes"]
        assert {(first["total_bytes"], 0)} == {(r["total_bytes"], r["restarts"]) for r in reports}
        sender = members[reports[-1]["peer"]]
        assert (fault == "leader changes") == (sender is source)
        wait_until(lambda: " snapshot_sent " in sender.log.read_text(), "the sender ends it")
        assert query(new, "Big.all().count()").data > DOCUMENTS


@pytest.mark.extended
def test_snapshot_of_a_spare_reports_that_writes_outrun_it_and_ends_without_them(
    tmp_path: Path,
) -> None:
    (stall := tmp_path / "steps/stall").parent.mkdir()
    programs = {4: (sys.executable, "-P", "-c", STEPPED_RECEIVER)}
    environments = {4: {"STALL": str(stall)}}
    with cluster(4, formed=False, programs=programs, environments=environments) as members:
        voters, spare = (
            Cluster(members.members[:-1], members.folder, members.cluster_id),
            members[4],
        )
        voters.form()
        fill(voters.leader())
        wait_until(spare.status, "the spare responds")
        voters.wait_for_catch_up()
        voters.change_membership("add_learner", lambda _: {"id": 4, "name": spare.address.name})

        def error_after_a_step() -> str:
            if stall.exists():
                query(voters.leader(), f"{INSERT}\n" * 4, b=BLOB)  # more than a block
                stall.unlink()
            return str(incoming(spare).get("error", ""))

        error = wait_until(error_after_a_step, "an attempt fails", SNAPSHOT_S_MAX)
        assert "the cluster wrote" in error
        spare.wait_for_log("the cluster wrote")
        wait_until(
            lambda: 'faunadb_copy_outrun{kind="incoming"} 1' in spare.admin("/metrics").body,
            "the metric reports it",
        )

        shutil.rmtree(stall.parent.rename(tmp_path / "ended"))
        members.wait_for_catch_up()
        assert query(spare, "Big.all().count()").data > DOCUMENTS


@pytest.mark.extended
def test_throttled_backup_ends_under_writes_that_exceed_its_limit(tmp_path: Path) -> None:
    with cluster(1) as members:
        fill(members[1])
        before = members[1].status()["commit"]
        options = ("--store", f"file://{tmp_path}", "--bandwidth-mib-s", "4", "--verify", "none")
        with writing(members, pause_s=0.1):
            completed = run_program(*backup_args(members, "b1", *options))

        assert json.loads(completed.stdout)["index"] > before


@pytest.mark.injects("snapshot")
def test_leader_survives_a_snapshot_that_it_cannot_read(tmp_path: Path) -> None:
    programs = {1: broken_functions.PROGRAM}
    environments = {1: {broken_functions.FOLDER_VARIABLE: str(tmp_path)}}
    with cluster(2, formed=False, programs=programs, environments=environments) as members:
        leader, new = members.members
        Cluster([leader], members.folder, members.cluster_id).form()
        fill(leader)
        (tmp_path / "copy").touch()
        members.change_membership("add_learner", lambda _: {"id": 2, "name": new.address.name})
        failures = 'faunadb_contained_failures_total{boundary="snapshot"}'
        wait_until(lambda: leader.metric(failures), "the snapshot fails")
        (tmp_path / "copy").unlink()

        wait_until(lambda: " snapshot_installed " in new.log.read_text(), "it is sent again")
