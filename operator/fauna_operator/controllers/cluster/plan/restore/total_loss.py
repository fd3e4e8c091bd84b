"""The opt-in rule that restores a cluster from its backups when every volume is gone.

The rule only creates a FaunaRestore for the latest recoverable point of the current incarnation.
That restore then runs like any other, and reports what was lost. A standby without writes of its
own is seeded from its source instead.

Invariants:
- A restore starts only on positive evidence for every volume that this incarnation has used,
  including quarantined PVCs and retained PersistentVolumes. A member that is unreachable, stopped
  or corrupt is no evidence, because its data may be newer than any backup.
- No other backup store may hold newer data than the current one (`stores.track_store_move`).
- The evidence is checked again when the restore is about to stop the members.
"""

from fauna_operator.controllers.cluster.plan.role.standby import is_copy_of_source
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import Create, Delete, Pvc, RestoreRequest
from fauna_operator.model.api.units import epoch
from fauna_operator.model.enums import Reason
from fauna_operator.model.restores import TERMINAL_PHASES
from fauna_operator.render.restores import auto_restore

LEADERLESS_S_MIN = 15.0  # lets the archiver upload the last entries that it has read
NODE_GONE_S_MIN = 300.0  # longer than for one member, because no other copy of the data is left
RETRY_S = 300.0  # a failed restore is repeated after this long
ATTEMPTS_MAX = 3  # counts only the attempts that leave a quarantined PVC behind


def restore_after_total_loss(view: View) -> Outcome:
    """Create the automatic FaunaRestore, or report why it has to wait."""
    if not _members_are_gone(view):
        return NOTHING
    if why := _remaining_copy(view):
        return Outcome.stop(
            Reason.AUTO_RESTORE_BLOCKED, f"every member's volume is gone, but {why}"
        )
    request = view.observed.auto_restore
    if request is not None:
        return _follow(view, request)
    if view.observed.leaderless_s < LEADERLESS_S_MIN:
        return Outcome.stop(
            Reason.RECOVERING, "every member's volume is gone; a restore will start"
        )
    manifest = auto_restore(view.desired, view.identity, as_standby=is_copy_of_source(view))
    return Outcome((Create(manifest),))


def _follow(view: View, request: RestoreRequest) -> Outcome:
    """Report on the restore until the cluster controller takes it over, and retry a failure."""
    status = request.status
    if status.phase not in TERMINAL_PHASES:
        return Outcome.stop(Reason.RECOVERING, f"FaunaRestore {request.name}: {status.message}")
    abandoned = [
        pvc.name
        for pvc in view.observed.inventory.pvcs
        if pvc.restore and pvc.member_id > _first_member_id(view)
    ]
    if len(abandoned) >= ATTEMPTS_MAX:
        return Outcome.stop(
            Reason.AUTO_RESTORE_BLOCKED,
            f"every member's volume is gone, and {len(abandoned)} restores have failed; restore"
            f" manually, or correct the cause and delete the PVCs {', '.join(abandoned)} to try"
            f" again; FaunaRestore {request.name}: {status.message}",
        )
    if view.now - epoch(status.completed_at) < RETRY_S:
        return Outcome.stop(
            Reason.AUTO_RESTORE_BLOCKED,
            f"every member's volume is gone, and FaunaRestore {request.name} will be retried after"
            f" {RETRY_S:.0f} s because it failed: {status.message}",
        )
    version = request.resource["metadata"]["resourceVersion"]
    return Outcome((Delete("FaunaRestore", request.name, request.uid, version, "retrying"),))


def is_total_loss(view: View) -> bool:
    """Return whether the automatic restore is enabled and no copy of the data remains."""
    return _members_are_gone(view) and not _remaining_copy(view)


def _members_are_gone(view: View) -> bool:
    observed, identity = view.observed, view.identity
    if not view.desired.spec.backup.auto_restore.enabled or not identity.bootstrapped:
        return False
    if identity.pending_restore is not None:
        return False
    if any(response.state != "waiting" for response in observed.responses.values()):
        return False
    # A running pod can keep a volume mounted after its PVC or PersistentVolume has been deleted.
    may_be_serving = any(
        pod.member_id not in observed.responses and pod.phase in ("Running", "Unknown")
        for pod in observed.inventory.pods
        if not view.observed.node_is_gone(pod)
    )
    in_use = (pvc for pvc in observed.inventory.pvcs if not pvc.quarantined)
    return not may_be_serving and all(_has_no_data(view, pvc) for pvc in in_use)


def _has_no_data(view: View, pvc: Pvc) -> bool:
    observed = view.observed
    return (
        pvc.member_id in observed.responses  # every member that responds reports an empty volume
        or pvc.phase == "Lost"
        or (pvc.phase == "Pending" and not pvc.nonce)
        or observed.node_gone_s.get(pvc.member_id, 0.0) > NODE_GONE_S_MIN
    )


def _remaining_copy(view: View) -> str:
    """Return why another volume or store may still hold this incarnation's data, or ""."""
    identity = view.identity
    observed = view.observed
    if (move := view.desired.accepted.move) is not None and not is_copy_of_source(view):
        way_back = "change the store back, or " if len(move.used) == 1 else ""
        return (
            f"the backup store was changed, and the newest data may be in {' or '.join(move.used)};"
            f" {way_back}restore manually from the store that has the latest time"
        )
    quarantined = [
        pvc.name
        for pvc in observed.inventory.pvcs
        if pvc.quarantined and not pvc.restore and not _has_no_data(view, pvc)
        if pvc.identity is None
        or (pvc.identity.cluster_id, pvc.identity.incarnation)
        == (identity.cluster_id, identity.incarnation)
    ]
    advice = "may hold writes that no backup has; recover or delete that data, or restore manually"
    if quarantined:
        return f"the quarantined PVC {', '.join(quarantined)} {advice}"
    if observed.unclaimed_volumes is None:
        return (
            "the operator cannot list PersistentVolumes to rule out a retained one; enable the"
            " chart value rbac.nodes, or restore manually"
        )
    first_member_id = _first_member_id(view)
    retained = [v.name for v in observed.unclaimed_volumes if v.member_id >= first_member_id]
    return f"the retained PersistentVolume {', '.join(retained)} {advice}" if retained else ""


def _first_member_id(view: View) -> int:
    """Return the ID of the member that started the current incarnation."""
    origin = view.identity.restore_origin
    return origin.member if origin is not None else view.identity.bootstrap_member_id
