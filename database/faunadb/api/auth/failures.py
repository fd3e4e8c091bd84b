"""Counting and throttling of failed authentication on one member, and counting of denied changes.

A failed login aborts its transaction, so nothing can be counted in the database. Each member counts
in memory, for the requests that it has received from clients.

Throttling only delays responses. A refusal would let an attacker lock users out, because behind a
proxy or a public login function the attacker has the same address and the same key as they have.

- The response to a possible guess of the root secret waits longer with each failure of its source
  address. A valid secret never waits, and neither does an invalid key, token or JWT.
- Every response that depends on a credential with many recent failures waits for up to a second,
  even if the password was correct. Otherwise an attacker would not wait for the others.
- Failures for such a credential also queue, so that more connections do not get more responses.
"""

import asyncio
from collections import Counter, OrderedDict
from collections.abc import Callable, Hashable
from time import monotonic

import msgspec

from faunadb.api.ports import Audit
from faunadb.errors import OutcomeUnknown
from faunadb.model.audit import Denial, top_level
from faunadb.model.codec import PasswordCheck, QueryResponse
from faunadb.node.requests import Outcome, Reply

TRACKED_MAX = 16_384  # addresses, and separately credentials
SECRETS_FREE = 20
SECRET_STEP_S = 0.001
SECRET_DELAY_S_MAX = 0.5
PASSWORDS_FREE = 5
PASSWORD_STEP_S = 0.2
PASSWORD_DELAY_S_MAX = 1.0
QUEUE_S_MAX = 8.0  # below the time after which the official drivers give up
SMALL_RESPONSE_BYTES = 4096
HELD_BYTES_MAX = 16 * 1024 * 1024  # of larger responses that are being delayed
REPORT_INTERVAL_S = 10.0
# The entries in one report, for invalid secrets and for each top-level database. Further failures
# are summed up by action.
REPORTED_MAX = 50
DATABASE_REPORTED_MAX = 10
_DISCARDED = (
    "The query ran, but its response was discarded because too many responses to password checks "
    "are being delayed. Check whether it was applied, and return less data from logins."
)


class _Reason(msgspec.Struct, frozen=True):
    reason: str


_Target = Denial | PasswordCheck | _Reason | str | None  # a str is the database of a sum


class _Record(msgspec.Struct):
    failures: float = 0.0
    updated_s: float = 0.0
    queue_end_s: float = 0.0


class _RecentFailures:
    """Failure counts of at most `count_max`, each of which drops by one every `forget_s`."""

    def __init__(self, forget_s: float, count_max: int) -> None:
        self._forget_s = forget_s
        self._count_max = count_max
        self._records: OrderedDict[Hashable, _Record] = OrderedDict()

    def count(self, key: Hashable, now_s: float) -> float:
        record = self._records.get(key)
        if record is None:
            return 0.0
        return max(0.0, record.failures - (now_s - record.updated_s) / self._forget_s)

    def add(self, key: Hashable, now_s: float) -> _Record:
        failures = min(self.count(key, now_s) + 1, self._count_max)
        record = self._records.pop(key, _Record())
        self._records[key] = record
        record.failures = failures
        record.updated_s = now_s
        if len(self._records) > TRACKED_MAX:
            self._records.popitem(last=False)
        return record


class FailedAuthentications:
    """The failures of one member. `totals` counts them by kind, "secret" or "password"."""

    def __init__(self, audit: Audit, now_s: Callable[[], float] = monotonic) -> None:
        self._audit = audit
        self._now_s = now_s
        self.totals = {"secret": 0, "password": 0}
        self._by_source = _RecentFailures(forget_s=1.0, count_max=600)
        self._by_credential = _RecentFailures(forget_s=60.0, count_max=20)
        self._unreported = Counter[tuple[str, str, _Target]]()  # by action, source and target
        self._entries = Counter[str]()  # in `_unreported`, by top-level database or ""
        self._next_report_s = 0.0
        self._held_bytes = 0

    def secret_delay_s(self, source: str) -> float:
        """Count an invalid secret from the address `source`, and return the delay for a guess."""
        self.totals["secret"] += 1
        self._count("secret.reject", source)
        excess = self._by_source.add(source, self._now_s()).failures - SECRETS_FREE
        return min(max(0.0, excess) * SECRET_STEP_S, SECRET_DELAY_S_MAX)

    def password_delay_s(self, response: QueryResponse, source: str) -> float:
        """Count the wrong passwords of a query, and return its response's delay."""
        now_s = self._now_s()
        delay_s = 0.0
        for check in response.password_checks:
            key = check.database, check.credential
            excess = self._by_credential.count(key, now_s) + 1 - PASSWORDS_FREE
            wait_s = min(max(0.0, excess) * PASSWORD_STEP_S, PASSWORD_DELAY_S_MAX)
            if not check.matched:
                self.totals["password"] += 1
                self._count("password.reject", source, check)
                record = self._by_credential.add(key, now_s)
                wait_s = min(max(0.0, record.queue_end_s - now_s) + wait_s, QUEUE_S_MAX)
                record.queue_end_s = now_s + wait_s
            delay_s = max(delay_s, wait_s)
        return delay_s

    def throttle(self, response: QueryResponse, source: str, reply: Reply) -> bool:
        """Pass a response with `password_checks` to `reply`. Return whether that is delayed."""
        delay_s = self.password_delay_s(response, source)
        if not delay_s:
            reply(response)
            return False
        call_later = asyncio.get_running_loop().call_later
        size_bytes = len(response.data) + len(response.summary)
        held_bytes = size_bytes if size_bytes > SMALL_RESPONSE_BYTES else 0
        if self._held_bytes + held_bytes > HELD_BYTES_MAX:
            call_later(delay_s, reply, OutcomeUnknown(_DISCARDED))
            return True

        def release() -> None:
            self._held_bytes -= held_bytes
            reply(response)

        self._held_bytes += held_bytes
        call_later(delay_s, release)
        return True

    def count_denial(self, outcome: Outcome, source: str) -> None:
        """Count the outcome of a request for the next report, if it denies an audited action."""
        if isinstance(outcome, QueryResponse) and outcome.denial is not None:
            self._count("request.deny", source, outcome.denial)

    def count_refused_jwt(self, reason: str, source: str) -> None:
        """Count the reason for which a JWT was refused, for the next report."""
        self._count("jwt.reject", source, _Reason(reason))

    def report_if_due(self) -> None:
        """Call `report` unless it has written something within `REPORT_INTERVAL_S`."""
        if self._unreported and self._now_s() >= self._next_report_s:
            self._next_report_s = self._now_s() + REPORT_INTERVAL_S
            self.report()

    def report(self) -> None:
        """Write the failures since the last report to the audit log."""
        unreported, self._unreported = self._unreported, Counter()
        self._entries.clear()
        for (action, source, target), count in unreported.items():
            if isinstance(target, PasswordCheck):
                fields = {"database": target.database, "credential": str(target.credential)}
            elif isinstance(target, str):
                fields = {"database": target}
            else:
                fields = msgspec.to_builtins(target) or {}
            self._audit(action, {"source": source, **fields, "count": count})

    def _count(
        self, action: str, source: str, target: Denial | PasswordCheck | _Reason | None = None
    ) -> None:
        key: tuple[str, str, _Target] = action, source, target
        if key not in self._unreported:
            owner = top_level(target.database) if isinstance(target, Denial | PasswordCheck) else ""
            self._entries[owner] += 1
            if self._entries[owner] > (DATABASE_REPORTED_MAX if owner else REPORTED_MAX):
                key = action, "other", owner or None
        self._unreported[key] += 1
