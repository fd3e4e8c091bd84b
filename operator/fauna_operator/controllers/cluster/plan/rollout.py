"""Rules for rolling updates and for rolling back a failed pod template.

Pods are updated one at a time: broken pods and members that are behind first, then learners, then
followers, and the leader last. The next pod is deleted only after the previous one has caught up
and has been Ready for `minReadyDuration`. `images.py` decides whether the images of a template are
proven, and `staging.py` when planned restarts may begin.
A working pod is deleted only if a node fits its successor, and after that has passed a dry run.
Otherwise its member is one of `View.moves`, which `replacement.py` replaces.

If a member does not become Ready in time, the rollout stops. The time that it spends catching up
does not count. The template is recorded as failed and that member returns to the last good
template. The other members stay as they are until the spec changes. A restart request is part of
the template, so a rolling restart is also a retry.

The ConfigMap `{cluster}-template` holds the hashes and the specs of the failed template and of the
last good one. A later operator release renders those specs to tell the owner's changes from its
own. Without the ConfigMap, no rollback is possible and every change counts as the owner's.
"""

import msgspec

from fauna_operator.controllers.cluster.plan.images import stop_checks
from fauna_operator.controllers.cluster.plan.member_loss import loss_reason
from fauna_operator.controllers.cluster.plan.pods import new_pod
from fauna_operator.controllers.cluster.plan.scheduling import (
    evict_unschedulable_new_members,
    is_new,
    unschedulable_reason,
)
from fauna_operator.controllers.cluster.plan.staging import window_state
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import Pod, RecordTemplate, TemplateHistory
from fauna_operator.model.actions import Delete, TransferLeadership
from fauna_operator.model.api.units import seconds
from fauna_operator.model.desired import quorum
from fauna_operator.model.enums import Reason
from fauna_operator.model.objects import Manifest
from fauna_operator.model.problems import QUOTA_EXCEEDED
from fauna_operator.render import template_config_map


def report_invalid_templates(view: View) -> Outcome:
    """Report an invalid pod template, or a forbidden image or store. A new cluster waits."""
    bootstrapped = view.identity.bootstrapped
    forbidden = view.policy.restrictions.spec_error(view.desired.spec, bootstrapped=bootstrapped)
    error = forbidden or next(iter(view.template_errors.values()), "")
    reason = Reason.NOT_ALLOWED if forbidden else Reason.INVALID_POD_TEMPLATE
    if not error:
        return NOTHING
    if not bootstrapped:
        return Outcome.stop(reason, error)
    return Outcome.note(reason, f"{error} (running pods are not changed)")


def report_invalid_window(view: View) -> Outcome:
    """Report a maintenance window that can never open."""
    error = view.staging.window_error
    return Outcome.note(Reason.INVALID_MAINTENANCE_WINDOW, error) if error else NOTHING


def check_images(view: View) -> Outcome:
    """Run the checks that `images.py` asks for, and delete the pods of any others."""
    images = view.images
    pods = [images.pod_of(check) for check in images.checks]
    obsolete = [pod for pod in view.observed.inventory.image_checks if pod not in pods]
    missing = [check for check, pod in zip(images.checks, pods, strict=True) if pod is None]
    obstacle = images.obstacle
    # An upgrade that the owner has not asked for leaves the cluster Ready; see `pendingUpdate`.
    is_reported = obstacle is not None and obstacle.reason != view.staging.reason
    blocked = (obstacle,) if obstacle and is_reported else ()
    return Outcome(tuple(stop_checks(obsolete) if obsolete else missing), blocked)


def check_images_for_job(view: View) -> Outcome:
    """Run the checks while a Job cannot start, because a new image may be its correction."""
    is_blocked = any(job.blocked_hash for job in view.observed.jobs)
    return Outcome(check_images(view).actions) if is_blocked else NOTHING


