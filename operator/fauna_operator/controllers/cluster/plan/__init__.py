"""The cluster planner: a pure function from the desired and observed state to the next step.

`plan` evaluates `RULES` in order. A rule whose goal is already met returns nothing. The first rule
that returns actions ends planning, and the next reconcile starts again from a new observation. A
rule can also report what blocks it. The blocker becomes a condition, and a final blocker ends
planning. While a restore pauses the writes, its reports and labels give way to the actions of later
rules. `independence.py` decides which rules run after one whose action was refused.

Invariants:
- Rules keep no state, so the same input always produces the same plan.
- A member or volume is removed only on the evidence of the committed configuration that the leader
  has just reported, never of a label or status that the operator wrote.
- Unknown state is never treated as absent.
"""

from collections.abc import Callable, Sequence

import msgspec

from fauna_operator.controllers.cluster.plan import (
    adoption,
    certificates,
    hibernation,
    identity,
    leader_zone,
    membership,
    node_drain,
    replacement,
    resources,
    rollout,
    root_secret,
    scheduling,
    stores,
    zones,
)
from fauna_operator.controllers.cluster.plan.independence import HeldWork
from fauna_operator.controllers.cluster.plan.restore import base_backup, recovery, total_loss
from fauna_operator.controllers.cluster.plan.role import change, fencing_record, rebuild, standby
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import Action, Blocked, Desired, Observed, Plan
from fauna_operator.model.actions import IMAGE_RULE, LEADER_ZONE_RULE
from fauna_operator.model.enums import OperationType, Reason
from fauna_operator.policy import OperatorPolicy


class Rule(msgspec.Struct, frozen=True):
    """One planning rule, and how its work is reported."""

    name: str  # appears in logs and as a metric label
    evaluate: Callable[[View], Outcome]
    operation_type: OperationType | None = None  # None if its actions start no operation
    progress_reason: Reason | None = None  # of Reconciling; None for routine maintenance
    polls: bool = True  # while it blocks the plan, reconcile again soon instead of idling
    uses_node_list: bool = False  # its actions depend on nodes other than the cluster's own

    def to_plan(
        self,
        actions: tuple[Action, ...],
        blocked: tuple[Blocked, ...],
        *,
        uses_node_list: bool = False,
    ) -> Plan:
        """Return a plan attributed to this rule."""
        return Plan(
            actions,
            self.name,
            blocked,
            operation_type=self.operation_type,
            progress_reason=self.progress_reason,
            waiting=self.polls and any(blocker.final for blocker in blocked),
            uses_node_list=(self.uses_node_list or uses_node_list) and bool(actions),
        )


def stop_when_deleted(view: View) -> Outcome:
    """Leave a deleted FaunaCluster to the garbage collector. Its volumes are retained."""
    if view.desired.deleting:
        return Outcome.stop(
            Reason.DELETING, "the FaunaCluster is being deleted; its volumes are retained"
        )
    return NOTHING


def stop_when_paused(view: View) -> Outcome:
    """Make no changes while `spec.paused` is true."""
    if view.desired.spec.paused:
        return Outcome.stop(Reason.PAUSED, "spec.paused is true; the operator makes no changes")
    return NOTHING


