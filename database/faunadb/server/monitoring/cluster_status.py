"""Collection of the status of all members for `GET /cluster/1/status`.

The member that receives the request sends a `ReportRequest` directly to each peer, so the endpoint
works without a leader. Only the reports of that round are returned. A member that does not respond
in time is shown without figures.

Invariants: at most one round is in progress, and its result is reused for `REUSE_S`. The load on
the peers therefore does not depend on the number of clients.
"""

import asyncio
from collections.abc import Callable, Mapping
from collections.abc import Set as AbstractSet
from importlib.metadata import version

import msgspec

from faunadb.api.query_statistics import QueryStatistics
from faunadb.histogram import BUCKET_BOUNDS_S
from faunadb.node.admin.models import ClusterStatus, MemberReport, MemberSummary
from faunadb.node.member import Member
from faunadb.ports import Files, Peers
from faunadb.raft.entries import Configuration, MemberId
from faunadb.raft.events import Role

STATUS_MESSAGE_KIND = 2
RESPONSE_TIMEOUT_S = 1.0
REUSE_S = 0.2


class ReportRequest(msgspec.Struct, frozen=True, tag=1):
    round: int


class ReportResponse(msgspec.Struct, frozen=True, tag=2):
    round: int
    report: MemberReport


_decoder: msgspec.msgpack.Decoder[ReportRequest | ReportResponse] = msgspec.msgpack.Decoder(
    ReportRequest | ReportResponse
)


class StatusCollector:
    """Collects the reports of all members, and responds to the collectors of the others."""

    def __init__(
        self, member: Member, peers: Peers, files: Files, queries: QueryStatistics
    ) -> None:
        self._member = member
        self._peers = peers
        self._files = files
        self._queries = queries
        self._loop = asyncio.get_running_loop()
        self._started_s = self._loop.time()
        self._version = ""  # looked up on first use, because that reads files
        self._round = 0
        self._contacted: set[MemberId] = set()
        self._reports: dict[MemberId, MemberReport] = {}
        self._waiting: list[Callable[[ClusterStatus], None]] = []
        self._timeout: asyncio.TimerHandle | None = None  # set while a round is in progress
        self._result: tuple[float, ClusterStatus] | None = None

    def collect(self, done: Callable[[ClusterStatus], None]) -> None:
        """Call `done` once, within `RESPONSE_TIMEOUT_S`."""
        if self._result is not None and self._loop.time() - self._result[0] < REUSE_S:
            done(self._result[1])
            return
        self._waiting.append(done)
        if self._timeout is not None:
            return
        self._round += 1
        self._timeout = self._loop.call_later(RESPONSE_TIMEOUT_S, self._finish)
        own_id = self._member.own_id
        request = msgspec.msgpack.encode(ReportRequest(self._round))
        self._reports = {own_id: self._own_report()}
        self._contacted = {own_id} | {
            peer.id
            for peer in self._member.core.configuration.value.all_peers()
            if peer.id != own_id and self._peers.send_node(peer.id, STATUS_MESSAGE_KIND, request)
        }
        self._finish_if_complete()

    def received(self, sender: MemberId, body: bytes | memoryview) -> None:
        """Handle a message of kind `STATUS_MESSAGE_KIND`. One of a later version is ignored."""
        try:
            message = _decoder.decode(body)
        except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
            return
        if isinstance(message, ReportRequest):
            response = ReportResponse(message.round, self._own_report())
            self._peers.send_node(sender, STATUS_MESSAGE_KIND, msgspec.msgpack.encode(response))
        elif self._timeout and message.round == self._round and sender in self._contacted:
            self._reports[sender] = message.report
            self._finish_if_complete()

    def _finish_if_complete(self) -> None:
        if len(self._reports) == len(self._contacted):
            self._finish()

    def _finish(self) -> None:
        assert self._timeout is not None
        self._timeout.cancel()
        member = self._member
        status = summarize(
            member.own_id, member.core.configuration.value, self._contacted, self._reports
        )
        waiting = self._waiting
        self._waiting = []
        self._timeout = None
        self._result = self._loop.time(), status
        for done in waiting:
            done(status)

    def _disk_use(self) -> tuple[int, int] | tuple[None, None]:
        try:
            total_bytes = self._files.total_bytes()
            return total_bytes - self._files.free_bytes(), total_bytes
        except OSError:
            return None, None

    def _own_report(self) -> MemberReport:
        member = self._member
        durations = self._queries.durations
        self._version = self._version or version("faunadb-kubernetes")
        used_bytes, total_bytes = self._disk_use()
        return MemberReport(
            version=self._version,
            uptime_s=round(self._loop.time() - self._started_s, 3),
            raft_state=member.core.role.value,
            term=member.core.term,
            leader=member.core.leader or None,
            commit_index=member.core.commit,
            applied_index=member.state.applied,
            disk_used_bytes=used_bytes,
            disk_total_bytes=total_bytes,
            writes=member.disk_admission.local_level().label,
            queries_total=sum(durations.counts),
            queries_failed_total=self._queries.failures.total(),
            latency_counts=tuple(durations.counts),
            latency_sum_s=durations.sum_s,
        )


def summarize(
    own_id: MemberId,
    configuration: Configuration,
    connected: AbstractSet[MemberId],
    reports: Mapping[MemberId, MemberReport],
) -> ClusterStatus:
    """Combine the reports of one round, which include that of the member `own_id`."""
    term = max(report.term for report in reports.values())
    commit = max(report.commit_index for report in reports.values())
    leader = _leader(term, connected, reports)
    members = []
    for peer in configuration.all_peers():
        report = reports.get(peer.id)
        is_voter = configuration.is_voter(peer.id)
        members.append(
            MemberSummary(
                id=peer.id,
                name=peer.name,
                role="leader" if peer.id == leader else "voter" if is_voter else "learner",
                reachable=report is not None,
                connected=peer.id in connected,
                lag_entries=None if report is None else max(0, commit - report.applied_index),
                report=report,
            )
        )
    return ClusterStatus(own_id, leader, term, BUCKET_BOUNDS_S, tuple(members))


def _leader(
    term: int, connected: AbstractSet[MemberId], reports: Mapping[MemberId, MemberReport]
) -> int | None:
    """Return the leader of `term`, unless it has stepped down or no connection to it is known."""
    named = next((r.leader for r in reports.values() if r.term == term and r.leader), None)
    if named is None:
        return None
    if (own := reports.get(MemberId(named))) is not None:
        return named if (own.term, own.raft_state) == (term, Role.LEADER.value) else None
    return named if named in connected else None
