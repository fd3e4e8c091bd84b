"""A member's permission to write for its cluster, as the fencing record grants and removes it.

See safety rule 38 in `docs/internals/safety.md`. `node/fencing/` updates the permit, and the leader
consults it before it proposes a transaction and again before it acknowledges one.
"""

from typing import Literal

import msgspec

from faunadb.errors import FaunaError, LeaseExpired, OutcomeUnknown, ReadOnlyStandby
from faunadb.model.role import Role
from faunadb.ports import Clock

Obstacle = Literal["", "superseded", "lease_expired", "unconfirmed", "reverted"]
FENCED = (
    "This cluster is read-only, because another cluster has become the primary. Nothing was "
    "written. Send writes to that cluster."
)
_REVERTED = (
    "This cluster is read-only, because it was demoted and its volumes hold data from before that. "
    "Nothing was written. Send writes to the primary."
)
_WAITING = {
    "lease_expired": (
        "This cluster could not renew its lease from the fencing record, so another cluster may "
        "be the primary. Nothing was written. Retry later."
    ),
    "unconfirmed": (
        "This cluster was rebuilt and does not hold the fencing record yet, so another cluster may "
        "be the primary. Nothing was written. Retry later."
    ),
}
_UNKNOWN = (
    "The write was proposed, but another cluster may have become the primary without it. Check on "
    "the primary whether it was applied before you send it again."
)


class WriteLease(msgspec.Struct, frozen=True):
    """The right to write as the primary of `epoch` until the machine's uptime is `until_us`."""

    epoch: int = 0
    until_us: int = 0


class WritePermit:
    """The permit of a member of the incarnation `salt`.

    `superseded_role_id` is the ID of a role in which a member has found another primary, or "".
    `standby_since_us` is the time of a change to a standby that is known from outside the data, or
    0. The role of a primary from before that time comes from a reverted volume.
    """

    def __init__(self, salt: str, clock: Clock) -> None:
        self._salt = salt
        self._clock = clock
        self.lease = WriteLease()
        self.superseded_role_id = ""
        self.standby_since_us = 0

    def renew(self, lease: WriteLease) -> None:
        self.lease = max(self.lease, lease, key=msgspec.structs.astuple)

    def remaining_us(self, role: Role) -> int:
        """Return the rest of the lease that is valid for `role`, which may be 0."""
        if self.lease.epoch != role.epoch:
            return 0
        return max(0, self.lease.until_us - self._clock.uptime_us())

    def obstacle(self, role: Role) -> Obstacle:
        """Return why a cluster with `role` must not write, apart from being a standby, or ""."""
        if role.changed_us < self.standby_since_us and role.is_primary:
            return "reverted"
        fencing = role.fencing
        if fencing is None and not self.superseded_role_id and role.is_primary:
            return ""
        if role.id == self.superseded_role_id or role.is_fenced:
            return "superseded"
        if fencing is None or not role.is_primary:
            return ""
        if fencing.holder != self._salt:
            return "unconfirmed"
        is_needed = fencing.lease_s and not fencing.is_overridden
        return "lease_expired" if is_needed and not self.remaining_us(role) else ""


def permit_error(obstacle: Obstacle) -> FaunaError:
    """Return the error for a write that is not proposed."""
    if obstacle == "superseded":
        return ReadOnlyStandby(FENCED)
    if obstacle == "reverted":
        return ReadOnlyStandby(_REVERTED)
    return LeaseExpired(_WAITING[obstacle], retry_after_s=1)


def withheld_acknowledgement() -> OutcomeUnknown:
    """Return the error for a write that is in the log, but must not be acknowledged."""
    return OutcomeUnknown(_UNKNOWN)
