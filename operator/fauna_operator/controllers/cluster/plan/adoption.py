"""The rule that takes over the volumes that exist when a FaunaCluster is created.

A volume is one of three kinds:

- *Own*: its PVC names the UID of this FaunaCluster.
- *Retained*: a deleted FaunaCluster left it. It is the very PVC that a member used, so the member
  can simply start again. Adoption only changes the UID in the annotation.
- *A copy*: its PVC does not have the UID that the operator recorded on it. It may be older than
  the promises its member made, and the original may still be running. A Job reads each copy
  offline, and the most complete one starts a new incarnation as in `restore/`.

Invariants:
- No identity is generated and no backup is restored while a retained volume or a copy is in use.
- No member starts on a copy in the incarnation from which it was copied.
- A bootstrapped cluster that has an own volume is never stopped because a copy appears.
- A volume is never deleted here. It is quarantined indefinitely.
"""

from collections.abc import Iterable, Sequence

from fauna_operator.controllers.cluster.plan.fencing import stop_pod
from fauna_operator.controllers.cluster.plan.restore.existing_backups import check_store
from fauna_operator.controllers.cluster.plan.role.rebuild import initial_role
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import (
    Action,
    Annotate,
    ClusterIdentity,
    Create,
    Delete,
    Job,
    PersistIdentity,
    Pvc,
    RestoreOrigin,
    names,
)
from fauna_operator.model.actions import Event
from fauna_operator.model.api.cluster.role import ClusterRole
from fauna_operator.model.api.cluster.role import newest as newest_role
from fauna_operator.model.enums import EventReason, Reason
from fauna_operator.model.identity import IdentityMismatch, merge
from fauna_operator.model.results.jobs import InspectionResult
from fauna_operator.render import pvc_annotations
from fauna_operator.render.customize import SUPERSEDED, supersedes
from fauna_operator.render.inspection import inspection_job

PVC = "PersistentVolumeClaim"
WAY_FORWARD = (
    "To continue, list the cluster ID or the PVC UID of the volumes that must not be used in "
    "spec.bootstrap.discardVolumes, which quarantines them, or choose another cluster name"
)


def adopt_volumes(view: View) -> Outcome:
    """Take one step towards a state in which every volume in use is this cluster's own."""
    inventory = view.observed.inventory
    volumes = [pvc for pvc in inventory.pvcs if not pvc.quarantined and not pvc.deleting]
    own = [pvc for pvc in volumes if pvc.is_own(view.desired.uid)]
    if len(own) == len(volumes):
        return _adopt_pods(view)
    identity = view.observed.status_identity
    origin = identity.pending_restore if identity is not None else None
    chosen = next((pvc for pvc in volumes if origin is not None and pvc.uid == origin.uid), None)
    if identity is not None and chosen is not None and chosen not in own:
        return _take_over_copy(view, identity, chosen, volumes)
    if discarded := [pvc for pvc in volumes if _is_discarded(view, pvc)]:
        return _discard(view, discarded, "it is listed in spec.bootstrap.discardVolumes")
    if not any(pvc.copied for pvc in volumes):
        return _adopt_retained(view, volumes)
    stored = (identity, *(pvc.identity for pvc in own))
    current = next((each for each in stored if each is not None and each.bootstrapped), None)
    if own and current is not None:
        return _continue_beside_copies(view, current, volumes)
    return _recover_from_copies(view, volumes)


def _continue_beside_copies(
    view: View, identity: ClusterIdentity, volumes: Sequence[Pvc]
) -> Outcome:
    """Keep the own volumes in use. The member of a copy counts as lost, and is replaced."""
    if strangers := [
        f"{pvc.name} (UID {pvc.uid}) has cluster ID {pvc.identity.cluster_id}"
        for pvc in volumes
        if pvc.identity is not None and pvc.identity.cluster_id != identity.cluster_id
    ]:
        return _inconsistent(view, ", ".join(strangers))
    originals = [pvc for pvc in volumes if not pvc.copied]
    if all(pvc.is_own(view.desired.uid) for pvc in originals):
        return _adopt_pods(view)
    return _adopt_retained(view, originals)


def _is_discarded(view: View, pvc: Pvc) -> bool:
    if pvc.is_own(view.desired.uid):
        return False
    cluster_id = _inspection(view, pvc).cluster_id or (pvc.identity and pvc.identity.cluster_id)
    return bool({pvc.uid, cluster_id} & set(view.desired.spec.bootstrap.discard_volumes))


