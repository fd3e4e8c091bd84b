"""The messages and timers by which members check their states against each other.

A mismatch does not show which member is wrong. Its reporter therefore only names the keys, every
member scrubs them, and the leader proposes a `HashPoint`. A member stops only on evidence about
itself: its own range hashes (`disk/scrub/`), or a majority (`cluster/hash_comparison.py`).

Invariant: no message of a single member stops another one or replaces its state (safety rule 18 in
`docs/internals/safety.md`).
"""

from collections.abc import Callable, Iterable
from typing import Protocol

from faunadb.errors import Corrupt
from faunadb.model.codec import HashPoint
from faunadb.node.cluster.hash_comparison import HashComparison
from faunadb.node.leader.leadership import Leadership
from faunadb.node.routing.messages import CheckRequest, HashReport
from faunadb.node.routing.messenger import Messenger
from faunadb.node.state.applied import AppliedState
from faunadb.ports import Clock
from faunadb.raft.core import Core
from faunadb.raft.entries import Index, MemberId, decode_configuration

HASH_POINT_INTERVAL_S_MIN = 1.0


class StoredState(Protocol):
    """The checks of the state on this member's disk."""

    def verify_first(
        self, prefixes: Iterable[bytes], done: Callable[[], None] | None = None
    ) -> None:
        """Scrub the keys with these prefixes next, and then call `done`. Damage is fatal."""
        ...

    @property
    def is_confirmed(self) -> bool:
        """Whether `confirm` has been called for this state, by any process."""
        ...

    def confirm(self) -> None:
        """Record that all voters have had the same state hash as this member."""
        ...


class StateChecks:
    """One member's part in the checks. `tick` raises `Corrupt` if the member has diverged."""

    def __init__(
        self,
        *,
        core: Core,
        state: AppliedState,
        stored: StoredState,
        leadership: Leadership,
        messenger: Messenger,
        clock: Clock,
    ) -> None:
        self._core = core
        self._state = state
        self._stored = stored
        self._leadership = leadership
        self._messenger = messenger
        self._clock = clock
        self._comparison = HashComparison(core.member, stored.confirm)
        self._wants_hash_point = False
        self._next_hash_point_s = 0.0

    @property
    def differing(self) -> set[MemberId]:
        """The current members whose state hash differed from this one's at the last comparison."""
        configuration = self._core.configuration.value
        return {member for member in self._comparison.differing if configuration.peer(member)}

    def tick(self) -> None:
        """Judge this member, and then send its reports and requests.

        A verdict comes one call after this member's report, so that the others raise the alert.
        """
        if (divergence := self._comparison.judge()) is not None:
            raise Corrupt(
                "diverged",
                f"the state at index {divergence.index} differs from the one on which the members"
                f" {', '.join(map(str, divergence.majority))} agree",
            )
        if self._state.new_hashes:
            self._report_hashes()
        if prefixes := self._state.mismatches.take_prefixes():
            self._request(CheckRequest(prefixes))
        now_s = self._clock.monotonic_s()
        if self._can_compare() and self._comparison.take_request(now_s):
            self._request(CheckRequest())
        if self._wants_hash_point and now_s >= self._next_hash_point_s:
            self._wants_hash_point = False
            self._next_hash_point_s = now_s + HASH_POINT_INTERVAL_S_MIN
            self._leadership.propose(HashPoint())

    def received(self, sender: MemberId, message: HashReport | CheckRequest) -> None:
        if isinstance(message, HashReport):
            index = Index(message.index)
            is_confirmed = message.is_confirmed
            self._comparison.add(sender, index, message.state_hash, is_confirmed=is_confirmed)
            return
        if message.prefixes:
            self._stored.verify_first(message.prefixes)
        self._wants_hash_point |= self._leadership.leader is not None

    def state_replaced(self) -> None:
        """Forget the hashes of a state that is flushed and about to be replaced or deleted."""
        self._state.new_hashes.clear()
        self._comparison.reset()

    def _can_compare(self) -> bool:
        """Return whether this member has peers, and would apply a new `HashPoint` at once."""
        core = self._core
        return (
            bool(self._leadership.leader_id)
            and self._state.applied >= max(1, core.leader_commit)
            and len(core.configuration.value.all_peers()) > 1
        )

    def _request(self, request: CheckRequest) -> None:
        self._messenger.broadcast(request)
        self.received(self._core.member, request)

    def _report_hashes(self) -> None:
        hashed = self._state.new_hashes
        self._state.new_hashes = []
        for each in hashed:
            index = Index(each.index)
            is_confirmed = self._stored.is_confirmed
            self._messenger.broadcast(HashReport(index, each.state_hash, is_confirmed))
            configuration = decode_configuration(each.configuration)
            self._comparison.add_own(index, each.state_hash, configuration)