RULES = (
    Rule("stop_when_deleted", stop_when_deleted, polls=False),
    Rule("stop_when_paused", stop_when_paused, polls=False),
    Rule("await_stores", stores.await_stores, polls=False),
    Rule("adopt_volumes", adoption.adopt_volumes, polls=False),
    Rule("ensure_identity", identity.ensure_identity, polls=False),
    Rule("copy_member_ids", identity.copy_member_ids),
    # Runs early, so that no other operation delays the revocation of a leaked secret.
    Rule("rotate_root_secret", root_secret.rotate_root_secret),
    Rule(
        "hibernate", hibernation.hibernate, OperationType.HIBERNATE, Reason.HIBERNATING, polls=False
    ),
    # Runs without a leader, and before any rule that can wait for a long time.
    Rule("route_clients", resources.route_clients),
    Rule("track_store_move", stores.track_store_move),
    # Runs before `recover`, which starts the restore of a reseed only once that is Committing. It
    # also precedes the membership rules, so that a damaged standby can still be promoted.
    Rule("advance_role_changes", change.advance_role_changes),
    Rule(IMAGE_RULE, rollout.check_images_for_job),  # `recover` waits for its Job
    Rule("recover", recovery.recover, progress_reason=Reason.RESTORING),
    Rule("ensure_secrets", resources.ensure_secrets),
    Rule("ensure_objects", resources.ensure_objects),
    # These two run without a leader, because an expired CA may be the reason that there is none.
    Rule("refresh_certificates", certificates.refresh_certificates),
    Rule("rotate_ca", certificates.rotate_ca),
    Rule("report_invalid_templates", rollout.report_invalid_templates, polls=False),
    Rule("await_first_secret", root_secret.await_first_secret, polls=False),
    Rule("recreate_unbound_pvcs", replacement.recreate_unbound_pvcs),
    Rule("ensure_pvcs", resources.ensure_pvcs),
    Rule(
        "restore_bootstrap_volume",
        recovery.restore_bootstrap_volume,
        progress_reason=Reason.RESTORING,
    ),
    # Runs before pods are created, so that a template the API server rejected is not used again.
    Rule("detect_failed_rollout", rollout.detect_failed_rollout),
    Rule("ensure_pods", resources.ensure_pods),
    Rule("delete_broken_pods", resources.delete_broken_pods),
    # Needs no leader, and follows the members' pods, which come first under a quota.
    Rule(IMAGE_RULE, rollout.check_images, progress_reason=Reason.UPDATING),
    # Precedes every promotion, after which the member on that node could no longer give way.
    Rule("reclaim_node", scheduling.reclaim_node, uses_node_list=True),
    Rule("redirect_pending_pods", zones.redirect_pending_pods, uses_node_list=True),
    Rule("record_rejections", scheduling.record_rejections, uses_node_list=True),
    # Runs without a leader, because a full disk may be the reason that there is none.
    Rule("resize_pvcs", resources.resize_pvcs),
    Rule("modify_pvcs", resources.modify_pvcs),
    Rule("bootstrap", membership.bootstrap, OperationType.BOOTSTRAP),
    Rule(
        "restore_after_total_loss",
        total_loss.restore_after_total_loss,
        progress_reason=Reason.RESTORING,
    ),
    Rule("reseed_after_gap", standby.reseed_after_gap, progress_reason=Reason.RESTORING),
    Rule("require_leader", membership.require_leader),
    # Runs before the bookkeeping of a restore, because writes wait for its result.
    Rule("take_base_backup", base_backup.take_base_backup, progress_reason=Reason.RESTORING),
    Rule("complete_restore", recovery.complete_restore, progress_reason=Reason.RESTORING),
    Rule("ensure_labels", resources.ensure_labels),
    Rule("mark_volumes", resources.mark_volumes),
    Rule("settle_role", rebuild.settle_role),
    Rule("report_stores", stores.report_stores),
    Rule("report_fencing", fencing_record.report_fencing),
    Rule("report_role", standby.report_role),
    Rule("retire_members", resources.retire_members, OperationType.REMOVE_MEMBER),
    Rule("delete_unused_certificates", resources.delete_unused_certificates),
    Rule("await_pending_change", membership.await_pending_change),
    Rule("await_base_backup", base_backup.await_base_backup, progress_reason=Reason.RESTORING),
    Rule("back_up_after_promotion", change.back_up_after_promotion),
    Rule("enable_writes", membership.enable_writes, OperationType.BOOTSTRAP),
    Rule(
        "remove_lost_learner",
        membership.remove_lost_learner,
        OperationType.REPLACE_MEMBER,
        Reason.REPLACING,
        uses_node_list=True,
    ),
    Rule(
        "remove_unwanted_learner",
        replacement.remove_unwanted_learner,
        OperationType.REPLACE_MEMBER,
        Reason.REPLACING,
    ),
    Rule("free_node", replacement.free_node, OperationType.REPLACE_MEMBER, Reason.REPLACING),
    Rule(
        "replace_lost_voter",
        membership.replace_lost_voter,
        OperationType.REPLACE_MEMBER,
        Reason.REPLACING,
        uses_node_list=True,
    ),
    Rule(
        "remove_surplus_learner",
        membership.remove_surplus_learner,
        OperationType.REMOVE_MEMBER,
        Reason.SCALING,
    ),
    Rule(
        "replace_members",
        replacement.replace_members,
        OperationType.REPLACE_MEMBER,
        Reason.REPLACING,
        uses_node_list=True,
    ),
    Rule(
        "replace_on_drain",
        node_drain.replace_on_drain,
        OperationType.REPLACE_MEMBER,
        Reason.REPLACING,
        uses_node_list=True,
    ),
    Rule("scale_voters", membership.scale_voters, OperationType.ADD_MEMBER, Reason.SCALING),
    Rule(
        "scale_read_replicas",
        membership.scale_read_replicas,
        OperationType.ADD_MEMBER,
        Reason.SCALING,
    ),
    Rule("report_invalid_window", rollout.report_invalid_window, polls=False),
    Rule("protect_deleted_pvcs", rollout.protect_deleted_pvcs),
    Rule("roll_out", rollout.roll_out, OperationType.ROLLOUT, Reason.UPDATING),
    Rule("enable_fencing", fencing_record.enable_fencing),
    Rule("mark_left_store", rebuild.mark_left_store),
    Rule(LEADER_ZONE_RULE, leader_zone.prefer_leader_zone),
)


def plan(
    desired: Desired,
    observed: Observed,
    now: float,
    policy: OperatorPolicy,
    rules: Sequence[Rule] = (),
) -> Plan:
    """Return the next step for a cluster, by `rules` or else `RULES`. `now` is in Unix seconds."""
    view = View(desired, observed, now, policy)
    blockers: list[Blocked] = []
    is_new = observed.status_identity is None or not observed.status_identity.bootstrapped
    step = Plan()
    postponed: Plan | None = None
    held = HeldWork(observed.refusals, is_new_cluster=is_new)
    for rule in rules or RULES:
        outcome = rule.evaluate(view)
        actions, refused = held.admit(rule.name, outcome.actions)
        blockers += (*refused, *outcome.blocked)
        is_final = any(blocker.final for blocker in blockers)
        if actions and outcome.can_wait and not is_final:
            postponed = postponed or rule.to_plan(actions, outcome.blocked)
        elif actions or is_final:
            step = rule.to_plan(actions, outcome.blocked, uses_node_list=outcome.uses_node_list)
            break
    if postponed is not None and not step.actions:
        step = postponed
    blocked = tuple(map(held.explain, blockers))
    retries = tuple(held.retries)
    return msgspec.structs.replace(
        step,
        blocked=blocked,
        staging=view.staging,
        images=view.images.record,
        moves=view.moves,
        retries=retries,
        drain_obstacle=node_drain.obstacle(view),
    )


__all__ = ["RULES", "Rule", "plan"]
