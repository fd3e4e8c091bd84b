"""The manifest of a member's next pod: its template, and what depends on the moment.

None of the additions is a part of the template hash, so they never cause a restart.
"""

from fauna_operator.controllers.cluster.plan.scheduling import is_new
from fauna_operator.controllers.cluster.plan.view import View
from fauna_operator.model.names import SERVING, TEMPLATE_HASH
from fauna_operator.model.objects import Manifest
from fauna_operator.render import member_pod
from fauna_operator.render.zones import avoiding_zones, without_required_spread


def new_pod(view: View, member_id: int, avoided_zones: tuple[str, ...] | None = None) -> Manifest:
    """Return the manifest with which a member's pod is created now.

    `avoided_zones` is the member's entry of `zones.avoided_zones`, if it has one.
    """
    fallback = view.fallback(member_id)
    desired = fallback or view.template_for(member_id)
    scheduling = desired.spec.scheduling
    pod = member_pod(desired, view.identity, member_id)
    pod["metadata"]["annotations"][TEMPLATE_HASH] = view.hash_of(desired)
    if view.observed.leader is not None and not is_new(view, member_id):
        pod["metadata"]["labels"][SERVING] = "false"  # until `route_clients` sees it rejoin
    if avoided_zones is not None and fallback is None:
        return without_required_spread(avoiding_zones(pod, scheduling, avoided_zones), scheduling)
    pvc = view.observed.pvc(member_id)
    if pvc is not None and pvc.affinity and not view.placement.can_change_zone(member_id):
        return without_required_spread(pod, scheduling)  # it could only keep the member down
    return pod
