"""Rules for the Kubernetes objects of a cluster: Secrets, Services, PVCs and pods.

Objects are created and repaired even without a leader or a quorum. All missing pods are recreated
at once on their existing volumes. Only labelling and retiring members need the committed
configuration.

Note: a PVC is created only for a member that cannot have held data. If a voter's PVC is missing,
its data is lost and the member must be replaced.
"""

from collections.abc import Mapping

import msgspec

from fauna_operator.controllers.cluster.drains import budgeted_voters
from fauna_operator.controllers.cluster.plan import zones
from fauna_operator.controllers.cluster.plan.certificates import ensure_ca
from fauna_operator.controllers.cluster.plan.member_loss import absent_voters, lost_voters
from fauna_operator.controllers.cluster.plan.membership import surplus_learners
from fauna_operator.controllers.cluster.plan.pods import new_pod
from fauna_operator.controllers.cluster.plan.replacement import drained_member
from fauna_operator.controllers.cluster.plan.root_secret import ensure_source
from fauna_operator.controllers.cluster.plan.scheduling import (
    is_new,
    members_awaiting_node,
    would_take_node,
)
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.controllers.cluster.removals import surplus_replicas
from fauna_operator.controllers.cluster.volumes import (
    has_wrong_class,
    in_use,
    new_volume_size,
    target_size,
    wanted_request,
)
from fauna_operator.model import (
    Action,
    Annotate,
    Apply,
    Authorities,
    Blocked,
    Create,
    Delete,
    IssueCertificate,
    ModifyPvc,
    Pod,
    Pvc,
    ResizePvc,
)
from fauna_operator.model.actions import Event
from fauna_operator.model.api.units import iso, seconds
from fauna_operator.model.certificates import RENEW_BEFORE_S
from fauna_operator.model.enums import EventReason, PodReason, Reason
from fauna_operator.model.names import (
    ANY_ZONE,
    DELETE_AFTER,
    DIVERGED,
    NO_NODE_ADDED,
    NONCE,
    QUARANTINED,
    ROLE,
    SERVING,
    member_secret,
)
from fauna_operator.render import (
    ca_config_map,
    disruption_budget,
    is_up_to_date,
    member_pvc,
    services,
)
from fauna_operator.render.network_policy import network_policies

LEADER_GRACE_S = 60.0  # how long the leader may be unresponsive before it counts as absent
LEADERLESS_S_MAX = 5.0  # a member stays out of the client Services during a shorter election
CANNOT_START = frozenset(
    {
        PodReason.CRASH_LOOP_BACK_OFF,
        PodReason.CREATE_CONTAINER_CONFIG_ERROR,
        PodReason.CREATE_CONTAINER_ERROR,
        PodReason.ERR_IMAGE_PULL,
        PodReason.IMAGE_PULL_BACK_OFF,
        PodReason.INVALID_IMAGE_NAME,
        PodReason.RUN_CONTAINER_ERROR,
    }
)


def report_server_secret(view: View) -> Outcome:
    """Report that the Secret in `spec.tls` is missing or invalid."""
    if not (error := view.observed.inventory.server_secret_error):
        return NOTHING
    message = f"spec.tls refers to Secret {view.desired.spec.tls.secret_name}, which {error}"
    return Outcome.note(Reason.SERVER_SECRET_UNUSABLE, message)


def ensure_secrets(view: View) -> Outcome:
    """Create the CA and the root secret, and issue the members' certificates."""
    inventory = view.observed.inventory
    ca, root_secret = ensure_ca(view), ensure_source(view)
    actions = [*ca.actions, *root_secret.actions]
    blockers = [*ca.blocked, *root_secret.blocked]
    if inventory.ca is not None and view.now < inventory.ca.not_after:
        actions.extend(_certificates_to_issue(view, inventory.ca))
    blockers += report_server_secret(view).blocked
    return Outcome(tuple(actions), tuple(blockers))


