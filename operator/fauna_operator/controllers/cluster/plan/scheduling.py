"""Whose place on a node is it? A member with data goes before one that never had any.

A new member that finds no node holds up nobody. But it looks for one all the time, and where nodes
are scarce the next free place is that of a member whose pod was just taken: the scheduler would
give it away, and the cluster would have one vote less for a member that has none. So whoever takes
a pod takes that of the new member as well, and it comes back when all others have their node.

The trap: a member that ran before and finds no node now is another matter. What is asked of nodes
may have become too much, and a rollout that goes on would find out by the next voter.
"""

from fauna_operator.controllers.cluster.plan.view import View
from fauna_operator.model import Pod
from fauna_operator.model.actions import Delete

PLACE_S_MAX = 120.0  # the end of a pod and the way to its next node; longer is another trouble


def is_new(view: View, serial: int) -> bool:
    """Tell whether a member never had data, as far as anybody knows."""
    known, claim = view.observed.configuration, view.observed.claim(serial)
    progress = view.observed.progress(serial)
    votes = known is not None and serial in {p.id for p in (*known.voters, *known.voters_outgoing)}
    heard = progress is not None and progress.match > 0
    return not votes and not heard and (claim is None or not claim.nonce)


def without_room(view: View, serial: int) -> str:
    """Return why a new member has no node, "" when it has one, or had."""
    pod = view.observed.pod(serial)
    if not is_new(view, serial):
        return ""
    if pod is not None:
        return pod.unschedulable
    first = displaced(view)
    return f"members {first} need a node first" if first else ""


def displaced(view: View) -> list[int]:
    """Return the members with data that need a node now, or very soon; not those that are lost."""
    known = view.observed.configuration
    lost = {peer.id for peer in known.voters if view.lost(peer)} if known is not None else ()
    return [serial for serial in view.serials if serial not in lost and _needs_node(view, serial)]


def _needs_node(view: View, serial: int) -> bool:
    pod, claim = view.observed.pod(serial), view.observed.claim(serial)
    if is_new(view, serial) or claim is None or claim.deleting or claim.quarantined:
        return False
    if pod is None:
        return True
    away = pod.deleting or (pod.phase == "Pending" and not pod.node)
    return away and view.observed.unready_s.get(pod.uid, 0.0) <= PLACE_S_MAX


def clear_way(view: View, victim: Pod) -> tuple[Delete, ...]:
    """Delete the pods that would take the place of one that is about to be taken."""
    return tuple(
        Delete(
            "Pod",
            pod.name,
            pod.uid,
            pod.resource_version,
            f"it finds no node, and must not take that of {victim.name}",
        )
        for pod in view.observed.lists.pods
        if pod.unschedulable and not pod.deleting and is_new(view, pod.serial)
    )
