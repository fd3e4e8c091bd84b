"""Standby clusters that share only an object store with their source."""

import json
from contextlib import ExitStack
from pathlib import Path

import pytest

from support.process.archive import create_backup, running_archiver, write_mark
from support.process.cluster import Cluster, cluster
from support.process.load import load
from support.process.standby import (
    administer,
    running_replayer,
    seeded_standby,
    standby_status,
    wait_for_replay,
    wait_for_state,
)

pytestmark = pytest.mark.process
READ_MARK, WRITE_MARK = 'Mark.byId("1")!.t', 'Mark.byId("1")!.update({t: "refused"})'


def test_standby_follows_switches_over_and_back_and_fails_over(tmp_path: Path) -> None:
    """A promotion with a token also proves that the state hashes of both clusters are equal."""
    east_store, west_store = tmp_path / "east", tmp_path / "west"
    with ExitStack() as stack:
        east = stack.enter_context(cluster(1))
        stack.enter_context(running_archiver(east, east_store, east.members))
        assert 200 == east.leader().query('Collection.create({name: "Mark"})').status
        write_mark(east, "seed")
        create_backup(east, east_store)
        west = stack.enter_context(seeded_standby(east_store, 3))
        west_archiver = stack.enter_context(running_archiver(west, west_store, west.members))
        west_archiver.wait_for(west.leader().status()["commit"])
        stack.enter_context(running_replayer(west, east_store))
        stack.enter_context(running_replayer(east, west_store))

        with load(east, 2) as running:
            running.wait_for_writes(300)
            west.leader().kill()
            running.wait_for_writes(300)
        wait_for_replay(west, write_mark(east, "followed"))
        check_read_only(west, "followed")

        switch_over(east, west, "switched")
        switch_over(west, east, "switched back")

        wait_for_replay(west, last_ts := write_mark(east, "last"))
        east.kill_all()
        assert "promotion_refused" in administer(west, "promote").stderr
        promoted = json.loads(administer(west, "promote", "--accept-data-loss").stdout)
        assert last_ts <= promoted["promotion"]["last_ts"]
        assert "last" == west.leader().query(READ_MARK).data
        assert write_mark(west, "failed over") > promoted["promotion"]["ts"]

        east[1].start()
        write_mark(east, "only in the east")
        assert 0 == administer(east, "demote").returncode
        wait_for_state(east, "diverged")
        check_read_only(east, "only in the east")


def switch_over(source: Cluster, standby: Cluster, text: str) -> None:
    demoted_ts = write_mark(source, "before the demotion")
    token = json.loads(administer(source, "demote").stdout)["token"]
    check_read_only(source, "before the demotion")
    assert "own demotion" in administer(source, "promote", "--token", token).stderr

    promoted = administer(standby, "promote", "--token", token)
    assert 0 == promoted.returncode, promoted.stderr
    assert {} == standby_status(standby)
    assert "before the demotion" == standby.leader().query(READ_MARK).data
    ts = write_mark(standby, text)
    assert ts > demoted_ts
    wait_for_replay(source, ts)
    check_read_only(source, text)


def check_read_only(standby: Cluster, text: str) -> None:
    for member in standby.alive:
        assert text == member.query(READ_MARK).data
        assert text == member.query(f"if (false) {WRITE_MARK} else {READ_MARK}").data
        refused = member.query(WRITE_MARK)
        assert (400, "read_only_standby") == (refused.status, refused.body["error"]["code"])
