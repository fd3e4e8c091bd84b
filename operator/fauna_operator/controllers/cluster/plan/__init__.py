"""What is the next step? `plan(desired, observed, now)`, pure, the same answer for the same facts.

Rules are asked in order; each first asks whether its thing is already so; the first that changes
something ends the pass, and the next pass looks again. A rule may instead say what hinders it:
that becomes a condition, and if nothing after it may run, the pass ends too.

House rules: no rule remembers anything; permission to take something away comes from the
committed configuration as the leader just showed it, never from a label or a status that we
wrote; what is unknown is never treated as absent.
"""

from collections.abc import Callable

import msgspec

from fauna_operator.controllers.cluster.plan import (
    identity,
    membership,
    recovery,
    resources,
    rollout,
)
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import Action, Blocked, Desired, Observed, Plan


class Rule(msgspec.Struct, frozen=True):
    """One planning rule, and how its work is reported."""

    name: str  # appears in logs and as a metric label
    evaluate: Callable[[View], Outcome]
    operation_type: str = ""  # `status.operation.type`; "" if its actions start no operation
    progress_reason: str = ""  # reason of the Progressing condition; "" for routine maintenance
    polls: bool = True  # while it blocks the plan, reconcile again soon instead of idling

    def to_plan(self, actions: tuple[Action, ...], blocked: tuple[Blocked, ...]) -> Plan:
        """Return a plan attributed to this rule."""
        return Plan(
            actions,
            self.name,
            blocked,
            operation_type=self.operation_type,
            progress_reason=self.progress_reason,
            waiting=self.polls and any(blocker.final for blocker in blocked),
        )


def stop_when_deleted(view: View) -> Outcome:
    """A resource that is being deleted is left to the garbage collector; volumes stay."""
    if view.desired.deleting:
        return Outcome.stop("Deleting", "the resource is being deleted; its volumes are kept")
    return NOTHING


def stop_when_paused(view: View) -> Outcome:
    """Nothing is touched while a person works by hand."""
    if view.desired.spec.paused:
        return Outcome.stop("Paused", "spec.paused is true: nothing is changed")
    return NOTHING


RULES = (
    Rule("stop_when_deleted", stop_when_deleted, polls=False),
    Rule("stop_when_paused", stop_when_paused, polls=False),
    Rule("settle_identity", identity.settle_identity, polls=False),
    Rule("recover", recovery.recover, progress_reason="Restoring"),
    Rule("keep_objects", resources.keep_objects),
    Rule("keep_claims", resources.keep_claims),
    Rule("fill_seed", recovery.fill_seed, progress_reason="Restoring"),
    # Runs before pods are created, so that a template the API server rejected is not used again.
    Rule("judge_template", rollout.judge_template),
    Rule("keep_pods", resources.keep_pods),
    Rule("clear_broken_pods", resources.clear_broken_pods),
    # Runs without a leader, because a full disk may be the reason that there is none.
    Rule("grow_claims", resources.grow_claims),
    Rule("bootstrap", membership.bootstrap, "Bootstrap"),
    Rule("know_configuration", membership.know_configuration),
    Rule("settle_beginning", recovery.settle_beginning, progress_reason="Restoring"),
    Rule("keep_marks", resources.keep_marks),
    Rule("retire_members", resources.retire_members, "RemoveMember"),
    Rule("finish_change", membership.finish_change),
    Rule("open_to_clients", membership.open_to_clients, "Bootstrap"),
    Rule("drop_lost_learner", membership.drop_lost_learner, "ReplaceMember", "Replacing"),
    Rule("replace_lost", membership.replace_lost, "ReplaceMember", "Replacing"),
    Rule("drop_spare_learner", membership.drop_spare_learner, "RemoveMember", "Scaling"),
    Rule("reach_voters", membership.reach_voters, "AddMember", "Scaling"),
    Rule("reach_replicas", membership.reach_replicas, "AddMember", "Scaling"),
    Rule("spare_last_holders", rollout.spare_last_holders),
    Rule("roll_out", rollout.roll_out, "Rollout", "Updating"),
)


def plan(desired: Desired, observed: Observed, now: float) -> Plan:
    """Decide the next step; `now` is seconds since 1970."""
    view = View(desired, observed, now)
    hindered: list[Blocked] = []
    for rule in RULES:
        outcome = rule.evaluate(view)
        hindered.extend(outcome.blocked)
        if outcome.actions or any(blocked.final for blocked in outcome.blocked):
            return rule.to_plan(outcome.actions, tuple(hindered))
    return Plan((), "", tuple(hindered))


__all__ = ["RULES", "Rule", "plan"]
