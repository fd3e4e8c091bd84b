"""The input and output types of planning rules.

`View` wraps the desired and observed state and provides the predicates that several rules share,
such as whether a member is healthy or permanently lost. `Outcome` is the result of a rule.

Note: `View.identity` merges the stored copies of the cluster identity. Only rules that run after
`ensure_identity` can rely on it having been persisted.
"""

from dataclasses import dataclass
from functools import cached_property

import msgspec

from fauna_operator.controllers.cluster.placement import Placement
from fauna_operator.controllers.cluster.plan.images import Images
from fauna_operator.controllers.cluster.plan.staging import Situation, decide, window_state
from fauna_operator.controllers.cluster.role import role_status
from fauna_operator.controllers.cluster.volumes import pending_replacements
from fauna_operator.model import (
    Action,
    Blocked,
    CallLeader,
    ClusterIdentity,
    Configuration,
    Desired,
    Observed,
    Peer,
    Pod,
    Spec,
)
from fauna_operator.model.actions import MOVE, Staging
from fauna_operator.model.api.cluster.status import RoleStatus, Upgrade, stored_consent
from fauna_operator.model.api.consent import Loss
from fauna_operator.model.api.units import seconds
from fauna_operator.model.consent import Subject
from fauna_operator.model.desired import quorum
from fauna_operator.model.enums import AnyReason, Reason
from fauna_operator.model.identity import merge
from fauna_operator.model.limits import LIST_ITEMS_MAX
from fauna_operator.model.observed import CONTACT_MS_MAX, CallResponse
from fauna_operator.policy import OperatorPolicy
from fauna_operator.render import template_hash
from fauna_operator.render.customize import KINDS, template_error

LAG_ENTRIES_MAX = 1_000  # a member that lacks more of the leader's log is not healthy


class Outcome(msgspec.Struct, frozen=True):
    """The result of one rule: actions to perform, blockers to report, or neither."""

    actions: tuple[Action, ...] = ()
    blocked: tuple[Blocked, ...] = ()
    uses_node_list: bool = False  # the actions depend on nodes other than the cluster's own
    can_wait: bool = False  # the actions protect nothing, so those of any later rule go first

    @classmethod
    def stop(cls, reason: AnyReason, message: str) -> Outcome:
        """Report a blocker and end planning."""
        return cls(blocked=(Blocked(reason, message, final=True),))

    @classmethod
    def note(cls, reason: AnyReason, message: str) -> Outcome:
        """Report a blocker and let later rules run."""
        return cls(blocked=(Blocked(reason, message),))

    def until_scheduled(self, *pods: Pod | None) -> Outcome:
        """If all of `pods` are unschedulable, declare that the blockers await the scheduler."""
        if not pods or not all(pod is not None and pod.unschedulable for pod in pods):
            return self
        blocked = (msgspec.structs.replace(each, awaits_scheduler=True) for each in self.blocked)
        return Outcome(self.actions, tuple(blocked))

    def using_node_list(self, *, condition: bool = True) -> Outcome:
        """If `condition` holds, declare that the actions require a fresh list of all nodes."""
        return msgspec.structs.replace(self, uses_node_list=True) if condition else self

    def repeating(self, call: CallLeader, response: CallResponse, pause_s: float) -> Outcome:
        """Add `call` once its last response is `pause_s` old. Until then, the later rules run."""
        return Outcome((*self.actions, call), self.blocked) if response.age_s >= pause_s else self


NOTHING = Outcome()


