"""The planner of the FaunaDatabase controller. It performs no I/O.

Keys and the schema are planned independently, so that a schema error never prevents the rotation of
a leaked key. Key actions come first, because a role can be removed only when no key uses it.

Invariants:
- A schema change is applied only with consent to each effect that the member lists, and a schema
  that another client has staged is discarded only with consent.
- A database or a collection that has existed is replaced only with consent, or by a restore. Until
  then, the Secrets stay as they are, and another database with the name is not changed or deleted.
- After a restore, the schema is changed only with consent, until it has matched the files.
- The source of a completed move and the target of an unfinished one are never changed or deleted.
  Neither is a database that a restore has replaced, until the cluster's owner renames it.
- The database is deleted only when its FaunaDatabase is deleted with `deletionPolicy: Delete`, and
  no other FaunaDatabase declares it.
- A deletion never runs under another role or incarnation. The finalizer is stamped with those of
  the primary, and the stamp is renewed only until the resource is deleted. The database is deleted
  only while the stamp matches, and within `DELETION_S_MAX`. A standby has no finalizer.
- The database of a cluster with deletion protection is never deleted, and has no finalizer.
- Keys and Secrets that do not claim to be the operator's are never changed.
- A superseded key is deleted at the time in its record, whatever the tenant does to any key.
"""

from collections.abc import Iterator, Sequence

import msgspec

from fauna_operator.controllers.database.model import (
    ENDPOINT_ENTRY,
    AbandonSchema,
    Action,
    CommitSchema,
    Contents,
    Database,
    DeleteDatabase,
    DeleteSecret,
    IssueKey,
    Key,
    KeyRecord,
    KeySecret,
    Observation,
    Origin,
    Plan,
    RecordKeys,
    RemoveFinalizer,
    RetainDatabase,
    RevokeKey,
    SchemaDiff,
    SetFinalizer,
    SetKeyRole,
    SetMode,
    StageSchema,
    UpdateSecret,
    WriteDatabase,
    files_digest,
)
from fauna_operator.model import Blocked
from fauna_operator.model.api.consent import Consent, Loss
from fauna_operator.model.api.database import KeySpec
from fauna_operator.model.api.units import whole_seconds
from fauna_operator.model.consent import Subject, consent_request
from fauna_operator.model.enums import Reason

BUILT_IN_ROLES = frozenset({"admin", "server", "server-readonly", "client"})
DELETION_S_MAX = 300  # from the deletion of the resource; the database is kept after that
SUPERSEDED_KEYS_MAX = 8  # of one name; a tenant can cause any number of rotations
TTL_SLACK_S = 5  # a `ttl` starts when its query runs
UNKNOWN_ROLE = Blocked(Reason.CLUSTER_UNAVAILABLE, "the role of the FaunaCluster is unknown")
Steps = Iterator[Action | Blocked]


def plan(database: Database, observed: Observation, now: float) -> Plan:
    """Return the next actions for a FaunaDatabase, and what blocks it. `now` is in Unix seconds."""
    if observed.contents is not None and (cause := _closed_by_restore(database, observed.contents)):
        observed = msgspec.structs.replace(
            observed, unavailable=cause, is_managed=False, address={}, contents=None
        )
    replacement = _replacement_consent(database, observed, now)
    if replacement is not None and database.spec.confirm != replacement.code:
        missing = Blocked(Reason.DATABASE_MISSING, consent_request(replacement))
        observed = msgspec.structs.replace(observed, unavailable=missing, address={}, contents=None)
    is_schema_held = _is_schema_held(database, observed.contents)
    consent = _schema_consent(database, observed, now, is_held=is_schema_held)
    steps = list(_steps(database, observed, consent, now))
    adopted = None if database.deleting else observed.contents
    return Plan(
        tuple(step for step in steps if not isinstance(step, Blocked)),
        tuple(step for step in steps if isinstance(step, Blocked)),
        replacement or consent,
        adopted.id if adopted else database.database_id,
        database.cluster_ref.name,
        is_schema_held,
        _own_staged_files(database, observed.contents, steps),
    )


