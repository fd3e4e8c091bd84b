"""The archiver's report of the recoverable times, with a real member."""

from pathlib import Path

import pytest

from faunadb.backup.replay import format_time
from support.process.archive import create_backup, run_restore, running_archiver, write_mark
from support.process.cluster import cluster, free_addresses, wait_until

pytestmark = [pytest.mark.process, pytest.mark.extended]


def test_report_follows_the_store_from_an_outage_at_startup(tmp_path: Path) -> None:
    store = tmp_path / "store"
    store.write_text("no folder")
    with cluster(1) as members, running_archiver(members, store, members.members) as archive:

        def wait_for_reason(reason: str) -> None:
            wait_until(lambda: archive.status().get("recovery", {}).get("reason") == reason, reason)

        wait_for_reason("StoreUnavailable")
        store.unlink()
        wait_for_reason("NoBackup")
        assert 200 == members.leader().query('Collection.create({name: "Mark"})').status
        create_backup(members, store)
        wait_for_reason("")
        ts = write_mark(members, "first")
        wait_until(lambda: archive.status()["recovery"]["windows"][-1][1] >= ts, "the last time")

        idle_us = ts + 1_000_000
        wait_until(
            lambda: archive.status()["recovery"]["windows"][-1][1] >= idle_us, "a read point"
        )
        target = ("--target-time", format_time(idle_us))
        address = free_addresses(1)[0]
        code, result = run_restore(store, members, tmp_path / "data", *target, address=address)
        assert 0 == code, result
        assert ts <= result["txn_ts"] <= idle_us
