"""Application of `spec.podTemplates` to the pods of members, Jobs and the log archiver.

A template is a partial pod that is merged into the pod that the operator renders:

- Objects are merged field by field, and other values replace the operator's.
- The lists in `MERGE_KEYS` are merged item by item. Other lists are appended to the operator's.
- A pod `securityContext` also removes the operator's user and group IDs, as in CloudNativePG.

The functions accept any JSON, because the CRD does not describe the fields of a pod. A template
that `template_error` rejects is never applied. Callers check it first and report the error.
"""

import posixpath
from collections import Counter
from collections.abc import Iterator, Mapping
from functools import reduce
from typing import Any

import msgspec

from fauna_operator.model import Spec, names
from fauna_operator.model.api.units import quantity
from fauna_operator.model.objects import CONTAINER, Manifest, container_spec

KINDS = ("member", "backup", "restore", "archive")
MERGE_KEYS = {
    "containers": "name",
    "env": "name",
    "initContainers": "name",
    "topologySpreadConstraints": "topologyKey",
    "volumeMounts": "mountPath",
    "volumes": "name",
}
REPLACED_ITEMS = ("env", "volumes")  # each item has one source, so two items cannot be merged
REPLACED_LISTS = ("args", "command", "nodeSelectorTerms")  # appending would change their meaning
ID_FIELDS = ("runAsUser", "runAsGroup", "fsGroup")
PROBES = ("startupProbe", "livenessProbe", "readinessProbe")
SUPERSEDED = "it is not working, and its pod template has changed"
JOB_CPU_MIN = "100m"  # the largest default CPU request of a backup or archiver pod

PROTECTED_POD_FIELDS = ("hostname", "subdomain", "restartPolicy", "activeDeadlineSeconds")
PROTECTED_CONTAINER_FIELDS = (
    *("image", "command", "args", "ports", "restartPolicy", "restartPolicyRules"),
    *("terminationMessagePath", "terminationMessagePolicy", "volumeDevices", "workingDir"),
)
PROBE_HANDLERS = ("exec", "grpc", "httpGet", "tcpSocket")
PROTECTED_VOLUMES = (
    "data",
    "tls",
    "client-tls",
    "root",
    "role",
    "store",
    "store-ca",
    "backups",
    "backup-keys",
)
REPLACEABLE_VOLUMES = ("tmp", "scratch")
PROTECTED_DIRECTORIES = ("/var/lib/faunadb", "/etc/faunadb", "/backups")


class _Named(msgspec.Struct):
    name: str


class _Mount(msgspec.Struct, rename="camel"):
    mount_path: str
    name: str = ""


class _Container(_Named, rename="camel"):
    env: list[_Named] = []
    volume_mounts: list[_Mount] = []
    startup_probe: Manifest = {}
    liveness_probe: Manifest = {}
    readiness_probe: Manifest = {}


class _PodSpec(msgspec.Struct, rename="camel"):
    """The shape of the fields that this module reads. The API server validates the others."""

    containers: list[_Container] = []
    init_containers: list[_Container] = []
    volumes: list[_Named] = []
    security_context: Manifest = {}


def pod_template(spec: Spec, kind: str) -> Manifest:
    """Return the template for one of `KINDS`, merged over `all`. Returns {} if it is invalid."""
    if template_error(spec, kind):
        return {}
    layers = [layer for _, layer in _layers(spec, kind)]
    cpu = spec.resources.limits.get("cpu")
    if cpu is not None and kind in ("backup", "archive"):
        # A ResourceQuota on limits.cpu rejects every pod that has no such limit.
        limit = max(str(cpu), JOB_CPU_MIN, key=quantity)
        container = {"name": CONTAINER, "resources": {"limits": {"cpu": limit}}}
        layers.insert(0, {"spec": {"containers": [container]}})
    if kind != "member" and (scheduling := _scheduling(spec)):
        layers.insert(0, {"spec": scheduling})
    template: Manifest = reduce(_merge, layers, {})
    return template


def _scheduling(spec: Spec) -> Manifest:
    """Return the pod fields of `spec.scheduling` that apply to every kind of pod.

    As part of the template, they are also recorded for the Job that deletes a backup.
    """
    fields = {
        "nodeSelector": spec.scheduling.node_selector,
        "tolerations": list(spec.scheduling.tolerations),
        "priorityClassName": spec.scheduling.priority_class_name,
    }
    return {field: value for field, value in fields.items() if value}


def is_customized(spec: Spec, kind: str) -> bool:
    """Return whether the user has written a template that applies to `kind`."""
    return bool(_layers(spec, kind))


def template_error(spec: Spec, kind: str) -> str:
    """Return why a template for `kind` is malformed or sets protected fields, or "" if neither."""
    for name, layer in _layers(spec, kind):
        try:
            shape = msgspec.convert(layer.get("spec", {}), _PodSpec)
        except msgspec.ValidationError as error:
            return f"spec.podTemplates.{name}.spec is malformed: {error}"
        if repeated := _repeated_container(shape):
            return (
                f"spec.podTemplates.{name} names a second container {repeated}; give each "
                "container and init container one entry and a name of its own"
            )
        if protected := ", ".join(_protected_fields(layer)):
            return (
                f"spec.podTemplates.{name} sets {protected}, which the operator manages; "
                "remove that from the template"
            )
    return ""


