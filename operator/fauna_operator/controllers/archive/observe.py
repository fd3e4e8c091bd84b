"""API reads for the archive controller: the CA, the backup certificate, backups and archiver."""

import asyncio

from fauna_operator import pki
from fauna_operator.clients.diagnosis import diagnose_deployment
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.controllers.archive.plan import BackupSummary, Observation
from fauna_operator.model import Desired, names
from fauna_operator.model.backups import KIND, Record
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.objects import Object, secret_data
from fauna_operator.policy import OperatorPolicy
from fauna_operator.render.backups import parse_cluster, tls_secret
from fauna_operator.render.ownership import if_own, is_managed, is_owned_by


async def observe(
    kube: KubernetesReader, desired: Desired, resource: Object, policy: OperatorPolicy
) -> Observation:
    """Read the backup-related objects of a cluster. Raises `OperatorError` if a read fails."""
    namespace, source = desired.namespace, parse_cluster(resource, policy.member_image)
    assert source is not None, "the reconciler skips a cluster that is being deleted"
    try:
        async with asyncio.TaskGroup() as group:
            ca = group.create_task(kube.get("Secret", namespace, f"{desired.name}-ca"))
            tls = group.create_task(kube.get("Secret", namespace, tls_secret(desired.name)))
            backups = group.create_task(kube.find(KIND, namespace))
            archiver = group.create_task(
                kube.get("Deployment", namespace, f"{desired.name}-archive")
            )
    except ExceptionGroup as errors:  # the first error is enough to report
        raise errors.exceptions[0] from None
    deployment = _if_owned(archiver.result(), desired)
    return Observation(
        source=source,
        desired=desired,
        ca=pki.authorities(secret_data(if_own(ca.result(), desired.name) or {})),
        certificate=pki.stored_certificate(secret_data(if_own(tls.result(), desired.name) or {})),
        archiver=deployment,
        foreign_archiver=_if_foreign(archiver.result(), desired),
        archiver_problem=await diagnose_deployment(kube, deployment) if deployment else None,
        members_stopped=bool(find_condition(resource.get("status") or {}, "Hibernated", "True")),
        backups=tuple(
            BackupSummary(
                item["metadata"]["name"], record.phase, record.completed_at, record.verified_at
            )
            for item in backups.result()
            if item["spec"]["clusterRef"]["name"] == desired.name
            if not (record := Record.from_resource(item)).is_rejected_claim
        ),
    )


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
