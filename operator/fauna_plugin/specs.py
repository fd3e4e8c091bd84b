"""Typed reads and changes of specs, so that mypy checks the names of their fields.

A field that does not decode reads as its default, because the CRDs may be newer than the plugin.
"""

from typing import Literal, TypedDict

from fauna_operator.model.api.backup import BackupSpec
from fauna_operator.model.api.cluster.spec import Spec
from fauna_operator.model.api.common import decode_leniently
from fauna_operator.model.objects import Object
from fauna_plugin.kubectl import CLUSTER, Kubectl


class SpecPatch(TypedDict, total=False):
    """The fields of a FaunaCluster's spec that commands set."""

    auth: dict[Literal["rootSecretOverlap"], str]
    deletionProtection: bool
    hibernated: bool
    paused: bool
    podDisruptionBudget: dict[Literal["enabled"], bool]
    restartRequestedAt: str
    storage: dict[Literal["storageClassName"], str]
    tls: dict[Literal["caRotation"], dict[Literal["requestedAt", "immediate"], str | bool]]


def cluster_spec(cluster: Object) -> Spec:
    """Return the spec of a FaunaCluster, without resolving its image or its stores."""
    return decode_leniently(cluster["spec"], Spec, {"storage": {"size": ""}})


def backup_spec(backup: Object) -> BackupSpec:
    """Return the spec of a FaunaBackup."""
    return decode_leniently(backup["spec"], BackupSpec, {"clusterRef": {"name": ""}})


def change_spec(kubectl: Kubectl, name: str, patch: SpecPatch) -> None:
    """Merge `patch` into the spec of the FaunaCluster `name`."""
    kubectl.set_spec(CLUSTER, name, dict(patch))