def _closed_by_restore(database: Database, contents: Contents) -> Blocked | None:
    """Return why a database must stay closed, as its counterpart may accept writes."""
    name = database.spec.name
    origin = contents.origin or Origin()
    if contents.departure is not None:
        message = (
            f"database {name} has moved to FaunaCluster {contents.departure.cluster}, and is "
            "disabled here; set spec.clusterRef.name to that cluster"
        )
        return Blocked(Reason.DATABASE_MOVED, message)
    if name.endswith(f"_replaced_{contents.id}"):  # the name that the publication has generated
        message = (
            f"database {name} was replaced by a restore, and stays disabled; to use it again, ask "
            "the cluster's owner to rename it"
        )
        return Blocked(Reason.DATABASE_REFUSED, message)
    is_unopened = origin.moved_at and origin.ts == contents.mode_change_time
    if is_unopened and database.database_id != contents.id:
        message = (
            f"database {name} is the target of a move; change spec.clusterRef of the source's "
            "FaunaDatabase instead, or ask the cluster's owner to remove the database's mode"
        )
        return Blocked(Reason.MOVE_BLOCKED, message)
    return None


def _replacement_consent(database: Database, observed: Observation, now: float) -> Consent | None:
    """Return the consent to give up the resource's database, or None unless that is gone.

    A Secret with a key proves that a database has existed, even if the status was lost. One code
    covers both the creation of an empty database and its adoption by the next reconcile.
    """
    if database.deleting or observed.unavailable is not None:
        return None
    if observed.contents is None:
        has_keys = any(secret.key_id for secret in observed.secrets.values())
        is_gone = bool(database.database_id) or has_keys
    else:
        origin = observed.contents.origin or Origin()
        is_restored = database.database_id in (origin.source, origin.replaced)
        is_gone = _is_replaced(database, observed.contents) and not is_restored
    if not is_gone:
        return None
    name = database.spec.name
    message = (
        f"The database {name} of this resource was deleted, renamed or replaced. Restore it, or "
        "give it its name back. Otherwise the operator can write new keys to the Secrets, for the "
        "database that now has this name or else for an empty one."
    )
    subject = Subject(
        "replace", database.uid, observed.history, observed.primary, database.database_id
    )
    loss = Loss(items=(f"the contents of the former database {name}",))
    return subject.renew(database.consent, loss, message, now)


def _is_replaced(database: Database, contents: Contents) -> bool:
    return database.database_id not in ("", contents.id)


def _steps(database: Database, observed: Observation, consent: Consent | None, now: float) -> Steps:
    contents = observed.contents
    if database.deleted_at is not None:
        yield from _deletion(database, observed, now - database.deleted_at)
    elif change := _finalizer(database, observed):
        yield change
    elif observed.unavailable is not None:
        # The address of a standby is known, and its readers need a new CA like any others.
        secrets = observed.secrets.values() if observed.address else ()
        yield from (UpdateSecret(each) for each in secrets if each.address != observed.address)
        yield observed.unavailable
    elif contents is None:
        yield WriteDatabase(create=True)
    else:
        key_steps = list(plan_keys(database, observed, contents, int(now)))
        yield from (step for step in key_steps if not isinstance(step, Blocked))
        yield from _settings_and_schema(database, contents, consent)
        # A schema problem is reported first, because it is the usual cause of a missing role.
        yield from (step for step in key_steps if isinstance(step, Blocked))
        # This holds back no action, because a full disk still allows the deletion of a key.
        if observed.refuses_writes is not None:
            yield observed.refuses_writes


def _settings_and_schema(database: Database, contents: Contents, consent: Consent | None) -> Steps:
    """Update the mode, the other settings, and then the schema.

    `typechecked` can be turned on only for a schema without type errors. If it is the only setting
    that changes, a new schema is therefore applied first, because it may correct them.
    """
    wanted = database.spec.settings.items()
    steps = list(_schema(database, contents, consent))
    enables_checks = wanted <= {**contents.settings, "typechecked": True}.items()
    if steps and contents.mode != "ReadWrite" and not isinstance(contents.schema, Blocked):
        message = (
            f"the schema was not applied, because the database has the mode {contents.mode}; "
            "revert the schema, or set spec.mode to ReadWrite"
        )
        steps = [Blocked(Reason.DATABASE_NOT_WRITABLE, message)]
    if database.spec.mode not in ("", contents.mode):
        yield SetMode(database.spec.mode)
    elif wanted <= contents.settings.items() or (enables_checks and steps):
        yield from steps
    else:
        yield WriteDatabase(create=False)


