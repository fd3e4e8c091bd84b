"""The archive loses what leads nowhere, and nothing else."""

from pathlib import Path

import msgspec
import pytest

from faunadb.backup.archive_format import Gap, Incarnation, encode_gap, folder_of_log, gap_key, held
from faunadb.backup.archive_retention import trim
from faunadb.backup.manifest import encode_manifest
from faunadb.backup.object_store import FolderObjects
from faunadb.errors import Corrupt
from support.backup import CLUSTER_ID, SALT, apply_log, log_of, manifest_of
from support.store import MemoryKeyValue

MANIFEST = manifest_of(apply_log(MemoryKeyValue(), log_of(20)))
FOLDER = folder_of_log(CLUSTER_ID, Incarnation(1, SALT))
RANGES = [(1, 5), (6, 9), (10, 14), (13, 16)]


@pytest.fixture(name="store")
def _store(tmp_path: Path) -> FolderObjects:
    store = FolderObjects(tmp_path)
    for first, last in RANGES:
        store.put(f"{FOLDER}/{first:020d}-{last:020d}-{'0' * 64}.zst", b"x")
    gap = Gap(1, 1)
    store.put(gap_key(FOLDER, gap), encode_gap(gap))
    return store


def backup(store: FolderObjects, index: int, *, incarnation: int = 1) -> None:
    manifest = msgspec.structs.replace(
        MANIFEST, backup_id=f"b{index}", index=index, incarnation=incarnation
    )
    store.put(f"{CLUSTER_ID}/b{index}/manifest.json", encode_manifest(manifest))


def left(store: FolderObjects) -> list[tuple[int, int]]:
    found = held(stored.key for stored in store.list(FOLDER))
    assert [] == found.holes()
    return [(segment.first, segment.last) for segment in found.segments]


@pytest.mark.parametrize(
    ("backups", "first_left"),
    [([], 0), ([4], 0), ([5, 20], 1), ([9], 2), ([12, 13], 2), ([15], 3), ([30], 3)],
)
def test_what_lies_before_the_oldest_backup_goes(
    store: FolderObjects, backups: list[int], first_left: int
) -> None:
    """Each entry behind it is still there, and so is the newest segment."""
    for index in backups:
        backup(store, index)
    removed = trim(store, CLUSTER_ID)

    assert RANGES[first_left:] == left(store)
    assert first_left + bool(backups) == removed
    assert 0 == trim(store, CLUSTER_ID)


def test_a_backup_of_another_incarnation_says_nothing(store: FolderObjects) -> None:
    """Its history may be another one."""
    backup(store, 14, incarnation=2)

    assert 0 == trim(store, CLUSTER_ID)
    assert RANGES == left(store)


def test_with_a_damaged_manifest_everything_stays(store: FolderObjects) -> None:
    """It may be the oldest."""
    backup(store, 14)
    store.put(f"{CLUSTER_ID}/b1/manifest.json", b"{}")

    with pytest.raises(Corrupt):
        trim(store, CLUSTER_ID)
    assert RANGES == left(store)
