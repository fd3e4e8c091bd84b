"""The FaunaDatabase resource."""

from typing import Annotated, TypedDict

import msgspec

from fauna_operator.model.api.common import (
    Condition,
    DnsLabel,
    Duration,
    Int32,
    Int64,
    Quantity,
    Time,
    duration_min,
    quantity_min,
)
from fauna_operator.model.api.consent import Consent, ConsentCode
from fauna_operator.model.api.markers import (
    INTERNAL,
    OPTIONAL,
    Column,
    CustomResource,
    DecodedAs,
    KeyedBy,
    Length,
    OneOf,
    Pattern,
    Range,
    Rule,
)
from fauna_operator.model.api.units import epoch, milliseconds, quantity
from fauna_operator.model.objects import Key, Object

# The `mode` of the `Database` document for each value of `spec.mode`.
MODES = {"ReadWrite": None, "ReadOnly": "read_only", "Disabled": "disabled"}
_LABEL = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
MOVED_TO = "faunaOperatorMovedTo"  # the field of a database's `data` that has its `Departure`
MOVE_SOURCES_MAX = 8  # each poll queries all of them
_CLUSTER = f"^({_LABEL}/)?{_LABEL}$"


class DatabaseClusterRef(msgspec.Struct, frozen=True):
    """A reference to a FaunaCluster in this or another namespace.

    The two forms cannot be confused, because no cluster can have a name with a slash.
    """

    name: Annotated[str, Length(min=1, max=104), Pattern(_CLUSTER)]
    """The name of a FaunaCluster in the same namespace, or `NAMESPACE/NAME` for a cluster whose
    `spec.sharing` allows this namespace. With the second form, the resource reaches only the
    databases of its own namespace."""

    # Without this field, most tools would drop it silently and so select a local cluster.
    namespace: Annotated[
        str,
        Length(max=63),
        OPTIONAL,
        Rule("self == ''", "remove this field, and write clusterRef.name as NAMESPACE/NAME"),
    ] = ""
    """Always rejected. Write `name` as `NAMESPACE/NAME` instead."""

    @property
    def shared(self) -> Key | None:
        """The namespace and the name of a shared cluster, or None for a local reference."""
        namespace, slash, name = self.name.partition("/")
        return (namespace, name) if slash else None


class ConfigMapReference(msgspec.Struct, frozen=True):
    """A reference to a ConfigMap in the same namespace."""

    name: Annotated[str, Length(max=253), Pattern("^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$")]
    """The name of a ConfigMap in the same namespace."""


class SchemaSpec(msgspec.Struct, frozen=True, rename="camel"):
    """The source of the FSL files."""

    config_map_ref: ConfigMapReference
    """The ConfigMap with the schema. Each key that ends in `.fsl` is one file."""

    fail_on_warnings: bool = False
    """Whether a schema change that has warnings is held back, with the reason SchemaWarnings.
    Examples are a removed field, and a new unique constraint over existing duplicates."""


class KeySpec(msgspec.Struct, frozen=True, rename="camel"):
    """A key, and the Secret that holds it."""

    name: Annotated[DnsLabel, Length(max=63)]
    """The name of the key, unique within this resource."""

    role: Annotated[str, Length(min=1, max=255)]
    """The key's role: admin, server, server-readonly, client, or a role that the schema defines. A
    change takes effect at once and keeps the key's secret."""

    secret_name: Annotated[
        str, Length(max=253), Pattern("^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"), OPTIONAL
    ] = ""
    """The Secret to which the operator writes `FAUNA_SECRET`, `FAUNA_ENDPOINT` and, with TLS,
    `ca.crt`. The default is the name of this resource, a hyphen and the name of the key."""

    rotation_requested_at: Annotated[Time, OPTIONAL] = ""
    """Set this to the current time (RFC 3339) to replace the key with a new one. Any new value acts
    at once and schedules nothing. Removing the field causes no rotation."""

    overlap: Duration = "1h"
    """How long the previous key stays valid after a rotation, such as `30m` or `24h`. Use `0s` for
    a leaked key. Lowering it also shortens an overlap that is in progress."""


