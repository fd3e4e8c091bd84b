"""What a leader knows of one other member's log, and how much it may send it now.

    PROBE       where the logs part is unknown: one message, then silence until an answer
    REPLICATE   they agree up to `match`: a pipeline, bounded by messages and by bytes
    SNAPSHOT    what it needs is not on disk any more: a transfer runs over its own connection

What it needs may have left memory; while that is read from the disk (`reading_disk`) nothing is sent.

Progress belongs to a directory, not to a name: `nonce` is part of the key. What another
directory under the same id acknowledged counts for nothing (SAFETY 22).

Trap: `match` is what the peer has on disk and may be counted; `next` is only a hope.
"""

from collections import deque
from enum import Enum

import msgspec

from faunadb.raft.entries import NO_ENTRY, EntryId, Index, MemberId


class ProgressState(Enum):
    """How entries are sent to a peer."""

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class ProgressView(msgspec.Struct, frozen=True):
    """One peer as `status` shows it. Ages are in ticks."""

    member: MemberId
    nonce: bytes
    match: Index
    next: int
    state: ProgressState
    ticks_since_contact: int
    stall_ticks: int
    caught_up: bool


class Progress:
    """The leader's bookkeeping for one (member, nonce) in its present term."""

    __slots__ = (
        "_inflight",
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
        "round_acked",
        "stall_ticks",
        "state",
    )

    def __init__(self, member: MemberId, nonce: bytes, *, last: int, now: int) -> None:
        self.member = member
        self.nonce = nonce
        self.match = Index(0)
        self.next = last + 1
        self.state = ProgressState.PROBE
        self.paused = False  # a probe is out and unanswered
        self.reading_disk = False  # what comes next is being read from the disk
        self.last_from_disk = NO_ENTRY  # the last entry that was sent from there
        self.last_contact_at = now  # in ticks; a new leader gives everybody one election timeout
        self.stall_ticks = 0
        self.round_acked = 0  # the newest read round that it answered
        self.commit_sent = 0
        self.inflight_bytes = 0
        self._inflight: deque[tuple[int, int]] = deque()  # (last index, bytes)
        self.catch_up_target = last  # catch-up rounds of a learner (dissertation 4.2.1)
        self.catch_up_started_at = now
        self.catch_up_ticks: int | None = None  # how long the last finished round took

    # ------------------------------------------------------------ sending

    def may_send(self, messages_max: int, bytes_max: int) -> bool:
        """Say whether one more message with entries may leave."""
        if self.reading_disk:
            return False
        if self.state is ProgressState.REPLICATE:
            return len(self._inflight) < messages_max and self.inflight_bytes < bytes_max
        return self.state is ProgressState.PROBE and not self.paused

    def on_sent(self, last: int, size_bytes: int) -> None:
        """Count a message with entries up to `last`; a probe pauses, a pipeline moves on."""
        if self.state is ProgressState.REPLICATE:
            self._inflight.append((last, size_bytes))
            self.inflight_bytes += size_bytes
            self.next = last + 1
        else:
            self.paused = True

    def on_sent_from_disk(self, last: EntryId, size_bytes: int) -> None:
        """Count a message with entries from the disk, up to `last`."""
        self.last_from_disk = last
        self.on_sent(last.index, size_bytes)

    def become_probe(self) -> None:
        """Give up what is unanswered: nobody can say any more whether it arrived."""
        self._probe_from(self.match + 1)

    def become_snapshot(self) -> None:
        """Stop sending entries until a snapshot has arrived."""
        self._probe_from(self.next)
        self.state = ProgressState.SNAPSHOT

    # ------------------------------------------------------------ answers

    def on_accepted(self, index: int) -> bool:
        """Take the acknowledgement of everything up to `index`; say whether it is news."""
        while self._inflight and self._inflight[0][0] <= index:
            self.inflight_bytes -= self._inflight.popleft()[1]
        advanced = index > self.match
        if advanced:
            self.match = Index(index)
        if self.state is ProgressState.PROBE or (self.state is ProgressState.SNAPSHOT and advanced):
            self._probe_from(self.match + 1)
            self.state = ProgressState.REPLICATE
        self.next = max(self.next, self.match + 1)
        return advanced

    def on_rejected(self, prev: int, hint_index: int) -> bool:
        """Go back to after `hint_index` because `prev` did not fit; say whether it is news."""
        if self.state is ProgressState.REPLICATE:
            if prev <= self.match:
                return False  # an answer from before it caught up
            self._probe_from(self.match + 1)
            return True
        if self.state is not ProgressState.PROBE or prev != self.next - 1:
            return False  # an answer to an earlier probe
        self._probe_from(max(min(prev, hint_index + 1), self.match + 1))
        return True

    def on_snapshot_finished(self, last: int, *, ok: bool) -> None:
        """Ask how far it is now, by a probe at our end; a failure waits for a heartbeat.

        It answers when the snapshot is installed, and says itself where its log ends.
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

    # ------------------------------------------------------------ catching up

    def update_catch_up(self, last: int, now: int) -> None:
        """End the catch-up round if its target was reached, and begin the next one."""
        if self.match >= self.catch_up_target:
            self.catch_up_ticks = now - self.catch_up_started_at
            self.catch_up_target, self.catch_up_started_at = last, now

    def caught_up(self, last: int, now: int, ticks_max: int) -> bool:
        """Say whether the rest would take less than `ticks_max`: it was heard, and either has
        everything, or its last round and the one that runs are both shorter than that.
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

    def view(self, last: int, now: int, ticks_max: int) -> ProgressView:
        return ProgressView(
            member=self.member,
            nonce=self.nonce,
            match=self.match,
            next=self.next,
            state=self.state,
            ticks_since_contact=now - self.last_contact_at,
            stall_ticks=self.stall_ticks,
            caught_up=self.caught_up(last, now, ticks_max),
        )
