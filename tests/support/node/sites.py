"""In-memory clusters that share only object stores, with the shipped archiver and replayer.

Nothing runs by itself. `Site.archive` and `Site.replay` each make one pass. Time passes only while
such a call waits, and in `Sites.skip`.
"""

import asyncio
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

import msgspec
import pytest

from faunadb.backup.archive.archiver import ArchiveLimits, Archiver
from faunadb.backup.archive_format import Incarnation, archive_folder
from faunadb.backup.member_client import LogBatch, MemberFailed, MemberLogStatus, Survey
from faunadb.backup.standby.replayer import Replayer
from faunadb.backup.standby.source import SourceSelector
from faunadb.backup.stores.object_store import ObjectStore
from faunadb.model.codec import Standby
from faunadb.model.role import Role, seeded
from faunadb.node.admin import standby
from faunadb.node.admin.models import (
    AdminError,
    PromoteRequest,
    ReadPointReport,
    ReplayReport,
    ReplayRequest,
    ReplayResponse,
    RoleRequest,
    SettleRequest,
)
from faunadb.node.member import TICK_S
from faunadb.node.requests import Query
from faunadb.node.routing.messages import ReadPoint, ReadPointRequest
from faunadb.raft.entries import Entry, Index
from faunadb.store.keyspace.ports import KeyValue
from faunadb.store.replicated.metadata import StateMetadata, metadata_pair
from support.node.cluster import Cluster, Host
from support.recoverability.fakes import MemoryObjectStore, VirtualLoop
from support.store import MemoryKeyValue

INCARNATION = Incarnation(1, "5a" * 16)
LIMITS = ArchiveLimits(every_s=0.0, poll_s=TICK_S, read_point_s=0.0)


def _ignore(*_args: object, **_fields: object) -> None:
    pass


class Sites:
    """The event loop and the time of several clusters."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.loop, self.all = VirtualLoop(), list["Site"]()
        self.now_s = 0.0
        monkeypatch.setattr(time, "monotonic", lambda: self.now_s)
        monkeypatch.setattr(standby, "monotonic", lambda: self.now_s)

    def add(self, size: int = 1, *, follows: Site | None = None, delay_s: int = 0) -> Site:
        """Start an empty cluster. A standby replays the archive of its source from the start."""

        def make_kv(_member: int) -> KeyValue:
            kv = MemoryKeyValue()
            if follows is not None:
                with kv.write() as writer:
                    position = Standby(follows.folder, 0, 0, 0)
                    writer.put_many(
                        [metadata_pair(StateMetadata(role=seeded(0), standby=position))]
                    )
            return kv

        site = Site(self, Cluster(size, now_s=self.now_s, make_kv=make_kv), len(self.all) + 1)
        site.cluster.elect()
        self.all.append(site)
        self.skip(site.cluster.now_s - self.now_s)
        if follows is not None:
            site.follow(follows.store, delay_s)
        return site

    def skip(self, seconds: float) -> None:
        """Move all clocks ahead, and deliver only one tick."""
        self.now_s += seconds
        for site in self.all:
            site.cluster.now_s = self.now_s - TICK_S
            site.cluster.tick()

    def tick(self, ticks: int = 1) -> None:
        for _ in range(ticks):
            self.skip(TICK_S)

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Deliver ticks until `work` has ended."""
        task = self.loop.create_task(work)
        while not self.loop.run_until_complete(asyncio.wait([task], timeout=TICK_S))[0]:
            self.tick()
        return task.result()