def _discard(view: View, volumes: Sequence[Pvc], why: str) -> Outcome:
    """Quarantine volumes once no pod uses them."""
    stopping = _stop_pods(view, volumes)
    if stopping != NOTHING:
        return stopping
    return Outcome(tuple(_quarantine(view, pvc, why) for pvc in volumes))


def _quarantine(view: View, pvc: Pvc, why: str) -> Annotate:
    return Annotate(
        PVC,
        pvc.name,
        pvc.uid,
        pvc.resource_version,
        labels={**_labels(view, pvc), names.QUARANTINED: "true"},
        why="quarantined",
        notice=Event(
            EventReason.VOLUME_QUARANTINED, f"{pvc.name} is kept but not used, because {why}"
        ),
    )


def _labels(view: View, pvc: Pvc) -> dict[str, str | None]:
    return dict(names.labels(view.desired, component="member", member_id=pvc.member_id))


def _stop_pods(view: View, volumes: Sequence[Pvc]) -> Outcome:
    """Delete the pods that use `volumes`. Returns `NOTHING` once they cannot be running."""
    inventory = view.observed.inventory
    member_ids = {pvc.member_id for pvc in volumes}
    pods = [p for p in (*inventory.pods, *inventory.predecessor_pods) if p.member_id in member_ids]
    if running := [pod for pod in pods if not pod.deleting]:
        return Outcome(tuple(stop_pod(pod, "it predates this FaunaCluster") for pod in running))
    if terminating := [pod.name for pod in pods if not view.observed.node_is_gone(pod)]:
        return Outcome.stop(
            Reason.ADOPTING,
            f"waiting for {', '.join(terminating)} to terminate; if a node is permanently down, "
            "taint it with node.kubernetes.io/out-of-service",
        )
    return NOTHING


def _adopt_pods(view: View) -> Outcome:
    """Own the member pods that have no owner, and delete those of a deleted FaunaCluster."""
    inventory = view.observed.inventory
    actions = list[Action]()
    for pod in inventory.predecessor_pods:
        if not pod.deleting or view.observed.node_is_gone(pod):
            why = "its FaunaCluster was deleted"
            actions.append(
                Delete(
                    "Pod", pod.name, pod.uid, pod.resource_version, why, 0 if pod.deleting else None
                )
            )
    owner = names.owner(view.desired, controller=True)
    on_copies = {pvc.member_id for pvc in inventory.pvcs if pvc.copied}
    actions += [
        stop_pod(pod, "its volume may be an older copy")
        if pod.member_id in on_copies
        else Annotate("Pod", pod.name, pod.uid, pod.resource_version, owner=owner, why="adopted")
        for pod in inventory.pods
        if pod.orphaned and not pod.deleting
    ]
    return Outcome(tuple(actions))


def _adopt_retained(view: View, volumes: Sequence[Pvc]) -> Outcome:
    """Claim the retained volumes. `ensure_identity` then rebuilds the identity from them."""
    retained = [pvc for pvc in volumes if pvc.cluster_uid != view.desired.uid]
    if unknown := [f"{pvc.name} (UID {pvc.uid})" for pvc in retained if pvc.identity is None]:
        return _inconsistent(view, f"{', '.join(unknown)} carry no cluster identity")
    stored = [("this FaunaCluster", view.observed.status_identity)]
    stored += [(f"PVC {pvc.name}", pvc.identity) for pvc in volumes]
    identity = merge((where, copy) for where, copy in stored if copy is not None)
    if isinstance(identity, IdentityMismatch):
        return _inconsistent(view, identity.message)
    assert identity is not None, "every retained volume has an identity"
    if not identity.bootstrapped:  # writes are enabled only after every PVC has this flag
        return _discard(view, retained, "its cluster was deleted before it accepted any write")
    message = (
        f"adopted {', '.join(pvc.name for pvc in volumes)} with the data of cluster "
        f"{identity.cluster_id}{_ignored_restore(view)}"
    )
    return Outcome(
        tuple(
            Annotate(
                PVC,
                pvc.name,
                pvc.uid,
                pvc.resource_version,
                annotations={names.CLUSTER_UID: view.desired.uid},
                why="adopted",
                notice=Event(EventReason.VOLUMES_ADOPTED, message) if pvc is retained[-1] else None,
            )
            for pvc in retained
        )
    )


