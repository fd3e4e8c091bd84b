"""The reads of the archiver and the replayer that a standby waits for."""

from fauna_operator.clients.archiver_api import ReadReport, find_report
from fauna_operator.clients.diagnosis import diagnose_deployment
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.clients.lookups import read_referents
from fauna_operator.errors import Refused, Unreachable
from fauna_operator.model import Desired, names
from fauna_operator.model.api.cluster.status import cluster_status, stored_role
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType, Reason
from fauna_operator.model.objects import Object
from fauna_operator.model.problems import Problem
from fauna_operator.render.backups import parse_cluster
from fauna_operator.render.images import with_proven_images
from fauna_operator.render.ownership import if_own


def awaits_archiver(desired: Desired, resource: Object) -> bool:
    """Return whether a demotion token is withheld until the archiver has made progress."""
    is_archived = desired.spec.backup.archive.enabled and not desired.spec.hibernated
    return is_archived and stored_role(resource.get("status")).awaits_token


async def read_archived_index(
    kube: KubernetesReader,
    read_report: ReadReport | None,
    desired: Desired,
    resource: Object,
    image: str,
) -> int:
    """Return the last archived index of the current incarnation, or 0 if it is unknown."""
    if read_report is None or not awaits_archiver(desired, resource):
        return 0
    referents = await read_referents(kube, resource)
    try:
        if (source := parse_cluster(resource, image, referents)) is None:
            return 0
        proven = with_proven_images(desired, cluster_status(resource))
        report = await find_report(kube, read_report, proven, source)
    except Refused, Unreachable:  # the condition Recoverable has the cause
        return 0
    return report.archived_index if report.incarnation == source.incarnation else 0


async def read_replayer_problem(
    kube: KubernetesReader, desired: Desired, resource: Object
) -> Problem | None:
    """Return why the replayer is not running, or None if it reports or the cause is unknown."""
    replaying = find_condition(resource.get("status") or {}, ConditionType.REPLAYING)
    if replaying.get("reason") != Reason.NO_REPLAYER:
        return None
    item = await kube.get("Deployment", desired.namespace, names.replayer(desired.name))
    deployment = if_own(item, desired.name)
    return await diagnose_deployment(kube, deployment) if deployment is not None else None
