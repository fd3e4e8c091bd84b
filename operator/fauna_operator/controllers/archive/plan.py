"""The planner for a cluster's client certificates, log archiver, replayer and own backups.

Members depend on none of these, so they are reconciled separately from the cluster. All functions
are pure.
"""

from fauna_operator.controllers.archive.base_backups import plan_base_backups
from fauna_operator.controllers.archive.model import Observation
from fauna_operator.controllers.archive.recovery_time import plan_automatic_backups
from fauna_operator.model import Apply, Create, Delete
from fauna_operator.model.actions import Expire, IssueClientCertificate
from fauna_operator.model.certificates import BACKUP, LOAD, RENEW_BEFORE_S, REPLAY
from fauna_operator.model.names import TEMPLATE_HASH, client_secret
from fauna_operator.model.objects import Object
from fauna_operator.render.backups import archive_deployment, replay_deployment
from fauna_operator.render.customize import template_error
from fauna_operator.render.ownership import is_owned_by

Action = IssueClientCertificate | Apply | Create | Delete | Expire


def plan(observed: Observation, now: float) -> tuple[Action, ...]:
    """Return the next actions for the backups and for a standby. `now` is Unix time."""
    if observed.desired.spec.paused:
        return ()
    if observed.foreign_archiver is not None:
        return _delete(observed.foreign_archiver, "it writes to another cluster's archive")
    if observed.ca is None or not observed.source.cluster_id:
        return ()
    replay = _plan_certificate(observed, REPLAY, now) or _plan_replayer(observed)
    backup = _plan_certificate(observed, BACKUP, now) or _plan_archiver(observed)
    load = _plan_certificate(observed, LOAD, now)
    backup = backup or (*plan_base_backups(observed, now), *plan_automatic_backups(observed, now))
    return (*backup, *replay, *load)


def _plan_certificate(observed: Observation, role: str, now: float) -> tuple[Action, ...]:
    """Issue a needed certificate. One that exists is kept current, for the sake of CA rotations."""
    source = observed.source
    certificate = observed.certificates.get(role)
    ca = observed.ca
    if certificate is None:  # The restore controller issues the first one for LOAD.
        is_due = {BACKUP: observed.uses_backups, REPLAY: observed.needs_replayer}.get(role, False)
    else:
        is_current = ca and certificate.follows(ca) and certificate.cluster_id == source.cluster_id
        is_due = not is_current or certificate.not_after - now <= RENEW_BEFORE_S
    name = client_secret(source.name, role)
    return (IssueClientCertificate(name, source.cluster_id, role),) if is_due else ()


def _plan_replayer(observed: Observation) -> tuple[Action, ...]:
    """Create or update the replayer's Deployment, or delete it if it has nothing to do."""
    live = observed.replayer
    desired = observed.desired
    if not observed.needs_replayer:
        return _delete(live, "the cluster follows no source")
    if not observed.source.hosts or template_error(desired.spec, "archive"):
        return ()
    wanted = replay_deployment(desired, observed.source)
    is_own = live is not None and is_owned_by(live, desired.uid)
    return () if is_own and _template_hash(live) == _template_hash(wanted) else (Apply(wanted),)


def _plan_archiver(observed: Observation) -> tuple[Action, ...]:
    """Create or update the archiver's Deployment, or delete it if it has nothing to do.

    In hibernation it outlives the members, so that it can read their last entries.
    """
    live = observed.archiver
    if observed.source.hibernated:
        return _delete(live, "the cluster is hibernated") if observed.members_stopped else ()
    valid = not template_error(observed.desired.spec, "archive")  # reported in the Ready condition
    if observed.needs_archiver and observed.source.hosts and valid:
        wanted = archive_deployment(observed.desired, observed.source)
        return () if _template_hash(live) == _template_hash(wanted) else (Apply(wanted),)
    return () if observed.needs_archiver else _delete(live, "it has no store to check")


def _delete(live: Object | None, why: str) -> tuple[Action, ...]:
    if live is None:
        return ()
    metadata = live["metadata"]
    preconditions = (metadata["uid"], metadata["resourceVersion"])
    return (Delete("Deployment", metadata["name"], *preconditions, why),)


def _template_hash(manifest: Object | None) -> str:
    annotations = (manifest or {}).get("metadata", {}).get("annotations") or {}
    return str(annotations.get(TEMPLATE_HASH, ""))
