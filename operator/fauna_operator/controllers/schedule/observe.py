"""API reads for a FaunaScheduledBackup: its backups, and the restores that are using them."""

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.clients.lookups import active_restores, is_run_of
from fauna_operator.controllers.cron import MINUTE_S
from fauna_operator.controllers.schedule.plan import Observation, Schedule
from fauna_operator.controllers.schedule.retention import ScheduledBackup
from fauna_operator.model import names
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.api.units import epoch
from fauna_operator.model.backups import KIND, Backup
from fauna_operator.model.enums import BackupPhase
from fauna_operator.model.restores import backup_in_use
from fauna_operator.render.ownership import belongs_to_cluster


async def observe(kube: KubernetesReader, schedule: Schedule) -> Observation:
    """Read the backups that the schedule has created. Raises `OperatorError` if a read fails."""
    items = await kube.find(KIND, schedule.namespace, {names.SCHEDULE: schedule.name})
    runs = [Backup.from_resource(item) for item in items if is_run_of(item, schedule.name)]
    # Until a Job has verified an inherited backup, only its name counts.
    backups = tuple(
        _summary(b) for b in runs if not b.inherited or b.record.phase == BackupPhase.COMPLETED
    )
    unverified = [
        _summary(b) for b in runs if b.inherited and b.record.phase != BackupPhase.COMPLETED
    ]
    rejected = (backup for backup in unverified if backup.phase == BackupPhase.FAILED)
    others = (*await _read_own_backups(kube, schedule, names.BASE_BACKUP), *rejected)
    automatic = await _read_own_backups(kube, schedule, names.AUTOMATIC_BACKUP)
    can_delete = any(not backup.active for backup in (*backups, *others, *automatic))
    restores = await active_restores(kube, schedule.namespace) if can_delete else []
    in_use = frozenset(backup_in_use(each).backup_name for each in restores)
    name = schedule.spec.template.spec.cluster_ref.name
    cluster = await kube.get(names.KIND, schedule.namespace, name)
    hibernated = cluster is not None and bool(cluster["spec"].get("hibernated"))
    times = tuple(backup.at for backup in unverified)
    cluster_id = cluster_status(cluster or {}).get("clusterID", "")
    return Observation(backups, in_use, others, hibernated, times, cluster_id, automatic)


async def _read_own_backups(
    kube: KubernetesReader, schedule: Schedule, component: str
) -> tuple[ScheduledBackup, ...]:
    """Return the cluster's base backups or automatic backups, if they share our storage."""
    spec = schedule.spec.template.spec
    if spec.store_ref is not None:
        return ()
    selector = {names.CLUSTER: spec.cluster_ref.name, names.COMPONENT: component}
    return tuple(
        _summary(Backup.from_resource(item))
        for item in await kube.find(KIND, schedule.namespace, selector)
        if belongs_to_cluster(item, spec.cluster_ref.name)
        and item["spec"]["clusterRef"]["name"] == spec.cluster_ref.name
    )


def _summary(backup: Backup) -> ScheduledBackup:
    record = backup.record
    minute = backup.name.rpartition("-")[2]
    # The record keeps its time when the resource is created again.
    created = epoch(record.started_at) if record.started_at else backup.created
    return ScheduledBackup(
        name=backup.name,
        uid=backup.uid,
        resource_version=backup.resource_version,
        at=float(int(minute) * MINUTE_S)
        if minute.isdecimal() and not backup.is_automatic
        else created,
        phase=record.phase,
        completed_at=record.completed_at,
        verified_at=record.verified_at,
        deleting=backup.is_deleting,
        keep=backup.spec.keep,
        progress=backup.progress,
        reason=backup.reason,
        cluster_id=record.cluster_id,
    )