@dataclass(frozen=True)
class View:
    """The desired and observed state of one reconcile. `now` is in Unix seconds."""

    desired: Desired
    observed: Observed
    now: float
    policy: OperatorPolicy

    @cached_property
    def identity(self) -> ClusterIdentity:
        """Return the cluster identity. Available only to rules after `ensure_identity`."""
        observed = self.observed
        stored = (
            ("status", observed.status_identity),
            ("the ConfigMap", observed.config_map_identity),
        )
        identity = merge((where, identity) for where, identity in stored if identity is not None)
        assert isinstance(identity, ClusterIdentity), (
            "an earlier rule stops the plan if this is missing"
        )
        return identity

    @cached_property
    def role(self) -> RoleStatus:
        """Return whether the cluster is a primary or a standby, as far as that is known."""
        return role_status(self.desired, self.observed)

    def require_consent(self, subject: Subject, loss: Loss, terms: str, reason: Reason) -> Outcome:
        """Offer a code and stop, or return `NOTHING` if `spec.confirm` has that code."""
        consent = subject.renew(stored_consent(self.observed.status), loss, terms, self.now)
        if self.desired.spec.confirm == consent.code:
            return NOTHING
        message = f"{consent.message} To proceed, set spec.confirm to {consent.code}"
        return Outcome(blocked=(Blocked(reason, message, final=True, consent=consent),))

    def response_to(self, call: CallLeader) -> CallResponse | None:
        """Return the response to the latest repetition of a call, or None if there is none."""
        response = self.observed.call_response
        return response if response is not None and response.call_id == call.id else None

    @property
    def configuration(self) -> Configuration:
        """Return the committed configuration. Available only to rules after `require_leader`."""
        configuration = self.observed.configuration
        assert configuration is not None, "an earlier rule stops the plan if this is missing"
        return configuration

    @property
    def pauses_writes(self) -> bool:
        """Return whether a committed restore is known not to have enabled writes yet."""
        leader = self.observed.leader
        if leader is None:
            return self.identity.pending_restore is not None
        return not leader.open and self.identity.restore_origin is not None

    @property
    def server_secret_unusable(self) -> bool:
        """Return whether the Secret that `spec.tls` refers to is missing or invalid."""
        return bool(self.observed.inventory.server_secret_error)

    @cached_property
    def template_errors(self) -> dict[str, str]:
        """Return the error for each kind of pod whose template is invalid or not allowed."""
        spec = self.desired.spec
        restrictions = self.policy.restrictions
        errors = {k: template_error(spec, k) or restrictions.template_error(spec, k) for k in KINDS}
        return {**self.observed.template_rejections, **{k: why for k, why in errors.items() if why}}

    @property
    def spec_unusable(self) -> bool:
        """Return whether a member pod may not work with the current spec."""
        return self._spec_invalid or self.images.is_held

    @property
    def _spec_invalid(self) -> bool:
        return self.server_secret_unusable or "member" in self.template_errors

    @cached_property
    def images(self) -> Images:
        """Return which image runs where."""
        facts = self.desired_hash, self.template_errors, self.template_failed
        return Images(self.desired, self.observed, self.now, *facts)

    @cached_property
    def joining_member_ids(self) -> tuple[int, ...]:
        """Return the usable IDs that are allocated but have never been in the configuration.

        Without a leader, they are known only while a restored backup starts. Its member was the
        newest, and no other can join before `complete_restore`.
        """
        origin = self.identity.pending_restore
        if self.observed.configuration is not None:
            highest = self.observed.configuration.highest_member_id
        elif origin is not None and not origin.from_survivor:
            highest = origin.member
        else:
            return ()
        # A member or an annotation can claim any ID.
        allocated = range(highest + 1, self.identity.next_member_id)[-LIST_ITEMS_MAX:]
        quarantined = {pvc.member_id for pvc in self.observed.inventory.pvcs if pvc.quarantined}
        unusable = quarantined.union(self.desired.spec.replace_members)
        return tuple(each for each in allocated if each not in unusable)

    @cached_property
    def member_ids(self) -> tuple[int, ...]:
        """Return the IDs of the members that should have a pod.

        Before bootstrap, these are the initial members. Afterwards, they are the members in the
        configuration and those still waiting to join. If the configuration is unknown, each PVC
        that is not quarantined counts as a member.
        """
        if not self.identity.bootstrapped:
            return tuple(self.identity.initial_member_ids)
        if self.observed.configuration is None:
            members = {pvc.member_id for pvc in self.observed.inventory.pvcs if not pvc.quarantined}
        else:
            members = {peer.id for peer in self.observed.configuration.members}
        missing = max(0, self.desired.spec.replicas - len(members))
        waiting = [each for each in self.joining_member_ids if each not in members]
        return tuple(sorted({*members, *waiting[:missing]}))

    @cached_property
    def effective_desired(self) -> Desired:
        """Return the desired state, with the last good spec if the new one fails or must wait."""
        return self._template(is_held=self.images.is_held)

    def template_for(self, member_id: int) -> Desired:
        """Return `effective_desired`, unless this member is broken and takes a correction."""
        is_corrected = member_id in self.images.corrections
        return self._template(is_held=False) if is_corrected else self.effective_desired

    def _template(self, *, is_held: bool) -> Desired:
        if self._spec_invalid or self.template_failed or self.staging.keeps_template or is_held:
            return self.last_good or self.desired
        return self.desired

    @cached_property
    def last_good(self) -> Desired | None:
        """Return the state with the last good template, or None if no member can have that.

        Its image may no longer be allowed, and a lost pod must still return with a valid spec.
        """
        good = self.images.previous
        if good is None:
            return None
        is_forbidden = self.policy.restrictions.template_error(good, "member")
        is_usable = not is_forbidden or self._spec_invalid
        return msgspec.structs.replace(self.desired, spec=good) if is_usable else None

    def hash_of(self, template: Desired) -> str:
        """Return the hash that identifies the pods of a template.

        The last good template keeps its recorded hash, even if this release renders it differently.
        """
        history = self.observed.inventory.templates
        if template is self.desired:
            return self.desired_hash
        return history.good if template.spec is history.spec else template_hash(template)

    @cached_property
    def target_hash(self) -> str:
        """Return the hash that identifies the pods of `effective_desired`."""
        return self.hash_of(self.effective_desired)

    @cached_property
    def placement(self) -> Placement:
        """Return where the pods of `effective_desired` can run, with the voters of `desired`."""
        counts = {
            "replicas": self.desired.spec.replicas,
            "max_voters": self.desired.spec.max_voters,
        }
        spec = msgspec.structs.replace(self.effective_desired.spec, **counts)
        return Placement(msgspec.structs.replace(self.desired, spec=spec), self.observed)

    @cached_property
    def outdated_pods(self) -> list[Pod]:
        """Return the pods that need an update. A working pod may stay on a template that failed."""
        failed = self.observed.inventory.templates.failed

        def is_tolerated(pod: Pod) -> bool:
            works = pod.ready or (self.is_behind(pod) and not self.overdue(pod))
            return self.template_failed and works and pod.template_hash == failed

        pods = self.observed.member_pods
        return [p for p in pods if p.template_hash != self.target_hash and not is_tolerated(p)]

    @cached_property
    def unfit_members(self) -> list[int]:
        """Return the members that a restart cannot update, so that they need a successor."""
        pods = () if self.spec_unusable else self.outdated_pods
        unfit = {pod.member_id for pod in pods if not self._can_restart(pod)}
        pvcs = self.observed.inventory.pvcs
        return sorted(unfit | {p.member_id for p in pvcs if self.fallback(p.member_id)})

    def _can_restart(self, pod: Pod) -> bool:
        """Return whether the next pod could have this node, or take the volume to another one.

        The only voter never takes its volume along, because a successor avoids the outage.
        """
        if self.was_rejected(pod.member_id):
            return False
        placement = self.placement
        node = self.observed.node(pod.node)
        if node is None or not node.ready or pod.deleting:
            return True  # there is no working pod to protect
        pvc = self.observed.pvc(pod.member_id)
        voters = [p.id for p in self.configuration.voters] if self.observed.leader else []
        avoided = set[str]()
        is_free = pod.member_id in voters and placement.can_change_zone(pod.member_id)
        if is_free and placement.has_three_zones:
            avoided = placement.full_zones(set(voters) - {pod.member_id})
        is_required = is_free and placement.is_spread_required
        if placement.suits_own_node(pod.member_id, avoided if is_required else ()):
            return True
        # The promotion of its successor must not change the answer.
        is_only = pod.member_id in voters and 1 in (len(voters), self.desired.spec.voters)
        can_leave = pvc is not None and pvc.affinity is not None and not is_only
        return can_leave and bool(placement.nodes_for(pod.member_id, avoided))

    def was_rejected(self, member_id: int) -> bool:
        """Return whether the scheduler has found no node for a member with the new template."""
        pvc = self.observed.pvc(member_id)
        is_new_template = self.target_hash != self.observed.inventory.templates.good
        return pvc is not None and is_new_template and pvc.rejected_template == self.target_hash

    def fallback(self, member_id: int) -> Desired | None:
        """Return the last good state if only that has a node for a member that needs one."""
        pod = self.observed.pod(member_id)
        pvc = self.observed.pvc(member_id)
        if pvc is None or pvc.quarantined or (pod is not None and pod.node):
            return None
        good = self.last_good
        if good is None or self.hash_of(good) == self.target_hash:
            return None
        if self.was_rejected(member_id):
            return good
        if pvc.affinity is None or self.placement.nodes_for(member_id):
            return None
        return good if Placement(good, self.observed).nodes_for(member_id) else None

    @cached_property
    def staging(self) -> Staging:
        """Return what the planned restarts wait for."""
        return decide(_situation(self), self.now)

    @cached_property
    def desired_hash(self) -> str:
        """Return the hash of the pod template that the current spec renders."""
        return template_hash(self.desired)

    @cached_property
    def is_upgrade(self) -> bool:
        """Return whether the template has changed, although the owner has not changed the pods."""
        history = self.observed.inventory.templates
        if history.spec is None or history.good == self.desired_hash:
            return False
        earlier = self.desired.with_default_image(history.default_image)
        return _have_same_pods(self.desired, history.spec, earlier.spec)

    @cached_property
    def template_failed(self) -> bool:
        """Return whether the desired template has failed and an earlier good one is known.

        The owner's change stays failed after an operator upgrade, which must not retry it.
        """
        history = self.observed.inventory.templates
        has_failed = history.failed == self.desired_hash or (
            history.failed_spec is not None
            and _have_same_pods(self.desired, history.failed_spec, self.desired.owner_spec)
        )
        return has_failed and history.good not in ("", history.failed)

    def overdue(self, pod: Pod) -> bool:
        """Return whether a pod has been unready for longer than `memberReadyTimeout`."""
        limit_s = seconds(self.desired.spec.update_strategy.member_ready_timeout)
        return self.observed.unready_s.get(pod.uid, 0.0) > limit_s

    def holds_deleted_pvc(self, pod: Pod) -> bool:
        """Return whether the pod's PVC is terminating, and would be deleted with the pod."""
        pvc = self.observed.pvc(pod.member_id)
        return pvc is not None and pvc.deleting

    @cached_property
    def replacements(self) -> dict[int, str]:
        """Return the reason for each member that the spec requires to be replaced, by ID."""
        return dict.fromkeys(self.moves, MOVE) | pending_replacements(self.desired, self.observed)

    @cached_property
    def moves(self) -> tuple[int, ...]:
        """Return the `unfit_members` to replace. A move begins only when a restart could."""
        configuration = self.observed.configuration
        members = [peer.id for peer in configuration.members] if configuration else []
        if self.staging.reason and len(members) <= self.desired.spec.replicas:
            return ()
        return tuple(each for each in members if each in self.unfit_members)

    @cached_property
    def successor(self) -> Peer | None:
        """Return the additional learner that will take over from one of `replacements`, or None."""
        learners = self.configuration.learners
        if not self.replacements or len(learners) <= self.desired.spec.read_replicas:
            return None
        newest = max(learners, key=lambda peer: peer.id)
        return None if newest.id in self.replacements else newest

    def healthy(self, member_id: int) -> bool:
        """Return whether a member is the leader, or has a state and keeps up with the leader."""
        leader = self.observed.leader
        progress = self.observed.progress(member_id)
        if leader is not None and leader.member_id == member_id:
            return True
        return (
            progress is not None
            and progress.last_contact_ms is not None
            and progress.last_contact_ms <= CONTACT_MS_MAX
            and progress.lag <= LAG_ENTRIES_MAX
            and member_id not in self.observed.members_without_state
        )

    def in_contact(self, member_id: int) -> bool:
        """Return whether the leader is in contact with a member, regardless of its lag."""
        progress = self.observed.progress(member_id)
        contact = progress.last_contact_ms if progress is not None else None
        return contact is not None and contact <= CONTACT_MS_MAX

    def is_drained(self, member_id: int) -> bool:
        """Return whether a member's clients are leaving or have left."""
        response = self.observed.responses.get(member_id)
        return response is not None and response.drain in ("draining", "drained")

    def may_lead(self, member_id: int) -> bool:
        """Return whether a member is in a zone that the spec prefers for the leader, if any."""
        preferred = self.desired.spec.scheduling.preferred_leader_zones
        return not preferred or self.placement.zone(member_id) in preferred

    def is_behind(self, pod: Pod) -> bool:
        """Return whether a member runs, but is not Ready until it has caught up."""
        response = self.observed.responses.get(pod.member_id)
        return response is not None and response.is_behind

    def lacks_working_node(self, pod: Pod) -> bool:
        """Return whether the nodes keep a pod from running, whatever its template is."""
        if pod.node:
            return not self.observed.node_is_ready(pod)
        return not self.placement.has_node_in_reach(pod.member_id)

    def has_quorum_without(self, without: int, *, voters_after: int) -> bool:
        """Return whether the healthy voters other than `without` are a quorum of `voters_after`."""
        others = [peer for peer in self.configuration.voters if peer.id != without]
        return sum(self.healthy(peer.id) for peer in others) >= quorum(voters_after)

    def most_nodes_down(self) -> bool:
        """Return whether more than half of the nodes are NotReady, which suspends replacement."""
        nodes = self.observed.inventory.node_list
        return nodes is not None and 2 * nodes.not_ready > len(nodes.by_name)


