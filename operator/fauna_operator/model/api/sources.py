"""The `source` of a standby, of a bootstrap and of a restore. Each extends the one before it."""

from typing import Annotated

import msgspec

from fauna_operator.model.api.common import BackupId, ClusterId, DnsLabel, Int64, Sha256, TargetTime
from fauna_operator.model.api.markers import OPTIONAL, RESOLVED, Length, Pattern, Range, Rule
from fauna_operator.model.api.stores import BackupStore, StoreRef

COPY_SUBPATH = "copy-[0-9a-f]{1,32}"  # the form of `ClusterIdentity.backup_subpath`
_SELECTORS = ("clusterName", "clusterID", "backupID", "incarnation", "subfolder")
BACKUP_SOURCE_RULES = (
    Rule(
        f"has(self.storeRef) || !({' || '.join(f'has(self.{each})' for each in _SELECTORS)})",
        f"these fields require storeRef: {', '.join(_SELECTORS)}",
    ),
    Rule(
        "!has(self.targetTime) || !has(self.targetIndex)",
        "set at most one of targetTime and targetIndex",
    ),
)


class BackupRef(msgspec.Struct, frozen=True):
    """A reference to a FaunaBackup in the same namespace."""

    name: Annotated[DnsLabel, Length(min=1, max=253)]
    """The name of a FaunaBackup in the same namespace."""


class ExternalBackup(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A source whose reference is resolved, so that it depends on no other object.

    Unless both IDs are set, `faunadb backup restore` selects a backup that matches the rest.
    """

    storage: BackupStore = BackupStore()
    cluster_id: str = msgspec.field(name="clusterID", default="")
    backup_id: str = msgspec.field(name="backupID", default="")
    cluster_name: str = ""
    incarnation: int = 0
    manifest_sha256: str = msgspec.field(name="manifestSHA256", default="")


class ClusterSource(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The backups and the log archive of one cluster in a store."""

    store_ref: StoreRef | None = None
    """The FaunaObjectStore with the backups and the log archive of the source cluster. Read access
    is enough, and neither that cluster nor its FaunaBackups have to exist."""

    cluster_name: Annotated[str, Length(min=1, max=128), OPTIONAL] = ""
    """The source cluster, as `NAMESPACE/NAME`. `kubectl fauna backup list` lists the names. A
    restore or a bootstrap also accepts `NAME`, and needs neither if the store holds only one
    cluster, or one with the name and namespace of the target."""

    cluster_id: Annotated[ClusterId, OPTIONAL] = msgspec.field(name="clusterID", default="")
    """The `status.clusterID` of the source cluster, which is also its directory in the store. It is
    needed only if the name is ambiguous."""


class BackupSource(ClusterSource, frozen=True, rename="camel", omit_defaults=True):
    """A point to restore, in the history that a FaunaBackup or a store holds."""

    backup_ref: BackupRef | None = None
    """A completed FaunaBackup. It is read where it was written, even if its FaunaObjectStore has
    been changed or deleted since."""

    backup_id: Annotated[BackupId, OPTIONAL] = msgspec.field(name="backupID", default="")
    """The ID of the backup in the store. It is the directory below the cluster ID, and
    `status.backupID` of the FaunaBackup. If omitted, the best backup for the target is selected,
    and the target defaults to `latest`."""

    incarnation: Annotated[int, Range(min=1), OPTIONAL] = 0
    """Restore only from this incarnation. By default, the target time selects the incarnation, and
    `latest` selects the newest one."""

    subfolder: Annotated[str, Length(max=37), Pattern(f"^{COPY_SUBPATH}$"), OPTIONAL] = ""
    """The directory of the store to read, if the source cluster started from a copy of another's
    volumes. It is `status.backupSubpath` of that cluster."""

    manifest_sha256: Annotated[Sha256, OPTIONAL] = msgspec.field(name="manifestSHA256", default="")
    """Refuse the backup unless its manifest has this digest, which is `status.manifestSHA256` of
    the FaunaBackup."""

    target_time: Annotated[TargetTime, OPTIONAL] = ""
    """Restore to this point in time (RFC 3339), or to the `latest` recoverable point, by replaying
    the log archive on top of the backup. Put `cluster:` before a cluster time, such as a document's
    `ts`. Cannot be combined with `targetIndex`."""

    target_index: Annotated[Int64, Range(min=1)] | None = None
    """Restore up to and including this Raft log index by replaying the log archive on top of the
    backup. Log archiving must have been enabled. Cannot be combined with `targetTime`."""

    @property
    def backup_name(self) -> str:
        """The name in `backup_ref`, or "" if there is none."""
        return self.backup_ref.name if self.backup_ref is not None else ""

    def in_backup(self, backup: ExternalBackup) -> ExternalBackup:
        """Return the data of the FaunaBackup that this source refers to, with any given digest."""
        digest = self.manifest_sha256 or backup.manifest_sha256
        return msgspec.structs.replace(backup, manifest_sha256=digest)

    def in_store(self, storage: BackupStore) -> ExternalBackup:
        """Return the backups that this source selects, given the store that it refers to."""
        return ExternalBackup(
            storage.below(self.subfolder),
            self.cluster_id,
            self.backup_id,
            self.cluster_name,
            self.incarnation,
            self.manifest_sha256,
        )


class StandbySource(ClusterSource, frozen=True, rename="camel", omit_defaults=True):
    """The cluster that a standby follows."""

    storage: Annotated[BackupStore, RESOLVED] = BackupStore()

    @property
    def name(self) -> str:
        """The name of the source for display, or else its ID."""
        return self.cluster_name or self.cluster_id

    @property
    def key(self) -> str:
        """A value that identifies the source and its store, whatever the credentials and keys."""
        return f"{self.cluster_id or self.cluster_name} in {self.storage.address}"


class BootstrapBackup(BackupSource, frozen=True, rename="camel", omit_defaults=True):
    """The point from which a new cluster starts."""

    backup: Annotated[ExternalBackup | None, RESOLVED] = None
