"""Whose turn is it to take a snapshot? One voter's at a time (SAFETY 21).

All voters apply the same log, so their snapshots are due in the same moment; taken together they
leave no majority with a quiet disk. Who has one due draws a ticket above all that it sees and
shows it every second. The lowest (ticket, member) begins, as in Lamport's bakery (1974).

Trap: this is courtesy, never safety. Members that do not hear each other copy at once, and nobody
waits for ever.
"""

from enum import Enum, auto

from faunadb.raft.entries import Configuration, Index, MemberId

GRANTED = 0  # the ticket of who has the turn: before all others
PROPAGATION_S = 0.5  # for a ticket to reach the others
TICKET_TTL_S = 2.5  # a ticket that is not shown again is void
WAIT_S_MAX = 1800.0  # behind a copy that hangs
# Check for log compaction early once this many bytes were applied. A member that is catching up
# can apply 100 MB between two regular checks.
COMPACT_EVERY_BYTES = 4 * 1024 * 1024


class SnapshotStage(Enum):
    """Where a member is with its next snapshot."""

    IDLE = auto()
    DUE = auto()
    TAKING = auto()


class SnapshotScheduler:
    """One member's view of the queue. Times are seconds of its monotonic clock."""

    def __init__(self, own: MemberId) -> None:
        self._own_id = own
        self._own_ticket: tuple[int, float] | None = None
        self._peer_tickets: dict[MemberId, tuple[int, float]] = {}
        self._compacted_through = Index(0)
        self._applied_bytes = 0  # since the last compaction check

    def record_ticket(self, member: MemberId, ticket: int, now_s: float) -> None:
        """Another member showed its ticket."""
        self._peer_tickets[member] = (ticket, now_s)

    def ticket(self, stage: SnapshotStage, now_s: float) -> int | None:
        """Return what to show now: `GRANTED` when it is our turn, None when we want none."""
        self._peer_tickets = {
            member: seen
            for member, seen in self._peer_tickets.items()
            if now_s - seen[1] < TICKET_TTL_S
        }
        if stage is not SnapshotStage.DUE:
            self._own_ticket = None
            return GRANTED if stage is SnapshotStage.TAKING else None
        own, taken_s = self._own_ticket = self._own_ticket or (self._next_ticket(), now_s)
        is_first = all(
            (own, self._own_id) < (ticket, member)
            for member, (ticket, _) in self._peer_tickets.items()
        )
        if now_s - taken_s < (PROPAGATION_S if is_first else WAIT_S_MAX):
            return own
        self._own_ticket = None  # after a copy that fails, the others come first
        return GRANTED

    def ticket_recipients(self, configuration: Configuration) -> list[MemberId]:
        """Return the members that need this member's ticket: the other voters.

        A learner announces no ticket, because no commit waits for a learner's disk.
        """
        voters = [peer.id for peer in configuration.voters]
        if self._own_id not in voters:
            return []
        return [voter for voter in voters if voter != self._own_id]

    def record_applied(self, size_bytes: int) -> None:
        """Count applied log bytes toward the next compaction check."""
        self._applied_bytes += size_bytes

    @property
    def compaction_check_due(self) -> bool:
        """Whether so much was applied that the check should not wait for its regular interval."""
        return self._applied_bytes >= COMPACT_EVERY_BYTES

    def advance_compaction(self, through: Index) -> bool:
        """Record a compaction check, and return whether `through` is a new compaction point."""
        self._applied_bytes = 0
        if through <= self._compacted_through:
            return False
        self._compacted_through = through
        return True

    def _next_ticket(self) -> int:
        return 1 + max((ticket for ticket, _ in self._peer_tickets.values()), default=GRANTED)
