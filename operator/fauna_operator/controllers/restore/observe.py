"""API reads for a FaunaRestore. Only the objects that its current phase needs are read."""

from collections.abc import AsyncIterator, Callable

import msgspec

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.clients.lookups import read_referents, read_store
from fauna_operator.controllers.job.observe import read_job
from fauna_operator.controllers.restore.destination import ReadDestination
from fauna_operator.controllers.restore.model import Observation, TargetCluster
from fauna_operator.model import Desired, RestoreRequest, names
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.api.database import move_sources
from fauna_operator.model.api.units import epoch
from fauna_operator.model.backups import Backup
from fauna_operator.model.certificates import LOAD
from fauna_operator.model.conditions import find_condition, has_quorum
from fauna_operator.model.enums import ConditionType, RestorePhase
from fauna_operator.model.objects import Object
from fauna_operator.model.references import Referents
from fauna_operator.model.restores import (
    CLUSTER_OWNED_PHASES,
)
from fauna_operator.model.results.jobs import ValidationResult
from fauna_operator.policy import OperatorPolicy
from fauna_operator.render.images import with_proven_images
from fauna_operator.render.ownership import if_own

Scan = Callable[[], AsyncIterator[Object]]


async def observe(
    kube: KubernetesReader, request: RestoreRequest, policy: OperatorPolicy
) -> Observation:
    """Read the objects that the restore depends on. Raises `OperatorError` if a read fails."""
    namespace, source, status = request.namespace, request.spec.source, request.status
    phase = status.phase

    async def read_backup(name: str) -> Backup | None:
        resource = await kube.get("FaunaBackup", namespace, name) if name else None
        return Backup.from_resource(resource) if resource is not None else None

    cluster = await kube.get("FaunaCluster", namespace, request.cluster)
    is_pending = phase == RestorePhase.PENDING
    new_cluster = request.spec.target.new_cluster
    needs_source = is_pending or phase == RestorePhase.SAFETY_BACKUP
    declared = cluster
    if cluster is None and new_cluster is not None and phase == RestorePhase.VALIDATING:
        declared = {"metadata": {"namespace": namespace}, "spec": new_cluster.spec}
    referents = await read_referents(kube, declared)
    return Observation(
        target=_parse_target(cluster, policy, referents) if cluster is not None else None,
        referents=referents,
        store=await read_store(kube, namespace, source.store_ref.name)
        if is_pending and source.store_ref is not None
        else None,
        backup=await read_backup(source.backup_name if needs_source else ""),
        safety_backup=await read_backup(
            status.safety_backup_name if phase == RestorePhase.SAFETY_BACKUP else ""
        ),
        validation_job=await read_job(
            kube, namespace, names.validation_job(request.name), request.cluster
        )
        if phase == RestorePhase.VALIDATING
        else None,
        other_restores=await _conflicting_restores(kube, request, cluster or {})
        if is_pending
        else (),
    )


async def observe_source(
    scan_clusters: Scan, request: RestoreRequest, observed: Observation
) -> Observation:
    """Add the status of the cluster whose backup was selected, if consent may be missing."""
    job = observed.validation_job
    if job is None or job.state != "Complete" or request.accepts_data_loss:
        return observed
    source_id = job.result(ValidationResult).from_cluster_id
    statuses = (cluster_status(each) async for each in scan_clusters())
    sources = [each async for each in statuses if each.get("clusterID") == source_id]
    return msgspec.structs.replace(observed, source_statuses=tuple(sources))


async def observe_moves(
    scan_databases: Scan, request: RestoreRequest, observed: Observation
) -> Observation:
    """Add the databases that have left the target of a validated restore in place.

    Any namespace can forge a status, so only the cluster's own and its tenants count.
    """
    job, target = observed.validation_job, observed.target
    if not request.spec.target.in_place or target is None or job is None or job.state != "Complete":
        return observed
    shared = f"{request.namespace}/{request.cluster}"
    references = {each["namespace"]: {shared} for each in target.status.get("tenants", ())}
    references[request.namespace] = {shared, request.cluster}
    moved_at = {
        "{namespace}/{name}".format(**item["metadata"]): epoch(source.disabled_at)
        async for item in scan_databases()
        for source in move_sources(item)
        if source.cluster in references.get(item["metadata"]["namespace"], ())
    }
    return msgspec.structs.replace(observed, moved_at=moved_at)


async def observe_database(
    kube: KubernetesReader,
    read_destination: ReadDestination,
    request: RestoreRequest,
    observed: Observation,
) -> Observation:
    """Add the inputs of a restore of one database. Raises `OperatorError` if a read fails."""
    namespace = request.namespace
    phase = request.status.phase
    if phase == RestorePhase.LOADING:
        job = await read_job(kube, namespace, names.load_job(request.name), request.cluster)
        observed = msgspec.structs.replace(observed, load_job=job)
        if job is not None and job.state != "Failed" and job.pvc_uid == request.uid:
            return observed
    elif phase == RestorePhase.PENDING:
        secret = await kube.get("Secret", namespace, names.client_secret(request.cluster, LOAD))
        has_certificate = if_own(secret, request.cluster) is not None
        observed = msgspec.structs.replace(observed, has_load_certificate=has_certificate)
    else:
        return observed
    if observed.target is None:
        return observed
    # This follows the read of the Job, so that it includes every effect of a Job that has ended.
    destination = await read_destination(kube, request, observed.target.desired)
    return msgspec.structs.replace(observed, destination=destination)


def _parse_target(resource: Object, policy: OperatorPolicy, referents: Referents) -> TargetCluster:
    desired = Desired.from_resource(resource, policy.member_image, referents)
    status = cluster_status(resource)
    proven = with_proven_images(desired, status)
    return TargetCluster(proven, status, resource["spec"], desired.spec.image)


async def _conflicting_restores(
    kube: KubernetesReader, request: RestoreRequest, cluster: Object
) -> tuple[str, ...]:
    """Return the names of the other in-place restores that the cluster is carrying out.

    A restore in the phase `ScalingUp` does not count if the cluster has become unavailable again,
    because it cannot finish without another restore.
    """
    status = cluster_status(cluster)
    is_unavailable = find_condition(status, ConditionType.AVAILABLE, "False")
    quorum_lost = is_unavailable and not has_quorum(status)
    blocking_phases = (
        CLUSTER_OWNED_PHASES - {RestorePhase.SCALING_UP} if quorum_lost else CLUSTER_OWNED_PHASES
    )
    conflicts = []
    for item in await kube.find("FaunaRestore", request.namespace):
        other = RestoreRequest.from_resource(item)
        same_cluster = other.cluster == request.cluster and other.uid != request.uid
        if same_cluster and other.spec.target.in_place and other.status.phase in blocking_phases:
            conflicts.append(other.name)
    return tuple(sorted(conflicts))