class Site:
    """A cluster with its own store. It is also the connection of its archiver and its replayer."""

    replayer: Replayer

    def __init__(self, sites: Sites, cluster: Cluster, number: int) -> None:
        self.sites, self.cluster, self.cluster_id = sites, cluster, f"{number:032x}"
        self.store = MemoryObjectStore()
        self.folder = archive_folder(self.cluster_id, INCARNATION)
        self.role_changes = 0  # those that would have been audited
        self._admins = {host.id: _admin(host) for host in cluster.hosts}

    @property
    def leader(self) -> Host:
        return self.cluster.leaders()[-1]

    @property
    def admin(self) -> standby.StandbyAdmin:
        return self._admins[self.leader.id]

    @property
    def record(self) -> StateMetadata:
        self.leader.state.flush()
        return self.leader.state.record

    @property
    def log(self) -> list[Entry]:
        """The committed entries."""
        core = self.leader.member.core
        return [*core.entries_after(Index(0))[: core.commit]]

    def change_leader(self) -> None:
        """Cut off the leader until another member has been elected."""
        old = self.leader
        self.cluster.isolate(old)
        while not self.cluster.leaders() or self.leader is old:
            self.sites.tick()
        self.cluster.heal()
        self.sites.tick(15)

    def archive(self, store: ObjectStore | None = None) -> None:
        """Run a new archiver until it has written one segment and a read point."""
        source = _Logs(self)
        archiver = Archiver(
            self.cluster_id, store or self.store, source, LIMITS, _ignore, cluster="shop/orders"
        )

        async def work() -> None:
            task = asyncio.create_task(archiver.run())
            while not (archiver.status().read_point_ts or task.done()):  # noqa: ASYNC110
                await asyncio.sleep(TICK_S)
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task

        self.sites.run(work())

    def follow(self, store: ObjectStore, delay_s: int = 0) -> None:
        """Replace the replayer by a new one."""
        selector = SourceSelector(self.cluster_id, "orders")
        self.replayer = Replayer(store, _Link(self), selector, delay_s, _ignore)

    def replay(self) -> ReplayReport:
        """Make a pass, and return the state that the replayer reports afterwards."""
        for _ in range(2):  # Each pass begins with a report of the one before.
            self.sites.run(self.replayer.make_pass())
        report = self.admin.report(self.leader.member)
        assert report is not None
        assert report.replay is not None
        return report.replay

    def demote(self, **fields: Any) -> str:
        """Request a demotion. Return the token, or the error with its code."""
        try:
            demotion = self.admin.demote(RoleRequest(**fields), self._count_role_change)
            return self.sites.run(demotion).token
        except AdminError as error:
            return f"{error.code}: {error}"

    def promote(self, *, replays: bool = True, **fields: Any) -> str:
        """Request a promotion while the replayer runs. Return "", or the error with its code."""

        async def work() -> None:
            request = PromoteRequest(**fields)
            task = asyncio.create_task(self.admin.promote(request, self._count_role_change))
            while not (await asyncio.wait([task], timeout=5 * TICK_S))[0]:
                if replays:
                    await self.replayer.make_pass()
            await task

        try:
            self.sites.run(work())
        except AdminError as error:
            return f"{error.code}: {error}"
        return ""

    def settle(self, role: Role) -> None:
        self.sites.run(self.admin.settle(SettleRequest(role), self._count_role_change))

    def _count_role_change(self) -> None:
        self.role_changes += 1


class _Driver:
    """The part of `MemberDriver` that the admin operations use. The next tick ends the batch."""

    def __init__(self, host: Host) -> None:
        self.member = host.member

    def act[T](self, event: Callable[..., T], *arguments: Any) -> T:
        return event(*arguments)


def _admin(host: Host) -> standby.StandbyAdmin:
    driver: Any = _Driver(host)
    return standby.StandbyAdmin(lambda: (driver, host.member))


class _Link:
    def __init__(self, site: Site) -> None:
        self._site = site

    async def replay(self, request: ReplayRequest) -> ReplayResponse:
        received = msgspec.msgpack.decode(msgspec.msgpack.encode(request), type=ReplayRequest)
        if not self._site.cluster.leaders():
            raise MemberFailed("no member is the leader")
        try:
            return await self._site.admin.replay(received)
        except AdminError as error:
            if error.code == "replay_refused":
                raise
            raise MemberFailed(str(error)) from None


class _Logs:
    def __init__(self, site: Site) -> None:
        self._site = site

    async def survey(self) -> Survey:
        commit, role = len(self._site.log), self._site.record.role
        return Survey((MemberLogStatus("leader", INCARNATION, commit, True, role),), ())

    async def read(self, _address: str, start: int, _bytes_max: int) -> LogBatch:
        log = self._site.log
        return LogBatch(INCARNATION, len(log), log[start - 1 :])

    async def read_point(self, _address: str) -> ReadPointReport:
        clocks = self._site.admin.clock_samples(self._site.leader.member)
        points = asyncio.Queue[ReadPoint]()
        leadership = self._site.leader.member.leadership
        leadership.read_point(ReadPointRequest(0, 1, 0), points.put_nowait)
        if not (point := await points.get()).ts:
            raise MemberFailed("no read point was confirmed")
        return ReadPointReport(*INCARNATION, point.index, point.ts, clocks)


def served(host: Host, request: Query) -> Any:
    """Return the outcome of a query, after the workers have evaluated it if they had to."""
    outcomes = host.submit(request)
    host.cluster.pump()
    for each in host.cluster.hosts:
        while each.workers.jobs:
            each.workers.evaluate()()
            host.cluster.pump()
    (outcome,) = outcomes
    return outcome
