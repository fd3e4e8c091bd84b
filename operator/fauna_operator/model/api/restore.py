"""The FaunaRestore resource."""

from collections.abc import Mapping
from typing import Annotated, Any

import msgspec

from fauna_operator.model.api.common import (
    ClusterRef,
    Condition,
    DnsLabel,
    Duration,
    Int64,
    NamespaceUid,
    Time,
    as_json,
)
from fauna_operator.model.api.consent import Consent, ConsentCode
from fauna_operator.model.api.markers import (
    INTERNAL,
    OPTIONAL,
    REQUIRED,
    UNVALIDATED,
    Column,
    CustomResource,
    KeyedBy,
    Keywords,
    Length,
    Pattern,
    Rule,
    marked,
)
from fauna_operator.model.api.sources import BACKUP_SOURCE_RULES, BackupSource, ExternalBackup
from fauna_operator.model.api.units import iso
from fauna_operator.model.enums import RestorePhase
from fauna_operator.model.objects import Manifest

DATABASE_PATH = "[A-Za-z_][A-Za-z0-9_]*(/[A-Za-z_][A-Za-z0-9_]*)*"
DatabasePath = Annotated[str, Length(max=1024), Pattern(f"^{DATABASE_PATH}$")]


@marked(Rule("has(self.name) != (has(self.auto) && self.auto)", "set either name or auto"))
class SurvivingMember(msgspec.Struct, frozen=True, rename="camel"):
    """The member to recover from. `auto` selects the one with the most up-to-date log."""

    name: Annotated[DnsLabel, Length(min=1, max=63), OPTIONAL] = ""
    """The pod name of the member to recover from. The restore is refused if another reachable
    member has a more complete log."""

    auto: bool = False
    """Choose the reachable member with the most complete log."""


@marked(
    Rule(
        "[has(self.backupRef), has(self.storeRef), has(self.survivingMember)].exists_one(x, x)",
        "source must set exactly one of backupRef, storeRef and survivingMember",
    ),
    *BACKUP_SOURCE_RULES,
    Rule(
        "!has(self.survivingMember) || (!has(self.targetTime) && !has(self.targetIndex))",
        "targetTime and targetIndex require a backup and cannot be used with survivingMember",
    ),
    Rule(
        "has(self.database) || (!has(self.readOnlySince) && !has(self.tenantUID))",
        "readOnlySince and tenantUID require database",
    ),
    Rule(
        "!has(self.readOnlySince) || (has(self.storeRef) && !has(self.backupID)"
        " && !has(self.manifestSHA256) && !has(self.targetTime) && !has(self.targetIndex))",
        "readOnlySince requires storeRef, and cannot be combined with backupID, manifestSHA256, "
        "targetTime or targetIndex",
    ),
)
class RestoreSource(BackupSource, frozen=True, rename="camel", omit_defaults=True):
    """The source of the data."""

    surviving_member: SurvivingMember | None = None
    """Recover from one remaining member after a majority of the voters has been permanently lost.
    Writes that did not reach this member are lost. Set either `name` or `auto`. Requires
    `target.inPlace`."""

    standby: Annotated[bool, OPTIONAL] = False
    """Seed a standby of the cluster in `storeRef` instead of restoring a primary. The operator sets
    this to reseed a standby."""

    database: Annotated[DatabasePath, OPTIONAL] = ""
    """The path of the one child database to restore with its descendants, such as `shop`, or
    `namespace_web/shop` for a tenant's. Requires `target.database`."""

    read_only_since: Annotated[Time, OPTIONAL] = ""
    """Makes the restore a move. Set it to `status.modeChangeTime` of the read-only FaunaDatabase.
    The restore waits until the store has that transaction, and fails if the mode has changed since.
    The result accepts the JWTs of its source, and is read-only until the FaunaDatabase changes to
    it."""

    tenant_uid: Annotated[NamespaceUid, OPTIONAL] = msgspec.field(name="tenantUID", default="")
    """The UID of the namespace that owned the database at the restored time. You need it only to
    give a tenant the data of another namespace with the same name, such as its predecessor."""


class InPlace(msgspec.Struct, frozen=True, rename="camel"):
    """An existing cluster whose data is replaced. It keeps its cluster ID."""

    cluster_ref: ClusterRef
    """The FaunaCluster whose data is replaced."""

    safety_backup: bool = True
    """Back up the current data before replacing it. Set it to false if the cluster can no longer be
    read. It does not apply to `survivingMember`."""