def ensure_objects(view: View) -> Outcome:
    """Create or update the Services, the policies and the published CA."""
    desired = view.desired
    inventory = view.observed.inventory
    actions: list[Action] = []
    manifests = [*services(desired, read_replicas_only=_has_read_replica(view))]
    if desired.spec.pod_disruption_budget.enabled:
        manifests.append(disruption_budget(desired, budgeted_voters(desired, view.observed)))
    else:
        actions += _delete_object(
            view, "PodDisruptionBudget", desired.name, "podDisruptionBudget.enabled is false"
        )
    for name, policy in network_policies(desired, view.policy.namespace).items():
        if policy is not None:
            manifests.append(policy)
        else:
            actions += _delete_object(view, "NetworkPolicy", name, "the spec does not need it")
    if desired.spec.tls.mode == "SelfSigned" and inventory.ca is not None:
        manifests.append(ca_config_map(desired, inventory.ca.pem))
    for manifest in manifests:
        live = inventory.objects.get(f"{manifest['kind']}/{manifest['metadata']['name']}")
        if not is_up_to_date(live, manifest):
            actions.append(Apply(manifest))
    return Outcome(tuple(actions))


def _delete_object(view: View, kind: str, name: str, why: str) -> list[Action]:
    """Return the action that deletes one of the cluster's objects, or [] if that has been done."""
    item = view.observed.inventory.objects.get(f"{kind}/{name}")
    if item is None or "deletionTimestamp" in item["metadata"]:
        return []
    return [Delete(kind, name, item["metadata"]["uid"], item["metadata"]["resourceVersion"], why)]


def _has_read_replica(view: View) -> bool:
    """Return whether a read replica is Ready and is not about to be restarted or relabelled.

    The read Service therefore falls back to all members before it loses its last endpoint.
    """
    configuration = view.observed.configuration
    learners = {peer.id for peer in configuration.learners} if configuration else set()
    return view.desired.spec.read_replicas > 0 and any(
        pod.role == "learner"
        and pod.is_in_service
        and (pod.template_hash == view.target_hash or bool(view.staging.reason))
        and (
            configuration is None or (pod.member_id in learners and view.in_contact(pod.member_id))
        )
        for pod in view.observed.inventory.pods
    )


def _certificates_to_issue(view: View, ca: Authorities) -> list[Action]:
    desired = view.desired
    member_ids = []
    for member_id in view.member_ids:
        certificate = view.observed.inventory.certificates.get(member_id)
        if (
            certificate is None
            or not certificate.follows(ca)
            or certificate.cluster_id != view.identity.cluster_id
            or certificate.hosts != desired.certificate_hosts(member_id)
            or certificate.not_after - view.now < RENEW_BEFORE_S
        ):
            member_ids.append(member_id)
    return [
        IssueCertificate(
            member_secret(desired.name, member_id),
            desired.certificate_hosts(member_id),
            view.identity.cluster_id,
        )
        for member_id in member_ids
    ]


def ensure_pvcs(view: View) -> Outcome:
    """Create the missing PVCs of members that cannot have held data."""
    configuration = view.observed.configuration
    voters = set[int]()
    have_data = set[int]()
    if configuration is not None:
        voters = {peer.id for peer in (*configuration.voters, *configuration.voters_outgoing)}
        have_data = voters | {p.id for p in configuration.learners if _had_data(view, p.id)}
    lost = lost_voters(view) if configuration else []
    replaces = lost[0][0].id if lost else _presumed_lost(view)
    missing = [
        member_id
        for member_id in view.member_ids
        if view.observed.pvc(member_id) is None and member_id not in have_data
    ]
    size = new_volume_size(view.desired, view.observed)
    actions = []
    for member_id in missing:
        drained = 0 if lost else _drained_predecessor(view, member_id)
        # As the replacement of a voter, it stays if the node is deleted before it has joined.
        replaced = drained if drained in voters else replaces
        pvc = member_pvc(
            view.desired,
            view.identity,
            member_id,
            size,
            replaces=replaced,
            is_for_drain=drained > 0,
        )
        actions.append(Create(pvc))
        replaces = 0  # the others scale up, and do not count towards the limit of replacements
    origin = view.identity.pending_restore  # The restored member's pod does not need them.
    is_first_missing = origin is not None and view.observed.pod(origin.member) is None
    return Outcome(tuple(actions), can_wait=is_first_missing)


