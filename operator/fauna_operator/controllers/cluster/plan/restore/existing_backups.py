"""The check of a new cluster's store for the backups of an earlier cluster with the same name.

A Job reads the store before the identity is generated. A waiting cluster therefore has no volumes
and writes nothing to the store, and its spec can still be changed freely. The point that the Job
selects becomes a part of the identity, and `restore_bootstrap_volume` restores it.

A cluster that gets its data in another way still needs the earlier cluster's role (see
`role/rebuild.py`). The Job then reads only that.

Kubernetes deletes the Job some time after it has finished, which repeats the check.

Invariant: the cluster starts empty only if the Job has reported that there is no earlier cluster,
or if the spec ignores its backups.
"""

import msgspec

from fauna_operator.controllers.cluster.plan.stores import await_bootstrap_source
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import Create, Delete, Job, names
from fauna_operator.model.api.units import epoch
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType, Reason
from fauna_operator.model.results.jobs import SearchResult
from fauna_operator.render.customize import SUPERSEDED, supersedes, template_error
from fauna_operator.render.ownership import conflict_message
from fauna_operator.render.restores import backup_check_job, spec_version

RETRY_S_MIN, RETRY_S_MAX = 10, 600  # in between, a tenth of the time that the cluster has waited
FIELD = "spec.bootstrap.existingBackups"
OTHER_CHOICES = (
    f"to start empty, set {FIELD} to Ignore; to select the data yourself, set spec.bootstrap.source"
)
# The reason and the advice for each state that `faunadb backup find-cluster` can report.
OBSTACLES = {
    "found": (Reason.EXISTING_BACKUPS, f"To restore its latest point, set {FIELD} to Restore"),
    "archiving": (
        Reason.SOURCE_STILL_ARCHIVING,
        "The restore starts when that cluster has stopped",
    ),
    "failed": (
        Reason.BACKUP_CHECK_FAILED,
        "Correct the cause, and the check is repeated automatically",
    ),
}
OBSTACLE_REASONS = (
    *(reason for reason, _ in OBSTACLES.values()),
    Reason.DATA_LOSS_NOT_CONFIRMED,
    Reason.ROLE_NOT_CONFIRMED,
)


def check_backups(view: View) -> SearchResult | Outcome:
    """Return what a new cluster without volumes starts from, or the step that comes first."""
    if (waiting := await_bootstrap_source(view)) != NOTHING:
        return waiting
    bootstrap = view.desired.spec.bootstrap
    is_exempt = bootstrap.source is not None or bootstrap.existing_backups == "Ignore"
    found = check_store(view, role_only=is_exempt)
    if isinstance(found, Outcome) or is_exempt or found.state not in OBSTACLES:
        return found
    reason, advice = OBSTACLES[found.state]
    return Outcome.stop(reason, f"{found.detail}. {advice}; {OTHER_CHOICES}")


def check_store(view: View, *, role_only: bool) -> SearchResult | Outcome:
    """Return the result of the Job, or the step that comes first. Its detail names the store."""
    desired = view.desired
    storage = view.desired.spec.backup.storage
    for job in view.observed.jobs:
        is_check = job.name in names.backup_check_jobs(desired)
        if is_check and job.pvc_uid not in ("", spec_version(desired)):
            return _delete(view, job, "the spec or the store has changed")
    if storage is None:
        return SearchResult("absent")
    forbidden = view.policy.restrictions.spec_error(desired.spec, bootstrapped=False)
    if error := forbidden or template_error(desired.spec, "restore"):
        return Outcome.stop(Reason.NOT_ALLOWED if forbidden else Reason.INVALID_POD_TEMPLATE, error)
    name = names.backup_check_job(desired, role_only=role_only)
    own = next((job for job in view.observed.jobs if job.name == name), None)
    wanted = backup_check_job(view.images.workloads, _retry_s(view), role_only=role_only)
    if own is None:
        return Outcome((Create(wanted),), _checking(view, name).blocked)
    if supersedes(wanted, own.blocked_hash):
        return _delete(view, own, SUPERSEDED)
    return _result(view, own, storage.location)


def _result(view: View, job: Job, location: str) -> SearchResult | Outcome:
    if not job.pvc_uid:
        conflict = conflict_message("Job", job.name, view.desired.name)
        return Outcome.stop(Reason.NAME_CONFLICT, conflict)
    if job.state == "Running":
        return _checking(view, job.name)
    result = job.result(SearchResult)
    state = "failed" if job.state == "Failed" else result.state
    if state not in ("absent", *OBSTACLES) and (state != "restorable" or result.source is None):
        return _delete(view, job, "its result is no longer available")
    detail = result.detail or f"the store could not be checked: {job.message}"
    return msgspec.structs.replace(result, state=state, detail=f"{location}: {detail}")


def _checking(view: View, job_name: str) -> Outcome:
    """Report a check in progress. A repeated check leaves the last result in the status."""
    ready = find_condition(view.observed.status, ConditionType.READY)
    is_current = ready.get("observedGeneration") == view.desired.generation
    if is_current and ready.get("reason") in OBSTACLE_REASONS:
        return Outcome.stop(Reason(ready["reason"]), ready["message"])
    message = f"Job {job_name} is looking for backups of an earlier cluster with this name"
    return Outcome.stop(Reason.CHECKING_BACKUPS, message)


def _retry_s(view: View) -> int:
    since = find_condition(view.observed.status, ConditionType.READY).get("lastTransitionTime")
    waited_s = view.now - epoch(since) if since else 0.0
    return min(max(RETRY_S_MIN, int(waited_s / 10)), RETRY_S_MAX)


def _delete(view: View, job: Job, why: str) -> Outcome:
    deletion = Delete("Job", job.name, job.uid, job.resource_version, why)
    return Outcome((deletion,), _checking(view, job.name).blocked)