def _ignored_restore(view: View) -> str:
    if view.desired.spec.bootstrap.source is None:
        return ""
    return "; spec.bootstrap.source is ignored because the volumes already hold data"


def _inconsistent(view: View, problem: str) -> Outcome:
    message = f"cannot adopt the existing volumes: {problem}. {WAY_FORWARD}"
    if (identity := view.observed.status_identity) is not None:
        message += (
            ". To give up the data of this FaunaCluster instead, delete it and create it again "
            f"with {identity.cluster_id} in that field"
        )
    return Outcome.stop(Reason.INCONSISTENT_VOLUMES, message)


def _recover_from_copies(view: View, volumes: Sequence[Pvc]) -> Outcome:
    """Inspect every volume, then commit a new incarnation on the most complete one."""
    # A volume that an uncommitted restore was filling looks newer than it is.
    candidates = [pvc for pvc in volumes if not _holds_uncommitted_restore(pvc)]
    for step in (_stop_pods(view, volumes), _inspect(view, candidates)):
        if step != NOTHING:
            return step
    found = {pvc: _inspection(view, pvc) for pvc in candidates}
    usable = {pvc: each for pvc, each in found.items() if each.state == "member"}
    if not usable:
        states = (f"{pvc.name} (UID {pvc.uid}) is {each.state}" for pvc, each in found.items())
        return _inconsistent(view, f"none holds usable data: {', '.join(states)}")
    if conflict := _conflict(view, usable):
        return _inconsistent(view, conflict)
    if unlabelled := [pvc for pvc in volumes if not pvc.labelled]:
        return Outcome(
            tuple(
                Annotate(
                    PVC, pvc.name, pvc.uid, pvc.resource_version, {}, _labels(view, pvc), "labels"
                )
                for pvc in unlabelled
            )
        )
    best = max(usable, key=lambda pvc: (usable[pvc].position, -pvc.member_id))
    return _commit(view, _next_incarnation(view, best, usable[best]), usable)


def _commit(view: View, identity: ClusterIdentity, copies: Iterable[Pvc]) -> Outcome:
    """Persist the new incarnation with the newest role, because the copies may predate a change."""
    stored = (view.observed.status_identity, *(pvc.identity for pvc in copies))
    roles = [each.cluster_role or ClusterRole() for each in stored if each is not None]
    if view.observed.status_identity is not None:
        return Outcome((PersistIdentity(identity.with_role(newest_role(*roles))),))
    found = check_store(view, role_only=True)
    if isinstance(found, Outcome):
        return found
    role = initial_role(view, found, roles, is_rebuilt=True)
    if isinstance(role, Outcome):
        return role
    return Outcome((PersistIdentity(identity.with_role(role)),))


def _holds_uncommitted_restore(pvc: Pvc) -> bool:
    origin = pvc.identity.restore_origin if pvc.identity is not None else None
    return bool(pvc.restore) and (origin is None or origin.uid != pvc.restore)


def _job(view: View, pvc: Pvc) -> Job | None:
    name = names.inspection_job(view.desired, pvc.uid)
    return next((job for job in view.observed.jobs if job.name == name), None)


def _inspection(view: View, pvc: Pvc) -> InspectionResult:
    job = _job(view, pvc)
    return job.result(InspectionResult) if job is not None else InspectionResult()


def _inspect(view: View, volumes: Sequence[Pvc]) -> Outcome:
    """Run one Job for each volume. Returns `NOTHING` once all have reported."""
    jobs = {pvc: _job(view, pvc) for pvc in volumes}
    if missing := [pvc for pvc, job in jobs.items() if job is None]:
        return Outcome(tuple(Create(inspection_job(view.images.workloads, pvc)) for pvc in missing))
    for pvc, job in jobs.items():
        assert job is not None, "the missing Jobs were created above"
        if supersedes(
            inspection_job(view.images.workloads, pvc), job.blocked_hash or job.failed_hash
        ):
            return Outcome((Delete("Job", job.name, job.uid, job.resource_version, SUPERSEDED),))
        if job.state == "Running":
            return Outcome.stop(
                Reason.ADOPTING, f"Job {job.name} is inspecting the copy {pvc.name}"
            )
        if job.state == "Complete" and not job.output:
            why = "its result is no longer available"
            return Outcome((Delete("Job", job.name, job.uid, job.resource_version, why),))
        if job.state == "Failed":  # unknown is not empty: this volume may be the most complete
            return _inconsistent(
                view,
                f"Job {job.name} could not read {pvc.name} (UID {pvc.uid}): {job.message}; "
                "delete the Job to try again",
            )
    return NOTHING


