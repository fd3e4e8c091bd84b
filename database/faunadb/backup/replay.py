"""Point-in-time restore: replays archived log entries on top of a backup.

`make_plan` selects the segments between the backup and the target. It fails before anything is
written if a segment is missing or the target is out of range. `apply` then reads one segment at a
time and runs the entries through the same state machine as a member. Finally it raises the
timestamp ceiling, so that timestamps from the discarded history are never issued again (safety rule
10, docs/internals/safety.md).

A target is a log index or a time. For a time, the replay includes every transaction up to and
including that time, even if that is only a part of a log entry. Only the backup's own incarnation
is replayed, because another may have a different history.

Note: a target time is reachable only if the archive contains a transaction or a read point at or
after it. An archive that ends earlier may be missing transactions before the target.
"""

import datetime as dt
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

import msgspec

from faunadb.backup.archive_format import (
    READ_POINT,
    SEGMENT_BYTES_MAX,
    ArchiveListing,
    Incarnation,
    ReadPointRecord,
    Segment,
    TargetUnreachable,
    archive_folder,
    damage_error,
    decode_read_point,
    decode_segment,
    gap_error_after,
    parse_incarnation,
    parse_listing,
    segments_covering,
)
from faunadb.backup.manifest import LOG, Manifest
from faunadb.backup.progress import Progress
from faunadb.backup.stores.checked_reads import get_checked
from faunadb.backup.stores.encryption import KEY_REQUIRED, Refused
from faunadb.backup.stores.object_store import ObjectArchived, ObjectMissing, ObjectStore
from faunadb.backup.work import Work
from faunadb.errors import Corrupt, Malformed, UnsupportedFormat, check_format
from faunadb.model.clock_leads import CLUSTER_TIME
from faunadb.model.codec import (
    FEATURE_LEVEL,
    FORMAT_VERSION,
    Payload,
    RaiseFeatureLevel,
    Transaction,
    decode_payload,
    encode_payload,
    highest_us_in,
    is_of_unknown_kind,
    payload_of,
    transactions_in,
)
from faunadb.model.times import TIME_US_MAX, format_micros
from faunadb.raft.entries import Entry, EntryKind
from faunadb.state_machine import StateMachine, check_feature_level
from faunadb.store.keyspace.ports import KeyValue
from faunadb.store.replicated.metadata import metadata_pair

BATCH_ENTRIES = 1000  # entries applied per write transaction
# How far a timestamp can be ahead of real time: the allowance for clients plus the ceiling's
# margin.
CLOCK_LEAD_US_MAX = 61_000_000
READ_POINT_BYTES_MAX = 64 * 1024
LATER_TIME_ADVICE = (
    "that time is not archived yet, so try again in 10 s, check that the archiver is running, or"
    " give latest as the target time"
)

Observer = Callable[[Sequence[Transaction]], None]
"""Receives the transactions of each replayed entry, in log order."""


@dataclass(frozen=True)
class Target:
    """A restore target: a log index, a time in microseconds, or neither for the backup alone.

    A time `is_from_clock` until `restore_point.py` has converted it to cluster time.
    """

    index: int | None = None
    ts_us: int | None = None
    is_from_clock: bool = field(default=False, repr=False)

    def __str__(self) -> str:
        if self.index is not None:
            return f"index {self.index}"
        return "" if self.ts_us is None else f"ts {self.ts_us}"

    @classmethod
    def parse(cls, text: str) -> Target:
        """Parse the result of `str`.

        >>> Target.parse(str(Target(index=7))), Target.parse("")
        (Target(index=7, ts_us=None), Target(index=None, ts_us=None))
        """
        kind, _, number = text.partition(" ")
        return cls(int(number) if kind == "index" else None, int(number) if kind == "ts" else None)

    @classmethod
    def at(cls, text: str) -> Target:
        """Parse a time from a clock, or a cluster time after its prefix. Raises ValueError."""
        return cls(None, parse_time(text.removeprefix(CLUSTER_TIME)), CLUSTER_TIME not in text)


@dataclass(frozen=True)
class ReplayEnd:
    """The last log entry and the last transaction timestamp of a replay."""

    term: int
    index: int
    last_ts: int


class SegmentSummary(msgspec.Struct, frozen=True):
    """A segment's last transaction time and highest timestamp in microseconds, or 0 for none."""

    last_ts: int
    highest_us: int


class Plan(NamedTuple):
    """The segments to replay. `min_timestamp_us` is the highest timestamp in the entire archive."""

    manifest: Manifest
    target: Target
    path: tuple[Segment, ...]
    min_timestamp_us: int


