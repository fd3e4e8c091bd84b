"""The desired state, the observed state and the actions of the FaunaDatabase controller.

The controller records the keys that it has issued in `data` of the `Database` document. That
document belongs to the root database, so no key of the tenant can change it, and it is restored and
replayed together with the keys. Each Secret records which key it holds. A FaunaDatabase that is
re-created without its status therefore continues with the same database, keys and Secrets.

Note: a tenant can write every field of a key, so only its ID identifies it.

A resource that names a shared cluster never gets a finalizer, because the deletion of its namespace
can take away the operator's permission to remove one. A stamp in its status takes that place, and
the database is deleted just after the resource, from the last state that the watch reported.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from fauna_operator.model import Blocked, names
from fauna_operator.model.api.cluster.status import stored_consent
from fauna_operator.model.api.consent import Consent
from fauna_operator.model.api.database import (
    DatabaseClusterRef,
    DatabaseSpec,
    DuplicatesStatus,
    KeySpec,
    MoveSource,
    move_sources,
)
from fauna_operator.model.api.units import epoch
from fauna_operator.model.consent import History

KIND = "FaunaDatabase"
FINALIZER = f"{names.GROUP}/delete-database"
STAMP = f"{names.GROUP}/primary"  # on a FaunaDatabase: the `Observation.primary` of its finalizer
STATUS_STAMP = "primary"  # the field of `status.internal` that replaces both for a shared cluster
STATUS_STAGED = "stagedFiles"  # the field of `status.internal` that has `Database.staged_files`
KEY_ID = f"{names.GROUP}/key-id"  # on a Secret: the ID of the key that it holds
KEY_REQUEST = f"{names.GROUP}/rotation-requested-at"  # on a Secret: the request for its key
MANAGER = "fauna-operator"  # the value of `data.managedBy` in the keys that the operator creates
RECORDS = "faunaOperatorKeys"  # the field of a database's `data` that has a `KeyRecord` for each ID
SECRET_ENTRY, ENDPOINT_ENTRY, CA_ENTRY = "FAUNA_SECRET", "FAUNA_ENDPOINT", "ca.crt"

# ---------------------------------------------------------------- desired state


class Database(msgspec.Struct, frozen=True):
    """The metadata and spec of one FaunaDatabase, and what its status remembers."""

    name: str
    namespace: str
    generation: int
    spec: DatabaseSpec
    has_finalizer: bool = False
    stamp: str = ""
    deleted_at: float | None = None  # Unix seconds; None unless the resource is being deleted
    uid: str = ""
    consent: Consent | None = None
    is_gone: bool = False  # the resource no longer exists, and this was its last state
    database_id: str = ""  # "" until a database has been observed
    collections: tuple[str, ...] = ()  # those of the last schema that was applied
    cluster: str = ""  # as in `status.cluster`; "" until the first reconcile
    is_schema_held: bool = False
    staged_files: tuple[str, ...] = ()  # the digests of the files that the operator may have staged
    moved_from: tuple[MoveSource, ...] = ()

    @classmethod
    def from_resource(cls, resource: Mapping[str, Any]) -> Database:
        """Parse a FaunaDatabase. Raises `msgspec.ValidationError` if it violates the CRD schema."""
        metadata = resource["metadata"]
        deleted_at = metadata.get("deletionTimestamp")
        spec = msgspec.convert(resource["spec"], DatabaseSpec)
        status = resource.get("status") or {}
        if DatabaseClusterRef(current_cluster(resource)).shared:
            stamp = status.get("internal", {}).get(STATUS_STAMP, "")
            has_finalizer = bool(stamp)
        else:
            stamp = metadata.get("annotations", {}).get(STAMP, "")
            has_finalizer = FINALIZER in metadata.get("finalizers", ())
        return cls(
            name=metadata["name"],
            namespace=metadata["namespace"],
            generation=int(metadata.get("generation", 1)),
            spec=spec,
            has_finalizer=has_finalizer,
            stamp=stamp,
            deleted_at=epoch(deleted_at) if deleted_at else None,
            uid=metadata["uid"],
            consent=stored_consent(status),
            database_id=status.get("databaseID", ""),
            collections=tuple(status.get("collections", ())),
            cluster=status.get("cluster", ""),
            is_schema_held=status.get("schemaHeld", False),
            staged_files=tuple(status.get("internal", {}).get(STATUS_STAGED, "").split()),
            moved_from=move_sources(resource),
        )

    @property
    def cluster_ref(self) -> DatabaseClusterRef:
        """The cluster that has the database. During a move, that is the source."""
        return DatabaseClusterRef(self.cluster or self.spec.cluster_ref.name)

    @property
    def is_moving(self) -> bool:
        """Whether the spec names another cluster than the one that has the database."""
        return self.cluster not in ("", self.spec.cluster_ref.name)

    @property
    def in_target(self) -> Database:
        """The resource as far as it can be observed in the target of a move, without its schema."""
        return msgspec.structs.replace(
            self, cluster="", spec=msgspec.structs.replace(self.spec, schema=None)
        )

    @property
    def deleting(self) -> bool:
        """Whether the resource is being deleted."""
        return self.deleted_at is not None

    def secret_name(self, key: KeySpec) -> str:
        """Return the name of the Secret that holds a key."""
        return key.secret_name or f"{self.name}-{key.name}"


def current_cluster(resource: Mapping[str, Any]) -> str:
    """Return the name in `Database.cluster_ref`, without parsing the whole resource."""
    recorded = (resource.get("status") or {}).get("cluster")
    return str(recorded or resource["spec"]["clusterRef"]["name"])


# ---------------------------------------------------------------- observed state


class KeySecret(msgspec.Struct, frozen=True):
    """A Secret of this FaunaDatabase. `key_id` is "" if the Secret holds no key secret.

    `address` holds the entries other than the key secret: the endpoint and the CA certificate.
    """

    name: str
    uid: str
    resource_version: str
    key_id: str
    rotation_request: str  # "" if the key was issued without one
    address: dict[str, str]


class KeyRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """The record of an issued key. `revoke_at` is in Unix seconds, or 0 until it is superseded."""

    name: str
    revoke_at: int = 0


class Key(msgspec.Struct, frozen=True):
    """A key of the operator. `name` is "" if it has no record. `expires_in_s` is its `ttl`."""

    id: str
    name: str
    role: str
    expires_in_s: int | None = None


class DataLoss(msgspec.Struct, frozen=True):
    """A schema change that discards data, as the member describes it."""

    collection_id: int
    pushed_us: int  # the time at which the active files were pushed
    description: str


class SchemaDiff(msgspec.Struct, frozen=True):
    """The difference between the files and the active schema at `version`.

    `summary` is "" if they are equivalent. `staging` is "none" if no schema is staged, and "other"
    if the staged schema is not a change to these files. Otherwise it is "pending", "ready" or
    "failed". `confirm` is the member's list of the effects that need consent, and `data_loss`
    identifies the collections that they concern. `vanished` are the declared collections that have
    existed and are missing.
    """

    files: dict[str, str]
    version: int
    summary: str = ""
    data_loss: tuple[DataLoss, ...] = ()
    confirm: tuple[str, ...] = ()
    staging: str = "none"
    staged_files: str = ""  # the `files_digest` of a staged schema that is "other"
    staging_summary: str = ""
    warnings: tuple[str, ...] = ()
    duplicates: tuple[DuplicatesStatus, ...] = ()
    collections: tuple[str, ...] = ()  # those that the files declare
    vanished: tuple[str, ...] = ()


def files_digest(files: Mapping[str, str]) -> str:
    """Return a hash of schema files as a member stores them, which is without the blank ones."""
    return names.digest({name: text for name, text in files.items() if text.strip()})


class Origin(msgspec.Struct, frozen=True):
    """The field `restored` of a database that a restore has published. No query can write it."""

    ts: str = ""  # the time of the publication
    source: str = ""  # the ID of the database whose data it has
    replaced: str = ""  # the ID of the database that had its name, if any
    moved_at: str = ""  # after a move, the time at which the source became read-only


class Departure(msgspec.Struct, frozen=True):
    """The record that a database was disabled because it has moved.

    It counts only while `time` is that of the last change of the mode, so the cluster's owner ends
    it by changing the mode.
    """

    cluster: str  # as in `spec.clusterRef.name`
    id: str  # of the database there
    time: str


class Contents(msgspec.Struct, frozen=True):
    """The state of the child database.

    `roles` are those of the declared keys that exist. `schema` is None if the spec declares none.
    `records` are by key ID. `other_admin_keys` are the first IDs of the admin keys that the
    operator did not issue, or the reason that they are unknown.
    """

    settings: dict[str, Any]
    roles: frozenset[str]
    keys: tuple[Key, ...]
    schema: SchemaDiff | Blocked | None = None
    records: dict[str, KeyRecord] = {}
    other_admin_keys: tuple[str, ...] | Blocked = ()
    id: str = ""  # the `global_id`
    mode: str = "ReadWrite"  # as in `spec.mode`
    mode_change_time: str = ""
    origin: Origin | None = None
    departure: Departure | None = None


class FormerDatabase(msgspec.Struct, frozen=True):
    """The database that has the name in a cluster of `status.movedFrom`."""

    id: str
    mode_change_time: str  # "" if it has never had a mode
    can_change: bool  # the cluster reports that it accepts writes


class Observation(msgspec.Struct, frozen=True):
    """The observed state for one FaunaDatabase.

    `unavailable` is the reason that the database could not be read. Otherwise `contents` is None if
    the database does not exist. `is_managed` is false if no database can belong to this resource,
    because the cluster or its namespace is deleted, another FaunaDatabase has precedence, or a
    shared cluster does not admit the namespace.

    `primary` identifies the cluster's current period as a primary, and changes with every promotion
    and incarnation, and with the UID of a tenant's namespace. It is "" if the cluster is a standby
    or its role is unknown. `refuses_writes` is set unless the cluster reports that it accepts them.
    """

    secrets: dict[str, KeySecret] = {}
    foreign_secrets: frozenset[str] = frozenset()  # declared names that other Secrets have taken
    unavailable: Blocked | None = None
    is_managed: bool = True
    is_protected: bool = False  # the cluster has `spec.deletionProtection`
    is_standby: bool = False
    refuses_writes: Blocked | None = None
    primary: str = ""
    history: History = ("", "", 0)
    address: dict[str, str] = {}  # the value that every `KeySecret.address` should have
    contents: Contents | None = None


# ---------------------------------------------------------------- actions


class SetFinalizer(msgspec.Struct, frozen=True):
    """Add the finalizer or renew its stamp, in one write."""

    stamp: str

    def __str__(self) -> str:
        return "activate deletionPolicy Delete for the current primary"


class RemoveFinalizer(msgspec.Struct, frozen=True):
    """Remove the finalizer."""

    def __str__(self) -> str:
        return "release the resource for deletion"


class RetainDatabase(msgspec.Struct, frozen=True):
    """Remove the finalizer of a deleted resource whose `deletionPolicy: Delete` cannot apply."""

    cause: str

    def __str__(self) -> str:
        return f"keep the database and its Secrets despite deletionPolicy Delete: {self.cause}"


class WriteDatabase(msgspec.Struct, frozen=True):
    """Create the database, or update the settings of the existing one."""

    create: bool

    def __str__(self) -> str:
        return "create the database" if self.create else "update the database's settings"


class SetMode(msgspec.Struct, frozen=True):
    """Change the database's mode to a value of `spec.mode`."""

    mode: str

    def __str__(self) -> str:
        return f"set the database's mode to {self.mode}"


