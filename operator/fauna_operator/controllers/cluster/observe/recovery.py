"""API reads for new, recovering and reseeded clusters. A settled primary needs none of them."""

import re

import msgspec

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.controllers.cluster.role import due_backup, role_status
from fauna_operator.errors import Refused
from fauna_operator.model import ClusterIdentity, Desired, Observed, RestoreRequest
from fauna_operator.model.api.backup import BackupStatus
from fauna_operator.model.api.common import stored_status
from fauna_operator.model.api.role_change import RoleOperation
from fauna_operator.model.api.units import epoch
from fauna_operator.model.observed import BaseBackup, UnclaimedVolume
from fauna_operator.render.ownership import belongs_to_cluster, if_own
from fauna_operator.render.restores import auto_restore_name, base_backup_name, reseed_name

PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"


async def with_recovery_objects(
    kube: KubernetesReader, desired: Desired, observed: Observed
) -> Observed:
    """Return `observed` with the operator's own backup and restores, and unclaimed volumes."""
    identity = observed.status_identity
    leader = observed.leader
    settings = desired.spec.backup
    if identity is None:
        unclaimed = await _read_unclaimed_volumes(kube, desired, observed)
        return msgspec.structs.replace(observed, unclaimed_volumes=unclaimed)
    role = role_status(desired, observed)
    if seed := _reseed_name(desired, identity, observed):
        reseed = await _read_restore(kube, desired, seed)
        observed = msgspec.structs.replace(observed, reseed=reseed)
    if settings.storage is None:
        return observed
    if leader is not None:
        name = due_backup(desired, role) if leader.open else base_backup_name(desired, identity)
        item = await kube.get("FaunaBackup", desired.namespace, name) if name else None
        if item is None or not belongs_to_cluster(item, desired.name):
            return observed
        backup = BaseBackup(
            created=epoch(item["metadata"]["creationTimestamp"]),
            finished=bool(stored_status(item, BackupStatus).completed_at),
        )
        return msgspec.structs.replace(observed, base_backup=backup)
    has_data = any(response.state != "waiting" for response in observed.responses.values())
    if has_data or not settings.auto_restore.enabled or not identity.bootstrapped:
        return observed
    return msgspec.structs.replace(
        observed,
        auto_restore=await _read_restore(kube, desired, auto_restore_name(desired, identity)),
        unclaimed_volumes=await _read_unclaimed_volumes(kube, desired, observed),
    )


def _reseed_name(desired: Desired, identity: ClusterIdentity, observed: Observed) -> str:
    for request in observed.role_changes:
        if request.is_running and request.spec.operation == RoleOperation.RESEED:
            return request.restore_name
    standby = desired.spec.standby
    return reseed_name(desired, identity) if standby and standby.auto_reseed.enabled else ""


async def _read_restore(
    kube: KubernetesReader, desired: Desired, name: str
) -> RestoreRequest | None:
    item = if_own(await kube.get("FaunaRestore", desired.namespace, name), desired.name)
    return RestoreRequest.from_resource(item) if item is not None else None


async def _read_unclaimed_volumes(
    kube: KubernetesReader, desired: Desired, observed: Observed
) -> tuple[UnclaimedVolume, ...] | None:
    """Return the members' PersistentVolumes that outlived their PVCs, or None without access."""
    try:
        items = await kube.find("PersistentVolume", "")
    except Refused:
        return None
    known_uids = {pvc.uid for pvc in observed.inventory.pvcs}
    volumes = []
    for item in items:
        spec = item["spec"]
        phase = (item.get("status") or {}).get("phase")
        claim = spec.get("claimRef") or {}
        member = re.fullmatch(rf"data-{desired.name}-([0-9]+)", claim.get("name", ""))
        if not member or claim.get("namespace") != desired.namespace:
            continue
        deletes = spec.get("persistentVolumeReclaimPolicy") == "Delete"
        if claim.get("uid") not in known_uids and not (deletes and phase == "Released"):
            metadata = item["metadata"]
            # A restore tool removes the claim's UID, but keeps the provisioner's annotation.
            provisioned = PROVISIONED_BY in metadata.get("annotations", {})
            retained = not deletes if claim.get("uid") else provisioned
            volumes.append(
                UnclaimedVolume(metadata["name"], metadata["uid"], int(member[1]), retained)
            )
    return tuple(volumes)
