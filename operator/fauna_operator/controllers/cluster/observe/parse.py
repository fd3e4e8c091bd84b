"""Conversion of Kubernetes objects into the values of `fauna_operator.model`.

These functions perform no I/O; `observe.py` fetches the objects. Users can edit annotations and
status, so an identity, date or certificate that cannot be parsed is treated as absent.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress

import msgspec

from fauna_operator import pki
from fauna_operator.model import (
    Certificate,
    ClusterIdentity,
    Desired,
    MemberResponse,
    Pod,
    Pvc,
    Watermark,
    names,
)
from fauna_operator.model.api.cluster.role import ClusterRole
from fauna_operator.model.api.cluster.status import ClusterStatus
from fauna_operator.model.api.common import decode_status
from fauna_operator.model.api.units import epoch
from fauna_operator.model.certificates import BACKUP, CLIENT_ROLES, CertificateUser
from fauna_operator.model.conditions import find_condition, is_ready, stored_conditions
from fauna_operator.model.enums import ConditionType
from fauna_operator.model.nodes import Node
from fauna_operator.model.objects import (
    Object,
    container_spec,
    container_status,
    decimal,
    secret_data,
    waiting_state,
)
from fauna_operator.model.observed import stored_watermarks
from fauna_operator.model.placement import Constraints, Host, NodeAffinity, Toleration
from fauna_operator.model.problems import DETAIL_CHARS_MAX
from fauna_operator.model.results.failure import Failure
from fauna_operator.model.root_secrets import RootSecret, RootSecretState, stored_root_secrets
from fauna_operator.render import decode_identity
from fauna_operator.render.ownership import is_part_of, member_id

# A pod turns NotReady within seconds of a container exit. A later change of its Ready condition
# therefore means that the container recovered in between.
RECOVERED_S = 60.0


def pod(item: Object) -> Pod | None:
    """Parse a member pod. Returns None for a pod without a member ID label."""
    pod_member_id = member_id(item)
    if pod_member_id is None:
        return None
    metadata = item["metadata"]
    status = item.get("status", {})
    container = container_status(item)
    last_exit = _last_termination(status, container)
    reason, detail = _exit_reason(last_exit.get("message", ""))
    scheduled = find_condition(status, "PodScheduled")
    labels = metadata.get("labels", {})
    shared_labels = {key: labels[key] for key in (names.CLUSTER, names.COMPONENT) if key in labels}
    return Pod(
        member_id=pod_member_id,
        name=metadata["name"],
        uid=metadata["uid"],
        resource_version=metadata["resourceVersion"],
        phase=status.get("phase", "Pending"),
        ready=is_ready(item),
        deleting="deletionTimestamp" in metadata,
        ip=status.get("podIP", ""),
        incarnation=_incarnation(item),
        node=item.get("spec", {}).get("nodeName", ""),
        role=labels.get(names.ROLE, ""),
        serving=labels.get(names.SERVING, ""),
        template_hash=annotation(item, names.TEMPLATE_HASH),
        image=container_spec(item).get("image", ""),
        unschedulable=scheduled.get("message", "") if scheduled.get("status") == "False" else "",
        waiting=waiting_state(item).get("reason", ""),
        exit_code=last_exit.get("exitCode"),
        exit_reason=reason,
        exit_detail=detail,
        tolerations=msgspec.convert(
            item.get("spec", {}).get("tolerations", ()), tuple[Toleration, ...]
        ),
        avoided_zones=tuple(filter(None, annotation(item, names.AVOIDED_ZONES).split(","))),
        exclusive_labels=tuple(Constraints.of(item).exclusive_labels(shared_labels)),
        orphaned=not metadata.get("ownerReferences"),
    )


def _incarnation(item: Object) -> int:
    """Return the pod's `--incarnation` argument, or 0 if it has none."""
    for argument in container_spec(item).get("args") or ():
        if argument.startswith("--incarnation="):
            return int(argument.partition("=")[2])
    return 0


def _last_termination(status: Object, container: Object) -> Object:
    """Return the container's last termination, or {} if the pod has been Ready since then.

    Kubernetes keeps `lastState` for the lifetime of the pod. Without this check, a member whose
    node is partitioned weeks later would count as lost because of corruption that it has repaired.
    """
    previous = container.get("lastState", {}).get("terminated") or {}
    ready_changed_at = find_condition(status, ConditionType.READY).get("lastTransitionTime")
    exited_at = previous.get("finishedAt")
    if ready_changed_at and exited_at and epoch(ready_changed_at) - epoch(exited_at) > RECOVERED_S:
        previous = {}
    terminated: Object = container.get("state", {}).get("terminated") or previous
    return terminated


def _exit_reason(message: str) -> tuple[str, str]:
    """Return the reason and detail from the JSON line that a member writes on a fatal exit."""
    failure = Failure.from_message(message, chars_max=200)
    return failure.reason, failure.detail


