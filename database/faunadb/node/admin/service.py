"""The admin operations of a member: status, bootstrap, membership and leadership transfer.

The HTTP interface is documented in `docs/internals/admin-api.md`. Status reports show only the
committed configuration, read after a ReadIndex round (safety rule 24 in
`docs/internals/safety.md`). The Raft core performs the compare-and-set of a membership change, and
this module translates its result.

Note: a process with an empty data directory has no `Member` until it is bootstrapped or added to a
cluster. `MemberAdmin.node` is None until then.
"""

import asyncio
from collections.abc import Callable
from http import HTTPStatus
from typing import Protocol

import msgspec

from faunadb.errors import FaunaError
from faunadb.model.audit import Actor
from faunadb.model.codec import FEATURE_LEVEL, QueryResponse
from faunadb.node.admin.fencing import fencing_report
from faunadb.node.admin.load import run_load_step, run_write
from faunadb.node.admin.models import (
    AdminError,
    AdminErrorCode,
    ClockReport,
    ClusterReport,
    ConfigurationId,
    ConfigurationReport,
    DiskReport,
    InitReport,
    InitRequest,
    MemberName,
    MembershipRequest,
    OpenRequest,
    PeerRejectionReport,
    PeerReport,
    PositionReport,
    PrepareRequest,
    ProgressReport,
    ReadPointReport,
    TransferLeaderRequest,
)
from faunadb.node.admin.standby import StandbyAdmin, promotion_report
from faunadb.node.call import Call
from faunadb.node.driver import MemberDriver
from faunadb.node.member import TICK_S, Member
from faunadb.node.requests import Caller, Fql, LoadStep, Outcome, Query
from faunadb.node.routing.messages import ReadPoint, ReadPointRequest
from faunadb.ports import Identity
from faunadb.raft.entries import Configuration, EntryId, Index, MemberId, Peer, Term
from faunadb.raft.events import ChangeOp, ChangeRequested, ChangeResult

CONFIRM_TIMEOUT_S = 1.0  # without a quorum by then, the report omits the configuration
CHANGE_TIMEOUT_S = 10.0
TRANSFER_TIMEOUT_S = 2.0  # at least; two election timeouts if those are longer
CLOCK_REPORTS_WAIT_S = 1.5  # every running voter reports its clock within this time
POLL_S = 0.005
PREPARE_TIMEOUT_MS = 5000
CATCH_UP_TIMEOUT_MS = 10_000
_NULL_QUERY = b'{"query": "null"}'  # the cheapest read-only query
_EMPTY_DIRECTORY = (
    "the data directory is empty; initialize a cluster or add this member as a learner"
)
_NOT_COMMITTED = "the change was proposed but has not committed; check GET /cluster for the outcome"


class StartupIdentity(msgspec.Struct, frozen=True):
    """A member's identity from its command line, known before it has a data directory."""

    cluster_id: bytes
    incarnation: int
    member_id: MemberId
    name: str
    version: str


class PeerInfo(msgspec.Struct, frozen=True):
    """The details that a peer sent in its connection handshake."""

    nonce: bytes
    version: str
    feature_level: int


class ServerContext(Protocol):
    """The server's data directory, disk and peer connections, as admin operations need them."""

    def peer_info(self, member: MemberId) -> PeerInfo | None: ...

    def disk(self) -> DiskReport: ...

    def checkpoint(self) -> EntryId | None: ...

    async def bootstrap(self, request: InitRequest) -> Identity:
        """Create a cluster in the empty directory and start the member. Raises `AdminError`."""
        ...

    def refused_by(self) -> tuple[PeerRejectionReport, ...]:
        """Return the peers that reject this member, and why (safety rules 22, 24 and 25)."""
        ...


