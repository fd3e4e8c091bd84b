"""The members of one incarnation in `fake_site`, with the shipped logic for roles and fencing.

The admin operations, the enforcer of the fencing record and the write permit are the shipped
classes. They run on a stand-in for a leader that commits every entry at once. The replayer is an
imitation, and the data is a list of writes.
"""

import hashlib
from collections import deque
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, NamedTuple, Protocol
from unittest import mock

import msgspec
from msgspec.structs import replace

from fauna_operator.errors import Refused
from fauna_operator.model import MemberResponse
from faunadb.backup.archive_format import Incarnation, archive_folder
from faunadb.model.codec import Promote, RoleEntry, Standby, standby_after
from faunadb.model.role import Role, RoleChange, Tenure
from faunadb.node.admin import standby
from faunadb.node.admin.fencing import fencing_report
from faunadb.node.admin.models import (
    AdminError,
    FencingRequest,
    PromoteRequest,
    ReplayReport,
    ReplayRequest,
    ReplayState,
    RoleRequest,
    SettleRequest,
)
from faunadb.node.cluster.write_permit import WritePermit
from faunadb.node.fencing.enforcer import Enforcer
from faunadb.node.leader.standby import StandbyLeader
from faunadb.store.replicated.metadata import Promotion, StateMetadata
from faunadb_sim.fencing.records import Event, RecordBucket, RecordLink

POLLS = 6  # of one admin request
REQUESTS: dict[str, tuple[str, type[msgspec.Struct]]] = {
    "/cluster/demote": ("demote", RoleRequest),
    "/cluster/promote": ("promote", PromoteRequest),
    "/cluster/fencing": ("set_fencing", FencingRequest),
    "/cluster/role": ("settle", SettleRequest),
}


class Write(NamedTuple):
    """An acknowledged write. `database` is "create" or "drop" if it does that to the database."""

    ts: int  # in Unix microseconds
    site: str
    database: str = ""


@dataclass(frozen=True)
class Data:
    """The content of a cluster. `origin` is the ID of the cluster that began it empty."""

    origin: str
    writes: tuple[Write, ...] = ()

    @property
    def last_us(self) -> int:
        return self.writes[-1].ts if self.writes else 0

    @property
    def has_database(self) -> bool:
        return next((w.database for w in reversed(self.writes) if w.database), "") == "create"

    def extends(self, other: Data) -> bool:
        return (self.origin, self.writes[: len(other.writes)]) == (other.origin, other.writes)

    def __deepcopy__(self, _memo: object) -> Data:
        return self


class Point(NamedTuple):
    """A state in an archive. `demoted_us` and `tenure` are as in `Standby`."""

    data: Data
    incarnation: int
    demoted_us: int
    tenure: Tenure
    archive: str  # the folder


class Change(NamedTuple):
    """A committed change of the role."""

    record: RoleChange
    before: Role
    after: Role
    data: Data


class Surroundings(Protocol):
    """What the members need from their site."""

    name: str
    changes: list[Change]

    def now_us(self) -> int: ...

    def read_source(self) -> tuple[Point, Role] | ReplayState | None:
        """Return the source's last point and role, or an obstacle, or None without a replayer."""


