"""The writes of the FaunaDatabase controller, to Kubernetes and to the database.

Invariant: a key is recorded before its secret is written to a Secret. The secret is returned only
when the key is created, so nobody can use a key that a crash has left without a record. The next
reconcile issues another key, and finds that one by its `data.managedBy`.
"""

from base64 import b64encode
from collections.abc import Mapping
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Any, assert_never

from fauna_operator.clients.database_api import Connection, DatabaseClient
from fauna_operator.controllers.database.model import (
    CA_ENTRY,
    FINALIZER,
    KEY_ID,
    KEY_REQUEST,
    MANAGER,
    RECORDS,
    SECRET_ENTRY,
    STAMP,
    STATUS_STAMP,
    AbandonSchema,
    Action,
    CommitSchema,
    Database,
    DeleteDatabase,
    DeleteSecret,
    DisableAgain,
    DisableSource,
    IssueKey,
    Key,
    KeyRecord,
    KeySecret,
    RecordKeys,
    RemoveFinalizer,
    RetainDatabase,
    RevokeKey,
    SetFinalizer,
    SetKeyRole,
    SetMode,
    StageSchema,
    UpdateSecret,
    WriteDatabase,
)
from fauna_operator.errors import DatabaseRefused, Refused, Stale, WebhookDown
from fauna_operator.model import names
from fauna_operator.model.api.database import MODES, MOVED_TO
from fauna_operator.model.objects import Manifest
from fauna_operator.runtime.writer import ResourceWriter

CREATE_DATABASE = "Database.create(Object.assign({ name: name }, settings)).name"
UPDATE_DATABASE = "Database.byName(name)!.update(settings).name"
DELETE_DATABASE = "Database.byName(name)?.delete(); null"
DISABLE_SOURCE = """
let database = Database.byName(name)!
let expected_ts = if (mode_ts != null) Time(mode_ts)
if (database.global_id != id || database.mode_ts != expected_ts) abort("the source has changed")
let time = if (database.mode == "disabled") database.mode_ts else TransactionTime()
let departure = { cluster: cluster, id: target_id, time: time }
database.update({ mode: "disabled", data: Object.fromEntries([[field, departure]]) })
null
"""
CREATE_KEY = """
let key = Key.create({ role: role, data: { managedBy: manager, name: name } })
{ id: key.id.toString(), secret: key.secret }
"""
# An update stores the whole key again, and ignores the quota. It must not copy a tenant's `data`.
_RESET_KEY = """
Key.byId(id)?.update({ data: null })?.update({ data: { managedBy: manager, name: name } })"""
SET_KEY_ROLE = _RESET_KEY + "?.update({ role: role }); null"
EXPIRE_KEY = _RESET_KEY + '?.update({ ttl: Time.now().add(after_s, "seconds") }); null'
DELETE_KEY = "Key.byId(id)?.delete(); null"


