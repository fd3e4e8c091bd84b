"""The reads of the FaunaDatabase controller: Kubernetes objects, then the database itself."""

import re
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import NamedTuple

import msgspec

from fauna_operator.clients.database_api import Connection, DatabaseClient
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.clients.lookups import is_terminating
from fauna_operator.clients.member_trust import read_member_trust
from fauna_operator.controllers.database.model import (
    CA_ENTRY,
    ENDPOINT_ENTRY,
    KEY_ID,
    KEY_REQUEST,
    KIND,
    MANAGER,
    RECORDS,
    SECRET_ENTRY,
    Contents,
    Database,
    DataLoss,
    Departure,
    FormerDatabase,
    Key,
    KeyRecord,
    KeySecret,
    Observation,
    Origin,
    SchemaDiff,
    current_cluster,
    files_digest,
)
from fauna_operator.controllers.database.parents import enter_parent
from fauna_operator.errors import OperatorError, Refused, Stale
from fauna_operator.model import Blocked, Desired, names
from fauna_operator.model.api.cluster.status import ClusterStatus, cluster_status, internal
from fauna_operator.model.api.database import MODES, MOVED_TO, DuplicatesStatus, MoveSource
from fauna_operator.model.conditions import find_condition, is_ready
from fauna_operator.model.consent import History, reported_history
from fauna_operator.model.enums import ConditionType, Reason
from fauna_operator.model.objects import Manifest, Object, secret_data
from fauna_operator.model.root_secrets import stored_root_secrets
from fauna_operator.model.tenant_ownership import OWNER
from fauna_operator.render.ownership import if_own, is_owned_by, is_part_of
from fauna_operator.runtime.read_cache import ReadCache
from fauna_operator.runtime.tenant_gate import Grant, TenantGate

SETTINGS_QUERY = """
let database = Database.byName(name)
if (!database.exists()) null else ({
  id: database!.global_id,
  mode: database!.mode,
  mode_ts: database!.mode_ts,
  typechecked: database!.typechecked,
  protected: database!.protected,
  records: database!.data?.[records],
  restored: database!.restored,
  moved_to: database!.data?.[moved_to],
  is_parent: database!.data?.[owner] != null,
  limits: {
    requests_per_second: database!.limits?.requests_per_second,
    storage_bytes: database!.limits?.storage_bytes,
    query_timeout_ms: database!.limits?.query_timeout_ms
  }
})
"""
# A tenant must not be able to make this query fail, so it reads only by ID and by name.
CONTENTS_QUERY = """
let text = value => if (value isa String) value.slice(0, 255) else ""
{
  roles: roles.where(name => Role.byName(name).exists()),
  keys: ids.map(id => Key.byId(id)).where(key => key.exists()).map(key => {
    id: key.id.toString(),
    role: text(key.role),
    expires_in_s: key.ttl?.difference(Time.now(), "seconds")
  })
}"""
# The size of the result does not depend on what the database's users have created. The keys that
# only claim to be the operator's are revoked in batches.
OTHER_KEYS_QUERY = """
let others = Key.all().where(key => !ids.includes(key.id.toString()))
let is_claimed = key => key.data?.managedBy == manager
{
  claimed: others.where(is_claimed).take(claimed_max).map(.id.toString()).toArray(),
  admins: others.where(key => key.role == "admin" && !is_claimed(key))
    .take(admins_max).map(.id.toString()).toArray()
}"""
OTHER_KEYS_MAX = 256
ADMIN_KEYS_MAX = 20
_MODE_NAMES = {stored: name for name, stored in MODES.items()}
# The other alternatives consume comments and strings. They always match, so the time is linear.
_COLLECTION = re.compile(
    r"""\bcollection\s+(\w+)\s*\{|//[^\n]*|/\*.*?(?:\*/|\Z)|"(?:\\.|[^"])*+"?|'(?:\\.|[^'])*+'?""",
    re.DOTALL,
)
_KEY_ID = re.compile(r"0|[1-9][0-9]{0,18}")


class _OtherKeys(msgspec.Struct):
    claimed: tuple[str, ...] = ()
    admins: tuple[str, ...] = ()


class _Cluster(NamedTuple):
    """The FaunaCluster of a FaunaDatabase. `grant` is None if the reference is local."""

    resource: Object
    connected: tuple[Connection, str] | Blocked
    grant: Grant | None = None


