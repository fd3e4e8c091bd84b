"""The messages and timers by which members share the sending of snapshots and backups.

Raft's leader only requests a snapshot. The leader passes that request to an up-to-date follower,
and sends the snapshot itself if no follower can. Each source broadcasts a `CopyStatus` ten times a
second while it has a copy, which serves three purposes:

- Every member keeps the log that the copy needs, so that it could continue the copy.
- A new leader adopts the running transfers instead of interrupting them.
- The leader learns the receiver's rate, to which it may slow the writes (`cluster/catch_up.py`).

Invariant: while this member leads, each request ends with a call of `on_sent`, even if its source
or a message is lost. Raft then requests the snapshot again if it is still needed.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Protocol

from faunadb.node.cluster.catch_up import CatchUps
from faunadb.node.routing.messages import CopyStatus, SnapshotOrder
from faunadb.node.routing.messenger import Messenger
from faunadb.ports import NO_HOLD, Clock, LogHold
from faunadb.raft.core import Core
from faunadb.raft.entries import MemberId
from faunadb.raft.events import Role, SendSnapshot, SnapshotSent

SILENT_S_MAX = 2.0  # a source that has not reported a transfer for this long is replaced
IDLE_S_MAX = 75.0  # so is one whose reads hang; a transfer that waits for its peer ends sooner


class Brakes(Protocol):
    """The limits on the write rate. See `disk/stream/brake.py`."""

    @property
    def permitted_bytes_s(self) -> Mapping[MemberId, float]: ...

    def pace(self, work_bytes: Mapping[MemberId, int]) -> None: ...


class Transfers(Protocol):
    """The copies of this member's state. See `disk/stream/outgoing.py`."""

    @property
    def brakes(self) -> Brakes: ...

    def take_work(self) -> dict[MemberId, int]: ...

    def log_hold(self) -> LogHold: ...

    def hold_log(self, source: MemberId, hold: LogHold) -> None: ...


class SnapshotSender(Protocol):
    """The sending of this member's state to its peers."""

    @property
    def outgoing(self) -> Transfers: ...

    def send(self, request: SendSnapshot, done: Callable[[bool], None]) -> None:
        """Queue a transfer. `done` is called once, with whether the peer stored the snapshot."""
        ...


@dataclass
class _Assignment:
    """A snapshot that `source` is to send. `order` is None once the source has been asked."""

    source: MemberId
    order: SnapshotOrder | None
    heard_s: float  # when it was assigned, or when the source last reported it
    worked_s: float  # when it was assigned, or when the source last reported work
    work_bytes: int = 0  # since the last tick


