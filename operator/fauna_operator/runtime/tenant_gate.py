"""The one exception to the namespace guard: a FaunaDatabase that names a shared FaunaCluster.

A reconciler can read the cluster's namespace only through a `Grant`, which it gets only if the
cluster allows the reconciler's namespace. It can never write there.

Invariant: a missing cluster and a forbidding cluster cause the same requests and the same result.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import NamedTuple

from fauna_operator.clients.kube import Kubernetes, KubernetesReader
from fauna_operator.clients.slots import CallSlots
from fauna_operator.errors import TooLarge
from fauna_operator.model import names
from fauna_operator.model.objects import Key, Object
from fauna_operator.model.tenant_ownership import Namespace, sharing_of
from fauna_operator.policy import OperatorPolicy
from fauna_operator.runtime.guard import NamespaceGuard
from fauna_operator.runtime.read_cache import ReadCache

# These requests count against the share of the cluster's namespace in `Kube`, and must leave most
# of it to the cluster's own reconcilers. Each tenant has one turn at a time.
TENANTS_AT_ONCE_MAX = 4


class Grant(NamedTuple):
    """A cluster that allows the namespace `tenant`, and a reader of the cluster's namespace."""

    cluster: Object
    tenant: Namespace
    kube: KubernetesReader


class TenantGate:
    """Checks the references between namespaces. All reconcilers share one instance."""

    def __init__(self, kube: Kubernetes, policy: OperatorPolicy) -> None:
        self._kube = kube
        self._watched = policy.watched_namespaces
        self._slots = CallSlots(TENANTS_AT_ONCE_MAX, 1)

    async def read_namespace(self, name: str, cache: ReadCache | None = None) -> Namespace | None:
        """Return a namespace, or None if it is gone or being deleted.

        Raises `OperatorError` if that is unknown, as when the operator may not read it.
        """
        found = await (cache or self._kube).get("Namespace", "", name)
        if found is None or "deletionTimestamp" in found["metadata"]:
            return None
        return Namespace(name, found["metadata"]["uid"], found["metadata"].get("labels") or {})

    @asynccontextmanager
    async def enter(
        self, namespace: str, cluster: Key, cache: ReadCache | None = None
    ) -> AsyncIterator[Grant | None]:
        """Yield the grant for a namespace, or None if it has none. Raises `OperatorError`.

        Use the grant's reader only within the block.
        """
        tenant = await self.read_namespace(namespace, cache)
        async with self._slots.hold(namespace):
            yield await self._grant(tenant, *cluster, cache) if tenant else None

    async def _grant(
        self, tenant: Namespace, namespace: str, name: str, cache: ReadCache | None
    ) -> Grant | None:
        # Only the operator that manages a cluster would revoke the keys again.
        if not namespace or (self._watched and namespace not in self._watched):
            return None
        reader = NamespaceGuard(self._kube, namespace, cache)
        try:
            cluster = await reader.get(names.KIND, namespace, name)
        except TooLarge:  # its message would reveal that the cluster exists
            return None
        if cluster is None or "deletionTimestamp" in cluster["metadata"]:
            return None
        is_allowed = sharing_of(cluster).allows(tenant.name, tenant.labels)
        return Grant(cluster, tenant, reader) if is_allowed else None
