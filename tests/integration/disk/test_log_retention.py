"""The log that members keep for a restarting member and for the archiver."""

import contextlib
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.disk.test_small_volumes import BLOB, query
from support.process import short_log
from support.process.archive import (
    ArchiveProcess,
    create_backup,
    list_archive,
    running_archiver,
)
from support.process.cluster import Cluster, MemberProcess, cluster, wait_until
from support.process.load import load

pytestmark = pytest.mark.process
SHORT_LOGS = dict.fromkeys((1, 2, 3), short_log.PROGRAM)


def write_segments(members: Cluster) -> None:
    """Write 3 MB, and wait until the running members need none of it for their own states."""

    def write() -> bool:
        create = "Set.sequence(0, 5).forEach(_ => Big.create({b: b}))"
        return query(members.leader(), create, b=BLOB).status == 200

    collection = 'Collection.byName("Big") ?? Collection.create({name: "Big"})'
    wait_until(lambda: query(members.leader(), collection).status == 200, "the collection exists")
    for _ in range(6):
        wait_until(write, "a write succeeds")
    commit = wait_until(lambda: members.leader().status().get("commit"), "a leader responds")

    def has_checkpoint(member: MemberProcess) -> bool:
        return bool(member.status()["checkpoint"]["index"] >= commit)

    wait_until(lambda: write() and all(map(has_checkpoint, members.alive)), "checkpoints are taken")


def restart(members: Cluster, member: MemberProcess) -> None:
    member.signal(signal.SIGTERM)
    assert 0 == member.exit_code()
    write_segments(members)
    member.start()
    members.wait_for_catch_up()


def count_snapshots(members: Cluster) -> int:
    """Count the received snapshots. A member may already have needed one to join."""
    return sum(member.log.read_text().count(" snapshot_received ") for member in members.members)


def test_rolling_restart_under_load_sends_no_snapshot() -> None:
    with cluster(3, programs=SHORT_LOGS) as members:
        members.wait_for_catch_up()
        before = count_snapshots(members)
        with load(members, clients_count=2) as running:
            for member in (*members.followers(), members.leader()):
                restart(members, member)
                running.wait_for_writes(10)

        assert before == count_snapshots(members)
        wait_until(
            lambda: all(member.admin("/log?from=1").status == 410 for member in members.members),
            "the logs are compacted",
        )


@pytest.mark.extended
def test_restarted_member_gets_a_snapshot_if_no_log_is_kept() -> None:
    """This is the negative control of the previous test."""
    with cluster(3, programs=SHORT_LOGS, arguments=("--log-retention-mib", "0")) as members:
        members.wait_for_catch_up()
        before = count_snapshots(members)
        restart(members, members.followers()[0])

        assert count_snapshots(members) > before


@contextlib.contextmanager
def outage(store: Path) -> Iterator[None]:
    """Make every operation fail on `store`, which is a symbolic link."""

    def link_to(target: Path) -> None:
        store.with_name("link").symlink_to(target)
        store.with_name("link").replace(store)

    folder = store.readlink()
    link_to(store)
    yield
    link_to(folder)


def wait_for_failure(archive: ArchiveProcess) -> None:
    wait_until(lambda: "symbolic links" in archive.status().get("problem", ""), "the store fails")


def test_outage_of_the_store_leaves_no_gap_in_the_archive(tmp_path: Path) -> None:
    """The first outage begins after the first backup and before the archiver has started."""
    store, folder = tmp_path / "store", tmp_path / "folder"
    folder.mkdir()
    store.symlink_to(folder)
    with cluster(1, programs=SHORT_LOGS) as members, contextlib.ExitStack() as stack:
        (member,) = members.members
        base = create_backup(members, store)
        with outage(store):
            archive = stack.enter_context(
                running_archiver(members, store, [member], "--flush-interval", "1")
            )
            wait_for_failure(archive)
            write_segments(members)
        archive.wait_for(member.status()["commit"])
        with outage(store):
            assert query(member, "Big.create({}).id").data
            wait_for_failure(archive)
            write_segments(members)
            archive.kill()  # so that only the checkpoint has its last report
            member.kill()
            member.start()
            write_segments(members)
        archive.start()
        archive.wait_for(member.status()["commit"])

        found = list_archive(store, members)
        assert ([], []) == (archive.status()["gaps"], found.holes())
        assert found.segments[0].first <= base + 1
        wait_until(lambda: member.admin("/log?from=1").status == 410, "the log is compacted")