@dataclass
class Actor:
    """Performs the actions of one reconcile. `address` is `Observation.address`."""

    writer: ResourceWriter
    client: DatabaseClient
    connection: Connection | None  # None if the cluster is unavailable
    database: Database
    address: Mapping[str, str]
    sources: Mapping[str, Connection]  # to the available clusters of `status.movedFrom`

    async def perform(self, action: Action) -> None:  # noqa: C901, PLR0912 - one case each
        """Perform one action. Raises `Stale`, `Refused` or `Unreachable`."""
        spec = self.database.spec
        match action:
            case SetFinalizer():
                await self._set_finalizer(action.stamp)
            case RemoveFinalizer() | RetainDatabase():
                await self._set_finalizer("")
            case WriteDatabase() if action.create:
                await self._write_or_stall(CREATE_DATABASE, spec.settings)
            case WriteDatabase():
                await self._query("", UPDATE_DATABASE, name=spec.name, settings=spec.settings)
            case SetMode():
                await self._write_or_stall(UPDATE_DATABASE, {"mode": MODES[action.mode]})
            case DisableSource():
                await self._disable_source(action)
            case DisableAgain():
                await replace(self, connection=self.sources[action.source]).perform(action.step)
            case DeleteDatabase():
                await self._query("", DELETE_DATABASE, name=spec.name)
            case StageSchema():
                await self._post(f"update?staged=true&version={action.version}", action.files)
            case CommitSchema():
                await self._post(f"staged/commit?version={action.version}", {})
            case AbandonSchema():
                await self._post(f"staged/abandon?version={action.version}", {})
            case IssueKey():
                await self._issue_key(action)
            case RecordKeys():
                await self._record(action.changes)
            case SetKeyRole():
                await self._change_key(SET_KEY_ROLE, action.key, role=action.role)
            case RevokeKey():
                fql = EXPIRE_KEY if action.after_s else DELETE_KEY
                await self._change_key(fql, action.key, after_s=action.after_s)
            case UpdateSecret():
                await self._write_secret(action.secret.name, action.secret, {}, {})
            case DeleteSecret():
                await self.writer.delete("Secret", action.secret)
            case _:
                assert_never(action)

    async def _set_finalizer(self, stamp: str) -> None:
        """Set the finalizer with its stamp, or remove it if `stamp` is empty."""
        if not self.database.cluster_ref.shared:
            annotations = {STAMP: stamp} if stamp else None
            await self.writer.set_finalizer(FINALIZER, present=bool(stamp), annotations=annotations)
        elif not self.database.is_gone:
            internal = {**self.writer.status.get("internal", {}), STATUS_STAMP: stamp}
            await self.writer.set_status({**self.writer.status, "internal": internal})

    async def _disable_source(self, action: DisableSource) -> None:
        await self._query(
            "",
            DISABLE_SOURCE,
            name=self.database.spec.name,
            id=action.id,
            mode_ts=action.mode_change_time or None,
            cluster=action.cluster,
            target_id=action.target_id,
            field=MOVED_TO,
        )

    async def _write_or_stall(self, fql: str, settings: Mapping[str, object]) -> None:
        """Write the `Database` document. Raises `DatabaseRefused` if a retry cannot help."""
        try:
            await self._query("", fql, name=self.database.spec.name, settings=settings)
        except Refused as refused:
            if refused.code != str(HTTPStatus.BAD_REQUEST.value):
                raise
            raise DatabaseRefused(str(refused), code=refused.code) from refused

    async def _query(self, database: str, fql: str, **arguments: object) -> Any:
        assert self.connection is not None, "planned without an available cluster"
        return (await self.client.query(self.connection, database, fql, **arguments))["data"]

    async def _change_key(self, fql: str, key: Key, **arguments: object) -> None:
        database = self.database.spec.name
        await self._query(database, fql, id=key.id, manager=MANAGER, name=key.name, **arguments)

    async def _post(self, path: str, files: Mapping[str, str]) -> None:
        assert self.connection is not None, "planned without an available cluster"
        await self.client.post_schema(self.connection, self.database.spec.name, path, files)

    async def _record(self, changes: Mapping[str, KeyRecord | None]) -> None:
        # An update merges objects, and null removes a field.
        settings = {"data": {RECORDS: changes}}
        await self._query("", UPDATE_DATABASE, name=self.database.spec.name, settings=settings)

    async def _issue_key(self, action: IssueKey) -> None:
        key = action.key
        database = self.database.spec.name
        created = await self._query(
            database, CREATE_KEY, role=key.role, manager=MANAGER, name=key.name
        )
        name = self.database.secret_name(key)
        entries = {SECRET_ENTRY: created["secret"]}
        annotations = {KEY_ID: created["id"], KEY_REQUEST: key.rotation_requested_at}
        try:
            await self._record({created["id"]: KeyRecord(key.name)})
            await self._write_secret(name, action.existing, entries, annotations)
        except Refused, Stale, WebhookDown:  # not written, so each retry would leave a key behind
            await self._query(database, DELETE_KEY, id=created["id"])
            raise

    async def _write_secret(
        self,
        name: str,
        existing: KeySecret | None,
        entries: Mapping[str, str],
        annotations: Mapping[str, str],
    ) -> None:
        """Create or patch a Secret. It has no owner reference, so it outlives the FaunaDatabase."""
        data = {
            entry: b64encode(value.encode()).decode()
            for entry, value in {**self.address, **entries}.items()
        }
        metadata: Manifest = {
            "name": name,
            "namespace": self.database.namespace,
            "labels": {names.DATABASE: self.database.name, names.MANAGED_BY: names.OPERATOR},
            "annotations": dict(annotations),
        }
        manifest: Manifest = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata}
        if existing is None:
            await self.writer.create({**manifest, "data": data})
        else:
            metadata |= {"uid": existing.uid, "resourceVersion": existing.resource_version}
            await self.writer.patch({**manifest, "data": {CA_ENTRY: None, **data}})
