"""Standby clusters that share only an object store with their source."""

import base64
import json
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import Any

import httpx
import pytest
from fauna import fql
from fauna.client import Client
from fauna.errors import FaunaError

import fauna_client
from faunadb.backup.stores.cloud_store import open_store
from support.process.archive import create_backup, running_archiver, write_mark
from support.process.cluster import SECRET, Cluster, cluster, run_program
from support.process.load import load
from support.process.standby import (
    administer,
    running_replayer,
    seeded_standby,
    standby_status,
    wait_for_replay,
    wait_for_state,
)
from support.s3 import s3_server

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
        assert "promotion_refused" in administer(west, "standby", "promote").stderr
        promoted = json.loads(administer(west, "standby", "promote", "--accept-data-loss").stdout)
        assert last_ts <= promoted["promotion"]["last_ts"]
        assert "last" == west.leader().query(READ_MARK).data
        assert write_mark(west, "failed over") > promoted["promotion"]["ts"]

        east[1].start()
        write_mark(east, "only in the east")
        assert 0 == administer(east, "standby", "demote").returncode
        wait_for_state(east, "diverged")
        check_read_only(east, "only in the east")


def test_clients_restarts_and_backups_work_on_a_standby(tmp_path: Path) -> None:
    source_store, own_store = tmp_path / "source", tmp_path / "own"
    with ExitStack() as stack:
        source = stack.enter_context(cluster(1))
        stack.enter_context(running_archiver(source, source_store, source.members))
        assert 200 == source.leader().query('Collection.create({name: "Mark"})').status
        secret = source.leader().query('Key.create({role: "admin"}).secret').data
        create_backup(source, source_store)
        standby = stack.enter_context(seeded_standby(source_store, 1))
        archiver = stack.enter_context(running_archiver(standby, own_store, standby.members))
        create_backup(standby, own_store)
        stack.enter_context(running_replayer(standby, source_store))
        endpoint = standby[1].address.endpoint
        driver = Client(endpoint=endpoint, secret=secret)
        events = driver.query(fql("Mark.all().map(.t).eventSource()")).data

        wait_for_replay(standby, write_mark(source, "first"))
        assert ["first"] == [event["data"] for event in driver.feed(events).flatten()]
        with driver.stream(events) as stream:
            last_ts = write_mark(source, "second")
            assert ["first", "second"] == [next(stream)["data"] for _ in range(2)]
        with pytest.raises(FaunaError, match="read-only standby"):
            driver.query(fql(WRITE_MARK))
        with fauna_client.Client(endpoints=[endpoint], secret=secret) as client:
            assert "second" == client.query(READ_MARK)
        check_schema_and_export(endpoint, tmp_path / "export")

        archiver.wait_for(standby.leader().status()["commit"])
        restored = run_program(
            *(
                "backup",
                "restore",
                "--store",
                f"file://{own_store}",
                "--data-dir",
                str(tmp_path / "data"),
            ),
            *("--cluster-id", "ab" * 16, "--incarnation", "1", "--member-id", "1", "--name", "m"),
        )
        assert last_ts == json.loads(restored.stdout)["txn_ts"]

        token = source.leader().admin("/cluster/demote", {}).body["token"]
        for members in source, standby:
            members[1].kill()
            members[1].start()
            members.leader()
            check_read_only(members, "second")
        assert 0 == administer(standby, "standby", "promote", "--token", token).returncode


def check_schema_and_export(endpoint: str, folder: Path) -> None:
    def status(path: str, form: dict[str, Any] | None = None) -> int:
        headers = {"authorization": f"Bearer {SECRET}"}
        method = "POST" if form else "GET"
        return httpx.request(method, endpoint + path, headers=headers, files=form).status_code

    assert {200} == {*map(status, ("/schema/1/files", "/environment/1", "/cluster/1/status"))}
    assert 400 == status("/schema/1/update?force=true", {"a.fsl": "collection Other {}"})
    run_program("export", str(folder), "--endpoint", endpoint, "--secret", SECRET)
    assert any(b"second" in path.read_bytes() for path in folder.rglob("*.jsonl"))


@pytest.mark.extended
def test_transaction_of_the_largest_size_is_replayed(tmp_path: Path) -> None:
    text = base64.b64encode(Random(1).randbytes(750_000)).decode()
    with ExitStack() as stack:
        source = stack.enter_context(cluster(1))
        stack.enter_context(running_archiver(source, tmp_path, source.members))
        assert 200 == source.leader().query('Collection.create({name: "Mark"})').status
        create_backup(source, tmp_path)
        standby = stack.enter_context(seeded_standby(tmp_path, 1))
        stack.enter_context(running_replayer(standby, tmp_path))
        large = f'let t = "{text}"\nSet.sequence(0, 16).forEach(_ => Mark.create({{t: t}}))'

        assert 200 == source.leader().query(large, 120).status
        token = source.leader().admin("/cluster/demote", {}).body["token"]

        assert 0 == administer(standby, "standby", "promote", "--token", token).returncode


def test_s3_lists_only_the_keys_after_a_given_one(tmp_path: Path) -> None:
    with s3_server(tmp_path) as server:
        objects = open_store(server.url("backups/orders"), server.credentials)
        for key in ("log/01-a", "log/02-a", "log/gap", "other/03"):
            objects.put(key, b"x")

        listed = [each.key for each in objects.list("log", after="log/02")]

        assert ["log/02-a", "log/gap"] == sorted(listed)


def switch_over(source: Cluster, standby: Cluster, text: str) -> None:
    demoted_ts = write_mark(source, "before the demotion")
    token = json.loads(administer(source, "standby", "demote").stdout)["token"]
    check_read_only(source, "before the demotion")
    assert "own demotion" in administer(source, "standby", "promote", "--token", token).stderr

    promoted = administer(standby, "standby", "promote", "--token", token)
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
