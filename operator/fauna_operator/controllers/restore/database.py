"""The steps of a FaunaRestore that restores one database into a running cluster.

A Job loads the database while it is hidden, and publishes it in one transaction. The cluster knows
that load by the restore's UID, so any number of Jobs and pods publish it at most once.

Invariants:
- The target is recorded before any Job runs. Only the recorded database is replaced, and only with
  consent. The cluster checks it, and the owner of the path, again when it publishes.
- A move never replaces a database that accepts writes, or the result of the same move.
- A tenant gets the data of another namespace with its name only if the spec has that one's UID.
- A restore that has published its database is never reported as Failed while its cluster exists.
"""

from functools import partial

import msgspec

from fauna_operator.controllers.restore.model import (
    Destination,
    Observation,
    Step,
    TargetCluster,
    fail,
    run_job,
    update_status,
    wait,
)
from fauna_operator.model import Blocked, Job, names
from fauna_operator.model.actions import IssueClientCertificate
from fauna_operator.model.api.consent import Loss
from fauna_operator.model.api.restore import RestoredDatabase
from fauna_operator.model.api.units import epoch, exact_iso, format_size
from fauna_operator.model.certificates import LOAD
from fauna_operator.model.enums import RestorePhase
from fauna_operator.model.objects import Manifest
from fauna_operator.model.restores import RestoreChanges, RestoreRequest, awaiting_consent
from fauna_operator.model.results.jobs import DatabaseRestoreResult, updated_warnings
from fauna_operator.model.tenant_ownership import OWNER, namespace_of
from fauna_operator.render.restores import LoadJobSpec, load_job


def cluster_error(request: RestoreRequest, target: TargetCluster) -> str:
    """Return why a cluster cannot load a database, or ""."""
    cluster = f"FaunaCluster {request.cluster}"
    if target.status.get("role") == names.STANDBY:
        return f"{cluster} is a standby; restore the database into its primary"
    return ""


def prepare(request: RestoreRequest, observed: Observation, now: float) -> Step | None:
    """Check and record the target, and issue the Jobs' certificate. Return None after that."""
    found = observed.destination
    path = request.database_path
    assert found is not None, "it is observed while the restore is Pending"
    if isinstance(found, Blocked):
        return wait(request, now, found.message, found.reason)
    since = request.spec.source.read_only_since
    if since and found.moved_at and epoch(since) == epoch(found.moved_at):
        return update_status(
            request,
            now,
            phase=RestorePhase.COMPLETED,
            message=f"database {path} is already the result of this move, and was not changed",
            database=RestoredDatabase(path, found.id),
        )
    if why := _path_error(request, found):
        return fail(request, now, why)
    if not observed.has_load_certificate:
        secret = names.client_secret(request.cluster, LOAD)
        return Step(issue=IssueClientCertificate(secret, _cluster_id(observed), LOAD))
    recorded = RestoredDatabase(path, replaced_id=found.id, tenant_uid=found.tenant_uid)
    if request.status.database != recorded:
        return update_status(request, now, message="checked the target", database=recorded)
    return None


def _path_error(request: RestoreRequest, found: Destination) -> str:
    cluster = f"FaunaCluster {request.cluster}"
    if missing := found.missing_parent:
        tenant = namespace_of(missing)
        advice = f"add the namespace {tenant} to its spec.sharing" if tenant else "create it"
        return f"{cluster} has no database {missing}; {advice}, and create another FaunaRestore"
    if request.spec.source.read_only_since and found.is_writable:
        return (
            f"{cluster} has a database {request.database_path} that accepts writes, which a move "
            "never replaces; rename, disable or delete it, and create another FaunaRestore"
        )
    return ""


def report(request: RestoreRequest, observed: Observation, job: Job, now: float) -> Step | None:
    """End a dry run, or ask for consent. Return None if the validated restore needs neither."""
    assert observed.target is not None, "a restore of a database has a target after Pending"
    if not (request.spec.dry_run or request.replaced_id):
        return None
    result = job.result(DatabaseRestoreResult)
    changes = _reported(request, result)
    terms = _describe(request, result, "would be")
    if request.spec.dry_run:
        changes |= {"phase": RestorePhase.COMPLETED, "message": terms}
        return update_status(request, now, **changes)
    loss = Loss(items=(f"the present contents of database {request.database_path}",))
    subject = request.subject(*observed.target.situation)
    consent = awaiting_consent(subject, loss, f"The {terms}.", now, changes["warnings"])
    return update_status(request, now, **(changes | consent))


