"""A backup and a new member's snapshot, under inserts and updates that would outrun them."""

import json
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
from support.process import short_log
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


def test_snapshot_ends_under_writes_and_across_a_change_of_leader(tmp_path: Path) -> None:
    (stall := tmp_path / "stall").touch()
    environments = {3: {"STALL": str(stall)}}
    programs = {1: short_log.PROGRAM, 2: short_log.PROGRAM}
    programs[3] = (sys.executable, "-P", "-c", SLOW_RECEIVER)
    with cluster(3, formed=False, programs=programs, environments=environments) as members:
        voters, new = Cluster(members.members[:2], members.folder, members.cluster_id), members[3]
        voters.form()
        fill(old := voters.leader())
        wait_until(new.status, "the new member responds")
        reports: list[dict[str, Any]] = []

        def is_installed() -> bool:
            reports.extend(filter(None, [incoming(new)]))
            return " snapshot_installed " in new.log.read_text()

        voters.change_membership("add_learner", lambda _: {"id": 3, "name": new.address.name})
        first = wait_until(lambda: incoming(new).get("done_bytes") and incoming(new), "it begins")
        assert [3] == [each["peer"] for each in old.status()["copies"]]
        voters.move_leadership(successor := voters.followers()[0])
        wait_until(lambda: is_sending_snapshot(successor), "the new leader sends a snapshot")
        with writing(members, pause_s=0.1):
            stall.unlink()
            wait_until(is_installed, "the snapshot is installed", SNAPSHOT_S_MAX)
        members.wait_for_catch_up()

        done = [each["done_bytes"] for each in reports]
        assert sorted(done) == done
        assert done[-1] <= first["total_bytes"]
        assert {(first["total_bytes"], 0)} == {(r["total_bytes"], r["restarts"]) for r in reports}
        wait_until(lambda: " snapshot_sent " in successor.log.read_text(), "the new leader ends it")
        assert query(new, "Big.all().count()").data > DOCUMENTS


@pytest.mark.extended
def test_throttled_backup_ends_under_writes_that_exceed_its_limit(tmp_path: Path) -> None:
    with cluster(1) as members:
        fill(members[1])
        before = members[1].status()["commit"]
        options = ("--store", f"file://{tmp_path}", "--bandwidth-mib-s", "4", "--verify", "none")
        with writing(members, pause_s=0.1):
            completed = run_program(*backup_args(members, "b1", *options))

        assert json.loads(completed.stdout)["index"] > before
