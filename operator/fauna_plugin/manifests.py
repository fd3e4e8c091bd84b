"""Pure functions that build the manifests that the plugin creates."""

import re
import time
from dataclasses import dataclass

from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.objects import Manifest, Object

API_VERSION = "fauna.dev/v1beta1"
TARGET_TIME = r"latest|(cluster:)?\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)"
# Spec fields that a new cluster does not inherit.
NOT_COPIED = (
    "bootstrap",
    "deletionProtection",
    "hibernated",
    "paused",
    "replaceMembers",
    "standby",
)


def object_store(name: str, spec: Manifest) -> Manifest:
    """Return a FaunaObjectStore."""
    return _resource("FaunaObjectStore", name, spec)


def backup(name: str, cluster: str, verify: str) -> Manifest:
    """Return a FaunaBackup that uses the cluster's backup storage."""
    spec = {"clusterRef": {"name": cluster}, "verify": verify}
    return _resource("FaunaBackup", name, spec)


@dataclass(frozen=True)
class RestoreSource:
    """The source of a restore: a FaunaBackup, a cluster's backups in a store, or a member."""

    backup: str = ""
    survivor: str = ""  # a member's name, or auto
    time: str = ""
    index: int = 0
    cluster: str = ""  # "name" or "namespace/name" in the store
    # The next three narrow the choice among the backups of `cluster`.
    cluster_id: str = ""
    incarnation: int = 0
    backup_id: str = ""

    def problems(self) -> list[str]:
        """Return one message for each invalid combination of options, or [] if there is none."""
        problems = []
        if sum(map(bool, (self.backup, self.cluster, self.survivor))) != 1:
            problems.append("specify exactly one of BACKUP, --from-cluster and --survivor")
        if (self.cluster_id or self.incarnation or self.backup_id) and not self.cluster:
            problems.append(
                "--from-cluster-id, --from-incarnation and --backup-id require --from-cluster"
            )
        if self.time and not re.fullmatch(TARGET_TIME, self.time):
            problems.append(
                f"--target-time must be latest or like 2026-11-22T10:00:00Z, not {self.time!r}"
            )
        if self.time and self.index:
            problems.append("--target-time and --target-index are mutually exclusive")
        if self.survivor and (self.time or self.index):
            problems.append("--survivor cannot be used with --target-time or --target-index")
        return problems

    def as_spec(self, store: Manifest) -> Manifest:
        """Return the FaunaRestore's `spec.source`. `store` has the fields that locate `cluster`."""
        if self.survivor:
            member = {"auto": True} if self.survivor == "auto" else {"name": self.survivor}
            return {"survivingMember": member}
        point: Manifest = {"targetTime": self.time} if self.time else {}
        point |= {"targetIndex": self.index} if self.index else {}
        if self.backup:
            return {"backupRef": {"name": self.backup}, **point}
        fields = {
            **store,
            "clusterName": self.cluster,
            "clusterID": self.cluster_id,
            "incarnation": self.incarnation,
            "backupID": self.backup_id,
        }
        return {key: value for key, value in fields.items() if value} | point


def restore_in_place(
    name: str, source: Manifest, cluster: Object, *, accepted: bool, safety_backup: bool
) -> Manifest:
    """Return an in-place FaunaRestore. It is a dry run unless the data loss is `accepted`."""
    in_place = {"clusterRef": {"name": cluster["metadata"]["name"]}, "safetyBackup": safety_backup}
    spec: Manifest = {"source": source, "target": {"inPlace": in_place}}
    return _resource("FaunaRestore", name, spec if accepted else {**spec, "dryRun": True})


def restore_to_new(name: str, source: Manifest, cluster: str, spec: Manifest) -> Manifest:
    """Return a FaunaRestore that creates `cluster` with `spec`."""
    target = {"newCluster": {"name": cluster, "spec": spec}}
    return _resource("FaunaRestore", name, {"source": source, "target": target})


def restore_database(name: str, source: Manifest, target: Manifest, *, dry_run: bool) -> Manifest:
    """Return a FaunaRestore for one database. `target` is its `spec.target.database`."""
    spec = {"source": source, "target": {"database": target}, "dryRun": dry_run}
    return _resource("FaunaRestore", name, spec)


def copied_spec(cluster: Object) -> Manifest:
    """Return the part of a FaunaCluster's spec that a new cluster inherits."""
    spec = {key: value for key, value in cluster["spec"].items() if key not in NOT_COPIED}
    if services := spec.get("services"):  # an annotation may claim the original's DNS name or IP
        spec["services"] = {
            name: {key: value for key, value in service.items() if key != "annotations"}
            for name, service in services.items()
        }
    if size := cluster_status(cluster).get("volumeSize"):  # includes automatic growth
        spec["storage"] = {**spec["storage"], "size": size}
    return spec


def _resource(kind: str, name: str, spec: Manifest) -> Manifest:
    return {"apiVersion": API_VERSION, "kind": kind, "metadata": {"name": name}, "spec": spec}


def timestamped_name(name: str) -> str:
    """Return a name for a backup or a restore of the cluster `name`."""
    return f"{name[:24]}-{time.strftime('%Y%m%d%H%M%S', time.gmtime())}"
