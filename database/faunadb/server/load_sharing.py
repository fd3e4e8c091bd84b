"""The rounds of the `Balancer`: measuring the load, exchanging it, and applying the decisions.

A member with clients sends its load to all others in each round, and a member without clients
responds with its own. An idle cluster therefore sends nothing.
"""

from collections.abc import Callable, Iterable
from functools import lru_cache
from statistics import fmean

import msgspec

from faunadb.api.responses import LEADER_WEIGHT_HEADER
from faunadb.api.transport.intake import Intake
from faunadb.api.transport.server_state import ServerState
from faunadb.net.tls import with_port
from faunadb.node.driver import MemberDriver
from faunadb.node.overload.balancing import Balancer, Load
from faunadb.node.overload.pacer import Pacer
from faunadb.node.overload.utilization import Utilization
from faunadb.node.workers.pool import WorkerPool
from faunadb.ports import Peers
from faunadb.raft.entries import MemberId
from faunadb.syscalls import runnable_time_s

LOAD_MESSAGE_KIND = 5
LOAD_FORMAT = 1  # A later version may only add fields with defaults.
ROUND_S = 0.9  # A round begins with the first poll after this time.
REPORT_AGE_S_MAX = 3.5
DECAY = 0.7  # the part of a connection's count of requests that is kept for the next round


class LoadReport(msgspec.Struct, frozen=True):
    """The sender's load. A receiver that has not sent its own in this round may be asked for it."""

    load: Load
    wants_reply: bool


_decoder = msgspec.msgpack.Decoder(LoadReport)


class LoadSharing:
    """Balances the clients of one member. Unless `is_enabled`, it only measures its load."""

    def __init__(
        self,
        driver: MemberDriver,
        workers: WorkerPool,
        peers: Peers,
        http_state: ServerState,
        intakes: Callable[[], Iterable[Intake]],
        *,
        pacer: Pacer,
        name: str,
        is_enabled: bool,
    ) -> None:
        self._driver = driver
        self._workers = workers
        self._peers = peers
        self._http_state = http_state
        self._intakes = intakes
        self._pacer = pacer
        self._name = name
        self._is_enabled = is_enabled
        self._now_s = http_state.now_s
        self._utilization = Utilization(self._now_s, runnable_time_s)
        self._balancer = Balancer()
        self._load = Load()
        self._has_reported = False  # to all members, in this round
        self._reports: dict[MemberId, tuple[Load, float]] = {}  # with the time of arrival

    async def run(self) -> None:
        """Run the rounds until cancelled."""
        while True:
            began_s = self._now_s()
            busy_workers = []
            while (elapsed_s := self._now_s() - began_s) < ROUND_S:
                await self._driver.next_poll()
                busy_workers.append(self._workers.busy_count)
            self._forget_old_reports()
            movable = self._measure(elapsed_s, fmean(busy_workers) / self._workers.workers_max)
            if self._is_enabled:
                self._decide(movable)
                self._report()

    def received(self, sender: MemberId, body: memoryview) -> None:
        """Record the report of another member. An invalid one is ignored."""
        try:
            report = _decoder.decode(body)
        except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
            return
        self._reports[sender] = report.load, self._now_s()
        if report.wants_reply and not self._has_reported:
            self._send([sender], wants_reply=False)

    def _measure(self, elapsed_s: float, workers_utilization: float) -> dict[Intake, float]:
        """Update the load, and return the requests per second of each movable connection."""
        rates = {}
        for intake in self._intakes():
            if intake.is_authenticated and not intake.should_move:
                rates[intake] = intake.recent_requests * (1 - DECAY) / elapsed_s
            intake.recent_requests *= DECAY
        utilization = max(self._utilization.sample(), min(1.0, workers_utilization))
        self._pacer.update(utilization, self._leader_utilization())
        self._load = Load(utilization, sum(rates.values(), 0.0))
        self._http_state.loop_busy_s_total = self._utilization.busy_s_total
        return {
            intake: per_s
            for intake, per_s in rates.items()
            if intake.can_move and is_balanced(intake.authority, intake.local_address, self._name)
        }

    def _forget_old_reports(self) -> None:
        oldest_s = self._now_s() - REPORT_AGE_S_MAX
        self._reports = {peer: each for peer, each in self._reports.items() if each[1] >= oldest_s}

    def _leader_utilization(self) -> float:
        """Return the utilization that the leader has reported, or 0. A busy leader reports it."""
        report = self._reports.get(self._driver.member.leadership.leader_id)
        return 0.0 if report is None else report[0].utilization

    def _decide(self, movable: dict[Intake, float]) -> None:
        peers = {peer: load for peer, (load, _) in self._reports.items()}
        is_leader = self._driver.member.leadership.leader is not None
        state = self._http_state
        for intake in self._balancer.run_round(self._load, peers, movable, is_leader=is_leader):
            intake.should_move = True
            state.connections_moved_total += 1
        weight = round(self._balancer.weight, 2)
        state.leader_weight = weight
        state.weight_header = (LEADER_WEIGHT_HEADER, str(weight)) if weight < 1 else None

    def _report(self) -> None:
        self._has_reported = self._balancer.needs_peers(self._load)
        if self._has_reported:
            member = self._driver.member
            everyone = member.core.configuration.value.all_peers()
            self._send([each.id for each in everyone if each.id != member.own_id], wants_reply=True)

    def _send(self, receivers: Iterable[MemberId], *, wants_reply: bool) -> None:
        """Report the load, unless this member should not receive more clients."""
        if self._driver.member.readiness.state == "serving" and not self._http_state.closing:
            body = msgspec.msgpack.encode(LoadReport(self._load, wants_reply))
            for receiver in receivers:
                self._peers.send_node(receiver, LOAD_MESSAGE_KIND, body)


@lru_cache(256)
def is_balanced(authority: str, local_address: tuple[str, int], member_name: str) -> bool:
    """Return whether a new connection to `authority`, the Host header, may reach another member.

    It cannot if the client has named this member, or the operator's Service for the leader.

    >>> hosts = "shop:8443", "10.0.0.7:8443", "shop-1.members:8443", "shop-leader.prod:8443"
    >>> [is_balanced(host, ("10.0.0.7", 8443), "shop-1.members:7500") for host in hosts]
    [True, False, False, False]
    """
    address, port = local_address
    own_hosts = (f"{address}:{port}", f"[{address}]:{port}", f"localhost:{port}")
    first_label = authority.partition(":")[0].partition(".")[0]
    is_direct = authority in own_hosts or authority == with_port(member_name, port)
    return not is_direct and not first_label.endswith("-leader")
