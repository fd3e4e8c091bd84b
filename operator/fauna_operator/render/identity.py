"""The identity ConfigMap and the member PVCs, which both carry the cluster identity.

Neither has an owner reference. They outlive the FaunaCluster, so that deleting it by mistake does
not delete any data.
"""

import msgspec

from fauna_operator.model import ClusterIdentity, Desired, names
from fauna_operator.model.api.cluster.members import Storage
from fauna_operator.model.objects import Manifest

ROLE_ENTRY = "role.json"


def encode_identity(identity: ClusterIdentity) -> str:
    """Encode an identity as one line of JSON.

    >>> decode_identity(encode_identity(ClusterIdentity("ab", 1, 1, 4, True))).next_member_id
    4
    """
    return msgspec.json.encode(identity).decode()


def decode_identity(text: str) -> ClusterIdentity:
    """Decode the output of `encode_identity`. Raises `msgspec.DecodeError` if it is malformed."""
    return msgspec.json.decode(text, type=ClusterIdentity)


def identity_config_map(desired: Desired, identity: ClusterIdentity) -> Manifest:
    """Return the ConfigMap `{cluster}-identity`. The members mount its entry for the role."""
    data = {"identity": encode_identity(identity)}
    if identity.cluster_role is not None:
        data[ROLE_ENTRY] = msgspec.json.encode(identity.cluster_role).decode()
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {
            "name": f"{desired.name}-identity",
            "namespace": desired.namespace,
            "labels": names.labels(desired, component="identity"),
            "annotations": {names.CLUSTER_UID: desired.uid},
        },
        "data": data,
    }


def pvc_annotations(desired: Desired, identity: ClusterIdentity) -> dict[str, str]:
    """Return the annotations that tie a PVC to its cluster."""
    return {names.CLUSTER_UID: desired.uid, names.IDENTITY: encode_identity(identity)}


def member_pvc(
    desired: Desired,
    identity: ClusterIdentity,
    member_id: int,
    size: str,
    *,
    replaces: int = 0,
    is_for_drain: bool = False,
) -> Manifest:
    """Return the manifest of a member's PVC. `replaces` is the ID of a voter, or 0."""
    annotations = pvc_annotations(desired, identity)
    storage = desired.spec.storage
    annotations[names.REQUESTED_SIZE] = storage.size
    if storage.storage_class_name is not None:
        annotations[names.REQUESTED_CLASS] = storage.storage_class_name
    if storage.volume_attributes_class_name is not None:
        annotations[names.REQUESTED_ATTRIBUTES] = storage.volume_attributes_class_name
    if replaces:
        annotations[names.REPLACES] = str(replaces)
    if is_for_drain:
        annotations[names.FOR_DRAIN] = "true"
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {
            "name": desired.pvc_name(member_id),
            "namespace": desired.namespace,
            "labels": names.labels(desired, component="member", member_id=member_id),
            "annotations": annotations,
        },
        "spec": claim_spec(storage, size),
    }


def claim_spec(storage: Storage, size: str) -> Manifest:
    """Return the `spec` of a PVC with the cluster's classes."""
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": size}},
        "storageClassName": storage.storage_class_name,
        "volumeAttributesClassName": storage.volume_attributes_class_name,
    }
    return {field: value for field, value in spec.items() if value is not None}
