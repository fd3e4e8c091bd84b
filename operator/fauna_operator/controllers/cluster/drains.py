"""The members that a node drain cannot move by evicting their pods.

A member on a local volume cannot start on another node, and the only voter of a cluster cannot stop
without an outage. Both leave a cordoned node only by being replaced.
"""

from fauna_operator.model import Desired, Observed, Pvc

NODE_DRAIN = "NodeDrain"  # the value of `pendingReplacement`


def stranded_members(desired: Desired, observed: Observed) -> dict[int, str]:
    """Return the name of the cordoned node of each such member that has joined, by member ID."""
    configuration = observed.configuration
    if configuration is None:
        return {}
    stranded = {}
    for peer in configuration.members:
        pvc = observed.pvc(peer.id)
        if pvc is None or not pvc.nonce:
            continue
        pod = observed.pod(peer.id)
        node = observed.node(pod.node) if pod is not None else None
        is_only_voter = desired.spec.voters == 1 and peer in configuration.voters
        if name := cordoned_node_of(observed, pvc):
            stranded[peer.id] = name
        elif is_only_voter and node is not None and node.cordoned:
            stranded[peer.id] = node.name
    return stranded


def cordoned_node_of(observed: Observed, pvc: Pvc) -> str:
    """Return the node of a local volume if no pod can be scheduled there, and otherwise ""."""
    nodes = [node for node in observed.inventory.nodes or () if node.is_among(pvc.nodes or ())]
    return nodes[0].name if nodes and all(node.cordoned for node in nodes) else ""