class Observer:
    """Observes one FaunaDatabase. With a `cache`, the Kubernetes objects may be outdated."""

    def __init__(
        self,
        kube: KubernetesReader,
        client: DatabaseClient,
        gate: TenantGate,
        cache: ReadCache | None = None,
    ) -> None:
        self._cache = cache
        self._kube = kube
        self._client = client
        self._gate = gate
        self._last_in_sync: tuple[tuple[History, str], SchemaDiff] | None = None

    async def observe(self, database: Database) -> tuple[Observation, Connection | None]:
        """Return the current state and the connection to the cluster, or None if it is unavailable.

        Raises `OperatorError` if a request fails.
        """
        observed = await self._secrets(database)
        found = await self._cluster(database)
        if isinstance(found, Blocked):
            return _unmanaged(observed, found), None
        if duplicate := await self._duplicate(database):
            return _unmanaged(observed, duplicate), None
        cluster = Desired.from_resource(found.resource)
        status = cluster_status(found.resource)
        # The role also counts if no member is available.
        observed = _with_role(observed, status, found.grant)
        observed = msgspec.structs.replace(
            observed,
            is_protected=cluster.spec.deletion_protection,
            refuses_writes=_write_refusal(database, status),
        )
        if isinstance(found.connected, Blocked):
            return msgspec.structs.replace(observed, unavailable=found.connected), None
        connection, ca_pem = found.connected
        if found.grant is not None:
            entered = await enter_parent(
                self._client,
                connection,
                found.grant,
                is_standby=observed.is_standby,
                may_create=self._cache is None,
            )
            if isinstance(entered, Blocked):
                return _unmanaged(observed, entered), None
            connection = entered
        scheme = "https" if connection.trusted_pem else "http"
        endpoint = f"{scheme}://{cluster.service_host}:{names.CLIENT_PORT}"
        address = {ENDPOINT_ENTRY: database.spec.endpoint or endpoint, CA_ENTRY: ca_pem}
        address = {entry: value for entry, value in address.items() if value}
        observed = msgspec.structs.replace(
            observed, history=reported_history(status), address=address
        )
        return await self._with_contents(database, observed, connection)

    async def observe_source(
        self, database: Database, source: MoveSource
    ) -> tuple[FormerDatabase, Connection] | None:
        """Return the database in a former cluster and the connection to it, if it can be read.

        Raises `OperatorError` if a request fails.
        """
        database = msgspec.structs.replace(database, cluster=source.cluster)
        found = await self._cluster(database)
        if isinstance(found, Blocked) or isinstance(found.connected, Blocked):
            return None
        status = cluster_status(found.resource)
        if status.get("role") == names.STANDBY:
            return None
        connection: Connection | Blocked = found.connected[0]
        if found.grant is not None:
            connection = await enter_parent(
                self._client, found.connected[0], found.grant, is_standby=False, may_create=False
            )
        if isinstance(connection, Blocked):
            return None
        if (settings := await self._settings(connection, database)) is None:
            return None
        can_change = _write_refusal(database, status) is None
        return FormerDatabase(settings["id"], settings.get("mode_ts") or "", can_change), connection

    async def _settings(self, connection: Connection, database: Database) -> Manifest | None:
        name = database.spec.name
        fields = {"records": RECORDS, "owner": OWNER, "moved_to": MOVED_TO}
        found = await self._client.query(connection, "", SETTINGS_QUERY, name=name, **fields)
        settings: Manifest | None = found["data"]
        return settings

    async def _with_contents(
        self, database: Database, observed: Observation, connection: Connection
    ) -> tuple[Observation, Connection | None]:
        if observed.is_standby:
            why = (
                f"FaunaCluster {database.cluster_ref.name} is a standby; the spec is applied "
                "after its promotion. Until then, deleting this resource keeps the database"
            )
            standby = Blocked(Reason.CLUSTER_IS_STANDBY, why)
            return msgspec.structs.replace(observed, unavailable=standby), None
        contents = await self._contents(connection, database, observed)
        if isinstance(contents, Blocked):
            return _unmanaged(observed, contents), None
        return msgspec.structs.replace(observed, contents=contents), connection

    async def _cluster(self, database: Database) -> _Cluster | Blocked:
        """Return the cluster, or the reason that no database of it can belong to this resource."""
        name = database.cluster_ref.name
        if shared := database.cluster_ref.shared:
            async with self._gate.enter(database.namespace, shared, self._cache) as grant:
                if grant is not None:
                    connected = await connect(grant.kube, Desired.from_resource(grant.cluster))
                    return _Cluster(grant.cluster, connected, grant)
            message = (
                f"FaunaCluster {name} does not exist or does not allow namespace "
                f"{database.namespace}, or that namespace is being deleted; check spec.clusterRef, "
                "and ask the cluster's owner to add the namespace to spec.sharing"
            )
            return Blocked(Reason.NAMESPACE_NOT_ALLOWED, message)
        resource = await self._kube.get(names.KIND, database.namespace, name)
        if resource is None or "deletionTimestamp" in resource["metadata"]:
            message = (
                f"FaunaCluster {name} does not exist in namespace {database.namespace}; for a "
                "cluster in another namespace, write spec.clusterRef.name as NAMESPACE/NAME"
            )
            return Blocked(Reason.CLUSTER_NOT_FOUND, message)
        if database.deleting and await is_terminating(self._kube, database.namespace):
            message = f"FaunaCluster {name} is deleted with its namespace"
            return Blocked(Reason.CLUSTER_NOT_FOUND, message)
        return _Cluster(resource, await connect(self._kube, Desired.from_resource(resource)))

    async def _secrets(self, database: Database) -> Observation:
        selector = {names.DATABASE: database.name, names.MANAGED_BY: names.OPERATOR}
        items = await self._kube.find("Secret", database.namespace, selector)
        secrets = {item["metadata"]["name"]: _parse_secret(item) for item in items}
        foreign = [
            name
            for name in map(database.secret_name, database.spec.keys)
            if name not in secrets and await self._kube.get("Secret", database.namespace, name)
        ]
        return Observation(secrets, frozenset(foreign))

    async def _duplicate(self, database: Database) -> Blocked | None:
        """Return a blocker if another FaunaDatabase has precedence for the same database.

        The oldest one has precedence, but one that is being deleted yields to any that remains.
        """
        spec = database.spec
        claims = [
            (
                "deletionTimestamp" in item["metadata"],
                item["metadata"]["creationTimestamp"],
                item["metadata"]["name"],
            )
            for item in await self._kube.find(KIND, database.namespace)
            if (current_cluster(item), item["spec"]["name"])
            == (database.cluster_ref.name, spec.name)
        ]
        *_, oldest = min(claims, default=(False, "", database.name))
        if oldest == database.name:
            return None
        message = (
            f"FaunaDatabase {oldest} already declares database {spec.name}; delete one of them"
        )
        return Blocked(Reason.DUPLICATE_DATABASE, message)

    async def _contents(
        self, connection: Connection, database: Database, observed: Observation
    ) -> Contents | Blocked | None:
        name = database.spec.name
        if (settings := await self._settings(connection, database)) is None:
            return None
        if settings.pop("is_parent", False):
            message = f"database {name} belongs to a namespace in spec.sharing; use another name"
            return Blocked(Reason.DUPLICATE_DATABASE, message)
        records = _key_records(settings.pop("records", None))
        # A Secret stands in for a record that an administrator of the root database has removed.
        held = {
            secret.key_id: KeyRecord(key.name)
            for key in database.spec.keys
            if (secret := observed.secrets.get(database.secret_name(key)))
        }
        known = {key_id: each for key_id, each in (held | records).items() if _is_key_id(key_id)}
        roles = [key.role for key in database.spec.keys]
        query = partial(self._client.query, connection, name, ids=list(known))
        response = await query(CONTENTS_QUERY, roles=roles)
        keys = [{**each, "name": known[each["id"]].name} for each in response["data"]["keys"]]
        admins: tuple[str, ...] | Blocked
        try:
            limits = {"claimed_max": OTHER_KEYS_MAX, "admins_max": ADMIN_KEYS_MAX}
            found = await query(OTHER_KEYS_QUERY, manager=MANAGER, **limits)
        except OperatorError as error:
            admins = Blocked(Reason.RECONCILE_FAILED, f"cannot list the other keys: {error}")
        else:
            others = msgspec.convert(found["data"], _OtherKeys)
            keys += [{"id": key_id, "name": "", "role": ""} for key_id in others.claimed]
            admins = others.admins
        database_id = settings.get("id", "")
        if database_id != database.database_id:
            database = msgspec.structs.replace(database, database_id=database_id, collections=())
        return Contents(
            settings=settings,
            roles=frozenset(response["data"]["roles"]),
            keys=msgspec.convert(keys, tuple[Key, ...]),
            schema=await self._schema(
                connection, database, observed.history, response["schema_version"]
            ),
            records=records,
            other_admin_keys=admins,
            id=database_id,
            mode=_MODE_NAMES.get(settings.get("mode"), "Disabled"),
            mode_change_time=settings.get("mode_ts") or "",
            origin=msgspec.convert(settings.get("restored"), Origin | None),
            departure=_departure(settings.get("moved_to"), settings.get("mode_ts")),
        )

    async def _schema(
        self, connection: Connection, database: Database, history: History, version: int
    ) -> SchemaDiff | Blocked | None:
        """Compare the files with the schema, unless they matched and neither has changed since.

        A failure is returned, not raised. A leaked key can make the comparison fail, and must
        still be rotated.
        """
        if database.spec.schema is None or database.deleting or database.is_moving:
            return None
        identity = history, database.database_id
        try:
            files = await self._files(database.namespace, database.spec.schema.config_map_ref.name)
            if isinstance(files, Blocked):
                return files
            if self._last_in_sync is not None:
                known, diff = self._last_in_sync  # A new count of duplicates is a new version too.
                if (known, diff.files, diff.version) == (identity, files, version):
                    return diff
            diff = await self._diff(connection, database.spec.name, files)
            diff = await self._with_collections(connection, database, diff)
        except OperatorError as error:
            return _schema_failure(error)
        if not diff.summary and diff.staging == "none":
            self._last_in_sync = identity, diff
        return diff

    async def _with_collections(
        self, connection: Connection, database: Database, diff: SchemaDiff
    ) -> SchemaDiff:
        """Add the declared collections, and those of them that the active schema has lost."""
        declared = _collection_names(diff.files)
        vanished = declared.intersection(database.collections if diff.summary else ())
        if vanished:
            path = f"files?details=true&version={diff.version}"
            active = await self._client.get_schema(connection, database.spec.name, path)
            vanished -= _collection_names(active["contents"])
        return msgspec.structs.replace(
            diff, collections=tuple(sorted(declared)), vanished=tuple(sorted(vanished))
        )

    async def _files(self, namespace: str, name: str) -> dict[str, str] | Blocked:
        config_map = await self._kube.get("ConfigMap", namespace, name)
        if config_map is None:
            return Blocked(Reason.SCHEMA_NOT_FOUND, f"ConfigMap {name} does not exist")
        for key in config_map.get("binaryData") or ():
            if key.endswith(".fsl"):
                message = f"{key} is in binaryData of ConfigMap {name}; store it as UTF-8 in data"
                return Blocked(Reason.INVALID_SCHEMA, message)
        entries = sorted((config_map.get("data") or {}).items())
        if files := {key: text for key, text in entries if key.endswith(".fsl")}:
            return files
        return Blocked(Reason.SCHEMA_NOT_FOUND, f"ConfigMap {name} has no key that ends in .fsl")

    async def _diff(self, connection: Connection, name: str, files: dict[str, str]) -> SchemaDiff:
        post = self._client.post_schema
        active = await post(connection, name, "diff?diff=summary&details=true", files)
        version = active["version"]
        # Naming the version makes all responses describe the same state.
        path = f"staged/status?diff=summary&details=true&version={version}"
        staged = await self._client.get_schema(connection, name, path)
        diff = SchemaDiff(
            files,
            version,
            active["diff"],
            msgspec.convert(active["data_loss"], tuple[DataLoss, ...]),
            tuple(active["confirm"]),
            warnings=tuple(active["warnings"]),
            duplicates=msgspec.convert(staged.get("duplicates", ()), tuple[DuplicatesStatus, ...]),
        )
        if staged["status"] == "none":
            return diff
        if active["staged_schema"] == "other" or not diff.summary:
            path = f"files?details=true&staged=true&version={version}"
            listing = await self._client.get_schema(connection, name, path)
            return msgspec.structs.replace(
                diff, staging="other", staged_files=files_digest(listing["contents"])
            )
        if staged["status"] == "ready":  # The builds may have found duplicates.
            confirm = tuple(dict.fromkeys([*diff.confirm, *staged["confirm"]]))
            diff = msgspec.structs.replace(
                diff, confirm=confirm, warnings=tuple(staged["warnings"])
            )
        return msgspec.structs.replace(
            diff, staging=staged["status"], staging_summary=staged["pending_summary"]
        )


