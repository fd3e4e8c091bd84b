"""API reads for a FaunaBackup: its cluster, its Jobs and their pods, other backups and restores.

Jobs are matched by owner UID. A Job with the same name that belongs to something else, such as an
earlier FaunaBackup of this name, is ignored. If it has lost its owner, it is reported as orphaned.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

import msgspec

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.clients.lookups import (
    active_restores,
    is_run_of,
    is_terminating,
    missing_mount,
    read_referents,
    read_store,
)
from fauna_operator.controllers.backup.model import Observation
from fauna_operator.controllers.cron import MINUTE_S, CronSchedule, InvalidSchedule
from fauna_operator.controllers.job.observe import DETAIL_CHARS_MAX, observe_job
from fauna_operator.controllers.job.outcome import external_failure
from fauna_operator.model import Job, names
from fauna_operator.model.api.backup import BackupStatus, RecordedRetention
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.api.common import stored_status
from fauna_operator.model.api.schedule import ScheduleSpec
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.api.units import iso
from fauna_operator.model.backups import KIND, PENDING, Backup, SourceCluster
from fauna_operator.model.conditions import find_condition, ready_condition
from fauna_operator.model.enums import BackupPhase, Reason
from fauna_operator.model.objects import Object, termination
from fauna_operator.model.problems import NOT_STARTED_REASONS, may_be_running
from fauna_operator.model.restores import BackupInUse, backup_in_use
from fauna_operator.model.results.failure import Failure
from fauna_operator.policy import OperatorPolicy
from fauna_operator.render.backups import parse_cluster, tls_secret
from fauna_operator.render.ownership import (
    belongs_to_cluster,
    conflict_message,
    is_managed,
    is_owned_by,
)


async def observe(kube: KubernetesReader, resource: Object, policy: OperatorPolicy) -> Observation:
    """Read the objects that a backup depends on. Raises `OperatorError` if a read fails."""
    backup = Backup.from_resource(resource)
    namespace = backup.namespace
    cluster = backup.spec.cluster_ref.name
    try:
        async with asyncio.TaskGroup() as group:
            cluster_resource = group.create_task(kube.get("FaunaCluster", namespace, cluster))
            backup_job = group.create_task(kube.get("Job", namespace, backup.backup_job_name))
            terminating = group.create_task(is_terminating(kube, namespace))
            pods = group.create_task(kube.find("Pod", namespace, {names.BACKUP: backup.name}))
            deletion = group.create_task(_read_delete_job(kube, backup))
            keeping = group.create_task(_read_keep_job(kube, backup))
            retention = group.create_task(_read_retention(kube, backup, resource))
            restores = group.create_task(_restores_reading(kube, backup))
        referents = await read_referents(kube, cluster_resource.result())
        source = parse_cluster(cluster_resource.result(), policy.member_image, referents)
        reference = backup.spec.store_ref
        store = await read_store(kube, namespace, reference.name) if reference else None
        is_queued = not (backup.record.started_at and backup_job.result())
        running_backups = await _other_running_backups(kube, backup) if is_queued else ()
        missing = await _missing_dependency(kube, backup, source, store)
    except ExceptionGroup as errors:  # the first error is enough to report
        raise errors.exceptions[0] from None
    return Observation(
        cluster=source,
        store=store,
        job=await _own_job(kube, backup, backup_job.result(), pods.result()),
        delete_job=await _own_job(kube, backup, deletion.result(), pods.result()),
        keep_job=await _own_job(kube, backup, keeping.result(), pods.result()),
        retention=retention.result(),
        orphaned_jobs=_orphaned_jobs(
            backup, backup_job.result(), deletion.result(), keeping.result()
        ),
        active_pods=tuple(filter(_may_still_write, pods.result())),
        running_backups=running_backups,
        restores=restores.result(),
        missing=missing,
        namespace_terminating=terminating.result(),
    )


def _orphaned_jobs(backup: Backup, *jobs: Object | None) -> tuple[Job, ...]:
    managed = (
        job["metadata"] for job in jobs if job and is_managed(job, names.BACKUP, backup.name)
    )
    return tuple(
        Job(metadata["name"], metadata["uid"], metadata["resourceVersion"])
        for metadata in managed
        if not metadata.get("ownerReferences") and "deletionTimestamp" not in metadata
    )


def _may_still_write(pod: Object) -> bool:
    is_abandoned = (
        is_managed(pod, names.COMPONENT, "keep") and "deletionTimestamp" in pod["metadata"]
    )
    return (is_abandoned or is_managed(pod, names.COMPONENT, "backup")) and may_be_running(pod)


async def _own_job(
    kube: KubernetesReader, backup: Backup, job: Object | None, pods: Sequence[Object]
) -> Job | None:
    """Return the state of a Job, or None unless this very FaunaBackup owns it."""
    if job is None or not is_owned_by(job, backup.uid):
        return None
    return await observe_job(kube, job, pods, describe_backup_failure)


def describe_backup_failure(job: Object, pods: Sequence[Object]) -> str:
    """Return the error of the last pod that failed, or else the reason of the Job's condition."""
    reason = str(find_condition(job.get("status", {}), "Failed", "True").get("reason", ""))
    failures = [termination(pod) for pod in pods if termination(pod).get("exitCode")]
    last = failures[-1] if failures else {}
    failure = Failure.from_message(last.get("message", ""), DETAIL_CHARS_MAX)
    if last and not failure.reason:  # The command ended before it could report one.
        failure = Failure(last.get("reason", ""), failure.detail or f"exit code {last['exitCode']}")
    why = external_failure(job, pods) or str(failure)
    return f"{reason}: {why}" if reason == "DeadlineExceeded" and why else why or reason


