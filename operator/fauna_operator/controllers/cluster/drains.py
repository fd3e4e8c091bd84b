"""The effect of node drains: the voters to protect, and the members that no eviction can move.

A member on a local volume cannot start on another node, and the only voter of a cluster cannot stop
without an outage. Both leave a cordoned node only by being replaced.
"""

from fauna_operator.controllers.cluster.placement import Placement
from fauna_operator.model import Desired, Observed

NODE_DRAIN = "NodeDrain"  # the value of `pendingReplacement`


def budgeted_voters(desired: Desired, observed: Observed) -> int:
    """Return the number of voters of which the PodDisruptionBudget keeps a majority.

    A learner counts once it can be promoted, so that the budget rises first. One that waits for a
    node or copies the data does not.
    """
    leader, wanted = observed.leader, desired.spec.voters
    if leader is None or leader.configuration is None:
        return max(observed.status.get("voters", 0), wanted)
    voters = len(leader.configuration.voters)
    progress = (observed.progress(peer.id) for peer in leader.configuration.learners)
    promotable = sum(each is not None and each.caught_up for each in progress)
    return max(voters, min(voters + promotable, wanted) if leader.open else wanted)


def stranded_members(desired: Desired, observed: Observed) -> dict[int, str]:
    """Return the name of the cordoned node of each such member that has joined, by member ID."""
    configuration = observed.configuration
    if configuration is None:
        return {}
    placement = Placement(desired, observed)
    stranded = {}
    for peer in configuration.members:
        pvc = observed.pvc(peer.id)
        if pvc is None or not pvc.nonce:
            continue
        pod = observed.pod(peer.id)
        node = observed.node(pod.node) if pod is not None else None
        is_only_voter = desired.spec.voters == 1 and peer in configuration.voters
        if name := placement.cordoned_node(peer.id):
            stranded[peer.id] = name
        elif is_only_voter and node is not None and node.cordoned:
            stranded[peer.id] = node.name
    return stranded


def members_of_deleted_nodes(observed: Observed) -> list[int]:
    """Return the members whose local volume has lost its node, which is how many drains end."""
    inventory = observed.inventory
    pvcs = inventory.pvcs if inventory.knows_nodes else ()
    return [p.member_id for p in pvcs if p.nonce and p.is_pinned_outside(inventory.nodes or ())]
