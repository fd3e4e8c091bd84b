"""Continuous archiving of the committed log to an object store, for point-in-time restore.

Each poll surveys the members for their incarnation and commit index, and reads the entries after
the last archived one. By default a segment is written when 16 MiB are buffered or the oldest
buffered entry is 5 s old. Entries that every member has already compacted are recorded as a gap,
both in the store and in `ArchiveStatus`.

Every few seconds the archiver also obtains a read point from the leader, and overwrites one record
with it. That makes the times after the last transaction recoverable. A read point may append a
ceiling entry. Such entries hold no data, so they wait for the next segment instead of causing one.

The store is the only persistent state. After a restart, the archiver lists it and continues. Each
incarnation has its own folder (see `archive_format.py`). Two archivers can run at once, such as a
pod on an unreachable node and its successor. They then store the same entries twice.

Invariants:
- Each segment is durable before the next is written.
- A read point is recorded only after every transaction before it is archived or in a gap.
- A change of the cluster's role is recorded before the segment or the gap that holds it.
- An unavailable store pauses reading, and no buffered entry is dropped.

Note: a gap is recorded only after every known member has responded, or after waiting a minute for
the others. An unreachable member may still have the entries.
"""

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable
from operator import attrgetter
from typing import NamedTuple, Protocol

import msgspec

from faunadb.backup.archive_format import (
    READ_POINT,
    ArchiveListing,
    Gap,
    Incarnation,
    PromotionHint,
    Range,
    ReadPointRecord,
    archive_folder,
    encode_gap,
    encode_read_point,
    encode_segment,
    gap_key,
    parse_incarnation,
    parse_listing,
)
from faunadb.backup.encrypted_store import store_health
from faunadb.backup.manifest import LOG, MIB
from faunadb.backup.member_client import (
    LogBatch,
    LogGone,
    MemberFailed,
    MemberLogStatus,
    Survey,
    rank_members,
)
from faunadb.backup.replay import authentic_read_point, read_segment
from faunadb.backup.role_records import mark_returned, record_role
from faunadb.backup.stores.object_store import ObjectArchived, ObjectStore, StoreFailed
from faunadb.backup.work import Work
from faunadb.errors import Corrupt, Malformed
from faunadb.model.codec import (
    Payload,
    Promote,
    RaiseCeiling,
    RoleEntry,
    changes_role,
    decode_payload,
    transactions_in,
)
from faunadb.model.role import Role
from faunadb.model.role import newest as newest_role
from faunadb.node.admin.models import ReadPointReport
from faunadb.raft.entries import Entry, EntryKind

READ_BYTES = 4 * MIB  # read size; bounds the memory used beyond one segment
READY_LAG_S = 60.0
CEILING_WAIT_S_MAX = 45.0  # an idle leader appends another kind of entry every 30 s
PENDING_MAX = 10_000  # unarchived commit indexes tracked to compute the lag
LogEvent = Callable[..., None]  # (event, **fields)


class ArchiveStatus(msgspec.Struct, kw_only=True):
    """The response to `GET /status`. `problem` is the current error message, or "" if none."""

    cluster_id: str
    incarnation: int = 0
    incarnation_salt: str = ""
    archived_index: int = 0
    archived_ts: int = 0
    read_point_ts: int = 0  # the last read point that this process recorded in the incarnation
    commit: int = 0
    lag_s: float = 0.0
    is_catching_up: bool = False  # entries from before the start may be older than `lag_s`
    gaps: list[Gap] = msgspec.field(default_factory=list)
    problem: str = ""
    failures: int = 0  # failed polls and repeated requests to the store since the process started
    archived_bytes: int = 0  # compressed bytes that were uploaded since then
    archived_work: Work = Work()  # what those uploads hold


class ArchiveLimits(NamedTuple):
    """Size and time limits of the archiver.

    A segment is written at `segment_bytes`, or `every_s` after its first entry was read. Members
    are polled every `poll_s`. `gap_timeout_s` is the time to wait for unreachable members before
    recording a gap. A read point is requested at most every `read_point_s`.
    """

    segment_bytes: int = 16 * MIB
    every_s: float = 5.0
    poll_s: float = 0.5
    gap_timeout_s: float = 60.0
    read_point_s: float = 5.0


