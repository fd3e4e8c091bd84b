"""The rule that backs up a restored cluster before it accepts writes.

A restore starts a new incarnation, whose log archive can be replayed only on top of a backup of
that incarnation. The base backup makes every write after the restore recoverable. It also records
in the store that the earlier incarnation was abandoned.

Note: writes wait for the base backup for at most `BASE_BACKUP_HOLD_S_MAX`, so that a slow or
failing store cannot prolong an outage. The backup's snapshot is normally taken well within
that time.
"""

from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import Create
from fauna_operator.model.enums import Reason
from fauna_operator.model.recovery_time import BASE_BACKUP_HOLD_S_MAX
from fauna_operator.render.restores import base_backup, base_backup_name


def take_base_backup(view: View) -> Outcome:
    """Create the base backup, and delay `enable_writes` until it ends if the log is archived."""
    leader = view.observed.leader
    settings = view.desired.spec.backup
    if leader is None or leader.open or settings.storage is None:
        return NOTHING
    restores_itself = view.desired.spec.bootstrap.existing_backups == "Restore"
    recoverable = settings.archive.enabled or settings.auto_restore.enabled or restores_itself
    if view.identity.restore_origin is None and not (
        recoverable and view.desired.spec.bootstrap.source is not None
    ):
        return NOTHING
    backup = view.observed.base_backup
    name = base_backup_name(view.desired, view.identity)
    if backup is None:
        return Outcome((Create(base_backup(view.desired, name, requires_health=False)),))
    if backup.finished or not settings.archive.enabled:
        return NOTHING
    has_all_voters = len(view.configuration.voters) >= view.desired.spec.voters
    if has_all_voters and view.now - backup.created < BASE_BACKUP_HOLD_S_MAX:
        return Outcome.stop(
            Reason.RECOVERING, f"waiting for FaunaBackup {name} before enabling writes"
        )
    return NOTHING
