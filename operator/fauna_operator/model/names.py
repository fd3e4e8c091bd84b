"""The label keys, annotation keys, ports and owner references that manifests share."""

import hashlib
import re
from typing import Any

import msgspec

from fauna_operator.model.desired import Desired

GROUP = "fauna.dev"
VERSION = "v1beta1"
API_VERSION = f"{GROUP}/{VERSION}"
KIND = "FaunaCluster"

# The syntax that Kubernetes demands.
NAME = re.compile(r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?")
LABEL_VALUE = re.compile(r"[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?")  # also fits a UID
LABEL_KEY = re.compile(f"({NAME.pattern}/)?{LABEL_VALUE.pattern}")

CLUSTER = f"{GROUP}/cluster"
MEMBER_ID = f"{GROUP}/member-id"
ROLE = f"{GROUP}/role"
SERVING = f"{GROUP}/serving"  # on a member's pod: "false" while it is cut off from the leader
COMPONENT = f"{GROUP}/component"
QUARANTINED = f"{GROUP}/quarantined"
BACKUP = f"{GROUP}/backup"
SCHEDULE = f"{GROUP}/schedule"
AUTO_RESTORE = "auto-restore"  # the component of a FaunaRestore that the operator created
RESEED = "reseed"  # the component of a FaunaRestore that reseeds a standby
BASE_BACKUP = "base-backup"  # the component of a FaunaBackup that makes a cluster recoverable
AUTOMATIC_BACKUP = "automatic-backup"  # that of one that keeps the recovery time within its target
DATABASE = f"{GROUP}/database"
MANAGED_BY = "app.kubernetes.io/managed-by"
OPERATOR = "fauna-operator"  # the value of MANAGED_BY
JOB_NAME = "batch.kubernetes.io/job-name"  # set by Kubernetes on the pods of a Job

CLUSTER_UID = f"{GROUP}/cluster-uid"
IDENTITY = f"{GROUP}/identity"
NONCE = f"{GROUP}/nonce"
DIVERGED = f"{GROUP}/diverged"  # on a PVC: "true" if its member differed from a majority
REPLACES = f"{GROUP}/replaces"
AVOIDED_ZONES = f"{GROUP}/avoided-zones"  # on a pod: the zones ruled out for it, with commas
ANY_ZONE = f"{GROUP}/any-zone"  # on a PVC: "true" while its member may use a zone that is full
# On a PVC: the hash of the template with which its member has waited in vain for an autoscaler.
NO_NODE_ADDED = f"{GROUP}/no-node-added"
# On a PVC: the hash of the template with which the scheduler found no node for its member.
REJECTED_TEMPLATE = f"{GROUP}/rejected-template"
# On the operator's Lease: the `digest` of each watched namespace, with commas, or "" for all.
WATCHED = f"{GROUP}/watched-namespaces"
FOR_DRAIN = f"{GROUP}/for-drain"  # on a PVC: "true" if its member replaces one on a drained node
# On a PVC or a safety backup: the UID of the FaunaRestore that it is for. On a FaunaCluster: the
# fingerprint of the FaunaRestore that created it.
RESTORE = f"{GROUP}/restore"
# On a Job: the UID of the PVC that it mounts. On a PVC: its own UID, which a copy does not have.
PVC_UID = f"{GROUP}/pvc-uid"
RECORD = f"{GROUP}/record"  # on a finished FaunaBackup: a copy of its status
RESULT = f"{GROUP}/result"  # on a suspended Job: the termination message of its successful run
MAY_OVERLAP = f"{GROUP}/may-overlap"  # on a Job whose work two pods can safely do at once
RESIZE_ERROR = f"{GROUP}/resize-error"
RESIZE_RETRY_AT = f"{GROUP}/resize-retry-at"
DELETE_AFTER = f"{GROUP}/delete-after"
TEMPLATE_HASH = f"{GROUP}/template-hash"
IMAGE = f"{GROUP}/image"  # on the pod of an image check: the members' image that it checks
REQUESTED_ATTRIBUTES = f"{GROUP}/requested-attributes-class"
REQUESTED_CLASS = f"{GROUP}/requested-storage-class"
REQUESTED_SIZE = f"{GROUP}/requested-size"
CERTIFICATE_REFRESH = f"{GROUP}/certificate-refresh"  # on a pod: "<fingerprint> <Unix time>"
RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"  # as set by `kubectl rollout restart`

PRIMARY, STANDBY = "Primary", "Standby"  # the values of a FaunaCluster's `status.role`

CLIENT_PORT = 8443
ADMIN_PORT = 8444
PEER_PORT = 7500
ARCHIVE_PORT = 8080


def labels(
    desired: Desired, *, component: str = "", member_id: int | None = None
) -> dict[str, str]:
    """Return the labels for an object of a cluster, with its component and member ID if given."""
    result = {CLUSTER: desired.name, MANAGED_BY: OPERATOR}
    if component:
        result[COMPONENT] = component
    if member_id is not None:
        result[MEMBER_ID] = str(member_id)
    return result


def owner(desired: Desired, *, controller: bool = False) -> dict[str, Any]:
    """Return the owner reference by which an object is garbage-collected with its FaunaCluster.

    `blockOwnerDeletion` is never set, so that a foreground deletion cannot hang on these objects.
    """
    reference: dict[str, Any] = {
        "apiVersion": API_VERSION,
        "kind": KIND,
        "name": desired.name,
        "uid": desired.uid,
    }
    return {**reference, "controller": True} if controller else reference


def controller_owner(kind: str, name: str, uid: str) -> dict[str, Any]:
    """Return the owner reference that ties a Job to a FaunaBackup or a FaunaRestore."""
    return {"apiVersion": API_VERSION, "kind": kind, "name": name, "uid": uid, "controller": True}


def digest(manifest: object) -> str:
    """Return a 12-digit hex hash of a manifest, as a value for `TEMPLATE_HASH`."""
    return hashlib.sha256(msgspec.json.encode(manifest, order="deterministic")).hexdigest()[:12]


def ca(cluster: str) -> str:
    """Return the name of the Secret with a cluster's CA, and of the ConfigMap that publishes it."""
    return f"{cluster}-ca"


def member_secret(cluster: str, member_id: int) -> str:
    """Return the name of the Secret with a member's certificate and private key."""
    return f"{cluster}-member-tls-{member_id}"


def client_secret(cluster: str, role: str) -> str:
    """Return the name of the Secret with a cluster's client certificate for one role."""
    return f"{cluster}-{role}-tls"


def replayer(cluster: str) -> str:
    """Return the name of the Deployment that replays the source's log into a standby."""
    return f"{cluster}-replay"


def backup_check_job(desired: Desired, *, role_only: bool) -> str:
    """Return the name of the Job that looks for an earlier cluster's backups, or its role."""
    return f"{desired.name}-find-{'role' if role_only else 'backups'}"


def backup_check_jobs(desired: Desired) -> list[str]:
    """Return both names of `backup_check_job`."""
    return [backup_check_job(desired, role_only=each) for each in (False, True)]


def validation_job(restore: str) -> str:
    """Return the name of the Job that checks that the backup of a FaunaRestore can be restored."""
    return f"{restore}-validate"


def load_job(restore: str) -> str:
    """Return the name of the Job that loads and publishes the database of a FaunaRestore."""
    return f"{restore}-load"


def inspection_job(desired: Desired, pvc_uid: str) -> str:
    """Return the name of the Job that inspects a PVC for this FaunaCluster and no earlier one."""
    return f"{desired.name}-inspect-{digest([desired.uid, pvc_uid])[:8]}"


def move_job(desired: Desired, address: str) -> str:
    """Return the name of the Job that marks the store at `address` as one that a cluster left."""
    return f"{desired.name}-moved-{digest(address)[:8]}"
