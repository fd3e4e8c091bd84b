"""Execution of planned actions against the Kubernetes API and the members' admin API.

An action takes effect only if its target is unchanged since it was observed. The precondition is a
resourceVersion, a UID or the ID of the committed Raft configuration.

A request with an unknown outcome is not retried here. The next reconcile observes the result.
"""

import asyncio
import logging
import math
import secrets
import time
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, assert_never

import msgspec

from fauna_operator import pki
from fauna_operator.clients.admin_api import Address, AdminApi
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.controllers.cluster.moved_sources import Scan, disabling_requests
from fauna_operator.controllers.cluster.quotas import is_resolved_by_deleting
from fauna_operator.errors import ChangeRefused, CreateRefused, Refused, Stale
from fauna_operator.model import (
    Action,
    Annotate,
    Apply,
    CallLeader,
    ChangeMembership,
    Create,
    CreateCa,
    CreateRootSecret,
    Delete,
    Desired,
    DrainMember,
    EnableWrites,
    InitializeCluster,
    IssueCertificate,
    ModifyPvc,
    Observed,
    PersistIdentity,
    RecordTemplate,
    ResizePvc,
    RotateCa,
    SendRootSecrets,
    SettleRole,
    StoreRootSecrets,
    TransferLeadership,
    UpdateRestoreStatus,
    UpdateRoleChangeStatus,
    names,
)
from fauna_operator.model.api import admin
from fauna_operator.model.api.cluster.status import (
    ClusterStatus,
    cluster_status,
    internal,
    merged,
    status_part,
)
from fauna_operator.model.api.units import iso
from fauna_operator.model.certificates import DROPPING
from fauna_operator.model.objects import Manifest, Object, secret_data
from fauna_operator.model.root_secrets import ENTRY
from fauna_operator.render import is_up_to_date
from fauna_operator.runtime.role_changes import write_status
from fauna_operator.runtime.writer import ResourceWriter

log = logging.getLogger(__name__)

ROOT_SECRET_BYTES = 32
RESIZE_RETRY_S = 60.0  # a quota or a StorageClass may be corrected at any time
LEADER_STATUS_AGE_S_MAX = 2.0  # destructive actions require a status this recent
DRY_RUN_AGE_S_MAX = 30.0  # longer than the delay between two failed reconciles

AdminAction = (
    EnableWrites
    | SettleRole
    | CallLeader
    | ChangeMembership
    | TransferLeadership
    | DrainMember
    | SendRootSecrets
)


