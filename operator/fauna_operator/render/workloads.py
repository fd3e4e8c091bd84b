"""The builders of every Job, and of every pod that runs a `faunadb` command other than `serve`.

These pods are unprivileged and have no service account token. A command writes its result to
the termination message, where `controllers/job/observe.py` reads it. If a command fails without
doing so, Kubernetes puts the end of its output there.

Note: the template hash of a workload is a digest of its pod, so it depends even on the order of the
volumes. A golden test pins every manifest.
"""

from collections.abc import Sequence
from typing import NamedTuple

from fauna_operator.model import Spec, names
from fauna_operator.model.objects import CONTAINER, Manifest, Object
from fauna_operator.render.customize import customize_workload
from fauna_operator.render.scratch import RESERVED_VARIABLE, reservation
from fauna_operator.render.security import container_security_context, pod_security_context

BACKOFF_LIMIT = 3
GRACE_S = 10
# A command exits with this code if a retry cannot help, because its pod has `PERMANENT_CODE_ENV`.
PERMANENT_EXIT_CODE = 65
PERMANENT_CODE_ENV = {"name": "FAUNADB_PERMANENT_EXIT_CODE", "value": str(PERMANENT_EXIT_CODE)}
EX_USAGE = 64  # for a command line that cannot be parsed, in spite of that variable
NODE_FAILURE_TAINTS = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")
NODE_FAILURE_TOLERATED_S = 15  # Kubernetes' default is 300


class PodSettings(NamedTuple):
    """The image of a pod, and how to pull it."""

    image: str
    pull_policy: str
    pull_secrets: Sequence[str]

    @classmethod
    def of_members(cls, spec: Spec) -> PodSettings:
        """Return the settings of a cluster's members."""
        return cls(spec.image.reference, spec.image.pull_policy, spec.image.pull_secrets)


def command_pod(
    settings: PodSettings,
    args: Sequence[str],
    *,
    resources: Manifest,
    volumes: Sequence[Manifest],
    mounts: Sequence[Manifest],
    grace_s: int = GRACE_S,
) -> Manifest:
    """Return the `spec` of a pod that runs `faunadb ARGS` once."""
    container = {
        "name": CONTAINER,
        "image": settings.image,
        "imagePullPolicy": settings.pull_policy,
        "args": list(args),
        "resources": resources,
        "securityContext": container_security_context(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": list(mounts),
    }
    spec: Manifest = {
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "restartPolicy": "Never",
        "securityContext": pod_security_context(),
        "containers": [container],
        "volumes": list(volumes),
    }
    if settings.pull_secrets:
        spec["imagePullSecrets"] = [{"name": name} for name in settings.pull_secrets]
    spec["terminationGracePeriodSeconds"] = grace_s
    return spec


def with_early_eviction(pod: Manifest) -> Manifest:
    """Return the `spec` of a pod that Kubernetes evicts soon after its node has failed.

    The node may only be cut off, so the pod must be safe to run beside its successor.
    """
    brief = {"effect": "NoExecute", "tolerationSeconds": NODE_FAILURE_TOLERATED_S}
    tolerations = [{"key": key, "operator": "Exists", **brief} for key in NODE_FAILURE_TAINTS]
    return {**pod, "tolerations": tolerations}


def _with_variable(pod: Manifest, variable: Manifest) -> Manifest:
    (container,) = pod["containers"]
    env = [*container.get("env", ()), variable]
    return {**pod, "containers": [{**container, "env": env}]}


def job(
    metadata: Manifest,
    pod: Manifest,
    template: Object,
    *,
    may_overlap: bool,
    backoff_limit: int = BACKOFF_LIMIT,
    deadline_s: int | None = None,
    finished_ttl_s: int | None = None,
    fails_fast: bool = False,
    survives_disruption: bool = False,
    scratch_bytes: int = 0,
) -> Manifest:
    """Return a Job that runs the result of `command_pod`, with the user's `template` applied.

    The pods get the labels in `metadata`. A duration of None is unlimited. If it
    `fails_fast`, the code `EX_USAGE` or `PERMANENT_EXIT_CODE` fails the Job without a retry. If
    it `survives_disruption`, an evicted pod does not count as a failure, and is replaced only after
    it has terminated. `scratch_bytes` are reserved in the pod's volume `scratch`.

    `may_overlap` declares that a pod on an unreachable node does no damage if it continues at any
    later time. The Job controller then deletes the Job, and its owner must create it again.
    """
    if may_overlap:
        annotations = {**metadata.get("annotations", {}), names.MAY_OVERLAP: "true"}
        metadata = {**metadata, "annotations": annotations}
        pod = with_early_eviction(pod)
    rules: list[Manifest] = []
    if scratch_bytes:
        pod = _with_variable(pod, {"name": RESERVED_VARIABLE, "value": str(scratch_bytes)})
    if fails_fast:
        pod = _with_variable(pod, PERMANENT_CODE_ENV)
        values = [EX_USAGE, PERMANENT_EXIT_CODE]
        codes = {"containerName": CONTAINER, "operator": "In", "values": values}
        rules.append({"action": "FailJob", "onExitCodes": codes})
    if survives_disruption:
        disrupted = [{"type": "DisruptionTarget", "status": "True"}]
        rules.append({"action": "Ignore", "onPodConditions": disrupted})
    spec = {
        "backoffLimit": backoff_limit,
        "activeDeadlineSeconds": deadline_s,
        "ttlSecondsAfterFinished": finished_ttl_s,
        "podReplacementPolicy": "Failed" if survives_disruption else None,
        "podFailurePolicy": {"rules": rules} if rules else None,
        "template": {"metadata": {"labels": metadata["labels"]}, "spec": pod},
    }
    manifest = {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": metadata,
        "spec": {field: value for field, value in spec.items() if value is not None},
    }
    customized = customize_workload(manifest, template)
    if not scratch_bytes:
        return customized
    return customize_workload(
        customized, reservation(customized["spec"]["template"], scratch_bytes)
    )