class MemberLogs(Protocol):
    """Access to the members' logs. Implemented by `member_client.MemberClient`."""

    async def survey(self) -> Survey:
        """Return the status of all known members. Raises OSError."""
        ...

    async def read(self, address: str, start: int, bytes_max: int) -> LogBatch:
        """Read committed entries from `start` on. Raises `LogGone` or `MemberFailed`."""
        ...

    async def read_point(self, address: str) -> ReadPointReport:
        """Obtain a read point from the leader. Raises `MemberFailed`."""
        ...


class Lag:
    """Tracks the age of the oldest commit that has not been archived.

    Time without contact to the leader or to all members also counts as lag, because commits may
    have been missed.
    """

    def __init__(self, now_s: float) -> None:
        self._last_contact_s = now_s
        self._waiting: deque[tuple[float, int]] = deque()
        self.first_commit: int | None = None  # the age of the entries up to it is unknown

    def record_commit(self, commit: int, now_s: float) -> None:
        """Record a commit index. Its new entries count as written just after the last contact."""
        since_s = self._last_contact_s
        self._last_contact_s = now_s
        if self.first_commit is None:
            self.first_commit = commit
        if len(self._waiting) < PENDING_MAX and (
            not self._waiting or commit > self._waiting[-1][1]
        ):
            self._waiting.append((since_s, commit))

    def seconds(self, archived: int, now_s: float) -> float:
        while self._waiting and self._waiting[0][1] <= archived:
            self._waiting.popleft()
        since_s = self._waiting[0][0] if self._waiting else self._last_contact_s
        return max(0.0, now_s - min(since_s, self._last_contact_s))


