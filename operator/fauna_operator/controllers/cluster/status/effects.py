"""The effect of each reason of Ready on the rest of a FaunaCluster's status.

A reason that is not in the table appears only in Ready, and makes Reconciling true.
"""

import msgspec

from fauna_operator.controllers.cluster.role import STOP_REASONS
from fauna_operator.model.enums import AnyReason, OperationStep, OperationType, Reason
from fauna_operator.model.problems import PERSISTENT_REASONS


class Effect(msgspec.Struct, frozen=True):
    """How a reason is reported outside the Ready condition."""

    progress: Reason | None = None  # the work that it is a part of, for Reconciling
    step: OperationStep | None = None  # of `status.operation`; None if it is not part of one
    operation: OperationType | None = None  # None if the step continues the previous operation
    is_transient: bool = False  # a normal wait, which `status.operation.blockedBy` omits
    awaits_pod: bool = False  # the problem of a pod or Job, if there is one, replaces it in Ready
    halts: bool = False  # the work in progress cannot continue
    stalls: bool = False  # makes Stalled true
    degrades: bool = False  # makes Degraded true


EFFECTS: dict[AnyReason, Effect] = {
    Reason.ADOPTING: Effect(Reason.BOOTSTRAPPING, awaits_pod=True),
    Reason.ARCHIVING_DEMOTION: Effect(Reason.CHANGING_ROLE),
    Reason.AUTO_RESTORE_BLOCKED: Effect(halts=True, stalls=True),
    Reason.BACKUP_CHECK_FAILED: Effect(halts=True, stalls=True),
    Reason.BOOTSTRAPPING: Effect(
        Reason.BOOTSTRAPPING,
        OperationStep.FIRST_MEMBER,
        OperationType.BOOTSTRAP,
        is_transient=True,
        awaits_pod=True,
    ),
    Reason.CA_SECRET_MISSING: Effect(stalls=True, degrades=True),
    Reason.CATCHING_UP: Effect(
        Reason.SCALING, OperationStep.CATCH_UP, is_transient=True, awaits_pod=True
    ),
    Reason.CHANGE_PENDING: Effect(Reason.SCALING, OperationStep.COMMIT, is_transient=True),
    Reason.CHANGE_REFUSED: Effect(halts=True),
    Reason.CHANGING_ROLE: Effect(Reason.CHANGING_ROLE),
    Reason.CHECKING_BACKUPS: Effect(Reason.BOOTSTRAPPING, awaits_pod=True),
    Reason.CHECKING_IMAGE: Effect(Reason.UPDATING),
    Reason.CLAIM_ABANDONED: Effect(stalls=True),
    Reason.CREATE_REFUSED: Effect(halts=True),
    Reason.DATA_LOSS_NOT_CONFIRMED: Effect(halts=True, stalls=True),
    Reason.DISK_FULL: Effect(stalls=True),
    Reason.DRAINING: Effect(
        Reason.SCALING, OperationStep.DRAIN, OperationType.REMOVE_MEMBER, is_transient=True
    ),
    Reason.EXISTING_BACKUPS: Effect(halts=True, stalls=True),
    Reason.FENCED: Effect(stalls=True),
    Reason.FENCING_RECORD_UNUSABLE: Effect(degrades=True),
    Reason.HIBERNATING: Effect(
        Reason.HIBERNATING, OperationStep.STOP_POD, OperationType.HIBERNATE, is_transient=True
    ),
    Reason.HIBERNATION_BLOCKED: Effect(stalls=True),
    Reason.IDENTITY_MISMATCH: Effect(stalls=True),
    Reason.IMAGE_CHECK_BLOCKED: Effect(stalls=True),
    Reason.IMAGE_TOO_OLD: Effect(stalls=True),
    Reason.IMAGE_UNUSABLE: Effect(stalls=True),
    Reason.INCONSISTENT_VOLUMES: Effect(halts=True, stalls=True),
    Reason.INVALID_MAINTENANCE_WINDOW: Effect(stalls=True),
    Reason.INVALID_POD_TEMPLATE: Effect(halts=True),
    Reason.LEASE_EXPIRED: Effect(degrades=True),
    Reason.MEMBERS_NOT_READY: Effect(awaits_pod=True),
    Reason.NAME_CONFLICT: Effect(halts=True),
    Reason.NO_SOURCE: Effect(stalls=True),
    Reason.NOT_ALLOWED: Effect(halts=True),
    Reason.RECONCILE_FAILED: Effect(halts=True),
    Reason.RECOVERING: Effect(Reason.RESTORING),
    Reason.REMOVE_BLOCKED: Effect(
        step=OperationStep.REMOVE, operation=OperationType.REMOVE_MEMBER, halts=True, stalls=True
    ),
    Reason.REPLACE_BLOCKED: Effect(
        step=OperationStep.ADD_LEARNER,
        operation=OperationType.REPLACE_MEMBER,
        halts=True,
        stalls=True,
        degrades=True,
    ),
    Reason.RESEED_FAILED: Effect(stalls=True),
    Reason.RESEEDING: Effect(Reason.RESTORING),
    Reason.RESTARTING: Effect(awaits_pod=True),
    Reason.RESTORE_FAILED: Effect(halts=True, stalls=True),
    Reason.RESTORING: Effect(Reason.RESTORING, awaits_pod=True),
    Reason.RESUMING: Effect(awaits_pod=True),
    Reason.RETIRING: Effect(Reason.SCALING, OperationStep.STOP_POD, is_transient=True),
    Reason.ROLE_NOT_CONFIRMED: Effect(halts=True, stalls=True),
    Reason.ROLLOUT_STUCK: Effect(
        step=OperationStep.STUCK,
        operation=OperationType.ROLLOUT,
        halts=True,
        stalls=True,
        degrades=True,
    ),
    Reason.ROOT_SECRET_INVALID: Effect(stalls=True),
    Reason.SEED_FAILED: Effect(Reason.RESTORING),
    Reason.SOURCE_STILL_ARCHIVING: Effect(halts=True, stalls=True),
    Reason.SPEC_CONTRADICTS_FENCING: Effect(stalls=True),
    Reason.SPEC_CONTRADICTS_ROLE: Effect(stalls=True),
    Reason.STORE_UNSUITABLE: Effect(stalls=True),
    Reason.UNCLAIMED_VOLUMES: Effect(halts=True, stalls=True),
    Reason.UNSCHEDULABLE: Effect(step=OperationStep.CATCH_UP, halts=True),
    Reason.VOLUME_LOST: Effect(stalls=True, degrades=True),
    Reason.WAITING_FOR_MEMBER: Effect(
        Reason.UPDATING,
        OperationStep.WAIT_FOR_READY,
        OperationType.ROLLOUT,
        is_transient=True,
        awaits_pod=True,
    ),
}


def effect_of(reason: AnyReason) -> Effect:
    """Return the effect of a reason."""
    return EFFECTS.get(reason, Effect())


def needs_intervention(reason: AnyReason) -> bool:
    """Return whether a reason of Ready makes Stalled true."""
    return effect_of(reason).stalls or reason in PERSISTENT_REASONS or reason in STOP_REASONS