class Members:
    """One incarnation. It stands for the parts of a `Member` that the role logic uses."""

    own_id = 1
    core = SimpleNamespace(leader=own_id, transferring_to=0)

    def __init__(
        self, site: Surroundings, cluster_id: str, number: int, data: Data, record: StateMetadata
    ) -> None:
        self.site, self.record, self.pod_uid = site, record, ""
        self.identity = SimpleNamespace(
            cluster_id=bytes.fromhex(cluster_id),
            incarnation=number,
            incarnation_salt=f"{cluster_id[:8]}/{number}".encode(),
        )
        self.member = self.state = self.leadership = self.callers = self
        self.cluster_clock = SimpleNamespace(latest_us=self.now_us)
        self.leader = self.steady_leader = _Leader(self)
        self.permit = WritePermit(self.identity.incarnation_salt.hex(), self._untyped)
        self.link: RecordLink | None = None
        self.last_index = self._last_us = 0
        self._exchanges = deque[Callable[[], Event]]()
        self.store(data)
        self.snapshot = data, self.record  # from before the latest demotion

    def start(self, pod_uid: str, bucket: RecordBucket | None, site: str, since_us: int) -> None:
        """Start a new process. `site` and `since_us` are as in the settings of a member."""
        lease, self.pod_uid = self.permit.lease, pod_uid
        self.permit = WritePermit(self.identity.incarnation_salt.hex(), self._untyped)
        self.permit.standby_since_us = since_us
        self.fencing = Enforcer(self._untyped.identity, *[self._untyped] * 4)
        self.admin = standby.StandbyAdmin(self._require_leader)
        self.link = RecordLink(bucket, self._exchange) if bucket else None
        if self.link is not None:
            self.permit.renew(lease)
            self.fencing.connect(self.link, site)

    @property
    def role(self) -> Role:
        return self.record.role

    @property
    def is_primary(self) -> bool:
        """Whether the cluster is a primary, as far as its members know."""
        return self.role.is_primary and self.permit.obstacle(self.role) != "reverted"

    @property
    def is_writable(self) -> bool:
        return self.role.is_primary and not self.permit.obstacle(self.role)

    @property
    def point(self) -> Point:
        record, number = self.record, self.identity.incarnation
        archive = archive_folder(self.identity.cluster_id.hex(), Incarnation(number, "salt"))
        return Point(self.data, number, record.demoted_us, self.fencing.tenure, archive)

    def store(self, data: Data) -> None:
        digest = hashlib.sha256(repr((data.origin, data.writes[-1:])).encode()).digest()[:16]
        self.data, self.record = data, replace(self.record, last_ts=data.last_us, state_hash=digest)

    def write(self, database: str = "") -> None:
        write = Write(self._next_ts(), self.site.name, database)
        self.store(Data(self.data.origin, (*self.data.writes, write)))

    def commit(self, entry_at: Callable[[int, int], RoleEntry]) -> None:
        ts, record = self._next_ts(), self.record
        entry = entry_at(ts, record.last_ts)
        if record.role.is_primary and not entry.role.is_primary:
            self.snapshot = self.data, record
        self.record = replace(
            record,
            role=entry.role,
            standby=standby_after(record.standby, (1, self.last_index), entry),
            promotion=Promotion(self.last_index, ts, record.last_ts)
            if isinstance(entry, Promote)
            else record.promotion,
        )
        if entry.role.history and (change := entry.role.history[-1]).ts == ts:
            self.site.changes.append(Change(change, record.role, entry.role, self.data))

    def step(self) -> None:
        """Do the periodic work of a member, and make a pass of the replayer."""
        self.fencing.tick()
        while self._exchanges:
            self._exchanges.popleft()()()
        if self.record.standby is not None and (found := self.site.read_source()) is not None:
            self._replay(found)

    def respond(self, response: MemberResponse) -> MemberResponse:
        """Add what `GET /cluster` reports about the role."""
        reports = {
            "cluster_role": self.role,
            "standby": self.admin.report(self._untyped),
            "promotion": standby.promotion_report(self.record),
            "fencing": fencing_report(self._untyped),
            "clock": {"time_us": self.now_us()},
        }
        return msgspec.convert(
            msgspec.to_builtins(response) | msgspec.to_builtins(reports), MemberResponse
        )

    async def administer(self, path: str, body: Mapping[str, Any]) -> None:
        method, request_type = REQUESTS[path]
        try:
            await getattr(self.admin, method)(msgspec.convert(body, request_type), lambda: None)
        except AdminError as error:
            raise Refused(error.message, code=error.code) from None

    # -- The replayer --------------------------------------------------------------------------

    def _replay(self, found: tuple[Point, Role] | ReplayState) -> None:
        state = found if isinstance(found, str) else self._follow(found[0])
        request = ReplayRequest(ReplayReport(state))
        if promotion := _result(self.admin.replay(request)).promotion:
            fencing = (
                None if isinstance(found, str) or not found[1].is_primary else found[1].fencing
            )
            request = ReplayRequest(request.report, promotion.id, state == "replaying", fencing)
            _result(self.admin.replay(request))

    def _follow(self, theirs: Point) -> ReplayState:
        assert self.record.standby is not None
        if not self.record.standby.source and self.data.extends(theirs.data):
            return "waiting_for_source"
        if not theirs.data.extends(self.data):
            return "diverged"
        self.store(theirs.data)
        self.record = replace(self.record, standby=position_at(theirs, theirs.archive))
        return "replaying"

    # -- The interfaces of a member, its driver, its clock and its random numbers --------------

    def now_us(self) -> int:
        return self.site.now_us()

    def uptime_us(self) -> int:
        return self.site.now_us()

    def bytes(self, size: int) -> bytes:
        return self._next_ts().to_bytes(size)

    def act[T](self, event: Callable[..., T], *arguments: Any) -> T:
        return event(*arguments)

    @property
    def _untyped(self) -> Any:
        return self

    def _require_leader(self) -> Any:
        return self, self

    def _exchange(self, serve: Callable[[], Event]) -> None:
        self._exchanges.append(serve)

    def _next_ts(self) -> int:
        self._last_us = max(self.now_us(), self._last_us + 1)
        return self._last_us


class _Leader(StandbyLeader):
    """A leader in either role, whose entries commit at once."""

    def __init__(self, members: Members) -> None:
        self._members, self.final_index = members, members.record.applied[1]  # type: ignore[assignment]
        self.read_index = SimpleNamespace(join=lambda done: done(True))  # type: ignore[assignment]

    @property
    def role(self) -> Role:  # type: ignore[override]
        return self._members.role

    @property
    def standby(self) -> Standby | None:  # type: ignore[override]
        return self._members.record.standby

    @property
    def is_open(self) -> bool:
        return self._members.record.open_for_clients

    def end_with(self, command_at: Callable[[int, int], RoleEntry]) -> bool:
        self._members.commit(command_at)
        return True


def position_at(point: Point, source: str) -> Standby:
    """Return the position of a standby whose data ends at `point`."""
    read_ts = max(point.data.last_us, point.demoted_us)
    return Standby(source, 1, len(point.data.writes), read_ts, point.demoted_us, point.tenure)


@contextmanager
def virtual_time(now_s: Callable[[], float]) -> Iterator[None]:
    """Give the admin operations another clock, and let the members work while they wait."""

    async def polls(members: Members, _timeout_s: float) -> AsyncIterator[None]:
        for _ in range(POLLS):
            yield
            members.step()

    with mock.patch.multiple(standby, monotonic=now_s, _polls=polls):
        yield


def _result[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never waits."""
    try:
        work.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("the coroutine waits")
