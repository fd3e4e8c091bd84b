"""The check of a new cluster's store for the backups of an earlier cluster with the same name.

A Job reads the store before the identity is generated. A waiting cluster therefore has no volumes
and writes nothing to the store, and its spec can still be changed freely. The point that the Job
selects becomes a part of the identity, and `restore_bootstrap_volume` restores it.

Kubernetes deletes the Job some time after it has finished, which repeats the check.

Invariant: the cluster starts empty only if the Job has reported that there is no earlier cluster,
or if the spec does not ask for a check.
"""

from fauna_operator.controllers.cluster.plan.view import Outcome, View
from fauna_operator.model import Create, Delete, Job, names
from fauna_operator.model.api.cluster_status import BootstrapSource
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.dates import epoch
from fauna_operator.model.enums import ConditionType, Reason
from fauna_operator.model.results.jobs import SearchResult
from fauna_operator.render.customize import template_error
from fauna_operator.render.ownership import conflict_message
from fauna_operator.render.restores import backup_check_job, spec_version

RETRY_S_MIN, RETRY_S_MAX = 10, 600  # in between, a tenth of the time that the cluster has waited
FIELD = "spec.bootstrap.existingBackups"
OTHER_CHOICES = (
    f"to start empty, set {FIELD} to Ignore; to select the data yourself, set "
    "spec.bootstrap.restore"
)
# The reason and the advice for each state that `faunadb find-cluster` can report.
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
OBSTACLE_REASONS = tuple(reason for reason, _ in OBSTACLES.values())


def initial_data(view: View) -> BootstrapSource | Outcome | None:
    """Return the point that a new cluster restores, None for none, or the step that comes first."""
    desired, bootstrap = view.desired, view.desired.spec.bootstrap
    name = names.backup_check_job(desired)
    job = next((job for job in view.observed.jobs if job.name == name), None)
    if job is not None and job.pvc_uid not in ("", spec_version(desired)):
        return _delete(view, job, "the spec has changed")
    is_exempt = bootstrap.restore.requested or bootstrap.existing_backups == "Ignore"
    if is_exempt or desired.spec.backup.storage is None:
        return None
    forbidden = view.policy.restrictions.spec_error(desired.spec, bootstrapped=False)
    if error := forbidden or template_error(desired.spec, "restore"):
        return Outcome.stop(Reason.NOT_ALLOWED if forbidden else Reason.INVALID_POD_TEMPLATE, error)
    if job is None:
        created = Create(backup_check_job(desired, _retry_s(view)))
        return Outcome((created,), _checking(view, name).blocked)
    if not job.pvc_uid:
        return Outcome.stop(Reason.NAME_CONFLICT, conflict_message("Job", name, desired.name))
    return _checking(view, name) if job.state == "Running" else _result(view, job)


def _result(view: View, job: Job) -> BootstrapSource | Outcome | None:
    result = job.result(SearchResult)
    state = "failed" if job.state == "Failed" else result.state
    if state == "absent":
        return None
    if state == "restorable" and result.source is not None:
        return result.source
    if state not in OBSTACLES:
        return _delete(view, job, "its result is no longer available")
    storage, (reason, advice) = view.desired.spec.backup.storage, OBSTACLES[state]
    assert storage is not None, "there is no Job without a store"
    detail = result.detail or f"the store could not be checked: {job.message}"
    return Outcome.stop(reason, f"{storage.location}: {detail}. {advice}; {OTHER_CHOICES}")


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
