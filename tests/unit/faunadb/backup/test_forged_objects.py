"""Tests that with keys, no kind of object in a store counts unless it is authentic."""

import asyncio
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Any

import pytest

from faunadb.backup import archive_format, retention
from faunadb.backup.archive.archive_retention import trim
from faunadb.backup.archive.archiver import ArchiveStatus
from faunadb.backup.archive_format import (
    Incarnation,
    PromotionHint,
    Range,
    TargetUnreachable,
    gap_key,
    parse_incarnation,
    parse_listing,
    segments_covering,
)
from faunadb.backup.catalog import read_catalog
from faunadb.backup.encrypted_store import EncryptedStore
from faunadb.backup.manifest import EXPIRED, KEEP, MANIFEST, Retention
from faunadb.backup.monitor.checker import StoreChecker
from faunadb.backup.restore_point import RestoreQuery, select
from faunadb.backup.role_records import recorded_role
from faunadb.backup.stores.encryption import Refused
from faunadb.backup.stores.object_store import DAMAGED, REFUSED, FolderObjectStore
from faunadb.model.times import format_micros
from support.backup import CLUSTER_ID
from support.backup.forgeries import FORGERIES, key_folder
from support.backup.history import History, minute
from support.recoverability.fakes import MemoryObjectStore

LATER_S = minute(10) / 1e6


class Store:
    """An encrypted store with two backups that retention keeps, an archive and a read point."""

    def __init__(self, keys: Path) -> None:
        self.keys, self.raw, self.events = keys, MemoryObjectStore(), list[dict[str, Any]]()
        self.history = history = History(self.open())
        self.part = history.write(1).backup("b1", 1.5, retention=Retention("daily", 1, 2))
        history.write(2).backup("b2", 2.5, retention=Retention("daily", 2, 2))
        history.write(3, 4).archive(1, 3)
        self.segment = history.archive(4, 5)
        self.point = history.read_point(5, 9)
        self.folder = self.point.rpartition("/")[0]

    def open(self) -> EncryptedStore:
        return EncryptedStore(self.raw, self.keys, log=lambda _, **e: self.events.append(e))

    def forge(self, key: str, data: bytes, forgery: str) -> None:
        self.raw.data[key] = FORGERIES[forgery](self.keys, key, data)

    def additions(self) -> dict[str, tuple[str, bytes]]:
        """Return the key and contents of each kind of object that would mislead if it counted."""
        other = MemoryObjectStore()
        later = History(other, incarnation=9).write(1, 20)
        newer = History(other, log=[*self.history.log]).write(5, 6)
        newer.backup("b3", 7, retention=Retention("daily", 3, 1))
        keys = {
            "incarnation by read point": later.read_point(3, 30),
            "incarnation by segment": later.archive(1, 3),
            "segment after a gap": newer.archive(7, 7),
            "overlapping segment": newer.archive(2, 4),
            "manifest with a policy": f"{CLUSTER_ID}/b3/{MANIFEST}",
            "damaged segment": self.segment + DAMAGED,
            "damaged part": self.part + DAMAGED,
            "damaged manifest": f"{CLUSTER_ID}/b2/{MANIFEST}{DAMAGED}",
            "gap": gap_key(self.folder, Range(6, 9)),
            "promotion": PromotionHint(5, minute(4)).key(self.folder),
            "expired": f"{CLUSTER_ID}/b2/{EXPIRED}",
            "keep": f"{CLUSTER_ID}/b2/{KEEP}",
            "marker of a later version": f"{CLUSTER_ID}/log/marker",
            "name of a refused object": self.segment + REFUSED,
        }
        return {k: (key, other.data.get(key, format_micros(0).encode())) for k, key in keys.items()}


@pytest.fixture
def store(tmp_path: Path) -> Store:
    return Store(key_folder(tmp_path))


@pytest.mark.slow
@pytest.mark.parametrize("forgery", FORGERIES)
def test_added_object_is_reported_and_changes_no_conclusion(store: Store, forgery: str) -> None:
    def conclusions() -> object:
        timelines = read_catalog(store.open()).timelines
        return [(each.incarnation, each.last_ts, each.backups) for each in timelines]

    expected, before = conclusions(), dict(store.raw.data)
    for kind, (key, data) in store.additions().items():
        store.raw.data, store.events = dict(before), []
        store.forge(key, data, forgery)
        status = ArchiveStatus(cluster_id=CLUSTER_ID, incarnation=1, archived_index=5)
        checker = StoreChecker(store.open(), lambda status=status: status, archives=True)  # type: ignore[misc]
        asyncio.run(checker.check())
        point = select(read_catalog(store.open()), RestoreQuery(accept_data_loss=True))

        assert expected == conclusions(), kind
        assert {key} == {event["key"] for event in store.events}, kind
        assert (1, False) == (checker.recovery().refused_objects, checker.recovery().needs_backup)
        assert (5, True) == (point.target.index, key in point.warnings[-1]), kind
        assert ([], []) == retention.expire(store.open(), CLUSTER_ID, (), LATER_S), kind
        with suppress(Refused):  # an unreadable manifest stops it
            trim(store.open(), CLUSTER_ID)
        assert before.items() <= store.raw.data.items(), kind


