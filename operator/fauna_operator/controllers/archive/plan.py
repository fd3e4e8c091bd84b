"""The planner for a cluster's backup certificate, log archiver and base backups.

Members depend on none of these, so they are reconciled separately from the cluster. All functions
are pure.
"""

import msgspec

from fauna_operator.controllers.archive.base_backups import plan_base_backups
from fauna_operator.controllers.archive.model import Observation
from fauna_operator.model import Apply, Create, Delete
from fauna_operator.model.certificates import RENEW_BEFORE_S
from fauna_operator.model.names import TEMPLATE_HASH
from fauna_operator.model.objects import Object
from fauna_operator.render.backups import archive_deployment, tls_secret
from fauna_operator.render.customize import template_error

ROLE = "backup"  # members grant this certificate role read-only access


class IssueBackupCertificate(msgspec.Struct, frozen=True, tag=True):
    """Issue the client certificate for backup and archiver pods into the Secret `name`."""

    name: str
    cluster_id: str

    def __str__(self) -> str:
        return f"issue certificate {self.name}"


Action = IssueBackupCertificate | Apply | Create | Delete


def plan(observed: Observation, now: float) -> tuple[Action, ...]:
    """Return the next actions: a certificate, the archiver, then backups. `now` is Unix time."""
    source, certificate = observed.source, observed.certificate
    if observed.desired.spec.paused:
        return ()
    if observed.foreign_archiver is not None:
        return _delete(observed.foreign_archiver, "it writes to another cluster's archive")
    # A certificate that exists is kept current, because a CA rotation waits for it.
    is_needed = observed.uses_backups or certificate is not None
    if not is_needed or observed.ca is None or not source.cluster_id:
        return ()
    valid = (
        certificate is not None
        and certificate.follows(observed.ca)
        and certificate.cluster_id == source.cluster_id
        and certificate.not_after - now > RENEW_BEFORE_S
    )
    if not valid:
        return (IssueBackupCertificate(tls_secret(source.name), source.cluster_id),)
    return _plan_archiver(observed) or plan_base_backups(observed, now)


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
