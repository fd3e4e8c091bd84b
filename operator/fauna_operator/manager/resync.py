"""The periodic resync, which lists all relevant objects independently of the watches.

The resync uses the operator's own API client, not kopf's. A watch that fails silently therefore
delays a reconcile by at most `RESYNC_INTERVAL_S`. The resync is also the only source of changes
for the kinds that are not watched, such as Services and Nodes, and for a root Secret that lacks the
cluster's label. A watch reports only changes, so each start of one is followed by a resync.
"""

import asyncio
import ctypes
import logging
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from fauna_operator.clients.kube import Kube, Kubernetes
from fauna_operator.errors import OperatorError
from fauna_operator.manager.event_handler import CHILD_KINDS, CUSTOM_KINDS, EventHandler, object_key
from fauna_operator.manager.watchdog import RELIST, Watchdog
from fauna_operator.model.names import CLUSTER
from fauna_operator.model.objects import Object
from fauna_operator.runtime.metrics import Metrics, summary
from fauna_operator.runtime.node_cache import NodeCache

log = logging.getLogger(__name__)

RESYNC_INTERVAL_S = 60.0
PAUSE_S_MIN = 1.0  # lets the watches that start together share one list


async def run_resync(
    kube: Kube,
    handler: EventHandler,
    namespaces: tuple[str, ...],
    watchdog: Watchdog,
    metrics: Metrics,
    *,
    nodes: NodeCache,
) -> None:
    """List all relevant objects once per interval and pass them to `handler`, until cancelled."""
    kinds = (*CUSTOM_KINDS, *CHILD_KINDS)
    handler.changes.expect((kind, namespace) for kind in kinds for namespace in namespaces)
    while True:
        handler.needs_list.clear()
        for namespace in namespaces:
            for kind in CUSTOM_KINDS:
                with _log_list_error(kind):
                    await _list_resources(kube, handler, metrics, kind, namespace)
                    metrics.relist_time = time.time()
                    watchdog.record_activity(RELIST, time.monotonic())
            for kind in CHILD_KINDS:
                with _log_list_error(kind):
                    keys = set()
                    async for child in kube.scan_outlines(kind, namespace, CLUSTER):
                        handler.enqueue(kind, child)
                        keys.add(object_key(child))
                    handler.record_names(kind, namespace, keys)
        with _log_list_error("Node"):
            await nodes.refresh()
        _trim_heap()
        await asyncio.sleep(PAUSE_S_MIN)
        with suppress(TimeoutError):
            async with asyncio.timeout(RESYNC_INTERVAL_S - PAUSE_S_MIN):
                await handler.needs_list.wait()


async def _list_resources(
    kube: Kube, handler: EventHandler, metrics: Metrics, kind: str, namespace: str
) -> None:
    """Process each custom resource as it arrives, and keep only what is small."""
    summaries = []
    clusters = list[Object]()
    async for item in kube.scan(kind, namespace):
        handler.enqueue(kind, item)
        handler.resync(kind, item)
        summaries.append(summary(item))
        if kind == "FaunaCluster" and (auth := item["spec"].get("auth")):
            clusters.append({**summaries[-1], "spec": {"auth": auth}})
    metrics.record_list(kind, namespace, summaries)
    handler.record_names(kind, namespace, set(map(object_key, summaries)))
    if kind == "FaunaCluster":
        handler.record_list("RootSecret", namespace, await root_secret_versions(kube, clusters))


async def root_secret_versions(kube: Kubernetes, clusters: Sequence[Object]) -> list[Object]:
    """Return a stand-in with the cluster's label for each root Secret that a spec names."""
    found: list[Object] = []
    for cluster in clusters:
        namespace = cluster["metadata"]["namespace"]
        name = cluster["metadata"]["name"]
        wanted = cluster["spec"].get("auth", {}).get("rootSecret", {}).get("name")
        with _log_list_error("Secret"):
            if wanted and (secret := await kube.get("Secret", namespace, wanted)):
                metadata = {"namespace": namespace, "name": name, "labels": {CLUSTER: name}}
                version = secret["metadata"]["resourceVersion"]
                found.append({"metadata": {**metadata, "resourceVersion": version}})
    return found


def _trim_heap() -> None:
    """Return the memory of the lists to the OS. glibc would keep about 110 KiB per cluster."""
    libc = ctypes.CDLL(None)
    if hasattr(libc, "malloc_trim"):
        libc.malloc_trim(0)


@contextmanager
def _log_list_error(kind: str) -> Iterator[None]:
    """Log a failed list and continue.

    If a list keeps failing, the change tracker disables caching and every reconcile reads the API.
    """
    try:
        yield
    except OperatorError as error:
        log.warning("cannot list kind %s: %s", kind, error)