class MemberAdmin:
    """Carries out admin requests. The async methods raise `AdminError` on failure.

    The server sets `node`, `removed` and `recovering` as the member's life cycle advances.
    """

    def __init__(self, startup: StartupIdentity, server: ServerContext) -> None:
        self._startup = startup
        self._server = server
        self.driver: MemberDriver | None = None
        self.standby = StandbyAdmin(self._require_leader)
        self.removed = False
        self.recovering = False  # true while the data directory is being read

    @property
    def _member(self) -> Member | None:
        return self.driver.member if self.driver is not None else None

    async def cluster(self) -> ClusterReport:
        """Return this member's status. Only a confirmed leader includes the configuration."""
        self._require_recovered()
        member = self._member
        if member is None:
            return self._waiting_report()
        committed = None
        if member.leadership.leader is not None and await self._confirm_leadership():
            committed = self._configuration(member)
        core = member.core
        state = member.state
        identity = member.identity
        state.start_flush()  # Mismatches are found when their entries are stored.
        checkpoint = self._server.checkpoint()
        return ClusterReport(
            version=self._startup.version,
            feature_level=FEATURE_LEVEL,
            cluster_feature_level=state.record.feature_level,
            state="removed" if self.removed else "member",
            cluster_id=identity.cluster_id.hex(),
            incarnation=identity.incarnation,
            incarnation_salt=identity.incarnation_salt.hex(),
            member_id=identity.member_id,
            name=self._startup.name,
            nonce=identity.nonce.hex(),
            role=core.role.value,
            term=core.term,
            leader=_member_name(core.leader, core.configuration.value),
            leader_silent_ms=core.leader_silent_ticks * 10,
            applied=state.applied,
            commit=core.commit,
            leader_commit=core.leader_commit,
            lag_ms=round(member.readiness.lag_s * 1000),
            serving=member.readiness.state if core.storage.has_state else "no_state",
            blocks_election=core.storage.blocks_election,
            last=core.last.index,
            last_term=core.last.term,
            open=state.is_open,
            txn_ts=state.last_ts,
            ts_ceiling=state.ceiling_us,
            checkpoint=PositionReport(checkpoint.term, checkpoint.index) if checkpoint else None,
            disk=self._server.disk(),
            writes=None
            if member.leadership.leader is None
            else member.disk_admission.level().label,
            configuration=committed,
            members=self._progress(member) if committed is not None else None,
            refused_by=self._server.refused_by(),
            clock=_clock_report(member),
            cluster_role=state.record.role,
            fencing=fencing_report(member),
            standby=self.standby.report(member),
            promotion=promotion_report(state.record),
            mismatches=tuple(state.mismatches.latest),
        )

    async def init(self, request: InitRequest) -> InitReport:
        """Bootstrap a one-member cluster. Repeating the request returns the same identity."""
        self._require_recovered()
        cluster_id = _parse_hex_id(request.cluster_id)
        if (cluster_id, request.incarnation) != (
            self._startup.cluster_id,
            self._startup.incarnation,
        ):
            raise AdminError(
                "invalid_request",
                f"this member was started with cluster ID {self._startup.cluster_id.hex()} and "
                f"incarnation {self._startup.incarnation}; the request must use the same values",
            )
        member = self._member
        identity = member.identity if member else await self._server.bootstrap(request)
        if (identity.cluster_id, identity.incarnation) != (cluster_id, request.incarnation):
            raise AdminError(
                "already_initialized",
                f"the data directory belongs to cluster {identity.cluster_id.hex()}, "
                f"incarnation {identity.incarnation}",
            )
        return InitReport(
            cluster_id=identity.cluster_id.hex(),
            incarnation=identity.incarnation,
            incarnation_salt=identity.incarnation_salt.hex(),
            member_id=identity.member_id,
            nonce=identity.nonce.hex(),
        )

    async def open(self, request: OpenRequest) -> None:
        """Enable client writes, once the committed configuration has enough voters."""
        node, member = self._require_leader()
        leadership = member.leadership
        if leadership.is_open:
            return
        _require_voters(member, request.voters)
        node.act(leadership.enable_writes)
        await self._wait_until(lambda: leadership.is_open, CHANGE_TIMEOUT_S, "outcome_unknown")

    async def prepare(self, request: PrepareRequest) -> None:
        """Run a query that must precede every write of a client."""
        node, member = self._require_leader()
        if member.leadership.is_open or member.state.record.standby is not None:
            return
        _require_voters(member, request.voters)
        body = msgspec.json.encode({"query": request.query, "arguments": request.arguments})
        caller = Caller(path=request.path, ignores_limits=True)
        query = Query(Fql(body, "simple"), caller, PREPARE_TIMEOUT_MS)
        outcome = await run_write(node, query, is_preparation=True)
        if not isinstance(outcome, QueryResponse):
            raise AdminError("unavailable", f"the query has no result; repeat it: {outcome!r}")
        if outcome.http_status != HTTPStatus.OK:
            raise AdminError(
                "unavailable" if outcome.http_status > HTTPStatus.CONFLICT else "invalid_request",
                f"the query has failed: {outcome.data.decode()}",
            )

    async def membership(self, request: MembershipRequest) -> ConfigurationReport:
        """Carry out one membership change, and return the committed configuration."""
        node, member = self._require_leader()
        expected = request.expected
        identity = member.identity
        if expected.incarnation != identity.incarnation or (
            expected.salt is not None and expected.salt != identity.incarnation_salt.hex()
        ):
            raise AdminError(
                "configuration_changed",
                f"the cluster's incarnation ({identity.incarnation}) or its salt differs from the "
                f"expected one ({expected.incarnation}); read GET /cluster and retry",
                configuration=self._configuration(member),
            )
        peer = Peer(
            MemberId(request.member.id),
            request.member.name or "",
            _parse_hex_id(request.member.nonce) if request.member.nonce else b"",
        )
        expected_id = EntryId(Term(expected.term), Index(expected.index))
        future: asyncio.Future[ChangeResult] = asyncio.get_running_loop().create_future()

        def make_request(token: int) -> ChangeRequested:
            outgoing = MemberId(request.outgoing or 0)
            return ChangeRequested(token, ChangeOp(request.op), peer, expected_id, outgoing)

        def resolve(response: ChangeResult) -> None:
            if not future.done():
                future.set_result(response)

        node.act(lambda: member.change_membership(make_request, resolve))
        try:
            response = await asyncio.wait_for(future, CHANGE_TIMEOUT_S)
        except TimeoutError:
            raise AdminError("outcome_unknown", _NOT_COMMITTED) from None
        report = self._configuration(member)
        if response.error and member.leadership.leader is None:
            raise AdminError("outcome_unknown", response.error)
        if response.error:
            stale = response.at != expected_id
            code: AdminErrorCode = "configuration_changed" if stale else "change_refused"
            raise AdminError(code, response.error, configuration=report)
        return report

    async def transfer(self, request: TransferLeaderRequest) -> MemberName:
        """Transfer leadership, and return the new leader."""
        node, member = self._require_leader()
        own_id = member.own_id
        node.act(lambda: member.transfer_leadership(MemberId(request.to or 0)))
        timeout_s = max(TRANSFER_TIMEOUT_S, 2 * member.core.election_timeout_ticks * TICK_S)
        await self._wait_until(
            lambda: member.core.leader not in {0, own_id}, timeout_s, "unavailable"
        )
        leader = _member_name(member.core.leader, member.core.configuration.value)
        if leader is None:
            raise AdminError(
                "unavailable", "this member no longer leads; the new leader is unknown"
            )
        return leader

    async def confirm_clock(self) -> ClockReport:
        """Make cluster time follow the wall clocks at once, and return the result.

        It waits for new reports, so that it confirms the clocks as they are after the call.
        """
        self._require_leader()
        await asyncio.sleep(CLOCK_REPORTS_WAIT_S)
        is_confirmed = await self._confirm_leadership()
        node, member = self._require_leader()
        if is_confirmed:
            node.act(member.coordinator.confirm_clock)
        report = _clock_report(member)
        if not is_confirmed or report is None:
            raise AdminError(
                "unavailable",
                "a majority of the voters did not respond; retry when they are running",
            )
        return report

    async def read_point(self) -> ReadPointReport:
        """Issue one read timestamp (safety rules 8 and 9). This may append a ceiling entry."""
        node, member = self._require_leader()
        clocks = self.standby.clock_samples(member)  # first, so that the point covers them
        points: asyncio.Queue[ReadPoint] = asyncio.Queue(1)
        node.act(lambda: member.leadership.read_point(ReadPointRequest(0, 1, 0), points.put_nowait))
        try:
            point = await asyncio.wait_for(points.get(), CONFIRM_TIMEOUT_S)
        except TimeoutError:
            point = ReadPoint(0, 0, 0)
        if not point.ts:
            raise AdminError("unavailable", "the leader could not confirm a read point; retry")
        identity = member.identity
        salt = identity.incarnation_salt.hex()
        return ReadPointReport(identity.incarnation, salt, point.index, point.ts, clocks)

    async def load(self, body: bytes, actor: Actor, source: str) -> bytes:
        """Carry out an encoded step of a load, and return its `LoadResponse` in JSON."""
        node, _ = self._require_leader()
        available_bytes = self._server.disk().available_bytes
        cluster_id = self._startup.cluster_id.hex()
        return await run_load_step(node, LoadStep(body, actor, source, available_bytes, cluster_id))

    async def catch_up(self) -> None:
        """Wait until this member has applied everything that was committed before the call.

        It runs an empty read, which waits for a read point like any other.
        """
        self._require_recovered()
        if self.driver is None:
            raise AdminError("waiting", _EMPTY_DIRECTORY)
        future: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()

        def resolve(outcome: Outcome) -> None:
            if not future.done():
                future.set_result(outcome)

        self.driver.submit(Call(Query(Fql(_NULL_QUERY), timeout_ms=CATCH_UP_TIMEOUT_MS), resolve))
        outcome = await future
        if isinstance(outcome, FaunaError):
            raise AdminError("unavailable", f"cannot catch up with the leader: {outcome}")

    def ready(self) -> str:
        """Return "" if this member is ready to serve, otherwise a short reason code.

        Losing the leader does not make a member unready. That would remove every endpoint from the
        Kubernetes Services and block node drains.
        """
        member = self._member
        if self.recovering:
            return "recovering"
        if member is None:
            return "waiting"
        if self.removed:
            return "removed"
        if member.readiness.state not in ("serving", "no_leader"):
            return member.readiness.state
        if member.core.configuration.value.peer(member.own_id) is None:
            return "not-in-configuration"
        return ""

    # ------------------------------------------------------------ helpers

    def _require_recovered(self) -> None:
        """Reject requests during recovery, so that a member with data never appears to be empty."""
        if self.recovering:
            raise AdminError(
                "unavailable", "the member is recovering its data directory; retry later"
            )

    def _waiting_report(self) -> ClusterReport:
        return ClusterReport(
            version=self._startup.version,
            feature_level=FEATURE_LEVEL,
            cluster_feature_level=0,
            state="waiting",
            cluster_id=self._startup.cluster_id.hex(),
            incarnation=self._startup.incarnation,
            incarnation_salt=None,
            member_id=self._startup.member_id,
            name=self._startup.name,
            nonce=None,
            role=None,
            term=0,
            leader=None,
            leader_silent_ms=None,
            applied=0,
            commit=0,
            last=0,
            last_term=0,
            open=False,
            txn_ts=0,
            ts_ceiling=0,
            checkpoint=None,
            disk=self._server.disk(),
            configuration=None,
            members=None,
        )

    def _require_leader(self) -> tuple[MemberDriver, Member]:
        self._require_recovered()
        if self.driver is None:
            raise AdminError("waiting", _EMPTY_DIRECTORY)
        member = self.driver.member
        if member.leadership.leader is None:
            leader = _member_name(member.core.leader, member.core.configuration.value)
            if leader is None or leader.id == member.own_id:
                raise AdminError("unavailable", "no leader is known; retry after the election")
            raise AdminError(
                "not_leader",
                f"member {leader.id} is the leader in term {member.core.term}",
                leader=leader,
            )
        return self.driver, member

    async def _confirm_leadership(self) -> bool:
        """Return whether a quorum confirms this leader within `CONFIRM_TIMEOUT_S`.

        Slow disks may need longer to commit the pending entries. None of those is acknowledged yet,
        so a leader that is merely slow counts as confirmed without them.
        """
        node, member = self._require_leader()
        leadership = member.leadership.leader
        assert leadership is not None
        confirmed: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

        # signature required by `ReadIndexBatcher.join`
        def on_confirmed(ok: bool) -> None:  # noqa: FBT001
            if not confirmed.done():
                confirmed.set_result(ok)

        has_quorum = asyncio.Event()
        node.act(lambda: leadership.read_index.join(on_confirmed, has_quorum.set))
        try:
            return await asyncio.wait_for(confirmed, CONFIRM_TIMEOUT_S)
        except TimeoutError:
            is_same_leader = member.leadership.leader is leadership
            return has_quorum.is_set() and is_same_leader and member.core.is_working_leader

    async def _wait_until(
        self, condition: Callable[[], bool], timeout_s: float, timeout_code: str
    ) -> None:
        deadline = asyncio.get_running_loop().time() + timeout_s
        while not condition():
            if asyncio.get_running_loop().time() > deadline:
                if timeout_code == "unavailable":
                    raise AdminError(
                        "unavailable", f"no new leader was elected within {timeout_s:g} s"
                    )
                raise AdminError("outcome_unknown", _NOT_COMMITTED)
            await asyncio.sleep(POLL_S)

    def _configuration(self, member: Member) -> ConfigurationReport:
        at, committed = member.core.committed_configuration
        latest_id = member.core.configuration.id
        return ConfigurationReport(
            id=ConfigurationId(
                member.identity.incarnation,
                at.term,
                at.index,
                member.identity.incarnation_salt.hex(),
            ),
            pending=latest_id != at,
            voters=_peer_reports(committed.voters),
            voters_outgoing=_peer_reports(committed.voters_outgoing),
            learners=_peer_reports(committed.learners),
            highest_member_id=committed.highest_member_id,
        )

    def _progress(self, member: Member) -> tuple[ProgressReport, ...]:
        core = member.core
        views = {view.member: view for view in core.progress()}
        reports: list[ProgressReport] = []
        for peer in core.committed_configuration.value.all_peers():
            is_self = peer.id == member.own_id
            view = views.get(peer.id)
            info = self._server.peer_info(peer.id)
            match = core.last.index if is_self else view.match if view else Index(0)
            nonce = member.identity.nonce if is_self else info.nonce if info else None
            reports.append(
                ProgressReport(
                    id=peer.id,
                    name=peer.name,
                    nonce=nonce.hex() if nonce else None,
                    match=match,
                    lag=max(0, core.last.index - match),
                    last_contact_ms=0
                    if is_self
                    else view.ticks_since_contact * 10
                    if view
                    else None,
                    version=self._startup.version if is_self else info.version if info else None,
                    feature_level=FEATURE_LEVEL
                    if is_self
                    else info.feature_level
                    if info
                    else None,
                    receiving_snapshot=member.coordinator.copies.is_receiving(peer.id),
                    caught_up=is_self or bool(view and view.caught_up and view.has_state),
                    write_limit_bytes_s=member.coordinator.copies.write_limit_bytes_s(peer.id),
                )
            )
        return tuple(reports)


