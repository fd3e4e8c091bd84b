"""Scheduling of state compactions, one voter at a time, and of evictions from the in-memory log.

All voters apply the same log, so their compactions become due together. Running them at once would
load the disks of a majority and delay commits (safety rule 21 in `docs/internals/safety.md`). A
member with one due takes a ticket higher than any it has seen and announces it every second.
The lowest (ticket, member ID) goes first, as in Lamport's bakery algorithm (1974).

Note: this is an optimization, and correctness never depends on it. Members that cannot reach each
other compact concurrently, and every wait has a time limit.
"""

from enum import Enum, auto

from faunadb.raft.entries import Configuration, Index, MemberId

GRANTED = 0  # the ticket of a member that may compact its state; lower than all others
PROPAGATION_S = 0.5  # time allowed for a ticket to reach the other voters
TICKET_TTL_S = 2.5  # a ticket expires unless it is announced again
WAIT_S_MAX = 1800.0  # the longest wait, in case another member's compaction hangs
# Check for entries to evict early once this many bytes were applied. A member that is catching up
# can apply 100 MB between two regular checks.
EVICT_EVERY_BYTES = 4 * 1024 * 1024


class CompactionStage(Enum):
    """The progress of a member's next state compaction."""

    IDLE = auto()
    DUE = auto()
    RUNNING = auto()


class CompactionScheduler:
    """One member's view of the compaction queue. Times are seconds on its monotonic clock."""

    def __init__(self, own: MemberId) -> None:
        self._own_id = own
        self._own_ticket: tuple[int, float] | None = None
        self._peer_tickets: dict[MemberId, tuple[int, float]] = {}
        self._evicted_through = Index(0)
        self._applied_bytes = 0  # since the last eviction check

    def record_ticket(self, member: MemberId, ticket: int, now_s: float) -> None:
        """Record the ticket that another member announced."""
        self._peer_tickets[member] = (ticket, now_s)

    def ticket(self, stage: CompactionStage, now_s: float) -> int | None:
        """Return the ticket to announce: `GRANTED` if a compaction may run, or None."""
        self._peer_tickets = {
            member: seen
            for member, seen in self._peer_tickets.items()
            if now_s - seen[1] < TICKET_TTL_S
        }
        if stage is not CompactionStage.DUE:
            self._own_ticket = None
            return GRANTED if stage is CompactionStage.RUNNING else None
        self._own_ticket = self._own_ticket or (self._next_ticket(), now_s)
        own, taken_s = self._own_ticket
        is_first = all(
            (own, self._own_id) < (ticket, member)
            for member, (ticket, _) in self._peer_tickets.items()
        )
        if now_s - taken_s < (PROPAGATION_S if is_first else WAIT_S_MAX):
            return own
        self._own_ticket = None  # if the compaction fails, queue again behind the others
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
        """Count applied log bytes toward the next eviction check."""
        self._applied_bytes += size_bytes

    @property
    def eviction_check_due(self) -> bool:
        """Whether so much was applied that the check should not wait for its regular interval."""
        return self._applied_bytes >= EVICT_EVERY_BYTES

    def advance_eviction(self, through: Index) -> bool:
        """Record an eviction check, and return whether `through` is beyond the last eviction."""
        self._applied_bytes = 0
        if through <= self._evicted_through:
            return False
        self._evicted_through = through
        return True

    def _next_ticket(self) -> int:
        return 1 + max((ticket for ticket, _ in self._peer_tickets.values()), default=GRANTED)
