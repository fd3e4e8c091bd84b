"""Tests of the backup and deletion Job manifests."""

from typing import Any

import msgspec
import pytest

from fauna_operator.model.api.backup import Record
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.backups import Backup, SourceCluster
from fauna_operator.render.backups import ALLOW_EXISTING_ENV, backup_job, delete_job
from fauna_operator.render.scratch import RESERVED_VARIABLE
from fauna_operator.render.stores import store_access
from fauna_operator.render.workloads import PERMANENT_CODE_ENV
from support.k8s.fake_jobs import CLUSTER_ID, STORAGE, backup

PVC = {"pvc": {"claimName": "nas", "subPath": "orders"}}
SOURCE = SourceCluster(
    "orders",
    CLUSTER_ID,
    1,
    hosts=("orders-1.orders-members.default.svc", "orders-3.orders-members.default.svc"),
    pod_template={"spec": {"nodeSelector": {"disk": "slow"}}},
)


def started_backup(storage: dict[str, Any], **spec: Any) -> Backup:
    resource = backup(**spec)
    metadata = {
        "uid": "12345678-9abc",
        "resourceVersion": "7",
        "creationTimestamp": "2026-11-24T00:00:00Z",
    }
    found = Backup.from_resource({**resource, "metadata": {**resource["metadata"], **metadata}})
    record = Record(
        backup_id=found.backup_id,
        cluster_id=CLUSTER_ID,
        image="faunadb:1",
        image_pull_policy="IfNotPresent",
        pod_template=SOURCE.pod_template,
        storage=msgspec.convert(storage, BackupStore),
        started_at="2026-11-24T00:00:01Z",
    )
    return msgspec.structs.replace(found, record=record)


def pod(job: dict[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    spec = job["spec"]["template"]["spec"]
    (container,) = spec["containers"]
    return spec, container


def test_backup_job_arguments() -> None:
    """Credentials are passed as a directory, never as an argument value."""
    _, container = pod(backup_job(started_backup(STORAGE, bandwidthLimit="20Mi"), SOURCE, 3599.5))

    assert [
        *("backup", "create"),
        "--members=orders-1.orders-members.default.svc:8444,orders-3.orders-members.default.svc:8444",
        "--tls-dir=/etc/faunadb/tls",
        f"--cluster-id={CLUSTER_ID}",
        "--backup-id=one-af6f5e15",
        "--cluster-name=default/orders",
        "--verify=checksum",
        "--prefer=follower",
        "--scratch-dir=/scratch",
        "--bandwidth-mib-s=20",
        "--store=s3://backups",
        "--credentials-dir=/etc/faunadb/store",
    ] == container["args"]


@pytest.mark.parametrize("storage", [STORAGE, PVC])
@pytest.mark.parametrize("verb", ["backup", "delete"])
def test_jobs_meet_restricted_pod_security_standard(storage: dict[str, Any], verb: str) -> None:
    """They also have no service account token."""
    started = started_backup(storage)
    spec, container = pod(
        backup_job(started, SOURCE, 60) if verb == "backup" else delete_job(started)
    )

    assert not {"hostNetwork", "hostPID", "hostIPC", "initContainers"} & set(spec)
    assert not spec["automountServiceAccountToken"]
    assert spec["securityContext"]["runAsNonRoot"]
    assert {"type": "RuntimeDefault"} == spec["securityContext"]["seccompProfile"]
    assert not container["securityContext"]["allowPrivilegeEscalation"]
    assert {"drop": ["ALL"]} == container["securityContext"]["capabilities"]
    assert container["securityContext"]["readOnlyRootFilesystem"]
    variables = [each for each in container["env"] if each["name"] != RESERVED_VARIABLE]
    expected = [ALLOW_EXISTING_ENV] * (verb == "backup") + [PERMANENT_CODE_ENV]
    assert expected == variables, "credentials are files"
    mounted = {mount["name"] for mount in container["volumeMounts"]}
    assert mounted == {volume["name"] for volume in spec["volumes"]}


def test_pvc_store_is_a_directory_in_the_mounted_volume() -> None:
    spec, container = pod(delete_job(started_backup(PVC)))

    assert "--store=file:///backups/orders" in container["args"]
    claims = [
        volume["persistentVolumeClaim"]
        for volume in spec["volumes"]
        if "persistentVolumeClaim" in volume
    ]
    assert [{"claimName": "nas"}] == claims


@pytest.mark.parametrize(
    ("fields", "option"),
    [
        ({"forcePathStyle": False}, ""),
        ({"forcePathStyle": True}, "&path_style=true"),
        ({"virtualHostedStyle": True}, "&path_style=false"),
    ],
)
def test_store_with_an_endpoint_uses_the_path_unless_it_is_virtual_hosted(fields, option):
    access = store_access({"s3": {"bucket": "b", "endpoint": "e", **fields}}, writes=False)

    assert (f"--store=s3://b?endpoint=e{option}",) == access.arguments


def test_job_has_no_member_labels_and_is_owned_by_its_backup() -> None:
    """Its deadline is the backup's remaining time, and a permanent failure is not retried."""
    job = backup_job(started_backup(STORAGE, backoffLimit=2), SOURCE, 3599.5)

    assert "backup" == job["metadata"]["labels"]["fauna.dev/component"]
    assert not {"fauna.dev/role", "fauna.dev/member-id"} & set(job["metadata"]["labels"])
    assert ["12345678-9abc"] == [owner["uid"] for owner in job["metadata"]["ownerReferences"]]
    assert (2, 3599) == (job["spec"]["backoffLimit"], job["spec"]["activeDeadlineSeconds"])
    rule = job["spec"]["podFailurePolicy"]["rules"][0]
    assert ("FailJob", [64, 65]) == (rule["action"], rule["onExitCodes"]["values"])
    assert {"disk": "slow"} == job["spec"]["template"]["spec"]["nodeSelector"]


def test_backup_pod_avoids_members_and_especially_the_leader() -> None:
    """Compression uses a full CPU."""
    spec, _ = pod(backup_job(started_backup(STORAGE), SOURCE, 60))
    terms = spec["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]

    assert [
        (100, {"fauna.dev/cluster": "orders", "fauna.dev/role": "leader"}),
        (50, {"fauna.dev/cluster": "orders", "fauna.dev/component": "member"}),
    ] == [
        (term["weight"], term["podAffinityTerm"]["labelSelector"]["matchLabels"]) for term in terms
    ]


@pytest.mark.parametrize(
    ("verify", "changes", "cluster_changes", "checks"),
    [
        ("Checksum", {"is_scheduled": True}, {}, True),
        ("Restore", {}, {}, True),
        ("Checksum", {}, {}, False),
        ("None", {"is_scheduled": True}, {}, False),
        ("Restore", {"restore": "uid"}, {}, False),
        ("Restore", {}, {"archives": False}, False),
        ("Restore", {}, {"storage": msgspec.convert(PVC, BackupStore)}, False),
    ],
)
def test_archive_is_checked_until_three_quarters_of_the_timeout(
    verify: str, changes: dict[str, Any], cluster_changes: dict[str, Any], *, checks: bool
) -> None:
    started = msgspec.structs.replace(started_backup(STORAGE, verify=verify), **changes)
    archiving = {"archives": True, "storage": started.record.storage} | cluster_changes

    _, container = pod(backup_job(started, msgspec.structs.replace(SOURCE, **archiving), 60))

    assert checks == ("--verify-archive-until=2026-11-24T04:30:01Z" in container["args"])