def make_plan(objects: ObjectStore, manifest: Manifest, target: Target) -> Plan:
    """Select the segments that lead from a backup to `target`.

    Raises `TargetUnreachable`, `Corrupt` or `StoreFailed`.
    """
    assert not target.is_from_clock, "the target must be converted to cluster time first"
    _check_not_before(manifest, target)
    folder = archive_of(manifest)
    point = authentic_read_point(objects, folder)  # first, so that the listing has its entries
    listing = parse_listing(_keys(objects, folder))
    path: list[Segment] = []
    if target.index is not None:
        path = segments_covering(listing, manifest.index, target.index)
    elif target.ts_us is not None and target.ts_us > manifest.last_ts:
        path = segments_covering(listing, manifest.index, None)
        if point.complete_until(path[-1].last if path else manifest.index) < target.ts_us:
            _check_reaches(objects, listing, path, manifest, target.ts_us)
    return Plan(manifest, target, tuple(path), _highest_archived_us(objects, manifest.cluster_id))


def available_segments(objects: ObjectStore, manifest: Manifest) -> list[Segment]:
    """Return the segments from a backup to the first gap or recorded damage."""
    listing = parse_listing(_keys(objects, archive_of(manifest)))
    return segments_covering(listing, manifest.index, None)


def apply(
    plan: Plan,
    objects: ObjectStore,
    kv: KeyValue,
    progress: Progress,
    observe: Observer | None = None,
) -> None:
    """Apply the planned entries to `kv`, which must contain the backup.

    Raises `StoreFailed`, or `Corrupt` if the entries are damaged or do not follow the backup.
    """
    machine = StateMachine(kv, is_offline=True)
    for entries in _entries(plan, objects, progress):
        term, index = machine.record.applied
        _check_follows(entries[0], term, index)
        began_s = progress.busy_s()
        try:
            machine.apply(entries)
        except Malformed as error:
            for entry in entries:
                _payload(entry)  # It raises `UnsupportedFormat` for an entry of a later version.
            raise Corrupt("archive", f"after entry {index}: {error}") from error
        progress.measure("replay", Work.of_entries(entries), began_s)
        if observe is not None:
            for entry in entries:
                observe(transactions_in(_payload(entry)))
    min_timestamp_us = max(machine.record.ceiling, plan.min_timestamp_us)
    record = msgspec.structs.replace(machine.record, ceiling=min_timestamp_us)
    with kv.write() as writer:
        writer.put_many([metadata_pair(record)])


def predict_end(
    plan: Plan, objects: ObjectStore, progress: Progress, observe: Observer = lambda _: None
) -> ReplayEnd:
    """Return where `apply` would end, by reading the segments without applying them."""
    return read_payloads(plan, objects, progress, lambda each: observe(transactions_in(each)))


def read_payloads(
    plan: Plan, objects: ObjectStore, progress: Progress, observe: Callable[[Payload | None], None]
) -> ReplayEnd:
    """Pass the payload of each planned entry to `observe`, and return where the entries end.

    Raises `StoreFailed`, or `Corrupt` if the entries are damaged or do not follow the backup.
    """
    manifest = plan.manifest
    point = ReplayEnd(manifest.term, manifest.index, manifest.last_ts)
    for entries in _entries(plan, objects, progress):
        _check_follows(entries[0], point.term, point.index)
        last_ts = point.last_ts
        for payload in map(_payload, entries):
            if isinstance(payload, RaiseFeatureLevel):
                check_feature_level(payload.level, FEATURE_LEVEL)
            observe(payload)
            if transactions := transactions_in(payload):
                last_ts = max(last_ts, transactions[-1].ts)
        point = ReplayEnd(entries[-1].term, entries[-1].index, last_ts)
    return point


def read_segment(objects: ObjectStore, segment: Segment) -> list[Entry]:
    """Return the entries of a segment. Raises `Corrupt` or `StoreFailed`."""
    return get_checked(objects, segment.key, SEGMENT_BYTES_MAX, partial(decode_segment, segment))


def transaction_times(objects: ObjectStore, segment: Segment) -> list[int]:
    """Return the times of a segment's transactions. Raises `Corrupt` or `StoreFailed`."""
    return _times(_read(objects, segment))


def stored_read_point(objects: ObjectStore, folder: str) -> ReadPointRecord:
    """Return an archive's read point, or the default if it has no valid one.

    Without keys, the result is the unauthenticated summary of an encrypted record. Raises `Refused`
    or `StoreFailed`.
    """
    try:
        data = bytes(objects.get(f"{folder}/{READ_POINT}", READ_POINT_BYTES_MAX))
    except Refused as refused:
        if refused.reason != KEY_REQUIRED:
            raise
        data = refused.summary
    except ObjectMissing:
        data = b""
    return decode_read_point(data)


