"""Pure functions that build the FaunaBackup and FaunaRestore manifests the plugin creates."""

from dataclasses import dataclass
from typing import Any

Object = dict[str, Any]

API_VERSION = "fauna.dev/v1alpha1"
# Spec fields that a new cluster does not inherit.
NOT_COPIED = ("bootstrap", "deletionProtection", "hibernated", "paused", "replaceMembers")


def backup(name: str, cluster: str, verify: str) -> Object:
    """Return a FaunaBackup that uses the cluster's backup storage."""
    spec = {"clusterRef": {"name": cluster}, "verify": verify}
    return _resource("FaunaBackup", name, spec)


@dataclass(frozen=True)
class RestoreSource:
    """The source of a restore: a backup with an optional target point, or a surviving member."""

    backup: str = ""
    survivor: str = ""  # a member's name, or auto
    time: str = ""
    index: int = 0

    def problems(self) -> list[str]:
        """Return one message for each invalid combination of options, or [] if there is none."""
        problems = []
        if bool(self.backup) == bool(self.survivor):
            problems.append("specify exactly one of BACKUP and --survivor")
        if self.time and self.index:
            problems.append("--target-time and --target-index are mutually exclusive")
        if self.survivor and (self.time or self.index):
            problems.append("--survivor cannot be used with --target-time or --target-index")
        return problems

    def as_spec(self) -> Object:
        """Return the FaunaRestore's `spec.source`."""
        if self.survivor:
            member = {"auto": True} if self.survivor == "auto" else {"name": self.survivor}
            return {"survivingMember": member}
        point: Object = {"targetTime": self.time} if self.time else {}
        point |= {"targetIndex": self.index} if self.index else {}
        return {"backupName": self.backup, **point}


def restore_in_place(
    name: str, source: RestoreSource, cluster: Object, *, accepted: bool
) -> Object:
    """Return an in-place FaunaRestore. It is a dry run unless the data loss is `accepted`."""
    metadata = cluster["metadata"]
    spec: Object = {
        "source": source.as_spec(),
        "target": {"inPlace": {"clusterName": metadata["name"]}},
    }
    if accepted:
        spec["confirm"] = {"clusterUID": metadata["uid"], "acceptDataLoss": True}
    else:
        spec["dryRun"] = True
    return _resource("FaunaRestore", name, spec)


def restore_to_new(name: str, source: RestoreSource, cluster: str, spec_from: Object) -> Object:
    """Return a FaunaRestore that creates `cluster` with the spec of the cluster `spec_from`."""
    spec = {key: value for key, value in spec_from["spec"].items() if key not in NOT_COPIED}
    if size := (spec_from.get("status") or {}).get("volumeSize"):  # includes automatic growth
        spec["storage"] = {**spec["storage"], "size": size}
    target = {"newCluster": {"name": cluster, "spec": spec}}
    return _resource("FaunaRestore", name, {"source": source.as_spec(), "target": target})


def _resource(kind: str, name: str, spec: Object) -> Object:
    return {"apiVersion": API_VERSION, "kind": kind, "metadata": {"name": name}, "spec": spec}
