"""The observation of a Job, for every controller that runs one."""

from collections.abc import Callable, Sequence

import msgspec

from fauna_operator.clients.diagnosis import diagnose_job
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.controllers.job.outcome import (
    blocked_hash,
    external_failure,
    job_pods,
    job_state,
    success_message,
)
from fauna_operator.model import Job, names
from fauna_operator.model.api.units import epoch
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.objects import Manifest, Object, termination
from fauna_operator.model.problems import Problem
from fauna_operator.model.results.failure import Failure, last_line
from fauna_operator.render.ownership import belongs_to_cluster
from fauna_operator.render.scratch import NODE_DISK, node_disk

DETAIL_CHARS_MAX = 500  # of a last line that is not a `Failure`

# Returns the message of a failed Job, given the Job and its own pods, oldest first.
DescribeFailure = Callable[[Object, Sequence[Object]], str]


def describe_failure(job: Object, pods: Sequence[Object]) -> str:
    """Return the error of the last pod that exited, or else that of the Job's condition."""
    message = str(find_condition(job.get("status", {}), "Failed", "True").get("message", ""))
    exits = [ended for pod in pods if (ended := termination(pod))]
    if exits:
        failure = Failure.from_message(exits[-1].get("message", ""), DETAIL_CHARS_MAX)
        message = str(failure) or message
    return external_failure(job, pods) or message


async def read_job(kube: KubernetesReader, namespace: str, name: str, cluster: str) -> Job | None:
    """Read a Job and its pods. Returns None if the Job does not exist.

    Of a Job that does not belong to `cluster`, only the name and the version are returned.
    """
    job = await kube.get("Job", namespace, name)
    if job is None:
        return None
    if not belongs_to_cluster(job, cluster):
        return Job(name, job["metadata"]["uid"], job["metadata"]["resourceVersion"])
    pods = await kube.find("Pod", namespace, {names.JOB_NAME: name})
    return await observe_job(kube, job, pods)


async def observe_job(
    kube: KubernetesReader,
    job: Object,
    pods: Sequence[Object],
    describe: DescribeFailure = describe_failure,
) -> Job:
    """Return the result of `parse_job`, with the reason that an unfinished Job is not running."""
    parsed = parse_job(job, pods, describe)
    if parsed.state != "Running":
        return parsed
    own_pods = job_pods(job, pods)
    problem = await diagnose_job(kube, job, own_pods)
    if problem is not None and NODE_DISK in problem.detail:
        problem = _with_scratch_advice(problem, job["spec"]["template"])
    blocked = blocked_hash(job, own_pods, problem)
    return msgspec.structs.replace(parsed, problem=problem, blocked_hash=blocked)


def _with_scratch_advice(problem: Problem, pod: Manifest) -> Problem:
    """Add the size and the remedy to the problem of a pod that has its scratch space on a node."""
    if not any(each["name"] == "scratch" and "emptyDir" in each for each in pod["spec"]["volumes"]):
        return problem
    advice = (
        f"(the Job needs {node_disk(pod, 'requests')} of its node's disk; make room, or set "
        "spec.backup.scratchVolume of the FaunaCluster to StorageClass)"
    )
    return msgspec.structs.replace(problem, detail=f"{advice} {problem.detail}")


def _needed_bytes(pods: Sequence[Object]) -> int:
    failures = (Failure.from_message(termination(pod).get("message", "")) for pod in pods)
    return max((each.needed_bytes for each in failures), default=0)


def parse_job(
    job: Object, pods: Sequence[Object], describe: DescribeFailure = describe_failure
) -> Job:
    """Parse a Job, taking its result or error from those of `pods` that it owns."""
    metadata = job["metadata"]
    status = job.get("status", {})
    state = job_state(job, pods)
    annotations = metadata.get("annotations", {})
    failure = find_condition(status, "Failed", "True")
    failed_at = failure.get("lastTransitionTime")
    return Job(
        name=metadata["name"],
        uid=metadata["uid"],
        resource_version=metadata["resourceVersion"],
        pvc_uid=annotations.get(names.PVC_UID, ""),
        state=state,
        reason=failure.get("reason", ""),
        message=describe(job, job_pods(job, pods)) if state == "Failed" else "",
        failed=int(status.get("failed", 0)),
        failed_at=epoch(failed_at) if failed_at and state == "Failed" else 0.0,
        failed_hash=annotations.get(names.TEMPLATE_HASH, "") if state == "Failed" else "",
        needed_bytes=_needed_bytes(job_pods(job, pods)) if state == "Failed" else 0,
        deleting="deletionTimestamp" in metadata,
        output=last_line(success_message(job, pods) or ""),
    )