def _require_voters(member: Member, voters: int) -> None:
    committed = member.core.committed_configuration.value
    if committed.voters_outgoing or len(committed.voters) < voters:
        raise AdminError(
            "voters_missing",
            f"the cluster has {len(committed.voters)} of {voters} required voters; "
            "retry when the membership changes are complete",
        )


def _clock_report(member: Member) -> ClockReport | None:
    time = member.cluster_clock.estimate()
    if time is None:
        return None
    follows_in_ms = time.hold_remaining_us // 1000
    return ClockReport(time.now_us, time.offset_us, follows_in_ms, time.is_provisional)


def _peer_reports(peers: tuple[Peer, ...]) -> tuple[PeerReport, ...]:
    return tuple(PeerReport(p.id, p.name, p.nonce.hex() if p.nonce else None) for p in peers)


def _member_name(member: MemberId, configuration: Configuration) -> MemberName | None:
    peer = configuration.peer(member) if member else None
    return MemberName(peer.id, peer.name) if peer is not None else None


def _parse_hex_id(text: str) -> bytes:
    try:
        raw = bytes.fromhex(text.replace("-", ""))
    except ValueError:
        raw = b""
    if len(raw) != 16:
        raise AdminError("invalid_request", f"{text!r} is not 32 hex digits")
    return raw
