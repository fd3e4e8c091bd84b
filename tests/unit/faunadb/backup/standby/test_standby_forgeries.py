"""Tests that no forged object in an encrypted store misleads an archiver or a standby."""

from collections.abc import Callable
from pathlib import Path

import pytest

from faunadb.backup.archive_format import (
    READ_POINT,
    Incarnation,
    PromotionHint,
    Range,
    archive_folder,
    gap_key,
    parse_listing,
)
from faunadb.backup.encrypted_store import EncryptedStore
from faunadb.backup.stores.object_store import DAMAGED, record_damage
from support.backup.forgeries import FORGERIES, key_folder
from support.node.sites import INCARNATION, Sites


class Pair:
    """A source with an encrypted archive, and a standby that has yet to replay two writes."""

    def __init__(self, sites: Sites, keys: Path) -> None:
        self.keys, self.source = keys, sites.add()
        self.data, self.folder = self.source.store.data, self.source.folder
        self.write('Collection.create({name: "A"})')
        self.standby = sites.add(follows=self.source)
        self.standby.follow(self.store())
        self.standby.replay()
        self.next, self.last = self.write("A.create({})"), self.write("A.create({})")
        self.end = parse_listing(self.data).last

    def store(self) -> EncryptedStore:
        return EncryptedStore(self.source.store, self.keys)

    def write(self, text: str) -> str:
        """Archive a write, and return the key of its segment."""
        self.source.leader.data(text)
        index = len(self.source.log)
        self.source.archive(self.store())
        return next(each.key for each in parse_listing(self.data).segments if each.last >= index)

    def segment(self, first: int, last: int) -> str:
        return f"{self.folder}/{first:020d}-{last:020d}-{'0' * 64}.zst"

    def forge(self, key: str, forgery: str = "empty") -> None:
        model = key if key in self.data else f"{self.folder}/{READ_POINT}"
        self.data[key] = FORGERIES[forgery](self.keys, key, bytes(self.store().get(model, 10**6)))
        self.standby.follow(self.store())


def other_archive(pair: Pair, number: int, name: str = READ_POINT) -> str:
    return f"{archive_folder(pair.source.cluster_id, Incarnation(number, '00' * 16))}/{name}"


# The key of each kind of object, the state that it causes, and whether a failover needs force.
OBJECTS: dict[str, tuple[Callable[[Pair], str], str, bool]] = {
    "read point": (lambda p: f"{p.folder}/{READ_POINT}", "key_refused", True),
    "next segment": (lambda p: p.next, "key_refused", True),
    "last segment": (lambda p: p.last, "key_refused", True),
    "further segment": (lambda p: p.segment(p.end + 1, p.end + 1), "key_refused", True),
    "segment after a gap": (lambda p: p.segment(p.end + 9, p.end + 9), "key_refused", True),
    # Later passes list only the names from the last replayed segment on.
    "segment over all": (lambda p: p.segment(1, 10**9), "key_refused", False),
    "overlapping segment": (lambda p: p.segment(1, p.end), "replaying", False),
    "damage": (lambda p: p.next + DAMAGED, "replaying", False),
    "gap": (lambda p: gap_key(p.folder, Range(p.end + 1, p.end + 9)), "replaying", False),
    "promotion": (lambda p: PromotionHint(p.end, 2**60).key(p.folder), "replaying", False),
    "later incarnation": (lambda p: other_archive(p, 9), "replaying", True),
    "second writer": (lambda p: other_archive(p, 1), "replaying", True),
    "unknown name": (lambda p: other_archive(p, 9, "x"), "replaying", False),
}


@pytest.fixture
def pair(sites: Sites, tmp_path: Path) -> Pair:
    return Pair(sites, key_folder(tmp_path))


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "forgery",
    [pytest.param(f, marks=() if f == "modified" else pytest.mark.extended) for f in FORGERIES],
)
@pytest.mark.parametrize("kind", OBJECTS)
def test_forgery_is_reported_and_never_advises_a_reseed(
    pair: Pair, kind: str, forgery: str
) -> None:
    key_of, state, needs_force = OBJECTS[kind]
    pair.forge(key := key_of(pair), forgery)

    report = pair.standby.replay()

    assert state == report.state
    assert key in report.message
    assert "seed" not in report.message
    if key not in (pair.next, pair.last):
        assert 1 == report.refused_objects
        assert pair.source.record.state_hash == pair.standby.record.state_hash
    assert needs_force == bool(pair.standby.promote(accept_data_loss=True))


def test_authentic_record_of_a_refused_segment_advises_no_reseed(pair: Pair) -> None:
    pair.forge(pair.next)
    record_damage(pair.store(), pair.next, "it failed authentication")

    assert "key_refused" == pair.standby.replay().state


def test_archive_that_was_copied_to_another_folder_is_no_other_cluster(pair: Pair) -> None:
    pair.data |= {f"copy-0123abcd/{key}": block for key, block in pair.data.items()}
    pair.standby.follow(pair.store())

    assert "replaying" == pair.standby.replay().state


def test_archiver_ignores_forged_names(pair: Pair) -> None:
    forged = [key_of(pair) for kind, (key_of, _, _) in OBJECTS.items() if kind != "read point"]
    forged = [key for key in forged if key not in pair.data]
    pair.data |= dict.fromkeys((key for key in forged if INCARNATION.salt in key), b"")

    pair.source.leader.data("A.create({})")
    pair.source.archive(pair.store())

    for key in forged:
        pair.data.pop(key, None)
    assert "replaying" == pair.standby.replay().state
    assert pair.source.record.state_hash == pair.standby.record.state_hash
