"""The manifest of the Job that reads a copied volume without starting a member on it."""

from fauna_operator.model import Desired, Pvc, names
from fauna_operator.model.containers import CONTAINER
from fauna_operator.model.objects import Manifest
from fauna_operator.render.customize import customize_workload, pod_template
from fauna_operator.render.pods import DATA_DIR
from fauna_operator.render.security import container_security_context, pod_security_context

BACKOFF_LIMIT = 3
FINISHED_JOB_TTL_S = 600  # its pod blocks the deletion of the PVC, and the Job is safe to repeat


def inspection_job(desired: Desired, pvc: Pvc) -> Manifest:
    """Return the Job that reports the identity and the last log entry on a volume."""
    image, scheduling = desired.spec.image, desired.spec.scheduling
    labels = names.labels(desired, component="inspect")
    # Without `readOnly`, the kubelet would change the group of a stranger's files.
    claim = {"claimName": pvc.name, "readOnly": not pvc.labelled}
    container = {
        "name": CONTAINER,
        "image": image.reference,
        "imagePullPolicy": image.pull_policy,
        "args": ["inspect", "--summary", DATA_DIR],
        "resources": {
            "requests": {"ephemeral-storage": "64Mi", **desired.spec.resources.requests},
            "limits": dict(desired.spec.resources.limits),
        },
        "securityContext": container_security_context(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": [{"name": "data", "mountPath": DATA_DIR, "readOnly": True}],
    }
    pod = {
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "restartPolicy": "Never",
        "securityContext": pod_security_context(),
        "containers": [container],
        "volumes": [{"name": "data", "persistentVolumeClaim": claim}],
        "imagePullSecrets": [{"name": name} for name in image.pull_secrets],
        "nodeSelector": scheduling.node_selector,
        "tolerations": list(scheduling.tolerations),
    }
    job = {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {
            "name": names.inspection_job(desired, pvc.uid),
            "namespace": desired.namespace,
            "labels": labels,
            "annotations": {names.PVC_UID: pvc.uid},
            "ownerReferences": [names.owner(desired, controller=True)],
        },
        "spec": {
            "backoffLimit": BACKOFF_LIMIT,
            "ttlSecondsAfterFinished": FINISHED_JOB_TTL_S,
            "template": {"metadata": {"labels": labels}, "spec": pod},
        },
    }
    return customize_workload(job, pod_template(desired.spec, "restore"))