@pytest.mark.parametrize("forgery", FORGERIES)
def test_object_that_may_hide_later_writes_needs_consent(store: Store, forgery: str) -> None:
    before = dict(store.raw.data)
    point = store.point, bytes(store.open().get(store.point, 10**4))
    for key, data in (point, store.additions()["incarnation by segment"]):
        store.raw.data = dict(before)
        store.forge(key, data, forgery)

        with pytest.raises(TargetUnreachable, match=f"{key} failed authentication"):
            select(read_catalog(store.open()), RestoreQuery())


@pytest.mark.parametrize("forgery", FORGERIES)
def test_refused_markers_never_hasten_a_deletion(store: Store, forgery: str) -> None:
    store.history.write(5).backup("b3", 6, retention=Retention("daily", 3, 2))
    store.forge(f"{CLUSTER_ID}/b1/{KEEP}", b"\n", forgery)
    assert ([], []) == retention.expire(store.open(), CLUSTER_ID, (), LATER_S)

    retention.set_kept(store.open(), CLUSTER_ID, "b1", kept=False)
    store.forge(f"{CLUSTER_ID}/b1/{EXPIRED}", format_micros(0).encode(), forgery)
    store.forge(f"{CLUSTER_ID}/in-progress/{EXPIRED}", format_micros(0).encode(), forgery)

    assert (["b1"], []) == retention.expire(store.open(), CLUSTER_ID, (), LATER_S)


@pytest.mark.parametrize("forgery", FORGERIES)
def test_forged_role_neither_promotes_nor_outlasts_later_changes(
    store: Store, forgery: str
) -> None:
    data = b'{"id":"forged","is_primary":true,"changed_us":%d}' % 10**17
    store.forge(f"{CLUSTER_ID}/log/role-{10**17:020d}.json", data, forgery)

    role = recorded_role(store.open(), [CLUSTER_ID])

    assert not role.is_primary
    assert role.changed_us < 10**16


def test_refused_segment_is_not_decompressed(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    store.forge(store.segment, bytes(store.open().get(store.segment, 10**6)), "plaintext")
    monkeypatch.delattr(archive_format, "_decompress")

    with pytest.raises(Refused):
        store.open().get(store.segment, 10**6)


def test_oversized_record_is_refused_and_can_be_deleted(tmp_path: Path) -> None:
    raw, key = FolderObjectStore(tmp_path / "store"), f"{CLUSTER_ID}/b1/{EXPIRED}"
    objects = EncryptedStore(raw, key_folder(tmp_path))
    raw.put(key, bytes(2**20))

    assert [key + REFUSED] == [each.key for each in objects.list("")]
    objects.delete(key + REFUSED)
    assert [] == list(raw.list(""))


@pytest.mark.sampled(10)
@pytest.mark.parametrize("seed", range(40))
def test_forged_segments_neither_extend_nor_divert_an_archive(store: Store, seed: int) -> None:
    random, objects, folder = Random(seed), store.open(), store.folder
    for each in parse_listing(store.raw.data).segments:
        objects.delete(each.key)
    for index in range(1, 21):
        objects.put(f"{folder}/{index:020d}-{index:020d}-{'a' * 64}.zst", b"")
    authentic = parse_listing(store.raw.data).segments
    ranges = [(index, index) for index in range(21, 21 + random.randrange(40))]
    ranges += [(random.randrange(70), random.randrange(70)) for _ in range(random.randrange(6))]
    for first, last in ranges:
        store.raw.put(f"{folder}/{first:020d}-{last:020d}-{random.choice('0f') * 64}.zst", b"")

    listing = parse_listing(each.key for each in objects.list(folder))

    assert 20 == listing.last
    assert list(authentic) == segments_covering(listing, 0, 20)


def test_only_known_names_show_an_incarnation() -> None:
    folder = f"{CLUSTER_ID}/log/{9:010d}-{'0' * 32}"

    assert Incarnation(9, "0" * 32) == parse_incarnation(f"{folder}/read-point.json", CLUSTER_ID)
    for name in (MANIFEST, ".x.tmp", "data-00001-00000000.zst", f"read-point.json{REFUSED}"):
        assert parse_incarnation(f"{folder}/{name}", CLUSTER_ID) is None
