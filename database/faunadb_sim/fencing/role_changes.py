"""Changes of the cluster's role under faults, with a lease and a rival in another site.

The members run the shipped fencing code against a store that each of them loses at times. The rival
is a model of a standby with the worst clocks that safety rule 38 allows: fast while it waits for a
claim, and slow while it uses a lease. It takes over by a failover or after a demotion, and the
cluster takes its role back. A write that committed while the rival could write must never be
acknowledged.
"""

import math
from collections import Counter
from collections.abc import Callable
from functools import partial

from msgspec.structs import asdict, replace

from faunadb.errors import LeaseExpired, ReadOnlyStandby
from faunadb.model.codec import QueryResponse
from faunadb.model.fencing import Holder, claimed, follows_demotion, held, wait_after_demotion
from faunadb.model.role import LEASE_S_MIN, Role, Tenure
from faunadb.node.admin.fencing import demotion_tenure, fencing_step, promotion_step
from faunadb.node.admin.models import AdminError, FencingRequest, PromoteRequest, RoleRequest
from faunadb.node.call import Call
from faunadb.node.cluster.write_permit import WritePermit
from faunadb.node.leader.standby import role_entry
from faunadb.node.member import Member
from faunadb.node.requests import Outcome
from faunadb.raft.entries import MemberId
from faunadb_sim.clients import WRITE, make_query
from faunadb_sim.fencing.records import Event, RecordBucket, RecordLink
from faunadb_sim.host import Host
from faunadb_sim.invariants import InvariantChecker
from faunadb_sim.options import Options
from faunadb_sim.scheduler import US_PER_S, Scheduler, Violation

STEP_US, REQUEST_US_MAX = 200_000, 300_000
OUTAGES_PER_S, TAKEOVERS_PER_S, FAULTS_PER_S = 0.05, 0.1, 0.1
RIVAL = Holder("rival", "", 1, "rival")
_FAULTS = "partitions", "kills", "power_losses", "pauses", "transfers"


def attempt(member: Member, request: RoleRequest, new_id: str) -> str:
    """Take one step of a request that needs no replayer. Raises `AdminError`.

    Returns "" once the change is proposed, and otherwise the reason to wait.
    """
    if (leader := member.leadership.steady_leader) is None:
        return "there is no steady leader"
    tenure: Tenure | str = demotion_tenure(member)
    if isinstance(request, FencingRequest):
        tenure = fencing_step(member, request, new_id)
    elif isinstance(request, PromoteRequest):
        grant = promotion_step(member, request, new_id)
        tenure = grant if isinstance(grant, str) else grant.tenure
    if isinstance(tenure, str):
        return tenure
    entry_at = role_entry(member.state.record, request.operation, request.code, new_id, tenure)
    return "" if leader.end_with(entry_at) else "a transaction is being staged"


def with_rare_faults(options: Options) -> Options:
    """Return options whose only faults are rare enough for a phase of minutes."""
    rates = {name: 0.0 for name, value in asdict(options).items() if isinstance(value, float)}
    return replace(options, **(rates | dict.fromkeys(_FAULTS, FAULTS_PER_S)))


