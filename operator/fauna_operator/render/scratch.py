"""The scratch space of a Job that writes a copy of a cluster's data.

The first Job is sized from the state that the members report, or gets the minimum if it copies only
one database. Its command compares that size with the data. If the data is larger, the command
reports the size that it needs, and the controller replaces the Job.
"""

import math
from fractions import Fraction

from fauna_operator.model import names
from fauna_operator.model.api.cluster.members import Storage
from fauna_operator.model.api.units import quantity
from fauna_operator.model.objects import CONTAINER, Manifest, container_spec
from fauna_operator.render.identity import claim_spec

SCRATCH = "/scratch"
MOUNT = {"name": "scratch", "mountPath": SCRATCH}
SCRATCH_JOB_TTL_S = 300  # a finished pod keeps its PVC; a result that is lost is produced again
NODE_DISK = "ephemeral-storage"
RESERVED_VARIABLE = "FAUNADB_SCRATCH_RESERVED_BYTES"
LIMIT_VARIABLE = "FAUNADB_SCRATCH_LIMIT_BYTES"
MIB = 2**20
GROWTH_FACTOR = Fraction(5, 4)  # for the writes that arrive while the Job runs
OVERHEAD_BYTES = 128 * MIB  # the log and the reserves of a test restore


def estimated_bytes(state_bytes: int, reported_bytes: int) -> int:
    """Return the space for a copy of a state, or for the need that an earlier Job has reported.

    Each argument is 0 if it is unknown.

    >>> [estimated_bytes(*each) // MIB for each in ((0, 0), (1024 * MIB, 0), (MIB, 1024 * MIB))]
    [128, 1408, 1152]
    """
    return max(math.ceil(state_bytes * GROWTH_FACTOR), reported_bytes) + OVERHEAD_BYTES


def scratch_volume(volumes: Storage | None, size_bytes: int) -> Manifest:
    """Return a Job's temporary space: a PVC of the class in `volumes`, or else an `emptyDir`.

    The PVC has no cluster label, which would protect it from deletion like that of a member.
    """
    if volumes is None:
        return {"name": "scratch", "emptyDir": {}}
    metadata = {"labels": {names.COMPONENT: "scratch"}}
    claim = {"metadata": metadata, "spec": claim_spec(volumes, _in_mib(size_bytes))}
    return {"name": "scratch", "ephemeral": {"volumeClaimTemplate": claim}}


def reservation(pod: Manifest, size_bytes: int) -> Manifest:
    """Return the pod template that reserves `size_bytes` if `pod` writes to its node's disk.

    `pod` already has the user's template, which can replace the volume and set resources.
    """
    volume = next(each for each in pod["spec"]["volumes"] if each["name"] == "scratch")
    directory = volume.get("emptyDir")
    if not isinstance(directory, dict) or directory.get("medium"):
        return {}
    container: Manifest = {"name": CONTAINER}
    if limit_bytes := int(quantity(str(directory.get("sizeLimit")))):
        container["env"] = [{"name": LIMIT_VARIABLE, "value": str(limit_bytes)}]
        size_bytes = min(size_bytes, limit_bytes)
    container["resources"] = {
        part: {NODE_DISK: _in_mib(quantity(configured) + size_bytes)}
        for part in ("requests", "limits")
        if (configured := node_disk(pod, part))
    }
    return {"spec": {"containers": [container]}}


def node_disk(pod: Manifest, part: str) -> str:
    """Return the disk space in the "requests" or "limits" of the operator's container, or ""."""
    resources = container_spec(pod).get("resources")
    values = resources.get(part) if isinstance(resources, dict) else None
    return str(values.get(NODE_DISK, "")) if isinstance(values, dict) else ""


def _in_mib(size_bytes: Fraction | int) -> str:
    return f"{math.ceil(size_bytes / MIB)}Mi"
