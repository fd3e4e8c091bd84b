"""Counting of failed authentication and of denied changes on one member, for metrics and audits.

A failed login aborts its transaction, so nothing can be counted in the database. Each member counts
in memory, for the requests that it has received from clients.

Wrong passwords are only reported here, because the leader limits them for the whole cluster.
"""

from collections import Counter
from collections.abc import Callable
from time import monotonic

import msgspec

from faunadb.api.ports import Audit
from faunadb.model.audit import Denial, top_level
from faunadb.model.codec import PasswordCheck, QueryResponse
from faunadb.node.requests import Outcome

REPORT_INTERVAL_S = 10.0
# The entries in one report, for invalid secrets and for each top-level database. Further failures
# are summed up by action.
REPORTED_MAX = 50
DATABASE_REPORTED_MAX = 10


class _Reason(msgspec.Struct, frozen=True):
    reason: str


_Target = Denial | PasswordCheck | _Reason | str | None  # a str is the database of a sum


class FailedAuthentications:
    """The failures of one member. `totals` counts them by kind, "secret" or "password"."""

    def __init__(self, audit: Audit, now_s: Callable[[], float] = monotonic) -> None:
        self._audit = audit
        self._now_s = now_s
        self.totals = {"secret": 0, "password": 0}
        self._unreported = Counter[tuple[str, str, _Target]]()  # by action, source and target
        self._entries = Counter[str]()  # in `_unreported`, by top-level database or ""
        self._next_report_s = 0.0

    def count_secret(self, source: str) -> None:
        """Count an invalid secret from the address `source`."""
        self.totals["secret"] += 1
        self._count("secret.reject", source)

    def count_passwords(self, response: QueryResponse, source: str) -> None:
        """Count the wrong passwords of a query from the address `source`."""
        for check in response.password_checks:
            if not check.matched:
                self.totals["password"] += 1
                self._count("password.reject", source, check)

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
        unreported = self._unreported
        self._unreported = Counter()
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
