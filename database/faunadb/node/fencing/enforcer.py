"""The enforcement of the fencing record, which needs neither an operator nor an administrator.

Every member reads the record, renews its own lease, and reports to the leader. The leader stops a
superseded primary for good. Otherwise it makes the record follow the committed role:

    claimable ── write Claimed ── wait ── write Held ── write the lease ── confirm in the role

It also writes a record that it holds again, unchanged, when keys have been added or removed.

See safety rule 38 in `docs/internals/safety.md`.
"""

from msgspec.structs import replace

from faunadb.model.codec import SetRole
from faunadb.model.fencing import Holder, Standing, claimed, held, standing
from faunadb.model.role import Role, Tenure
from faunadb.node.cluster.write_permit import WriteLease
from faunadb.node.fencing.watcher import US_PER_S, Reading, RecordWatcher
from faunadb.node.leader.leader import Leader
from faunadb.node.leader.leadership import Leadership
from faunadb.node.leader.standby import role_entry
from faunadb.node.routing.messages import FencingStatus
from faunadb.node.state.applied import AppliedState
from faunadb.ports import Clock, Identity, Random, RecordRead, RecordStore
from faunadb.raft.entries import MemberId


class Enforcer:
    """The fencing policy of a member of the cluster `own`. `watcher` is None until `connect`."""

    def __init__(
        self,
        identity: Identity,
        state: AppliedState,
        leadership: Leadership,
        clock: Clock,
        random: Random,
    ) -> None:
        salt = identity.incarnation_salt.hex()
        self.own = Holder("", identity.cluster_id.hex(), identity.incarnation, salt)
        self.permit = leadership.permit
        self.watcher: RecordWatcher | None = None
        self._state = state
        self._leadership = leadership
        self._clock = clock
        self._random = random
        self._leases_until_us: dict[MemberId, int] = {}  # as the other members have reported them

    def connect(self, store: RecordStore, site: str) -> None:
        """Start to use the store of the record, in which the cluster has the name `site`."""
        self.own = replace(self.own, name=site)
        self.watcher = RecordWatcher(store, self.own, self._clock, self._subject, self._on_read)

    @property
    def tenure(self) -> Tenure:
        """The period of a primary in which the cluster's data ends."""
        return self._state.record.tenure(self.own.salt)

    @property
    def standing(self) -> Standing | None:
        """The meaning of the record for an open primary, or None if that is unknown."""
        state = self._state.record
        reading = self.watcher and self.watcher.current
        if not (reading and state.role.is_primary and state.open_for_clients):
            return None
        if reading.result.problem:
            return None
        return standing(state.role, self.own, reading.result.record, self._leadership.now_us())

    def tick(self) -> None:
        """Read the record when that is due, and take the leader's next step."""
        if self.watcher is not None:
            role = self._role
            is_pending = role.fencing is not None and not role.fencing.is_confirmed(self.own.salt)
            is_urgent = role.is_primary and (is_pending or bool(self.permit.obstacle(role)))
            self.watcher.poll(is_urgent=is_urgent or self.standing is Standing.CLAIMED)
        self._lead()

    def status(self) -> FencingStatus | None:
        """Return this member's report to its leader, or None without a store."""
        if self.watcher is None:
            return None
        role = self._role
        is_superseded = role.id == self.permit.superseded_role_id
        return FencingStatus(role.id, is_superseded, self.permit.remaining_us(role))

    def received(self, sender: MemberId, status: FencingStatus) -> None:
        """Record another member's report, unless it is about another role."""
        if status.role_id == self._role.id:
            self._leases_until_us[sender] = self._clock.uptime_us() + status.lease_us
            if status.is_superseded:
                self.permit.superseded_role_id = status.role_id

    def losing_lease(self, others: set[MemberId]) -> frozenset[int]:
        """Return those of the `others` that lack half of a lease that the cluster needs."""
        if not (needed_us := self._needed_lease_us):
            return frozenset()
        soon_us = self._clock.uptime_us() + needed_us // 2
        return frozenset(each for each in others if self._leases_until_us.get(each, 0) < soon_us)

    @property
    def is_losing_lease(self) -> bool:
        """Whether this member has less than a quarter of a lease that the cluster needs."""
        needed_us = self._needed_lease_us
        return bool(needed_us) and self.permit.remaining_us(self._role) < needed_us // 4

    @property
    def _role(self) -> Role:
        return self._state.record.role

    @property
    def _needed_lease_us(self) -> int:
        role = self._role
        return role.fencing.lease_s * US_PER_S if role.fencing and role.is_primary else 0

    def _subject(self) -> tuple[str, str]:
        return self.tenure.group, self._role.id

    def _on_read(self, reading: Reading) -> None:
        record = reading.result.record
        if record is not None and record.lease_s and record.is_held(self.own, record.epoch):
            until_us = reading.began_us + record.lease_s * US_PER_S
            self.permit.renew(WriteLease(record.epoch, until_us))
        if self.standing is Standing.SUPERSEDED:
            self.permit.superseded_role_id = self._role.id
        self._lead()

    def _lead(self) -> None:
        if self.watcher is None and not self.permit.superseded_role_id:
            return
        leader = self._leadership.steady_leader
        role = self._role
        if leader is None or not self._leadership.now_us():
            return
        if self.watcher is not None:
            self.watcher.check_store()
        if not (role.is_primary and leader.is_open):
            return
        if role.id == self.permit.superseded_role_id:
            new_id = self._random.bytes(8).hex()
            leader.end_with(role_entry(self._state.record, "Fence", "", new_id, self.tenure))
        elif self.watcher is not None and (reading := self.watcher.current):
            self._reconcile(leader, self.watcher, reading.result)

    def _reconcile(self, leader: Leader, watcher: RecordWatcher, read: RecordRead) -> None:
        """Take the next step toward a record that this cluster holds, with the role's lease."""
        role = self._role
        fencing = self._role.fencing
        record = read.record
        found = self.standing
        if found is Standing.CLAIMABLE:
            lease_s, record_id = (fencing.lease_s, fencing.record_id) if fencing else (0, "")
            watcher.replace(claimed(record, self.own, role.epoch, record_id).with_lease(lease_s))
        elif record is not None and found is Standing.CLAIMED and watcher.wait_us == 0:
            watcher.replace(held(record, role))
        elif record is None or found is not Standing.HELD:
            return
        elif fencing and record.lease_s != fencing.lease_s:
            watcher.replace(record.with_lease(fencing.lease_s))
        elif fencing and fencing != (confirmed := record.fencing):
            leader.end_with(lambda ts, _: SetRole(ts, role.with_fencing(confirmed, ts)))
        elif read.has_other_keys:
            watcher.replace(record)
