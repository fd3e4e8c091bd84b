"""The operator's backup Jobs against real members: arguments, certificates and result parsing."""

import json
import subprocess
import time
from pathlib import Path
from typing import Any

import msgspec
import pytest

from fauna_operator import pki
from fauna_operator.controllers.backup.model import Observation, PersistRecord
from fauna_operator.controllers.backup.observe import describe_backup_failure
from fauna_operator.controllers.backup.plan import plan
from fauna_operator.controllers.job.observe import parse_job
from fauna_operator.model.api.backup import Record, RecordedRetention
from fauna_operator.model.api.stores import BackupStore, VolumeStore
from fauna_operator.model.backups import FINALIZER, PENDING, Backup, SourceCluster
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.render.backups import backup_job, delete_job
from support.process.cluster import Cluster, run_program

pytestmark = pytest.mark.process
UID = "12345678-9abc-def0"
NOW = 1_800_000_000.0


@pytest.fixture
def started_backup(shared_cluster: Cluster) -> tuple[Backup, SourceCluster]:
    """A started backup of the shared cluster, and the operator's view of that cluster."""
    source = SourceCluster(
        "orders", shared_cluster.cluster_id, 1, hosts=("stands for its members",)
    )
    backup = Backup.from_resource(
        {
            "metadata": {
                "name": "first",
                "namespace": "shop",
                "uid": UID,
                "resourceVersion": "1",
                "creationTimestamp": "2027-01-15T08:00:00Z",
                "finalizers": [FINALIZER],
            },
            "spec": {"clusterRef": {"name": "orders"}, "verify": "Restore"},
        }
    )
    record = Record(
        backup_id=backup.backup_id,
        cluster_id=shared_cluster.cluster_id,
        image="faunadb",
        storage=BackupStore(pvc=VolumeStore("nas", "orders")),
        retention=RecordedRetention("daily", "2027-01-15T08:00:00Z", 7, "720h"),
        keep_marker=PENDING,
        started_at="2027-01-15T08:00:01Z",
    )
    return msgspec.structs.replace(backup, record=record), source


def issue_backup_certificate(shared_cluster: Cluster, folder: Path) -> Path:
    """Write the contents of the Secret `{cluster}-backup-tls`, signed by the cluster's CA."""
    tls = shared_cluster.folder / "tls"
    ca = pki.KeyPair((tls / "ca.crt").read_bytes(), (tls / "ca.key").read_bytes())
    issued = pki.issue(
        ca, cluster_id=shared_cluster.cluster_id, names=(), now=time.time(), role="backup"
    )
    tls_dir = folder / "leaf"
    tls_dir.mkdir()
    (tls_dir / "ca.crt").write_bytes(ca.certificate)
    (tls_dir / "tls.crt").write_bytes(issued.certificate)
    (tls_dir / "tls.key").write_bytes(issued.key)
    return tls_dir


def run_job(
    job: dict[str, Any], shared_cluster: Cluster, folder: Path, tls: Path
) -> subprocess.CompletedProcess[str]:
    """Run a Job's command locally, with its volume mounts replaced by directories."""
    addresses = ",".join(f"{m.address.host}:{m.address.admin_port}" for m in shared_cluster.members)
    (container,) = job["spec"]["template"]["spec"]["containers"]
    args = []
    for arg in container["args"]:
        if arg.startswith("--members="):
            args.append(f"--members={addresses}")
        else:
            local = arg.replace("file:///backups", f"file://{folder}/backups")
            local = local.replace("=/etc/faunadb/tls", f"={tls}")
            args.append(local.replace("=/scratch", f"={folder}/scratch"))
    return run_program(*args, check=False)


def observe_job(job: dict[str, Any], completed: subprocess.CompletedProcess[str]) -> Any:
    """Return the operator's view of a Job whose container exited like `completed`."""
    last_line = (completed.stdout or completed.stderr).rstrip().rpartition("\n")[2]
    state = {"terminated": {"exitCode": completed.returncode, "message": last_line}}
    metadata = {**job["metadata"], "uid": "job", "resourceVersion": "2"}
    pod = {
        "metadata": {"name": "pod", "ownerReferences": [{"uid": "job"}]},
        "status": {
            "phase": "Succeeded",
            "containerStatuses": [{"name": "faunadb", "state": state}],
        },
    }
    kind = "Failed" if completed.returncode else "Complete"
    status = {"conditions": [{"type": kind, "status": "True"}]}
    return parse_job(
        {**job, "metadata": metadata, "status": status}, [pod], describe_backup_failure
    )


def test_backup_job_creates_backup_and_delete_job_removes_it(
    shared_cluster: Cluster, started_backup: tuple[Backup, SourceCluster], tmp_path: Path
) -> None:
    """The backup uses a read-only certificate and is verified as the spec requires."""
    backup, source = started_backup
    assert shared_cluster.leader().query('Collection.create({name: "Thing"})').status == 200
    tls = issue_backup_certificate(shared_cluster, tmp_path)
    (tmp_path / "scratch").mkdir()
    (tmp_path / "backups").mkdir()
    job = backup_job(backup, source, 60)

    completed = run_job(job, shared_cluster, tmp_path, tls)
    assert 0 == completed.returncode, completed.stderr
    *_, action = plan(
        backup, Observation(cluster=source, job=observe_job(job, completed)), NOW, DEFAULT_POLICY
    ).actions

    assert isinstance(action, PersistRecord)
    assert ("Completed", "Restore") == (action.record.phase, action.record.verified)
    assert action.record.snapshot_index > 0
    assert json.loads(completed.stdout.splitlines()[-1])["state_hash"] == action.record.state_hash
    folder = tmp_path / "backups/orders" / shared_cluster.cluster_id / backup.backup_id
    assert (folder / "manifest.json").exists()

    deleted = run_job(delete_job(backup), shared_cluster, tmp_path, tls)
    assert 0 == deleted.returncode, deleted.stderr
    assert not folder.exists() or not list(folder.iterdir())


def test_failed_backup_job_reports_reason_and_detail(
    shared_cluster: Cluster, started_backup: tuple[Backup, SourceCluster], tmp_path: Path
) -> None:
    backup, source = started_backup
    tls = issue_backup_certificate(shared_cluster, tmp_path)
    (tmp_path / "backups").write_text("no folder")
    (tmp_path / "scratch").mkdir()
    job = backup_job(backup, source, 60)

    completed = run_job(job, shared_cluster, tmp_path, tls)
    [action] = plan(
        backup, Observation(cluster=source, job=observe_job(job, completed)), NOW, DEFAULT_POLICY
    ).actions

    assert isinstance(action, PersistRecord)
    assert "Failed" == action.record.phase
    last_line = json.loads(completed.stderr.rstrip().rpartition("\n")[2])
    assert f"{last_line['reason']}: {last_line['detail']}" == action.record.error
