"""Reads from the Kubernetes API that several controllers need."""

from collections.abc import AsyncIterator, Iterable
from contextlib import suppress

import msgspec

from fauna_operator.clients.kube import CLOCK_SKEW_S_MAX, KubernetesReader
from fauna_operator.errors import Refused, Stale
from fauna_operator.model import names
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.api.common import has_foreign_status, stored_status
from fauna_operator.model.api.restore import RestoreStatus
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.api.units import epoch
from fauna_operator.model.backups import Backup
from fauna_operator.model.objects import Object
from fauna_operator.model.references import (
    NO_REFERENTS,
    STORE_KIND,
    STORE_USERS,
    Referents,
    referenced_name,
)
from fauna_operator.model.restores import TERMINAL_PHASES, backup_in_use
from fauna_operator.render.ownership import is_managed


async def read_store(kube: KubernetesReader, namespace: str, name: str) -> BackupStore | None:
    """Return the spec of a FaunaObjectStore, or None if it does not exist."""
    item = await kube.get(STORE_KIND, namespace, name)
    return msgspec.convert(item["spec"], BackupStore) if item is not None else None


async def read_referents(kube: KubernetesReader, cluster: Object | None) -> Referents:
    """Return the objects that a FaunaCluster refers to, for `Desired.from_resource`."""
    if cluster is None:
        return NO_REFERENTS
    namespace = cluster["metadata"]["namespace"]
    spec = cluster.get("spec")
    is_new = not cluster_status(cluster).get("bootstrapped")
    paths = (*STORE_USERS, ("bootstrap", "source")) if is_new else STORE_USERS
    stores = {}
    for name in sorted({referenced_name(spec, *path, "storeRef") for path in paths} - {""}):
        if (store := await read_store(kube, namespace, name)) is not None:
            stores[name] = store
    name = referenced_name(spec, "bootstrap", "source", "backupRef") if is_new else ""
    item = await kube.get("FaunaBackup", namespace, name) if name else None
    backup = Backup.from_resource(item) if item is not None else None
    return Referents(stores, backup.record.as_source if backup and not backup.is_deleting else None)


async def scan_clusters(kube: KubernetesReader, namespaces: Iterable[str]) -> AsyncIterator[Object]:
    """Yield the FaunaClusters of `namespaces`, except those with the status of another one."""
    async for item in scan_namespaces(kube, "FaunaCluster", namespaces):
        if not has_foreign_status(item):
            yield item


async def scan_namespaces(
    kube: KubernetesReader, kind: str, namespaces: Iterable[str]
) -> AsyncIterator[Object]:
    """Yield the objects of a kind in `namespaces`."""
    for namespace in namespaces:
        with suppress(Refused):  # the operator's Role was deleted with the namespace
            async for item in kube.scan(kind, namespace):
                yield item


async def missing_mount(kube: KubernetesReader, namespace: str, storage: BackupStore) -> str:
    """Return a message about the first missing Secret or PVC of a store, or ""."""
    required = [("Secret", name) for name in storage.secret_names]
    required += [("PersistentVolumeClaim", storage.pvc_name)] if storage.pvc_name else []
    for kind, name in required:
        if await kube.get(kind, namespace, name) is None:
            return f"{kind} {name} not found"
    return ""


async def active_restores(kube: KubernetesReader, namespace: str) -> list[Object]:
    """Return the unfinished FaunaRestores of a namespace."""
    try:
        items = await kube.find("FaunaRestore", namespace)
    except Stale, Refused:  # the CRD is not installed, or listing is forbidden
        return []
    return [
        each for each in items if stored_status(each, RestoreStatus).phase not in TERMINAL_PHASES
    ]


async def backups_being_restored(kube: KubernetesReader, namespace: str) -> set[str]:
    """Return the IDs of the backups that the restores and new clusters of a namespace read."""
    readers = (*await active_restores(kube, namespace), *await kube.find(names.KIND, namespace))
    return {backup_in_use(reader).backup_id for reader in readers} - {""}


def is_run_of(item: Object, schedule: str) -> bool:
    """Return whether a backup has the labels and the name of a run that was due when created.

    A name with a later time would otherwise suppress every run until then. Leading zeros would give
    one time many names, which could displace the schedule's whole history.
    """
    prefix, _, minute = item["metadata"]["name"].rpartition("-")
    latest = epoch(item["metadata"]["creationTimestamp"]) + CLOCK_SKEW_S_MAX
    return (
        is_managed(item, names.SCHEDULE, schedule)
        and prefix == schedule
        and minute.isdecimal()
        and minute == str(int(minute))
        and int(minute) * 60 <= latest
    )


async def is_terminating(kube: KubernetesReader, namespace: str) -> bool:
    """Return whether the namespace is being deleted, or False if reading it is forbidden."""
    try:
        found = await kube.get("Namespace", "", namespace)
    except Refused:
        return False
    return found is not None and "deletionTimestamp" in found["metadata"]


async def is_exclusive(kube: KubernetesReader, namespace: str, pvc_name: str) -> bool:
    """Return whether only one node at a time can write to a PVC. A missing one counts as such."""
    pvc = await kube.get("PersistentVolumeClaim", namespace, pvc_name)
    return "ReadWriteMany" not in (pvc or {}).get("spec", {}).get("accessModes", ())