class DisableSource(msgspec.Struct, frozen=True):
    """Disable the source of a move and record its `Departure`, unless its mode has changed."""

    id: str
    mode_change_time: str
    cluster: str  # the target
    target_id: str

    def __str__(self) -> str:
        return f"disable the former database, which has moved to FaunaCluster {self.cluster}"


class DisableAgain(msgspec.Struct, frozen=True):
    """Repeat the last step of a move in the cluster `source`, where a restore has undone it."""

    source: str
    step: DisableSource

    def __str__(self) -> str:
        return f"disable the former database in {self.source}, which a restore has reopened"


class DeleteDatabase(msgspec.Struct, frozen=True):
    """Delete the database with its documents and keys."""

    def __str__(self) -> str:
        return "delete the database"


class StageSchema(msgspec.Struct, frozen=True):
    """Stage the files and start their index builds, if the schema still has `version`."""

    files: dict[str, str]
    version: int

    def __str__(self) -> str:
        return f"stage {', '.join(self.files)}"


class CommitSchema(msgspec.Struct, frozen=True):
    """Activate the staged schema, if the schema still has `version`."""

    version: int
    summary: str

    def __str__(self) -> str:
        return f"apply the schema:\n{self.summary.rstrip()}"


class AbandonSchema(msgspec.Struct, frozen=True):
    """Discard the staged schema, if the schema still has `version`."""

    version: int

    def __str__(self) -> str:
        return "abandon a staged schema that is not declared"


