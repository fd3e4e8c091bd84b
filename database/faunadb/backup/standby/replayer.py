"""The replayer's loops, which apply a source's log archive to a standby cluster.

- One loop makes a pass over the archive every second, and sends what is due to the leader.
- One lists the whole store, less often, to find other histories than the followed one.
- One reports the state to the leader, so that it is current even while the store does not respond.

The standby's replicated state holds the position, and the leader accepts an entry only if it
continues that position. A replayer therefore keeps nothing, and two of them do no harm.

A standby changes to another archive only at a `Promote` entry with its own state hash. That is how
a demoted source follows its successor (safety rule 37 in `docs/internals/safety.md`).
"""

import asyncio
import math
import time
from collections.abc import Callable
from typing import Protocol

from msgspec.structs import replace

from faunadb.backup.archive.archiver import LogEvent
from faunadb.backup.archive_format import ArchiveListing, segments_covering
from faunadb.backup.catalog import Catalog, Timeline, clocks_of, read_catalog
from faunadb.backup.encrypted_store import store_health
from faunadb.backup.member_client import MemberFailed
from faunadb.backup.role_records import UNREADABLE, recorded_role
from faunadb.backup.standby.archive_reader import ArchiveReader
from faunadb.backup.standby.batch import Batch, check_source_level
from faunadb.backup.standby.source import (
    SEED_AGAIN,
    ReplayStopped,
    SourceSelector,
    check_only_history,
    refusal,
    seed_backups,
    source_of,
)
from faunadb.backup.stores.object_store import ObjectStore, StoreFailed
from faunadb.errors import Corrupt
from faunadb.model.clock_leads import AmbiguousTime, Samples, cluster_time
from faunadb.model.codec import (
    Promote,
    Replay,
    Standby,
    changes_role,
    decode_payload,
    encode_payload,
)
from faunadb.model.role import Fencing
from faunadb.model.times import TIME_US_MAX, format_micros
from faunadb.node.admin.models import (
    AdminError,
    PromoteRequest,
    ReplayReport,
    ReplayRequest,
    ReplayResponse,
    ReplayState,
)

POLL_S = 1.0
STOPPED_POLL_S = 5.0  # A damaged segment is downloaded again in every pass.
REPORT_S = 0.5
STORE_SILENT_S = 15.0  # A request to the store is retried for much longer before it fails.
SCAN_PAUSE_S = 15.0
SCAN_PAUSE_FACTOR, SCAN_PAUSE_S_MAX = 10, 300.0  # for a store whose listing takes long
_HEALTHY = ("replaying", "waiting_for_source")


class StandbyLink(Protocol):
    """The connection to the standby's leader. Implemented by `member_client.MemberClient`."""

    async def replay(self, request: ReplayRequest) -> ReplayResponse:
        """Send a request. Raises `MemberFailed`, or `AdminError` if the leader refuses it."""
        ...


class _Moved(Exception):
    """Another replayer or a promotion has changed the standby's position."""