class RoleChanges:
    """Plays the administrator, a writing client, the store and the rival, until `stop`."""

    def __init__(
        self, scheduler: Scheduler, hosts: dict[MemberId, Host], checker: InvariantChecker
    ) -> None:
        self._scheduler, self._hosts, self._bucket = scheduler, hosts, RecordBucket()
        self._is_stopping = self._is_demoting = False
        self._rival_until_us: float = 0  # while it may write: infinite until it is superseded
        self._idle_until_us = 0  # The cluster usually lets the rival finish its wait.
        self._overlapping: set[int] = set()  # the transactions that committed meanwhile
        checker.on_transaction = self._committed
        self._outages = Counter[MemberId]()
        self._links: dict[MemberId, RecordLink] = {}
        self._step()

    def stop(self) -> None:
        """Start no more outages or takeovers. The cluster still takes its role back."""
        self._is_stopping = True

    @property
    def is_writable(self) -> bool:
        """Whether the cluster holds the record, and its leader may write."""
        members = [host.member for host in self._hosts.values() if host.is_up]
        members = [member for member in members if member.leadership.leader is not None]
        records = [each.record for each in self._bucket.records.values()]
        return (
            bool(members)
            and all(
                record and record.is_held(member.fencing.own, member.state.record.role.epoch)
                for record in records
                for member in members
            )
            and all(map(_may_write, members))
        )

    def _step(self) -> None:
        scheduler, rng = self._scheduler, self._scheduler.rng
        scheduler.after(STEP_US, "role changes", self._step)
        for host in self._hosts.values():
            if host.id not in self._links:
                self._links[host.id] = _connect(host, self._bucket)
            if host.is_up and host.member.leadership.leader is not None:
                host.do(partial(self._administer, host))
        if self._is_stopping:
            return
        hosts = list(self._hosts.values())
        host = rng.choice(hosts)
        query = make_query(WRITE, {"id": "0", "value": scheduler.now_us}, timeout_ms=60_000)
        host.do(lambda: host.member.router.submit(Call(query, self._responded)))
        if scheduler.occurs(OUTAGES_PER_S * STEP_US / US_PER_S):
            self._cut(rng.sample(hosts, rng.randint(1, len(hosts))))

    def _administer(self, host: Host) -> None:
        member, scheduler = host.member, self._scheduler
        role = member.state.record.role
        request: RoleRequest = FencingRequest(lease_s=LEASE_S_MIN)
        if not role.is_primary:
            if self._is_demoting and scheduler.occurs(0.5):
                self._take_over(member.fencing.tenure, is_lossless=True)
            self._is_demoting = False
            if scheduler.now_us < self._idle_until_us:
                return
            request = self._promotion(member)
        elif self._is_demoting and not self._is_stopping:
            request = RoleRequest()
        elif role.fencing is not None:
            if role.fencing.is_confirmed(member.fencing.own.salt):
                self._maybe_give_up(member.fencing.tenure)
            return
        try:
            if not attempt(member, request, scheduler.rng.randbytes(8).hex()):
                scheduler.record(f"m{host.id} proposes {request.operation}")
                scheduler.coverage[f"role change: {request.operation}"] += 1
        except AdminError as error:
            scheduler.record_detail("", f"{request.operation} is refused: {error}")

    def _promotion(self, member: Member) -> PromoteRequest:
        tenure = member.fencing.tenure
        record = self._bucket.get(tenure.group).record
        if record and member.state.record.demoted_us and follows_demotion(record, tenure):
            return PromoteRequest(undo_demotion=True)
        return PromoteRequest(accept_data_loss=True)

    def _maybe_give_up(self, tenure: Tenure) -> None:
        scheduler = self._scheduler
        if self._is_stopping or not scheduler.occurs(TAKEOVERS_PER_S * STEP_US / US_PER_S):
            return
        if scheduler.now_us < self._idle_until_us:
            return
        # The first takeover is the hardest: the cluster learns of it only after the rival's wait.
        is_first = not self._idle_until_us
        self._is_demoting = not is_first and scheduler.occurs(0.6)
        if not self._is_demoting:
            self._take_over(tenure, is_lossless=False)
            self._cut(list(self._hosts.values()), 1.5 * LEASE_S_MIN if is_first else 0)

    def _take_over(self, source: Tenure, *, is_lossless: bool) -> None:
        found = self._bucket.get(source.group)
        record = found.record
        if record is None or record.is_of(RIVAL) or self._rival_until_us > self._scheduler.now_us:
            return
        claim = claimed(record, RIVAL, record.epoch + 1, "")
        if is_lossless and follows_demotion(record, source):
            claim = replace(claim, wait_s=wait_after_demotion(record, source))
        self._bucket.put(source.group, claim, found)
        self._scheduler.record(f"the rival claims epoch {claim.epoch} and waits {claim.wait_s} s")
        found = self._bucket.get(source.group)
        if not self._idle_until_us or self._scheduler.occurs(0.8):
            self._idle_until_us = self._scheduler.now_us + claim.wait_s * US_PER_S

        def hold() -> None:
            if self._bucket.put(source.group, held(claim, Role(epoch=claim.epoch)), found):
                self._scheduler.record("the rival holds the record")
                self._scheduler.coverage["rival became the primary"] += 1
                self._rival_until_us = math.inf
                self._bucket.on_next_write = partial(self._end_rival_lease, claim.lease_s)

        self._scheduler.after(round(claim.wait_s * US_PER_S / 1.1), "rival", hold)

    def _end_rival_lease(self, lease_s: int) -> None:
        self._rival_until_us = self._scheduler.now_us + lease_s * US_PER_S / 0.9

    def _cut(self, hosts: list[Host], for_s_min: float = 0) -> None:
        self._scheduler.record_fault("store outage", f"{sorted(host.id for host in hosts)}")
        self._add_outage(hosts, 1)
        for_us = self._scheduler.uniform_us(for_s_min * US_PER_S, 2 * LEASE_S_MIN * US_PER_S)
        self._scheduler.after(for_us, "store returns", partial(self._add_outage, hosts, -1))

    def _add_outage(self, hosts: list[Host], count: int) -> None:
        for host in hosts:
            self._outages[host.id] += count
            if host.id in self._links:
                self._links[host.id].is_cut = self._outages[host.id] > 0

    def _committed(self, ts: int) -> None:
        if self._scheduler.now_us < self._rival_until_us:
            self._overlapping.add(ts)

    def _responded(self, outcome: Outcome) -> None:
        if isinstance(outcome, QueryResponse) and outcome.txn_ts in self._overlapping:
            raise Violation(f"two primaries: the write at {outcome.txn_ts} was acknowledged")
        if isinstance(outcome, LeaseExpired | ReadOnlyStandby):
            self._scheduler.coverage[f"write refused: {outcome.code}"] += 1


def _connect(host: Host, bucket: RecordBucket) -> RecordLink:
    """Restart a host with access to the bucket. A request can outlive its process."""
    scheduler, permit = host.scheduler, WritePermit("", host.clock)
    delay_us = partial(scheduler.uniform_us, 0, REQUEST_US_MAX)

    def exchange(serve: Callable[[], Event]) -> None:
        generation = host.generation

        def arrive() -> None:
            response = serve()
            if host.generation == generation:
                host.later(delay_us(), "record response", partial(host.act, response))

        scheduler.after(delay_us(), "record request", arrive)

    def on_start(member: Member) -> None:
        nonlocal permit
        member.fencing.connect(link, "")
        if scheduler.occurs(0.7):  # The LEASE file is useless after a reboot.
            member.fencing.permit.renew(permit.lease)
        permit = member.fencing.permit

    link, host.on_start = RecordLink(bucket, exchange), on_start
    host.stop_cleanly()
    host.start()
    return link


def _may_write(member: Member) -> bool:
    role = member.state.record.role
    return role.is_primary and role.fencing is not None and not member.fencing.permit.obstacle(role)