async def connect(kube: KubernetesReader, cluster: Desired) -> tuple[Connection, str] | Blocked:
    """Return a connection to a ready member, and the CA certificate for clients or ""."""
    if cluster.spec.hibernated:
        return Blocked(Reason.CLUSTER_HIBERNATED, f"FaunaCluster {cluster.name} is hibernated")
    pods = await kube.find("Pod", cluster.namespace, {names.CLUSTER: cluster.name})
    leaders = [
        pod["status"]["podIP"]
        for pod in pods
        if pod["metadata"]["labels"].get(names.ROLE) == "leader" and is_ready(pod)
        if is_part_of(pod, cluster) and is_owned_by(pod, cluster.uid)
    ]
    # The members' own copy stays valid even if the Secret in the spec is unusable.
    copy = await kube.get("Secret", cluster.namespace, cluster.member_auth_secret)
    stored = stored_root_secrets(if_own(copy, cluster.name))
    root_secret = stored.current if stored else ""
    described = f"FaunaCluster {cluster.namespace}/{cluster.name}"
    if not leaders or not root_secret:
        message = f"{described} is not available; its conditions give the reason"
        return Blocked(Reason.CLUSTER_UNAVAILABLE, message)
    trust = await read_member_trust(kube, cluster)
    if trust is None:  # never fall back to sending the root secret unencrypted
        message = f"the TLS Secret of {described} is missing; its conditions give the reason"
        return Blocked(Reason.CLUSTER_UNAVAILABLE, message)
    connection = Connection(leaders[0], root_secret, trust.trusted_pem, trust.host)
    return connection, trust.client_ca_pem


