"""Reads from the Kubernetes API that several controllers need."""

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.errors import Refused, Stale
from fauna_operator.model.api.common import stored_status
from fauna_operator.model.api.restore import RestoreStatus
from fauna_operator.model.objects import Object
from fauna_operator.model.restores import TERMINAL_PHASES


async def active_restores(kube: KubernetesReader, namespace: str) -> list[Object]:
    """Return the unfinished FaunaRestores of a namespace."""
    try:
        items = await kube.find("FaunaRestore", namespace)
    except (Stale, Refused):  # the CRD is not installed, or listing is forbidden
        return []
    return [
        each for each in items if stored_status(each, RestoreStatus).phase not in TERMINAL_PHASES
    ]


async def is_terminating(kube: KubernetesReader, namespace: str) -> bool:
    """Return whether the namespace is being deleted, or False if reading it is forbidden."""
    try:
        found = await kube.get("Namespace", "", namespace)
    except Refused:
        return False
    return found is not None and "deletionTimestamp" in found["metadata"]
