"""A rolling upgrade to the next version under load, and restores of the data from before it."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from faunadb.backup.archive_format import decode_segment
from faunadb.errors import Malformed
from faunadb.model.codec import FEATURE_LEVEL, decode_payload
from faunadb.raft.entries import EntryKind
from faunadb_sim.linearizable import check
from support.next_version import NEXT_LEVEL, next_version_environment
from support.process.archive import (
    applied_state,
    check_restore_to_index,
    check_restore_to_time,
    create_backup,
    list_archive,
    running_archiver,
    write_mark,
)
from support.process.cluster import Cluster, MemberProcess, cluster, wait_until
from support.process.load import load

pytestmark = [pytest.mark.process, pytest.mark.extended]
CLIENTS_COUNT = 16
WRITES_PER_STEP = 300


def levels(members: Cluster, field: str = "cluster_feature_level") -> list[int]:
    return [member.status().get(field, 0) for member in members.members]


def stop(member: MemberProcess) -> tuple[int, str]:
    """Stop a member cleanly, and return its applied index and state hash."""
    member.signal(signal.SIGTERM)
    assert 0 == member.exit_code()
    return applied_state(member)


def upgrade(members: Cluster, member: MemberProcess, version: dict[str, str]) -> tuple[int, str]:
    """Restart a member with `version`, and return the state that the current version left."""
    state = stop(member)
    member.environment = version
    member.start()
    members.wait_for_catch_up()
    return state


def archived_new_entries(members: Cluster, store: Path) -> Iterator[int]:
    """Yield the indexes of the archived entries that the current version cannot decode."""
    for segment in list_archive(store, members).segments:
        for entry in decode_segment(segment, Path(segment.key).read_bytes()):
            if entry.kind is EntryKind.DATA:
                try:
                    decode_payload(entry.payload)
                except Malformed:
                    yield entry.index


def test_rolling_upgrade_under_load_and_restore_across_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each version leads the other. The current one makes the backup and starts the archive."""
    store, next_version = tmp_path / "store", next_version_environment(tmp_path / "next")
    with (
        cluster(3) as members,
        running_archiver(members, store, members.members) as archive,
    ):
        wait_until(archive.is_ready, "the archive is ready")
        assert [FEATURE_LEVEL] * 3 == levels(members, "feature_level")
        assert 200 == members.leader().query('Collection.create({name: "Mark"})').status
        with load(members, CLIENTS_COUNT) as running:
            running.wait_for_writes(WRITES_PER_STEP)
            create_backup(members, store)
            first = write_mark(members, "first")
            write_mark(members, "second")
            for member in members.members[:2]:
                upgrade(members, member, next_version)
                for leader in (members[3], member):
                    members.move_leadership(leader)
                    running.wait_for_writes(WRITES_PER_STEP)
            assert [FEATURE_LEVEL] * 3 == levels(members)
            archive.wait_for(members.leader().status()["commit"])
            monkeypatch.setenv("PYTHONPATH", next_version["PYTHONPATH"])  # also for the restores
            archive.kill()
            archive.start()
            old_state = upgrade(members, members[3], next_version)
            wait_until(lambda: levels(members) == [NEXT_LEVEL] * 3, "the level rises")
            running.wait_for_writes(2 * WRITES_PER_STEP)
            members.leader().kill()
            running.wait_for_writes(WRITES_PER_STEP)
        assert check(running.history) is None

        members.wait_for_catch_up()
        newest_ts = members.leader().status()["txn_ts"]
        new_state = stop(members.followers()[0])
        archive.wait_for(new_state[0])
        assert old_state[0] < min(archived_new_entries(members, store))
        for name, state in (("old", old_state), ("new", new_state)):
            (tmp_path / name).mkdir()
            check_restore_to_index(members, store, tmp_path / name, *state)
        check_restore_to_time(members, store, tmp_path, first, newest_ts)
