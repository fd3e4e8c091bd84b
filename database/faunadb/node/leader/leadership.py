"""A member's role as leader, which begins and ends with Raft's elections.

`Leadership` exists on every member, and holds a `Leader` while the member leads and is ready to
evaluate writes. The safety rules cited here are listed in `docs/internals/safety.md`.
"""

from collections.abc import Callable, Sequence
from functools import partial

from faunadb.errors import InvalidRequest, TooManyPending
from faunadb.model.codec import Command, EnableWrites, LeaseWorker
from faunadb.model.schema import CHECKS_FEATURE_LEVEL
from faunadb.node.call import Call
from faunadb.node.cluster.clock import ClusterClock
from faunadb.node.cluster.disk_admission import DiskAdmission
from faunadb.node.cluster.write_permit import WritePermit, withheld_acknowledgement
from faunadb.node.effects import Proposer
from faunadb.node.leader.index_builder import BuildCounts, IndexBuilder
from faunadb.node.leader.index_watch import IndexWatch
from faunadb.node.leader.leader import Leader
from faunadb.node.leader.reservations import ReservationCounts
from faunadb.node.leader.standby import StandbyLeader
from faunadb.node.leader.timestamps import LeaderTimestamps
from faunadb.node.leader.tip import LeaderTip
from faunadb.node.overload.pacer import Pacer
from faunadb.node.query.engine import QueryEngine
from faunadb.node.requests import NotLeader, Query
from faunadb.node.routing.error_codec import encode_refusal
from faunadb.node.routing.messages import ReadPoint, ReadPointRequest
from faunadb.node.routing.read_points import LeaderRole, PointDone
from faunadb.node.state.applied import AppliedState
from faunadb.node.tenants.audit_budget import AuditBudget
from faunadb.node.tenants.budget import MemoryBudget
from faunadb.node.workers.jobs import Workers
from faunadb.ports import Clock
from faunadb.raft.core import Core
from faunadb.raft.entries import Entry, MemberId
from faunadb.raft.events import ReadReady, ReadRequested, Role, RoleChange
from faunadb.raft.state import NO_MEMBER
from faunadb.store.catalog.index_survey import Survey, UnusableIndex
from faunadb.store.history.mvcc_gc import Verify

TAIL_BYTES_MAX = 1024 * 1024  # A new leader loads this much into its tip in about 40 ms at most.