def authentic_read_point(objects: ObjectStore, folder: str) -> ReadPointRecord:
    """Like `stored_read_point`, but return the default for a refused or archived one."""
    try:
        return stored_read_point(objects, folder)
    except Refused, ObjectArchived:
        return ReadPointRecord()


def summarize_entries(entries: Sequence[Entry]) -> SegmentSummary:
    """Return the summary of a segment's entries. Raises `Corrupt`."""
    payloads = [_payload(entry) for entry in entries]
    transactions = [each for payload in payloads for each in transactions_in(payload)]
    last_ts = max((each.ts for each in transactions), default=0)
    return SegmentSummary(last_ts, max(map(highest_us_in, payloads), default=0))


def claimed_summary(refused: Refused) -> SegmentSummary | None:
    """Return the summary of an encrypted segment that was read without keys, or else None."""
    if refused.reason != KEY_REQUIRED:
        return None
    try:
        summary = msgspec.json.decode(refused.summary, type=SegmentSummary)
    except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
        return None
    return summary if 0 <= summary.last_ts <= summary.highest_us <= TIME_US_MAX else None


def parse_time(text: str) -> int:
    """Parse an RFC 3339 time into microseconds since the Unix epoch. Raises ValueError.

    >>> parse_time("1970-01-01T00:00:01.5Z")
    1500000
    """
    try:
        found = dt.datetime.fromisoformat(text)
    except ValueError:
        found = None
    if found is None or found.tzinfo is None:
        raise ValueError(f"{text!r} is not a time like 2026-11-22T10:00:00Z")
    us = (found - dt.datetime(1970, 1, 1, tzinfo=dt.UTC)) // dt.timedelta(microseconds=1)
    if not 0 <= us <= TIME_US_MAX:
        raise ValueError(f"{text!r} is not between the years 1970 and 9999")
    return us


# ---------------------------------------------------------------- target validation


def _check_not_before(manifest: Manifest, target: Target) -> None:
    backup = f"backup {manifest.backup_id}"
    if target.index is not None and target.index < manifest.index:
        raise TargetUnreachable(
            "before_backup",
            f"entry {target.index} is before {backup}, which ends at entry {manifest.index}:"
            " use an earlier backup",
        )
    if target.ts_us is not None and target.ts_us < manifest.last_ts:
        raise TargetUnreachable(
            "before_backup",
            f"{format_micros(target.ts_us)} is before {backup}, whose last transaction is at"
            f" {format_micros(manifest.last_ts)}: use an earlier backup",
        )


def _check_reaches(
    objects: ObjectStore,
    listing: ArchiveListing,
    path: list[Segment],
    manifest: Manifest,
    ts_us: int,
) -> None:
    """Raise `TargetUnreachable` unless `path` contains a transaction at or after `ts_us`."""
    last_ts = manifest.last_ts
    unreadable: Exception | None = None
    for segment in reversed(path):
        try:
            times = transaction_times(objects, segment)
        except (Refused, UnsupportedFormat) as error:
            unreadable = error
            continue
        except Corrupt:
            unreadable = damage_error(segment, segment.first - 1)
            continue
        if times:
            last_ts = times[-1]
            break
    if last_ts >= ts_us:
        return
    if unreadable is not None:
        raise unreadable
    covered_to = path[-1].last if path else manifest.index
    raise gap_error_after(listing, covered_to) or TargetUnreachable(
        "beyond_archive",
        f"{format_micros(ts_us)} is after the last archived transaction, which is at"
        f" {format_micros(last_ts)} (the archive ends at entry {covered_to})"
        + (_later_incarnation_hint(objects, manifest) or f"; {LATER_TIME_ADVICE}"),
        is_transient=True,
    )


def _later_incarnation_hint(objects: ObjectStore, manifest: Manifest) -> str:
    """Return the end of an error message if the cluster was restored after the backup, or ""."""
    keys = _keys(objects, f"{manifest.cluster_id}/{LOG}")
    found = filter(None, (parse_incarnation(key, manifest.cluster_id) for key in keys))
    newest = max((each.number for each in found), default=0)
    if newest <= manifest.incarnation:
        return ""
    return (
        "; the cluster was restored after this backup, so for a later time use a backup of"
        f" incarnation {newest}, or restore by cluster name"
    )


# ---------------------------------------------------------------- reading


