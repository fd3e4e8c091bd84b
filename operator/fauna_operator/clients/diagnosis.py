"""The diagnosis of pods, Jobs and Deployments that are not running.

A pod's status does not say why a volume is not provisioned or mounted, and a Job's status does not
say why it has no pod. Kubernetes records these causes only in Events. They are read only after an
object has been waiting for `SLOW_START_S`, so a normal start costs no additional requests.
"""

import time
from collections.abc import Iterable, Sequence

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.clients.lookups import is_exclusive
from fauna_operator.errors import Refused
from fauna_operator.model import names
from fauna_operator.model.api.units import epoch
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ExternalReason, PodReason, Reason
from fauna_operator.model.objects import Object, container_status
from fauna_operator.model.problems import Problem, node_problem, pod_problem

SLOW_START_S = 5.0
PENDING_S_MAX = 15.0  # a pod that is Pending for longer is reported even without a known cause


async def diagnose_pod(kube: KubernetesReader, pod: Object) -> Problem | None:
    """Return why a pod is not running, or None if it runs or is starting normally."""
    problem = pod_problem(pod)
    metadata = pod["metadata"]
    is_pending = pod.get("status", {}).get("phase", "Pending") == "Pending"
    if not is_pending or "deletionTimestamp" in metadata or _age_s(pod) < SLOW_START_S:
        return problem
    if not pod.get("spec", {}).get("nodeName"):
        problem = await _unbound_pvc(kube, pod) or problem
    event = _latest(await _events(kube, pod)) if problem is None else None
    if event and event.get("type") == "Warning":
        problem = Problem(
            metadata["name"], ExternalReason(event["reason"]), f"({event.get('note', '')})"
        )
    if problem is None and _age_s(pod) > PENDING_S_MAX:
        problem = Problem(metadata["name"], Reason.PENDING, f"({_pending_step(pod)})")
    return problem


async def diagnose_job(
    kube: KubernetesReader, job: Object, pods: Sequence[Object]
) -> Problem | None:
    """Return why an unfinished Job is not running. `pods` are its own pods, oldest first."""
    newest = pods[-1] if pods else None
    has_pod = newest is not None and newest.get("status", {}).get("phase") != "Failed"
    if not has_pod and _age_s(job) >= SLOW_START_S:
        event = _latest(
            e for e in await _events(kube, job) if e["reason"] == PodReason.FAILED_CREATE
        )
        if event and (newest is None or _last_seen(event) > _created(newest)):
            return Problem(
                job["metadata"]["name"], PodReason.FAILED_CREATE, f"({event.get('note', '')})"
            )
    return await _diagnose_replaceable(kube, newest) if newest is not None else None


async def diagnose_deployment(kube: KubernetesReader, deployment: Object) -> Problem | None:
    """Return why a Deployment has no ready pod, or None if it has one or the cause is unknown."""
    metadata = deployment["metadata"]
    status = deployment.get("status") or {}
    if failure := find_condition(status, "ReplicaFailure", "True"):
        return Problem(
            metadata["name"], ExternalReason(failure["reason"]), f"({failure.get('message', '')})"
        )
    if status.get("readyReplicas"):
        return None
    labels = deployment["spec"]["selector"]["matchLabels"]
    pods = await kube.find("Pod", metadata["namespace"], labels)
    return await _diagnose_replaceable(kube, max(pods, key=_created)) if pods else None


async def _diagnose_replaceable(kube: KubernetesReader, pod: Object) -> Problem | None:
    """Diagnose a pod of a Job or a Deployment, which a failed node can hold up in two ways."""
    if problem := node_problem(pod, time.time()):
        return problem
    problem = await diagnose_pod(kube, pod)
    if problem and pod.get("status", {}).get("phase") == "Pending" and _claims(pod):
        return await _stranded_holder(kube, pod) or problem
    return problem