def _presumed_lost(view: View) -> int:
    """Return the absent voter for which a surplus learner must have been added, or 0.

    A restart of the operator forgets how long a voter has been unreachable.
    """
    configuration = view.observed.configuration
    if configuration is None or view.replacements:
        return 0
    has_surplus = len(configuration.members) > view.desired.spec.replicas
    return min(absent_voters(view), default=0) if has_surplus else 0


def _drained_predecessor(view: View, member_id: int) -> int:
    """Return the member on a drained node that a new member succeeds, or 0 if there is none."""
    drained = drained_member(view)
    return drained if drained and view.successor and view.successor.id == member_id else 0


def resize_pvcs(view: View) -> Outcome:
    """Request the target size for all PVCs at once, online. Volumes never shrink."""
    target = target_size(view.desired, view.observed)
    actions = []
    for pvc in in_use(view.desired, view.observed):
        size = wanted_request(pvc, target)
        is_due = pvc.resize_error.partition(":")[0] != size or 0 < pvc.resize_retry_at <= view.now
        # Kubernetes resizes only bound PVCs.
        if size != pvc.size and is_due and pvc.phase == "Bound" and not pvc.deleting:
            actions.append(ResizePvc(pvc.name, pvc.uid, pvc.resource_version, size))
    return Outcome(tuple(actions))


def modify_pvcs(view: View) -> Outcome:
    """Request the VolumeAttributesClass of the spec for all bound PVCs at once, online."""
    wanted = view.desired.spec.storage.volume_attributes_class_name
    return Outcome(
        tuple(
            ModifyPvc(pvc.name, pvc.uid, pvc.resource_version, wanted)
            for pvc in in_use(view.desired, view.observed)
            if wanted and pvc.attributes_class != wanted
            if pvc.phase == "Bound" and not pvc.deleting
            if not has_wrong_class(view.desired, pvc)  # it may belong to another driver
        )
    )


def _had_data(view: View, member_id: int) -> bool:
    """Return whether a learner has acknowledged any entry to the current leader."""
    progress = view.observed.progress(member_id)
    return progress is not None and progress.match > 0


def ensure_pods(view: View) -> Outcome:
    """Create every missing pod on its existing PVC. This needs no quorum.

    New members wait until all members with data have a node; see `scheduling.py`.
    """
    if "member" in view.template_errors and view.observed.inventory.templates.spec is None:
        return NOTHING  # there is no earlier template to fall back to
    if view.observed.inventory.root_secret.stored is None:
        return NOTHING  # the pods could not mount it; `ensure_secrets` reports the cause
    missing = []
    others_waiting = bool(members_awaiting_node(view))
    blockers: list[Blocked] = []
    predecessors = {pod.member_id for pod in view.observed.inventory.predecessor_pods}
    for member_id in view.member_ids:
        pvc = view.observed.pvc(member_id)
        usable = pvc is not None and not (pvc.deleting or pvc.quarantined or pvc.copied)
        deferred = others_waiting and is_new(view, member_id)
        if usable and not deferred and view.observed.pod(member_id) is None:
            if member_id in predecessors:
                message = f"pod {view.desired.member(member_id)} of the deleted FaunaCluster"
                blockers.append(Blocked(Reason.ADOPTING, f"waiting for {message} to terminate"))
            elif would_take_node(view, member_id):
                message = f"member {member_id} waits, because a voter needs its node"
                blockers.append(Blocked(Reason.UNSCHEDULABLE, message))
            elif member_id in view.observed.inventory.certificates:
                missing.append(member_id)
    if missing and view.observed.configuration is not None:  # A pod would only get it a volume.
        unwanted = [each for each in surplus_learners(view) if is_new(view, each)]
        missing = [each for each in missing if each not in unwanted]
    if not missing:
        return Outcome(blocked=tuple(blockers))
    placement = view.placement
    chooses_zone = placement.wants_spread and any(map(placement.can_change_zone, missing))
    avoided = zones.avoided_zones(view) if chooses_zone else {}
    actions = tuple(Create(new_pod(view, each, avoided.get(each))) for each in missing)
    return Outcome(actions, tuple(blockers), uses_node_list=chooses_zone)