# The only part of the free-form spec that the API server checks.
_STORAGE_SIZE = Keywords(
    properties={
        "storage": {
            "description": "The volumes, as in `spec.storage` of a FaunaCluster.",
            "type": "object",
            "x-kubernetes-preserve-unknown-fields": True,
            "properties": {
                "size": {
                    "description": "The size of each volume, at least `128Mi`.",
                    "type": "string",
                    "maxLength": 32,
                    "x-kubernetes-validations": [
                        {
                            "rule": (
                                "isQuantity(self) && !quantity(self).isLessThan(quantity('128Mi'))"
                            ),
                            "message": (
                                "size must be at least 128Mi, because a smaller volume has no room "
                                "for the log and its reserves"
                            ),
                        }
                    ],
                },
            },
        },
    }
)


class NewCluster(msgspec.Struct, frozen=True, rename="camel"):
    """A FaunaCluster to create from the restored data."""

    name: Annotated[DnsLabel, Length(min=1, max=40)]
    """The name of the new FaunaCluster."""

    spec: Annotated[Mapping[str, Any], _STORAGE_SIZE, REQUIRED] = {}
    """The spec of the new FaunaCluster, as `kubectl explain faunacluster.spec` describes it, but
    without `bootstrap.source`."""

    accept_data_loss: bool = False
    """Lets a restore of `latest` leave out known writes that cannot be restored. It never allows an
    earlier cluster of the same name to be selected."""


class DatabaseTarget(msgspec.Struct, frozen=True, rename="camel"):
    """A child database of a running cluster."""

    cluster_ref: ClusterRef
    """The FaunaCluster that gets the database. It must be a primary."""

    path: Annotated[DatabasePath, OPTIONAL] = ""
    """The path that the database gets. The default is `source.database`. Its parent must exist,
    except that of a namespace which `spec.sharing` of the cluster allows."""

    allow_source_jwts: bool = msgspec.field(name="allowSourceJWTs", default=False)
    """Lets a copy accept the JWTs that were issued for its source. A move and a database that
    returns to its own path always accept them."""

    accept_data_loss: bool = False
    """Lets a restore of `latest` leave out known writes that cannot be restored. It does not allow
    a database to be replaced."""


@marked(
    Rule(
        "[has(self.inPlace), has(self.newCluster), has(self.database)].exists_one(x, x)",
        "target must set exactly one of inPlace, newCluster and database",
    )
)
class RestoreTarget(msgspec.Struct, frozen=True, rename="camel"):
    """The destination of the data. Exactly one field is set."""

    in_place: InPlace | None = None
    """Replace the data of an existing FaunaCluster. The cluster keeps its ID and starts a new
    incarnation. Its old PVCs are quarantined and kept until you delete them. Requires
    `spec.confirm`."""

    new_cluster: NewCluster | None = None
    """Create a FaunaCluster for the restored data. It gets its own cluster ID."""

    database: DatabaseTarget | None = None
    """Load `source.database` into a running cluster, without its keys and tokens. Replacing an
    existing database requires `spec.confirm`. That database is renamed, disabled and kept until you
    delete it."""


