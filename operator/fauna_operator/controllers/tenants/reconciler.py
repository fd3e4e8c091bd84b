"""The reconcile loop for the tenants of one FaunaCluster.

Invariants:
- Keys are revoked only after a lookup has shown that their namespace has no access, or if the spec
  rules that out for any result of the lookup.
- Databases are transferred to another namespace only after the former owner's keys are revoked.
- No database is ever deleted.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from fauna_operator.clients.database_api import DatabaseClient
from fauna_operator.clients.kube import Kubernetes
from fauna_operator.controllers.database.observe import connect
from fauna_operator.controllers.tenants.store import Parent, TenantStore
from fauna_operator.errors import OperatorError, TooLarge, Unreachable
from fauna_operator.model import Blocked, Desired, names
from fauna_operator.model.actions import Event
from fauna_operator.model.api.cluster.sharing import Sharing
from fauna_operator.model.api.cluster.status import TenantStatus, cluster_status, internal
from fauna_operator.model.conditions import has_quorum
from fauna_operator.model.enums import EventReason, TenantState
from fauna_operator.model.objects import Key, Object
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.runtime.change_tracker import CACHE_TTL_S
from fauna_operator.runtime.reconciler import Reconciler
from fauna_operator.runtime.tenant_gate import TenantGate
from fauna_operator.runtime.tenant_ownership import parent_name, sharing_of, tenant_state
from fauna_operator.runtime.writer import ResourceWriter

log = logging.getLogger(__name__)

POLL_S = 15.0  # namespaces and databases are not watched


class TenantsReconciler(Reconciler):
    """Reconciles the parent databases of one FaunaCluster, and writes its `status.tenants`."""

    def __init__(
        self,
        kube: Kubernetes,
        client: DatabaseClient,
        gate: TenantGate,
        key: Key,
        clock: Callable[[], float] = time.time,
        *,
        policy: OperatorPolicy = DEFAULT_POLICY,
    ) -> None:
        super().__init__(kube, key, clock, policy=policy)
        self._client = client
        self._gate = gate
        self._searched: object = None  # the `_data_version` of the last successful search
        self._retry_s = POLL_S

    async def reconcile(self) -> float | None:
        """Return the seconds until the next reconcile, or None if the cluster is gone.

        A cluster without `spec.sharing` can still have tenants, for example after a restore. It is
        searched once for each version of its spec and its data, and is not polled.
        """
        try:
            resource = await self._kube.get(names.KIND, self._namespace, self._name)
        except TooLarge:  # the cluster's reconciler reports it
            return None
        if resource is None or "deletionTimestamp" in resource["metadata"]:
            return None
        cluster = Desired.from_resource(resource)
        known = cluster_status(resource).get("tenants", [])
        is_shared = cluster.spec.sharing is not None or bool(known)
        if not is_shared and not self._needs_search(resource, cluster):
            return CACHE_TTL_S
        writer = self._writer_for(resource)
        try:
            tenants = await self._reconcile_tenants(writer, cluster)
        except OperatorError as error:
            message = f"cannot list the tenants: {error}"
            log.info("%s/%s: %s", *self._key, message)
            await _set_tenants(writer, [_unknown(each, message) for each in known])
            self._retry_s = POLL_S if is_shared else min(2 * self._retry_s, CACHE_TTL_S)
            return self._retry_s
        await _set_tenants(writer, tenants)
        self._searched = _data_version(resource)
        self._retry_s = POLL_S
        return POLL_S if is_shared or tenants else CACHE_TTL_S

    def _needs_search(self, resource: Object, cluster: Desired) -> bool:
        """Return whether to search a cluster that has no known tenants.

        Without TLS, the root secret is sent only for a feature that the owner uses.
        """
        is_reachable = cluster.spec.tls.mode != "Disabled" and has_quorum(cluster_status(resource))
        return is_reachable and self._searched != _data_version(resource)

    async def _reconcile_tenants(
        self, writer: ResourceWriter, cluster: Desired
    ) -> list[TenantStatus]:
        connected = await connect(self._kube, cluster)
        if isinstance(connected, Blocked):
            raise Unreachable(connected.message)
        store = TenantStore(self._client, connected[0])
        parents = await store.parents()
        # Concurrently, so that no tenant delays the revocation of another.
        tenants = await asyncio.gather(*(self._tenant(writer, store, each) for each in parents))
        return sorted(tenants, key=lambda each: each["state"] == TenantState.ACTIVE)

    async def _tenant(
        self, writer: ResourceWriter, store: TenantStore, parent: Parent
    ) -> TenantStatus:
        """Reconcile one tenant, and return its status with any failure."""
        entry: TenantStatus = {"namespace": parent.owner.namespace, "database": parent.name}
        try:
            state, uid = await self._state(sharing_of(writer.resource), parent)
        except OperatorError as error:
            state, uid = TenantState.UNKNOWN, ""
            entry["message"] = f"cannot read the namespace, so no key is revoked: {error}"
        entry["state"] = state
        if state == TenantState.NOT_APPROVED:
            entry["message"] = (
                "the databases belong to another namespace with this name; to transfer them, add "
                f"{uid} to spec.sharing.approvedNamespaceUIDs"
            )
        if cluster_status(writer.resource).get("role") == names.STANDBY:
            return entry
        with _reporting(entry, "cannot set the limits"):
            await _update_limits(writer.resource, store, parent)
        if state in (TenantState.ACTIVE, TenantState.UNKNOWN):
            return entry
        with _reporting(entry, "cannot revoke the keys"):
            if count := await store.revoke_keys(parent):
                message = f"revoked the keys of {parent.name}, {count} in all: {state}"
                await self._emit(writer, Event(EventReason.TENANT_KEYS_REVOKED, message))
            entry["keysRevoked"] = True
        if state == TenantState.APPROVED and entry.get("keysRevoked"):
            with _reporting(entry, "cannot transfer the databases"):
                await store.set_owner(parent, parent.owner.transferred_to(uid))
                message = f"transferred {parent.name} to the namespace with the UID {uid}"
                await self._emit(writer, Event(EventReason.TENANT_TRANSFERRED, message))
        return entry

    async def _state(self, sharing: Sharing, parent: Parent) -> tuple[TenantState, str]:
        """Return a tenant's state, and the UID of its namespace or "". Raises `OperatorError`."""
        name = parent.owner.namespace
        if parent.name != parent_name(name):
            return TenantState.DETACHED, ""
        if name not in sharing.namespaces and sharing.namespace_selector is None:
            return TenantState.NOT_ALLOWED, ""
        namespace = await self._gate.read_namespace(name)
        return tenant_state(sharing, parent.owner, namespace), namespace.uid if namespace else ""

    async def _emit(self, writer: ResourceWriter, event: Event) -> None:
        log.info("%s/%s: %s", *self._key, event.message)
        await writer.emit(event, {names.CLUSTER: self._name}, self._clock())


