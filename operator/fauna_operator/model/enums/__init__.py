"""The condition types, reasons, phases and operations that the operator reports.

The values are part of the API. `docs/reference/conditions.md` explains each one to users, and a
test checks that it names the same values.
"""

from fauna_operator.model.enums.conditions import (
    ARCHIVE_CONDITIONS,
    AnyReason,
    ConditionStatus,
    ConditionType,
    ExternalReason,
    PodReason,
    Reason,
    RecoveryReason,
    ReplayReason,
    RoleChangeReason,
)
from fauna_operator.model.enums.events import EventReason
from fauna_operator.model.enums.phases import (
    BackupPhase,
    ClusterPhase,
    OperationStep,
    OperationType,
    RestorePhase,
    RoleChangePhase,
    TenantState,
)

__all__ = [
    "ARCHIVE_CONDITIONS",
    "AnyReason",
    "BackupPhase",
    "ClusterPhase",
    "ConditionStatus",
    "ConditionType",
    "EventReason",
    "ExternalReason",
    "OperationStep",
    "OperationType",
    "PodReason",
    "Reason",
    "RecoveryReason",
    "ReplayReason",
    "RestorePhase",
    "RoleChangePhase",
    "RoleChangeReason",
    "TenantState",
]