@dataclass
class Actor:
    """Performs the actions of one plan."""

    kube: KubernetesReader
    writer: ResourceWriter
    members: AdminApi
    desired: Desired
    observed: Observed
    now: float
    scan_databases: Scan
    # The monotonic time of the last dry run that passed, by the old pod and its successor.
    admitted_at_s: dict[str, float] = field(default_factory=dict)

    async def perform(self, action: Action) -> None:
        """Perform one action. Raises `Stale`, `Refused` or `Unreachable`."""
        await self._require_admitted_successor(action)
        self._require_recent_leader_status(action)
        match action:
            case PersistIdentity():
                await self._write_status_fields(status_part(action.identity))
            case UpdateRestoreStatus() | UpdateRoleChangeStatus():
                await self._write_request_status(action)
            case Create():
                await self._create(action.manifest)
            case Apply() | RecordTemplate():
                await self._apply(action.manifest)
            case Annotate() | ResizePvc() | ModifyPvc():
                await self._patch(action)
            case Delete():
                await self.writer.delete(action.kind, action, action.grace_s)
            case (
                CreateCa()
                | RotateCa()
                | CreateRootSecret()
                | StoreRootSecrets()
                | IssueCertificate()
            ):
                await self._create_secret(action)
            case InitializeCluster():
                await self._initialize(action)
            case (
                EnableWrites()
                | SettleRole()
                | CallLeader()
                | ChangeMembership()
                | TransferLeadership()
                | DrainMember()
                | SendRootSecrets()
            ):
                await self._send(action)
            case _:
                assert_never(action)

    async def _require_admitted_successor(self, action: Action) -> None:
        """Raise `CreateRefused` if the action restarts a pod that could not be created again.

        A slow webhook outlasts the leader's status, so the next reconcile can use the result, once.
        """
        if not isinstance(action, Delete) or action.successor is None:
            return
        key = names.digest([action.uid, action.successor])
        if time.monotonic() - self.admitted_at_s.pop(key, -math.inf) <= DRY_RUN_AGE_S_MAX:
            return
        try:
            await self.writer.dry_run(action.successor)
        except Refused as refused:
            labels = {names.CLUSTER: self.desired.name}
            pods = await self.kube.find("Pod", self.desired.namespace, labels)
            old = next((pod for pod in pods if pod["metadata"]["uid"] == action.uid), None)
            if old is None:
                raise Stale(f"Pod {action.name} no longer exists") from refused
            if not is_resolved_by_deleting(old, str(refused)):
                why = f"cannot restart Pod {action.name}, because its successor failed a dry run"
                raise CreateRefused(f"{why}: {refused}", code=refused.code) from refused
        self.admitted_at_s.clear()
        self.admitted_at_s[key] = time.monotonic()

    def _require_recent_leader_status(self, action: Action) -> None:
        """Raise `Stale` if a destructive action is based on an outdated leader status."""
        leader_queried_at_s = self.observed.leader_queried_at_s
        if leader_queried_at_s is None or not isinstance(
            action, Delete | ChangeMembership | TransferLeadership
        ):
            return
        if time.monotonic() - leader_queried_at_s > LEADER_STATUS_AGE_S_MAX:
            raise Stale(
                f"cannot {action}: the leader's status is older than "
                f"{LEADER_STATUS_AGE_S_MAX:.0f} s; will observe again and retry"
            )

    async def _write_status_fields(self, fields: ClusterStatus) -> None:
        """Merge `fields` into the status, provided that the resource is unchanged."""
        await self.writer.replace_status(merged(cluster_status(self.writer.resource), fields))

    async def _write_request_status(
        self, action: UpdateRestoreStatus | UpdateRoleChangeStatus
    ) -> None:
        if isinstance(action, UpdateRoleChangeStatus):
            await write_status(self.writer, action.request, action.status, self.now)
        else:
            restore_writer = self.writer.for_resource(action.request.resource)
            await restore_writer.replace_status(action.status.as_dict)

    async def _create(self, manifest: Manifest) -> None:
        """Create an object. A pod is created only if the FaunaCluster is unchanged.

        A restore records itself in the status before it stops the members. A delayed reconcile that
        read the resource earlier must not restart one of them. The fence fails in that case.
        """
        if manifest["kind"] == "Pod":
            await self.writer.fence()
        await self.writer.create(manifest)

    async def _apply(self, manifest: Manifest) -> None:
        """Apply an object. Raises `Refused` if it is stored with other values than the spec's.

        Otherwise the same write would be planned forever, and no later rule would run.
        """
        stored = await self.writer.apply(manifest)
        metadata = manifest["metadata"]
        if names.TEMPLATE_HASH not in metadata.get("annotations", {}):
            return
        wanted = {"metadata": metadata, "spec": manifest["spec"]}
        if changed := [
            f"{part}.{key}"
            for part, fields in wanted.items()
            for key, value in fields.items()
            if key != "ownerReferences" and not is_up_to_date(stored[part].get(key), value)
        ]:
            why = f"an admission webhook changes {', '.join(changed)}; use the values that it sets"
            target = f"{manifest['kind']} {metadata['name']}"
            raise ChangeRefused(f"cannot update {target}: {why}", code="mutated")

    async def _patch(self, action: Annotate | ResizePvc | ModifyPvc) -> None:
        """Patch the observed object. A rejected resize is recorded in an annotation on the PVC."""
        if isinstance(action, Annotate):
            await self.writer.patch(_metadata_patch(self.desired, action))
            return
        target = ("PersistentVolumeClaim", action.name, action.uid, action.resource_version)
        if isinstance(action, ModifyPvc):
            await self._modify(action, _metadata_patch(self.desired, Annotate(*target)))
            return
        spec = {"resources": {"requests": {"storage": action.size}}}
        annotations: dict[str, str | None] = {names.RESIZE_ERROR: None, names.RESIZE_RETRY_AT: None}
        try:
            manifest = _metadata_patch(self.desired, Annotate(*target, annotations=annotations))
            await self.writer.patch({**manifest, "spec": spec})
        except Refused as refused:
            annotations = {
                names.RESIZE_ERROR: f"{action.size}: {refused}",
                names.RESIZE_RETRY_AT: iso(self.now + RESIZE_RETRY_S),
            }
            manifest = _metadata_patch(self.desired, Annotate(*target, annotations=annotations))
            await self.writer.patch(manifest)

    async def _modify(self, action: ModifyPvc, target: Manifest) -> None:
        """Set the class. An API server without the feature drops the field and reports success."""
        field = "volumeAttributesClassName"
        stored = await self.writer.patch({**target, "spec": {field: action.attributes_class}})
        if stored["spec"].get(field) != action.attributes_class:
            raise ChangeRefused(
                f"cannot update PersistentVolumeClaim {action.name}: Kubernetes did not store "
                f"{field}; check that it supports the field, or remove spec.storage.{field}",
                code="mutated",
            )

    async def _initialize(self, action: InitializeCluster) -> None:
        """Initialize the cluster on the bootstrap member, if the FaunaCluster is unchanged.

        The status is written first, so that a stale reconcile fails before it sends the request.
        """
        attempts = internal(cluster_status(self.writer.resource)).get("initAttempts", 0)
        await self._write_status_fields({"internal": {"initAttempts": attempts + 1}})
        body = admin.InitRequest(cluster_id=action.cluster_id, incarnation=action.incarnation)
        await self._post(action.member_id, "/cluster/init", body)

    async def _post(self, member_id: int, path: str, body: Mapping[str, Any]) -> None:
        pod = self.observed.pod(member_id)
        if pod is None or not pod.ip:
            raise Stale(f"member {member_id} no longer has a pod IP address")
        address = Address(member_id, pod.ip, self.desired.host(member_id))
        await self.members.post(address, path, body)

    async def _create_secret(
        self, action: CreateCa | RotateCa | CreateRootSecret | StoreRootSecrets | IssueCertificate
    ) -> None:
        """Generate and store key material. Only a rotation changes a usable CA."""
        match action:
            case CreateCa():
                await self._create_ca(action)
            case CreateRootSecret():
                root_secret = secrets.token_urlsafe(ROOT_SECRET_BYTES).encode()
                manifest = self._secret(action.name, {action.key: root_secret})
                del manifest["metadata"]["ownerReferences"]  # the secret outlives the cluster
                await self.writer.create(manifest)
            case RotateCa():
                await self._rotate_ca(action)
            case StoreRootSecrets():
                await self._store_root_secrets(action)
            case IssueCertificate():
                await self._issue_certificate(action)
            case _:
                assert_never(action)

    async def _send(self, action: AdminAction) -> None:
        """Send an action's request. A member that fails does not hold up the other recipients."""
        if isinstance(action, EnableWrites) and action.is_restored:
            await self._disable_moved_sources(action)
        path, body = _admin_request(action)
        match action:
            case SendRootSecrets():
                recipients = action.member_ids
            case DrainMember():
                recipients = (action.member_id,)
            case _:
                recipients = (action.leader,)
        posts = (self._post(each, path, body) for each in recipients)
        for result in await asyncio.gather(*posts, return_exceptions=True):
            if result is not None:
                raise result

    async def _disable_moved_sources(self, action: EnableWrites) -> None:
        """A refusal must not prolong the outage. The FaunaDatabase's reconciler then takes over."""
        async for database in self.scan_databases():
            for body in disabling_requests(self.desired, self.observed, database, action.voters):
                try:
                    await self._post(action.leader, "/cluster/prepare", body)
                except Refused as refused:
                    if refused.code == "voters_missing":
                        raise
                    name = body["arguments"]["name"]
                    log.warning("cannot disable the moved database %r yet: %s", name, refused)

    async def _store_root_secrets(self, action: StoreRootSecrets) -> None:
        manifest = self._secret(action.name, {ENTRY: msgspec.json.encode(action.secrets)})
        if action.resource_version:
            manifest["metadata"]["resourceVersion"] = action.resource_version
            await self.writer.apply(manifest)
        else:
            await self.writer.create(manifest)

    async def _issue_certificate(self, action: IssueCertificate) -> None:
        ca_secret = await self._read_ca(action)
        ca = pki.signer(ca_secret)
        certificate = pki.issue(ca, cluster_id=action.cluster_id, names=action.hosts, now=self.now)
        files = {**_tls_files(certificate), "ca.crt": pki.bundle(ca_secret)}
        await self.writer.apply(self._secret(action.name, files))

    async def _create_ca(self, action: CreateCa) -> None:
        files = _tls_files(pki.create_ca(self.desired.name, self.now))
        if request := self.desired.spec.tls.ca_rotation.requested_at:
            files["request"] = request.encode()  # a new CA already satisfies it
        if action.is_replacement:  # the last phase of a rotation makes the pods load it
            files["phase"] = DROPPING.encode()
        if action.damaged_version:
            changes = dict.fromkeys(pki.ROTATION_ENTRIES) | files
            await self._patch_secret(action.name, action.damaged_version, changes)
        else:
            manifest = self._secret(action.name, files)
            del manifest["metadata"]["ownerReferences"]  # clients may have pinned this CA
            await self.writer.create(manifest)

    async def _rotate_ca(self, action: RotateCa) -> None:
        changes = pki.rotation_changes(
            await self._read_ca(action),
            action,
            cluster=self.desired.name,
            request=self.desired.spec.tls.ca_rotation.requested_at,
            now=self.now,
        )
        await self._patch_secret(action.name, action.resource_version, changes)

    async def _patch_secret(
        self, name: str, version: str, changes: Mapping[str, bytes | None]
    ) -> None:
        metadata = {"name": name, "namespace": self.desired.namespace, "resourceVersion": version}
        data = {key: b64encode(value).decode() if value else None for key, value in changes.items()}
        patch = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data}
        await self.writer.patch(patch)

    async def _read_ca(self, action: IssueCertificate | RotateCa) -> dict[str, bytes]:
        """Return the data of the CA Secret. Raises `Stale` unless it is the observed version."""
        name = names.ca(self.desired.name)
        observed = self.observed.inventory.ca
        secret = await self.kube.get("Secret", self.desired.namespace, name)
        version = secret["metadata"]["resourceVersion"] if secret else None
        if secret is None or observed is None or version != observed.resource_version:
            raise Stale(f"cannot {action}: Secret {name} has changed or no longer exists")
        return secret_data(secret)

    def _secret(self, name: str, data: Mapping[str, bytes]) -> Manifest:
        return {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {
                "name": name,
                "namespace": self.desired.namespace,
                "labels": names.labels(self.desired),
                "ownerReferences": [names.owner(self.desired)],
            },
            "type": "Opaque",
            "data": {key: b64encode(value).decode() for key, value in data.items()},
        }