async def _stranded_holder(kube: KubernetesReader, pod: Object) -> Problem | None:
    """Return the problem of a pod on a failed node that holds an exclusive volume of `pod`."""
    namespace = pod["metadata"]["namespace"]
    for other in await kube.find("Pod", namespace, {names.MANAGED_BY: names.OPERATOR}):
        if problem := node_problem(other, time.time()):
            for name in set(_claims(pod)) & set(_claims(other)):
                if await is_exclusive(kube, namespace, name):
                    return problem
    return None


def _claims(pod: Object) -> list[str]:
    """Return the names of a pod's PVCs, including those that Kubernetes creates for it."""
    return [
        f"{pod['metadata']['name']}-{volume['name']}"
        if "ephemeral" in volume
        else volume["persistentVolumeClaim"]["claimName"]
        for volume in pod.get("spec", {}).get("volumes", ())
        if volume.keys() & {"ephemeral", "persistentVolumeClaim"}
    ]


async def _unbound_pvc(kube: KubernetesReader, pod: Object) -> Problem | None:
    """Return why the first PVC of a pod that is not bound cannot be created or provisioned."""
    metadata = pod["metadata"]
    for name in _claims(pod):
        pvc = await kube.get("PersistentVolumeClaim", metadata["namespace"], name)
        if pvc is None:  # A quota can refuse the PVC of an ephemeral volume.
            events = [
                e for e in await _events(kube, pod) if e["reason"] == PodReason.FAILED_BINDING
            ]
        elif pvc.get("status", {}).get("phase") == "Pending":
            events = await provisioner_events(kube, metadata["namespace"], pvc["metadata"]["uid"])
        else:
            continue
        if event := _latest(e for e in events if e.get("type") == "Warning") or _latest(events):
            detail = f"of PVC {name} ({event.get('note', '')})"
            return Problem(metadata["name"], ExternalReason(event["reason"]), detail)
    return None


async def provisioner_events(kube: KubernetesReader, namespace: str, uid: str) -> list[Object]:
    """Return the Events that may explain why the PVC with this UID has no volume."""
    events = await _events_of(kube, namespace, uid)
    # The WaitFor… events only say that the pod has no node, which has a cause of its own.
    return [event for event in events if not event["reason"].startswith("WaitFor")]


def _pending_step(pod: Object) -> str:
    if not pod.get("spec", {}).get("nodeName"):
        return "not assigned to a node"
    for container in pod.get("status", {}).get("initContainerStatuses", ()):
        if "running" in container.get("state", {}) and not container.get("ready"):
            return f"waiting for init container {container['name']}"
    waiting = container_status(pod).get("state", {}).get("waiting", {})
    return f"{waiting.get('reason', 'not started')} on node {pod['spec']['nodeName']}"


async def _events(kube: KubernetesReader, item: Object) -> Sequence[Object]:
    """Return an object's Events, except the scheduler's, which the pod's status supersedes."""
    return await _events_of(kube, item["metadata"]["namespace"], item["metadata"]["uid"])


async def _events_of(kube: KubernetesReader, namespace: str, uid: str) -> Sequence[Object]:
    try:
        events = await kube.find_events(namespace, uid)
    except Refused:  # a diagnosis must never stop a reconcile
        return ()
    return [event for event in events if event.get("reason", "") not in ("", "FailedScheduling")]


def _latest(events: Iterable[Object]) -> Object | None:
    return max(events, key=lambda e: (_last_seen(e), e.get("type") == "Warning"), default=None)


def _last_seen(event: Object) -> float:
    """Return the time of an Event's last occurrence, from whichever field its writer has set."""
    series = event.get("series") or {}
    at = series.get("lastObservedTime") or event.get("deprecatedLastTimestamp")
    return epoch(at) if at else _created(event)


def _created(item: Object) -> float:
    created = item["metadata"].get("creationTimestamp")
    return epoch(created) if created else time.time()


def _age_s(item: Object) -> float:
    return time.time() - _created(item)
