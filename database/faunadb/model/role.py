"""The role of a cluster, primary or standby, as a value that outlives any one copy of its data.

The value is part of the replicated state, and each entry that changes it carries all of it.
Backups, the object store and the operator keep copies, and a rebuilt cluster takes the newest. See
safety rule 37 in `docs/internals/safety.md`. Times are microseconds since the Unix epoch.
"""

from typing import Annotated, Literal

import msgspec
from msgspec.structs import replace

from faunadb.model.times import TIME_US_MAX

HISTORY_MAX = 16
LEASE_S_MIN = 20
LEASE_S_MAX = 3600
SITE_CHARACTERS_MAX = 128
Operation = Literal[
    "Demote", "Promote", "Failover", "UndoDemotion", "Fence", "SetFencing", "OverrideLease"
]
Label = Annotated[str, msgspec.Meta(max_length=64)]
TimeUs = Annotated[int, msgspec.Meta(ge=0, le=TIME_US_MAX)]
SiteName = Annotated[str, msgspec.Meta(max_length=SITE_CHARACTERS_MAX)]
LeaseS = Annotated[int, msgspec.Meta(ge=0, le=LEASE_S_MAX)]


class RoleChange(msgspec.Struct, frozen=True):
    """One change of the role at `ts`, after the transaction at `last_ts`.

    `code` identifies the request that caused it, and may be "".
    """

    operation: Operation
    code: Label
    ts: TimeUs
    last_ts: TimeUs


class Fencing(msgspec.Struct, frozen=True):
    """A primary's obligations to the fencing record with `record_id` (safety rule 38).

    - `lease_s` is the duration of the lease that it needs to write, or 0.
    - `holder` is the salt of the incarnation that may write. A rebuilt cluster has another one.
    - `site` is the name of the cluster in the record, by which a copy elsewhere is recognized.
    - `is_overridden` waives the lease until the cluster has read that it holds the record.
    - `claim_by_us` is the end of its right to claim the record from an earlier epoch, or 0.
    """

    record_id: Label
    lease_s: LeaseS = 0
    holder: Label = ""
    site: SiteName = ""
    is_overridden: bool = False
    claim_by_us: TimeUs = 0

    def is_confirmed(self, salt: str) -> bool:
        """Return whether the incarnation `salt` has held the record under these settings."""
        return self.holder == salt and not self.is_overridden


class Tenure(msgspec.Struct, frozen=True):
    """One cluster's period as the primary. The fields are those of its `Role`."""

    group: Label = ""
    epoch: TimeUs = 0
    fencing: Fencing | None = None


class Branch(msgspec.Struct, frozen=True):
    """The data with which a tenure began: that of `epoch`, up to the transaction at `last_ts`."""

    epoch: TimeUs = 0
    last_ts: TimeUs = 0


class Role(msgspec.Struct, frozen=True):
    """A cluster's role. The default is that of a new primary.

    - `id` is "initial" on a new primary, "seed" on a new standby, and random after each change. It
      is "unreadable" if a restore could not read the latest role record.
    - `changed_us` is the time of the last change, or 0. It rises with every change.
    - `epoch` names the cluster's latest period as a primary. It is 0 until the first promotion,
      and rises with each to at least its time in Unix seconds.
    - `history` holds the latest changes, oldest first.
    - `group` is the same in all clusters that share the data. It is the salt of the first one's
      incarnation, and is "" there until the first change.
    - `fencing` and `branch` belong to `epoch`. `fencing` is None without a fencing record.
    """

    id: Label = "initial"
    is_primary: bool = True
    changed_us: TimeUs = 0
    epoch: TimeUs = 0
    history: Annotated[tuple[RoleChange, ...], msgspec.Meta(max_length=HISTORY_MAX)] = ()
    group: Label = ""
    fencing: Fencing | None = None
    branch: Branch = Branch()

    @property
    def tenure(self) -> Tenure:
        """The cluster's latest period as a primary."""
        return Tenure(self.group, self.epoch, self.fencing)

    @property
    def is_fenced(self) -> bool:
        """Whether the cluster is a standby because it found another primary in the record."""
        return not self.is_primary and [c.operation for c in self.history[-1:]] == ["Fence"]

    def after(self, change: RoleChange, new_id: str, tenure: Tenure) -> Role:
        """Return the role that results from `change`, and begins, continues or ends `tenure`."""
        return replace(
            self,
            id=new_id,
            is_primary=change.operation not in ("Demote", "Fence"),
            changed_us=max(change.ts, _next(self.changed_us)),
            history=(*self.history, change)[-HISTORY_MAX:],
            **msgspec.structs.asdict(tenure),
        )

    def with_fencing(self, fencing: Fencing, ts: int) -> Role:
        """Return a newer value of the same role, which has other fencing settings."""
        return replace(self, fencing=fencing, changed_us=max(ts, _next(self.changed_us)))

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