def delete_broken_pods(view: View) -> Outcome:
    """Delete pods that have terminated, and failing pods whose template is outdated.

    A terminating pod is force-deleted only if its node is deleted or out of service. A current
    member's pod is never deleted while its PVC is terminating, because that would destroy the data.
    A failing pod whose member still votes is left to the rollout, which protects the quorum.
    """
    actions = []
    for pod in view.observed.inventory.pods:
        if view.holds_deleted_pvc(pod) and _may_be_member(view, pod.member_id):
            continue
        if pod.deleting:
            if view.observed.node_is_gone(pod):
                actions.append(_delete_pod(pod, "its node is gone", grace_s=0))
        elif pod.phase in ("Failed", "Succeeded"):
            actions.append(_delete_pod(pod, pod.phase))
        elif view.holds_deleted_pvc(pod) or _is_current(view, pod):
            continue
        elif (why := _failure(view, pod)) and _would_be_updated(view, pod):
            actions.append(_delete_pod(pod, f"{why}, and its template changed"))
    return Outcome(tuple(actions))


def _is_current(view: View, pod: Pod) -> bool:
    template = view.fallback(pod.member_id) or view.template_for(pod.member_id)
    return pod.template_hash == view.hash_of(template)


def _would_be_updated(view: View, pod: Pod) -> bool:
    """Return False for a scheduled pod that would only be created with its old template again."""
    return not pod.node or pod.member_id not in view.unfit_members


def _failure(view: View, pod: Pod) -> str:
    if _cannot_start(pod) and not _may_vote(view, pod):
        return "cannot start"
    return "did not become Ready" if _is_stuck(view, pod) else ""


def _may_be_member(view: View, member_id: int) -> bool:
    configuration = view.observed.configuration
    return configuration is None or any(peer.id == member_id for peer in configuration.members)


def _cannot_start(pod: Pod) -> bool:
    reason = pod.problem.reason if pod.problem else None
    cannot_mount = pod.phase == "Pending" and reason == PodReason.FAILED_MOUNT
    is_held_up = cannot_mount or reason == PodReason.SIDECAR_NOT_READY
    return not pod.ready and bool(pod.waiting in CANNOT_START or pod.unschedulable or is_held_up)


def _may_vote(view: View, pod: Pod) -> bool:
    """Return whether the quorum may depend on a pod. A member runs even if its sidecar fails."""
    configuration = view.observed.configuration
    if configuration is None:
        return pod.member_id in view.observed.responses
    voters = (*configuration.voters, *configuration.voters_outgoing)
    return view.healthy(pod.member_id) and any(peer.id == pod.member_id for peer in voters)


def _is_stuck(view: View, pod: Pod) -> bool:
    """Return whether a pod is overdue for readiness and is not a healthy cluster member."""
    since_leader_s = view.observed.since_leader_s
    if (
        view.observed.leader is None
        and since_leader_s is not None
        and since_leader_s < LEADER_GRACE_S
    ):
        return False  # member health is briefly unknown, which is not the same as unhealthy
    return not pod.ready and view.overdue(pod) and not view.healthy(pod.member_id)


def route_clients(view: View) -> Outcome:
    """Take a member that the leader cannot reach out of the client Services, and put it back.

    Such a member stays Ready, because it cannot distinguish its isolation from a lost quorum. A
    restarted member begins outside the Services, and enters them once it has reached the leader.
    """
    actions = []
    for pod in view.observed.inventory.pods:
        is_cut_off = _is_cut_off(view, pod)
        value = "false" if is_cut_off else "true"
        if pod.serving != value and not pod.deleting:
            why = "the leader cannot reach it" if is_cut_off else "back in the client Services"
            actions.append(_annotate(pod, labels={SERVING: value}, why=why))
    return Outcome(tuple(actions))


def _is_cut_off(view: View, pod: Pod) -> bool:
    leader = view.observed.leader
    was_cut_off = pod.serving == "false"
    if leader is None:
        return was_cut_off and view.observed.leaderless_s < LEADERLESS_S_MAX
    if pod.member_id in leader.missing_member_ids:
        response = view.observed.responses.get(pod.member_id)
        return was_cut_off or pod.ready or (response is not None and response.state == "member")
    # A new leader reports every member as in contact at first. The contact can also be that of the
    # member's previous process, until the new one is Ready.
    progress = view.observed.progress(pod.member_id)
    return was_cut_off and progress is not None and not (progress.match and pod.ready)