class IssueKey(msgspec.Struct, frozen=True):
    """Create a key and store it in a new Secret, or in `existing`."""

    key: KeySpec
    existing: KeySecret | None

    def __str__(self) -> str:
        return f"issue key {self.key.name}"


class RecordKeys(msgspec.Struct, frozen=True):
    """Write the records of the keys with these IDs. None removes a record."""

    changes: dict[str, KeyRecord | None]

    def __str__(self) -> str:
        return "update the records of the issued keys"


class SetKeyRole(msgspec.Struct, frozen=True):
    """Change the role of a key without changing its secret."""

    key: Key
    role: str

    def __str__(self) -> str:
        return f"change the role of key {self.key.name} from {self.key.role} to {self.role}"


class RevokeKey(msgspec.Struct, frozen=True):
    """Make a key expire in `after_s` seconds, or delete it if that is 0."""

    key: Key
    after_s: int

    def __str__(self) -> str:
        when = f"in {self.after_s} s" if self.after_s else "now"
        return f"revoke key {self.key.name or 'without a record'} (ID {self.key.id}) {when}"


class UpdateSecret(msgspec.Struct, frozen=True):
    """Write the current endpoint and CA certificate to a Secret."""

    secret: KeySecret

    def __str__(self) -> str:
        return f"update the endpoint and CA certificate in Secret {self.secret.name}"