def _entries(plan: Plan, objects: ObjectStore, progress: Progress) -> Iterator[Sequence[Entry]]:
    """Yield the entries after the backup and up to the target, in batches."""
    covered_to = plan.manifest.index
    last_ts = plan.manifest.last_ts
    if plan.path:
        progress.stage("replay", segments=len(plan.path), target=str(plan.target))
    for segment in plan.path:
        if last_ts == plan.target.ts_us:
            return  # the next segment is not needed, and may be damaged
        began_s = progress.busy_s()
        try:
            block = _read(objects, segment)
        except Corrupt as error:
            error.detail += (
                f"; the last time that backup {plan.manifest.backup_id} can restore is"
                f" {format_micros(last_ts)}: pass it as --target-time (targetTime in a manifest),"
                f" with {CLUSTER_TIME} in front"
            )
            raise
        progress.advance(sum(len(entry.raw) for entry in block))
        wanted = [entry for entry in block if entry.index > covered_to]
        kept = _up_to(wanted, plan.target)
        progress.measure("fetch", Work.of_entries(kept, segments=1), began_s)
        for at in range(0, len(kept), BATCH_ENTRIES):
            yield kept[at : at + BATCH_ENTRIES]
        if kept is not wanted:
            return
        covered_to = segment.last
        times = (found for entry in reversed(wanted) for found in reversed(_times([entry])))
        last_ts = next(times, last_ts)


def _check_follows(entry: Entry, term: int, index: int) -> None:
    if entry.index != index + 1 or entry.term < term:
        raise Corrupt("archive", f"entry {entry.id} does not follow {term}/{index}")


def _up_to(entries: list[Entry], target: Target) -> list[Entry]:
    """Return `entries` itself if the target includes all of them, and otherwise the part of it."""
    if target.index is not None:
        kept = [entry for entry in entries if entry.index <= target.index]
        return kept if len(kept) < len(entries) else entries
    assert target.ts_us is not None, "without a target there is no path"
    for at, entry in enumerate(entries):
        transactions = transactions_in(_payload(entry))
        earlier = [each for each in transactions if each.ts <= target.ts_us]
        if len(earlier) == len(transactions):
            continue
        if not earlier:
            return entries[:at]
        payload = encode_payload(payload_of(earlier))
        return [*entries[:at], Entry.make(entry.term, entry.index, entry.kind, payload)]
    return entries


def _read(objects: ObjectStore, segment: Segment) -> list[Entry]:
    entries = read_segment(objects, segment)
    for entry in entries:
        if entry.kind is EntryKind.DATA and entry.payload:
            check_format(segment.key, entry.payload[0], FORMAT_VERSION)
    return entries


def _times(entries: Sequence[Entry]) -> list[int]:
    return [each.ts for entry in entries for each in transactions_in(_payload(entry))]


def _payload(entry: Entry) -> Payload | None:
    if entry.kind is not EntryKind.DATA:
        return None
    try:
        return decode_payload(entry.payload)
    except Malformed as error:
        if is_of_unknown_kind(entry.payload):
            detail = f"entry {entry.id} is of an unknown kind: use the later version that wrote it"
            raise UnsupportedFormat("too-new", detail) from None
        raise Corrupt("archive", f"entry {entry.id}: {error}") from error


def _highest_archived_us(objects: ObjectStore, cluster_id: str) -> int:
    """Return the highest timestamp in the archive of any incarnation, or 0 (safety rule 10).

    For a damaged or archived segment, assume the latest timestamp that it could contain: the
    current time plus `CLOCK_LEAD_US_MAX`. The other backups and entries thus remain restorable.
    Assume the same if the end of an archive is refused. Without keys, a summary can lower that.
    """
    keys = list(_keys(objects, f"{cluster_id}/{LOG}"))
    folders = [key.rpartition("/")[0] for key in keys if key.endswith(f"/{READ_POINT}")]
    highest = max((authentic_read_point(objects, each).ts for each in folders), default=0)
    listing, folders_done = parse_listing(keys), set[str]()
    possible_us = time.time_ns() // 1000 + CLOCK_LEAD_US_MAX
    if listing.refused_segments or any(key.endswith(f"/{READ_POINT}") for key in listing.refused):
        highest = max(highest, possible_us)
    for segment in sorted(listing.segments, key=lambda each: each.last, reverse=True):
        folder = segment.key.rpartition("/")[0]
        if folder in folders_done:
            continue
        try:
            found_us = summarize_entries(_read(objects, segment)).highest_us
        except ObjectArchived:
            found_us = possible_us
        except Corrupt as error:
            summary = claimed_summary(error) if isinstance(error, Refused) else None
            if summary is None:
                highest = max(highest, possible_us)
            else:
                highest = max(highest, min(possible_us, summary.highest_us))
            continue
        if found_us:
            folders_done.add(folder)
            highest = max(highest, found_us)
    return highest


def archive_of(manifest: Manifest) -> str:
    """Return the folder of the archive that continues a backup."""
    incarnation = Incarnation(manifest.incarnation, manifest.incarnation_salt)
    return archive_folder(manifest.cluster_id, incarnation)


def _keys(objects: ObjectStore, folder: str) -> Iterator[str]:
    return (stored.key for stored in objects.list(folder))
