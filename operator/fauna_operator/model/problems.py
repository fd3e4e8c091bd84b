"""The reasons for which a pod or Job is not running, in the words of Kubernetes.

Members, Jobs and the log archiver all report through `Problem`. This module derives it from a pod's
status. `clients/diagnosis.py` adds the causes that Kubernetes records only in Events.

A failed node is also recognized from its pods, because the operator may have no permission to read
Nodes. Such a node may only be cut off, so that never proves that a pod has stopped.
"""

import math
from collections.abc import Mapping

import msgspec

from fauna_operator.errors import (
    ChangeRefused,
    CreateRefused,
    DatabaseRefused,
    NameConflict,
    NotAllowed,
    OperatorError,
)
from fauna_operator.model.api.units import epoch
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import AnyReason, ExternalReason, PodReason, Reason
from fauna_operator.model.names import PEER_PORT
from fauna_operator.model.objects import (
    CONTAINER,
    STARTING_REASONS,
    Object,
    container_status,
    termination,
)
from fauna_operator.model.results.failure import Failure, last_line

DETAIL_CHARS_MAX = 400
TERMINATION_REPORT_S_MAX = 10.0  # after the grace period, for a kubelet that works
# Part of the API server's message. This rejection has the same status and reason as any other.
QUOTA_EXCEEDED = "exceeded quota"
# These do not clear until something is corrected. A pod that waits for a node or a volume may start
# without intervention.
PERSISTENT_REASONS: frozenset[AnyReason] = frozenset(
    {
        Reason.CHANGE_REFUSED,
        Reason.CLUSTER_HIBERNATED,
        PodReason.CRASH_LOOP_BACK_OFF,
        PodReason.CREATE_CONTAINER_CONFIG_ERROR,
        PodReason.CREATE_CONTAINER_ERROR,
        Reason.CREATE_REFUSED,
        PodReason.ERR_IMAGE_NEVER_PULL,
        PodReason.FAILED_CREATE,
        PodReason.IMAGE_PULL_BACK_OFF,
        PodReason.INVALID_IMAGE_NAME,
        Reason.INVALID_POD_TEMPLATE,
        Reason.NAME_CONFLICT,
        Reason.NOT_ALLOWED,
        PodReason.RUN_CONTAINER_ERROR,
    }
)
# A Job with one of these has no pod that could start, so it keeps no other Job waiting.
NOT_STARTED_REASONS: frozenset[AnyReason] = PERSISTENT_REASONS - {PodReason.CRASH_LOOP_BACK_OFF} | {
    PodReason.FAILED_BINDING,
    PodReason.FAILED_MOUNT,
    Reason.UNSCHEDULABLE,
}
ERROR_REASONS: dict[type[OperatorError], Reason] = {
    ChangeRefused: Reason.CHANGE_REFUSED,
    CreateRefused: Reason.CREATE_REFUSED,
    DatabaseRefused: Reason.DATABASE_REFUSED,
    NameConflict: Reason.NAME_CONFLICT,
    NotAllowed: Reason.NOT_ALLOWED,
}


def policy_hint(source: str, port: int) -> str:
    """Return the advice for a connection from `source` to a pod's `port` that gets no response."""
    return f"if this persists, check that NetworkPolicies allow {source} to reach port {port}"


PEER_POLICY_HINT = f"{policy_hint('the members', PEER_PORT)} and DNS"


class Problem(msgspec.Struct, frozen=True):
    """Why the pod, Job or Deployment `name` is not running. `reason` suits a condition."""

    name: str
    reason: AnyReason
    detail: str = ""

    def __str__(self) -> str:
        detail = " ".join(self.detail.split())[:DETAIL_CHARS_MAX]
        return f"{self.name}: {self.reason} {detail}".rstrip()


class Refusal(msgspec.Struct, frozen=True):
    """A refused action, as `runtime/refusals.py` records it. The message names the object."""

    reason: Reason
    message: str
    created: str = ""  # the name of the object, if the action creates one
    template: str = ""  # the template hash of that object, if it has one
    deleted: str = ""  # the UID of the object, if the action deletes one


Refusals = Mapping[str, Refusal]  # by `action_key`


def error_reason(error: OperatorError) -> Reason:
    """Return the reason of the condition that reports an error."""
    return ERROR_REASONS.get(type(error), Reason.RECONCILE_FAILED)


def creation_failure(manifest: Object, cause: object) -> str:
    """Return the message for an object that was not created. A webhook's denial names no object."""
    return f"cannot create {manifest['kind']} {manifest['metadata']['name']}: {cause}"


