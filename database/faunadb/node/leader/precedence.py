"""The precedence of clients' long writes over the steps of index builds and checks.

A step can invalidate a long write in two ways. It disturbs its database if it creates a schema
version, which every query reads, or repairs entries that queries read. Any step also displaces
older entries from the window in which long writes are validated.

- A disturbing step waits up to `WAIT_S_MAX` for the writes that are running when it is ready.
- A write that a step may have invalidated is repeated without using up an attempt. Such steps then
  wait for its further attempts.

Writes that arrive later do not hold up a step, so builds also end under a constant load.

Invariants: no clock and no I/O. It affects only progress, because every long write is still
validated (safety rule 13 in `docs/internals/safety.md`).
"""

from collections.abc import Callable

from faunadb.node.call import Call
from faunadb.node.requests import IndexBuild
from faunadb.store.keyspace import keys
from faunadb.store.writes.effects import Effects

WAIT_S_MAX = 5.0  # The default timeout of a query, within which a repetition may not fit.
_ANY_DATABASE = -1


class Precedence:
    """The running attempts of long writes in one term, and the steps that wait for them."""

    def __init__(self) -> None:
        self._running = set[Call]()
        self._waiting: list[Callable[[], None]] = []
        # The log index of the last disturbing step of each database, and of the last step of any.
        self._last_steps: dict[int, int] = {}

    def began(self, write: Call, now_s: float) -> None:
        """Record an attempt that has paused, or has been given to a worker."""
        if not write.query.kind.yields_to_writes:
            write.since_s = min(write.since_s, now_s)
            self._running.add(write)

    def ended(self, write: Call) -> None:
        self._running.discard(write)

    def holds(self, step: Call, effects: Effects, now_s: float, resume: Callable[[], None]) -> bool:
        """Return whether an evaluated step must wait. If so, `take_waiting` returns `resume`."""
        step.since_s = min(step.since_s, now_s)
        affected = _affected(step, effects)
        may_wait = effects.database in affected and now_s < step.since_s + WAIT_S_MAX
        for write in self._running:
            tenant = write.query.tenant
            is_near = tenant.database in (None, effects.database) or not tenant.path
            is_earlier = write.since_s <= step.since_s
            if write.precedes_steps in affected or (may_wait and is_near and is_earlier):
                self._waiting.append(resume)
                return True
        return False

    def take_waiting(self) -> list[Callable[[], None]]:
        waiting = self._waiting
        self._waiting = []
        return waiting

    def proposed(self, step: Call, effects: Effects, index: int) -> None:
        self._last_steps |= dict.fromkeys(_affected(step, effects), index)

    def excuses(self, write: Call, effects: Effects, *, is_in_window: bool) -> bool:
        """Return whether a step may have caused the conflict, and if so give `write` precedence."""
        database = effects.database if is_in_window else _ANY_DATABASE
        if write.query.kind.yields_to_writes or write.precedes_steps in (database, _ANY_DATABASE):
            return False
        if self._last_steps.get(database, 0) <= effects.base_index:
            return False
        write.precedes_steps = database
        return True


def _affected(step: Call, effects: Effects) -> tuple[int, ...]:
    """Return the values of `Call.precedes_steps` that concern a step."""
    kind = step.query.kind
    is_check = isinstance(kind, IndexBuild) and kind.step.is_check
    repairs = is_check and any(prefix.startswith(keys.INDEXES) for prefix, _ in effects.writes)
    is_disturbing = effects.schema_changed or repairs
    return (_ANY_DATABASE, effects.database) if is_disturbing else (_ANY_DATABASE,)