@marked(
    Rule(
        "self.source == oldSelf.source && self.target == oldSelf.target"
        " && self.timeout == oldSelf.timeout && self.dryRun == oldSelf.dryRun",
        "only confirm can be set later; create another FaunaRestore",
    ),
    Rule(
        "!has(oldSelf.confirm) || (has(self.confirm) && self.confirm == oldSelf.confirm)",
        "confirm cannot be changed once it is set; to cancel, delete the FaunaRestore",
    ),
    Rule(
        "!has(self.confirm) || (!has(self.target.newCluster) && !self.dryRun)",
        "confirm requires target.inPlace or target.database, and cannot be combined with dryRun",
    ),
    Rule(
        "has(self.source.database) == has(self.target.database)",
        "source.database and target.database must be set together",
    ),
    Rule(
        "!has(self.source.survivingMember) || has(self.target.inPlace)",
        "source.survivingMember requires target.inPlace",
    ),
    Rule(
        "!has(self.source.standby) || (has(self.source.storeRef) && has(self.target.inPlace)"
        " && !has(self.source.targetTime) && !has(self.source.targetIndex))",
        "source.standby requires source.storeRef and target.inPlace, and cannot be combined with "
        "targetTime or targetIndex",
    ),
)
class RestoreSpec(msgspec.Struct, frozen=True, rename="camel"):
    """The source and the target of the restore. Only `confirm` can be set after the creation."""

    source: RestoreSource
    """The data to restore. Set exactly one of `backupRef`, `storeRef` and `survivingMember`.
    With only `storeRef`, a restore in place or of a database uses the backups that have the name
    of the target cluster."""

    target: RestoreTarget
    """Where to restore the data. Set exactly one of `inPlace`, `newCluster` and `database`."""

    confirm: Annotated[ConsentCode, OPTIONAL] = ""
    """The code from `status.consent`, which a restore needs to replace a cluster's data or a
    database. A FaunaRestore that is created with a code fails, so a manifest that is applied again
    has no effect."""

    timeout: Duration = "12h"
    """The time limit of the Job that reads the backup."""

    dry_run: bool = False
    """Report what would be restored and what would be lost, without changing the cluster."""


class DataLoss(msgspec.Struct, frozen=True, rename="camel"):
    """The time range of the writes that a restore may discard. Times are RFC 3339."""

    after: Annotated[Time, OPTIONAL]
    """The time of the last transaction that is known to be restored, or the Unix epoch if there is
    none."""

    until: Annotated[Time, OPTIONAL]
    """A time at which the cluster no longer accepted writes. In a dry run, the time of the dry run.
    It comes from the operator's clock. If cluster time was ahead, as it is by about a minute for
    each recent restore, a lost write can have a later transaction time."""

    @classmethod
    def between(cls, last_write_us: int, now: float) -> DataLoss:
        """Return the range from the last restored transaction, which may be ahead of `now`."""
        return cls(iso(last_write_us / 1e6), iso(max(now, last_write_us / 1e6)))

    def __str__(self) -> str:
        return f"any writes between {self.after} and {self.until}"


