"""The cluster identity: the values that must never be lost or generated twice.

The identity is stored in the FaunaCluster status, in the ConfigMap `{cluster}-identity` and on
every PVC, so that it survives the loss of any one of them.

Invariants:
- A value is persisted before it is used.
- `bootstrapped` never changes from true to false.
- `cluster_role` is replaced only by a later role.
- The incarnation increases only together with a `RestoreOrigin`. A copy with an earlier incarnation
  is then outdated, not in conflict.
"""

from collections.abc import Iterable
from typing import Annotated

import msgspec

from fauna_operator.model.api.cluster.role import ClusterRole
from fauna_operator.model.api.cluster.role import newest as newest_role
from fauna_operator.model.api.cluster.status import Accepted, BootstrapSource, RestoreOrigin
from fauna_operator.model.api.markers import INTERNAL
from fauna_operator.model.limits import LIST_ITEMS_MAX

APPLIED_RESTORES_MAX = LIST_ITEMS_MAX
REPLICAS_MAX = 31  # as in the CRD


class ClusterIdentity(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The identity of a cluster. Member IDs below `next_member_id` are never allocated again."""

    cluster_id: str = msgspec.field(name="clusterID")  # 32 hex digits
    incarnation: int
    # The only member that may be instructed to initialize the cluster.
    bootstrap_member_id: Annotated[int, INTERNAL] = msgspec.field(name="bootstrapMemberID")
    next_member_id: Annotated[int, INTERNAL] = msgspec.field(name="nextMemberID")
    bootstrapped: bool
    restore_origin: Annotated[RestoreOrigin | None, INTERNAL] = None
    # The `RestoreRequest.fingerprint` of the restores that produced this data, oldest first.
    applied_restores: Annotated[tuple[str, ...], INTERNAL] = ()
    # The subfolder of the backup storage that a cluster started from copied volumes writes to.
    backup_subpath: str = ""
    bootstrap_source: BootstrapSource | None = None
    # The newest known role. It is None while that is still the role of a new primary.
    cluster_role: Annotated[ClusterRole | None, INTERNAL] = None
    # The settings in effect, which the manifest of a later FaunaCluster may contradict. The status
    # follows `Desired.accepted`, and the other copies follow the status.
    accepted: Annotated[Accepted | None, INTERNAL] = None

    def with_role(self, role: ClusterRole | None) -> ClusterIdentity:
        """Return a copy that records a role that a member has reported, if that is later."""
        known = self.cluster_role
        if role is None or not role.is_later_than(known):
            return self
        if known is not None and known.history and not role.history:
            # A seed has no history, but the codes of earlier requests must stay used.
            later_us = role.changed_us + 1
            role = msgspec.structs.replace(role, history=known.history, changed_us=later_us)
        return msgspec.structs.replace(self, cluster_role=role)

    def with_member_ids(self, count: int) -> ClusterIdentity:
        """Return a copy in which `count` more member IDs are allocated."""
        return msgspec.structs.replace(self, next_member_id=self.next_member_id + count)

    def with_applied_restore(self, fingerprint: str) -> ClusterIdentity:
        """Return a copy that records a restore. An empty `fingerprint` records nothing."""
        applied = (*self.applied_restores, fingerprint) if fingerprint else self.applied_restores
        return msgspec.structs.replace(self, applied_restores=applied[-APPLIED_RESTORES_MAX:])

    @property
    def initial_member_ids(self) -> range:
        """Return the IDs of the members that are created before the cluster is bootstrapped.

        The result is limited, because users can edit the copies of the identity.
        """
        return range(self.bootstrap_member_id, self.next_member_id)[:REPLICAS_MAX]

    @property
    def pending_restore(self) -> RestoreOrigin | None:
        """Return the restore origin until its incarnation has had a leader, otherwise None."""
        return (
            self.restore_origin
            if self.restore_origin is not None and not self.restore_origin.completed
            else None
        )


class IdentityMismatch(msgspec.Struct, frozen=True):
    """A conflict between two copies of the identity, which an administrator must resolve."""

    message: str


def merge(
    sources: Iterable[tuple[str, ClusterIdentity]],
) -> ClusterIdentity | IdentityMismatch | None:
    """Merge copies of the identity, given as (location, identity). Returns None without any.

    The immutable fields must agree. The monotonic fields take their highest value, because a crash
    between two writes leaves some copies outdated. Of the accepted settings, the first copy counts.
    """
    copies = list(sources)
    if not copies:
        return None
    where, newest = max(copies, key=lambda source: source[1].incarnation)
    for other_source, other in copies:
        if not _compatible(newest, other):
            return IdentityMismatch(
                f"{where} has cluster ID {newest.cluster_id}, incarnation {newest.incarnation} and "
                f"bootstrap member {newest.bootstrap_member_id}, but {other_source} has cluster ID "
                f"{other.cluster_id}, incarnation {other.incarnation} and bootstrap member "
                f"{other.bootstrap_member_id}"
            )
    current = [identity for _, identity in copies if identity.incarnation == newest.incarnation]
    restore_origin = next(
        (
            identity.restore_origin
            for identity in current
            if identity.restore_origin and identity.restore_origin.completed
        ),
        None,
    )
    return ClusterIdentity(
        cluster_id=newest.cluster_id,
        incarnation=newest.incarnation,
        bootstrap_member_id=newest.bootstrap_member_id,
        next_member_id=max(identity.next_member_id for _, identity in copies),
        bootstrapped=any(identity.bootstrapped for _, identity in copies),
        restore_origin=restore_origin or newest.restore_origin,
        applied_restores=max((identity.applied_restores for identity in current), key=len),
        backup_subpath=newest.backup_subpath,
        bootstrap_source=newest.bootstrap_source,
        cluster_role=newest_role(*(identity.cluster_role for _, identity in copies)),
        accepted=next((each.accepted for each in current if each.accepted is not None), None),
    )


def _compatible(newest: ClusterIdentity, other: ClusterIdentity) -> bool:
    """Return whether `other` is the same cluster as `newest`, possibly from before its restore."""
    if (newest.cluster_id, newest.bootstrap_member_id) != (
        other.cluster_id,
        other.bootstrap_member_id,
    ):
        return False
    if other.incarnation != newest.incarnation:
        origin = newest.restore_origin
        # A copied volume can be older than the latest incarnation that is on record.
        return origin is not None and (
            other.incarnation <= origin.from_incarnation or not origin.restore
        )
    return _origin_key(newest.restore_origin) == _origin_key(other.restore_origin)


def _origin_key(restore_origin: RestoreOrigin | None) -> tuple[str, int] | None:
    return (restore_origin.uid, restore_origin.member) if restore_origin is not None else None
