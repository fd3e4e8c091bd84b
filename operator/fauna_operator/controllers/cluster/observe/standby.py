"""The reads of a cluster's FaunaRoleChanges, and of the archiver and replayer that it waits for."""

from fauna_operator.clients.archiver_api import ReadReport, find_report
from fauna_operator.clients.diagnosis import diagnose_deployment
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.errors import Refused, Stale, Unreachable
from fauna_operator.model import Desired, names
from fauna_operator.model.api.cluster_status import stored_role
from fauna_operator.model.api.common import has_foreign_status
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType, Reason
from fauna_operator.model.objects import Object
from fauna_operator.model.problems import Problem
from fauna_operator.model.role_changes.request import KIND, TERMINAL_PHASES, RoleChange
from fauna_operator.render.backups import parse_cluster
from fauna_operator.render.ownership import if_own


async def read_role_changes(kube: KubernetesReader, desired: Desired) -> tuple[RoleChange, ...]:
    """Return the cluster's requests that their controller has admitted and that have not ended."""
    try:
        items = await kube.find(KIND, desired.namespace)
    except (Refused, Stale):  # the CRD is not installed, or RBAC denies access
        # An API server that is starting up also denies requests briefly. An empty result would
        # then hide a request that may have promoted the cluster.
        if desired.spec.standby_source is not None:
            raise
        return ()
    requests = (RoleChange.from_resource(item) for item in items if not has_foreign_status(item))
    return tuple(
        request
        for request in requests
        if request.cluster == desired.name
        if request.status.deadline and request.status.phase not in TERMINAL_PHASES
    )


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
    source = parse_cluster(resource, image) if awaits_archiver(desired, resource) else None
    if source is None or read_report is None:
        return 0
    try:
        report = await find_report(kube, read_report, desired, source)
    except (Refused, Unreachable):  # the condition ArchiveHealthy has the cause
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
