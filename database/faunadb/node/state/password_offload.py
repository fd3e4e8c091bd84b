"""The hashing of a login's password on the member that received it, instead of on the leader.

A worker evaluates the query against this member's state, as far as its first hash. The router
forwards that result with the query, and nothing else of the evaluation is kept. The state may be
stale, because the leader evaluates the whole query and uses the result only for the same inputs
(safety rule 44 in `docs/internals/safety.md`). Without a result, the leader hashes the password.
"""

from collections.abc import Callable
from functools import partial

from faunadb.errors import DeadlineExceeded, FaunaError, LoginOverBudget
from faunadb.fql.runtime.budget import OverBudget
from faunadb.node.call import Call
from faunadb.node.state.applied import AppliedState
from faunadb.node.state.callers import Callers
from faunadb.node.workers.jobs import Workers
from faunadb.node.workers.protocol import JobResult
from faunadb.ports import Clock
from faunadb.raft.core import Core
from faunadb.raft.state import NO_MEMBER

PAUSE_S = 5.0  # for a shape whose hash the leader has ignored


class PasswordOffload:
    """Hashes passwords for the leader. `totals` counts the results by the leader's decision."""

    def __init__(
        self, core: Core, state: AppliedState, callers: Callers, workers: Workers, clock: Clock
    ) -> None:
        self._core = core
        self._state = state
        self._callers = callers
        self._workers = workers
        self._clock = clock
        self.totals = {"accepted": 0, "ignored": 0}

    def start(self, write: Call, forward: Callable[[Call], None]) -> bool:
        """Start to hash the password of a write, or return False if the leader should do that.

        `forward` then gets the write, unless it times out, is cancelled or exceeds its budget.
        """
        if self._core.leader in (NO_MEMBER, self._core.member) or not self._is_worthwhile(write):
            return False
        submit = partial(
            self._workers.submit,
            write.query,
            self._state.last_ts,
            0,
            write.deadline_s,
            partial(_on_outcome, write, forward),
            is_speculative=True,
        )
        self._state.when_stored(submit, write.query.tenant.path)  # Workers see only the store.
        return True

    def on_response(self, write: Call, *, is_accepted: bool) -> None:
        """Record the leader's decision. If it has hashed the password again, pause the shape."""
        self.totals["accepted" if is_accepted else "ignored"] += 1
        if not is_accepted and write.shape is not None:
            write.shape.offload_from_s = self._clock.monotonic_s() + PAUSE_S

    def _is_worthwhile(self, write: Call) -> bool:
        return (
            write.query.attempt == 1  # A retry may have a stored response.
            and write.shape is not None
            and self._is_login(write)
            and self._clock.monotonic_s() >= write.shape.offload_from_s
            and not self._state.unstored.is_disk_behind()  # The job would wait for the store.
            and self._workers.is_available()
            and self._workers.refusal(write.query) is None
        )

    def _is_login(self, write: Call) -> bool:
        if write.query.tenant.path:
            return write.key_tenant is not None
        try:  # The root secret has no shares, so admission has not examined its queries.
            return self._callers.may_be_login(write) and self._callers.is_login(write)
        except OverBudget:
            return False


def _on_outcome(
    write: Call, forward: Callable[[Call], None], outcome: JobResult | FaunaError
) -> None:
    if isinstance(outcome, DeadlineExceeded | LoginOverBudget):
        write.done(outcome)
        return
    if isinstance(outcome, JobResult):
        write.hashed = outcome.hashed
    forward(write)