def detect_failed_rollout(view: View) -> Outcome:
    """Record the desired template as failed if it was rejected or a member did not become Ready."""
    history = view.observed.inventory.templates
    if view.spec_unusable:  # reported by an earlier rule
        return NOTHING
    if view.template_failed:
        remaining = [p.name for p in view.observed.member_pods if p.template_hash == history.failed]
        error = (
            _template_error(view) or f"a member did not become Ready with template {history.failed}"
        )
        return Outcome.note(
            Reason.ROLLOUT_STUCK,
            f"{error}; rolled back to template {history.good} (pods still on the new "
            f"template: {', '.join(remaining) or 'none'}). Correct the spec, or retry with "
            f"`kubectl fauna cluster restart {view.desired.name}`",
        )
    if history.good in ("", view.desired_hash) or view.staging.keeps_template:
        return NOTHING
    why = _template_error(view)
    if not why:
        return NOTHING
    if history.spec is not None and view.images.is_too_old(history.spec.image):
        return Outcome.note(
            Reason.ROLLOUT_STUCK,
            f"{why}; cannot roll back, because the feature level was raised and only the "
            "new version can read the data. Correct the spec",
        )
    spec = None if view.is_upgrade else view.desired.owner_spec
    failed = msgspec.structs.replace(history, failed=view.desired_hash, failed_spec=spec)
    return Outcome((RecordTemplate(template_config_map(view.desired, failed), why, failed=True),))


def _template_error(view: View) -> str:
    """Return the evidence that the desired template is faulty, or "" if there is none."""
    # An additional member may exceed a quota with any template, and the rollout may make room.
    restarted = [view.desired.member(each) for each in view.member_ids if not is_new(view, each)]
    for refusal in view.observed.refusals.values():
        is_rejected = (refusal.reason, refusal.template) == (
            Reason.CREATE_REFUSED,
            view.desired_hash,
        )
        if is_rejected and (QUOTA_EXCEEDED not in refusal.message or refusal.created in restarted):
            return (
                f"the API server rejected a pod with template {refusal.template}: {refusal.message}"
            )
    pods = view.observed.inventory.pods
    blamed = next((pod.name for pod in pods if _blames_template(view, pod)), "")
    return f"{blamed} did not become Ready with template {view.desired_hash}" if blamed else ""


def _blames_template(view: View, pod: Pod) -> bool:
    """Return whether a pod is overdue for readiness for a reason other than its node or volume."""
    if pod.template_hash != view.desired_hash or pod.ready or pod.deleting:
        return False
    response = view.observed.responses.get(pod.member_id)
    joining = response is not None and response.state == "waiting"  # running, but not yet joined
    configuration = view.observed.configuration
    peer = (
        next((p for p in configuration.members if p.id == pod.member_id), None)
        if configuration
        else None
    )
    # the member was removed or has lost its data
    if configuration is not None and (peer is None or loss_reason(view, peer)):
        return False
    if unschedulable_reason(view, pod.member_id):  # a new member that has never run
        return False
    good = view.observed.inventory.templates.spec
    # An autoscaler removes an empty node, and adds none for a request that cannot fit.
    has_new_request = good is not None and good.resources != view.desired.spec.resources
    may_not_fit = has_new_request and not pod.node and view.placement.has_empty_zone(pod.member_id)
    return view.overdue(pod) and (may_not_fit or not view.lacks_working_node(pod)) and not joining


def protect_deleted_pvcs(view: View) -> Outcome:
    """Stop the rollout if restarting a pod would release its terminating PVC and destroy data."""
    at_risk = [pod.name for pod in view.outdated_pods if view.holds_deleted_pvc(pod)]
    if not at_risk:
        return NOTHING
    return Outcome.stop(
        Reason.ROLLOUT_STUCK,
        f"the PVCs of {', '.join(at_risk)} are being deleted, so restarting these pods "
        "would destroy their data; the rollout continues once these members are "
        "replaced (see spec.selfHealing)",
    )


