"""Reads from the Kubernetes API that several controllers need."""

from fauna_operator.clients.kube import CLOCK_SKEW_S_MAX, KubernetesReader
from fauna_operator.errors import Refused, Stale
from fauna_operator.model import names
from fauna_operator.model.api.cluster_status import cluster_status
from fauna_operator.model.api.common import stored_status
from fauna_operator.model.api.restore import RestoreStatus
from fauna_operator.model.dates import epoch
from fauna_operator.model.objects import Object
from fauna_operator.model.restores import TERMINAL_PHASES
from fauna_operator.render.ownership import is_managed


async def active_restores(kube: KubernetesReader, namespace: str) -> list[Object]:
    """Return the unfinished FaunaRestores of a namespace."""
    try:
        items = await kube.find("FaunaRestore", namespace)
    except (Stale, Refused):  # the CRD is not installed, or listing is forbidden
        return []
    return [
        each for each in items if stored_status(each, RestoreStatus).phase not in TERMINAL_PHASES
    ]


async def backups_being_restored(kube: KubernetesReader, namespace: str) -> set[str]:
    """Return the IDs of the backups that the restores and new clusters of a namespace read."""
    sources = [
        source
        for restore in await active_restores(kube, namespace)
        for source in (
            restore["spec"].get("source", {}).get("external"),
            restore.get("status", {}).get("source"),
        )
    ]
    for cluster in await kube.find(names.KIND, namespace):
        if not (status := cluster_status(cluster)).get("bootstrapped"):
            sources += (
                status.get("bootstrapSource"),
                cluster["spec"].get("bootstrap", {}).get("restore"),
            )
    return {source["backupID"] for source in sources if source and source.get("backupID")}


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