def customize(pod: Manifest, template: Mapping[str, Any]) -> Manifest:
    """Return a copy of `pod`, a pod or the pod template of a workload, with `template` applied."""
    result: Manifest = msgspec.to_builtins(_merge(pod, dict(template)))  # a fast deep copy
    security = template.get("spec", {}).get("securityContext")
    if security is not None:
        for field in set(ID_FIELDS) - set(security):
            del result["spec"]["securityContext"][field]
    _add_missing_volumes(result["spec"])
    if result["spec"]["securityContext"].get("fsGroup") is None:
        # The files then belong to root. Only containers that mount the volume can see them.
        for volume in result["spec"]["volumes"]:
            if volume["name"] in PROTECTED_VOLUMES and "secret" in volume:
                volume["secret"]["defaultMode"] = 0o444
    for probe in set(PROBES) - set(container_spec(pod)):
        container_spec(result).pop(probe, None)  # timings for a probe that this pod does not have
    return result


def customize_workload(workload: Manifest, template: Mapping[str, Any]) -> Manifest:
    """Return a Job or Deployment with `template` applied to its pods.

    The workload itself also gets the labels and annotations, because policies often check both.
    Its annotation `TEMPLATE_HASH` identifies the resulting pod.
    """
    pod = customize(workload["spec"]["template"], template)
    metadata = _merge(workload["metadata"], template.get("metadata", {}))
    metadata = _merge(metadata, {"annotations": {names.TEMPLATE_HASH: names.digest(pod)}})
    return {**workload, "metadata": metadata, "spec": {**workload["spec"], "template": pod}}


def supersedes(job: Manifest, blocked_hash: str) -> bool:
    """Return whether the manifest `job` should replace a Job that cannot start or has failed.

    The pod template of a Job is immutable, so a corrected spec takes effect only in a new Job.
    """
    return blocked_hash not in ("", job["metadata"]["annotations"][names.TEMPLATE_HASH])


def _add_missing_volumes(spec: Manifest) -> None:
    """Add an empty volume for each mount of an operator's volume that this kind of pod lacks."""
    containers = (*spec["containers"], *spec.get("initContainers", ()))
    mounted = {mount.get("name") for each in containers for mount in each.get("volumeMounts", ())}
    absent = {*PROTECTED_VOLUMES, *REPLACEABLE_VOLUMES} - {each["name"] for each in spec["volumes"]}
    spec["volumes"] += [{"name": name, "emptyDir": {}} for name in sorted(mounted & absent)]


def _layers(spec: Spec, kind: str) -> list[tuple[str, Manifest]]:
    """Return the name and content of each non-empty template for `kind`, the general one first."""
    templates = spec.pod_templates
    layers = [
        (name, msgspec.to_builtins(templates[name])) for name in ("all", kind) if name in templates
    ]
    return [(name, layer) for name, layer in layers if layer]


def _repeated_container(shape: _PodSpec) -> str:
    """Return a name that two containers would have, or "".

    Every entry with the name of the operator's container is merged into it, but only the first is
    checked for protected fields.
    """
    counts = Counter(each.name for each in shape.containers)
    counts[CONTAINER] = max(counts[CONTAINER], 1)
    counts.update(each.name for each in shape.init_containers)
    return next((name for name, count in counts.items() if count > 1), "")


def _overlaps_protected_directory(mount_path: str) -> bool:
    """Return whether a mount is at, below or above a protected directory, however it is spelled.

    >>> [_overlaps_protected_directory(p) for p in ("/tmp/..//backups/a", "etc", "/etc/ssl")]
    [True, True, False]
    """
    path = posixpath.normpath("/" + mount_path.lstrip("/"))
    return any(posixpath.commonpath((path, each)) in (path, each) for each in PROTECTED_DIRECTORIES)


def _protected_fields(layer: Manifest) -> Iterator[str]:
    """Yield a description of each field of a well-formed template that must not be set."""
    for part, entries in layer.get("metadata", {}).items():
        for key in entries:
            if key.startswith(f"{names.GROUP}/") or key == names.MANAGED_BY:
                yield f"metadata.{part}[{key}]"
    spec, own = layer.get("spec", {}), container_spec(layer)
    yield from (f"spec.{field}" for field in PROTECTED_POD_FIELDS if field in spec)
    for volume in spec.get("volumes", ()):
        if volume["name"] in PROTECTED_VOLUMES:
            yield f"the volume {volume['name']}"
    fields = [field for field in PROTECTED_CONTAINER_FIELDS if field in own]
    fields += [f"{p}.{each}" for p in PROBES for each in PROBE_HANDLERS if each in own.get(p, ())]
    fields += [
        f"a mount at {mount['mountPath']}"
        for mount in own.get("volumeMounts", ())
        if _overlaps_protected_directory(mount["mountPath"])
    ]
    yield from (f"{field} of the container {CONTAINER}" for field in fields)


def _merge(base: Any, overlay: Any, field: str = "") -> Any:
    """Merge two values of `field`. The result may share parts with both."""
    if isinstance(base, dict) and isinstance(overlay, dict):
        return base | {key: _merge(base.get(key), value, key) for key, value in overlay.items()}
    if not (isinstance(base, list) and isinstance(overlay, list)) or field in REPLACED_LISTS:
        return overlay
    key, merged = MERGE_KEYS.get(field), list(base)

    def identity(item: Any) -> bytes:
        value = item.get(key) if key and isinstance(item, dict) else item
        return msgspec.json.encode(value, order="sorted")

    # A dictionary, because searching a user's long lists would block the operator.
    positions = {identity(item): at for at, item in reversed(list(enumerate(base)))}
    for item in overlay:
        if (at := positions.get(identity(item))) is not None:
            merged[at] = item if field in REPLACED_ITEMS else _merge(merged[at], item)
        else:
            merged.append(item)
    return merged
