"""The budgets of wrong passwords, which the leader keeps in memory for all credentials.

A check needs approval twice. The first approval only saves the comparison for a credential whose
budget is used up. The second one decides: it is given or refused whatever the outcome is, and it
counts a wrong password in the same step. Concurrent checks therefore take turns here, and cannot
overdraw a budget. Nothing is reserved in between, so a worker or a member that fails during a
comparison uses up nothing. See safety rule 45 in `docs/internals/safety.md`.

A budget is stored as the time at which it will be full again, as in `rates.py`.

Invariants: no count is dropped before it has expired. When a tenant's table is full, its further
accounts share a fixed array of counts, in which a count can be too high but never too low.
"""

from array import array
from collections import OrderedDict
from collections.abc import Callable
from math import ceil

from faunadb.errors import TooManyWrongPasswords
from faunadb.fql.auth.password_state import PasswordAttempt

WRONG_PASSWORDS_DEFAULT = 20
REGAIN_S = 60.0  # for each wrong password
# The limits for each top-level database. Together they take about 3 MiB.
ACCOUNTS_MAX = 4096
FINGERPRINTS_MAX = 1024  # A request whose fingerprint has been dropped may count twice.
SHARED_COUNTS = 2**18  # To use up all of them takes a lasting 4,400 wrong passwords a second.
_CLEANUP_INTERVAL_S = 10.0


class _TenantBudgets:
    """The budgets of one top-level database and its descendants. Times are monotonic."""

    def __init__(self) -> None:
        self._full_s: dict[bytes, float] = {}
        self._shared_full_s = array("d")
        self.all_full_s = 0.0
        self.counted = OrderedDict[bytes, None]()  # fingerprints, oldest first

    def full_s(self, account: bytes) -> float:
        if account in self._full_s:
            return self._full_s[account]
        return self._shared_full_s[_slot(account)] if self._shared_full_s else 0.0

    def count(self, attempt: PasswordAttempt, now_s: float) -> None:
        account = attempt.account
        full_s = max(self.full_s(account), now_s) + REGAIN_S
        self.all_full_s = max(self.all_full_s, full_s)
        if account in self._full_s or len(self._full_s) < ACCOUNTS_MAX:
            self._full_s[account] = full_s
        else:
            if not self._shared_full_s:
                self._shared_full_s = array("d", [0.0]) * SHARED_COUNTS
            self._shared_full_s[_slot(account)] = full_s
        self.counted[attempt.fingerprint] = None
        if len(self.counted) > FINGERPRINTS_MAX:
            self.counted.popitem(last=False)

    def forget_full(self, now_s: float) -> None:
        self._full_s = {key: full_s for key, full_s in self._full_s.items() if full_s > now_s}


class WrongPasswordBudgets:
    """The budgets of all credentials. Times are monotonic.

    `wrong_max` is the size of each budget, or 0 for no limit. `totals` counts the checks by result.
    `on_locked` gets each wrong password that uses up a budget.
    """

    def __init__(self) -> None:
        self.wrong_max = WRONG_PASSWORDS_DEFAULT
        self.totals = {"right": 0, "wrong": 0, "refused": 0}
        self.on_locked: Callable[[PasswordAttempt], None] = lambda _: None
        self._tenants: dict[int, _TenantBudgets] = {}
        self._next_cleanup_s = 0.0

    def judge(self, attempt: PasswordAttempt, now_s: float) -> TooManyWrongPasswords | None:
        """Return the refusal of an attempt, or else count it and return None."""
        budgets = self._tenants.get(attempt.tenant) or _TenantBudgets()
        if attempt.fingerprint in budgets.counted:
            return None
        if self.wrong_max and (retry_after_s := self._wait_s(budgets, attempt, now_s)):
            self.totals["refused"] += not attempt.is_speculative
            return TooManyWrongPasswords(
                "The password was not checked, because too many wrong passwords have been tried. "
                f"Nothing was applied. Try again in {retry_after_s} s.",
                retry_after_s=retry_after_s,
            )
        if attempt.matched:
            self.totals["right"] += 1
        elif attempt.matched is not None:
            self.totals["wrong"] += 1
            if self.wrong_max:
                budgets.count(attempt, now_s)
                self._tenants[attempt.tenant] = budgets
                if self._wait_s(budgets, attempt, now_s):
                    self.on_locked(attempt)
        return None

    def _wait_s(self, budgets: _TenantBudgets, attempt: PasswordAttempt, now_s: float) -> int:
        """Return the whole seconds until the account has an attempt left."""
        wait_s = budgets.full_s(attempt.account) - now_s - (self.wrong_max - 1) * REGAIN_S
        return max(0, ceil(round(wait_s, 3)))

    def forget_full(self, now_s: float) -> None:
        """Free the memory of the budgets that are full again."""
        if now_s < self._next_cleanup_s:
            return
        self._next_cleanup_s = now_s + _CLEANUP_INTERVAL_S
        for tenant, budgets in list(self._tenants.items()):
            budgets.forget_full(now_s)
            if budgets.all_full_s <= now_s:
                del self._tenants[tenant]


def _slot(account: bytes) -> int:
    """Return an account's shared count. It depends on a secret salt, so no caller can aim at it."""
    return int.from_bytes(account[:4]) % SHARED_COUNTS