class Replayer:
    """Applies the archive of the cluster `selector`, `delay_s` seconds late, to a standby."""

    def __init__(
        self,
        objects: ObjectStore,
        link: StandbyLink,
        selector: SourceSelector,
        delay_s: int,
        log: LogEvent,
    ) -> None:
        self._objects = objects
        self._link = link
        self._selector = selector
        self._delay_s = delay_s
        self._log = log
        self._reader = ArchiveReader(objects, "")
        self._catalog: Catalog | None = None
        self._scan_error: ReplayStopped | None = None
        self._leader: ReplayResponse | None = None  # as of the pass in progress
        self._status = ReplayRequest(ReplayReport("waiting_for_source", "Reading the store."))
        self._source_fencing: Fencing | None = None  # as of the last pass for a failover
        self._source_clocks: Samples = ()
        self._store_busy_since_s = math.inf
        self._wake = asyncio.Event()

    async def run(self) -> None:
        """Replay until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._report_periodically())
            group.create_task(self._scan_periodically())
            while True:
                self._wake.clear()
                await self.make_pass()
                pause_s = POLL_S if self._status.report.state in _HEALTHY else STOPPED_POLL_S
                timer = asyncio.get_running_loop().call_later(pause_s, self._wake.set)
                await self._wake.wait()
                timer.cancel()

    async def make_pass(self) -> None:
        """Apply what the archive holds and is due, and report the outcome to the leader."""
        try:
            leader = self._leader = await self._link.replay(self._request())
            if leader.standby is None:
                self._catalog = None  # It will be outdated by the next demotion.
                return
            promotion = leader.promotion
            if (
                promotion
                and promotion.id != self._status.promotion_id
                and not leader.standby.source
            ):
                self._catalog = None  # The successor's archive may be newer than the last scan.
            state, message, is_complete = await self._outcome(
                promotion.request if promotion and not promotion.request.undo_demotion else None
            )
            refused = self._refused()
            report = ReplayReport(
                state,
                message or (refusal(refused) if refused else ""),
                has_later_backup=self._has_later_backup(),
                refused_objects=len(refused),
            )
            promotion_id = promotion.id if promotion else 0
            self._set_status(ReplayRequest(report, promotion_id, is_complete, self._source_fencing))
            if promotion is not None:
                await self._link.replay(self._request())
        except _Moved:
            self._wake.set()
        except MemberFailed as error:
            self._log("leader_unavailable", level="warning", error=str(error))

    async def _outcome(self, promotion: PromoteRequest | None) -> tuple[ReplayState, str, bool]:
        """Make a pass. Return the state, its message, and whether nothing due was left out."""
        try:
            if self._catalog is None:
                self._catalog = await self._in_store(read_catalog, self._objects)
            await self._select_source(is_forced=promotion is not None and promotion.force)
            lacking = await self._replay_archive(promotion)
            if promotion is not None and not promotion.token and not lacking:
                lacking = await self._read_source_role() or self._doubts()
        except ReplayStopped as stop:
            return stop.state, str(stop), False
        except AdminError as error:
            return "replay_refused", f"The leader has refused the changes: {error}.", False
        except (StoreFailed, Corrupt) as error:
            return "store_unavailable", f"The object store cannot be read: {error}.", False
        return "replaying", lacking, not lacking

    # ------------------------------------------------------------ the source

    def _timelines(self) -> list[Timeline]:
        catalog = self._catalog
        return self._selector.timelines(catalog, self._standby.source) if catalog else []

    def _followed(self) -> Timeline | None:
        return next((t for t in self._timelines() if source_of(t) == self._standby.source), None)

    def _refused(self) -> list[str]:
        """Return the objects of the source that are known to fail authentication."""
        listed = self._selector.refused(self._catalog) if self._catalog else []
        return sorted({*listed, *self._reader.refused})

    def _doubts(self) -> str:
        """Return why the followed history may not be the latest, or ""."""
        followed = self._followed()
        if followed is None or self._catalog is None:
            return ""
        own = f"{source_of(followed)}/"  # The pass has just checked that folder.
        doubts = [key for key in self._catalog.doubts(followed) if not key.startswith(own)]
        return refusal(doubts) if doubts else ""

    async def _select_source(self, *, is_forced: bool) -> None:
        """Point the reader at the archive to follow. Raises `ReplayStopped`."""
        assert self._catalog is not None
        timelines = self._timelines()
        followed = self._followed()
        if followed is None:  # The archive to follow may be one that cannot be authenticated.
            refused = self._catalog.refused_in(self._standby.source) or (
                self._catalog.doubts(timelines[-1]) if timelines else self._refused()
            )
            if refused:
                raise ReplayStopped("key_refused", refusal(refused))
        if not timelines:
            name = self._selector.cluster or self._selector.cluster_id or "another cluster"
            message = f"The store has no archive of {name}. Check the bucket, prefix and keys."
            raise ReplayStopped("waiting_for_source", message)
        source = source_of(followed or timelines[-1])
        if source != self._reader.source:
            self._reader = ArchiveReader(self._objects, source)
            self._scan_error = None
        if followed is None:
            await self._join()
        elif not is_forced:  # The rest of the followed history is still consistent.
            check_only_history(followed, timelines)
        if self._scan_error is not None:
            raise self._scan_error.with_traceback(None)

    async def _join(self) -> None:
        """Continue in the reader's archive, after the promotion of a copy of the standby's data."""
        assert self._leader is not None
        reader = self._reader
        standby = self._standby
        hints, point = await self._in_store(reader.promotions)
        hint = next((each for each in hints if each.ts >= standby.read_ts), None)
        entry = await self._in_store(reader.entry, hint.entry) if hint else None
        if hint is not None and entry is not None:
            found = decode_payload(entry.payload) if changes_role(entry.payload) else None
            expected = hint.ts, self._leader.state_hash
            if isinstance(found, Promote) and (found.ts, found.state_hash) == expected:
                check_source_level(found.feature_level, entry.index, self._leader.feature_level)
                position = Standby(
                    reader.source, entry.term, entry.index, hint.ts, 0, found.role.tenure
                )
                await self._send(Replay(position, hint.ts, ()))
                self._log("source_joined", source=reader.source, index=entry.index)
                return
        elif point.ts <= standby.read_ts:  # Its segment is written before a later read point.
            message = f"The archive {reader.source} has no promotion after this cluster's data yet."
            raise ReplayStopped("waiting_for_source", message)
        own = "" if standby.source else " That discards any writes that only this cluster has."
        raise ReplayStopped(
            "diverged",
            f"The archive {reader.source} does not continue this cluster's data, which ends at "
            f"{format_micros(self._leader.last_ts)}. {SEED_AGAIN}{own}",
        )

    async def _read_source_role(self) -> str:
        """Find out whether the source obeys a fencing record. Return why that is unknown, or ""."""
        folders = [followed.folder] if (followed := self._followed()) else []
        role = await self._in_store(recorded_role, self._objects, folders)
        self._source_fencing = role.fencing if role.is_primary else None
        return "The source's latest role record is unreadable." if role.id == UNREADABLE else ""

    def _has_later_backup(self) -> bool:
        followed = self._followed()
        until_us = self._due_us() if self._delay_s else 0
        backups = seed_backups(followed, until_us) if followed else ()
        return any(b.manifest.index > self._standby.index and not b.limit for b in backups)

    async def _scan_periodically(self) -> None:
        pause_s = SCAN_PAUSE_S
        while True:
            await asyncio.sleep(pause_s)
            began_s = time.monotonic()
            await self.scan()
            pause_s = SCAN_PAUSE_FACTOR * (time.monotonic() - began_s)
            pause_s = min(max(pause_s, SCAN_PAUSE_S), SCAN_PAUSE_S_MAX)

    async def scan(self) -> None:
        """List the whole store again, and compare the older segments that overlap."""
        if self._catalog is None:
            return
        reader = self._reader
        try:
            catalog = await asyncio.to_thread(read_catalog, self._objects)
            self._catalog = self._catalog and catalog
            if reader.source:
                await asyncio.to_thread(lambda: reader.check_overlaps(reader.listing(-1)[0]))
            self._scan_error = None
        except ReplayStopped as stop:
            self._scan_error = stop if reader is self._reader else None
        except (StoreFailed, Corrupt) as error:
            self._log("store_scan_failed", level="warning", error=str(error))

    # ------------------------------------------------------------ the entries

    @property
    def _standby(self) -> Standby:
        assert self._leader is not None
        assert self._leader.standby is not None
        return self._leader.standby

    def _due_us(self) -> int:
        """Return the latest timestamp that is due. A lead of the source prolongs the delay."""
        assert self._leader is not None
        return self._leader.now_us - self._delay_s * 1_000_000 if self._delay_s else TIME_US_MAX

    async def _replay_archive(self, promotion: PromoteRequest | None) -> str:
        """Apply the entries that are due. Return what the promotion still lacks, or ""."""
        listing, point = await self._in_store(self._reader.listing, self._standby.index)
        await self._in_store(self._reader.check_overlaps, listing)
        backups = followed.backups if (followed := self._followed()) else ()
        clocks = self._source_clocks = clocks_of(point, [each.manifest for each in backups])
        target_us = promotion.target_ts if promotion else 0
        if promotion and not promotion.is_cluster_time:
            try:
                target_us = cluster_time(clocks, target_us)
            except AmbiguousTime as error:
                return f"The target is ambiguous: {error}."
        until_us = (target_us or TIME_US_MAX) if promotion else self._due_us()
        if not await self._replay_segments(listing, until_us, splits=bool(target_us)):
            return ""
        await self._in_store(self._reader.check_end, listing, point, self._standby.index)
        if (read_ts := min(point.ts, until_us)) > self._standby.read_ts:
            await self._send(Replay(replace(self._standby, read_ts=read_ts), read_ts, ()))
        if self._standby.read_ts < target_us:
            return f"The archive ends at {format_micros(self._standby.read_ts)}, before the target."
        return ""

    async def _replay_segments(
        self, listing: ArchiveListing, until_us: int, *, splits: bool
    ) -> bool:
        """Apply the listed entries in batches, and return whether all of them were due."""
        for segment in segments_covering(listing, self._standby.index, None):
            entries = await self._in_store(self._reader.entries, segment)
            while (before := self._standby).index < segment.last:
                assert self._leader is not None
                last_ts = self._leader.last_ts
                level = self._leader.feature_level
                batch = Batch(before, last_ts, level, until_us, splits=splits)
                try:
                    all(map(batch.add, entries[before.index + 1 - segment.first :]))
                finally:  # The entries before one that stops the replay are still applied.
                    if (replay := batch.replay()).standby != before:
                        await self._send(replay)
                if batch.is_at_limit:
                    return False
        return True

    async def _send(self, replay: Replay) -> None:
        """Apply an entry. Raises `_Moved` if the pass has to begin again."""
        assert self._leader is not None
        promotion = self._leader.promotion
        request = replace(self._request(), after=self._standby, payload=encode_payload(replay))
        response = await self._link.replay(request)
        if response.standby != replay.standby:
            raise _Moved
        self._leader = response
        if self._status.report.state != "replaying":
            self._set_status(ReplayRequest(ReplayReport("replaying")))
        if response.promotion != promotion:  # Its target time may be the next entry.
            raise _Moved

    async def _in_store[*Arguments, T](
        self, work: Callable[[*Arguments], T], *arguments: *Arguments
    ) -> T:
        self._store_busy_since_s = time.monotonic()
        try:
            return await asyncio.to_thread(work, *arguments)
        finally:
            self._store_busy_since_s = math.inf

    # ------------------------------------------------------------ reports

    def _set_status(self, status: ReplayRequest) -> None:
        before = self._status.report
        report = status.report
        self._status = status
        if (report.state, report.message) != (before.state, before.message):
            level = "warning" if report.refused_objects else "info"
            level = level if report.state in _HEALTHY else "error"
            self._log("replay_state", level=level, state=report.state, message=report.message)

    def _request(self) -> ReplayRequest:
        retries = store_health(self._objects).retries
        report = replace(self._status.report, delay_s=self._delay_s, store_retries=retries)
        if time.monotonic() - self._store_busy_since_s > STORE_SILENT_S:
            message = f"The object store has not responded for over {STORE_SILENT_S:g} s."
            report = replace(report, state="store_unavailable", message=message)
            return ReplayRequest(report, source_clocks=self._source_clocks)
        return replace(self._status, report=report, source_clocks=self._source_clocks)

    async def _report_periodically(self) -> None:
        while True:
            await asyncio.sleep(REPORT_S)
            try:
                promotion = (await self._link.replay(self._request())).promotion
            except MemberFailed, AdminError:
                continue  # A pass logs it.
            if promotion is not None and promotion.id != self._status.promotion_id:
                self._wake.set()
