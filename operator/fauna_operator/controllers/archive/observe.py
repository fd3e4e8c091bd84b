"""The reads of the archive controller: certificates, backups, the archiver and its report."""

import asyncio

import msgspec

from fauna_operator import pki
from fauna_operator.clients.archiver_api import ReadReport, find_report
from fauna_operator.clients.diagnosis import diagnose_deployment
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.clients.lookups import active_restores, is_exclusive
from fauna_operator.controllers.archive import base_backups, recovery_time
from fauna_operator.controllers.archive.model import Observation
from fauna_operator.controllers.archive.placement import may_lose_node, with_usable_rules
from fauna_operator.errors import Refused, Unreachable
from fauna_operator.model import Desired, names
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.api.common import has_foreign_status
from fauna_operator.model.backups import KIND, Backup, SourceCluster
from fauna_operator.model.objects import Object, secret_data
from fauna_operator.model.restores import backup_in_use
from fauna_operator.render.ownership import belongs_to_cluster, if_own, is_managed, is_owned_by
from fauna_operator.runtime.client_certificates import client_certificates
from fauna_operator.runtime.node_cache import NodeCache


async def observe(
    kube: KubernetesReader,
    read_report: ReadReport,
    desired: Desired,
    resource: Object,
    source: SourceCluster,
    *,
    nodes: NodeCache,
) -> Observation:
    """Read the backup-related objects of a cluster. Raises `OperatorError` if an API read fails."""
    namespace = desired.namespace
    try:
        async with asyncio.TaskGroup() as group:
            listed = group.create_task(
                kube.find("Secret", namespace, {names.CLUSTER: desired.name})
            )
            replayer = group.create_task(
                kube.get("Deployment", namespace, names.replayer(desired.name))
            )
            backups = group.create_task(kube.find(KIND, namespace))
            archiver = group.create_task(
                kube.get("Deployment", namespace, f"{desired.name}-archive")
            )
            exclusive = group.create_task(_is_store_exclusive(kube, namespace, source))
    except ExceptionGroup as errors:  # the first error is enough to report
        raise errors.exceptions[0] from None
    deployment = _if_owned(archiver.result(), desired)
    live_replayer = if_own(replayer.result(), desired.name)
    uses_node_list = False
    if (live := deployment or live_replayer) and may_lose_node(desired, live):
        desired = with_usable_rules(desired, live, await nodes.recent())
        uses_node_list = True
    secrets = {
        item["metadata"]["name"]: secret_data(item)
        for item in listed.result()
        if belongs_to_cluster(item, desired.name)
    }
    items = [item for item in backups.result() if item["spec"]["clusterRef"]["name"] == source.name]
    observed = Observation(
        source=source,
        desired=desired,
        status=cluster_status(resource),
        ca=pki.authorities(secrets.get(names.ca(desired.name), {})),
        certificates=client_certificates(desired, secrets),
        replayer=live_replayer,
        archiver=deployment,
        foreign_archiver=_if_foreign(archiver.result(), desired),
        archiver_problem=await diagnose_deployment(kube, deployment) if deployment else None,
        backups=tuple(
            backup
            for backup in map(Backup.from_resource, items)
            if not backup.record.is_rejected_claim
        ),
        base_backups=frozenset(
            item["metadata"]["name"]
            for item in items
            if is_managed(item, names.COMPONENT, names.BASE_BACKUP)
            if "storeRef" not in item["spec"]
        ),
        store_is_exclusive=exclusive.result(),
        uses_node_list=uses_node_list,
    )
    if deployment is None or not observed.needs_archiver or has_foreign_status(resource):
        return msgspec.structs.replace(observed, no_report="the archiver has not been created yet")
    try:
        report = await find_report(kube, read_report, desired, source)
    except (Refused, Unreachable) as error:
        why = f"the operator has no status from Deployment {desired.name}-archive: {error}"
        return msgspec.structs.replace(observed, no_report=why)
    can_expire = (
        sum(backup.is_automatic for backup in observed.backups) > recovery_time.HISTORY_MAX
        or len(observed.base_backups) > base_backups.HISTORY_MAX
    )
    restores = await active_restores(kube, namespace) if can_expire else []
    in_use = frozenset(backup_in_use(each).backup_name for each in restores)
    return msgspec.structs.replace(observed, report=report, in_use=in_use)


async def _is_store_exclusive(
    kube: KubernetesReader, namespace: str, source: SourceCluster
) -> bool:
    if source.storage is None or not source.storage.pvc_name:
        return False
    return await is_exclusive(kube, namespace, source.storage.pvc_name)


def _if_owned(deployment: Object | None, desired: Desired) -> Object | None:
    """Return the Deployment if this cluster, identified by UID, owns it."""
    return deployment if deployment is not None and is_owned_by(deployment, desired.uid) else None


def _if_foreign(deployment: Object | None, desired: Desired) -> Object | None:
    """Return the Deployment if an operator rendered it as an archiver for another FaunaCluster."""
    if deployment is None or _if_owned(deployment, desired) is not None:
        return None
    metadata = deployment["metadata"]
    is_archiver = is_managed(deployment, names.COMPONENT, "archive")
    return deployment if is_archiver and "deletionTimestamp" not in metadata else None
