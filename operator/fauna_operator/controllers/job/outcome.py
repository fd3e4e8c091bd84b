"""The outcome of a Job, judged by the operator's container instead of by the whole pod.

Kubernetes ends a pod only when all its ordinary containers have exited. A sidecar that never exits
would keep a Job running until its deadline, and would keep its volumes attached. `cleanup` ends
such a pod:

- If the operator's container failed, the pod gets a deadline that has already passed. The pod then
  fails with its exit code intact, and the Job retries or fails as it would without the sidecar.
- If it succeeded, one write copies its termination message to the Job and suspends the Job.
  Kubernetes deletes the pods of a suspended Job and starts no others.

Kubernetes stops native sidecars (init containers with `restartPolicy: Always`) by itself.
"""

import math
from collections.abc import Iterable, Sequence

from fauna_operator.model import names
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.objects import CONTAINER, Manifest, Object, container_status, termination
from fauna_operator.model.observed import JobState
from fauna_operator.model.problems import Problem, pod_problem, stranded_at


def job_pods(job: Object, pods: Iterable[Object]) -> list[Object]:
    """Return the pods that `job` owns, oldest first."""
    uid = job["metadata"]["uid"]
    own = [
        pod
        for pod in pods
        if any(owner["uid"] == uid for owner in pod["metadata"].get("ownerReferences") or ())
    ]
    return sorted(own, key=lambda pod: str(pod["metadata"].get("creationTimestamp", "")))


def success_message(job: Object, pods: Iterable[Object]) -> str | None:
    """Return the termination message of the Job's successful run, or None if none is known."""
    for pod in reversed(job_pods(job, pods)):
        if termination(pod).get("exitCode") == 0:
            return str(termination(pod).get("message", ""))
    recorded: str | None = job["metadata"].get("annotations", {}).get(names.RESULT)
    return recorded


def job_state(job: Object, pods: Iterable[Object]) -> JobState:
    """Return the state of a Job. The exit code of a sidecar has no influence."""
    status = job.get("status", {})
    if success_message(job, pods) is not None or find_condition(status, "Complete", "True"):
        return "Complete"
    return "Failed" if find_condition(status, "Failed", "True") else "Running"


def blocked_hash(job: Object, pods: Iterable[Object], problem: Problem | None) -> str:
    """Return the template hash of an unfinished Job that `problem` keeps from working, or ""."""
    is_working = any("running" in container_status(pod).get("state", {}) for pod in pods)
    if problem is None or is_working:
        return ""
    return str(job["metadata"].get("annotations", {}).get(names.TEMPLATE_HASH, ""))


def external_failure(job: Object, pods: Iterable[Object]) -> str:
    """Return why the Job's last pod failed, or "" if the operator's command can explain that.

    The command leaves no explanation if it was evicted, ran out of memory or never started.
    """
    for pod in job_pods(job, pods)[-1:]:
        ended = termination(pod)
        is_evicted = pod.get("status", {}).get("reason") == "Evicted"
        if not ended or is_evicted or ended.get("reason") == "OOMKilled":
            return str(pod_problem(pod) or "")
    return ""


def cleanup(job: Object, pods: Iterable[Object]) -> list[Manifest]:
    """Return the merge patches that end the Job's pods in which only sidecars are left."""
    if job["spec"].get("suspend") or "deletionTimestamp" in job["metadata"]:
        return []
    held = [pod for pod in job_pods(job, pods) if termination(pod) and _has_unfinished_sidecar(pod)]
    message = success_message(job, held)
    if message is not None:
        patch = _patch(job, {"suspend": True})
        patch["metadata"]["annotations"] = {names.RESULT: message}
        return [patch]
    return [
        _patch(pod, {"activeDeadlineSeconds": 1})
        for pod in held
        if pod["status"].get("phase") != "Failed" and pod["spec"].get("activeDeadlineSeconds") != 1
    ]


def replacement_time(job: Object, pods: Sequence[Object]) -> float:
    """Return the Unix time at which to replace a Job whose pod does not terminate, or infinity.

    Kubernetes replaces the pod of a Job with a failure policy only after its kubelet has reported
    its end, even if the pod is deleted by force.
    """
    metadata = job["metadata"]
    is_running = job_state(job, pods) == "Running" and "deletionTimestamp" not in metadata
    if not is_running or names.MAY_OVERLAP not in metadata.get("annotations", {}):
        return math.inf
    return min(map(stranded_at, job_pods(job, pods)), default=math.inf)


def _has_unfinished_sidecar(pod: Object) -> bool:
    """Return whether an ordinary sidecar is still running or has failed."""
    return any(
        each["name"] != CONTAINER
        and each.get("state", {}).get("terminated", {}).get("exitCode") != 0
        for each in pod["status"]["containerStatuses"]
    )


def _patch(item: Object, spec: Manifest) -> Manifest:
    metadata = {key: item["metadata"][key] for key in ("name", "namespace", "uid")}
    return {"kind": item["kind"], "metadata": metadata, "spec": spec}
