"""Tests of the conditions that stop a replay, and of the changes that a leader refuses."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from faunadb.backup.archive_format import (
    READ_POINT,
    Incarnation,
    ReadPointRecord,
    Segment,
    archive_folder,
    encode_read_point,
    encode_segment,
    parse_listing,
)
from faunadb.backup.encrypted_store import EncryptedStore
from faunadb.model.codec import (
    FEATURE_LEVEL,
    HashPoint,
    Payload,
    RaiseFeatureLevel,
    RemoveVersions,
    Replay,
    Standby,
    Transaction,
    encode_payload,
)
from faunadb.node.admin.models import AdminError, ReplayReport, ReplayRequest
from faunadb.raft.entries import Entry, EntryKind, Index
from faunadb.store.keyspace import keys
from support.node.cluster import query
from support.node.helpers import SECONDS, value
from support.node.sites import INCARNATION, Site, Sites, served


def archive_writes(source: Site, count: int) -> list[Segment]:
    """Archive `count` writes separately, and return the segment that holds each."""
    segments = []
    for _ in range(count):
        source.leader.data("A.create({})")
        index = len(source.log)
        source.archive()
        segments += [s for s in parse_listing(source.store.data).segments if s.last >= index][:1]
    return segments


def put_segment(source: Site, entries: list[Entry]) -> None:
    segment, block = encode_segment(source.folder, entries)
    source.store.put(segment.key, block)


def append(source: Site, payload: Payload | bytes, *, offset: int = 1) -> None:
    """Archive an entry that the source does not have."""
    raw = payload if isinstance(payload, bytes) else encode_payload(payload)
    index = Index(parse_listing(source.store.data).last + offset)
    put_segment(source, [Entry.make(source.log[-1].term, index, EntryKind.DATA, raw)])


def add_timeline(source: Site, cluster_id: str, incarnation: Incarnation) -> None:
    point = ReadPointRecord(0, source.leader.clock.wall_us() + 1_000_000, "shop/orders")
    key = f"{archive_folder(cluster_id, incarnation)}/{READ_POINT}"
    source.store.put(key, encode_read_point(point))


def lose_segment(source: Site) -> None:
    source.store.delete(archive_writes(source, 2)[0].key)


def lose_last_segments(source: Site) -> None:
    (lost,) = archive_writes(source, 1)
    for segment in parse_listing(source.store.data).segments:
        if segment.first >= lost.first:
            source.store.delete(segment.key)


def damage_segment(source: Site) -> None:
    source.store.data[archive_writes(source, 2)[0].key] += b"x"


def record_damage(source: Site) -> None:
    source.store.put(f"{archive_writes(source, 2)[0].key}.damaged", b"")


def write_other_entry(source: Site) -> None:
    append(source, RaiseFeatureLevel(0), offset=0)
    archive_writes(source, 1)


STOPS: list[tuple[str, Callable[[Site], object]]] = [
    ("archive_gap", lose_segment),
    ("archive_gap", lose_last_segments),
    ("segment_damaged", damage_segment),
    ("segment_damaged", record_damage),
    ("unsupported_feature_level", lambda s: append(s, RaiseFeatureLevel(FEATURE_LEVEL + 1))),
    ("unsupported_feature_level", lambda s: append(s, encode_payload(HashPoint())[:2] + b"\x63")),
    ("unsupported_feature_level", lambda s: append(s, b"\x63" + encode_payload(HashPoint())[1:])),
    ("source_restored", lambda s: add_timeline(s, s.cluster_id, Incarnation(2, "00" * 16))),
    ("second_writer", lambda s: add_timeline(s, s.cluster_id, Incarnation(1, "00" * 16))),
    ("second_writer", write_other_entry),
    ("second_writer", lambda s: append(s, Transaction(s.record.last_ts + 1, 0, ()))),
    ("source_replaced", lambda s: add_timeline(s, "ab" * 16, INCARNATION)),
    ("store_unavailable", lambda s: s.store.failing.add("read")),
    ("waiting_for_source", lambda s: s.store.data.clear()),
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("state", "cause"), STOPS)
def test_stopped_standby_keeps_serving_and_is_promoted_only_by_force(
    sites: Sites, east: Site, west: Site, state: str, cause: Callable[[Site], object]
) -> None:
    before = west.record.state_hash
    cause(east)
    sites.run(west.replayer.scan())

    report = west.replay()

    assert state == report.state
    assert report.message.endswith(".")
    assert before == west.record.state_hash
    assert 1 == value(served(west.leader, query("A.all().count()")))
    assert report.message in west.promote(accept_data_loss=True)
    assert "" == west.promote(accept_data_loss=True, force=True)


def test_replayer_that_is_older_than_the_standby_stops(east: Site, west: Site) -> None:
    """It would drop the fields of the changes that it does not know."""
    for host in west.cluster.hosts:
        host.upgrade()
    west.cluster.tick(2 * SECONDS)
    archive_writes(east, 1)

    report = west.replay()

    assert "unsupported_feature_level" == report.state
    assert "Upgrade the replayer" in report.message


def test_replay_resumes_when_a_lost_segment_is_put_back(east: Site, west: Site) -> None:
    _, second, _ = archive_writes(east, 3)
    block = east.store.data.pop(second.key)
    assert "archive_gap" == west.replay().state
    assert 2 == west.leader.data("A.all().count()")

    east.store.put(second.key, block)

    assert "replaying" == west.replay().state
    assert east.record.state_hash == west.record.state_hash


def test_long_segment_of_a_second_archiver_is_no_gap(east: Site, west: Site) -> None:
    """Its name sorts before that of the last replayed segment."""
    east.leader.data("A.create({})")
    put_segment(east, east.log)
    archive_writes(east, 1)

    assert "replaying" == west.replay().state
    assert east.record.state_hash == west.record.state_hash


def test_replayer_only_reads_the_store(east: Site, west: Site) -> None:
    archive_writes(east, 1)
    east.store.failing.add("write")

    assert "" == west.promote(accept_data_loss=True)
    assert east.record.state_hash == west.record.state_hash


@pytest.mark.parametrize(
    ("key", "state"), [("11", "replaying"), ("22", "key_refused"), (None, "key_refused")]
)
def test_encrypted_archive_needs_its_key(
    sites: Sites, tmp_path: Path, key: str | None, state: str
) -> None:
    for name in "11", "22":
        (tmp_path / name).mkdir()
        (tmp_path / name / "current").write_text(name * 32)
    source = sites.add()
    source.leader.data('Collection.create({name: "A"})')
    source.archive(EncryptedStore(source.store, tmp_path / "11"))
    standby = sites.add(follows=source)

    standby.follow(EncryptedStore(source.store, tmp_path / key if key else None))

    assert state == standby.replay().state
    assert (state == "replaying") == bool(standby.record.last_ts)


def test_replay_waits_for_disk_space(east: Site, west: Site) -> None:
    archive_writes(east, 1)
    for host in west.cluster.hosts:
        host.snapshots.accepts_writes = False
    assert "replay_refused" == west.replay().state

    for host in west.cluster.hosts:
        host.snapshots.accepts_writes = True
    west.sites.tick(110)

    assert "replaying" == west.replay().state
    assert east.record.state_hash == west.record.state_hash


def replay_of(after: Standby, *changes: Any, ahead_us: int = 10) -> bytes:
    ts = after.read_ts + ahead_us
    return encode_payload(Replay(replace(after, index=after.index + 1, read_ts=ts), ts, changes))


def writing(after: Standby, key: bytes, raw: bytes, offset_us: int = 1) -> bytes:
    ts = after.read_ts + offset_us
    return replay_of(after, Transaction(ts, ts, ((key and key + keys.suffix(ts), raw),)))


def replacing(after: Standby, position: int) -> bytes:
    ts = after.read_ts + 1
    writes = ((b"d" + keys.suffix(ts), b""),)
    return replay_of(after, Transaction(ts, ts, writes, replaces=((position, 1),)))


INVALID: dict[str, Callable[[Standby], bytes]] = {
    "empty": lambda _: b"",
    "another kind": lambda _: encode_payload(HashPoint()),
    "no progress": lambda after: encode_payload(Replay(after, after.read_ts, ())),
    "earlier read timestamp": lambda after: replay_of(after, ahead_us=-1),
    "time out of range": lambda after: replay_of(after, ahead_us=2**63),
    "served snapshot": lambda after: writing(after, b"d", b"", 0),
    "transaction after the read timestamp": lambda after: writing(after, b"d", b"", 11),
    "metadata written": lambda after: writing(after, keys.META, b""),
    "empty key": lambda after: writing(after, b"", b""),
    "long key": lambda after: writing(after, b"d" * 600, b""),
    "replaced version without a write": lambda after: replacing(after, 1),
    "replaced version without a document": lambda after: replacing(after, 0),
    "metadata removed": lambda after: replay_of(after, RemoveVersions(1, dropped=(b"d", b"z"))),
    "metadata as a version": lambda after: replay_of(after, RemoveVersions(1, (b"m" * 9,))),
    "version without a prefix": lambda after: replay_of(after, RemoveVersions(1, (b"d",))),
}


@pytest.mark.sampled(2)
@pytest.mark.parametrize("case", INVALID)
def test_invalid_changes_are_refused_before_they_are_proposed(
    sites: Sites, west: Site, case: str
) -> None:
    after, last = west.record.standby, west.leader.member.core.last
    assert after is not None
    request = ReplayRequest(ReplayReport("replaying"), after=after, payload=INVALID[case](after))

    with pytest.raises(AdminError, match="the entry is invalid"):
        sites.run(west.admin.replay(request))

    assert last == west.leader.member.core.last


def test_changes_are_ignored_unless_they_continue_the_position(
    sites: Sites, east: Site, west: Site
) -> None:
    assert west.record.standby is not None
    after = replace(west.record.standby, index=0)
    request = ReplayRequest(ReplayReport("replaying"), after=after, payload=replay_of(after))

    for site in east, west:
        before = site.record.standby
        assert before == sites.run(site.admin.replay(request)).standby