# ---------------------------------------------------------------- deletion


def _finalizer(database: Database, observed: Observation) -> Action | None:
    """Return the change that the finalizer needs, if any. An unknown role causes none."""
    is_exempt = not observed.is_managed or observed.is_standby or observed.is_protected
    if database.spec.deletion_policy != "Delete" or is_exempt:
        return RemoveFinalizer() if database.has_finalizer else None
    is_current = database.has_finalizer and database.stamp == observed.primary
    return SetFinalizer(observed.primary) if observed.primary and not is_current else None


def _deletion(database: Database, observed: Observation, age_s: float) -> Steps:
    if not database.has_finalizer:
        return
    obstacle = observed.unavailable or (None if observed.primary else UNKNOWN_ROLE)
    if database.spec.deletion_policy != "Delete":
        yield RemoveFinalizer()
    elif cause := _reason_to_retain(database, observed):
        yield RetainDatabase(cause)
    elif age_s > DELETION_S_MAX and (obstacle or observed.contents):
        late = f"it could not be deleted within {DELETION_S_MAX // 60} minutes"
        yield RetainDatabase(f"{late}: {obstacle.message}" if obstacle else late)
    elif obstacle:
        advice = (
            f"; the database is kept if that lasts for {DELETION_S_MAX // 60} minutes, or if you "
            "set spec.deletionPolicy to Retain"
        )
        yield Blocked(obstacle.reason, obstacle.message + advice)
    else:
        if observed.contents is not None:
            yield DeleteDatabase()
        yield from map(DeleteSecret, observed.secrets.values())
        yield RemoveFinalizer()


def _reason_to_retain(database: Database, observed: Observation) -> str:
    """Return why the deletion must not reach the database, however long it waits, or ""."""
    cluster = f"FaunaCluster {database.cluster_ref.name}"
    if observed.unavailable is not None and not observed.is_managed:
        return observed.unavailable.message
    if observed.contents is not None and _is_replaced(database, observed.contents):
        return f"another database has taken the name {database.spec.name}"
    if observed.is_protected:
        return f"{cluster} has spec.deletionProtection"
    if observed.is_standby:
        return f"{cluster} is a standby"
    if not database.stamp or observed.primary not in ("", database.stamp):
        return f"{cluster} may have had another role or incarnation when this resource was deleted"
    return ""


# ---------------------------------------------------------------- keys


def withdrawn_keys(database: Database, contents: Contents) -> list[RevokeKey]:
    """Return the revocations of the operator's keys that the spec no longer declares."""
    declared = {key.name for key in database.spec.keys}
    return [RevokeKey(key, 0) for key in contents.keys if key.name not in declared]


def plan_keys(database: Database, observed: Observation, contents: Contents, now: int) -> Steps:
    """Yield the steps that give each declared key a Secret, and revoke the operator's others."""
    declared = {key.name: key for key in database.spec.keys}
    yield from withdrawn_keys(database, contents)
    records = _records(database, observed, contents, now)
    existing = {key.id for key in contents.keys}
    changes: dict[str, KeyRecord | None] = dict.fromkeys(contents.records.keys() - existing)
    changes |= {key: each for key, each in records.items() if each != contents.records.get(key)}
    yield from [RecordKeys(changes)] if changes else []
    for key in contents.keys:
        if key.id in records and (revoke_at := records[key.id].revoke_at):
            left_s = max(revoke_at - now, 0)
            # The `ttl` ends the overlap on time, even while the operator is down.
            if not left_s or key.expires_in_s is None or key.expires_in_s > left_s + TTL_SLACK_S:
                yield RevokeKey(key, left_s)
    current = {
        key.id: key
        for key in contents.keys
        if key.id in records and not records[key.id].revoke_at and key.expires_in_s is None
    }
    is_staged = isinstance(contents.schema, SchemaDiff) and contents.schema.staging != "none"
    # Members of 0.6.0 list the staged roles, which grant nothing. A role that a key has is active.
    roles = frozenset(key.role for key in contents.keys).union(() if is_staged else contents.roles)
    for spec in declared.values():
        keys = [key for key in contents.keys if key.name == spec.name]
        yield from _key(database, observed, spec, current, roles)
        if spec.role in roles | BUILT_IN_ROLES:
            yield from (SetKeyRole(key, spec.role) for key in keys if key.role != spec.role)
    in_use = {database.secret_name(spec) for spec in declared.values()}
    # After a change of `secretName`, the old Secret stays until its key has been superseded.
    for name, secret in observed.secrets.items():
        if name not in in_use and secret.key_id not in current:
            yield DeleteSecret(secret)
    if isinstance(contents.other_admin_keys, Blocked):
        yield contents.other_admin_keys