def pvc(item: Object) -> Pvc:
    """Parse a member PVC. `with_volume` adds where its volume can be used."""
    metadata = item["metadata"]
    recorded_uid = annotation(item, names.PVC_UID)
    # The operator's own PVCs lack the recorded UID only until the next reconcile.
    made_elsewhere = not annotation(item, names.CLUSTER_UID) or any(
        item["spec"].get(key) for key in ("dataSource", "dataSourceRef")
    )
    return Pvc(
        member_id=member_id(item) or int(metadata["name"].rpartition("-")[2]),
        uid_recorded=bool(recorded_uid),
        copied=recorded_uid != metadata["uid"] if recorded_uid else made_elsewhere,
        labelled=names.CLUSTER in metadata.get("labels", {}) and bool(member_id(item)),
        restore=annotation(item, names.RESTORE),
        name=metadata["name"],
        uid=metadata["uid"],
        resource_version=metadata["resourceVersion"],
        cluster_uid=annotation(item, names.CLUSTER_UID),
        identity=_identity(annotation(item, names.IDENTITY)),
        phase=item.get("status", {}).get("phase", "Pending"),
        deleting="deletionTimestamp" in metadata,
        size=item["spec"].get("resources", {}).get("requests", {}).get("storage", ""),
        requested_size=annotation(item, names.REQUESTED_SIZE),
        capacity=item.get("status", {}).get("capacity", {}).get("storage", ""),
        storage_class=item["spec"].get("storageClassName") or "",
        requested_class=annotation(item, names.REQUESTED_CLASS),
        attributes_class=item["spec"].get("volumeAttributesClassName") or "",
        requested_attributes=annotation(item, names.REQUESTED_ATTRIBUTES),
        modification=_modification(item),
        modify_failure=_modify_failure(item.get("status", {})),
        resize_pending=_is_resize_pending(item.get("status", {})),
        resize_failure=_resize_failure(item.get("status", {})),
        resize_error=annotation(item, names.RESIZE_ERROR),
        resize_retry_at=_timestamp(annotation(item, names.RESIZE_RETRY_AT)),
        nonce=annotation(item, names.NONCE),
        replaces=decimal(annotation(item, names.REPLACES)) or 0,
        is_for_drain=annotation(item, names.FOR_DRAIN) == "true",
        created=epoch(created) if (created := metadata.get("creationTimestamp")) else 0.0,
        diverged=annotation(item, names.DIVERGED) == "true",
        quarantined=metadata.get("labels", {}).get(names.QUARANTINED) == "true",
        delete_after=_timestamp(annotation(item, names.DELETE_AFTER)),
        volume_name=item["spec"].get("volumeName", ""),
        any_zone=annotation(item, names.ANY_ZONE) == "true",
        no_node_added=annotation(item, names.NO_NODE_ADDED),
        rejected_template=annotation(item, names.REJECTED_TEMPLATE),
    )


def _modification(item: Object) -> str:
    status = item.get("status", {})
    wanted = item["spec"].get("volumeAttributesClassName")
    is_current = not wanted or wanted == status.get("currentVolumeAttributesClassName")
    if is_current or status.get("phase") != "Bound":
        return ""
    return str(status.get("modifyVolumeStatus", {}).get("status", "Pending"))


def _modify_failure(status: Object) -> str:
    state = status.get("modifyVolumeStatus", {}).get("status", "")
    return _driver_error(status, state, ("ModifyVolumeError",))


def _is_resize_pending(status: Object) -> bool:
    state = status.get("allocatedResourceStatuses", {}).get("storage", "")
    return state == "NodeResizePending" or any(
        (entry.get("type"), entry.get("status")) == ("FileSystemResizePending", "True")
        for entry in stored_conditions(status)
    )


def _resize_failure(status: Object) -> str:
    state = status.get("allocatedResourceStatuses", {}).get("storage", "")
    return _driver_error(status, state, ("ControllerResizeError", "NodeResizeError"))


def _driver_error(status: Object, state: str, condition_types: Sequence[str]) -> str:
    """Return what a PVC's status reports about an operation that has failed, or ""."""
    facts = [state] if state.endswith("Infeasible") else []
    facts += [
        entry.get("message") or entry["type"]
        for entry in stored_conditions(status)
        if entry.get("type") in condition_types and entry.get("status") == "True"
    ]
    return ": ".join(facts)[:DETAIL_CHARS_MAX]


def _timestamp(text: str) -> float:
    """Parse Unix seconds or an RFC 3339 time. Anything else yields 0.

    >>> _timestamp("60"), _timestamp("1970-01-01T00:01:00Z"), _timestamp("soon"), _timestamp("nan")
    (60.0, 60.0, 0.0, 0.0)
    """
    for convert in (float, epoch):
        with suppress(ValueError):
            return max(0.0, convert(text))
    return 0.0


def with_volume(
    claim: Pvc, affinity: NodeAffinity, hosts: Iterable[Host], nodes: Sequence[Node]
) -> Pvc:
    """Add the affinity of a PVC's volume. A host that `nodes` lacks keeps the name that it has."""
    found = ([n.name for n in nodes if host.is_node(n)] or [host.value] for host in hosts)
    pinned_to = tuple(name for each in found for name in each)
    return msgspec.structs.replace(claim, affinity=affinity, nodes=pinned_to or None)