def ensure_labels(view: View) -> Outcome:
    """Label each pod with its Raft role."""
    leader = view.observed.leader
    configuration = view.configuration
    voters = {peer.id for peer in configuration.voters}
    current = _current_members(view)
    actions: list[Action] = []
    # The former leader is relabelled last, so that the leader Service always has an endpoint.
    for pod in sorted(view.observed.inventory.pods, key=lambda pod: pod.role == "leader"):
        role = "voter" if pod.member_id in voters else "learner"
        if leader is not None and pod.member_id == leader.member_id:
            role = "leader"
        is_retiring = not pod.ready and pod.member_id not in current
        if pod.role != role and not (pod.deleting or is_retiring):
            actions.append(_annotate(pod, labels={ROLE: role}, why=role))
    leading = view.observed.pod(leader.member_id) if leader is not None else None
    is_routed = leading is not None and leading.role == "leader"
    return Outcome(tuple(actions), can_wait=is_routed and view.pauses_writes)


def mark_volumes(view: View) -> Outcome:
    """Record each data directory's nonce on its PVC.

    The PVC of a diverged member is marked too, because its pod is gone when it is quarantined.
    After a restore, the marks can wait for the last voter, because no write precedes that.
    """
    configuration = view.configuration
    actions = []
    nonces = {peer.id: peer.nonce for peer in configuration.voters}
    # While voters are missing or surplus, the annotation also applies to the other learners.
    staying = set(nonces) if len(nonces) == view.desired.spec.voters else set()
    for peer in configuration.learners:
        progress = view.observed.progress(peer.id)
        if progress is not None and progress.match:
            nonces[peer.id] = progress.nonce
    for pvc in view.observed.inventory.pvcs:
        nonce = nonces.get(pvc.member_id)
        is_placed = pvc.member_id in staying and view.healthy(pvc.member_id)
        if nonce and not pvc.nonce and not pvc.deleting:
            actions.append(_annotate(pvc, annotations={NONCE: nonce}, why="nonce"))
        elif _has_diverged(view, pvc.member_id) and not pvc.diverged and not pvc.deleting:
            actions.append(_annotate(pvc, annotations={DIVERGED: "true"}, why="diverged"))
        elif is_placed and (pvc.any_zone or pvc.no_node_added):
            cleared = dict.fromkeys((ANY_ZONE, NO_NODE_ADDED))
            actions.append(_annotate(pvc, annotations=cleared, why="placed"))
    is_growing = len(configuration.voters) < view.desired.spec.voters
    return Outcome(tuple(actions), can_wait=is_growing and view.pauses_writes)


def _has_diverged(view: View, member_id: int) -> bool:
    pod = view.observed.pod(member_id)
    return pod is not None and pod.exit_reason == "diverged"


def retire_members(view: View) -> Outcome:
    """Clean up after removed members: delete the pod, quarantine the PVC, and later delete it.

    A PVC that holds nothing unique is deleted at once.

    Removal is judged by the committed configuration of this reconcile, and nothing happens while a
    change is pending. A terminating pod is reported as a blocker only if its node is Ready. On a
    dead node it may never terminate, and the cluster does not depend on it.
    """
    configuration = view.configuration
    inventory = view.observed.inventory
    if configuration.pending:
        return NOTHING
    current = _current_members(view)
    why = f"not in configuration {configuration.id}"
    removed = [p for p in inventory.pods if p.member_id not in current and not p.deleting]
    if removed:
        return Outcome(tuple(_delete_pod(pod, why) for pod in removed))
    with_pod = {pod.member_id for pod in inventory.pods}
    actions: list[Action] = []
    for pvc in inventory.pvcs:
        if pvc.member_id in current or pvc.member_id in with_pod or pvc.deleting:
            continue
        if why_empty := _why_expendable(view, pvc):
            actions.append(_delete_pvc(pvc, why_empty))
        elif not pvc.quarantined:
            actions.append(_quarantine(view, pvc))
        elif pvc.delete_after and view.now >= pvc.delete_after:
            actions.append(_delete_pvc(pvc, "its quarantine has expired"))
    actions += _release_deleted_pvcs(view, current)
    terminating = [
        p.name
        for p in inventory.pods
        if p.member_id not in current and view.observed.node_is_ready(p)
    ]
    if terminating and not actions:
        return Outcome.note(
            Reason.RETIRING,
            f"waiting for the pods of removed members to terminate: {', '.join(terminating)}",
        )
    return Outcome(tuple(actions))


