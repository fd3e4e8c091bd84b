"""Tests that the archiver's check of its store notices damage, and its repair by a backup."""

import asyncio
import time
from contextlib import closing
from itertools import count
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec.structs import astuple

from fauna_operator.controllers.archive.model import CHECK_AGE_S_MAX
from faunadb.backup.archive.archive_retention import trim
from faunadb.backup.archive.archiver import ArchiveStatus
from faunadb.backup.catalog import read_catalog
from faunadb.backup.encrypted_store import EncryptedStore
from faunadb.backup.monitor.checker import StoreChecker
from faunadb.backup.monitor.recovery import Recovery
from faunadb.backup.stores.object_store import FolderObjectStore, StoreFailed, record_damage
from faunadb.backup.verify import discard
from faunadb.backup.work import Work
from support.backup import CLUSTER_ID
from support.backup.history import History, minute
from support.recoverability.fakes import VirtualLoop


class Archive:
    """A store with one backup and three segments, and its checker."""

    def __init__(self, root: Path, key_dir: Path | None = None) -> None:
        self.objects = EncryptedStore(FolderObjectStore(root), key_dir)
        self.history = history = History(self.objects)
        self.keys = {"part": history.write(1).backup("b1", 1.5)}
        self.keys["manifest"] = f"{CLUSTER_ID}/b1/manifest.json"
        history.write(2, 3, 4).archive(1, 3)
        self.keys |= {"middle": history.archive(4, 4), "last": history.archive(5, 5)}
        self.status = ArchiveStatus(cluster_id=CLUSTER_ID, incarnation=1, archived_index=5)
        self.checker = StoreChecker(self.objects, lambda: self.status, archives=True)

    def check(self) -> Recovery:
        asyncio.run(self.checker.check())
        return self.checker.recovery()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("name", "damage"),
    [
        (name, damage)
        for name in ("part", "manifest", "middle", "last")
        for damage in ("removed", "truncated", "flipped", "recorded")
        if (name, damage) != ("part", "flipped")  # only a verification reads the parts
    ],
)
def test_damage_needs_a_backup_until_one_is_taken(tmp_path: Path, name: str, damage: str) -> None:
    archive = Archive(tmp_path)
    assert ((minute(1), minute(4)),) == archive.check().windows
    path = tmp_path / archive.keys[name]
    data = path.read_bytes()
    if damage == "removed":
        path.unlink()
    elif damage == "recorded":
        record_damage(archive.objects, archive.keys[name], "a test")
    else:
        path.write_bytes(data[:-1] + (bytes([data[-1] ^ 1]) if damage == "flipped" else b""))
    found = archive.check()

    if name in ("middle", "last"):
        assert ("ArchiveGap" if damage == "removed" else "ArchiveDamaged") == found.reason
    else:
        is_absent = (name, damage) == ("manifest", "removed")
        assert ("NoBackup" if is_absent else "BackupDamaged") == found.reason
    assert found.needs_backup
    assert read_catalog(archive.objects).timelines[0].windows() == [*found.windows]
    archive.history.backup("b2", 4.5)
    assert ("", False) == (archive.check().reason, archive.check().needs_backup)


