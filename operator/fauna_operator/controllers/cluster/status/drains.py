"""The findings of the Degraded condition about members on nodes that are being drained."""

from fauna_operator.controllers.cluster.drains import NODE_DRAIN, budgeted_voters, stranded_members
from fauna_operator.controllers.cluster.volumes import pending_replacements
from fauna_operator.model import Configuration, Desired, Observed, Pod
from fauna_operator.model.desired import quorum
from fauna_operator.model.enums import Reason


def drain_finding(
    desired: Desired, observed: Observed, config: Configuration, obstacle: str
) -> tuple[Reason, str] | None:
    """Return the reason and the message for a drain that needs attention, or None.

    `obstacle` is why the operator cannot begin the replacement that the spec asks for.
    """
    pending = pending_replacements(desired, observed)
    moving = {key for key, why in pending.items() if why == NODE_DRAIN and not obstacle}
    stranded = {
        member_id: node
        for member_id, node in stranded_members(desired, observed).items()
        if member_id not in moving and pending.get(member_id, NODE_DRAIN) == NODE_DRAIN
    }
    cause = obstacle and f"; spec.selfHealing.replaceOnDrain waits, because {obstacle}"
    held = _held_by_budget(desired, observed, config)
    if held is not None and held.member_id not in moving:
        advice = "the drain continues when the other voters are Ready"
        if desired.spec.voters == 1:
            advice = (
                f"move it with `kubectl fauna member replace {desired.name} {held.name}`, or "
                "accept downtime by setting spec.podDisruptionBudget.enabled to false"
            )
        message = f"the PodDisruptionBudget keeps {held.name} on the cordoned node {held.node}"
        return Reason.DRAIN_BLOCKED, f"{message}{cause}; {advice}"
    for member_id, node in stranded.items():
        pvc = observed.pvc(member_id)
        if pvc is not None and pvc.nodes:
            name = desired.member(member_id)
            return Reason.VOLUME_ON_CORDONED_NODE, (
                f"{name} has a local volume on the cordoned node {node}, and cannot start on "
                f"another node{cause}; if the node will not return, run `kubectl fauna -n "
                f"{desired.namespace} member replace {desired.name} {name}`"
            )
    return None


def _held_by_budget(desired: Desired, observed: Observed, config: Configuration) -> Pod | None:
    """Return the pod of a voter that the budget keeps on a cordoned node, or None."""
    pods = [observed.pod(peer.id) for peer in config.voters]
    ready = [pod for pod in pods if pod is not None and pod.is_in_service]
    has_spare = len(ready) > quorum(budgeted_voters(desired, observed))
    if has_spare or not desired.spec.pod_disruption_budget.enabled:
        return None
    cordoned = {node.name for node in observed.inventory.nodes or () if node.cordoned}
    return next((pod for pod in ready if pod.node in cordoned), None)