def _why_expendable(view: View, pvc: Pvc) -> str:
    """Return why the PVC of a removed member needs no quarantine, or "" if it needs one."""
    if not pvc.is_own(view.desired.uid):
        return ""
    if pvc.was_never_bound and not pvc.restore:  # Its Job could write to a new PVC of that name.
        return "it never had a volume"
    is_surplus = pvc.member_id in surplus_replicas(view.observed)
    if not is_surplus or pvc.quarantined or pvc.diverged:
        return ""
    is_healthy = all(view.healthy(peer.id) for peer in view.configuration.voters)
    return "scaling has removed its read replica" if is_healthy and not lost_voters(view) else ""


def delete_unused_certificates(view: View) -> Outcome:
    """Delete the Secret of each removed member whose pod is gone and whose PVC is quarantined.

    After a restore, that waits until the cluster accepts writes.
    """
    leader = view.observed.leader
    if view.configuration.pending or not (leader and leader.open):
        return NOTHING
    inventory = view.observed.inventory
    why = f"not in configuration {view.configuration.id}"
    may_start = _current_members(view) | {pod.member_id for pod in inventory.pods}
    may_start |= {pvc.member_id for pvc in inventory.pvcs if not pvc.quarantined}
    actions: list[Action] = []
    for member_id in sorted(inventory.certificates.keys() - may_start):
        actions += _delete_object(view, "Secret", member_secret(view.desired.name, member_id), why)
    return Outcome(tuple(actions))


def _current_members(view: View) -> set[int]:
    return {*view.member_ids, *(peer.id for peer in view.configuration.members)}


def _release_deleted_pvcs(view: View, current: set[int]) -> list[Action]:
    """Delete the Jobs of removed members' terminating PVCs, which even a finished pod keeps."""
    pvcs = view.observed.inventory.pvcs
    deleted = {pvc.uid for pvc in pvcs if pvc.deleting and pvc.member_id not in current}
    return [
        Delete("Job", job.name, job.uid, job.resource_version, "its PVC is being deleted")
        for job in view.observed.jobs
        if job.pvc_uid in deleted
    ]


def _quarantine(view: View, pvc: Pvc) -> Annotate:
    """Quarantine a PVC. A foreign or diverged one never expires, as it may hold other writes."""
    annotations: dict[str, str | None] = {DELETE_AFTER: None}
    message = f"{pvc.name} is kept but not used, because the cluster already runs on other volumes"
    if pvc.diverged:
        message = f"{pvc.name} is kept until you delete it, because its member has diverged"
    elif pvc.cluster_uid == view.desired.uid:
        quarantine_s = seconds(view.desired.spec.storage.quarantine_period)
        delete_after = int(view.now + quarantine_s)
        annotations = {DELETE_AFTER: str(delete_after)}
        message = f"{pvc.name} is quarantined and will be deleted after {iso(delete_after)}"
    labels = {QUARANTINED: "true"}
    action = _annotate(pvc, annotations=annotations, labels=labels, why="quarantined")
    return msgspec.structs.replace(action, notice=Event(EventReason.VOLUME_QUARANTINED, message))


def _annotate(
    target: Pod | Pvc,
    *,
    why: str,
    annotations: Mapping[str, str | None] | None = None,
    labels: Mapping[str, str | None] | None = None,
) -> Annotate:
    return Annotate(
        "Pod" if isinstance(target, Pod) else "PersistentVolumeClaim",
        target.name,
        target.uid,
        target.resource_version,
        annotations={**(annotations or {})},
        labels={**(labels or {})},
        why=why,
    )


def _delete_pod(pod: Pod, why: str, grace_s: int | None = None) -> Delete:
    return Delete("Pod", pod.name, pod.uid, pod.resource_version, why, grace_s)


def _delete_pvc(pvc: Pvc, why: str) -> Delete:
    return Delete("PersistentVolumeClaim", pvc.name, pvc.uid, pvc.resource_version, why)
