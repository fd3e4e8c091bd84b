"""The manifest of the Job that reads a copied volume without starting a member on it."""

from fauna_operator.model import Desired, Pvc, names
from fauna_operator.model.objects import Manifest
from fauna_operator.render.customize import pod_template
from fauna_operator.render.pods import DATA_DIR, member_resources
from fauna_operator.render.workloads import (
    PodSettings,
    command_pod,
    job,
)

FINISHED_JOB_TTL_S = 600  # its pod blocks the deletion of the PVC, and the Job is safe to repeat


def inspection_job(desired: Desired, pvc: Pvc) -> Manifest:
    """Return the Job that reports the identity and the last log entry on a volume."""
    # Without `readOnly`, the kubelet would change the group of a stranger's files.
    claim = {"claimName": pvc.name, "readOnly": not pvc.labelled}
    pod = command_pod(
        PodSettings.of_members(desired.spec),
        ["volume", "inspect", "--summary", DATA_DIR],
        resources=member_resources(desired.spec),
        volumes=[{"name": "data", "persistentVolumeClaim": claim}],
        mounts=[{"name": "data", "mountPath": DATA_DIR, "readOnly": True}],
    )
    metadata = {
        "name": names.inspection_job(desired, pvc.uid),
        "namespace": desired.namespace,
        "labels": names.labels(desired, component="inspect"),
        "annotations": {names.PVC_UID: pvc.uid},
        "ownerReferences": [names.owner(desired, controller=True)],
    }
    template = pod_template(desired.spec, "restore")
    return job(metadata, pod, template, may_overlap=False, finished_ttl_s=FINISHED_JOB_TTL_S)