class Archiver:
    """Archives the log of one cluster. Start `run` as a task, and call `status` at any time.

    `salt` is passed to `encode_segment`. `cluster` is the name that is recorded with read points.
    """

    def __init__(
        self,
        cluster_id: str,
        objects: ObjectStore,
        source: MemberLogs,
        limits: ArchiveLimits,
        log: LogEvent,
        *,
        salt: bytes = b"",
        cluster: str = "",
    ) -> None:
        self._salt = salt
        self._cluster = cluster
        self._objects = objects
        self._source = source
        self._limits = limits
        self._log = log
        self._status = ArchiveStatus(cluster_id=cluster_id)
        self._incarnation: Incarnation | None = None
        self._entries: list[Entry] = []  # read but not yet archived
        self._bytes = 0
        self._oldest_s = 0.0
        self._has_only_ceilings = False  # whether there are `_entries`, and none holds data
        self._point: ReadPointReport | None = None  # obtained but not yet recorded
        self._recorded_point = ReadPointRecord()
        self._recorded_role = Role()
        self._skipped_index = 0  # the last entry that is missing in the archive
        self._idle_from = 1  # no archived entry from this one on holds a transaction
        self._point_due_s = 0.0
        self._point_problem = ""
        self._has_listed = False
        self._lag = Lag(time.monotonic())
        self._gap_since_s = time.monotonic()  # when the suspected gap was first observed
        self._suspected_gap: Range | None = None
        # Set after the first poll that reached a member of the archive's newest incarnation.
        self.has_connected = asyncio.Event()

    def status(self) -> ArchiveStatus:
        """Return the current progress and lag."""
        self._status.lag_s = round(self._lag.seconds(self._complete_index, time.monotonic()), 1)
        first = self._lag.first_commit
        self._status.is_catching_up = first is None or self._complete_index < first
        store = store_health(self._objects)
        return msgspec.structs.replace(
            self._status,
            problem=self._status.problem or store.problem,
            failures=self._status.failures + store.retries,
        )

    @property
    def is_ready(self) -> bool:
        return self._incarnation is not None and self.status().lag_s <= READY_LAG_S

    async def run(self) -> None:
        """Archive until cancelled."""
        while True:
            try:
                if not self._has_listed:
                    await self._source.survey()  # members keep their logs even if the store is down
                    if newest := await asyncio.to_thread(self._newest_incarnation):
                        await self._switch_incarnation(newest)
                    self._has_listed = True
                await self._poll()
                if not self.has_connected.is_set():
                    await asyncio.to_thread(mark_returned, self._objects, self._status.cluster_id)
                self.has_connected.set()
                self._set_problem("")
            except (MemberFailed, StoreFailed, OSError) as problem:
                self._status.failures += 1
                self._set_problem(str(problem))
            await asyncio.sleep(self._limits.poll_s)

    async def follow_incarnation(self) -> None:
        """Keep the status's incarnation current until cancelled. Replaces `run`."""
        while True:
            try:
                newest = _newest_reported(await self._source.survey())
                self._status.incarnation, self._status.incarnation_salt = newest
                self._set_problem("")
            except (MemberFailed, OSError) as problem:
                self._set_problem(str(problem))
            await asyncio.sleep(self._limits.every_s)

    async def finish(self) -> None:
        """Write any buffered entries. Raises `StoreFailed`."""
        await self._write()

    async def _poll(self) -> None:
        """Read new entries and write the segments that are due."""
        survey = await self._source.survey()
        # Write first, even if no member is reachable: the last entries of a lost cluster matter
        # most. This also stops further reads while the store is unavailable.
        await self._write_when_due(has_leader=any(each.is_leader for each in survey.members))
        incarnation = _newest_reported(survey)
        if self._incarnation is None or incarnation.number > self._incarnation.number:
            await self._write()
            await self._switch_incarnation(incarnation)
        members = rank_members(survey.members, self._current)
        if not members:
            raise MemberFailed(f"no reachable member is in incarnation {self._status.incarnation}")
        self._status.commit = max(self._status.commit, *(each.commit for each in members))
        # A follower that is cut off from its leader reports an old commit index.
        if any(each.is_leader for each in members) or not survey.unreachable:
            self._lag.record_commit(self._status.commit, time.monotonic())
        role = newest_role(self._recorded_role, *(each.cluster_role for each in members))
        if role != self._recorded_role:
            await asyncio.to_thread(record_role, self._objects, self._status.cluster_id, role)
            self._recorded_role = role
        while await self._read(members, survey):
            await self._write_when_due()
        await self._write_when_due()
        try:
            await self._advance_read_point(members)
        except (MemberFailed, StoreFailed) as problem:
            if str(problem) != self._point_problem:
                self._log("read_point_failed", level="warning", error=str(problem))
            self._point_problem = str(problem)

    async def _advance_read_point(self, members: list[MemberLogStatus]) -> None:
        """Record the last read point once the archive has reached it, and request the next."""
        if self._point is not None and self._point.index <= self._complete_index:
            index = self._status.archived_index
            ts, clocks = self._point.ts, self._point.clocks
            record = ReadPointRecord(
                index, ts, self._cluster, idle_from=self._idle_from, clocks=clocks
            )
            record = self._recorded_point.followed_by(record, self._skipped_index)
            self._point = None
            key = f"{self._folder}/{READ_POINT}"
            await asyncio.to_thread(self._objects.put, key, encode_read_point(record))
            self._status.read_point_ts = record.ts
            self._point_problem = ""
            self._recorded_point = record
        leaders = [each for each in members if each.is_leader]
        if self._point is None and leaders and time.monotonic() >= self._point_due_s:
            self._point_due_s = time.monotonic() + self._limits.read_point_s
            point = await self._source.read_point(max(leaders, key=attrgetter("commit")).address)
            if (point.incarnation, point.incarnation_salt) == self._current:
                self._point = point

    # ------------------------------------------------------------ reading

    async def _read(self, members: list[MemberLogStatus], survey: Survey) -> bool:
        """Read one batch from the first member that has it. Return whether more is available."""
        start = self._next
        first_indexes: list[int] = []
        failures: list[str] = []
        unconfirmed = len(survey.unreachable)
        for member in members:
            if member.commit < start:
                continue
            try:
                batch = await self._source.read(member.address, start, READ_BYTES)
            except LogGone as gone:
                first_indexes.append(gone.first)
                continue
            except MemberFailed as problem:
                failures.append(str(problem))
                continue
            if batch.incarnation == self._current and batch.entries:
                self._buffer(batch.entries)
                return batch.last >= self._next
            unconfirmed += 1  # it compacted its in-memory log meanwhile, but has them on disk
        if first_indexes:
            await self._skip_gap(Range(start, min(first_indexes) - 1), unconfirmed + len(failures))
        elif failures:
            raise MemberFailed("; ".join(failures))
        return False

    def _buffer(self, entries: list[Entry]) -> None:
        assert entries[0].index == self._next, "the batch must start at the requested index"
        if not self._entries or self._has_only_ceilings:
            self._has_only_ceilings = all(isinstance(_payload(e), RaiseCeiling) for e in entries)
        if not self._entries:
            self._oldest_s = time.monotonic()
        if _role_changes(entries):  # A switchover waits for this segment.
            self._oldest_s = -math.inf
        self._entries += entries
        self._bytes += sum(len(entry.raw) for entry in entries)
        self._suspected_gap = None

    async def _skip_gap(self, gap: Range, unconfirmed: int) -> None:
        """Skip entries that no member has. Record the gap unless the archive is still empty.

        `unconfirmed` is the number of members that might still have the entries.
        """
        now_s = time.monotonic()
        if is_new := self._suspected_gap is None:
            self._suspected_gap = gap
            self._gap_since_s = now_s
        waits = unconfirmed and now_s - self._gap_since_s < self._limits.gap_timeout_s
        if (is_new or not waits) and (await self._list(self._folder)).last >= gap.first:
            self._suspected_gap = None  # The members have compacted what another archiver stored.
            await self._write()
            await self._switch_incarnation(self._current)
            return
        if waits:
            raise MemberFailed(
                f"entries {gap.first} to {gap.last} are compacted on every reachable member;"
                f" {unconfirmed} others may have them"
            )
        self._suspected_gap = None
        await self._write()
        if self._status.archived_index:
            record = await self._record_gap(
                self._folder, gap, "every member had compacted these entries"
            )
            self._status.gaps.append(record)
        self._status.archived_index = self._skipped_index = gap.last
        self._idle_from = gap.last + 1

    # ------------------------------------------------------------ writing

    async def _write_when_due(self, *, has_leader: bool = True) -> None:
        waited_s = time.monotonic() - self._oldest_s
        if self._has_only_ceilings and has_leader and waited_s < CEILING_WAIT_S_MAX:
            return
        if self._entries and (
            self._bytes >= self._limits.segment_bytes or waited_s >= self._limits.every_s
        ):
            await self._write()

    async def _write(self) -> None:
        """Write the buffered entries as one segment."""
        if not self._entries:
            return
        folder = self._folder
        entries = self._entries
        work = await asyncio.to_thread(Work.of_entries, entries, segments=1)
        segment = await asyncio.to_thread(self._put, folder, entries)
        self._entries = []
        self._bytes = 0
        self._has_only_ceilings = False
        self._status.archived_index = segment
        self._status.archived_work = self._status.archived_work.plus(work)
        self._status.archived_ts = _last_ts(entries) or self._status.archived_ts
        if not _is_idle(entries):
            self._idle_from = segment + 1
        self._log(
            "segment_archived", first=entries[0].index, last=segment, lag_s=self.status().lag_s
        )

    def _put(self, folder: str, entries: list[Entry]) -> int:
        segment, block = encode_segment(folder, entries, self._salt)
        for entry in _role_changes(entries):
            if isinstance(payload := _payload(entry), RoleEntry):
                record_role(self._objects, self._status.cluster_id, payload.role)
            if isinstance(payload, Promote):
                self._objects.put(PromotionHint(entry.index, payload.ts).key(folder), b"\n")
        self._objects.put(segment.key, block)
        self._status.archived_bytes += len(block)
        return segment.last

    async def _record_gap(self, folder: str, gap: Range, reason: str) -> Gap:
        recorded_at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        record = Gap(gap.first, gap.last, reason, recorded_at)
        await asyncio.to_thread(self._objects.put, gap_key(folder, gap), encode_gap(record))
        self._log("archive_gap", level="error", first=gap.first, last=gap.last, reason=reason)
        return record

    # ------------------------------------------------------------ archive position

    @property
    def _current(self) -> Incarnation:
        assert self._incarnation is not None, "an incarnation is selected before the first read"
        return self._incarnation

    @property
    def _folder(self) -> str:
        return archive_folder(self._status.cluster_id, self._current)

    @property
    def _next(self) -> int:
        return 1 + (self._entries[-1].index if self._entries else self._status.archived_index)

    @property
    def _complete_index(self) -> int:
        """The index up to which no entry with data is waiting to be archived."""
        return self._next - 1 if self._has_only_ceilings else self._status.archived_index

    def _newest_incarnation(self) -> Incarnation | None:
        cluster_id = self._status.cluster_id
        found = {
            parse_incarnation(stored.key, cluster_id)
            for stored in self._objects.list(f"{cluster_id}/{LOG}")
        }
        return max((each for each in found if each is not None), default=None)

    async def _list(self, folder: str) -> ArchiveListing:
        keys = await asyncio.to_thread(lambda: [each.key for each in self._objects.list(folder)])
        return parse_listing(keys)

    async def _switch_incarnation(self, incarnation: Incarnation) -> None:
        """Continue at the end of an incarnation's archive. On failure the position is unchanged."""
        folder = archive_folder(self._status.cluster_id, incarnation)
        found = await self._list(folder)
        gaps = [Gap(each.first, each.last) for each in found.gaps]
        for hole in found.holes():
            why = "no segment was found when the archive started"
            gaps.append(await self._record_gap(folder, hole, why))
        newest = await asyncio.to_thread(self._newest_entries, found)
        point = await asyncio.to_thread(authentic_read_point, self._objects, folder)
        self._recorded_point, self._idle_from = point, _idle_from(point, newest, found.last)
        before_first = found.segments[0].first - 1 if found.segments else 0
        self._skipped_index = max([before_first, *(each.last for each in gaps)])
        self._incarnation = incarnation
        self._status.incarnation, self._status.incarnation_salt = incarnation
        self._status.archived_index, self._status.archived_ts = found.last, _last_ts(newest)
        self._status.commit, self._status.gaps = 0, gaps
        self._status.read_point_ts = 0
        self._point = None
        self._lag = Lag(time.monotonic())
        self._log(
            "archiving_incarnation", incarnation=incarnation.number, archived_index=found.last
        )

    def _newest_entries(self, found: ArchiveListing) -> list[Entry]:
        """Return the entries of the newest segment, or none if it is missing or unreadable."""
        if not found.segments:
            return []
        newest = found.segments[-1]
        try:
            return read_segment(self._objects, newest)
        except ObjectArchived:
            return []
        except Corrupt as problem:
            self._log("segment_corrupt", level="error", error=problem.detail)
            return []

    def _set_problem(self, problem: str) -> None:
        if problem != self._status.problem:
            self._status.problem = problem
            if problem:
                self._log("archiving_failed", level="warning", error=problem)
            else:
                self._log("archiving_resumed")


