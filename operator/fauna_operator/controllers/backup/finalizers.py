"""Finalizer cleanup at operator shutdown.

Deleting a namespace stops its pods first. If the operator is one of them, the finalizers on the
namespace's FaunaBackups would block the deletion forever, so the operator removes them before it
exits. A terminating namespace accepts no new Jobs, so the backup data stays in the store.
"""

import logging

from fauna_operator.clients.kube import Kubernetes, Object
from fauna_operator.controllers.backup.model import FINALIZER, KIND
from fauna_operator.errors import OperatorError

log = logging.getLogger(__name__)


async def remove_finalizers_in_terminating_namespaces(
    kube: Kubernetes, namespaces: tuple[str, ...]
) -> None:
    """Remove the finalizer from every backup whose namespace is being deleted.

    `namespaces` are the watched namespaces, where "" means all. Errors are logged, not raised.
    """
    try:
        for namespace in namespaces:
            backups = [item for item in await kube.find(KIND, namespace) if _has_finalizer(item)]
            for name in {item["metadata"]["namespace"] for item in backups}:
                namespace_object = await kube.get("Namespace", "", name)
                if (
                    namespace_object is not None
                    and "deletionTimestamp" in namespace_object["metadata"]
                ):
                    for item in backups:
                        if item["metadata"]["namespace"] == name:
                            await _remove_finalizer(kube, item)
    except OperatorError as error:
        log.warning("cannot remove FaunaBackup finalizers at shutdown: %s", error)


async def _remove_finalizer(kube: Kubernetes, item: Object) -> None:
    metadata = item["metadata"]
    log.warning(
        "FaunaBackup %s/%s: namespace is terminating; removing the finalizer and retaining the "
        "backup data",
        metadata["namespace"],
        metadata["name"],
    )
    await kube.patch(
        {
            "apiVersion": item["apiVersion"],
            "kind": KIND,
            "metadata": {
                "name": metadata["name"],
                "namespace": metadata["namespace"],
                "uid": metadata["uid"],
                "finalizers": [each for each in metadata["finalizers"] if each != FINALIZER],
            },
        },
        apply=False,
    )


def _has_finalizer(item: Object) -> bool:
    return FINALIZER in item["metadata"].get("finalizers", ())