def pod_problem(pod: Object) -> Problem | None:
    """Return what a pod's status says is wrong with it, or None if it runs or starts normally."""
    name = pod["metadata"]["name"]
    status = pod.get("status", {})
    if "deletionTimestamp" in pod["metadata"]:
        return None
    if scheduled := find_condition(status, "PodScheduled", "False"):
        reason = ExternalReason(scheduled.get("reason") or Reason.UNSCHEDULABLE)
        return Problem(name, reason, f"({scheduled.get('message', '')})")
    if status.get("phase") == "Failed" and status.get("reason"):  # the kubelet rejected or ended it
        return Problem(name, ExternalReason(status["reason"]), f"({status.get('message', '')})")
    containers = [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]
    containers.sort(key=lambda container: container.get("name") != CONTAINER)
    problem = next(filter(None, (_container_problem(pod, each) for each in containers)), None)
    return problem or _unready_sidecar(pod, containers)


def finalizer_problem(pod: Object) -> Problem | None:
    """Return the finalizers that keep a deleted member's pod, or None if there are none."""
    metadata = pod["metadata"]
    if "deletionTimestamp" not in metadata or not (finalizers := metadata.get("finalizers")):
        return None
    detail = (
        f"(it was deleted, and waits for {', '.join(finalizers)}; if the controller of that "
        f"finalizer is gone, remove it: kubectl -n {metadata['namespace']} edit pod "
        f"{metadata['name']})"
    )
    return Problem(metadata["name"], PodReason.HELD_BY_FINALIZER, detail)


def may_be_running(pod: Object) -> bool:
    """Return whether Kubernetes has not reported the end of the operator's container."""
    has_ended = pod.get("status", {}).get("phase") in ("Succeeded", "Failed")
    return not has_ended and not termination(pod)


def stranded_at(pod: Object) -> float:
    """Return the Unix time at which the end of a terminating pod is overdue, or infinity."""
    deadline = pod["metadata"].get("deletionTimestamp")  # includes the grace period
    if deadline and pod.get("spec", {}).get("nodeName") and may_be_running(pod):
        return epoch(deadline) + TERMINATION_REPORT_S_MAX
    return math.inf


def node_problem(pod: Object, now: float) -> Problem | None:
    """Return the node and the remedy if an unfinished pod's node has failed, and otherwise None."""
    spec = pod.get("spec", {})
    status = pod.get("status", {})
    # When a node becomes NotReady, Kubernetes changes only the first of these conditions.
    is_marked = (
        find_condition(status, "Ready", "False")
        and find_condition(status, "ContainersReady", "True")
        and not spec.get("readinessGates")
    )
    if not (is_marked and may_be_running(pod)) and now < stranded_at(pod):
        return None
    node = spec["nodeName"]
    detail = (
        f"(it may still be running on node {node}; bring the node back, or power it off and run: "
        f"kubectl taint node {node} node.kubernetes.io/out-of-service=nodeshutdown:NoExecute)"
    )
    return Problem(pod["metadata"]["name"], PodReason.NODE_UNREACHABLE, detail)


def _unready_sidecar(pod: Object, containers: list[Object]) -> Problem | None:
    """Report a sidecar that alone keeps a pod from being Ready. That does not hold up a Job."""
    is_job = pod.get("spec", {}).get("restartPolicy") == "Never"
    unready = [
        c["name"] for c in containers if "running" in c.get("state", {}) and not c.get("ready")
    ]
    if is_job or not unready or not container_status(pod).get("ready"):
        return None
    detail = f"in container {unready[0]} (its startup or readiness probe has not succeeded)"
    return Problem(pod["metadata"]["name"], PodReason.SIDECAR_NOT_READY, detail)


def _container_problem(pod: Object, container: Object) -> Problem | None:
    name = pod["metadata"]["name"]
    state = container.get("state", {})
    waiting = state.get("waiting") or {}
    exited = state.get("terminated") or {}
    reason: AnyReason = ExternalReason(waiting.get("reason", ""))
    subject = f"in container {container.get('name')}"
    if reason == PodReason.CRASH_LOOP_BACK_OFF or exited.get("exitCode"):
        exited = exited or container.get("lastState", {}).get("terminated") or {}
        output = str(exited.get("message", ""))
        summary = str(Failure.from_message(output)) or last_line(output)
        cause = ": ".join(filter(None, (exited.get("reason"), summary)))
        # The kubelet alternates between the states of a crash loop; the reason stays the same.
        restarted = reason or container.get("restartCount")
        reason = PodReason.CRASH_LOOP_BACK_OFF if restarted else PodReason.CONTAINER_FAILED
        return Problem(name, reason, f"{subject} (exit code {exited.get('exitCode')}, {cause})")
    if reason in STARTING_REASONS:
        return None
    if "Image" in reason:
        subject = _image(pod, container)
    if reason == PodReason.ERR_IMAGE_PULL:  # these alternate too
        reason = PodReason.IMAGE_PULL_BACK_OFF
    return Problem(name, reason, f"{subject} ({waiting.get('message', 'no details')})")


def _image(pod: Object, container: Object) -> str:
    spec = pod.get("spec", {})
    declared = (*spec.get("initContainers", ()), *spec.get("containers", ()))
    return next((c.get("image", "") for c in declared if c["name"] == container.get("name")), "")
