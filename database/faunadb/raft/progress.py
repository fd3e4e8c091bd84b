"""The leader's replication progress and flow control for each peer.

A peer is in one of three states:

    PROBE       The match index is unknown. The leader sends one append and awaits the response.
    REPLICATE   The logs match up to `match`. Appends are pipelined within the inflight limits.
    SNAPSHOT    The peer needs a snapshot, which is sent over a separate connection.

If the entries that a peer needs are no longer in memory, nothing is sent while they are read from
the WAL. A peer without a state is sent a snapshot too, but stays in its replication state.

Progress is tied to a member ID and the nonce of its data directory. Acknowledgements from a
previous directory with the same ID do not count (safety rule 22 in `docs/internals/safety.md`).

Note: only `match` may be used to commit entries. `next` is optimistic.
"""

from collections import deque
from enum import Enum

import msgspec

from faunadb.raft.entries import NO_ENTRY, EntryId, Index, MemberId
from faunadb.raft.messages import HeartbeatResponse, StateStatus
from faunadb.raft.timing import RoundTrip, Timing


class ProgressState(Enum):
    """The replication mode of a peer."""

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class ProgressView(msgspec.Struct, frozen=True):
    """An immutable copy of a peer's `Progress`, for status reports.

    `is_responsive` is True if the peer is in contact and its disk, however slow, does not hang.
    `acknowledged_bytes` is the total size of the appends that it has acknowledged.
    """

    member: MemberId
    nonce: bytes
    match: Index
    next: int
    state: ProgressState
    ticks_since_contact: int
    is_responsive: bool
    caught_up: bool
    has_state: bool = True
    acknowledged_bytes: int = 0


class StateReport:
    """The leader's knowledge of a peer's state, from the peer's heartbeat responses.

    - `status` is the reported condition, and `round` is the heartbeat round of that report.
    - `is_repairing` is True while a snapshot is sent to replace a missing state.
    - `discard_request` identifies the peer's request to delete its state, or is 0.
    - `discard_round` is the first round that began after that request had arrived.
    - `discard_index` is the index that the peer had applied then. It keeps the later entries.
    - `is_discard_granted` is True from the grant until the peer no longer reports the request.
    """

    def __init__(self) -> None:
        self.status = StateStatus.INTACT
        self.round = self._outdated_round = 0
        self.is_repairing = self.is_discard_granted = False
        self.discard_request = self.discard_round = self.discard_index = 0

    @property
    def is_intact(self) -> bool:
        return self.status is StateStatus.INTACT and not self.is_discard_granted

    def on_response(self, m: HeartbeatResponse, latest_round: int) -> bool:
        """Record a report, or return False if it is outdated. `latest_round` is the leader's."""
        if m.round <= self._outdated_round:
            return False
        self.status, self.round, self._outdated_round = m.state_status, m.round, m.round
        if m.discard_request != self.discard_request:
            self.discard_request, self.discard_index = m.discard_request, m.applied
            self.discard_round = latest_round + 1
            self.is_discard_granted = False
            # Heartbeats can be reordered, so a higher round may have been answered earlier.
            self._outdated_round = latest_round
        return True

    def on_snapshot_finished(self, latest_round: int) -> None:
        """Ignore the reports that the peer may have sent before it received the snapshot."""
        self.is_repairing = False
        self._outdated_round = latest_round