class DeleteSecret(msgspec.Struct, frozen=True):
    """Delete a Secret that is no longer declared."""

    secret: KeySecret

    def __str__(self) -> str:
        return f"delete Secret {self.secret.name}"


Action = (
    SetFinalizer
    | RemoveFinalizer
    | RetainDatabase
    | WriteDatabase
    | SetMode
    | DisableSource
    | DisableAgain
    | DeleteDatabase
    | StageSchema
    | CommitSchema
    | AbandonSchema
    | IssueKey
    | RecordKeys
    | SetKeyRole
    | RevokeKey
    | UpdateSecret
    | DeleteSecret
)


class Plan(msgspec.Struct, frozen=True):
    """The actions to perform in order, and the reasons that the spec cannot be reached yet."""

    actions: tuple[Action, ...] = ()
    blockers: tuple[Blocked, ...] = ()
    consent: Consent | None = None  # the value of `status.consent`
    database_id: str = ""  # the value of `status.databaseID`
    cluster: str = ""  # the value of `status.cluster`
    is_schema_held: bool = False  # the value of `status.schemaHeld`
    staged_files: tuple[str, ...] | None = None  # the new `Database.staged_files`, if it is known
    is_for_target: bool = False  # the actions apply to the target of a move, not to its source
    moved_from: tuple[MoveSource, ...] | None = None  # the new `status.movedFrom`, if it changes