def _unmanaged(observed: Observation, cause: Blocked) -> Observation:
    return msgspec.structs.replace(observed, unavailable=cause, is_managed=False, address={})


def _collection_names(files: dict[str, str]) -> set[str]:
    """Return the names of the collections that valid FSL files declare.

    >>> _collection_names({"main.fsl": "collection A { x: String = '/*' } // collection B {}"})
    {'A'}
    """
    return {name for text in files.values() for name in _COLLECTION.findall(text) if name}


def _is_key_id(text: str) -> bool:
    return _KEY_ID.fullmatch(text) is not None and int(text) < 2**63


def _key_records(stored: object) -> dict[str, KeyRecord]:
    """Return the valid ones of the stored records."""
    records = {}
    for key_id, fields in stored.items() if isinstance(stored, dict) else ():
        with suppress(msgspec.ValidationError):
            records[key_id] = msgspec.convert(fields, KeyRecord)
    return records


def _departure(stored: object, mode_change_time: str | None) -> Departure | None:
    try:
        departure = msgspec.convert(stored, Departure)
    except msgspec.ValidationError:
        return None
    return departure if departure.time == mode_change_time else None


def _with_role(observed: Observation, status: ClusterStatus, grant: Grant | None) -> Observation:
    role = status.get("role")
    code = internal(status).get("confirmationCode")
    primary = f"{code}/{status.get('incarnation')}" if role == names.PRIMARY and code else ""
    if primary and grant:  # a deletion in an earlier namespace of this name must not apply
        primary += f"/{grant.tenant.uid}"
    return msgspec.structs.replace(observed, is_standby=role == names.STANDBY, primary=primary)


