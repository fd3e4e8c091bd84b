"""The way from a password check on any member to the leader's budgets, and back.

A question is sent again on each tick until it has a verdict. That is safe, because the leader
counts each fingerprint once. See safety rule 45 in `docs/internals/safety.md`.
"""

from collections.abc import Callable

import msgspec

from faunadb.errors import FaunaError, TooManyPending
from faunadb.fql.auth.password_state import PasswordAttempt
from faunadb.node.routing.error_codec import encode_refusal, parse_refusal
from faunadb.node.routing.messages import PasswordQuestion, PasswordVerdict
from faunadb.node.routing.messenger import Messenger
from faunadb.node.tenants.wrong_passwords import WrongPasswordBudgets
from faunadb.ports import Clock, Random
from faunadb.raft.core import Core
from faunadb.raft.entries import MemberId
from faunadb.raft.events import Role
from faunadb.raft.state import NO_MEMBER

WAIT_S_MAX = 3.0  # This outlasts an election. The check holds its worker meanwhile.
_NO_LEADER = (
    "The password was not checked, because the leader, which counts wrong passwords, did not "
    f"respond within {WAIT_S_MAX:.0f} s. Nothing was applied. Retry later."
)
VerdictDone = Callable[[FaunaError | None], None]  # gets the refusal, or None for an approval


class _Pending(msgspec.Struct, frozen=True):
    attempt: PasswordAttempt
    done: VerdictDone
    deadline_s: float


class PasswordApprovals:
    """The questions of this member's workers, and the `budgets` that it uses while it leads."""

    def __init__(self, core: Core, messenger: Messenger, clock: Clock, random: Random) -> None:
        self._core = core
        self._messenger = messenger
        self._clock = clock
        self._random = random
        self.budgets = WrongPasswordBudgets()
        self._pending: dict[bytes, _Pending] = {}

    def ask(self, attempt: PasswordAttempt, done: VerdictDone) -> None:
        """Call `done` once with the leader's verdict, immediately or later."""
        nonce = self._random.bytes(16)
        self._pending[nonce] = _Pending(attempt, done, self._clock.monotonic_s() + WAIT_S_MAX)
        self._send(nonce)

    def approve_on_loop(self, attempt: PasswordAttempt) -> None:
        """Judge an attempt of an evaluation that cannot wait. Raises `TooManyWrongPasswords`.

        A follower lets it pass, because the comparison then moves the query to a worker.
        """
        if self._core.role is not Role.LEADER:
            assert attempt.matched is None, "only the leader uses the hashes of other members"
        elif refusal := self._judge(attempt):
            try:
                raise refusal
            finally:
                del refusal  # Its traceback refers to this frame.

    def on_question(self, sender: MemberId, question: PasswordQuestion) -> None:
        if self._core.role is Role.LEADER:
            refusal = self._judge(question.attempt)
            error = b"" if refusal is None else encode_refusal(refusal)
            self._messenger.send(sender, PasswordVerdict(question.nonce, error))

    def on_verdict(self, verdict: PasswordVerdict) -> None:
        if (pending := self._pending.pop(verdict.nonce, None)) is not None:
            pending.done(parse_refusal(verdict.error) if verdict.error else None)

    def tick(self) -> None:
        """Repeat the open questions, and refuse those that have waited too long."""
        now_s = self._clock.monotonic_s()
        self.budgets.forget_full(now_s)
        for nonce, pending in list(self._pending.items()):
            if now_s < pending.deadline_s:
                self._send(nonce)
            else:
                self._pending.pop(nonce).done(TooManyPending(_NO_LEADER, retry_after_s=1))

    def _send(self, nonce: bytes) -> None:
        core = self._core
        attempt = self._pending[nonce].attempt
        if core.role is Role.LEADER:
            self._pending.pop(nonce).done(self._judge(attempt))
        elif core.leader != NO_MEMBER:
            self._messenger.send(core.leader, PasswordQuestion(nonce, attempt))

    def _judge(self, attempt: PasswordAttempt) -> FaunaError | None:
        return self.budgets.judge(attempt, self._clock.monotonic_s())
