"""Tests of the archiver's read point in the catalog, in restores and in the search for clusters."""

import time
from pathlib import Path

import pytest

from faunadb.backup.archive_format import (
    ReadPointRecord,
    Segment,
    TargetUnreachable,
    decode_read_point,
    encode_read_point,
)
from faunadb.backup.catalog import catalog_of, read_catalog
from faunadb.backup.encrypted_store import EncryptedStore
from faunadb.backup.replay import Target, make_plan
from faunadb.backup.restore_point import RestoreQuery, select
from faunadb.backup.stores.object_store import FolderObjectStore
from faunadb.cli.backup.namesakes import find_active, find_namesakes
from faunadb.cli.backup.prune import PruneRefused, prune
from support.backup import CLUSTER_ID
from support.backup.history import History, minute


def idle_history(root: Path, key_dir: Path | None = None) -> History:
    """Return a backup at minute 1, a write at minute 2, and a read point at minute 9."""
    history = History(EncryptedStore(FolderObjectStore(root), key_dir))
    history.write(1).backup("b1", 1.5)
    history.write(2).archive(1, 3)
    history.read_point(3, 9)
    return history


def test_times_up_to_the_read_point_are_restored(tmp_path: Path) -> None:
    objects = idle_history(tmp_path).objects
    point = select(read_catalog(objects), RestoreQuery(target=Target(ts_us=minute(9))))
    plan = make_plan(objects, point.manifest, Target(ts_us=minute(9)))

    assert Target(index=3) == point.target
    assert (3, minute(9)) == (plan.path[-1].last, plan.min_timestamp_us)
    with pytest.raises(TargetUnreachable):
        make_plan(objects, point.manifest, Target(ts_us=minute(9) + 1))


def test_missing_end_shortens_the_window_and_needs_consent(tmp_path: Path) -> None:
    history = idle_history(tmp_path)
    history.write(10).read_point(4, 11)
    catalog = read_catalog(history.objects)

    assert [(minute(1), minute(2))] == catalog.timelines[0].windows()
    with pytest.raises(TargetUnreachable, match="entries 4 to 4 are missing at the end"):
        select(catalog, RestoreQuery())
    point = select(catalog, RestoreQuery(accept_data_loss=True))
    with pytest.raises(TargetUnreachable):
        make_plan(history.objects, point.manifest, Target(ts_us=minute(3)))


def test_record_that_is_newer_than_the_listing_is_no_gap(tmp_path: Path) -> None:
    history = idle_history(tmp_path)
    listed = [*history.objects.list("")]
    history.write(10).archive(4, 4)
    history.read_point(4, 11)

    assert [(minute(1), minute(11))] == catalog_of(history.objects, listed).timelines[0].windows()


def test_next_incarnation_begins_with_its_backup_after_the_read_point(tmp_path: Path) -> None:
    history = idle_history(tmp_path)
    history.restored_to(2).backup("b2", 10)
    history.restored_to(2).read_point(2, 12)
    windows = [each.windows() for each in read_catalog(history.objects).timelines]

    assert [[(minute(1), minute(9))], [(minute(10), minute(12))]] == windows


def test_record_is_authenticated_with_keys_and_listed_without(tmp_path: Path) -> None:
    (tmp_path / "current").write_text("11" * 32)
    history = idle_history(tmp_path / "store", tmp_path)
    keyless = EncryptedStore(FolderObjectStore(tmp_path / "store"), None)
    for objects in (history.objects, keyless):
        assert [(minute(1), minute(9))] == read_catalog(objects).timelines[0].windows()

    History(keyless).read_point(3, 20)
    assert [(minute(1), minute(2))] == read_catalog(history.objects).timelines[0].windows()


def test_archive_without_a_backup_has_a_name(tmp_path: Path) -> None:
    objects = idle_history(tmp_path).objects
    History(objects, cluster_id="00" * 16).read_point(0, 30)

    assert () == find_namesakes(objects, "shop/other").timelines
    with pytest.raises(TargetUnreachable, match="is the newest but has no usable backup"):
        select(read_catalog(objects), RestoreQuery("shop/orders", accept_data_loss=True))


def test_idle_cluster_counts_as_active(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    history = idle_history(tmp_path)
    namesakes = find_namesakes(history.objects, "shop/orders")
    assert find_active(history.objects, namesakes, 0) is None
    monkeypatch.setattr(time, "sleep", lambda _: history.read_point(3, 10))

    assert find_active(history.objects, namesakes, 0) is not None
    with pytest.raises(PruneRefused):
        prune(history.objects, CLUSTER_ID, active_after_us=minute(9), dry_run=True)


def test_no_flipped_bit_changes_what_a_read_point_claims() -> None:
    record = ReadPointRecord(7, minute(9), "shop/orders", ((3, minute(2)),))
    data = encode_read_point(record)

    assert record == decode_read_point(data)
    for bit in range(8 * len(data)):
        damaged = bytearray(data)
        damaged[bit // 8] ^= 1 << bit % 8
        assert ReadPointRecord() == decode_read_point(bytes(damaged))


def test_window_of_an_empty_database_begins_with_its_backup(tmp_path: Path) -> None:
    history = History(FolderObjectStore(tmp_path))
    history.backup("b1", 1)
    history.write(2).archive(1, 2)

    assert [(minute(1), minute(2))] == read_catalog(history.objects).timelines[0].windows()


def test_only_segments_within_the_idle_entries_are_skipped() -> None:
    record = ReadPointRecord(7, minute(9), idle_from=4)
    ranges = (3, 4), (4, 7), (7, 8)

    assert [False, True, False] == [record.is_idle(Segment(*each, "", "")) for each in ranges]
    assert not ReadPointRecord(7, minute(9)).is_idle(Segment(4, 7, "", ""))