def _records(
    database: Database, observed: Observation, contents: Contents, now: int
) -> dict[str, KeyRecord]:
    """Return the record that each existing key of a declared name should have, by ID.

    A key is superseded once its Secret holds another, even if the tenant has deleted that one. A
    tenant can also delete each new Secret at once, so too many keys are superseded without one.
    """
    records = {}
    for spec in database.spec.keys:
        secret = observed.secrets.get(database.secret_name(spec))
        held_id = secret.key_id if secret else ""
        keys = [each for each in contents.keys if each.name == spec.name]
        can_supersede = bool(held_id) or len(keys) > SUPERSEDED_KEYS_MAX
        superseded = []
        for key in keys:
            record = records[key.id] = contents.records.get(key.id, KeyRecord(spec.name))
            if record.revoke_at or (can_supersede and key.id != held_id):
                is_revived = not record.revoke_at and _is_revived(key, secret, observed, contents)
                latest = now if is_revived else now + whole_seconds(spec.overlap)
                superseded.append((min(record.revoke_at or latest, latest), key.id))
        for position, (revoke_at, key_id) in enumerate(sorted(superseded, reverse=True)):
            is_surplus = position >= SUPERSEDED_KEYS_MAX
            records[key_id] = KeyRecord(spec.name, min(revoke_at, now) if is_surplus else revoke_at)
    return records


def _is_revived(
    key: Key, secret: KeySecret | None, observed: Observation, contents: Contents
) -> bool:
    """Return whether a restore has undone the replacement of a key, which may have leaked.

    The Secret then has a later key of the same cluster, of which the database has no record. IDs
    increase with time. A key that another site has issued meanwhile is later than the Secret's.
    """
    return (
        secret is not None
        and secret.key_id not in contents.records
        and (len(key.id), key.id) < (len(secret.key_id), secret.key_id)
        and secret.address.get(ENDPOINT_ENTRY) == observed.address.get(ENDPOINT_ENTRY)
    )


def _key(
    database: Database,
    observed: Observation,
    spec: KeySpec,
    current: dict[str, Key],
    roles: frozenset[str],
) -> Steps:
    """Plan one declared key. `current` has the keys that are not about to expire, by ID."""
    name = database.secret_name(spec)
    secret = observed.secrets.get(name)
    if name in observed.foreign_secrets:
        message = (
            f"key {spec.name}: Secret {name} exists and does not belong to this FaunaDatabase; "
            "delete that Secret or set a different secretName"
        )
        yield Blocked(Reason.SECRET_CONFLICT, message)
        return
    if sum(database.secret_name(each) == name for each in database.spec.keys) > 1:
        message = f"several keys use Secret {name}; give each key its own secretName"
        yield Blocked(Reason.SECRET_CONFLICT, message)
        return
    has_role = spec.role in roles | BUILT_IN_ROLES
    if not has_role:
        message = f"key {spec.name}: role {spec.role} does not exist; define it in the schema"
        yield Blocked(Reason.ROLE_NOT_FOUND, message)
    held = current.get(secret.key_id) if secret else None
    if (
        secret is None
        or held is None  # for example, the cluster was restored to an earlier time
        or held.name != spec.name
        or spec.rotation_requested_at not in ("", secret.rotation_request)
    ):
        # Older keys are revoked by the next reconcile, once the Secret holds their replacement.
        yield from [IssueKey(spec, secret)] if has_role else []
    elif secret.address != observed.address:
        yield UpdateSecret(secret)


# ---------------------------------------------------------------- schema


