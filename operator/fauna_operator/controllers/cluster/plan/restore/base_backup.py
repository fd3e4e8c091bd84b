"""The rules that back up a restored cluster before it accepts writes.

A restore starts a new incarnation, whose log archive can be replayed only on top of a backup of
that incarnation. The base backup makes every write after the restore recoverable. It also records
in the store that the earlier incarnation was abandoned.

Note: writes wait for the base backup for at most `BASE_BACKUP_HOLD_S_MAX`, so that a slow or
failing store cannot prolong an outage. The backup's snapshot is normally taken well within
that time.
"""

from fauna_operator.controllers.cluster.plan.role.rebuild import settle_role
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import Create
from fauna_operator.model.backups import FINALIZER
from fauna_operator.model.enums import Reason
from fauna_operator.model.recovery_time import BASE_BACKUP_HOLD_S_MAX
from fauna_operator.render.restores import base_backup, base_backup_name


def take_base_backup(view: View) -> Outcome:
    """Create the base backup once the restored member leads with its final role."""
    is_leading = view.configuration.id.incarnation == view.identity.incarnation
    if not (is_leading and _is_due(view)) or view.observed.base_backup or settle_role(view).actions:
        return NOTHING
    name = base_backup_name(view.desired, view.identity)
    backup = base_backup(view.desired, name, requires_health=False)
    backup["metadata"]["finalizers"] = [FINALIZER]  # so that its first reconcile can start it
    return Outcome((Create(backup),))


def await_base_backup(view: View) -> Outcome:
    """Delay `enable_writes` until the base backup ends, if the log is archived."""
    backup = view.observed.base_backup
    is_archived = view.desired.spec.backup.archive.enabled
    if not _is_due(view) or backup is None or backup.finished or not is_archived:
        return NOTHING
    has_all_voters = len(view.configuration.voters) >= view.desired.spec.voters
    if has_all_voters and view.now - backup.created < BASE_BACKUP_HOLD_S_MAX:
        name = base_backup_name(view.desired, view.identity)
        return Outcome.stop(
            Reason.RECOVERING, f"waiting for FaunaBackup {name} before enabling writes"
        )
    return NOTHING


def _is_due(view: View) -> bool:
    leader = view.observed.leader
    settings = view.desired.spec.backup
    if leader is None or leader.open or settings.storage is None:
        return False
    restores_itself = view.desired.spec.bootstrap.existing_backups == "Restore"
    recoverable = settings.archive.enabled or settings.auto_restore.enabled or restores_itself
    is_from_backup = view.desired.spec.bootstrap.source is not None
    return view.identity.restore_origin is not None or (recoverable and is_from_backup)
