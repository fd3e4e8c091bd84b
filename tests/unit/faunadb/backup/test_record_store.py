"""The fencing record as an object: its authentication, and the probe of its store."""

import shutil
from itertools import product
from pathlib import Path

import msgspec
import pytest

from faunadb.backup.stores.encryption import read_header
from faunadb.backup.stores.object_store import (
    ConditionUnsupported,
    ObjectMissing,
    ObjectVersion,
    PreconditionFailed,
    StoreFailed,
)
from faunadb.backup.stores.record_store import RecordObjects, open_record_store
from faunadb.model.fencing import Holder, Record
from faunadb.ports import RecordRead

RECORD = Record(id="r", epoch=7, state="Held", holder=Holder("east", "c", 1, "s"))


class Store:
    """A store in memory, with one fault or none."""

    warning = ""

    def __init__(self, fault: str = "") -> None:
        self.fault, self.objects = fault, dict[str, list[bytes]]()

    def get_versioned(self, key: str, bytes_max: int) -> tuple[memoryview, ObjectVersion]:
        if key not in self.objects or self.fault == "reads lag behind a creation":
            raise ObjectMissing(key)
        versions = self.objects[key][:1] if self.fault == "reads are cached" else self.objects[key]
        e_tag = "" if self.fault == "has no versions" else str(len(versions))
        return memoryview(versions[-1]), ObjectVersion(e_tag, "")

    def put_if(self, key: str, data: bytes | bytearray, expected: ObjectVersion | None) -> None:
        if self.fault in ("is down", "rejects conditions"):
            raise StoreFailed(key) if self.fault == "is down" else ConditionUnsupported(key)
        versions = self.objects.setdefault(key, [])
        is_ignored = self.fault == f"ignores {'If-Match' if expected else 'If-None-Match'}"
        if not is_ignored and (expected.e_tag if expected else "0") != str(len(versions)):
            raise PreconditionFailed(key)
        versions.append(bytes(data))

    def delete(self, key: str) -> None:
        self.objects.pop(key, None)


def keys(folder: Path, **named: str) -> Path:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    for name, digit in named.items():
        (folder / name).write_text(digit * 64)
    return folder


@pytest.mark.parametrize(
    ("fault", "kind"),
    [
        ("", None),
        ("is down", "unreachable"),
        ("ignores If-Match", "unsupported"),
        ("ignores If-None-Match", "unsupported"),
        ("rejects conditions", "unsupported"),
        ("has no versions", "unsupported"),
        ("reads are cached", "unsupported"),
        ("reads lag behind a creation", "unsupported"),
    ],
)
def test_probe_refuses_every_store_that_could_let_two_claims_win(
    fault: str, kind: str | None, tmp_path: Path
) -> None:
    store = Store(fault)

    problem = RecordObjects(store, tmp_path).probe("group")

    assert kind == (problem and problem.kind)
    assert {} == store.objects


def test_write_replaces_only_the_version_that_was_read(tmp_path: Path) -> None:
    records = RecordObjects(Store(), keys(tmp_path / "keys", current="a"))
    missing = records.read("group")
    assert RecordRead() == missing

    assert records.write("group", RECORD, missing) is None
    assert records.write("group", RECORD.with_lease(20), missing) is None
    found = records.read("group")
    assert RECORD == found.record
    records.write("group", RECORD.with_lease(30), found)

    assert RECORD.with_lease(30) == records.read("group").record


def test_only_an_unchanged_record_with_a_known_key_and_its_own_name_is_accepted(
    tmp_path: Path,
) -> None:
    store = Store()
    RecordObjects(store, keys(tmp_path / "old", current="a")).write("group", RECORD, RecordRead())
    rotated = RecordObjects(store, keys(tmp_path / "rotated", current="b", old="a"))
    assert RECORD == rotated.read("group").record
    (block,) = store.objects["group.primary"]
    store.objects["other.primary"] = [block]
    refused = [rotated.read("other")]
    refused.append(RecordObjects(store, keys(tmp_path / "foreign", current="c")).read("group"))
    flipped = (block[:at] + bytes([block[at] ^ 1]) + block[at + 1 :] for at in range(len(block)))

    for forged in (b"", b'{"format": 1}', block[:-1], *flipped):
        store.objects["group.primary"] = [forged]
        refused.append(rotated.read("group"))

    assert {"unauthenticated"} == {each.problem and each.problem.kind for each in refused}


