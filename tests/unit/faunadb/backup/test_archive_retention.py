"""Tests that archive retention deletes only the segments that no restore can use."""

import time
from pathlib import Path

import msgspec
import pytest

from faunadb.backup.archive.archive_retention import trim
from faunadb.backup.archive_format import (
    Gap,
    Incarnation,
    PromotionHint,
    archive_folder,
    encode_gap,
    gap_key,
    parse_listing,
)
from faunadb.backup.manifest import encode_manifest
from faunadb.backup.stores.object_store import FolderObjectStore
from faunadb.errors import Corrupt
from support.backup import CLUSTER_ID, SALT, apply_log, make_log, make_manifest
from support.store import MemoryKeyValue

MANIFEST = make_manifest(apply_log(MemoryKeyValue(), make_log(20)))
FOLDER = archive_folder(CLUSTER_ID, Incarnation(1, SALT))
RANGES = [(1, 5), (6, 9), (10, 14), (13, 16)]


@pytest.fixture(name="store")
def _store(tmp_path: Path) -> FolderObjectStore:
    store = FolderObjectStore(tmp_path)
    for first, last in RANGES:
        store.put(f"{FOLDER}/{first:020d}-{last:020d}-{'0' * 64}.zst", b"x")
    gap = Gap(1, 1)
    store.put(gap_key(FOLDER, gap), encode_gap(gap))
    return store


def put_backup(store: FolderObjectStore, index: int, *, incarnation: int = 1) -> None:
    manifest = msgspec.structs.replace(
        MANIFEST, backup_id=f"b{index}", index=index, incarnation=incarnation
    )
    store.put(f"{CLUSTER_ID}/b{index}/manifest.json", encode_manifest(manifest))


def remaining_ranges(store: FolderObjectStore) -> list[tuple[int, int]]:
    listing = parse_listing(stored.key for stored in store.list(FOLDER))
    assert [] == listing.holes()
    return [(segment.first, segment.last) for segment in listing.segments]


@pytest.mark.parametrize(
    ("backups", "first_kept"),
    [([], 0), ([4], 0), ([5, 20], 1), ([9], 2), ([12, 13], 2), ([15], 3), ([30], 3)],
)
def test_segments_before_the_oldest_backup_are_deleted(
    store: FolderObjectStore, backups: list[int], first_kept: int
) -> None:
    """All later entries are kept, and so is the newest segment."""
    for index in backups:
        put_backup(store, index)
    removed = trim(store, CLUSTER_ID)

    assert RANGES[first_kept:] == remaining_ranges(store)
    assert first_kept + bool(backups) == removed
    assert 0 == trim(store, CLUSTER_ID)


@pytest.mark.parametrize(("own_backups", "first_kept"), [([], 3), ([4], 0), ([9], 2)])
def test_abandoned_incarnation_keeps_only_what_its_own_backups_need(
    store: FolderObjectStore, own_backups: list[int], first_kept: int
) -> None:
    """It can never get another backup. Its newest segment holds its highest timestamp."""
    put_backup(store, 14, incarnation=2)
    for index in own_backups:
        put_backup(store, index)
    trim(store, CLUSTER_ID)

    assert RANGES[first_kept:] == remaining_ranges(store)


@pytest.mark.parametrize(("age_hours", "first_kept"), [(23, 1), (25, 3)])
def test_segments_from_a_promotion_on_are_kept_for_a_day(
    store: FolderObjectStore, age_hours: int, first_kept: int
) -> None:
    hint = PromotionHint(9, int(time.time() - age_hours * 3600) * 1_000_000)
    store.put(hint.key(FOLDER), b"")
    put_backup(store, 30)

    trim(store, CLUSTER_ID)

    assert RANGES[first_kept:] == remaining_ranges(store)


def test_backup_of_another_incarnation_is_ignored(store: FolderObjectStore) -> None:
    """Its history may differ from the archived one, whose first backup may be in progress."""
    put_backup(store, 14, incarnation=0)

    assert 0 == trim(store, CLUSTER_ID)
    assert RANGES == remaining_ranges(store)


def test_nothing_is_deleted_if_a_manifest_is_corrupt(store: FolderObjectStore) -> None:
    """The corrupt manifest could belong to the oldest backup."""
    put_backup(store, 14)
    store.put(f"{CLUSTER_ID}/b1/manifest.json", b"{}")

    with pytest.raises(Corrupt):
        trim(store, CLUSTER_ID)
    assert RANGES == remaining_ranges(store)
