"""Manifests for the Jobs that take and delete backups, the log archiver and a standby's replayer.

The pods receive Secrets as files, and their labels match no member selector and no Service. A Job
is owned by its FaunaBackup and is deleted with it.
"""

import json
from collections.abc import Iterable

from fauna_operator.model import ClusterIdentity, Desired, names
from fauna_operator.model.api.backup import Record, RecordedRetention
from fauna_operator.model.api.cluster.status import cluster_status, internal
from fauna_operator.model.api.common import has_foreign_status
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.api.units import epoch, iso, quantity, seconds, whole_seconds
from fauna_operator.model.backups import KIND, Backup, SourceCluster
from fauna_operator.model.certificates import BACKUP, REPLAY
from fauna_operator.model.conditions import has_quorum
from fauna_operator.model.objects import Manifest, Object
from fauna_operator.model.references import Referents
from fauna_operator.render.customize import customize_workload, pod_template, template_error
from fauna_operator.render.images import with_proven_images
from fauna_operator.render.pods import TLS_DIR, job_resources
from fauna_operator.render.scratch import (
    MOUNT,
    SCRATCH,
    SCRATCH_JOB_TTL_S,
    estimated_bytes,
    scratch_volume,
)
from fauna_operator.render.stores import store_access
from fauna_operator.render.workloads import (
    BACKOFF_LIMIT,
    PodSettings,
    command_pod,
    job,
    with_early_eviction,
)

FINISHED_JOB_TTL_S = 7 * 86_400  # long enough to read the result after an operator outage
DELETE_JOB_S_MAX = 900  # the deadline of one Job; a failed Job is recreated
EXPIRY_INTERVAL_S = 3_600
MOVE_RETRY_S = 3_600  # Kubernetes then removes a failed Job, and the operator creates the next
ARCHIVE_CHECK_SHARE = 0.75  # of the timeout; the check ends before the Job's deadline fails it
PREFER = {"PreferReplica": "follower", "Leader": "leader"}
# A retry accepts the backup of an earlier attempt. An image of 0.5.0 would reject an option.
ALLOW_EXISTING_ENV = {"name": "FAUNADB_ALLOW_EXISTING_BACKUP", "value": "true"}


def parse_cluster(
    cluster: Object | None, default_image: str, referents: Referents
) -> SourceCluster | None:
    """Return what backups need from a FaunaCluster, or None if it is missing or being deleted."""
    if cluster is None or "deletionTimestamp" in cluster["metadata"]:
        return None
    if has_foreign_status(cluster):  # the cluster controller is about to clear it
        cluster = {**cluster, "status": {}}
    status = cluster_status(cluster)
    desired = with_proven_images(Desired.from_resource(cluster, default_image, referents), status)
    image = desired.spec.image
    volumes = desired.spec.storage
    members = status.get("members") or ()
    return SourceCluster(
        name=desired.name,
        cluster_id=status.get("clusterID", ""),
        incarnation=int(status.get("incarnation", 0)),
        available=has_quorum(status),
        hibernated=desired.spec.hibernated,
        protected=desired.spec.deletion_protection,
        hosts=tuple(desired.host(int(member["memberID"])) for member in members),
        storage=desired.spec.backup.storage,
        root_storage=desired.root_storage,
        store_problem=desired.unresolved.message if desired.unresolved else "",
        archives=desired.spec.backup.archive.enabled,
        subpath=status.get("backupSubpath", ""),
        image=image.reference,
        image_pull_policy=image.pull_policy,
        image_pull_secrets=image.pull_secrets,
        pod_template=pod_template(desired.spec, "backup"),
        template_error=template_error(desired.spec, "backup"),
        scratch=volumes if desired.spec.backup.scratch_volume == "StorageClass" else None,
        volume_size=status.get("volumeSize") or volumes.size,
        state_bytes=internal(status).get("stateBytes", 0),
    )


def backup_job(backup: Backup, cluster: SourceCluster, remaining_s: float) -> Manifest:
    """Return the Job that takes the backup, or verifies an inherited one, within `remaining_s`."""
    spec = backup.spec
    record = backup.record
    size_bytes = _scratch_bytes(backup, cluster)
    volumes = [scratch_volume(cluster.scratch, size_bytes)] if size_bytes else []
    mounts: list[Manifest] = [MOUNT] if size_bytes else []
    if record.inherited:
        args = ["backup", "verify", *_backup_id_args(backup)]
        if spec.verify == "Restore":
            args += [f"--scratch-dir={SCRATCH}", "--restore", "--skip-archive"]
    else:
        args = _backup_args(backup, cluster)
        tls = {"secretName": tls_secret(spec.cluster_ref.name), "defaultMode": 0o440}
        volumes.insert(0, {"name": "tls", "secret": tls})
        mounts.insert(0, {"name": "tls", "mountPath": TLS_DIR, "readOnly": True})
    pod = _store_pod(_recorded_settings(record), _recorded_storage(record), args, volumes, mounts)
    if not record.inherited:
        pod["containers"][0]["env"] = [ALLOW_EXISTING_ENV]
    pod["affinity"] = _anti_affinity(spec.cluster_ref.name)
    assert record.started_at, "set by plan.record_start"
    return _job(
        backup,
        _metadata(backup, backup.backup_job_name, "backup"),
        pod,
        may_overlap=True,
        backoff_limit=spec.backoff_limit,
        deadline_s=remaining_s,
        scratch_bytes=size_bytes,
    )


