"""The parts of a FaunaCluster's spec that move data: the bootstrap, backups and standbys."""

from typing import Annotated

import msgspec

from fauna_operator.model.api.common import Duration, duration_range
from fauna_operator.model.api.markers import (
    OPTIONAL,
    REQUIRED,
    RESOLVED,
    Length,
    OneOf,
    Pattern,
    Rule,
    marked,
)
from fauna_operator.model.api.sources import BACKUP_SOURCE_RULES, BootstrapBackup, StandbySource
from fauna_operator.model.api.stores import BackupStore, StoreRef
from fauna_operator.model.api.units import whole_seconds


class Bootstrap(msgspec.Struct, frozen=True, rename="camel"):
    """The initial data of a cluster. It has no effect once the cluster is bootstrapped."""

    source: (
        Annotated[
            BootstrapBackup,
            Rule(
                "has(self.storeRef) != has(self.backupRef)",
                "source must set exactly one of storeRef and backupRef",
            ),
            *BACKUP_SOURCE_RULES,
        ]
        | None
    ) = None
    """Initialize the cluster from a backup. Set exactly one of `backupRef` and `storeRef`. The new
    cluster gets its own cluster ID."""

    accept_data_loss: bool = False
    """Restore the latest recoverable point of `source` even if the store shows later writes that
    cannot be restored, as after a gap or damage in the archive. It never allows an earlier cluster
    of the same name to be selected."""

    timeout: Duration = "12h"
    """The time limit of each Job that reads a store before the cluster starts."""

    discard_volumes: Annotated[
        tuple[
            Annotated[
                str, Length(max=36), Pattern("^[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}$")
            ],
            ...,
        ],
        Length(max=64),
        OPTIONAL,
    ] = ()
    """Existing volumes that must not be adopted, as cluster IDs or PVC UIDs. They are quarantined,
    not deleted. The new cluster gets another ID, so its own volumes never match. A PersistentVolume
    without a PVC is listed by its own UID."""

    existing_backups: Annotated[str, OneOf("Stop", "Restore", "Ignore")] = "Stop"
    """What a new cluster does if the store in `spec.backup` holds the data of an earlier cluster
    with the same namespace and name. `Stop` waits and reports what was found. `Restore` restores
    the latest point of the newest such cluster once that has stopped archiving, and accepts the
    loss of later writes, but needs `spec.confirm` if the store shows any. With both, the cluster
    starts empty if there is no such data, and waits while the store cannot be read. `Ignore` starts
    empty, but needs `spec.confirm` if the store cannot be read or the earlier cluster had another
    role. The field can be changed while the cluster waits."""


class Archive(msgspec.Struct, frozen=True, rename="camel"):
    """The settings for continuous log archiving, which enables point-in-time recovery."""

    enabled: bool = False
    """Run a log archiver for this cluster."""


class AutoRestore(msgspec.Struct, frozen=True):
    """The policy of restoring the latest recoverable point when every volume is gone."""

    enabled: bool = False
    """Restore the latest recoverable point when every volume is provably gone. Writes after that
    point are lost. Members that are merely unreachable never cause a restore."""


@marked(
    Rule(
        "!has(self.archive) || !self.archive.enabled || has(self.storeRef)",
        "backup.archive requires backup.storeRef",
    ),
    Rule(
        "!has(self.autoRestore) || !self.autoRestore.enabled || has(self.storeRef)",
        "backup.autoRestore requires backup.storeRef",
    ),
    Rule(
        "!has(self.recoveryTimeTarget) || (has(self.archive) && self.archive.enabled)",
        "backup.recoveryTimeTarget requires backup.archive.enabled, because a backup can shorten"
        " only the replay of the log",
    ),
)
class Backups(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The `spec.backup` block of a FaunaCluster."""

    store_ref: StoreRef | None = None
    """The FaunaObjectStore for the log archive, and for FaunaBackups that name none. Several
    clusters can share one. To take backups regularly, also create a FaunaScheduledBackup."""

    archive: Archive = Archive()
    """Continuous archiving of the Raft log to the store. Point-in-time recovery requires it, and so
    does a standby of this cluster."""

    auto_restore: AutoRestore = AutoRestore()
    """Automatic recovery from the store after the loss of every member's volume."""

    recovery_time_target: Annotated[Duration, duration_range("1s", "8760h"), OPTIONAL] = ""
    """The longest acceptable time from a restore request to the first write, such as `15m`. The
    operator takes a backup before the replay of the log would make a restore take longer. It
    requires `archive`. See `status.backup.recoveryTime` for the present estimate."""

    scratch_volume: Annotated[str, OneOf("EmptyDir", "StorageClass")] = "EmptyDir"
    """Where a backup, or the restore of one database, holds its unencrypted copy of the data.
    `EmptyDir` is the disk of the node, of which the Job requests as much as the data needs.
    `StorageClass` is a temporary PVC with the classes in `spec.storage`. Choose that if the data
    does not fit on a node's disk."""

    storage: Annotated[BackupStore | None, RESOLVED] = None


class AutoReseed(msgspec.Struct, frozen=True):
    """When to replace a standby's data with a new copy from its source."""

    enabled: bool = False
    """Reseed automatically if a gap or a damaged segment has stopped the replay for a minute, and
    the source has a later backup."""


@marked(
    Rule(
        "!has(self.autoReseed) || has(self.source) || !self.autoReseed.enabled",
        "standby.autoReseed requires standby.source",
    )
)
class Standby(msgspec.Struct, frozen=True, rename="camel"):
    """The settings that apply while a cluster is a standby."""

    source: (
        Annotated[
            StandbySource,
            Rule(
                "has(self.storeRef) && (has(self.clusterName) || has(self.clusterID))",
                "source must set storeRef, and clusterName or clusterID",
            ),
            Rule(
                "!has(self.clusterName)"
                " || self.clusterName.matches('^[a-z0-9][-a-z0-9]*/[a-z0-9][-a-z0-9]*$')",
                "source.clusterName must be NAMESPACE/NAME",
            ),
        ]
        | None
    ) = None
    """The cluster to follow, which must archive its log. Set `storeRef` to the store of that
    cluster's `spec.backup`, and `clusterName`. The standby reads only the store and never connects
    to the source."""

    delay: Annotated[Duration, duration_range("0s", "8760h"), OPTIONAL] = ""
    """Apply only transactions that are older than this, such as `1h`. A new standby starts from the
    newest backup that is old enough, or else the oldest."""

    auto_reseed: AutoReseed = AutoReseed()
    """Automatic replacement of the data with a new copy from the source. The standby serves no
    queries meanwhile, and its old volumes are quarantined."""


class Fencing(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The record that names the primary among the clusters that share the data."""

    store_ref: Annotated[StoreRef | None, REQUIRED] = None
    """The FaunaObjectStore of the record. It must be a bucket with `encryption`, whose keys
    authenticate the record. All sites need the same bucket, prefix and keys. The members mount the
    credentials, so limit those to this prefix."""

    lease_duration: Annotated[Duration, duration_range("20s", "1h"), OPTIONAL] = ""
    """Stop writing when the record has been unreadable for this long, such as `60s`. A failover
    waits 1.25 times as long, so two clusters never accept writes at the same time. An outage of the
    store then stops all writes. If omitted, there is no lease."""

    storage: Annotated[BackupStore, RESOLVED] = BackupStore()

    @property
    def lease_s(self) -> int:
        """Return the duration of the lease, or 0."""
        return whole_seconds(self.lease_duration)