async def _missing_dependency(
    kube: KubernetesReader, backup: Backup, source: SourceCluster | None, store: BackupStore | None
) -> str:
    """Return a message about the first missing Secret or PVC that the Jobs mount, or ""."""
    namespace = backup.namespace
    recorded = backup.record.storage
    storage = recorded or store or (source.storage if source is not None else None)
    has_ended = backup.deleted is not None or bool(backup.record.completed_at)
    if storage is not None:
        if has_ended:
            storage = storage.without_keys
        elif recorded is None and source is not None:
            storage = storage.with_keys_of(source.storage)
        if missing := await missing_mount(kube, namespace, storage):
            return missing
    if has_ended or backup.inherited:  # the Job does not connect to members
        return ""
    cluster = backup.spec.cluster_ref.name
    name = tls_secret(cluster)
    certificate = await kube.get("Secret", namespace, name)
    if certificate is None:
        return f"Secret {name} not found"
    own = belongs_to_cluster(certificate, cluster)
    return "" if own else conflict_message("Secret", name, cluster)


async def _other_running_backups(kube: KubernetesReader, backup: Backup) -> tuple[str, ...]:
    """Return the cluster's other running backups, except those whose Job cannot start or waits.

    Verifications of inherited backups have a queue of their own, so that they delay no new backup.
    """
    if backup.record.completed_at or backup.record.inherited:
        return ()
    running_backups = []
    for item in await kube.find(KIND, backup.namespace):
        status = stored_status(item, BackupStatus)
        same_cluster = item["spec"]["clusterRef"]["name"] == backup.spec.cluster_ref.name
        reason = ready_condition(item.get("status") or {}).get("reason")
        is_idle = reason in NOT_STARTED_REASONS or reason == Reason.WAITING
        is_running = status.started_at and not status.completed_at and not is_idle
        same_queue = status.inherited == backup.inherited
        if same_cluster and same_queue and is_running and item["metadata"]["uid"] != backup.uid:
            running_backups.append(item["metadata"]["name"])
    return tuple(sorted(running_backups))


async def _restores_reading(kube: KubernetesReader, backup: Backup) -> tuple[str, ...]:
    """Return "Kind name" of each reader of this backup. Only deletions and claims need them."""
    if backup.deleted is None and backup.claim is None:
        return ()
    readers = await active_restores(kube, backup.namespace)
    if backup.deleted is not None:
        clusters = await kube.find(names.KIND, backup.namespace)
        readers += (each for each in clusters if "deletionTimestamp" not in each["metadata"])
    found = (each for each in readers if _may_read(each, backup))
    return tuple(sorted(f"{each['kind']} {each['metadata']['name']}" for each in found))


def _may_read(reader: Object, backup: Backup) -> bool:
    """Return whether a restore or a new cluster reads the backup, or may yet select it."""
    used = backup_in_use(reader)
    if reader["kind"] != names.KIND or used != BackupInUse():
        return backup.name == used.backup_name or backup.stored_id == used.backup_id
    status = cluster_status(reader)
    bootstrap = reader["spec"].get("bootstrap", {})
    is_new = not (status.get("bootstrapped") or status.get("clusterID") or "source" in bootstrap)
    is_selecting = is_new and bootstrap.get("existingBackups") == "Restore"
    return is_selecting and reader["metadata"]["name"] == backup.spec.cluster_ref.name


async def _read_delete_job(kube: KubernetesReader, backup: Backup) -> Object | None:
    if backup.deleted is None:
        return None
    return await kube.get("Job", backup.namespace, backup.delete_job_name)


async def _read_keep_job(kube: KubernetesReader, backup: Backup) -> Object | None:
    if backup.record.keep_marker != PENDING or not backup.record.completed_at:
        return None
    return await kube.get("Job", backup.namespace, backup.keep_job_name)


async def _read_retention(
    kube: KubernetesReader, backup: Backup, resource: Object
) -> RecordedRetention | None:
    """Return the policy of a new backup. It comes from the schedule, so a user cannot choose it."""
    if backup.record.phase != BackupPhase.PENDING or backup.inherited:
        return None
    if backup.is_automatic or is_managed(resource, names.COMPONENT, names.BASE_BACKUP):
        return RecordedRetention()
    name, _, minute = backup.name.rpartition("-")
    if not is_run_of(resource, name):
        return None
    schedule = await kube.get("FaunaScheduledBackup", backup.namespace, name)
    spec = msgspec.convert(schedule["spec"], ScheduleSpec) if schedule else None
    if spec is None or spec.template.spec.cluster_ref != backup.spec.cluster_ref:
        return None
    at = int(minute) * MINUTE_S
    run_time = ""
    with suppress(InvalidSchedule):
        run_time = iso(at) if CronSchedule(spec.schedule, spec.time_zone).last(at) == at else ""
    return RecordedRetention(name, run_time, spec.retention.keep_last, spec.retention.max_age)
