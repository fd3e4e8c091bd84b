"""The writes that store the cluster identity in the status, the ConfigMap and the PVCs."""

import msgspec

from fauna_operator.controllers.cluster.plan.view import View
from fauna_operator.model import (
    Action,
    Annotate,
    Apply,
    ClusterIdentity,
    Create,
    PersistIdentity,
    Pvc,
    names,
)
from fauna_operator.render import identity_config_map, pvc_annotations


def persist(
    view: View, identity: ClusterIdentity, *, with_member_ids: bool = True
) -> tuple[Action, ...]:
    """Return the actions that store a changed identity: first in the status, then in the copies."""
    # One refused action holds all of a rule's actions, and the status must not wait for a copy.
    if view.observed.refusals:
        return (PersistIdentity(identity),)
    return PersistIdentity(identity), *outdated_copies(
        view, identity, with_member_ids=with_member_ids
    )


def outdated_copies(
    view: View, identity: ClusterIdentity, *, with_member_ids: bool
) -> tuple[Action, ...]:
    """Return the updates of the outdated copies of the identity: the ConfigMap, then the PVCs."""

    def differs(copy: ClusterIdentity | None) -> bool:
        if copy is not None and not with_member_ids:
            copy = msgspec.structs.replace(copy, next_member_id=identity.next_member_id)
        return copy != identity

    observed = view.observed
    actions: list[Action] = []
    if differs(observed.config_map_identity):
        actions.append(_write_config_map(view, identity))
    annotations: dict[str, str | None] = dict(pvc_annotations(view.desired, identity))
    actions += (
        Annotate(
            "PersistentVolumeClaim",
            pvc.name,
            pvc.uid,
            pvc.resource_version,
            annotations={**annotations, names.PVC_UID: pvc.uid},
            why="identity",
        )
        for pvc in observed.inventory.pvcs
        if pvc.is_own(view.desired.uid) and not pvc.quarantined
        if (differs(pvc.identity) or not pvc.uid_recorded) and not _is_superseded(pvc, identity)
    )
    return tuple(actions)


def _write_config_map(view: View, identity: ClusterIdentity) -> Action:
    manifest = identity_config_map(view.desired, identity)
    if not view.observed.config_map_version:
        return Create(manifest)
    manifest["metadata"]["resourceVersion"] = view.observed.config_map_version
    return Apply(manifest)


def _is_superseded(pvc: Pvc, identity: ClusterIdentity) -> bool:
    """Return whether a PVC belongs to an earlier incarnation, whose identity it must keep."""
    starts_incarnation = (
        identity.restore_origin is not None and identity.restore_origin.member == pvc.member_id
    )
    return (
        pvc.identity is not None
        and pvc.identity.incarnation < identity.incarnation
        and not starts_incarnation
    )