class LimitsSpec(msgspec.Struct, frozen=True, rename="camel"):
    """The limits of a database. None means no limit."""

    requests_per_second: Annotated[Int32, Range(min=1)] | None = None
    """The highest request rate, for all members together. Further requests get status 429 with
    `Retry-After`."""

    storage: (
        Annotated[
            Quantity,
            quantity_min("1Ki"),
            Rule(
                "!isQuantity(self) || quantity(self).isLessThan(quantity('1Pi'))",
                "must be less than 1Pi",
            ),
        ]
        | None
    ) = None
    """The storage quota for documents, indexes and their history, such as `10Gi`. Above it, only
    deletions are accepted."""

    query_timeout: Annotated[Duration, duration_min("1s")] | None = None
    """The longest time that a query may take, such as `5s`, whatever timeout its client
    requests."""

    @property
    def fields(self) -> dict[str, int | None]:
        """Return the `limits` of the `Database` document. None removes a limit."""
        timeout = self.query_timeout
        return {
            "requests_per_second": self.requests_per_second,
            "storage_bytes": int(quantity(self.storage)) if self.storage else None,
            "query_timeout_ms": milliseconds(timeout) if timeout else None,
        }


class DatabaseSpec(msgspec.Struct, frozen=True, rename="camel"):
    """The desired database, schema and keys.

    A setting of None is left as it is in the database.
    """

    cluster_ref: DatabaseClusterRef
    """The FaunaCluster that holds the database. Changing it completes a move, and takes effect only
    once a FaunaRestore with `source.readOnlySince` has put the database there. The operator then
    writes new keys to the Secrets, and disables the former database. It deletes no data."""

    name: Annotated[
        str,
        Length(max=255),
        Pattern("^[A-Za-z_][A-Za-z0-9_]*$"),
        Rule("self == oldSelf", "name cannot be changed; create another FaunaDatabase"),
    ]
    """The name of the child database. An existing database of this name is adopted. In a shared
    cluster, each namespace has its own names. The name cannot be changed."""

    typechecked: bool | None = None
    """Whether schema changes are type checked, and queries unless their client turns that off. It
    can be turned on only while the schema has no type errors. If this field is absent, the operator
    does not change the setting, and a new database inherits that of its parent, which is on by
    default."""

    schema_protection: bool | None = None
    """Whether the database rejects deleting a collection or an index and shortening retention, even
    with `confirm`. This is its setting `protected`. If this field is absent, the operator does not
    change the setting."""

    schema: SchemaSpec | None = None
    """The complete schema of the database. The operator reverts changes that are made in other
    ways. If this field is absent, the operator does not change the schema."""

    confirm: Annotated[ConsentCode, OPTIONAL] = ""
    """The code from `status.consent`, which allows one schema change that needs consent, or gives
    up a database that is gone. A change needs consent if it discards data, deletes a definition,
    adds a unique constraint over duplicates, discards another client's staged schema, or follows a
    restore. The code confirms nothing else and is valid for no other object, so it can stay in the
    manifest."""

    keys: Annotated[tuple[KeySpec, ...], Length(max=32), KeyedBy("name"), OPTIONAL] = ()
    """The keys of the database's applications. Removing an entry revokes the key at once and
    deletes its Secret."""

    endpoint: Annotated[str, Length(max=2048), Pattern(r"^https?://[^\s]+$"), OPTIONAL] = ""
    """The URL to write to the Secrets as `FAUNA_ENDPOINT`. The default is the URL of the cluster's
    Service. Set it if your own certificate has a different name."""

    deletion_policy: Annotated[str, OneOf("Retain", "Delete")] = "Retain"
    """What happens when this resource is deleted. `Retain` keeps the database, its keys and their
    Secrets. `Delete` removes all of them, unless the cluster has `spec.deletionProtection` or the
    whole namespace is deleted."""

    limits: LimitsSpec | None = None
    """The limits of the database together with its child databases. No key of the database can
    change them. A limit that is omitted here is removed. If this field is absent, the operator does
    not change the limits."""

    mode: Annotated[str, OneOf(*MODES), OPTIONAL] = ""
    """Restricts the database and its child databases. `ReadOnly` refuses writes, logins and schema
    changes. `Disabled` also rejects every key, token and JWT. No key of the database can undo
    them. If this field is absent, the operator does not change the mode, so set `ReadWrite` to end
    a restriction."""

    @property
    def settings(self) -> dict[str, object]:
        """Return the fields of the `Database` document that the spec sets."""
        limits = None if self.limits is None else self.limits.fields
        fields = {
            "typechecked": self.typechecked,
            "protected": self.schema_protection,
            "limits": limits,
        }
        return {name: value for name, value in fields.items() if value is not None}


class KeyStatus(TypedDict, total=False):
    """An entry of `status.keys`."""

    name: str
    """The name of the key."""

    secretName: Annotated[str, Pattern("^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$")]
    """The name of the key's Secret."""

    rotationRequestedAt: Time
    """The spec's `rotationRequestedAt`, once the Secret holds the key that was issued for it."""


