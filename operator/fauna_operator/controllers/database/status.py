"""The status and the Events of a FaunaDatabase, as pure functions of a reconcile's results."""

from collections.abc import Sequence

import msgspec

from fauna_operator.controllers.database.model import (
    KIND,
    STATUS_STAGED,
    Action,
    CommitSchema,
    Database,
    DeleteDatabase,
    DisableAgain,
    DisableSource,
    IssueKey,
    KeySecret,
    Observation,
    Plan,
    RetainDatabase,
    RevokeKey,
    SchemaDiff,
    SetKeyRole,
    SetMode,
    WriteDatabase,
)
from fauna_operator.model import Blocked
from fauna_operator.model.api.database import DatabaseStatus, KeySpec, KeyStatus
from fauna_operator.model.conditions import ConditionState, conditions, readiness, stored_conditions
from fauna_operator.model.enums import EventReason, Reason

# The reasons that persist until the user changes something.
STALLED_REASONS = frozenset(
    {
        Reason.CHANGE_REFUSED,
        Reason.CREATE_REFUSED,
        Reason.DATA_LOSS_NOT_CONFIRMED,
        Reason.DATABASE_MISSING,
        Reason.DATABASE_MOVED,
        Reason.DATABASE_NOT_WRITABLE,
        Reason.DATABASE_REFUSED,
        Reason.DUPLICATE_DATABASE,
        Reason.INDEX_BUILD_FAILED,
        Reason.INVALID_SCHEMA,
        Reason.MOVE_BLOCKED,
        Reason.NAMESPACE_NOT_ALLOWED,
        Reason.NAMESPACE_NOT_APPROVED,
        Reason.SCHEMA_WARNINGS,
        Reason.SECRET_CONFLICT,
    }
)
SUSPENDED_REASONS = (Reason.CLUSTER_HIBERNATED, Reason.CLUSTER_IS_STANDBY)
EVENT_REASONS: dict[type[Action], EventReason] = {
    WriteDatabase: EventReason.DATABASE_APPLIED,
    SetMode: EventReason.DATABASE_APPLIED,
    DisableSource: EventReason.SOURCE_DISABLED,
    DisableAgain: EventReason.SOURCE_REOPENED,
    DeleteDatabase: EventReason.DATABASE_DELETED,
    RetainDatabase: EventReason.DATABASE_RETAINED,
    CommitSchema: EventReason.SCHEMA_APPLIED,
    IssueKey: EventReason.KEY_ISSUED,
    SetKeyRole: EventReason.KEY_ROLE_CHANGED,
    RevokeKey: EventReason.KEY_REVOKED,
}


def status(
    database: Database,
    observed: Observation,
    planned: Plan,
    error: Blocked | None,
    *,
    before: DatabaseStatus,
    now: float,
) -> DatabaseStatus:
    """Return the complete status. `error` is that of the previous reconcile, if it failed."""
    found = observed.contents.other_admin_keys if observed.contents else observed.unavailable
    admin_keys = before.get("unmanagedAdminKeys") if isinstance(found, Blocked) else found
    ready = _ready(database, planned, error, admin_keys or ())
    subject = KIND, database.namespace, database.name
    suspended = ready[1] in SUSPENDED_REASONS and not database.deleting
    states = readiness(
        ready, stalled=ready[1] in STALLED_REASONS, suspended=suspended, subject=subject
    )
    result: DatabaseStatus = {
        "observedGeneration": database.generation,
        "cluster": planned.cluster,
        "conditions": conditions(states, stored_conditions(before), database.generation, now),
    }
    result.update(_managed_database(database, observed, planned))
    if sources := planned.moved_from or database.moved_from:
        result["movedFrom"] = [msgspec.to_builtins(each) for each in sources]
    keys = [
        _key_status(key, secret)
        for key in database.spec.keys
        if (secret := observed.secrets.get(database.secret_name(key)))
    ]
    if keys:
        result["keys"] = keys
    if internal := _internal(before, planned):
        result["internal"] = internal
    if admin_keys:
        result["unmanagedAdminKeys"] = list(admin_keys)
    schema = observed.contents.schema if observed.contents else observed.unavailable
    if isinstance(schema, Blocked) and "duplicates" in before:
        result["duplicates"] = before["duplicates"]
    elif isinstance(schema, SchemaDiff) and schema.duplicates:
        result["duplicates"] = list(schema.duplicates)
    if planned.consent is not None:  # JSON has lists, which equal those of the stored status
        result["consent"] = msgspec.json.decode(msgspec.json.encode(planned.consent))
    return result


def _internal(before: DatabaseStatus, planned: Plan) -> dict[str, str]:
    internal = dict(before.get("internal", {}))
    if planned.staged_files:
        internal[STATUS_STAGED] = " ".join(planned.staged_files)
    elif planned.staged_files is not None:
        internal.pop(STATUS_STAGED, None)
    return internal


def _managed_database(database: Database, observed: Observation, planned: Plan) -> DatabaseStatus:
    """Return the ID and the collections, which are remembered, and the mode if it is known."""
    if not planned.database_id:
        return {}
    result: DatabaseStatus = {"databaseID": planned.database_id}
    if planned.is_schema_held:
        result["schemaHeld"] = True
    collections = database.collections if planned.database_id == database.database_id else ()
    contents = observed.contents
    if contents is not None and contents.id == planned.database_id and not contents.departure:
        result["mode"] = contents.mode
        if contents.mode_change_time:
            result["modeChangeTime"] = contents.mode_change_time
        if database.spec.schema is None:
            collections = ()
        elif isinstance(contents.schema, SchemaDiff) and not contents.schema.summary:
            collections = contents.schema.collections
    if collections:
        result["collections"] = list(collections)
    return result


def _key_status(key: KeySpec, secret: KeySecret) -> KeyStatus:
    entry: KeyStatus = {"name": key.name, "secretName": secret.name}
    # The annotation can hold any text, so it is shown only if it equals the validated spec.
    if key.rotation_requested_at and key.rotation_requested_at == secret.rotation_request:
        entry["rotationRequestedAt"] = key.rotation_requested_at
    return entry


def describe_admin_keys(ids: Sequence[str]) -> str:
    """Return the warning about admin keys that no rotation revokes."""
    return f"the operator did not issue the admin keys with the IDs {', '.join(ids)}"


def _ready(
    database: Database, planned: Plan, error: Blocked | None, admin_keys: Sequence[str]
) -> ConditionState:
    has_work = planned.actions or planned.blockers
    if error is not None and has_work:
        return "False", error.reason, error.message
    if planned.actions:
        return "False", Reason.APPLYING, f"next step: {planned.actions[0]}"
    if planned.blockers:
        return "False", planned.blockers[0].reason, planned.blockers[0].message
    if database.is_moving:
        return "False", Reason.APPLYING, f"next step: apply the spec in {planned.cluster}"
    if admin_keys:
        return "True", Reason.APPLIED, f"the spec is applied, but {describe_admin_keys(admin_keys)}"
    return "True", Reason.APPLIED, "the database, its schema and its keys match the spec"
