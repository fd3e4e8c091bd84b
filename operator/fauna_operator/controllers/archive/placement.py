"""The node selector and the tolerations of the archiver and the replayer. All functions are pure.

A Deployment stops its old pod first, and with it the archiving or the replay. It therefore keeps
its rules while `model/placement.py` rules out every node for those of the spec.
"""

from msgspec.structs import replace

from fauna_operator.model import Desired
from fauna_operator.model.api.cluster.members import Scheduling
from fauna_operator.model.nodes import NodeList
from fauna_operator.model.objects import Object
from fauna_operator.model.placement import Constraints
from fauna_operator.render.customize import pod_template
from fauna_operator.render.pods import sample_pod
from fauna_operator.render.workloads import with_early_eviction


def may_lose_node(desired: Desired, deployment: Object) -> bool:
    """Return whether the spec selects fewer nodes or tolerates fewer taints than a Deployment."""
    live = _live_rules(desired, deployment)
    is_selected = _constraints(desired).node_selector.items() <= live.node_selector.items()
    is_tolerated = all(each in desired.spec.scheduling.tolerations for each in live.tolerations)
    return not (is_selected and is_tolerated)


def with_usable_rules(desired: Desired, deployment: Object, nodes: NodeList | None) -> Desired:
    """Return `desired`, with the rules of a Deployment if only those have a node.

    `nodes` is None if the operator may not list them.
    """
    listed = nodes.by_name.values() if nodes else ()
    wanted = _constraints(desired)
    if any(node.is_schedulable and not wanted.obstacle(node) for node in listed):
        return desired
    kept = _with_rules(desired, _live_rules(desired, deployment))
    return kept if any(map(_constraints(kept).selects, listed)) else desired


def _live_rules(desired: Desired, deployment: Object) -> Scheduling:
    """Return the `spec.scheduling` that renders the selector and tolerations of a Deployment."""
    live = deployment["spec"]["template"]["spec"]
    bare = _with_rules(desired, Scheduling()).spec
    others = with_early_eviction({}), pod_template(bare, "archive").get("spec", {})
    added = [each for pod in others for each in pod.get("tolerations", ())]
    return replace(
        desired.spec.scheduling,
        node_selector=live.get("nodeSelector", {}),
        tolerations=tuple(each for each in live.get("tolerations", ()) if each not in added),
    )


def _constraints(desired: Desired) -> Constraints:
    return Constraints.of(sample_pod(desired, "archive"))


def _with_rules(desired: Desired, rules: Scheduling) -> Desired:
    return replace(desired, spec=replace(desired.spec, scheduling=rules))