class DuplicatesStatus(TypedDict, total=False):
    """An entry of `status.duplicates`."""

    collection: str
    """The name of the collection."""

    constraint: str
    """The unique constraint, such as `unique [.email]`."""

    count: Int64
    """The number of values that more than one document had at the last count."""


class MoveSource(msgspec.Struct, frozen=True, rename="camel"):
    """An entry of `status.movedFrom`."""

    cluster: Annotated[str, Length(max=104), Pattern(_CLUSTER)]
    """The cluster that the database has left."""

    database_id: str = msgspec.field(name="databaseID")
    """The `global_id` of the database there."""

    disabled_at: Time
    """The exact time of the transaction that disabled it."""


def move_sources(resource: Object) -> tuple[MoveSource, ...]:
    """Return `status.movedFrom` of a FaunaDatabase, oldest first, or () if it is malformed."""
    stored = (resource.get("status") or {}).get("movedFrom", ())
    try:
        sources = msgspec.convert(stored, tuple[MoveSource, ...])[-MOVE_SOURCES_MAX:]
        return tuple(sorted(sources, key=lambda each: epoch(each.disabled_at)))
    except msgspec.ValidationError, ValueError:
        return ()


class DatabaseStatus(TypedDict, total=False):
    """The observed state of the database."""

    observedGeneration: Int64
    """The `metadata.generation` that this status describes."""

    cluster: Annotated[str, Length(max=104), Pattern(_CLUSTER)]
    """The cluster that has the database. It differs from `spec.clusterRef` until a move is
    complete."""

    databaseID: str
    """The `global_id` of the database that this resource manages. The operator continues with
    another database of the same name only if a FaunaRestore has put it in that one's place, or
    after `spec.confirm`."""

    movedFrom: Annotated[list[Object], DecodedAs(tuple[MoveSource, ...])]
    """The last 8 clusters that the database has left. If a restore of one of them reopens the
    former database, the operator disables that again."""

    schemaHeld: bool
    """True from a restore of the database until its schema matches the files. Meanwhile, every
    schema change needs `spec.confirm`, because it may be the mistake that the restore has
    undone."""

    mode: str
    """The database's own mode: ReadWrite, ReadOnly or Disabled."""

    modeChangeTime: Time
    """The exact time of the transaction that last changed the mode."""

    collections: list[str]
    """Up to 256 collections of the last schema that was applied. If one of them disappears, the
    operator creates it again only after `spec.confirm`."""

    keys: list[KeyStatus]
    """The keys that have been written to a Secret."""

    unmanagedAdminKeys: list[str]
    """The IDs of up to 20 keys in the database that have the role admin and were not issued by the
    operator. No rotation revokes them."""

    duplicates: list[DuplicatesStatus]
    """The active and staged unique constraints that older documents violate. After you have removed
    the duplicates, the query `COLLECTION.definition.update({})` counts them again."""

    consent: Annotated[Object, DecodedAs(Consent)]
    """The effects that need consent, and the code for `spec.confirm` that allows them."""

    conditions: Annotated[list[Condition], KeyedBy("type")]
    """The conditions Ready, Reconciling and Stalled. While the cluster is hibernated or a standby,
    Suspended replaces them."""

    internal: Annotated[dict[str, str], INTERNAL]


FAUNA_DATABASE = CustomResource(
    kind="FaunaDatabase",
    short_name="fdatabase",
    description=(
        "A FaunaDatabase declares a child database of a FaunaCluster, its schema and its keys. "
        "The operator writes each key to a Secret, so that applications do not need the root "
        "secret. Deleting the resource keeps the data unless `spec.deletionPolicy` is Delete."
    ),
    spec=DatabaseSpec,
    status=DatabaseStatus,
    rules=(
        Rule(
            "self.metadata.name.size() <= 63",
            "the name must be at most 63 characters long, because it is used as a label",
        ),
        # Without this record, the operator would take the new cluster for the first one.
        Rule(
            "self.spec.clusterRef.name == oldSelf.spec.clusterRef.name"
            " || (has(oldSelf.status) && has(oldSelf.status.cluster))",
            "clusterRef can be changed only after the operator has set status.cluster",
        ),
    ),
    columns=(
        Column("Cluster", ".spec.clusterRef.name"),
        Column("Ready", '.status.conditions[?(@.type=="Ready")].status'),
        Column("Reason", ".status.conditions[0].reason"),  # of Ready, or else of Suspended
        Column("Age", ".metadata.creationTimestamp", "date"),
        Column("Database", ".spec.name", wide=True),
        Column("Mode", ".status.mode", wide=True),
        Column("Message", ".status.conditions[0].message", wide=True),
    ),
)
