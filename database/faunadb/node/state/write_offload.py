"""The evaluation of a write on the member that received it, instead of on the leader.

The member evaluates the write like a read, at a read point, and forwards the result with the query.
The leader validates it like that of a worker, and otherwise evaluates the query itself. Whatever
becomes of the evaluation here, the write is forwarded, and only the leader's outcome reaches the
client (safety rule 54 in `docs/internals/safety.md`).

The read point adds a round trip, which only a leader with concurrent writes is worth. Such a leader
therefore invites the members of its own version, in its responses.
"""

import math
from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from faunadb.errors import Unauthorized
from faunadb.fql.runtime.budget import OverBudget
from faunadb.node.activity.totals import ShapeEntry
from faunadb.node.call import Call
from faunadb.node.overload.costs import ORDINARY_WRITE_S
from faunadb.node.requests import Evaluated, Fql
from faunadb.node.routing.messages import Forwarded, LeaseRequest, encode_offloaded
from faunadb.node.routing.messenger import Messenger
from faunadb.node.state.applied import AppliedState
from faunadb.node.state.password_offload import PAUSE_S
from faunadb.node.tenants.budget import SMALL_BYTES
from faunadb.ports import Clock
from faunadb.raft.core import Core
from faunadb.store.writes.effects import PART_PAIRS_MAX

INVITATION_S = 1.0
# A shape pauses once this many more of its recent results were ignored than accepted.
DEBT_MAX = 3
CREDIT_MAX = 8


class WriteOffload:
    """Evaluates writes for the leader. `totals` counts the results by whether it used them."""

    def __init__(
        self, core: Core, state: AppliedState, messenger: Messenger, clock: Clock, version: str
    ) -> None:
        self._core = core
        self._state = state
        self._messenger = messenger
        self._now_s = clock.monotonic_s
        self.version = version
        self.totals = {"accepted": 0, "ignored": 0}
        self.started_s = -math.inf  # of the latest evaluation
        self._invited_until_s = 0.0
        self._lease_due_s = 0.0
        self._due_index = 0  # was committed at the previous tick
        self._is_lagging = False
        self._trials: dict[Call, None] = {}

    def start(self, write: Call, forward: Callable[[Call], None]) -> Call | None:
        """Return a call that evaluates `write` once it has a read point, or None if none should.

        When that call ends, in at most half of the write's time, `forward` gets the write.
        """
        now_s = self._now_s()
        if now_s >= self._invited_until_s or not self._is_worthwhile(write, now_s):
            return None
        query = write.query
        trial = Call(
            replace(query, max_staleness_ms=0) if query.max_staleness_ms else query,
            lambda _: None,
            (now_s + write.deadline_s) / 2,
            partial(self._on_outcome, write, forward),
            shape=write.shape,
            is_read_only=False,
        )
        self._trials[trial] = None
        self.started_s = now_s
        return trial

    def on_response(self, write: Call, response: Forwarded) -> None:
        """Record the leader's decision on the result of a write, and its invitation."""
        if response.is_result_accepted is not None and write.shape is not None:
            self._count(write.shape, -1 if response.is_result_accepted else 1)
        if response.invitation != self.version or self._state.record.standby is not None:
            return
        now_s = self._now_s()
        self._invited_until_s = now_s + INVITATION_S
        if now_s >= self._lease_due_s and self._state.lease is None:
            self._lease_due_s = now_s + INVITATION_S
            self._messenger.send(write.peer, LeaseRequest(self._state.process))

    def tick(self) -> None:
        """Forward the writes that are late, or that wait for this member to catch up."""
        now_s = self._now_s()
        applied = self._state.applied
        self._is_lagging = applied < self._due_index
        awaited = max((trial.index for trial in self._trials), default=0)
        self._due_index = max(self._due_index, self._core.leader_commit, awaited)
        for trial in list(self._trials):
            if now_s >= trial.deadline_s or (self._is_lagging and trial.index > applied):
                trial.deadline_s = 0.0  # so that the stages drop it
                trial.on_done(trial, None)

    def _is_worthwhile(self, write: Call, now_s: float) -> bool:
        query = write.query
        return (
            query.attempt == 1  # A retry may have a stored response.
            and isinstance(query.kind, Fql)
            and len(query.kind.body) <= SMALL_BYTES
            and not query.login_id
            and write.shape is not None
            and now_s >= write.shape.offload_from_s
            and (self._state.run_queue.costs.expected_s(query, write.shape) or 0) < ORDINARY_WRITE_S
            and not self._is_lagging
            and self._core.leader != self._core.member
            and self._state.lease is not None  # for document IDs (safety rule 27)
        )

    def _on_outcome(
        self, write: Call, forward: Callable[[Call], None], trial: Call, outcome: object
    ) -> None:
        if trial.reply is None:
            return
        trial.reply = None
        del self._trials[trial]
        if isinstance(outcome, Evaluated | OverBudget):
            assert write.shape is not None
            if isinstance(outcome, Evaluated) and _is_ordinary(outcome):
                write.offloaded = encode_offloaded(outcome)
            if not 0 < len(write.offloaded) <= SMALL_BYTES:
                write.offloaded = b""
                self._count(write.shape, DEBT_MAX)
        forward(write)

    def _count(self, shape: ShapeEntry, debt: int) -> None:
        self.totals["accepted" if debt < 0 else "ignored"] += 1
        shape.offload_debt = max(shape.offload_debt + debt, -CREDIT_MAX)
        if shape.offload_debt >= DEBT_MAX:
            shape.offload_debt = DEBT_MAX - 1  # One more failure begins the next pause.
            shape.offload_from_s = self._now_s() + PAUSE_S


def _is_ordinary(outcome: Evaluated) -> bool:
    """Return whether an outcome is the result or the error of a few reads and document writes."""
    effects = outcome.effects
    response = outcome.response
    return (
        response.http_status < 500
        and response.http_status != Unauthorized.http_status
        and not (effects.schema_changed or effects.may_have_secret or response.password_checks)
        and len(effects.writes) + len(effects.deferred) <= PART_PAIRS_MAX
        and len(response.data) + effects.stored_bytes <= SMALL_BYTES
    )