def test_folder_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="no conditional writes"):
        open_record_store(f"file://{tmp_path}", tmp_path, None, None)


KEY_SETS = ("a", "ba", "b", "ca", "c", "xa")  # The first is current, c is mistyped, x is malformed.


class Site:
    """A member whose key folder can change."""

    def __init__(self, store: Store, folder: Path) -> None:
        self.folder, self.records = keys(folder, current="a"), RecordObjects(store, folder)

    def load(self, digits: str) -> RecordRead:
        keys(self.folder, **dict(zip(("current", "old"), digits, strict=False)))
        return self.records.read("group")

    def load_as_holder(self, digits: str) -> RecordRead:
        if (found := self.load(digits)).has_other_keys:
            assert self.records.write("group", RECORD, found) is None
        return self.records.read("group")


def two_sites(folder: Path) -> tuple[Store, Site, Site]:
    store = Store()
    east, west = Site(store, folder / "east"), Site(store, folder / "west")
    east.records.write("group", RECORD, RecordRead())
    assert east.load("a") == west.load("a")
    return store, east, west


@pytest.mark.sampled(1)
@pytest.mark.parametrize("first", KEY_SETS)
def test_no_change_of_keys_locks_a_site_out_or_hides_a_claim(first: str, tmp_path: Path) -> None:
    for second, in_west in product(KEY_SETS, repeat=2):
        store, east, west = two_sites(tmp_path)
        for digits in (first, second):
            held, seen = east.load_as_holder(digits), west.load(in_west)
            assert RECORD == held.record == seen.record, (second, in_west)
            assert not held.has_other_keys
            for site, found in ((east, held), (west, seen)):
                assert found.warning or RecordObjects(store, site.folder).read("group").record
        seen = west.load(in_west)

        assert west.records.write("group", claim := RECORD.with_lease(20), seen) is None

        assert seen.lacks_writer_key or claim == east.records.read("group").record


@pytest.mark.parametrize(("in_peer", "in_west"), list(product(("a", "ba", "b"), repeat=2)))
def test_claim_during_a_rotation_is_readable_by_any_next_leader(
    in_peer: str, in_west: str, tmp_path: Path
) -> None:
    store, east, _ = two_sites(tmp_path)
    east.load_as_holder("ba")
    peer, west = Site(store, tmp_path / "peer"), Site(store, tmp_path / "restarted")
    assert RECORD == peer.load(in_peer).record
    seen = west.load(in_west)

    west.records.write("group", claim := RECORD.with_lease(20), seen)

    assert seen.lacks_writer_key or claim == peer.load(in_peer).record
    assert (in_west != "ba") == seen.lacks_writer_key


def test_rotation_revokes_the_old_key(tmp_path: Path) -> None:
    store, east, west = two_sites(tmp_path)
    text = msgspec.json.encode(RECORD)
    assert text == read_header("", memoryview(east.load("a").block))[1]
    for in_east, in_west in (("ba", "a"), ("b", "ba"), ("b", "b")):
        east.load_as_holder(in_east)
        assert RECORD == west.load(in_west).record

    forger = Site(store, tmp_path / "forger")
    forger.records.write("group", RECORD.with_lease(20), forger.load("a"))

    assert [None, None] == [site.load("b").record for site in (east, west)]


def test_seal_authenticates_only_its_own_text_and_name(tmp_path: Path) -> None:
    store, east, _ = two_sites(tmp_path)
    block = east.load_as_holder("ba").block
    reader = RecordObjects(store, keys(tmp_path / "new", current="b"))
    assert RECORD == reader.read("group").record
    store.objects["other.primary"] = [block]
    assert reader.read("other").problem

    for at in range(len(block)):
        store.objects["group.primary"] = [block[:at] + bytes([block[at] ^ 1]) + block[at + 1 :]]
        found = reader.read("group")
        assert found.problem or RECORD == found.record