def _scratch_bytes(backup: Backup, cluster: SourceCluster) -> int:
    """Return the space for the Job's copy of the data, or 0 if it only compares checksums."""
    record = backup.record
    restores = backup.spec.verify == "Restore"
    if record.inherited and not restores:
        return 0
    is_own = record.cluster_id == cluster.cluster_id
    size_bytes = estimated_bytes(cluster.state_bytes if is_own else 0, record.scratch_bytes)
    if cluster.scratch is None:
        return size_bytes
    copies = 2 if restores or _checks_archive(backup, cluster) else 1
    return max(size_bytes, int(copies * quantity(cluster.volume_size)))


def _backup_args(backup: Backup, cluster: SourceCluster) -> list[str]:
    spec = backup.spec
    members = ",".join(f"{host}:{names.ADMIN_PORT}" for host in cluster.hosts)
    args = [
        *("backup", "create"),
        f"--members={members}",
        f"--tls-dir={TLS_DIR}",
        *_backup_id_args(backup),
        f"--cluster-name={backup.namespace}/{spec.cluster_ref.name}",
        f"--verify={spec.verify.lower()}",
        f"--prefer={PREFER[spec.target]}",
        f"--scratch-dir={SCRATCH}",
    ]
    if spec.bandwidth_limit:
        args.append(f"--bandwidth-mib-s={float(quantity(spec.bandwidth_limit) / 2**20):g}")
    if backup.record.retention is not None:
        args.append(f"--retention={_retention_json(backup.record.retention)}")
    if backup.record.keep_marker:
        args.append("--keep")
    if _checks_archive(backup, cluster):
        until = epoch(backup.record.started_at) + seconds(spec.timeout) * ARCHIVE_CHECK_SHARE
        args.append(f"--verify-archive-until={iso(until)}")
    return args


def _retention_json(policy: RecordedRetention) -> str:
    fields = {
        "schedule": policy.schedule,
        "run_s": int(epoch(policy.run_time)) if policy.run_time else 0,
        "keep_last": policy.keep_last,
        "max_age_s": whole_seconds(policy.max_age) if policy.max_age else 0,
    }
    return json.dumps(fields)


def _checks_archive(backup: Backup, cluster: SourceCluster) -> bool:
    """Return whether the Job also verifies the archive. A safety backup never delays a restore."""
    verify = backup.spec.verify
    own = cluster.storage
    if not cluster.archives or own is None or backup.restore:
        return False
    is_wanted = verify == "Restore" or (backup.is_scheduled and verify != "None")
    return is_wanted and _recorded_storage(backup.record).location == own.location