class Leadership(LeaderRole, Proposer):
    """This member's role as leader. Every method is safe to call on a follower.

    `leader` is None unless the member leads and is ready to evaluate writes. While
    `is_background_paused` is set, it builds no indexes and removes no expired data.
    """

    def __init__(
        self,
        *,
        core: Core,
        state: AppliedState,
        engine: QueryEngine,
        workers: Workers,
        clock: Clock,
        cluster_clock: ClusterClock,
        disk_admission: DiskAdmission,
        memory: MemoryBudget,
        pacer: Pacer,
        verify: Verify,
        permit: WritePermit,
    ) -> None:
        self.own_id = core.member
        self._memory = memory
        self.pacer = pacer
        self._verify = verify
        self.permit = permit
        self.leader: Leader | None = None
        self.started_count = 0  # of the `Leader` objects of this process
        self.reservation_counts = ReservationCounts()
        self.audit_budget = AuditBudget()
        self.build_counts = BuildCounts()
        self.is_background_paused = False
        self.on_unusable_index: Callable[[UnusableIndex], object] = lambda _: None
        self._builder: IndexBuilder | None = None
        self._watch: IndexWatch | None = None
        self._core = core
        self._state = state
        self._engine = engine
        self._workers = workers
        self._clock = clock
        self._cluster_clock = cluster_clock
        self._disk_admission = disk_admission
        self._read_tokens = 0

    # ------------------------------------------------------------ requests

    @property
    def leader_id(self) -> MemberId:
        """The current leader, or `NO_MEMBER`. This member counts only once it can evaluate."""
        leader_id = self._core.leader
        return NO_MEMBER if leader_id == self.own_id and self.leader is None else leader_id

    @property
    def steady_leader(self) -> Leader | None:
        """The leader if it can propose, and its log holds no role that the store lacks."""
        leader = self.leader
        if leader is None or leader.final_index or self._core.transferring_to:
            return None
        return leader if leader.role == self._state.record.role else None

    def write(self, writes: Sequence[Call]) -> None:
        """Evaluate writes at the tip, or end them with `NotLeader`."""
        if self.leader is None or self._core.transferring_to:
            for write in writes:
                write.done(NotLeader())
        else:
            self.leader.write(self._state.run_queue.in_slice(writes, self.write))

    def cancel(self, query: Query) -> None:
        """Stop the write of this very `query` object if it has paused or left the event loop."""
        self._state.run_queue.evaluations.cancel(query)
        self._workers.cancel(query)
        if self.leader is not None:
            self.leader.reservations.cancel(query)

    def read_point(self, request: ReadPointRequest, done: PointDone) -> None:
        """Issue read timestamps. If the point's `ts` is 0, the caller must retry or fail."""
        # Until this process has known the time, a read would run at the time of the last shutdown.
        if self.leader is None or not self.now_us():
            done(ReadPoint(request.call, 0, 0))
            return
        is_shared = isinstance(self.leader, StandbyLeader)
        try:
            self.leader.read_point(
                request.count,
                request.last_txn_ts,
                lambda ts, index: done(ReadPoint(request.call, ts, index, is_shared=is_shared)),
            )
        except (InvalidRequest, TooManyPending) as error:
            done(ReadPoint(request.call, 0, 0, encode_refusal(error)))

    def now_us(self) -> int:
        """Return the cluster time for new request IDs, or 0 while it is unknown.

        A member does not use its own wall clock, because the leader would reject the IDs if that
        clock were wrong.
        """
        if self.leader is not None and self._cluster_clock.now_us() is not None:
            return self.leader.timestamps.time_us
        return self._cluster_clock.follower_now_us()

    def propose(self, command: Command) -> None:
        """Add a command to the current batch. Does nothing except on the leader."""
        if self.leader is not None:
            self.leader.propose(command)

    @property
    def is_open(self) -> bool:
        """Whether this leader has applied the entry that enables writes, and none that ends it.

        After a recovery, the state is still open until it has applied the last entries of the log.
        """
        return self.leader is not None and self.leader.is_open and self._state.is_open

    def enable_writes(self) -> None:
        """Propose to enable client writes (safety rule 26). Does nothing except on the leader."""
        self.propose(EnableWrites())

    # ------------------------------------------------------------ events

    def role_changed(self, change: RoleChange) -> None:
        """Resign from an earlier term, and start evaluating writes if this member now leads."""
        is_leading = change.role is Role.LEADER
        if self.leader is not None and (not is_leading or self.leader.term != change.term):
            self.resign()
        if is_leading and self.leader is None:
            self.start()

    def start(self) -> bool:
        """Start evaluating writes, or return False if the inherited entries are too large.

        Loading those into the tip would delay the first heartbeats and cause another election
        (safety rule 29). Raft commits them meanwhile, and a later tick finds them in the store.
        The tip cannot show loaded pairs, so the same applies to a part of a load (safety rule 49).
        """
        state = self._state
        state.start_flush()
        tail = self._core.entries_after(state.applied)
        if state.unstored.size_bytes + sum(len(entry.raw) for entry in tail) > TAIL_BYTES_MAX:
            return False
        if state.lacks_loaded_pairs(tail):
            return False
        highest_us = state.highest_us(tail)
        tip = LeaderTip(
            term=self._core.term,
            state=state,
            tail=tail,
            engine=self._engine,
            workers=self._workers,
            clock=self._clock,
            verify=self._verify,
        )
        make_leader = Leader if tip.standby is None else partial(StandbyLeader, tip.standby)
        self.started_count += 1
        self.leader = make_leader(
            core=self._core,
            run_queue=state.run_queue,
            timestamps=LeaderTimestamps(highest_us, highest_us, self._cluster_clock),
            tip=tip,
            clock=self._clock,
            cluster_clock=self._cluster_clock,
            disk_admission=self._disk_admission,
            memory=self._memory,
            reservation_counts=self.reservation_counts,
            permit=self.permit,
            audit_budget=self.audit_budget,
        )
        wake = partial(state.run_queue.defer, self._continue_builds)
        self._builder = IndexBuilder(
            self._clock, self.pacer, self.build_counts, tip.pending_builds, wake
        )
        self._watch = IndexWatch(self._clock, tip, self.on_unusable_index)
        self.check_worker_number()
        if not self.leader.has_worker_number:  # It makes document IDs unique (safety rule 27).
            self.leader.propose(LeaseWorker(self.own_id, state.process))
        return True

    def resign(self) -> None:
        """Discard the `Leader` and its tip, and fail the requests that wait for it."""
        if self.leader is not None:
            resigned = self.leader
            self.leader = None
            self._builder = None
            self._watch = None
            resigned.resign()

    def check_worker_number(self) -> None:
        """Resume the writes that waited for this process's worker number, if it is in the store."""
        if self.leader is not None and not self.leader.has_worker_number and self._state.lease:
            self.leader.worker_number_granted()

    def applied(self, entries: tuple[Entry, ...]) -> None:
        """Respond to the writes and confirmed reads that waited for `entries` to commit."""
        leader = self.leader
        if leader is None:
            return
        leader.end_view()
        self.check_worker_number()
        error = withheld_acknowledgement() if self.permit.obstacle(leader.role) else None
        leader.proposals.committed([(entry.index, entry.term) for entry in entries], error)
        leader.read_index.applied(entries[-1].index)
        if entries[0].index <= leader.removal_index <= entries[-1].index:
            self._state.run_queue.defer(self._remove_expired)
        if 0 < leader.final_index <= entries[-1].index:
            self._replace(leader)

    def _replace(self, leader: Leader) -> None:
        """Start a leader for the cluster's new role, and pass it the writes that were held.

        If the router sent them again, it would have to report each refusal as an unknown outcome.
        """
        self.leader = None
        self._builder = None
        self._watch = None
        if self._core.role is Role.LEADER and self.start():
            leader.successor = self.write
        leader.resign()

    def tick(self) -> None:
        """Fail the writes that are past their deadline, and continue background work."""
        if self.leader is not None:
            self.leader.proposals.expire(self._clock.monotonic_s())
            self.leader.advance_reservations(expire=True)
            self.leader.resume_steps()
            self._remove_expired()
            if self._watch is not None:
                self._watch.tick()
            self._continue_builds(starts_new=True)

    @property
    def index_survey(self) -> Survey:
        """The latest survey of all indexes. It is empty on a follower."""
        return Survey() if self._watch is None else self._watch.survey

    @property
    def indexes_waiting_for_space(self) -> int:
        """The builds and the checks that wait so that writes keep their disk space."""
        survey = self.index_survey
        return survey.waiting + (0 if self._disk_admission.has_spare_space() else survey.unchecked)

    def begin_read_round(self) -> ReadRequested | None:
        """Return the request for a ReadIndex round, or None if no response waits for one."""
        if self.leader is None or not self.leader.read_index.has_waiters():
            return None
        self._read_tokens += 1
        self.leader.read_index.begin(self._read_tokens, self.leader.proposals.last)
        return ReadRequested(self._read_tokens)

    def end_view(self) -> None:
        """Release the tip's store reader at the end of a batch."""
        if self.leader is not None:
            self.leader.end_view()

    def prune_tip(self) -> None:
        """Let a leader begin to free the writes that have been stored."""
        if self.leader is not None:
            self.leader.prune_tip()

    # ------------------------------------------------------------ `effects.Proposer`

    def take_payloads(self) -> list[bytes]:
        return self.leader.proposals.take_payloads() if self.leader is not None else []

    def read_ready(self, ready: ReadReady) -> None:
        if self.leader is None:
            return
        if ready.index is None:
            self.leader.read_index.failed(ready.token)
        else:
            self.leader.read_index.confirmed(ready.token, self._state.applied)

    # ------------------------------------------------------------ helpers

    def _background_leader(self) -> Leader | None:
        """Return the leader, with a fresh view, if it may do background work."""
        if self.leader is None or self._core.transferring_to or self.is_background_paused:
            return None
        self.leader.end_view()
        return self.leader

    def _remove_expired(self) -> None:
        if (leader := self._background_leader()) is not None:
            leader.run_removal_step()

    def _continue_builds(self, *, starts_new: bool = False) -> None:
        if (leader := self._background_leader()) and self._builder and leader.may_build:
            if starts_new:
                may_check = self._state.record.feature_level >= CHECKS_FEATURE_LEVEL
                self._builder.start_builds(self.index_survey.checks if may_check else [])
            leader.write(self._builder.due_steps(has_spare_space=leader.has_spare_space))
