"""Batching of ReadIndex rounds, which confirm that this member is still the leader.

Read points, and responses that have no log entry of their own, must wait for that confirmation. All
requests of one batch share a round (Raft dissertation, section 6.4). They are released when a
quorum has confirmed the round and the leader has applied, in its own term, the last entry that they
could see. If leadership ends first, they fail. See safety rules 4 and 8 in
`docs/internals/safety.md`.

Note: a round may serve only requests that arrived before its first message was sent.
"""

from collections.abc import Callable

import msgspec

from faunadb.raft.entries import Index

Waiter = Callable[[bool], object]  # called with whether leadership was confirmed


class _Round(msgspec.Struct):
    index: Index  # the last log index that the waiters could see
    waiting: list[Waiter]
    on_quorum: list[Callable[[], object]]
    confirmed: bool = False


class ReadIndexBatcher:
    """The ReadIndex rounds in progress during one term."""

    def __init__(self) -> None:
        self._next_round: list[Waiter] = []
        self._on_quorum: list[Callable[[], object]] = []
        self._rounds: dict[int, _Round] = {}

    def join(self, waiter: Waiter, on_quorum: Callable[[], object] | None = None) -> None:
        """Add a waiter to the round that starts at the end of the current batch.

        `on_quorum` is called as soon as a quorum has confirmed the round, which needs no disk.
        """
        self._next_round.append(waiter)
        if on_quorum is not None:
            self._on_quorum.append(on_quorum)

    def has_waiters(self) -> bool:
        """Return whether any waiter needs a new round."""
        return bool(self._next_round)

    def begin(self, token: int, last: Index) -> None:
        """Start round `token` for the new waiters, which could see the log up to `last`."""
        self._rounds[token] = _Round(last, self._next_round, self._on_quorum)
        self._next_round = []
        self._on_quorum = []

    def confirmed(self, token: int, applied: Index) -> None:
        """Record that a quorum confirmed the round, and release it if `applied` covers it."""
        if token in self._rounds:
            self._rounds[token].confirmed = True
            for notify in self._rounds[token].on_quorum:
                notify()
            self.applied(applied)

    def failed(self, token: int) -> None:
        """Fail the waiters of a round that Raft could not confirm."""
        round_ = self._rounds.pop(token, None)
        for waiter in round_.waiting if round_ else ():
            waiter(False)  # noqa: FBT003

    def applied(self, applied: Index) -> None:
        """Release the confirmed rounds whose index is at most `applied`."""
        ready = [t for t, r in self._rounds.items() if r.confirmed and r.index <= applied]
        for token in ready:
            for waiter in self._rounds.pop(token).waiting:
                waiter(True)  # noqa: FBT003

    def resign(self) -> None:
        """Fail all waiters after leadership is lost."""
        waiting = self._next_round
        self._next_round = []
        self._on_quorum = []
        for round_ in self._rounds.values():
            waiting.extend(round_.waiting)
        self._rounds.clear()
        for waiter in waiting:
            waiter(False)  # noqa: FBT003
