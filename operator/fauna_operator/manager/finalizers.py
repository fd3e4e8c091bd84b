"""Finalizer cleanup at operator shutdown.

Deleting a namespace stops its pods first. If the operator is one of them, the finalizers on the
namespace's resources would block the deletion forever, so the operator removes them before it
exits. A terminating namespace accepts no new Jobs, so the backup data stays in the store.
"""

import logging

from fauna_operator.clients.kube import Kubernetes
from fauna_operator.clients.lookups import is_terminating
from fauna_operator.controllers.database import model as database
from fauna_operator.errors import OperatorError
from fauna_operator.model import backups, role_changes
from fauna_operator.policy import OperatorPolicy
from fauna_operator.runtime.writer import ResourceWriter

log = logging.getLogger(__name__)

FINALIZERS = {
    backups.KIND: backups.FINALIZER,
    database.KIND: database.FINALIZER,
    role_changes.KIND: role_changes.FINALIZER,
}


async def remove_finalizers_in_terminating_namespaces(
    kube: Kubernetes, policy: OperatorPolicy, namespaces: tuple[str, ...]
) -> None:
    """Remove the operator's finalizers from every resource whose namespace is being deleted.

    `namespaces` are the watched namespaces, where "" means all. Errors are logged, not raised.
    """
    try:
        for namespace in namespaces:
            is_ending: dict[str, bool] = {}
            for kind, finalizer in FINALIZERS.items():
                async for item in kube.scan(kind, namespace):
                    if finalizer not in item["metadata"].get("finalizers", ()):
                        continue
                    if (name := item["metadata"]["namespace"]) not in is_ending:
                        is_ending[name] = await is_terminating(kube, name)
                    if is_ending[name]:
                        await _remove_finalizer(ResourceWriter(kube, policy, item))
    except OperatorError as error:
        log.warning("cannot remove finalizers at shutdown: %s", error)


async def _remove_finalizer(writer: ResourceWriter) -> None:
    kind = writer.resource["kind"]
    metadata = writer.resource["metadata"]
    log.warning(
        "%s %s/%s: namespace is terminating; removing the finalizer and retaining the data",
        kind,
        metadata["namespace"],
        metadata["name"],
    )
    await writer.set_finalizer(FINALIZERS[kind], present=False, force=True)
