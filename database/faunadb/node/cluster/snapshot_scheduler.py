"""Whose turn is it to take a snapshot? One voter's at a time (SAFETY 21).

All voters apply the same log, so their snapshots are due in the same moment; taken together they
leave no majority with a quiet disk. Who has one due draws a ticket above all that it sees and
shows it every second. The lowest (ticket, member) begins, as in Lamport's bakery (1974).

Trap: this is courtesy, never safety. Members that do not hear each other copy at once, and nobody
waits for ever.
"""

from enum import Enum, auto

from faunadb.raft.entries import MemberId

SERVED = 0  # the ticket of who has the turn: before all others
NOTICE_S = 0.5  # for a ticket to reach the others
SHOWN_S = 2.5  # a ticket that is not shown again is void
WAIT_S_MAX = 1800.0  # behind a copy that hangs


class Stage(Enum):
    """Where a member is with its next snapshot."""

    IDLE = auto()
    DUE = auto()
    TAKING = auto()


class Turns:
    """One member's view of the queue. Times are seconds of its monotonic clock."""

    def __init__(self, own: MemberId) -> None:
        self._own = own
        self._drawn: tuple[int, float] | None = None
        self._shown: dict[MemberId, tuple[int, float]] = {}

    def shown(self, member: MemberId, ticket: int, now_s: float) -> None:
        """Another member showed its ticket."""
        self._shown[member] = (ticket, now_s)

    def ticket(self, stage: Stage, now_s: float) -> int | None:
        """Return what to show now: `SERVED` when it is our turn, None when we want none."""
        self._shown = {
            member: shown for member, shown in self._shown.items() if now_s - shown[1] < SHOWN_S
        }
        if stage is not Stage.DUE:
            self._drawn = None
            return SERVED if stage is Stage.TAKING else None
        own, drawn_s = self._drawn = self._drawn or (self._draw(), now_s)
        is_first = all((own, self._own) < (its, who) for who, (its, _) in self._shown.items())
        if now_s - drawn_s < (NOTICE_S if is_first else WAIT_S_MAX):
            return own
        self._drawn = None  # after a copy that fails, the others come first
        return SERVED

    def _draw(self) -> int:
        return 1 + max((ticket for ticket, _ in self._shown.values()), default=SERVED)