def _schema(database: Database, contents: Contents, consent: Consent | None) -> Steps:
    diff, spec = contents.schema, database.spec.schema
    if isinstance(diff, Blocked):
        yield diff
    elif spec is None or diff is None or (not diff.summary and diff.staging == "none"):
        return
    elif spec.fail_on_warnings and diff.warnings:
        listed = "\n".join(diff.warnings)
        message = (
            "the schema was not applied, because it has warnings. Correct their causes, or set "
            "spec.schema.failOnWarnings to false to accept them"
        )
        yield Blocked(Reason.SCHEMA_WARNINGS, f"{message}:\n{listed}")
    elif consent is not None and database.spec.confirm != consent.code:
        is_held = not consent.loss.items
        cause = "may repeat the mistake that a restore has undone" if is_held else "needs consent"
        message = (
            f"the schema was not applied, because it {cause}. To proceed, set spec.confirm "
            f"to {consent.code}. {consent.message}"
        )
        yield Blocked(Reason.DATA_LOSS_NOT_CONFIRMED, message)
    elif not diff.summary:
        yield AbandonSchema(diff.version)
    elif diff.staging in ("none", "other"):
        yield StageSchema(diff.files, diff.version)
    elif diff.staging == "ready":
        warnings = "".join(f"warning: {text}\n" for text in diff.warnings)
        yield CommitSchema(diff.version, diff.summary + warnings)
    elif diff.staging == "pending":
        message = "the new schema is staged and becomes active after its builds and checks"
        yield Blocked(Reason.BUILDING_INDEXES, f"{message}:\n{diff.staging_summary}")
    else:
        message = "the new schema is staged and cannot be committed; correct the cause"
        yield Blocked(Reason.INDEX_BUILD_FAILED, f"{message}:\n{diff.staging_summary}")


def _own_staged_files(
    database: Database, contents: Contents | None, steps: Sequence[Action | Blocked]
) -> tuple[str, ...] | None:
    """Return the digests of the files that the operator has staged or is about to, or None."""
    diff = contents.schema if contents else None
    if not isinstance(diff, SchemaDiff):
        return None
    is_staged = diff.staging not in ("none", "other")
    is_next = any(isinstance(step, StageSchema) for step in steps)
    earlier = [each for each in database.staged_files if each == diff.staged_files]
    return (*earlier, files_digest(diff.files)) if is_staged or is_next else tuple(earlier)


def _is_schema_held(database: Database, contents: Contents | None) -> bool:
    """Return whether the schema has differed from the files ever since a restore."""
    if contents is None or database.deleting:
        return database.is_schema_held
    if contents.schema is None:
        return False
    is_just_restored = contents.origin is not None and _is_replaced(database, contents)
    may_differ = isinstance(contents.schema, Blocked) or bool(contents.schema.summary)
    return may_differ and (is_just_restored or database.is_schema_held)


def _schema_consent(
    database: Database, observed: Observation, now: float, *, is_held: bool
) -> Consent | None:
    """Return the consent that the schema needs, or None if it needs none.

    A code covers exactly these losses from these files. It does not cover a new collection with the
    same name, or the same change after another push. The stored consent is kept while the schema
    cannot be compared, so that an election does not void its code.
    """
    diff = observed.contents.schema if observed.contents else observed.unavailable
    if isinstance(diff, Blocked):
        return database.consent
    if diff is None:
        return None
    items = list(diff.confirm)
    items += [f"replace the missing collection {name} with an empty one" for name in diff.vanished]
    foreign = diff.staged_files if diff.staged_files not in database.staged_files else ""
    if foreign:
        items.append("discard the schema that another client has staged")
    if not (items or is_held):
        return None
    # A code from before a restore must not confirm the same change again.
    restored = observed.contents.id if is_held and observed.contents else None
    changes = diff.files, diff.data_loss, items, foreign, restored
    subject = Subject("schema", database.uid, observed.history, observed.primary, changes)
    message = f"The schema would {', '.join(items)}."
    if diff.vanished:
        message += " To get the documents back instead, restore the database."
    if not items:
        message = f"The files would change the restored schema:\n{diff.summary.rstrip()}"
    return subject.renew(database.consent, Loss(items=tuple(items)), message, now)