def load(request: RestoreRequest, observed: Observation, rejection: str, now: float) -> Step:
    """Run the Job that loads the database. `rejection` is why the restore must end, or ""."""
    job = observed.load_job
    found = observed.destination
    own = job if job is not None and job.pvc_uid == request.uid else None
    if own is not None and own.state == "Complete":
        return _complete(request, own.result(DatabaseRestoreResult), now)
    if isinstance(found, Destination) and found.operation == request.uid:
        return _complete(request, DatabaseRestoreResult(global_id=found.id), now)
    if request.replaced_id and not request.is_confirmed:
        rejection = rejection or "the restore was not confirmed; create another FaunaRestore"
    if own is None or own.problem is not None:
        rejection = rejection or request.deadline_error(now)
    if own is not None and own.state == "Running" and rejection:
        return Step() if own.deleting else Step(delete=own)
    if isinstance(found, Blocked) and (rejection or own is not None):
        return wait(request, now, f"cannot check whether the load has finished: {found.message}")
    if rejection:
        return fail(request, now, rejection)
    assert observed.target is not None, "a missing cluster is a rejection"
    manifest = partial(job_manifest, request, observed, names.load_job(request.name), dry_run=False)
    return run_job(request, job, observed.target.desired, manifest, now)


def _complete(request: RestoreRequest, result: DatabaseRestoreResult, now: float) -> Step:
    changes = _reported(request, result)
    changes |= {"phase": RestorePhase.COMPLETED, "message": _describe(request, result, "was")}
    return update_status(request, now, **changes)


def _reported(request: RestoreRequest, result: DatabaseRestoreResult) -> RestoreChanges:
    """Return the status fields for a Job's result. One that is not available erases nothing."""
    status = request.status
    recorded = status.database or RestoredDatabase()
    return {
        "restored_index": result.index or status.restored_index,
        "restored_time": exact_iso(result.txn_ts) if result.txn_ts else status.restored_time,
        "warnings": updated_warnings(status.warnings, result.warnings),
        "database": msgspec.structs.replace(
            recorded,
            id=result.global_id,
            audience=result.audience,
            replaced_name=result.kept_as or recorded.replaced_name,
        ),
    }


def _describe(request: RestoreRequest, result: DatabaseRestoreResult, verb: str) -> str:
    text = f"database {request.spec.source.database}"
    if result.txn_ts:
        size = format_size(result.size_bytes)
        text += f" as of {exact_iso(result.txn_ts)} (size {size}, databases {result.databases})"
    text += f" {verb} restored as {request.database_path} in {request.namespace}/{request.cluster}"
    if request.replaced_id:
        kept = f"as {result.kept_as}" if result.kept_as else "under another name"
        text += (
            f". The database that had this path {verb} disabled and kept {kept}, with its later "
            "writes, its keys and its tokens"
        )
    return text


def job_manifest(
    request: RestoreRequest, observed: Observation, name: str, *, dry_run: bool
) -> Manifest:
    """Return the Job that loads the database, or that only makes the same checks."""
    assert observed.target is not None, "a restore of a database has a target after Pending"
    assert request.status.database is not None, "it is recorded before the restore leaves Pending"
    source = request.spec.source
    path = request.database_path
    source_top = source.database.partition("/")[0]
    target_top = path.partition("/")[0]
    target_uid = request.status.database.tenant_uid
    source_uid = source.tenant_uid or (target_uid if source_top == target_top else "")
    settings: Manifest = {"mode": "read_only"} if source.read_only_since else {}
    if namespace_of(source.database) and path != source.database and not request.replaced_id:
        settings["data"] = None  # the copy of a tenant's parent does not belong to that tenant
    job_spec = LoadJobSpec(
        name=name,
        cluster_id=_cluster_id(observed),
        volume_size=observed.target.status.get("volumeSize", ""),
        expected_source=_owned_by(source_top, source_uid),
        expected_target=_owned_by(target_top, target_uid),
        settings=settings,
        dry_run=dry_run,
    )
    return load_job(observed.target.desired, request, job_spec)


def _owned_by(parent: str, uid: str) -> Manifest:
    return {parent: {"data": {OWNER: {"uid": uid}}}} if uid else {}


def _cluster_id(observed: Observation) -> str:
    assert observed.target is not None, "the destination was read from it"
    return observed.target.status.get("clusterID", "")