def test_damage_stays_known_in_a_read_only_store(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    archive = Archive(tmp_path)
    (tmp_path / archive.keys["middle"]).write_bytes(b"damaged")
    monkeypatch.setattr("faunadb.backup.monitor.checker.REPEATED_READS_MAX", (1, 1))

    with monkeypatch.context() as read_only:
        read_only.setattr(FolderObjectStore, "put", Mock(side_effect=StoreFailed("read-only")))
        assert {((minute(1), minute(2)),)} == {archive.check().windows for _ in range(4)}

    assert {"ArchiveDamaged"} == {archive.check().reason for _ in range(3)}
    assert (tmp_path / f"{archive.keys['middle']}.damaged").exists()


def test_last_time_and_lag_follow_the_archiver_between_checks(tmp_path: Path) -> None:
    archive = Archive(tmp_path)
    archive.check()
    archive.status.archived_ts, archive.status.lag_s = minute(5), 61.0

    assert ((minute(1), minute(5)),) == archive.checker.recovery().windows
    assert "ArchiveLagging" == archive.checker.recovery().reason


def test_outage_keeps_the_times_that_were_archived_after_the_last_check(tmp_path: Path) -> None:
    (tmp_path / "current").write_text("11" * 32)
    archive = Archive(tmp_path / "store", tmp_path)
    archive.check()
    archive.status.archived_ts = minute(5)
    (tmp_path / "current").unlink()

    for found in (archive.check(), archive.check()):
        assert ("StoreUnavailable", ((minute(1), minute(5)),)) == (found.reason, found.windows)


def test_new_incarnation_and_emptied_store_need_a_backup(tmp_path: Path) -> None:
    archive = Archive(tmp_path)
    archive.status.incarnation = 2
    assert "NoBackup" == archive.check().reason
    archive.status.incarnation = 1
    for key, _ in [*archive.objects.list("")]:
        archive.objects.delete(key)
    assert ("NoBackup", ()) == (archive.check().reason, archive.check().windows)


def test_wrong_or_missing_key_is_reported_but_not_recorded(tmp_path: Path) -> None:
    key = tmp_path / "current"
    key.write_text("11" * 32)
    archive = Archive(tmp_path / "store", tmp_path)
    key.write_text("22" * 32)
    assert "BackupDamaged" == archive.check().reason
    assert archive.check().needs_other_keys
    key.unlink()
    assert "StoreUnavailable" == archive.check().reason
    key.write_text("11" * 32)
    assert "" == archive.check().reason
    keyless = EncryptedStore(FolderObjectStore(tmp_path / "store"), None)
    archive.checker = StoreChecker(keyless, lambda: archive.status, archives=False)
    assert ("BackupDamaged", ()) == (archive.check().reason, archive.check().windows)
    assert archive.check().needs_other_keys


@pytest.mark.parametrize("name", ["part", "manifest"])
def test_without_archiving_a_damaged_newest_backup_is_reported(tmp_path: Path, name: str) -> None:
    archive = Archive(tmp_path)
    archive.checker = StoreChecker(archive.objects, lambda: archive.status, archives=False)
    keys = {"part": archive.history.backup("b2", 5), "manifest": f"{CLUSTER_ID}/b2/manifest.json"}
    assert "" == archive.check().reason
    (tmp_path / keys[name]).write_bytes(b"x")

    for _ in range(2):
        assert ("BackupDamaged", True) == (archive.check().reason, archive.check().needs_backup)
    archive.history.backup("b3", 6)
    assert "" == archive.check().reason


@pytest.mark.parametrize("archives", [True, False])
def test_time_of_creation_is_no_window_if_the_next_segment_is_damaged(
    tmp_path: Path, archives: bool
) -> None:
    history = History(objects := FolderObjectStore(tmp_path))
    history.backup("b1", 0.5)
    record_damage(objects, history.write(1).archive(2, 2), "a test")
    status = ArchiveStatus(cluster_id=CLUSTER_ID, incarnation=1, archived_index=2)
    checker = StoreChecker(objects, lambda: status, archives=archives)

    asyncio.run(checker.check())

    found = checker.recovery()
    assert ((), "ArchiveDamaged", True) == (found.windows, found.reason, found.needs_backup)


def test_segment_that_fails_authentication_is_recorded_for_restores(tmp_path: Path) -> None:
    (tmp_path / "current").write_text("11" * 32)
    archive = Archive(tmp_path / "store", tmp_path)
    path = tmp_path / "store" / archive.keys["middle"]
    path.write_bytes(path.read_bytes()[:-1])
    found = archive.check()

    assert "ArchiveDamaged" == found.reason
    assert [*found.windows] == read_catalog(archive.objects).timelines[0].windows()


def test_archiver_is_not_current_until_it_has_caught_up(tmp_path: Path) -> None:
    archive = Archive(tmp_path)
    archive.status.is_catching_up = True
    assert ("NotChecked", False) == (archive.check().reason, archive.check().needs_backup)


def test_slow_check_is_repeated_before_the_operator_distrusts_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The listing of a large archive takes minutes."""
    checker, loop, began_s = Archive(tmp_path).checker, VirtualLoop(), list[float]()
    monkeypatch.setattr(time, "monotonic", loop.time)
    check = checker.check

    async def slow_check() -> None:
        began_s.append(loop.time())
        await asyncio.sleep(200)
        await check()

    monkeypatch.setattr(checker, "check", slow_check)
    with closing(loop), pytest.raises(TimeoutError):
        loop.run_until_complete(asyncio.wait_for(checker.run(), 2500))

    assert began_s[1] + 200 - began_s[0] < CHECK_AGE_S_MAX


def log_work(archive: Archive) -> Work:
    latest = archive.checker.recovery().latest
    assert latest is not None
    return latest.log


def test_report_has_the_log_after_the_backup_that_a_restore_would_select(tmp_path: Path) -> None:
    archive = Archive(tmp_path)
    archive.history.backup("unverified", 4.5, verified="none")
    archive.check()
    assert (3, 3) == (log_work(archive).segments, log_work(archive).entries)

    checked = log_work(archive)
    archive.status.archived_work = Work(1, 2, 3, 4)
    assert checked.plus(Work(1, 2, 3, 4)) == log_work(archive)

    archive.history.backup("b2", 4.6)
    archive.check()
    assert Work() == log_work(archive)

    archive.status.incarnation = 2
    assert archive.check().latest is None


def test_segments_that_are_not_read_yet_count_like_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    archive = Archive(tmp_path)
    archive.history.backup("b2", 4.5)
    for index in range(6, 16):
        archive.history.write(index).archive(index, index)
    archive.status.archived_index = 15
    monkeypatch.setattr("faunadb.backup.monitor.checker.FIRST_READS_MAX", (2, 10**6))

    archive.check()

    assert (10, 10, 10) == astuple(log_work(archive))[:3]


@pytest.mark.parametrize("has_gap", [False, True])
@pytest.mark.parametrize("verified", ["none", "checksum"])
def test_only_needed_backups_extend_the_recoverable_times(
    tmp_path: Path, verified: str, *, has_gap: bool
) -> None:
    archive = Archive(tmp_path)
    history = archive.history
    history.backup("b2", 4.5, verified=verified)
    history.write(5).backup("b3", 5.5)
    history.write(6).archive(6, 7)
    history.write(7).backup("b4", 7.5)
    if has_gap:
        (tmp_path / archive.keys["middle"]).unlink()
    before = archive.check()
    assert has_gap or "b3" not in before.needed_backups

    assert ["b1", "b2", "b3", "b4"] == sorted(before.needed_backups + before.replaceable_backups)
    for backup_id in before.replaceable_backups:
        discard(archive.objects, CLUSTER_ID, backup_id)
    trim(archive.objects, CLUSTER_ID)

    assert before.windows == archive.check().windows


@pytest.mark.parametrize("stale_listing", [0, 1])
def test_backup_that_one_listing_omits_keeps_its_segments(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stale_listing: int
) -> None:
    archive = Archive(tmp_path)
    archive.history.write(5).archive(6, 6)
    archive.history.backup("b2", 5.5)
    before = archive.check().windows
    listing, numbers = archive.objects.list, count()

    def list_objects(*arguments: Any) -> list[Any]:
        is_stale = next(numbers) == stale_listing
        return [each for each in listing(*arguments) if not is_stale or "/b1/" not in each.key]

    monkeypatch.setattr(archive.objects, "list", list_objects)
    trim(archive.objects, CLUSTER_ID)

    assert before == archive.check().windows
