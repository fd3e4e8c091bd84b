"""The archiver's report of the recoverable times, with a real member."""

import shutil
from pathlib import Path

import pytest

from faunadb.model.times import format_micros
from support.process.archive import create_backup, run_restore, running_archiver, write_mark
from support.process.cluster import cluster, free_addresses, wait_until

pytestmark = [pytest.mark.process, pytest.mark.extended]


def test_report_follows_the_store_from_an_outage_at_startup(tmp_path: Path) -> None:
    store = tmp_path / "store"
    store.write_text("no folder")
    with cluster(1) as members, running_archiver(members, store, members.members) as archive:
        archive.wait_for_reason("StoreUnavailable")
        store.unlink()
        archive.wait_for_reason("NoBackup")
        assert 200 == members.leader().query('Collection.create({name: "Mark"})').status
        create_backup(members, store)
        archive.wait_for_reason("")
        ts = write_mark(members, "first")
        wait_until(lambda: archive.status()["recovery"]["windows"][-1][1] >= ts, "the last time")

        idle_us = ts + 1_000_000
        wait_until(
            lambda: archive.status()["recovery"]["windows"][-1][1] >= idle_us, "a read point"
        )
        target = ("--target-time", format_micros(idle_us))
        address = free_addresses(1)[0]
        code, result = run_restore(store, members, tmp_path / "data", *target, address=address)
        assert 0 == code, result
        assert ts <= result["txn_ts"] <= idle_us

        shutil.rmtree(store / members.cluster_id, ignore_errors=True)
        archive.wait_for_reason("NoBackup")
        assert [] == archive.status()["recovery"]["windows"]
        create_backup(members, store)
        archive.wait_for_reason("")


def test_check_only_reports_the_store_and_archives_nothing(tmp_path: Path) -> None:
    with cluster(1) as members:
        create_backup(members, tmp_path)
        with running_archiver(members, tmp_path, members.members, "--check-only") as archive:
            archive.wait_for_reason("")
            assert archive.is_ready()
            assert "faunadb_archiver_last_recoverable_timestamp_seconds " in archive.metrics()
        assert not (tmp_path / members.cluster_id / "log").exists()
