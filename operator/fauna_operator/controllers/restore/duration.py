"""The estimate of how long a FaunaRestore of a whole cluster takes once it may proceed."""

import msgspec

from fauna_operator.controllers.restore.model import Observation
from fauna_operator.model.api.cluster.spec import Spec
from fauna_operator.model.api.cluster.status import internal
from fauna_operator.model.api.measurements import Measurements, Work
from fauna_operator.model.recovery_time import estimate, rounded_up
from fauna_operator.model.restores import RestoreRequest
from fauna_operator.model.results.jobs import ValidationResult, recorded_measurements


def after_validation(
    request: RestoreRequest, observed: Observation, result: ValidationResult
) -> str:
    """Return the duration for the point that a Job has validated, or "" if it is unknown.

    The speeds are those that the source cluster has measured. Without them, they are the Job's own.
    """
    own = recorded_measurements(result.measurements) or Measurements()
    statuses = (*observed.source_statuses, *([observed.target.status] if observed.target else ()))
    measured = own
    for status in statuses:
        stored = internal(status).get("store", {}).get("measurements")
        if stored and status.get("clusterID") == result.from_cluster_id:
            measured = msgspec.convert(stored, Measurements)
    return _duration(request, observed, own.read, own.fetch or Work(), measured)


def without_validation(request: RestoreRequest, observed: Observation) -> str:
    """Return the duration for a FaunaBackup without a replay, and "" for any other source."""
    measured = observed.backup.record.measurements if observed.backup else None
    if measured is None or request.target_time or request.target_index:
        return ""
    return _duration(request, observed, measured.own_backup, Work(), measured)


def _duration(
    request: RestoreRequest,
    observed: Observation,
    backup: Work | None,
    log: Work,
    measured: Measurements,
) -> str:
    spec = _target_spec(request, observed)
    if backup is None or spec is None or request.database_path or request.spec.source.standby:
        return ""
    return rounded_up(estimate(backup, log, measured, spec).restore_s)


def _target_spec(request: RestoreRequest, observed: Observation) -> Spec | None:
    new_cluster = request.spec.target.new_cluster
    if new_cluster is None:
        return observed.target.desired.spec if observed.target else None
    try:
        return msgspec.convert(new_cluster.spec, Spec)
    except msgspec.ValidationError:  # The API server reports it when the cluster is created.
        return None
