"""What waits until this leader has proven that it still leads: read points and held answers.

Everything that came in one turn shares one ReadIndex round (dissertation 6.4) and is released
when the round is confirmed *and* the log is applied up to the last index of its view, in the
leader's own term (SAFETY 4, 8). When leadership ends first, all are told so.

Trap: a round serves only what arrived before its first message left.
"""

from collections.abc import Callable

import msgspec

from faunadb.raft.entries import Index

Waiter = Callable[[bool], None]  # True: proven; False: no longer leader, nothing was said


class _Round(msgspec.Struct):
    index: Index  # the last index of the views of this round
    waiting: list[Waiter]
    confirmed: bool = False


class ReadIndexBatcher:
    """The rounds of one leadership."""

    def __init__(self) -> None:
        self._next_round: list[Waiter] = []
        self._rounds: dict[int, _Round] = {}

    def join(self, waiter: Waiter) -> None:
        """Wait for the round that begins at the end of this turn."""
        self._next_round.append(waiter)

    def has_waiters(self) -> bool:
        return bool(self._next_round)

    def begin(self, token: int, last: Index) -> None:
        """Begin the round `token` for all that gathered; their views end at `last`."""
        self._rounds[token] = _Round(last, self._next_round)
        self._next_round = []

    def confirmed(self, token: int, applied: Index) -> None:
        """The round is confirmed by a quorum."""
        if token in self._rounds:
            self._rounds[token].confirmed = True
            self.applied(applied)

    def failed(self, token: int) -> None:
        """The core could not confirm the round."""
        round_ = self._rounds.pop(token, None)
        for waiter in round_.waiting if round_ else ():
            waiter(False)  # noqa: FBT003

    def applied(self, applied: Index) -> None:
        """Release what was confirmed and is covered by `applied`."""
        ready = [t for t, r in self._rounds.items() if r.confirmed and r.index <= applied]
        for token in ready:
            for waiter in self._rounds.pop(token).waiting:
                waiter(True)  # noqa: FBT003

    def resign(self) -> None:
        """Tell everything that waits that leadership is lost."""
        waiting, self._next_round = self._next_round, []
        for round_ in self._rounds.values():
            waiting.extend(round_.waiting)
        self._rounds.clear()
        for waiter in waiting:
            waiter(False)  # noqa: FBT003
