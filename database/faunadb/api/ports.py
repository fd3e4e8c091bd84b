"""The interfaces through which the HTTP servers call the member.

    Database         client queries, streams and pings (port 8443)
    Administration   the admin API (port 8444, see `docs/internals/admin-api.md`)

They are structural protocols, so the `node` package never imports `api`. The request and response
types are in `node.query` and `node.admin.models`.

Note: `Database.submit` is synchronous, and there is no task per request. It calls `reply` exactly
once, on the event loop, either before it returns or later.
"""

from collections.abc import AsyncGenerator, Callable, Mapping
from typing import Literal, Protocol

import msgspec

from faunadb.disk.stream.blocks import Position
from faunadb.model.audit import Actor
from faunadb.node.activity.models import Activity, ActivityRequest
from faunadb.node.admin.models import (
    ClientCluster,
    ClockReport,
    ClusterReport,
    ClusterStatus,
    CompactionReport,
    ConfigurationReport,
    FencingRequest,
    InitReport,
    InitRequest,
    MemberName,
    MembershipRequest,
    OpenRequest,
    PrepareRequest,
    PromoteRequest,
    ReadPointReport,
    ReplayRequest,
    ReplayResponse,
    RoleReport,
    RoleRequest,
    RootSecretSet,
    SettleRequest,
    TransferLeaderRequest,
)
from faunadb.node.call import Call
from faunadb.node.requests import Caller, Cancel, Query, Reply
from faunadb.node.state.read_watches import ReadWatches
from faunadb.node.state.subscriptions import Subscriptions
from faunadb.node.tenants.tenant import TenantPath
from faunadb.raft.entries import MemberId

PingScope = Literal["node", "read", "write", "all"]


class Secret(msgspec.Struct, frozen=True):
    """A parsed bearer secret of the form `secret[:db-path][:role]`."""

    key: str
    database: tuple[str, ...] = ()
    role: str | None = None  # admin | server | server-readonly | client | @role/Name | @doc/C/1


Audit = Callable[[str, dict[str, object]], None]  # writes an action and its fields to the audit log


def no_audit(_action: str, _fields: dict[str, object]) -> None:
    """Discard an audit entry."""


class Database(Protocol):
    """The operations of a member that the client API needs."""

    def tenant(self, caller: Caller) -> TenantPath:
        """Return the tenant that the resources of an authenticated caller are charged to."""
        ...

    def submit(self, call: Call) -> None:
        """Evaluate the call's query, and pass the outcome to its `reply`. Never raises."""
        ...

    def accepts(self, caller: Caller) -> bool | None:
        """Return whether the member's own state, which may be stale, authenticates `caller`.

        None means that the secret is genuine, but that only a query can find out its roles.
        """
        ...

    def read_here(self, query: Query, reply: Reply) -> Cancel | None:
        """Evaluate an event query on the locally applied state, without contacting the leader."""
        ...

    def applied_ts(self) -> int:
        """Return the timestamp up to which subscribers have been notified, in microseconds."""
        ...

    @property
    def subscriptions(self) -> Subscriptions:
        """The key ranges that event streams watch. This member must have joined a cluster."""
        ...

    def read_watches(self) -> ReadWatches | None:
        """Return the watches of live queries, or None before this member has joined a cluster."""
        ...

    def now_us(self) -> int:
        """Return this member's estimate of the cluster time. It must have joined a cluster."""
        ...

    def ping(self, scope: PingScope) -> bool:
        """Return whether the member can serve `scope`.

        "node" always succeeds, "read" requires data, and "write" requires a leader.
        """
        ...

    def members(self) -> ClientCluster | None:
        """Return the members that clients can use, or None before this one has joined a cluster."""
        ...

    def is_root_admin_key(self, caller: Caller) -> bool:
        """Return whether the member's own state has `caller` as a root database admin key."""
        ...

    def activity(
        self, caller: Caller, request: ActivityRequest, done: Callable[[Activity], None]
    ) -> None:
        """Carry out `request` on all members and call `done` once, or raise `FaunaError`."""
        ...

    def status(self, done: Callable[[ClusterStatus | None], None]) -> None:
        """Call `done` once with the figures of all members, or None if this one is not a member."""
        ...


class SnapshotStream(msgspec.Struct, frozen=True):
    """The remaining blocks of a snapshot. The caller must always call `close`."""

    incarnation: int
    incarnation_salt: str  # 32 hex digits
    size_bytes: int  # an estimate for the entire snapshot
    chunks: AsyncGenerator[bytes]
    close: Callable[[], None]


class LogStream(msgspec.Struct, frozen=True):
    """Committed entries from the requested index up to `last`, encoded as records."""

    incarnation: int
    incarnation_salt: str  # 32 hex digits
    last: int  # below the requested index if there are no entries
    chunks: AsyncGenerator[bytes]


class RoleAdministration(Protocol):
    """The operations that make a cluster a standby or a primary. They may raise `AdminError`."""

    async def demote(self, request: RoleRequest, on_proposed: Callable[[], None]) -> RoleReport: ...

    async def promote(
        self, request: PromoteRequest, on_proposed: Callable[[], None]
    ) -> RoleReport: ...

    async def settle(
        self, request: SettleRequest, on_proposed: Callable[[], None]
    ) -> RoleReport: ...

    async def set_fencing(
        self, request: FencingRequest, on_proposed: Callable[[], None]
    ) -> RoleReport: ...

    async def replay(self, request: ReplayRequest) -> ReplayResponse: ...


class Administration(Protocol):
    """The operations of the admin API. All but `metrics` and `ready` may raise `AdminError`."""

    @property
    def standby(self) -> RoleAdministration: ...

    async def cluster(self) -> ClusterReport: ...

    async def init(self, request: InitRequest) -> InitReport: ...

    async def open(self, request: OpenRequest) -> None: ...

    async def prepare(self, request: PrepareRequest) -> None: ...

    async def membership(self, request: MembershipRequest) -> ConfigurationReport: ...

    async def transfer(self, request: TransferLeaderRequest) -> MemberName: ...

    async def confirm_clock(self) -> ClockReport: ...

    async def read_point(self) -> ReadPointReport: ...

    async def load(self, body: bytes, actor: Actor, source: str) -> bytes:
        """Carry out an encoded step of a load, and return its `LoadResponse` in JSON."""
        ...

    async def set_root_secrets(self, request: RootSecretSet) -> None:
        """Accept these root secrets from now on, unless a later generation has been loaded."""
        ...

    def drain(self) -> None:
        """Begin to move this member's clients to other members, before it is removed."""
        ...

    def compaction(self, *, start: bool) -> CompactionReport:
        """Report on the compaction of the state file. With `start`, queue one first."""
        ...

    async def snapshot(self, after: Position, *, fresh: bool) -> SnapshotStream:
        """Continue a snapshot after a block, or begin a new one if that is not possible.

        With `fresh`, the snapshot contains every write acknowledged before this call.
        """
        ...

    def report_mismatch(self) -> None:
        """Record that a snapshot of this member did not match its state hash."""
        ...

    async def log(self, start: int) -> LogStream:
        """Open the log from index `start` up to at most the current commit index."""
        ...

    def record_archived(self, incarnation_salt: str, index: int) -> None:
        """Keep the log after `index` for the archiver, or all of it if the salt differs."""
        ...

    def suggest_addresses(self, addresses: Mapping[MemberId, str]) -> None:
        """Dial these peers at these IP addresses before those that DNS returns."""
        ...

    def metrics(self) -> bytes: ...

    def ready(self) -> str:
        """Return "" if the member is ready, otherwise a one-word reason."""
        ...
