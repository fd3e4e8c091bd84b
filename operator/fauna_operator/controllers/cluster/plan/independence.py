"""The work that may continue while Kubernetes refuses a write.

A rule is held if one of its actions was refused, or if it has actions but depends on a held rule.
A held rule ends planning unless `INDEPENDENCE` lists it. The rules for the identity, adoption,
hibernation, roles, restores and membership are not listed, because their order is a safety rule.

Invariant: no rule is skipped without being evaluated, so its final blockers always apply.
"""

import msgspec

from fauna_operator.model import Action, Apply, Blocked, RecordTemplate
from fauna_operator.model.actions import (
    ChangeMembership,
    DrainMember,
    TransferLeadership,
    action_key,
)
from fauna_operator.model.enums import Reason
from fauna_operator.model.limits import truncated
from fauna_operator.model.names import CLUSTER
from fauna_operator.model.problems import Refusal, Refusals

CAUSE_BYTES_MAX = 600  # leaves room in a condition for the work that is waiting
REJECTIONS = (Reason.CHANGE_REFUSED, Reason.CREATE_REFUSED)
# The field that turns off each kind of object that a cluster can run without.
OPTIONAL_OBJECTS = {
    "NetworkPolicy": "spec.networkPolicy.enabled",
    "PodDisruptionBudget": "spec.podDisruptionBudget.enabled",
}


class Independence(msgspec.Struct, frozen=True):
    """The declaration that all later rules but `dependents` may run while a rule is held."""

    work: str  # the rule's work, as the status names it
    dependents: tuple[str, ...] = ()
    is_ordered: bool = False  # each action of the rule depends on the one before it
    is_preparation: bool = False  # its refusal is reported only while a dependent rule is waiting


INDEPENDENCE = {
    # A member ID is stored everywhere before it is used.
    "copy_member_ids": Independence(
        "adding and replacing members",
        (
            "recover",
            "ensure_pvcs",
            "replace_lost_voter",
            "replace_members",
            "replace_on_drain",
            "scale_voters",
            "scale_read_replicas",
        ),
        is_preparation=True,  # An ID stays allocated after its scale-up is reverted.
    ),
    # A member that is stopped needs these Secrets to start again.
    "rotate_root_secret": Independence("the new root secret", ("recover", "roll_out")),
    "ensure_secrets": Independence("the members that need the Secret", ("rotate_ca", "roll_out")),
    # A restarted member stays out of the Services until it is labelled.
    "route_clients": Independence("the routing of clients", ("roll_out",)),
    "ensure_objects": Independence("the change to that object"),
    "refresh_certificates": Independence("the reload of certificates", ("rotate_ca",)),
    "rotate_ca": Independence("the CA rotation"),
    "ensure_pvcs": Independence("the new member"),
    "detect_failed_rollout": Independence("the rollback", ("roll_out",)),
    "ensure_pods": Independence("the start of the member"),
    "delete_broken_pods": Independence("the restart of the failed member"),
    # The rule reports a refusal itself, together with the way to go on without the check.
    "check_images": Independence("the check of new images", is_preparation=True),
    "reclaim_node": Independence("the return of the voter to its node"),
    "redirect_pending_pods": Independence("the start of the member in another zone"),
    "record_rejections": Independence("the return of the member to its previous template"),
    "resize_pvcs": Independence("the expansion of volumes"),
    "modify_pvcs": Independence("the new attributes of volumes"),
    # A rolling update moves the leader, and the leader Service could not follow.
    "ensure_labels": Independence("the role labels", ("roll_out",)),
    # Until its PVC is marked, only the pod shows that a member has diverged.
    "mark_volumes": Independence("the annotations of volumes", ("retire_members",)),
    # The pod of a removed member may occupy the node that a successor needs.
    "retire_members": Independence("the cleanup of removed members", ("free_node",)),
    "delete_unused_certificates": Independence("the cleanup of removed members"),
    "take_base_backup": Independence("the base backup"),
    "back_up_after_promotion": Independence("the base backup"),
    "roll_out": Independence("the rolling update", is_ordered=True),
}
UNDECLARED = Independence("every later step, which can include repairs", is_ordered=True)


