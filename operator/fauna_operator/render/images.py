"""The images of a spec, the pod that checks new ones, and the spec from which Jobs are rendered.

The check runs `faunadb serve --help` through the image's entrypoint, which loads the member's
program. It then reads the feature level with the image's Python, because no released version has a
command that writes it to the termination message, and the operator may not read logs.
"""

from msgspec.structs import replace

from fauna_operator.model import Desired, Spec, names
from fauna_operator.model.api.cluster.status import ClusterStatus
from fauna_operator.model.images import COMPONENT, ImageRecord, with_reference
from fauna_operator.model.objects import CONTAINER, Manifest, container_spec
from fauna_operator.render.customize import KINDS, PROBES, customize, pod_template
from fauna_operator.render.pods import SAFE_TO_EVICT, job_resources
from fauna_operator.render.restrictions import pod_images
from fauna_operator.render.workloads import PodSettings, command_pod, with_early_eviction

START_CONTAINER = f"{CONTAINER}-start"
REPORT_LEVEL = (
    "import json, sys; from faunadb.model.codec import FEATURE_LEVEL as level; "
    "json.dump({'feature_level': level}, report := open(sys.argv[1], 'w')); report.close()"
)
# A sidecar only has to start. It has no member to probe, and must not compete for a host port.
OMITTED_FIELDS = (*PROBES, "lifecycle", "ports", "restartPolicy", "restartPolicyRules")


def images_of(spec: Spec, *kinds: str) -> set[str]:
    """Return the images of the pods of `kinds`, or else of all kinds."""
    templates = (pod_template(spec, kind).get("spec", {}) for kind in kinds or KINDS)
    return {spec.image.reference}.union(*map(pod_images, templates))


def with_proven_images(desired: Desired, status: ClusterStatus) -> Desired:
    """Return the state from which the archiver, the replayer and the Jobs are rendered.

    A spec without a new image applies at once, even if the status does not describe it yet.
    """
    spec = desired.spec
    if (proven := ImageRecord.from_status(status).proven) is not None:
        kept = proven.applied_to(spec)
        is_new = spec.image.reference != kept.image.reference or images_of(spec) - images_of(kept)
        return replace(desired, spec=kept) if is_new else desired
    # An upgraded operator has a new default image before it has written the record.
    if (earlier := status.get("image", spec.image.reference)) != spec.image.reference:
        return replace(desired, spec=replace(spec, image=with_reference(spec.image, earlier)))
    return desired


def check_pod(desired: Desired, kind: str, images: set[str]) -> Manifest:
    """Return the pod that starts the members' program, and the sidecars of `kind` with `images`.

    It has the template of that kind, so it pulls the images as those pods will. It has the
    resources of a backup Job, for which the quota and the limits of a namespace already allow.
    """
    spec = desired.spec
    own = command_pod(
        PodSettings.of_members(spec),
        ["serve", "--help"],
        resources=job_resources("backup"),
        volumes=[],
        mounts=[],
        grace_s=1,
    )
    metadata = {
        "name": f"{desired.name}-{COMPONENT}-{kind}",
        "namespace": desired.namespace,
        "labels": names.labels(desired, component=COMPONENT),
        "annotations": {names.IMAGE: spec.image.reference, SAFE_TO_EVICT: "true"},
        "ownerReferences": [names.owner(desired, controller=True)],
    }
    pod: Manifest = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata,
        "spec": with_early_eviction(own),
    }
    defaults = pod_template(replace(spec, pod_templates={}), "backup")  # the CPU limit and nodes
    pod = customize(customize(pod, defaults), pod_template(spec, kind))
    program = container_spec(pod)
    report = {"command": ["python3", "-c", REPORT_LEVEL], "args": ["/dev/termination-log"]}
    sidecars = [
        {field: value for field, value in each.items() if field not in OMITTED_FIELDS}
        for each in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"])
        if each is not program and each.get("image") in images - {spec.image.reference}
    ]
    pod["spec"]["initContainers"] = [program | {"name": START_CONTAINER}]
    pod["spec"]["containers"] = [program | report, *sidecars]
    annotations = pod["metadata"]["annotations"]
    annotations[names.TEMPLATE_HASH] = names.digest(pod)
    annotations[names.RESTARTED_AT] = spec.restart_requested_at
    return pod
