"""Log archiving under load, and point-in-time restore from the archive.

Rule numbers refer to `docs/internals/safety.md`.
"""

import base64
import random
import signal
from pathlib import Path

import pytest

from faunadb.backup.archive_format import ArchiveListing
from faunadb.backup.manifest import MIB
from support.process.archive import (
    ArchiveProcess,
    applied_state,
    check_restore_to_index,
    check_restore_to_time,
    create_backup,
    list_archive,
    run_restore,
    running_archiver,
    write_mark,
)
from support.process.cluster import (
    Cluster,
    cluster,
    free_addresses,
    wait_until,
)
from support.process.load import load

pytestmark = pytest.mark.process
WRITES_MIN = 1500
REFUSED, USAGE = 1, 64


def test_point_in_time_restore_after_archiver_and_leader_crashes(tmp_path: Path) -> None:
    """The archive has no gaps although the archiver and the leader are killed under load.

    A restore to the index at which a member stopped has that member's state hash.
    """
    store = tmp_path / "store"
    with cluster(3) as members, running_archiver(members, store, members.members[:2]) as archive:
        wait_until(archive.is_ready, "the archive is ready")
        assert 200 == members.leader().query('Collection.create({name: "Mark"})').status
        lags: list[float] = []
        with load(members, is_paced=True) as running:
            running.wait_for_writes(WRITES_MIN)
            base = create_backup(members, store)
            first = write_mark(members, "first")
            write_mark(members, "second")
            sample_lag(archive, lags)
            members.leader().kill()
            running.wait_for_writes(WRITES_MIN)
            archive.kill()
            running.wait_for_writes(WRITES_MIN)
            archive.start()
            wait_until(archive.is_ready, "the archive is ready again")
            sample_lag(archive, lags)
        members.wait_for_catch_up()
        newest = members.leader().status()
        archive.wait_for(newest["commit"])
        follower = members.followers()[0]
        follower.signal(signal.SIGTERM)
        assert 0 == follower.exit_code()
        index, state_hash = applied_state(follower)
        archive.wait_for(index)
        status = archive.status()
        assert 0 == archive.kill(signal.SIGTERM)

        print(f"lag while under load: {max(lags):.1f} s at most")
        assert ([], "") == (status["gaps"], status["problem"])
        found = list_archive(store, members)
        assert [] == found.holes()
        assert found.segments[0].first <= base + 1, "the archive must reach the backup"
        check_restore_to_index(members, store, tmp_path, index, state_hash)
        check_restore_to_time(members, store, tmp_path, first, newest["txn_ts"])
        check_invalid_targets(members, store, tmp_path, found)


@pytest.mark.extended
def test_archiver_releases_the_memory_of_large_segments(tmp_path: Path) -> None:
    text = base64.b64encode(random.Random(0).randbytes(MIB // 2)).decode()
    store, options = tmp_path / "store", ("--flush-interval", "10")
    with cluster(1) as members, running_archiver(members, store, members.members, *options) as one:
        wait_until(one.is_ready, "the archive is ready")
        idle_bytes, leader = one.anonymous_bytes(), members.leader()
        assert 200 == leader.query('Collection.create({name: "Large"})').status
        for _ in range(80):
            assert 200 == leader.query(f'Large.create({{text: "{text}"}}).id').status
        one.wait_for(leader.status()["commit"])

        wait_until(lambda: one.anonymous_bytes() < idle_bytes + 16 * MIB, "memory is released")


def sample_lag(archive: ArchiveProcess, lags: list[float]) -> None:
    """Record the archiver's lag until it has uploaded two more segments."""
    indexes = set()

    def has_advanced_twice() -> bool:
        if status := archive.status():
            lags.append(status["lag_s"])
            indexes.add(status["archived_index"])
        return len(indexes) > 2

    wait_until(has_advanced_twice, "two more segments are archived")


def check_invalid_targets(
    source: Cluster, store: Path, folder: Path, found: ArchiveListing
) -> None:
    address = free_addresses(1)[0]
    last = found.last
    removed = next(s for s in reversed(found.segments[1:-1]))

    def failure_reason(*target: str) -> str:
        code, output = run_restore(store, source, folder / "refused", *target, address=address)
        assert (REFUSED, {"reason", "detail"}) == (code, output.keys()), output
        return str(output["reason"])

    assert "before_backup" == failure_reason("--target-index", "2")
    assert "before_backup" == failure_reason("--target-time", "2001-01-01T00:00:00Z")
    assert "beyond_archive" == failure_reason("--target-index", str(last + 1_000_000))
    assert "beyond_archive" == failure_reason("--target-time", "2101-01-01T00:00:00Z")
    for wrong in (("--target-time", "yesterday"), ("--target-time", "x", "--target-index", "5")):
        assert USAGE == run_restore(store, source, folder / "refused", *wrong, address=address)[0]
    Path(removed.key).unlink()
    assert "archive_gap" == failure_reason("--target-index", str(last))
    assert not list((folder / "refused").glob("IDENTITY"))
