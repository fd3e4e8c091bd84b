"""The kopf handlers, one for each kind of object that the operator watches.

A handler only wakes reconcilers, which then read the current state. `memo.handler` is the
`EventHandler` that decides which ones. docs/internals/decisions.md explains why these are event
handlers, and not kopf's change handlers or timers. An event has only the outline of its object
(`watch_filter.py`).

Note: every handler must be a coroutine. kopf runs a plain function in a thread, and the work queue
and the change tracker may be used only on the event loop.
"""

from collections.abc import Mapping
from typing import Any

import kopf

from fauna_operator.manager.event_handler import OWNER_LABELS
from fauna_operator.model.names import GROUP, VERSION

REGISTRY = kopf.OperatorRegistry()


@kopf.on.event(GROUP, VERSION, "faunaclusters", registry=REGISTRY)
async def on_cluster_event(event: kopf.RawEvent, memo: kopf.Memo, **_: Any) -> None:
    """Wake the cluster, archive and tenants reconcilers of a FaunaCluster."""
    _enqueue("FaunaCluster", event, memo)


@kopf.on.event(GROUP, VERSION, "faunadatabases", registry=REGISTRY)
async def on_database_event(event: kopf.RawEvent, memo: kopf.Memo, **_: Any) -> None:
    """Wake the reconciler of a FaunaDatabase."""
    _enqueue("FaunaDatabase", event, memo)


@kopf.on.event(GROUP, VERSION, "faunabackups", registry=REGISTRY)
async def on_backup_event(event: kopf.RawEvent, memo: kopf.Memo, **_: Any) -> None:
    """Wake the reconciler of a FaunaBackup, and those of its schedule and its cluster."""
    _enqueue("FaunaBackup", event, memo)


@kopf.on.event(GROUP, VERSION, "faunascheduledbackups", registry=REGISTRY)
async def on_scheduled_backup_event(event: kopf.RawEvent, memo: kopf.Memo, **_: Any) -> None:
    """Wake the reconciler of a FaunaScheduledBackup."""
    _enqueue("FaunaScheduledBackup", event, memo)


@kopf.on.event(GROUP, VERSION, "faunarestores", registry=REGISTRY)
async def on_restore_event(event: kopf.RawEvent, memo: kopf.Memo, **_: Any) -> None:
    """Wake the reconciler of a FaunaRestore and, once it is accepted, that of its cluster."""
    _enqueue("FaunaRestore", event, memo)


@kopf.on.event(GROUP, VERSION, "faunarolechanges", registry=REGISTRY)
async def on_role_change_event(event: kopf.RawEvent, memo: kopf.Memo, **_: Any) -> None:
    """Wake the reconciler of a FaunaRoleChange, and that of its cluster."""
    _enqueue("FaunaRoleChange", event, memo)


@kopf.on.event(GROUP, VERSION, "faunaobjectstores", registry=REGISTRY)
async def on_store_event(event: kopf.RawEvent, memo: kopf.Memo, **_: Any) -> None:
    """Wake the reconciler of a FaunaObjectStore, and those of the clusters in its namespace."""
    _enqueue("FaunaObjectStore", event, memo)


def _has_owner_label(labels: Mapping[str, str], **_: Any) -> bool:
    return any(label in labels for label in OWNER_LABELS)


@kopf.on.event("", "v1", "pods", when=_has_owner_label, registry=REGISTRY)
async def on_pod_event(event: kopf.RawEvent, memo: kopf.Memo, **_: Any) -> None:
    """Wake the reconcilers of a pod's cluster, backup and Job."""
    _enqueue("Pod", event, memo)


@kopf.on.event("", "v1", "persistentvolumeclaims", when=_has_owner_label, registry=REGISTRY)
async def on_pvc_event(event: kopf.RawEvent, memo: kopf.Memo, **_: Any) -> None:
    """Wake the reconciler of a PVC's cluster."""
    _enqueue("PersistentVolumeClaim", event, memo)


@kopf.on.event("batch", "v1", "jobs", when=_has_owner_label, registry=REGISTRY)
async def on_job_event(event: kopf.RawEvent, memo: kopf.Memo, **_: Any) -> None:
    """Wake the reconcilers of a Job's cluster and backup."""
    _enqueue("Job", event, memo)


@kopf.on.event("", "v1", "secrets", when=_has_owner_label, registry=REGISTRY)
async def on_secret_event(event: kopf.RawEvent, memo: kopf.Memo, **_: Any) -> None:
    """Wake the cluster and archive reconcilers of a Secret's cluster."""
    _enqueue("Secret", event, memo)


def _enqueue(kind: str, event: kopf.RawEvent, memo: kopf.Memo) -> None:
    memo.handler.enqueue(kind, event["object"], deleted=event["type"] == "DELETED")