def _anti_affinity(cluster: str) -> Manifest:
    """Keep the CPU load of a backup away from the members' nodes, above all the leader's."""
    terms = [
        {
            "weight": weight,
            "podAffinityTerm": {
                "labelSelector": {"matchLabels": {names.CLUSTER: cluster, **selector}},
                "topologyKey": "kubernetes.io/hostname",
            },
        }
        for weight, selector in ((100, {names.ROLE: "leader"}), (50, {names.COMPONENT: "member"}))
    ]
    return {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": terms}}


def delete_job(backup: Backup, *, only_incomplete: bool = False) -> Manifest:
    """Return the Job that deletes the backup data. It works even if the cluster is gone."""
    flags = ["--only-incomplete"] if only_incomplete else []
    flags += ["--ignore-keep"] if backup.record.keep_marker else []  # `spec.keep` was unset since
    metadata = _metadata(backup, backup.delete_job_name, "delete")
    return _folder_job(backup, metadata, "delete", flags)


def keep_job(backup: Backup) -> Manifest:
    """Return the Job that records `spec.keep` in the store."""
    flags = [] if backup.spec.keep else ["--release"]
    metadata = _metadata(backup, backup.keep_job_name, "keep")
    return _folder_job(backup, metadata, "keep", flags)


def _folder_job(backup: Backup, metadata: Manifest, verb: str, flags: list[str]) -> Manifest:
    """Return a Job that changes a backup's folder. Only a marker needs keys, to be authentic."""
    storage = _recorded_storage(backup.record)
    pod = _store_pod(
        _recorded_settings(backup.record),
        storage if verb == "keep" else storage.without_keys,
        ["backup", verb, *_backup_id_args(backup), *flags],
        [],
        [],
    )
    deadline_s = min(DELETE_JOB_S_MAX, seconds(backup.spec.timeout))
    # A late release would remove the marker of a backup that has been kept again since.
    may_overlap = verb != "keep" or backup.spec.keep
    return _job(
        backup,
        metadata,
        pod,
        may_overlap=may_overlap,
        backoff_limit=BACKOFF_LIMIT,
        deadline_s=deadline_s,
    )


def expiry_job_name(desired: Desired) -> str:
    """Return the name of the cluster's `expiry_job`."""
    return f"{desired.name}-expire-backups"


def expiry_job(desired: Desired, cluster: SourceCluster, spared: Iterable[str]) -> Manifest:
    """Return the Job that applies retention to the stored backups whose ID is not in `spared`."""
    assert cluster.storage is not None, "a cluster without storage has no backups to expire"
    args = ["backup", "expire", f"--cluster-id={cluster.cluster_id}"]
    args += (f"--spare={backup_id}" for backup_id in sorted(spared))
    metadata = {
        "name": expiry_job_name(desired),
        "namespace": desired.namespace,
        "labels": names.labels(desired, component="expiry"),
        "ownerReferences": [names.owner(desired, controller=True)],
    }
    return job(
        metadata,
        _store_pod(PodSettings.of_members(desired.spec), cluster.storage, args, [], []),
        cluster.pod_template,
        may_overlap=True,
        deadline_s=DELETE_JOB_S_MAX,
        finished_ttl_s=EXPIRY_INTERVAL_S,
        fails_fast=True,
    )


def move_job(desired: Desired, identity: ClusterIdentity, storage: BackupStore) -> Manifest:
    """Return the Job that records in `storage` that the cluster now uses another store."""
    args = ["backup", "mark-moved", f"--cluster-id={identity.cluster_id}"]
    metadata = {
        "name": names.move_job(desired, storage.address),
        "namespace": desired.namespace,
        "labels": names.labels(desired, component="move"),
        "ownerReferences": [names.owner(desired, controller=True)],
    }
    settings = PodSettings.of_members(desired.spec)
    folder = storage.below(identity.backup_subpath)
    return job(
        metadata,
        _store_pod(settings, folder, args, [], []),
        pod_template(desired.spec, "backup"),
        may_overlap=True,
        deadline_s=DELETE_JOB_S_MAX,
        finished_ttl_s=MOVE_RETRY_S,
        fails_fast=True,
    )


def archive_deployment(desired: Desired, cluster: SourceCluster) -> Manifest:
    """Return the single-pod Deployment that checks the store and, if enabled, archives the log."""
    assert cluster.storage is not None, "a cluster without storage has no archiver"
    args = [
        *("backup", "archive"),
        *_member_args(desired, cluster),
        f"--cluster-name={desired.namespace}/{desired.name}",
        f"--listen=:{names.ARCHIVE_PORT}",
        *(() if desired.spec.backup.archive.enabled else ("--check-only",)),
    ]
    pod = _permanent_pod(desired, cluster.storage, args, BACKUP)
    (container,) = pod["containers"]
    container["ports"] = [{"name": "archive", "containerPort": names.ARCHIVE_PORT}]
    container["readinessProbe"] = {
        "httpGet": {"path": "/readyz", "port": names.ARCHIVE_PORT},
        "periodSeconds": 5,
        "timeoutSeconds": 5,
    }
    return _deployment(desired, f"{desired.name}-archive", "archive", pod)


def replay_deployment(desired: Desired, cluster: SourceCluster) -> Manifest:
    """Return the single-pod Deployment that replays the source's log archive into a standby."""
    source = desired.spec.standby_source
    assert source is not None, "a standby without a source has no replayer"
    flags = {"--from-cluster": source.cluster_name, "--from-cluster-id": source.cluster_id}
    args = [
        *("standby", "replay"),
        *_member_args(desired, cluster),
        *(f"{flag}={value}" for flag, value in flags.items() if value),
        f"--delay={desired.spec.standby_delay_s}",
    ]
    pod = _permanent_pod(desired, source.storage.with_keys_of(cluster.storage), args, REPLAY)
    return _deployment(desired, names.replayer(desired.name), "replay", pod)


def _member_args(desired: Desired, cluster: SourceCluster) -> list[str]:
    """Name no single member, so that a change of membership does not restart the pod."""
    members = f"{desired.members_host}:{names.ADMIN_PORT}"
    return [f"--members={members}", f"--tls-dir={TLS_DIR}", f"--cluster-id={cluster.cluster_id}"]


def _permanent_pod(desired: Desired, storage: BackupStore, args: list[str], role: str) -> Manifest:
    """Return the `spec` of the archiver's or the replayer's pod, with the certificate of `role`."""
    tls = {"secretName": names.client_secret(desired.name, role), "defaultMode": 0o440}
    pod = _store_pod(
        PodSettings.of_members(desired.spec),
        storage,
        args,
        [{"name": "tls", "secret": tls}],
        [{"name": "tls", "mountPath": TLS_DIR, "readOnly": True}],
        kind="archive",
        writes=role == BACKUP,
    )
    return {**pod, "restartPolicy": "Always"}


def _deployment(desired: Desired, name: str, component: str, pod: Manifest) -> Manifest:
    labels = names.labels(desired, component=component)
    selected = {key: labels[key] for key in (names.CLUSTER, names.COMPONENT)}
    spec = {
        "replicas": 1,
        "revisionHistoryLimit": 0,
        # Like Recreate, this stops the old pod first. It does not wait until that has terminated,
        # which a pod on a dead node never does.
        "strategy": {
            "type": "RollingUpdate",
            "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1},
        },
        "selector": {"matchLabels": selected},
        "template": {"metadata": {"labels": labels}, "spec": with_early_eviction(pod)},
    }
    deployment: Manifest = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {
            "name": name,
            "namespace": desired.namespace,
            "labels": labels,
            "ownerReferences": [names.owner(desired, controller=True)],
        },
        "spec": spec,
    }
    deployment = customize_workload(deployment, pod_template(desired.spec, "archive"))
    # The hash on the pod shows whether its report is about the current store.
    annotations = deployment["spec"]["template"]["metadata"].setdefault("annotations", {})
    annotations[names.TEMPLATE_HASH] = deployment["metadata"]["annotations"][names.TEMPLATE_HASH]
    return deployment