class Copies:
    """One member's part as a source and as the leader. `suspects` are never chosen as sources."""

    def __init__(
        self,
        *,
        core: Core,
        sender: SnapshotSender,
        messenger: Messenger,
        clock: Clock,
        suspects: Callable[[], Collection[MemberId]],
        on_sent: Callable[[SnapshotSent], None],
    ) -> None:
        self._core = core
        self._sender = sender
        self._messenger = messenger
        self._now_s = clock.monotonic_s
        self._suspects = suspects
        self._on_sent = on_sent
        self._sending: set[MemberId] = set()  # the receivers of this member's snapshots
        self._hold = NO_HOLD  # as last reported
        self._reported: dict[tuple[MemberId, MemberId], float] = {}  # by source and receiver
        # The leader's part, by receiver.
        self._assignments: dict[MemberId, _Assignment] = {}
        self._failed_sources: dict[MemberId, set[MemberId]] = {}
        self._catch_ups = CatchUps()

    def is_receiving(self, member: MemberId) -> bool:
        """Return whether some member is known to be sending `member` a snapshot."""
        return bool(self._running_sources(member))

    def write_limit_bytes_s(self, member: MemberId) -> int | None:
        """Return the rate to which writes are slowed if they outrun `member`, or None."""
        rate = self._sender.outgoing.brakes.permitted_bytes_s.get(member)
        return None if rate is None else round(rate)

    def request(self, request: SendSnapshot) -> None:
        """Have a snapshot sent, unless one is being sent to that member already."""
        to = request.to
        now_s = self._now_s()
        if to in self._assignments:
            return
        unwanted = {*self._suspects(), *self._failed_sources.get(to, ())}
        if running := [each for each in self._running_sources(to) if each not in unwanted]:
            self._assignments[to] = _Assignment(running[0], None, now_s, now_s)
        else:
            order = SnapshotOrder(to, request.index_min)
            self._assignments[to] = _Assignment(self._choose_source(to), order, now_s, now_s)
            self._send_order(self._assignments[to])

    def received(self, sender: MemberId, message: SnapshotOrder | CopyStatus) -> None:
        if isinstance(message, SnapshotOrder):
            self._start(message)
            return
        # Only the leader sends the log after a snapshot, so only it keeps that on a short volume.
        is_leader = self._core.role is Role.LEADER
        hold = message.hold if is_leader else LogHold(message.hold.resumable)
        self._sender.outgoing.hold_log(sender, hold)
        self._record(sender, message)

    def tick(self) -> None:
        """Report this member's copies. As the leader, replace silent sources and pace writes."""
        if self._sending or self._hold != NO_HOLD or self._sender.outgoing.log_hold() != NO_HOLD:
            self._report({})
        if self._core.role is not Role.LEADER:
            return
        now_s = self._now_s()
        for to, assignment in list(self._assignments.items()):
            is_silent = now_s - assignment.heard_s > SILENT_S_MAX
            if is_silent or now_s - assignment.worked_s > IDLE_S_MAX:
                self._finish(to, ok=False)
            else:
                self._send_order(assignment)
        self._pace_writes()

    def resign(self) -> None:
        """Forget Raft's requests, because this member does not lead. Their transfers continue."""
        self._assignments = {}
        self._failed_sources = {}
        self._catch_ups = CatchUps()
        self._sender.outgoing.brakes.pace({})

    # ------------------------------------------------------------ as a source

    def _start(self, order: SnapshotOrder) -> None:
        if order.to not in self._sending:
            self._sending.add(order.to)
            request = SendSnapshot(order.to, order.index_min)
            self._sender.send(request, partial(self._on_transfer_ended, order.to))

    def _on_transfer_ended(self, to: MemberId, ok: bool) -> None:  # noqa: FBT001 - a callback
        self._sending.remove(to)
        self._report({to: ok})

    def _report(self, results: dict[MemberId, bool]) -> None:
        outgoing = self._sender.outgoing
        work_bytes = outgoing.take_work()
        self._hold = outgoing.log_hold()
        sending = {to: work_bytes.get(to, 0) for to in sorted(self._sending)}
        self._messenger.broadcast(status := CopyStatus(sending, self._hold, results))
        self._record(self._core.member, status)

    # ------------------------------------------------------------ as the leader

    def _record(self, source: MemberId, status: CopyStatus) -> None:
        now_s = self._now_s()
        self._reported = {key: at_s for key, at_s in self._reported.items() if key[0] != source}
        self._reported |= {(source, to): now_s for to in status.work_bytes}
        for to, assignment in list(self._assignments.items()):
            if assignment.source != source or assignment.order is not None:
                continue
            if to in status.results:
                self._finish(to, ok=status.results[to])
            elif to in status.work_bytes:
                assignment.heard_s = now_s
                if work_bytes := status.work_bytes[to]:
                    assignment.worked_s = now_s
                    assignment.work_bytes += work_bytes

    def _running_sources(self, to: MemberId) -> list[MemberId]:
        since_s = self._now_s() - SILENT_S_MAX
        own = [self._core.member] if to in self._sending else []
        return own + [
            s for (s, each), at_s in self._reported.items() if each == to and at_s > since_s
        ]

    def _choose_source(self, to: MemberId) -> MemberId:
        """Return the least busy follower that has not failed, and the leader after all of them."""
        configuration = self._core.configuration.value
        excluded = {to, *self._suspects()}
        followers = [
            peer.member
            for peer in self._core.progress()
            if peer.caught_up
            and peer.has_state
            and peer.is_responsive
            and configuration.is_voter(peer.member)
            and peer.member not in excluded
        ]
        busy = Counter(assignment.source for assignment in self._assignments.values())
        sources = [*sorted(followers, key=busy.__getitem__), self._core.member]
        failed = self._failed_sources.setdefault(to, set())
        if failed.issuperset(sources):
            failed.clear()
        return next(source for source in sources if source not in failed)

    def _send_order(self, assignment: _Assignment) -> None:
        """Ask the source once it has the latest configuration, which names the receiver."""
        core = self._core
        source = assignment.source
        order = assignment.order
        if order is None:
            return
        if source == core.member:
            assignment.order = None
            self._start(order)
            return
        match = next((peer.match for peer in core.progress() if peer.member == source), 0)
        if match >= core.configuration.id.index and self._messenger.send(source, order):
            assignment.order = None

    def _finish(self, to: MemberId, *, ok: bool) -> None:
        source = self._assignments.pop(to).source
        if ok:
            self._failed_sources.pop(to, None)
        else:
            self._failed_sources.setdefault(to, set()).add(source)
        self._on_sent(SnapshotSent(to, ok))

    def _pace_writes(self) -> None:
        configuration = self._core.configuration.value
        work_bytes = {}
        if self._assignments or self._catch_ups or configuration.learners:
            snapshot_bytes = {to: each.work_bytes for to, each in self._assignments.items()}
            for assignment in self._assignments.values():
                assignment.work_bytes = 0
            peers = self._core.progress()
            work_bytes = self._catch_ups.take_work(configuration, peers, snapshot_bytes)
        self._sender.outgoing.brakes.pace(work_bytes)
