"""The rule that stops every member while `spec.hibernated` is true.

It runs before the rules that create pods, repair members or restore data, so none of them acts on a
hibernated cluster. Resuming needs no rule: `ensure_pods` starts the members on their volumes, as
after any other loss of all pods.

Invariant: hibernation never changes a volume or the Raft configuration.
"""

from fauna_operator.controllers.cluster.plan.fencing import report
from fauna_operator.controllers.cluster.plan.images import stop_checks
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import Delete
from fauna_operator.model.enums import Reason

WHY = "spec.hibernated is true"


def hibernate(view: View) -> Outcome:
    """Delete all member pods at once, and then end planning."""
    if not view.desired.spec.hibernated:
        return NOTHING
    inventory, member_pods = view.observed.inventory, view.observed.member_pods
    if at_risk := [pod.name for pod in member_pods if view.holds_deleted_pvc(pod)]:
        return Outcome.note(  # not final, so that the later rules replace these members
            Reason.HIBERNATION_BLOCKED,
            f"the PVCs of {', '.join(at_risk)} are being deleted, so stopping these pods would "
            "destroy their data; the cluster hibernates once these members are replaced",
        )
    deletions = tuple(
        Delete("Pod", pod.name, pod.uid, pod.resource_version, WHY, 0 if pod.deleting else None)
        for pod in inventory.pods
        if not pod.deleting or view.observed.node_is_gone(pod)
    )
    if deletions := (*deletions, *stop_checks(inventory.image_checks)):
        return Outcome(deletions)
    if pods := (*member_pods, *inventory.predecessor_pods):
        message = f"waiting for {', '.join(pod.name for pod in pods)} to terminate"
        if not all(view.observed.node_is_ready(pod) for pod in pods):
            message += (
                "; if a node is permanently down, taint it with node.kubernetes.io/out-of-service"
            )
        return Outcome.stop(Reason.HIBERNATING, message)
    waiting = f"FaunaCluster {view.desired.name} is hibernated; resume it to continue"
    for request in view.observed.restore_requests:
        reported = report(view, request, message=waiting, cause=Reason.CLUSTER_HIBERNATED)
        if reported != NOTHING:
            return reported
    return Outcome.stop(
        Reason.HIBERNATED, f"{WHY}; the members are stopped and their volumes are kept"
    )
