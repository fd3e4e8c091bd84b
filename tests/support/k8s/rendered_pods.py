"""Every kind of pod that the operator renders for a cluster."""

from typing import Any

import msgspec

from fauna_operator.controllers.backup.model import Observation
from fauna_operator.controllers.backup.plan import plan
from fauna_operator.model import ClusterIdentity, Pvc, RestoreRequest
from fauna_operator.model.api.cluster.members import DEFAULT_IMAGE
from fauna_operator.model.api.sources import ExternalBackup
from fauna_operator.model.api.stores import BackupStore, S3Store
from fauna_operator.model.backups import FINALIZER, Backup
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.render import member_pod
from fauna_operator.render.backups import (
    archive_deployment,
    backup_job,
    delete_job,
    expiry_job,
    keep_job,
    move_job,
    parse_cluster,
    replay_deployment,
)
from fauna_operator.render.inspection import inspection_job
from fauna_operator.render.restores import (
    LoadJobSpec,
    RestoreJobSpec,
    backup_check_job,
    load_job,
    restore_job,
    trial_job,
)
from support.k8s import fake_jobs
from support.k8s.stores import CATALOG, desired_of, store_ref

Object = dict[str, Any]

IDENTITY = ClusterIdentity(fake_jobs.CLUSTER_ID, 1, 1, 4, bootstrapped=True)
SOURCE = ExternalBackup(BackupStore(s3=S3Store("backups")), "c", "b")
RESTORE = RestoreJobSpec("r", "pvc", 1, "c", 1, SOURCE, None, "", 0, "1h", None)
LOAD_REQUEST = RestoreRequest.from_resource(
    {
        "metadata": {"name": "r", "namespace": "default", "uid": "u"},
        "spec": {
            "source": {"database": "shop"},
            "target": {"database": {"clusterRef": {"name": fake_jobs.CLUSTER}}},
        },
        "status": {"source": msgspec.to_builtins(SOURCE)},
    }
)


def cluster(**spec: Any) -> Object:
    resource = fake_jobs.new_environment().objects["FaunaCluster", fake_jobs.CLUSTER]
    return {**resource, "spec": {**resource["spec"], **spec}}


def first_step(resource: Object) -> tuple[Backup, Any]:
    """Return a new backup of the cluster and the plan for it."""
    env = fake_jobs.new_environment()
    manifest = fake_jobs.backup()
    manifest["metadata"]["finalizers"] = [FINALIZER]
    backup = Backup.from_resource(env.put(manifest))
    return backup, plan(
        backup,
        Observation(parse_cluster(resource, DEFAULT_IMAGE, CATALOG)),
        env.now,
        DEFAULT_POLICY,
    )


def workloads(**spec: Any) -> dict[str, Object]:
    """Render every Job and the archiver. The deletion Job is for a cluster that is gone."""
    resource = cluster(**spec)
    desired, source = desired_of(resource), parse_cluster(resource, DEFAULT_IMAGE, CATALOG)
    assert source is not None
    backup, step = first_step(resource)
    backup = msgspec.structs.replace(backup, record=step.actions[0].record)
    return {
        "backup": backup_job(backup, source, 60),
        "delete": delete_job(backup),
        "restore": restore_job(desired, RESTORE),
        "validate": trial_job(desired, RESTORE),
        "load": load_job(
            desired, LOAD_REQUEST, LoadJobSpec("l", "c", "", {}, {}, {}, dry_run=False)
        ),
        "inspect": inspection_job(desired, Pvc(1, "data-orders-1", "pvc", "1")),
        "archive": archive_deployment(desired, source),
    }


def every_workload() -> dict[str, Object]:
    """Render `workloads`, and the Jobs and the Deployment that only some clusters have."""
    resource = cluster()
    desired, source = desired_of(resource), parse_cluster(resource, DEFAULT_IMAGE, CATALOG)
    assert source is not None
    assert source.storage is not None
    backup, step = first_step(resource)
    backup = msgspec.structs.replace(backup, record=step.actions[0].record)
    kept = msgspec.structs.replace(backup, spec=msgspec.structs.replace(backup.spec, keep=True))
    standby = cluster(standby={"source": {"storeRef": store_ref({"s3": {"bucket": "east"}})}})
    return workloads() | {
        "keep": keep_job(kept),
        "release": keep_job(backup),
        "expire": expiry_job(desired, source, ()),
        "move": move_job(desired, IDENTITY, source.storage),
        "check": backup_check_job(desired, 60, role_only=False),
        "replay": replay_deployment(desired_of(standby), source),
    }


def pods(**spec: Any) -> dict[str, Object]:
    """Render every kind of pod."""
    found = workloads(**spec)
    for each in found.values():
        assert each["metadata"]["labels"] == each["spec"]["template"]["metadata"]["labels"]
    templates = {name: each["spec"]["template"] for name, each in found.items()}
    return {"member": member_pod(desired_of(cluster(**spec)), IDENTITY, 1), **templates}