def has_independent_actions(rule: str) -> bool:
    """Return whether the other actions of a rule may follow one that was refused."""
    return not INDEPENDENCE.get(rule, UNDECLARED).is_ordered


def _is_scale_down(rule: str, actions: tuple[Action, ...]) -> bool:
    """Return whether the actions only remove a voter, which uses no new member ID."""
    return rule == "scale_voters" and all(
        each.op == "remove"
        if isinstance(each, ChangeMembership)
        else isinstance(each, DrainMember | TransferLeadership)
        for each in actions
    )


def _applies_network_policy(action: Action) -> bool:
    return isinstance(action, Apply) and action.manifest["kind"] == "NetworkPolicy"


def _remedy(action: Action, cause: Refusal) -> str:
    """Return the sentence that explains how to do without a rejected object, or ""."""
    if not isinstance(action, Apply) or cause.reason not in REJECTIONS:
        return ""
    if (field := OPTIONAL_OBJECTS.get(action.manifest["kind"])) is None:
        return ""
    metadata = action.manifest["metadata"]
    edit = f"kubectl -n {metadata['namespace']} edit faunacluster {metadata['labels'][CLUSTER]}"
    return f". To run without the {action.manifest['kind']}, set {field} to false: {edit}"


class HeldWork:
    """The rules that are held in one plan, and the actions that would release them."""

    def __init__(self, refusals: Refusals, *, is_new_cluster: bool = False) -> None:
        self.retries: list[tuple[Action, ...]] = []
        self._refusals = refusals
        self._is_new_cluster = is_new_cluster
        self._causes: dict[str, Refusal] = {}  # by the name of a dependent rule
        self._waiting: dict[str, list[str]] = {}  # the work, by the message of its refusal

    def admit(
        self, rule: str, actions: tuple[Action, ...]
    ) -> tuple[tuple[Action, ...], list[Blocked]]:
        """Return the actions of a rule that may be performed, and the blockers of the others."""
        if actions and (cause := self._causes.get(rule)) and not _is_scale_down(rule, actions):
            return (), [self._hold(rule, actions, cause)]
        admitted: list[Action] = []
        blockers = []
        for steps in [(each,) for each in actions] if has_independent_actions(rule) else [actions]:
            refusals = (self._refusals.get(action_key(each)) for each in steps)
            if refusal := next(filter(None, refusals), None):
                self.retries.append(steps)
                blockers.append(self._hold(rule, steps, refusal))
            else:
                admitted += steps
        is_preparation = INDEPENDENCE.get(rule, UNDECLARED).is_preparation
        return tuple(admitted), [] if is_preparation else blockers

    def explain(self, blocker: Blocked) -> Blocked:
        """Add the work that is waiting to the blocker of a refusal. Others are unchanged."""
        if (waiting := self._waiting.get(blocker.message)) is None:
            return blocker
        cause = truncated(blocker.message, CAUSE_BYTES_MAX).rstrip(".")
        return msgspec.structs.replace(blocker, message=f"{cause}. Waiting: {'; '.join(waiting)}")

    def _hold(self, rule: str, actions: tuple[Action, ...], cause: Refusal) -> Blocked:
        declared = INDEPENDENCE.get(rule, UNDECLARED)
        if self._is_new_cluster and cause.reason == Reason.NAME_CONFLICT:
            declared = UNDECLARED  # the cluster can take another name only while it has no data
        if self._is_new_cluster and any(map(_applies_network_policy, actions)):
            declared = UNDECLARED  # no member starts with its ports unguarded
        self._causes |= dict.fromkeys(declared.dependents, cause)
        self._waiting.setdefault(cause.message, []).append(
            declared.work + _remedy(actions[0], cause)
        )
        # With any other reason, the status would report that the rolling update has finished.
        restarts = rule == "roll_out" and not isinstance(actions[-1], RecordTemplate)
        reason = Reason.ROLLOUT_STUCK if restarts else cause.reason
        return Blocked(reason, cause.message, final=declared is UNDECLARED)