@contextmanager
def _reporting(entry: TenantStatus, failure: str) -> Iterator[None]:
    """Report an error in a tenant's status, so that it stops no other step and no other tenant."""
    try:
        yield
    except OperatorError as error:
        entry["message"] = f"{failure}: {error}"


async def _update_limits(cluster: Object, store: TenantStore, parent: Parent) -> None:
    """Apply the spec's limits. Without `spec.sharing` they stay, as the tenant's own keys do."""
    limits = sharing_of(cluster).limits.fields
    is_current = all(parent.limits.get(name) == value for name, value in limits.items())
    if "sharing" in cluster["spec"] and not is_current:
        await store.set_limits(parent, limits)


async def _set_tenants(writer: ResourceWriter, tenants: list[TenantStatus]) -> None:
    others = {key: value for key, value in writer.status.items() if key != "tenants"}
    await writer.set_status({**others, "tenants": tenants} if tenants else others)


def _unknown(entry: TenantStatus, message: str) -> TenantStatus:
    return {
        "namespace": entry["namespace"],
        "database": entry["database"],
        "state": TenantState.UNKNOWN,
        "message": message,
    }


def _data_version(cluster: Object) -> object:
    """Return a value that changes with the spec, and with each restore or change of role."""
    metadata = cluster["metadata"]
    code = internal(cluster_status(cluster)).get("confirmationCode")
    return metadata["uid"], metadata.get("generation"), code