def roll_out(view: View) -> Outcome:
    """Delete the next outdated pod. `ensure_pods` recreates it from the current template."""
    is_deferred = view.outdated_pods and all(_is_deferred(view, p) for p in view.outdated_pods)
    if view.spec_unusable or is_deferred:  # In the first case, an updated pod could not start.
        return NOTHING
    target_hash = view.target_hash
    outdated = [pod for pod in view.outdated_pods if pod.member_id not in view.unfit_members]
    if not outdated:
        return NOTHING if view.unfit_members else _record_good_template(view)
    broken = [pod for pod in outdated if not pod.ready and not view.in_contact(pod.member_id)]
    for victim in sorted(broken, key=lambda pod: pod.member_id):
        if not victim.deleting:  # it contributes nothing to the quorum, so do not wait
            return Outcome(
                (*evict_unschedulable_new_members(view, victim), _delete(victim, target_hash))
            )
    if any(view.was_rejected(peer.id) for peer in view.configuration.members):
        return NOTHING  # until its successor shows that the template can run at all
    leader = view.observed.leader
    assert leader is not None, "require_leader runs first"
    voters = {peer.id for peer in view.configuration.voters}
    victim = min(
        outdated,
        key=lambda pod: (
            not view.observed.node_is_ready(pod),  # its pod cannot terminate
            not view.is_behind(pod),  # it may never catch up without the update
            not _has_faulty_sidecar(view, pod),
            pod.member_id == leader.member_id,
            pod.member_id in voters,
            pod.member_id,
        ),
    )
    return NOTHING if _is_deferred(view, victim) else _restart(view, victim, target_hash)


def _is_deferred(view: View, pod: Pod) -> bool:
    """Return whether a restart waits for a window or a turn. An unready member needs it now."""
    return bool(view.staging.reason) and pod.ready and not _may_be_reverted(view, pod)


def _restart(view: View, victim: Pod, target_hash: str) -> Outcome:
    """Delete a pod once the other members are stable and it is not the leader."""
    leader = view.observed.leader
    voters = view.configuration.voters
    assert leader is not None, "require_leader runs first"
    waiting = _members_to_wait_for(view, victim, target_hash)
    if victim.deleting or waiting:
        first = waiting[0] if waiting else victim.member_id
        return Outcome.stop(Reason.WAITING_FOR_MEMBER, f"member {first} is not stable yet")
    if readers := _outdated_log_readers(view, victim):
        why = f"{', '.join(readers)} must get the new image before the last member does"
        return Outcome.stop(Reason.WAITING_FOR_MEMBER, why)
    if victim.member_id == leader.member_id and len(voters) > 1:
        return Outcome(
            (
                TransferLeadership(
                    leader.member_id,
                    _next_leader(view, victim.member_id),
                    "the leader is next in the rollout",
                ),
            )
        )
    restart = _delete(victim, target_hash, new_pod(view, victim.member_id))
    changes_node = not view.placement.suits_own_node(victim.member_id)
    actions = (*evict_unschedulable_new_members(view, victim), restart)
    return Outcome(actions, uses_node_list=changes_node)


def _has_faulty_sidecar(view: View, pod: Pod) -> bool:
    """Return whether a pod is failing although its member is healthy."""
    is_failing = not pod.ready and not pod.deleting and pod.problem is not None
    return is_failing and view.healthy(pod.member_id)


def _outdated_log_readers(view: View, victim: Pod) -> list[str]:
    """Return the pods of the archiver and the replayer that still share a last member's image.

    The restart of that member raises the feature level, and they could not read the log after it.
    """
    history = view.observed.inventory.templates
    image = view.effective_desired.spec.image.reference
    has_old_image = history.spec is not None and history.spec.image.reference != image
    if not has_old_image or victim.template_hash != history.good or len(view.outdated_pods) > 1:
        return []
    readers = view.observed.inventory.log_reader_images
    return sorted(name for name, each in readers.items() if each == victim.image)