def _admin_request(action: AdminAction) -> tuple[str, Object]:
    """Return the path and body of the admin API request for an action."""
    request: tuple[str, Object]
    match action:
        case SendRootSecrets():
            request = "/root-secrets", msgspec.to_builtins(action.secrets)
        case DrainMember():
            request = "/cluster/drain", {}
        case EnableWrites():
            request = "/cluster/open", admin.OpenRequest(voters=action.voters)
        case SettleRole():
            request = (
                "/cluster/role",
                admin.SettleRequest(cluster_role=msgspec.to_builtins(action.role)),
            )
        case CallLeader():
            request = action.path, action.body
        case TransferLeadership():
            request = "/cluster/transfer", admin.TransferRequest(to=action.to)
        case ChangeMembership():
            request = "/cluster/membership", _membership_body(action)
        case _:
            assert_never(action)
    return request


def _membership_body(action: ChangeMembership) -> admin.MembershipRequest:
    member = admin.MemberSpec(id=action.member_id)
    if action.host:
        member["name"] = action.host
    if action.nonce:
        member["nonce"] = action.nonce
    condition = msgspec.to_builtins(action.expected_config)
    body: admin.MembershipRequest = {"op": action.op, "member": member, "if": condition}
    if action.outgoing:
        body["outgoing"] = action.outgoing
    return body


def _metadata_patch(desired: Desired, action: Annotate) -> Manifest:
    return {
        "apiVersion": "v1",
        "kind": action.kind,
        "metadata": {
            "name": action.name,
            "namespace": desired.namespace,
            "uid": action.uid,
            "resourceVersion": action.resource_version,
            "annotations": action.annotations,
            "labels": action.labels,
            **({"ownerReferences": [action.owner]} if action.owner else {}),
        },
    }


def _tls_files(pair: pki.KeyPair) -> dict[str, bytes]:
    return {"tls.crt": pair.certificate, "tls.key": pair.key}
