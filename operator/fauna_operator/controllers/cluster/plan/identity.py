"""The rule that establishes the cluster identity before any other object is touched.

The cluster ID is generated once and is persisted before it is used. If the status is wiped, the
identity is rebuilt from the ConfigMap, the PVCs and the running members. If these sources conflict,
planning stops until an administrator resolves the conflict.

Note: the `bootstrapped` flag prevents a second initialization, which would create an empty cluster
with the same ID.
"""

import msgspec

from fauna_operator.controllers.cluster.plan.identity_copies import outdated_copies, persist
from fauna_operator.controllers.cluster.plan.restore.existing_backups import check_backups
from fauna_operator.controllers.cluster.plan.role.rebuild import initial_role
from fauna_operator.controllers.cluster.plan.view import Outcome, View
from fauna_operator.model import (
    ClusterIdentity,
    MemberResponse,
    PersistIdentity,
)
from fauna_operator.model.enums import Reason
from fauna_operator.model.identity import IdentityMismatch, merge


def ensure_identity(view: View) -> Outcome:
    """Generate or rebuild the identity and persist it: first in the status, then in the copies."""
    identity = _merged_identity(view)
    if isinstance(identity, IdentityMismatch):
        return Outcome.stop(Reason.IDENTITY_MISMATCH, identity.message)
    if identity is None:
        return _generate(view)
    if view.observed.status_identity == identity:
        return Outcome(outdated_copies(view, identity, with_member_ids=not identity.bootstrapped))
    return Outcome(persist(view, identity, with_member_ids=not identity.bootstrapped))


def copy_member_ids(view: View) -> Outcome:
    """Update the copies that lack only the next member ID, which no existing member needs."""
    identity = view.observed.status_identity
    assert identity is not None, "ensure_identity runs first"
    return Outcome(outdated_copies(view, identity, with_member_ids=True))


def _generate(view: View) -> Outcome:
    if unclaimed := _unclaimed_volumes(view):
        return Outcome.stop(Reason.UNCLAIMED_VOLUMES, unclaimed)
    found = check_backups(view)
    if isinstance(found, Outcome):
        return found
    role = initial_role(view, found, is_rebuilt=found.source is not None)
    if isinstance(role, Outcome):
        return role
    # The IDs in `replaceMembers` are those of an earlier cluster with the same manifest.
    used = max((_highest_member_id(view), *view.desired.spec.replace_members))
    first = max(view.observed.config_map_next_member_id, used + 1)
    next_id = first + view.desired.spec.replicas
    generated = ClusterIdentity(
        view.observed.new_cluster_id,
        1,
        first,
        next_id,
        bootstrapped=False,
        bootstrap_source=found.source,
        cluster_role=role,
    )
    return Outcome((PersistIdentity(generated),))


def _unclaimed_volumes(view: View) -> str:
    """Describe the PersistentVolumes that a new cluster must not ignore, or return ""."""
    volumes = [
        f"{volume.name} (UID {volume.uid}) of PVC {view.desired.pvc_name(volume.member_id)}"
        for volume in view.observed.unclaimed_volumes or ()
        if volume.retained and volume.uid not in view.desired.spec.bootstrap.discard_volumes
    ]
    if not volumes:
        return ""
    return (
        "PersistentVolumes of an earlier cluster of this name have no PVC but may hold its data. "
        f"To use that data, run kubectl fauna volume rebind {view.desired.name}. "
        "To start without it, list their UIDs in spec.bootstrap.discardVolumes: "
        + ", ".join(volumes)
    )


def _merged_identity(view: View) -> ClusterIdentity | IdentityMismatch | None:
    """Merge the stored identities and check the result against the running members."""
    observed = view.observed
    stored = [
        ("status", observed.status_identity),
        (f"ConfigMap {view.desired.name}-identity", observed.config_map_identity),
        *(
            (f"PVC {pvc.name}", pvc.identity)
            for pvc in observed.inventory.pvcs
            if pvc.is_own(view.desired.uid)
        ),
    ]
    identity = merge((source, identity) for source, identity in stored if identity is not None)
    if isinstance(identity, IdentityMismatch):
        return identity
    responses = sorted(observed.responses.items())
    if identity is None and responses:
        identity = _identity_from_members(responses)
    if identity is None:
        return None
    for member_id, response in responses:
        if (response.cluster_id, response.incarnation) != (
            identity.cluster_id,
            identity.incarnation,
        ):
            return IdentityMismatch(
                f"member {member_id} reports cluster ID {response.cluster_id} and incarnation "
                f"{response.incarnation}, but the stored identity has cluster ID "
                f"{identity.cluster_id} and incarnation {identity.incarnation}"
            )
        identity = identity.with_role(response.cluster_role)
    return msgspec.structs.replace(
        identity,
        next_member_id=max(identity.next_member_id, _highest_member_id(view) + 1),
        bootstrapped=identity.bootstrapped or any(a.state != "waiting" for _, a in responses),
    )


def _identity_from_members(responses: list[tuple[int, MemberResponse]]) -> ClusterIdentity:
    """Rebuild the identity from the running members after every stored copy has been lost."""
    member_ids = [member_id for member_id, _ in responses]
    _, first = responses[0]
    bootstrapped = any(response.state != "waiting" for _, response in responses)
    return ClusterIdentity(
        first.cluster_id, first.incarnation, min(member_ids), max(member_ids) + 1, bootstrapped
    )


def _highest_member_id(view: View) -> int:
    inventory, configuration = view.observed.inventory, view.observed.configuration
    member_ids = [
        0,
        *(pvc.member_id for pvc in inventory.pvcs),
        *(pod.member_id for pod in inventory.pods),
    ]
    return max(*member_ids, configuration.highest_member_id if configuration else 0)