def _may_be_reverted(view: View, pod: Pod) -> bool:
    """Return whether a pod has a change that its owner has withdrawn, and only an upgrade waits."""
    return (
        view.staging.reason == Reason.UPGRADE_NOT_REQUESTED
        and pod.template_hash != view.observed.inventory.templates.good
        and window_state(view.desired.spec.maintenance_window, view.now).is_open
    )


def _record_good_template(view: View) -> Outcome:
    """Record the desired template as good once all members are stable on it.

    The first is recorded as soon as they work, so that an early change can be rolled back too.
    """
    history = view.observed.inventory.templates
    level = view.images.record.feature_level
    good = TemplateHistory(
        view.desired_hash, view.desired.spec, "", level, view.policy.member_image
    )
    recorded = msgspec.structs.replace(history, spec=good.spec) == good
    if view.template_failed or view.staging.keeps_template or recorded:
        return NOTHING
    members = [p.id for p in view.configuration.members if not unschedulable_reason(view, p.id)]
    if not all((is_stable if history.good else _is_working)(view, each) for each in members):
        return NOTHING
    return Outcome(
        (RecordTemplate(template_config_map(view.desired, good), "all members are Ready with it"),)
    )


def _members_to_wait_for(view: View, victim: Pod, target_hash: str) -> list[int]:
    """Return the members that must be stable before `victim` is restarted."""
    others = [p for p in view.configuration.members if p.id != victim.member_id]
    voters = {peer.id for peer in view.configuration.voters}
    stable_count = sum(is_stable(view, voter) for voter in voters - {victim.member_id})
    waiting = []
    for peer in others:
        pod = view.observed.pod(peer.id)
        if pod is not None and pod.template_hash != target_hash:
            # These may not become Ready before their own update. The first still votes.
            is_dispensable = view.is_behind(pod) and stable_count >= quorum(len(voters))
            if _has_faulty_sidecar(view, pod) or is_dispensable:
                continue
        updated = pod is not None and pod.template_hash == target_hash and not view.overdue(pod)
        updated = updated and not unschedulable_reason(view, peer.id)
        if ((peer.id in voters or updated) and not is_stable(view, peer.id)) or (
            updated and cannot_renew_lease(view, peer.id)
        ):
            waiting.append(peer.id)
    return waiting


def cannot_renew_lease(view: View, member_id: int) -> bool:
    """Return whether a member lacks the access to the fencing record that the leader has."""
    leader, response = view.observed.leader, view.observed.responses.get(member_id)
    if leader is None or leader.obeyed_fencing is None or response is None:
        return False
    is_usable, is_usable_by_leader = (
        bool(r.fencing and r.fencing.is_usable) for r in (response, leader)
    )
    return is_usable_by_leader and not is_usable


def is_stable(view: View, member_id: int) -> bool:
    """Return whether a member is healthy, and has been Ready for `minReadyDuration`."""
    pod = view.observed.pod(member_id)
    if pod is None or not _is_working(view, member_id):
        return False
    min_ready_s = seconds(view.desired.spec.update_strategy.min_ready_duration)
    return view.observed.ready_s.get(pod.uid, 0.0) >= min_ready_s


def _is_working(view: View, member_id: int) -> bool:
    pod = view.observed.pod(member_id)
    return pod is not None and pod.ready and not pod.deleting and view.healthy(member_id)


def _next_leader(view: View, leader: int) -> int:
    """Return the voter, other than `leader`, that has replicated the most entries.

    Every voter is stable at this point, so one in a preferred zone takes precedence.
    """

    def match(member_id: int) -> int:
        progress = view.observed.progress(member_id)
        return progress.match if progress is not None else 0

    others = [peer.id for peer in view.configuration.voters if peer.id != leader]
    return max(others, key=lambda each: (view.may_lead(each), match(each), -each))


def _delete(pod: Pod, target_hash: str, successor: Manifest | None = None) -> Delete:
    why = f"update from template {pod.template_hash or 'unknown'} to {target_hash}"
    return Delete("Pod", pod.name, pod.uid, pod.resource_version, why, successor=successor)