class RestoredDatabase(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The target of a restore of one database."""

    path: str = ""
    """The path of the database in the target cluster."""

    id: str = ""
    """The `global_id` of the restored database, once it has been published."""

    audience: str = ""
    """The audience of the JWTs that the restored database accepts."""

    replaced_id: str = msgspec.field(name="replacedID", default="")
    """The `global_id` of the database that had the path when the restore started. No other database
    is replaced."""

    replaced_name: str = ""
    """The name under which the replaced database is kept, in the same parent."""

    tenant_uid: str = msgspec.field(name="tenantUID", default="")
    """The UID of the namespace that owns the target, if that is a tenant's. The restore fails if
    the owner changes."""


@marked(
    Rule(
        "!has(oldSelf.phase) || !(oldSelf.phase in ['Completed', 'Failed']) || (has(self.phase)"
        " && self.phase == oldSelf.phase)",
        "status.phase cannot change once it is Completed or Failed",
    )
)
class RestoreStatus(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The progress and result of the restore.

    It is always written in full.
    """

    observed_generation: Int64 = 0
    """The `metadata.generation` that this status describes."""

    phase: RestorePhase = RestorePhase.PENDING
    """The phase of the restore. Completed and Failed are final."""

    message: str = ""
    """What the restore is doing or waiting for, or why it failed."""

    started_at: Time = ""
    """The time when the restore started."""

    completed_at: Time = ""
    """The time when the restore completed or failed."""

    estimated_duration: str = ""
    """The estimated time from the end of the validation, the consent and any safety backup to the
    first write, such as `4m10s`. It is absent if it is unknown."""

    actual_duration: str = ""
    """The time that the same part of the restore really took. It is set when a restore of a whole
    cluster completes."""

    began_at: Annotated[Time, INTERNAL] = ""
    """The time from which the estimated and the actual duration count."""

    estimated_writable_time: Time = ""
    """When the cluster is expected to accept writes. It is set when the restore begins to stop the
    members or to create the cluster."""

    cluster_uid: Annotated[str, INTERNAL] = msgspec.field(name="clusterUID", default="")
    """The `metadata.uid` of the FaunaCluster that receives the data. The restore fails if that
    object is replaced."""

    consent: Consent | None = None
    """What the restore would replace, and the code for `spec.confirm` that lets it proceed."""

    start_by: Time = ""
    """The time after which the restore fails instead of stopping the members or starting to load a
    database. It is the expiry of the consent, and is extended for a safety backup that is
    running."""

    source: Annotated[ExternalBackup, UNVALIDATED] | None = None
    """The location of the backup, as resolved when the restore was accepted."""

    image: str = ""
    """The cluster's `spec.image`, if that is too old for its present data and the restore goes back
    to it. That image then validates and restores the backup, and the members start with it."""

    scratch_bytes: Annotated[Int64, INTERNAL] = 0
    """The scratch space that a Job has asked for, because its reservation was too small for the
    data. The later Jobs reserve it."""

    target_index: Int64 = 0
    """The Raft index that was selected for `latest`. Every attempt restores this index. It is
    normally not set for a target time, which can lie within a log entry."""

    warnings: tuple[str, ...] = ()
    """Reasons that the restored data may not be what you intend. A warning that begins with
    `expired_documents` counts the documents whose `ttl` has passed since the restored time. One
    that begins with `moved_databases` names the databases that have left the cluster since then. A
    quorum recovery names each member whose newer log it gives up because its state is damaged."""

    survivor: str = ""
    """The name of the member that was chosen for a quorum recovery."""

    member: Annotated[int, INTERNAL] = 0
    """The ID of the member that starts the new incarnation."""

    old_cluster_id: str = msgspec.field(name="oldClusterID", default="")
    """The cluster ID before the restore."""

    new_cluster_id: str = msgspec.field(name="newClusterID", default="")
    """The cluster ID after the restore."""

    old_incarnation: int = 0
    """The cluster's incarnation before the restore."""

    new_incarnation: int = 0
    """The cluster's incarnation after the restore."""

    min_timestamp_micros: Annotated[Int64, INTERNAL] = 0
    """The lower bound for transaction timestamps in the new incarnation, in microseconds since the
    Unix epoch."""

    restored_index: Int64 = 0
    """The Raft index of the last restored entry."""

    restored_time: Time = ""
    """The time of the last restored write."""

    state_hash: str = ""
    """The hash of the restored database state."""

    possible_data_loss: DataLoss | None = None
    """The time range in which acknowledged writes may be lost. Only an in-place restore has one."""

    safety_backup_name: str = ""
    """The name of the FaunaBackup that was taken before the data was replaced."""

    database: RestoredDatabase | None = None
    """The database that is restored, and the one that it replaces."""

    conditions: Annotated[tuple[Condition, ...], KeyedBy("type")] = ()
    """The restore's conditions. Ready is true once it has completed. Until then, Stalled or
    Reconciling is true."""

    @property
    def as_dict(self) -> Manifest:
        """Return the status in its Kubernetes form. The phase is included even if it is Pending."""
        return {"phase": self.phase, **as_json(self)}


FAUNA_RESTORE = CustomResource(
    kind="FaunaRestore",
    short_name="frestore",
    description=(
        "A FaunaRestore restores a cluster in place or as a new cluster, restores one database "
        "into a running cluster, or recovers a cluster that has lost its quorum from a surviving "
        "member. It runs once and never deletes a volume or a database."
    ),
    spec=RestoreSpec,
    status=RestoreStatus,
    rules=(
        Rule(
            "self.metadata.name.size() <= 40",
            "the name must be at most 40 characters long, because Job names are derived from it",
        ),
        Rule(
            "self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')",
            "the name must not contain dots, because Job names are derived from it",
        ),
    ),
    columns=(
        Column("Cluster", ".spec.target..name"),
        Column("Phase", ".status.phase"),
        Column("Restored", ".status.restoredTime", "date"),
        Column("Age", ".metadata.creationTimestamp", "date"),
        Column("Expected", ".status.estimatedWritableTime", wide=True),
        Column("Database", ".status.database.path", wide=True),
        Column("Index", ".status.restoredIndex", "integer", wide=True),
        Column("Lost After", ".status.possibleDataLoss.after", wide=True),
        Column("Lost Until", ".status.possibleDataLoss.until", wide=True),
        Column("Survivor", ".status.survivor", wide=True),
        Column("Incarnation", ".status.newIncarnation", "integer", wide=True),
        Column("Message", ".status.message", wide=True),
    ),
)