def _newest_reported(survey: Survey) -> Incarnation:
    """Return the latest incarnation that any member reported. Raises `MemberFailed`."""
    survey.require_member()
    found = {each.incarnation for each in survey.members}
    newest = max(found)
    if any(each.number == newest.number and each != newest for each in found):
        raise MemberFailed(f"members disagree about the salt of incarnation {newest.number}")
    return newest


def _role_changes(entries: list[Entry]) -> list[Entry]:
    return [each for each in entries if each.kind is EntryKind.DATA and changes_role(each.payload)]


def _last_ts(entries: list[Entry]) -> int:
    """Return the timestamp of the last decodable transaction, or 0 if there is none."""
    for entry in reversed(entries):
        if transactions := transactions_in(_payload(entry)):
            return transactions[-1].ts
    return 0


def _is_idle(entries: list[Entry]) -> bool:
    """Return whether the entries hold no transaction. An undecodable entry may hold one."""
    payloads = (_payload(entry) for entry in entries if entry.kind is EntryKind.DATA)
    return all(each is not None and not transactions_in(each) for each in payloads)


def _idle_from(point: ReadPointRecord, newest: list[Entry], last_index: int) -> int:
    """Return the start of the idle end of an archive, from its read point and newest segment."""
    is_adjacent = newest and newest[0].index - 1 <= point.index <= newest[-1].index == last_index
    return (point.idle_from if is_adjacent and _is_idle(newest) else 0) or last_index + 1


def _payload(entry: Entry) -> Payload | None:
    try:
        return decode_payload(entry.payload) if entry.kind is EntryKind.DATA else None
    except Malformed:
        return None  # written by a newer version; it is archived regardless