def watermarks(
    status: ClusterStatus, responses: Mapping[int, MemberResponse], now: float
) -> dict[int, Watermark]:
    """Return the watermarks stored in `status`, raised to what the members report now."""
    result = stored_watermarks(status)
    for responder, response in responses.items():
        stored = result.get(responder)
        # A member without a state reports no ceiling.
        ceiling = stored.ts_ceiling if stored and not response.has_state else response.ts_ceiling
        current = Watermark(response.last, ceiling, now)
        if response.last and (stored is None or stored.position < current.position):
            result[responder] = current
    return result


def status_identity(status: ClusterStatus) -> ClusterIdentity | None:
    """Return the identity in a FaunaCluster's status, or None if it is missing or incomplete."""
    try:
        return decode_status(status, ClusterIdentity)
    except msgspec.ValidationError:
        return None


def config_map_identity(config_map: Object | None) -> ClusterIdentity | None:
    """Return the identity in the identity ConfigMap, or None if it is missing or malformed."""
    return _identity((config_map or {}).get("data", {}).get("identity", ""))


def last_role(identity: ClusterIdentity | None) -> ClusterRole | None:
    """Return the role that an identity is evidence of, or None if its cluster never had one."""
    if identity is None:
        return None
    role = identity.cluster_role or ClusterRole()
    return role if identity.bootstrapped or role.changed_us else None


def _identity(text: str) -> ClusterIdentity | None:
    try:
        return decode_identity(text) if text else None
    except msgspec.DecodeError:
        return None


def certificates(
    desired: Desired, secrets: Mapping[str, Mapping[str, bytes]]
) -> dict[int, Certificate]:
    """Return the member certificates by member ID, given the data of Secrets by name."""
    result = {}
    for name, data in secrets.items():
        suffix = name.rpartition("-")[2]
        if (
            suffix.isdecimal()
            and name == names.member_secret(desired.name, int(suffix))
            and (found := pki.stored_certificate(data))
        ):
            result[int(suffix)] = found
    return result


def certificate_users(desired: Desired, pods: Sequence[Object]) -> tuple[CertificateUser, ...]:
    """Return the running pods that mount a member's certificate or a client certificate."""
    users = []
    for item in sorted(pods, key=lambda item: item["metadata"]["name"]):
        metadata = item["metadata"]
        volumes = item.get("spec", {}).get("volumes", ())
        mounted = {volume.get("secret", {}).get("secretName") for volume in volumes}
        number = (member_id(item) or 0) if is_part_of(item, desired) else 0
        roles = [r for r in CLIENT_ROLES if names.client_secret(desired.name, r) in mounted]
        if (item.get("status") or {}).get("phase") == "Running" and (number or roles):
            fingerprint, _, at = annotation(item, names.CERTIFICATE_REFRESH).partition(" ")
            version = metadata["name"], metadata["uid"], metadata["resourceVersion"]
            refreshed_at = decimal(at) or 0
            role = next(iter(roles), BACKUP)
            users.append(CertificateUser(*version, number, fingerprint, refreshed_at, role))
    return tuple(users)


def key_pair(data: Mapping[str, bytes] | None) -> pki.KeyPair | None:
    """Return the certificate and key in a Secret's data, or None if either is missing."""
    if not data or "tls.crt" not in data or "tls.key" not in data:
        return None
    return pki.KeyPair(data["tls.crt"], data["tls.key"])


def server_secret_error(secret: Object | None, now: float) -> str:
    """Return why the Secret that `spec.tls` names is unusable, or ""."""
    if (pair := key_pair(secret_data(secret or {}))) is None:
        return "lacks tls.crt or tls.key" if secret else "does not exist"
    return pki.key_pair_error(pair, now)


def root_secret(desired: Desired, source: Object | None, own: Iterable[Object]) -> RootSecretState:
    """Return the state of the root Secret `source`, and of the operator's copy among `own`.

    The copy of a deleted FaunaCluster is overwritten without regard to its contents.
    """
    value = secret_data(source or {}).get(desired.spec.auth.root_secret.key)
    requested = None if value is None else RootSecret(value.decode(errors="replace").strip())
    copy = next((s for s in own if s["metadata"]["name"] == desired.member_auth_secret), None)
    if copy is None:
        return RootSecretState(source is not None, requested)
    stored = None if belongs_to_predecessor(copy, desired) else stored_root_secrets(copy)
    version = copy["metadata"]["resourceVersion"]
    return RootSecretState(source is not None, requested, stored, version)


def belongs_to_predecessor(item: Object, desired: Desired) -> bool:
    """Return whether an object is owned by a deleted FaunaCluster of the same name.

    Such objects await garbage collection and must be ignored. The old members still respond with
    an identity that the new cluster must not adopt, and the old CA is about to be deleted.
    """
    owners = item["metadata"].get("ownerReferences") or ()
    uids = {owner["uid"] for owner in owners if owner["kind"] == names.KIND}
    return bool(uids) and desired.uid not in uids


def annotation(item: Object, key: str) -> str:
    """Return the value of an annotation, or "" if it is not set."""
    return str(item["metadata"].get("annotations", {}).get(key, ""))