def _write_refusal(database: Database, status: ClusterStatus) -> Blocked | None:
    """Return a blocker unless the cluster is Available. A leader serves reads before that."""
    available = find_condition(status, ConditionType.AVAILABLE)
    if available.get("status") == "True":
        return None
    message = (
        f"FaunaCluster {database.cluster_ref.name} does not accept writes "
        f"({available.get('reason', 'no status')}); see its condition Available"
    )
    return Blocked(Reason.CLUSTER_UNAVAILABLE, message)


def _schema_failure(error: OperatorError) -> Blocked:
    if isinstance(error, Stale):
        return Blocked(Reason.APPLYING, "the schema changed while it was compared with the files")
    if isinstance(error, Refused) and error.code == str(HTTPStatus.BAD_REQUEST.value):
        return Blocked(Reason.INVALID_SCHEMA, str(error))
    return Blocked(Reason.RECONCILE_FAILED, f"cannot compare the schema with the files: {error}")


def _text(value: bytes) -> str:
    return value.decode(errors="replace")


def _parse_secret(item: Object) -> KeySecret:
    metadata = item["metadata"]
    data = secret_data(item)
    annotations = metadata.get("annotations", {})
    return KeySecret(
        name=metadata["name"],
        uid=metadata["uid"],
        resource_version=metadata["resourceVersion"],
        key_id=annotations.get(KEY_ID, "") if data.get(SECRET_ENTRY) else "",
        rotation_request=annotations.get(KEY_REQUEST, ""),
        address={
            entry: _text(data[entry]) for entry in (ENDPOINT_ENTRY, CA_ENTRY) if data.get(entry)
        },
    )
