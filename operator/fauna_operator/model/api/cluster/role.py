"""The role in a cluster's replicated state, as the admin API reports it."""

import msgspec


class RoleChangeRecord(msgspec.Struct, frozen=True):
    """One change of the role at `ts`, after the transaction at `last_ts`, both in microseconds."""

    operation: str  # that of a FaunaRoleChange, or "Fence"
    code: str = ""  # of the request that caused it
    ts: int = 0
    last_ts: int = 0


class RoleFencing(msgspec.Struct, frozen=True, omit_defaults=True):
    """A primary's obligations to the fencing record."""

    record_id: str
    lease_s: int = 0  # 0 without a lease
    holder: str = ""  # the salt of the incarnation that may write
    site: str = ""  # the name of the cluster in the record
    is_overridden: bool = False  # It writes without having confirmed that it holds the record.
    claim_by_us: int = 0  # the deadline of a deferred claim, or 0


class Branch(msgspec.Struct, frozen=True):
    """The data with which a primary began: that of `epoch`, up to the transaction at `last_ts`."""

    epoch: int = 0
    last_ts: int = 0


class ClusterRole(msgspec.Struct, frozen=True):
    """A cluster's role. The default is that of a new primary."""

    id: str = "initial"  # new with every change
    is_primary: bool = True
    changed_us: int = 0  # the time of the last change, or 0
    epoch: int = 0  # names the cluster's latest period as a primary
    history: tuple[RoleChangeRecord, ...] = ()  # the latest changes, oldest first
    group: str = ""  # shared by the clusters with the same data, and names their fencing record
    fencing: RoleFencing | None = None
    branch: Branch = Branch()

    def change(self, code: str) -> RoleChangeRecord | None:
        """Return the change that the request with this code caused, or None."""
        return next((each for each in self.history if code and each.code == code), None)

    def is_later_than(self, other: ClusterRole | None) -> bool:
        """Return whether this role replaces `other`. None stands for that of a new primary."""
        return _order(self) > _order(other or ClusterRole())


def newest(*roles: ClusterRole | None) -> ClusterRole | None:
    """Return the latest of the roles that are known, or None if there is none."""
    return max(filter(None, roles), key=_order, default=None)


def _order(role: ClusterRole) -> tuple[int, bool]:
    """Of two equally old roles, the standby wins, as it does in the database."""
    return role.changed_us, not role.is_primary