def _conflict(view: View, found: dict[Pvc, InspectionResult]) -> str:
    """Return why the volumes cannot be compared with each other, or "" if they can."""
    for pvc, each in found.items():
        if each.member_id != pvc.member_id:
            return (
                f"{pvc.name} (UID {pvc.uid}) holds the data of member {each.member_id}, so it "
                f"must be named {view.desired.pvc_name(each.member_id)}"
            )
    clusters = {pvc.name: each.cluster_id for pvc, each in found.items()}
    if view.observed.status_identity is not None:
        clusters["this FaunaCluster"] = view.observed.status_identity.cluster_id
    if len(set(clusters.values())) > 1:
        return ", ".join(f"{name} has cluster ID {id_}" for name, id_ in clusters.items())
    latest = max(each.incarnation for each in found.values())
    salts = {pvc: e.incarnation_salt for pvc, e in found.items() if e.incarnation == latest}
    if len(set(salts.values())) > 1:
        return f"they hold different histories of incarnation {latest}: " + ", ".join(
            f"{pvc.name} (UID {pvc.uid}) has {salt[:8]}" for pvc, salt in salts.items()
        )
    newest = next(iter(salts))
    if len(salts) == 1 < len(found) and newest.identity is None:
        return (
            f"only {newest.name} (UID {newest.uid}) has incarnation {latest}, so it may hold a "
            "restore that was cancelled and be older than "
            + ", ".join(f"{pvc.name} (UID {pvc.uid})" for pvc in found if pvc is not newest)
        )
    return ""


def _next_incarnation(view: View, pvc: Pvc, found: InspectionResult) -> ClusterIdentity:
    """Return the identity that the copy `pvc` starts, above everything known of its cluster."""
    observed = view.observed
    stored = (observed.status_identity, *(each.identity for each in observed.inventory.pvcs))
    known = [each for each in stored if each is not None and each.cluster_id == found.cluster_id]
    newest = max(known, key=lambda each: each.incarnation, default=None)
    return ClusterIdentity(
        cluster_id=found.cluster_id,
        incarnation=max(found.incarnation, newest.incarnation if newest else 0) + 1,
        bootstrap_member_id=newest.bootstrap_member_id if newest else pvc.member_id,
        next_member_id=max(
            found.highest_member_id + 1,
            *(each.next_member_id for each in known),
            *(each.member_id + 1 for each in observed.inventory.pvcs),
        ),
        bootstrapped=True,
        restore_origin=RestoreOrigin(
            "", pvc.uid, pvc.member_id, found.incarnation, from_survivor=True
        ),
        applied_restores=newest.applied_restores if newest else (),
        backup_subpath=f"copy-{observed.new_cluster_id[:8]}",
    )


def _take_over_copy(
    view: View, identity: ClusterIdentity, chosen: Pvc, volumes: Sequence[Pvc]
) -> Outcome:
    """After the commit, quarantine the other volumes and then make `chosen` an own volume."""
    if others := [pvc for pvc in volumes if pvc is not chosen]:
        return _discard(view, others, f"{chosen.name} is at least as complete")
    message = (
        f"the volumes may be copies, so incarnation {identity.incarnation} of cluster "
        f"{identity.cluster_id} starts from the most complete one, {chosen.name}; backups and the "
        f"log archive go to the subfolder {identity.backup_subpath}{_ignored_restore(view)}"
    )
    annotations: dict[str, str | None] = {
        **pvc_annotations(view.desired, identity),
        names.PVC_UID: chosen.uid,
        names.NONCE: None,
        names.RESTORE: None,
    }
    target = (PVC, chosen.name, chosen.uid, chosen.resource_version)
    notice = Event(EventReason.VOLUMES_ADOPTED, message)
    return Outcome((Annotate(*target, annotations, why="adopted", notice=notice),))
