"""The role of a cluster, primary or standby, as a value that outlives any one copy of its data.

The value is part of the replicated state, and each entry that changes it carries all of it.
Backups, the object store and the operator keep copies, and a rebuilt cluster takes the newest. See
safety rule 37 in `docs/internals/safety.md`. Times are microseconds since the Unix epoch.
"""

from typing import Annotated, Literal

import msgspec

from faunadb.model.times import TIME_US_MAX

HISTORY_MAX = 16
Operation = Literal["Demote", "Promote", "Failover", "UndoDemotion"]
Label = Annotated[str, msgspec.Meta(max_length=64)]
TimeUs = Annotated[int, msgspec.Meta(ge=0, le=TIME_US_MAX)]


class RoleChange(msgspec.Struct, frozen=True):
    """One change of the role at `ts`, after the transaction at `last_ts`.

    `code` identifies the request that caused it, and may be "".
    """

    operation: Operation
    code: Label
    ts: TimeUs
    last_ts: TimeUs


class Role(msgspec.Struct, frozen=True):
    """A cluster's role. The default is that of a new primary.

    - `id` is new with every change.
    - `changed_us` is the time of the last change, or 0. It rises with every change.
    - `epoch` names the cluster's latest period as a primary. It is 0 until the first promotion.
    - `history` holds the latest changes, oldest first.
    """

    id: Label = "initial"
    is_primary: bool = True
    changed_us: TimeUs = 0
    epoch: TimeUs = 0
    history: Annotated[tuple[RoleChange, ...], msgspec.Meta(max_length=HISTORY_MAX)] = ()

    def after(self, change: RoleChange, new_id: str) -> "Role":
        """Return the role that results from `change`."""
        is_primary = change.operation != "Demote"
        return Role(
            new_id,
            is_primary,
            max(change.ts, _next(self.changed_us)),
            max(change.ts // 1_000_000, _next(self.epoch)) if is_primary else self.epoch,
            (*self.history, change)[-HISTORY_MAX:],
        )

    def has_applied(self, code: str) -> bool:
        """Return whether the request with this code caused one of the latest changes."""
        return bool(code) and any(each.code == code for each in self.history)

    def was_demoted_at(self, ts: int) -> bool:
        """Return whether one of the latest changes is a demotion at that time."""
        return any((each.operation, each.ts) == ("Demote", ts) for each in self.history)


def _next(number: int) -> int:
    return min(number + 1, TIME_US_MAX)  # A larger one would make the entry undecodable.


def seeded(now_us: int) -> Role:
    """Return the role of a standby that is seeded now."""
    return Role("seed", is_primary=False, changed_us=now_us)


def newest(*roles: Role) -> Role:
    """Return the latest of a cluster's roles. Of equally old ones, it is the first standby.

    >>> newest(Role(changed_us=2), seeded(1)).is_primary, newest(Role(), seeded(0)).is_primary
    (True, False)
    """
    return max(roles, key=lambda role: (role.changed_us, not role.is_primary))