def _have_same_pods(desired: Desired, one: Spec, other: Spec) -> bool:
    """Compare two specs of a cluster by the pods that this release renders from them."""
    first, second = (msgspec.structs.replace(desired, spec=spec) for spec in (one, other))
    return template_hash(first) == template_hash(second)


def _situation(view: View) -> Situation:
    """Collect the facts for `decide`."""
    desired = view.desired
    observed = view.observed
    spec = view.desired.spec
    history = observed.inventory.templates
    pods = observed.member_pods
    previous = Upgrade.from_status(observed.status)
    new_pods = [pod for pod in pods if pod.template_hash == view.desired_hash]
    # The timers restart with the operator, so a failure lasts until the pod is Ready.
    had_failed = previous is not None and previous.state == "Failed"
    is_stuck = any(
        (had_failed or view.overdue(pod)) and view.observed.node_is_ready(pod)
        for pod in new_pods
        if not pod.ready and not pod.unschedulable
    )
    is_upgrade = view.is_upgrade
    return Situation(
        view.desired_hash,
        observed.other_upgrades,
        window_state(spec.maintenance_window, view.now),
        previous,
        is_upgrade=is_upgrade,
        image_obstacle=view.images.obstacle,
        has_turns=view.policy.upgrades_max > 0,
        is_urgent=not is_upgrade and _is_urgent(view, history.spec),
        has_old_pods=len(new_pods) < len(pods),
        has_new_pods=bool(new_pods),
        is_healthy=_is_healthy(view),
        is_stopped=spec.paused or spec.hibernated or desired.deleting,
        has_failed=view.template_failed or (is_upgrade and is_stuck and previous is not None),
    )


def _is_urgent(view: View, good: Spec | None) -> bool:
    """Return whether the owner's change may be a repair, or is an explicit restart."""
    spec = view.desired.spec
    leader = view.observed.leader
    return (
        good is None  # the cluster has never been stable
        or good.restart_requested_at != spec.restart_requested_at
        or good.tls.mode != spec.tls.mode
        or good.tls.secret_name != spec.tls.secret_name  # the certificate may be about to expire
        or (leader is not None and leader.writes not in ("all", None))  # the disks are full
    )


def _is_healthy(view: View) -> bool:
    """Return whether every member works, apart from a learner that is waiting for a node."""
    configuration = view.observed.configuration
    if configuration is None or view.spec_unusable or view.observed.restore_requests:
        return False
    for peer in configuration.members:
        pod = view.observed.pod(peer.id)
        if peer in configuration.learners and (pod is None or pod.unschedulable):
            continue
        if pod is None or not pod.ready or pod.deleting or not view.healthy(peer.id):
            return False
    return True