class Progress:
    """The replication state of one peer during the leader's current term.

    - `member` and `nonce` identify the peer and its data directory.
    - `match` is the highest index that is known to be durable on the peer.
    - `next` is the index of the next entry to send. It is always greater than `match`.
    - `state` is the replication mode.
    - `paused` is True while a probe is unanswered or a failed snapshot awaits its retry.
    - `reading_disk` is True while the next entries are being read from the WAL.
    - `last_from_disk` is the last entry that was sent from the WAL.
    - `last_contact_at` is the tick of the last response. It starts at the current tick, so a new
      leader gives each peer one election timeout to respond.
    - `stall_ticks` is the age of the peer's oldest pending fsync, as last reported.
    - `sync_ticks` is the time that the peer's recent fsyncs took, as last reported.
    - `applied` is the last index that the peer has applied, as last reported.
    - `report` describes the peer's state.
    - `round_trip` measures the time that the peer takes to respond to a heartbeat.
    - `round_acked` is the latest read round that the peer has acknowledged.
    - `commit_sent` is the highest commit index that was sent to the peer.
    - `inflight_bytes` is the size of the unacknowledged appends.
    - `acknowledged_bytes` is the total size of those that have been acknowledged.
    - `catch_up_target` and `catch_up_started_at` are the target index and start tick of the current
      catch-up round (dissertation 4.2.1).
    - `catch_up_ticks` is the duration of the last completed catch-up round, or None before it.
    """

    __slots__ = (
        "_inflight",
        "acknowledged_bytes",
        "applied",
        "catch_up_started_at",
        "catch_up_target",
        "catch_up_ticks",
        "commit_sent",
        "inflight_bytes",
        "last_contact_at",
        "last_from_disk",
        "match",
        "member",
        "next",
        "nonce",
        "paused",
        "reading_disk",
        "report",
        "round_acked",
        "round_trip",
        "stall_ticks",
        "state",
        "sync_ticks",
    )

    def __init__(
        self, member: MemberId, nonce: bytes, *, last: int, now: int, round_trip: int = 0
    ) -> None:
        self.member = member
        self.nonce = nonce
        self.match = self.applied = Index(0)
        self.next = last + 1
        self.state = ProgressState.PROBE
        self.paused = False
        self.reading_disk = False
        self.last_from_disk = NO_ENTRY
        self.last_contact_at = now
        self.stall_ticks = self.sync_ticks = 0
        self.round_trip = RoundTrip(round_trip)
        self.report = StateReport()
        self.round_acked = 0
        self.commit_sent = 0
        self.inflight_bytes = self.acknowledged_bytes = 0
        self._inflight: deque[tuple[int, int]] = deque()  # (last index, bytes) of each append.
        self.catch_up_target = last
        self.catch_up_started_at = now
        self.catch_up_ticks: int | None = None

    # ------------------------------------------------------------ sending

    def may_send(self, messages_max: int, bytes_max: int) -> bool:
        """Return True if flow control allows another append."""
        if self.reading_disk:
            return False
        if self.state is ProgressState.REPLICATE:
            return len(self._inflight) < messages_max and self.inflight_bytes < bytes_max
        return self.state is ProgressState.PROBE and not self.paused

    def on_sent(self, last: int, size_bytes: int) -> None:
        """Record an append up to index `last`. A probe pauses sending until it is answered."""
        if self.state is ProgressState.REPLICATE:
            self._inflight.append((last, size_bytes))
            self.inflight_bytes += size_bytes
            self.next = last + 1
        else:
            self.paused = True

    def on_sent_from_disk(self, last: EntryId, size_bytes: int) -> None:
        """Record an append up to `last` whose entries were read from the WAL."""
        self.last_from_disk = last
        self.on_sent(last.index, size_bytes)

    def become_probe(self) -> None:
        """Forget the unacknowledged appends and probe again after `match`."""
        self._probe_from(self.match + 1)

    def become_snapshot(self) -> None:
        """Stop sending entries until the snapshot transfer ends."""
        self._probe_from(self.next)
        self.state = ProgressState.SNAPSHOT

    # ------------------------------------------------------------ responses

    def on_accepted(self, index: int) -> bool:
        """Record an acknowledgement up to `index`. Return True if `match` advanced."""
        while self._inflight and self._inflight[0][0] <= index:
            size_bytes = self._inflight.popleft()[1]
            self.inflight_bytes -= size_bytes
            self.acknowledged_bytes += size_bytes
        advanced = index > self.match
        if advanced:
            self.match = Index(index)
        if self.state is ProgressState.PROBE or (self.state is ProgressState.SNAPSHOT and advanced):
            self._probe_from(self.match + 1)
            self.state = ProgressState.REPLICATE
        self.next = max(self.next, self.match + 1)
        return advanced

    def on_rejected(self, prev: int, hint_index: int) -> bool:
        """Lower `next` after the peer rejected an append that followed index `prev`.

        `hint_index` is the highest index at which the logs might match. Return False if the
        rejection is stale and was ignored.
        """
        if self.state is ProgressState.REPLICATE:
            if prev <= self.match:
                return False  # The peer has acknowledged that index since.
            self._probe_from(self.match + 1)
            return True
        if self.state is not ProgressState.PROBE or prev != self.next - 1:
            return False  # The rejection belongs to an earlier probe.
        self._probe_from(max(min(prev, hint_index + 1), self.match + 1))
        return True

    def on_snapshot_finished(self, last: int, *, ok: bool) -> None:
        """Return to probing after a transfer. After a failure, pause until the next heartbeat.

        After a success the probe starts at `last`, the end of the leader's log. The peer responds
        once it has installed the snapshot, and reports where its own log ends.
        """
        if self.state is ProgressState.SNAPSHOT:
            self._probe_from(last + 1 if ok else self.next)
            self.paused = not ok

    def _probe_from(self, next_index: int) -> None:
        self.state = ProgressState.PROBE
        self.paused = self.reading_disk = False
        self.next = next_index
        self._inflight.clear()
        self.inflight_bytes = 0

    # ------------------------------------------------------------ health

    def is_in_contact(self, now: int, timing: Timing) -> bool:
        return now - self.last_contact_at < timing.contact_timeout

    def is_responsive(self, now: int, timing: Timing) -> bool:
        """Return True if the peer is in contact and its disk, however slow, does not hang."""
        is_hanging = timing.is_hanging(self.stall_ticks, self.sync_ticks)
        return self.is_in_contact(now, timing) and not is_hanging

    def expected_sync_ticks(self, now: int) -> int:
        """Return the peer's sync time, assuming that a sync it reported as pending still is."""
        report_age = now - self.last_contact_at + self.round_trip.latest
        return max(self.sync_ticks, self.stall_ticks + report_age if self.stall_ticks else 0)

    # ------------------------------------------------------------ catching up

    def update_catch_up(self, last: int, now: int) -> None:
        """Complete the catch-up round and start the next, if the peer has reached its target."""
        if self.match >= self.catch_up_target:
            self.catch_up_ticks = now - self.catch_up_started_at
            self.catch_up_target = last
            self.catch_up_started_at = now

    def caught_up(self, last: int, now: int, ticks_max: int) -> bool:
        """Return True if the peer can be expected to reach index `last` within `ticks_max`.

        The peer must have responded within `ticks_max`. It must also have the whole log, or both
        its last and its current catch-up round must be shorter than `ticks_max`.
        """
        if now - self.last_contact_at >= ticks_max or not self.match:
            return False
        if self.match >= last:
            return True
        return (
            self.catch_up_ticks is not None
            and self.catch_up_ticks < ticks_max
            and now - self.catch_up_started_at < ticks_max
        )

    def keeps_up(self, last: int, now: int, timing: Timing) -> bool:
        """Return True if the peer is in contact and has caught up, at the voters' disk speed."""
        ticks_max = timing.contact_timeout + timing.sync_allowance
        return self.is_in_contact(now, timing) and self.caught_up(last, now, ticks_max)

    def view(self, last: int, now: int, timing: Timing) -> ProgressView:
        """Return an immutable copy. `last` is the end of the leader's log."""
        return ProgressView(
            member=self.member,
            nonce=self.nonce,
            match=self.match,
            next=self.next,
            state=self.state,
            ticks_since_contact=now - self.last_contact_at,
            is_responsive=self.is_responsive(now, timing),
            caught_up=self.keeps_up(last, now, timing),
            has_state=self.report.is_intact,
            acknowledged_bytes=self.acknowledged_bytes,
        )
