"""The client for the log archiver's `GET /status`.

Note: the author of a FaunaCluster controls what responds. The response is limited in size and time
like a member's, and it affects only that cluster's status and base backups.
"""

from collections.abc import Awaitable, Callable
from http import HTTPStatus

from fauna_operator.clients.admin_api import (
    RESPONSE_BYTES_MAX,
    STATUS_TIMEOUT_S,
    AdminSession,
    bracketed,
    decode,
)
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.errors import Refused, Unreachable
from fauna_operator.model import Desired, names
from fauna_operator.model.backups import ArchiverReport, SourceCluster
from fauna_operator.render.backups import archive_deployment

ReadReport = Callable[[str], Awaitable[ArchiverReport]]  # takes the IP address of the pod


async def read_report(
    session: AdminSession, namespace: str, ip: str, port: int = names.ARCHIVE_PORT
) -> ArchiverReport:
    """Return the status of the archiver at `ip`. Raises `Unreachable` or `Refused`."""
    async with session.slots.hold(namespace):
        status, text = await session.request(
            f"http://{bracketed(ip)}:{port}/status",
            None,
            {},
            tls=False,
            host="",
            timeout_s=STATUS_TIMEOUT_S,
            bytes_max=RESPONSE_BYTES_MAX,
        )
    report = decode(text, ArchiverReport) if status == HTTPStatus.OK else None
    if report is None:
        raise Refused("the response is not a valid archiver status; check the image")
    return report


async def find_report(
    kube: KubernetesReader, read_report: ReadReport, desired: Desired, source: SourceCluster
) -> ArchiverReport:
    """Query the archiver pod that runs with the current spec. Raises `Refused` or `Unreachable`."""
    wanted = archive_deployment(desired, source)
    template_hash = wanted["metadata"]["annotations"][names.TEMPLATE_HASH]
    replica_set = "ReplicaSet", wanted["metadata"]["name"]
    for pod in await kube.find("Pod", desired.namespace, wanted["spec"]["selector"]["matchLabels"]):
        metadata = pod["metadata"]
        status = pod.get("status", {})
        owners = metadata.get("ownerReferences", ())
        if (
            replica_set in ((owner["kind"], owner["name"].rpartition("-")[0]) for owner in owners)
            and metadata.get("annotations", {}).get(names.TEMPLATE_HASH) == template_hash
            and "deletionTimestamp" not in metadata
            and status.get("phase") == "Running"
            and status.get("podIP")
        ):
            report = await read_report(status["podIP"])
            if report.cluster_id != source.cluster_id:
                raise Refused(f"pod {metadata['name']} reports another cluster ID")
            return report
    raise Unreachable("no pod is running with the current spec")