def tls_secret(cluster: str) -> str:
    """Return the name of the Secret with the client certificate for backup and archiver pods."""
    return names.client_secret(cluster, BACKUP)


def _backup_id_args(backup: Backup) -> list[str]:
    record = backup.record
    return [f"--cluster-id={record.cluster_id}", f"--backup-id={record.backup_id}"]


def _recorded_settings(record: Record) -> PodSettings:
    return PodSettings(record.image, record.image_pull_policy, record.image_pull_secrets)


def _recorded_storage(record: Record) -> BackupStore:
    assert record.storage is not None, "set by plan.record_start"
    return record.storage


def _metadata(backup: Backup, name: str, component: str) -> Manifest:
    return {
        "name": name,
        "namespace": backup.namespace,
        "labels": {
            names.CLUSTER: backup.spec.cluster_ref.name,
            names.BACKUP: backup.name,
            names.COMPONENT: component,
            names.MANAGED_BY: names.OPERATOR,
        },
        "ownerReferences": [names.controller_owner(KIND, backup.name, backup.uid)],
    }


def _job(
    backup: Backup,
    metadata: Manifest,
    pod: Manifest,
    *,
    may_overlap: bool,
    backoff_limit: int,
    deadline_s: float,
    scratch_bytes: int = 0,
) -> Manifest:
    has_own_pvc = any("ephemeral" in volume for volume in pod["volumes"])
    return job(
        metadata,
        pod,
        backup.record.pod_template,
        may_overlap=may_overlap,
        backoff_limit=backoff_limit,
        deadline_s=max(1, int(deadline_s)),
        finished_ttl_s=SCRATCH_JOB_TTL_S if has_own_pvc else FINISHED_JOB_TTL_S,
        fails_fast=True,
        survives_disruption=True,
        scratch_bytes=scratch_bytes,
    )


def _store_pod(
    settings: PodSettings,
    storage: BackupStore,
    args: list[str],
    volumes: list[Manifest],
    mounts: list[Manifest],
    *,
    kind: str = "backup",
    writes: bool = True,
) -> Manifest:
    """Return the `spec` of a pod that uses `storage`."""
    access = store_access(storage.as_dict, writes=writes)
    volumes = [*volumes, *access.volumes]
    mounts = [*mounts, *access.mounts]
    if kind != "archive":  # an `emptyDir` in a permanent pod would block `kubectl drain`
        volumes.append({"name": "tmp", "emptyDir": {"sizeLimit": "32Mi"}})
        mounts.append({"name": "tmp", "mountPath": "/tmp"})  # noqa: S108 - a path inside the pod
    return command_pod(
        settings,
        [*args, *access.arguments],
        resources=job_resources(kind),
        volumes=volumes,
        mounts=mounts,
    )
