"""The record of the refused actions of one reconciler. It is kept in memory only."""

from typing import NamedTuple

from fauna_operator.errors import OperatorError, Refused, WriteTimedOut
from fauna_operator.model.actions import Create, Delete, action_key, template_of
from fauna_operator.model.problems import Refusal, Refusals, error_reason

RETRY_S = 10.0  # a quota or a policy can change without an event for the operator
TIMEOUT_RETRY_S = 30.0  # for each recorded action, so that attempts that hang leave time for others
TTL_S = 60.0  # an action that has been due for this long is forgotten


class _Entry(NamedTuple):
    refusal: Refusal
    retry_at_s: float


class RefusalLog:
    """The actions whose latest attempt was refused."""

    def __init__(self) -> None:
        self._entries: dict[str, _Entry] = {}

    def __contains__(self, action: object) -> bool:
        return action_key(action) in self._entries

    def record(self, action: object, error: OperatorError, now_s: float) -> None:
        """Record a refusal. One of the operator's own costs no write, so it is due at once."""
        self._expire(now_s)
        self.forget(action)
        deleted = action.uid if isinstance(action, Delete) else ""
        if not isinstance(error, Refused):  # No rule may blame the object or its template.
            hangs = isinstance(error, WriteTimedOut)
            refusal = Refusal(error_reason(error), str(error), deleted=deleted)
            retry_at_s = now_s + (TIMEOUT_RETRY_S * (len(self._entries) + 1) if hangs else RETRY_S)
        else:
            created = action.manifest["metadata"]["name"] if isinstance(action, Create) else ""
            refusal = Refusal(
                error_reason(error), str(error), created, template_of(action), deleted
            )
            retry_at_s = now_s + (RETRY_S if error.code else 0.0)
        self._entries[action_key(action)] = _Entry(refusal, retry_at_s)

    def forget(self, action: object) -> None:
        """Remove the refusal of an action, if it has one."""
        self._entries.pop(action_key(action), None)

    def is_due(self, action: object, now_s: float) -> bool:
        """Return whether an action may be attempted now."""
        entry = self._entries.get(action_key(action))
        return entry is None or now_s >= entry.retry_at_s

    def current(self, now_s: float) -> Refusals:
        """Return the refusals that have not expired."""
        self._expire(now_s)
        return {key: entry.refusal for key, entry in self._entries.items()}

    def _expire(self, now_s: float) -> None:
        self._entries = {k: e for k, e in self._entries.items() if now_s < e.retry_at_s + TTL_S}
