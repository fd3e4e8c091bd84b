"""The operator's data model: desired state, observed state and actions.

All types are immutable values, and nothing here performs I/O. Unknown state is represented
explicitly, as `None` on the fields that document it.
"""

from fauna_operator.model.actions import (
    Action,
    Annotate,
    Apply,
    Blocked,
    ChangeMembership,
    Create,
    CreateCa,
    CreateRootSecret,
    Delete,
    DrainMember,
    EnableWrites,
    InitializeCluster,
    IssueCertificate,
    PersistIdentity,
    Plan,
    RecordTemplate,
    ResizePvc,
    RotateCa,
    SendRootSecrets,
    StoreRootSecrets,
    TransferLeadership,
    UpdateRestoreStatus,
)
from fauna_operator.model.certificates import Authorities, Certificate
from fauna_operator.model.desired import Desired, Spec
from fauna_operator.model.identity import ClusterIdentity, RestoreOrigin
from fauna_operator.model.jobs import Job
from fauna_operator.model.observed import (
    Configuration,
    ConfigurationId,
    Inventory,
    MemberResponse,
    Node,
    Observed,
    Peer,
    Pod,
    Progress,
    Pvc,
    TemplateHistory,
    Watermark,
)
from fauna_operator.model.restores import RestoreRequest

__all__ = [
    "Action",
    "Annotate",
    "Apply",
    "Authorities",
    "Blocked",
    "Certificate",
    "ChangeMembership",
    "ClusterIdentity",
    "Configuration",
    "ConfigurationId",
    "Create",
    "CreateCa",
    "CreateRootSecret",
    "Delete",
    "Desired",
    "DrainMember",
    "EnableWrites",
    "InitializeCluster",
    "Inventory",
    "IssueCertificate",
    "Job",
    "MemberResponse",
    "Node",
    "Observed",
    "Peer",
    "PersistIdentity",
    "Plan",
    "Pod",
    "Progress",
    "Pvc",
    "RecordTemplate",
    "ResizePvc",
    "RestoreOrigin",
    "RestoreRequest",
    "RotateCa",
    "SendRootSecrets",
    "Spec",
    "StoreRootSecrets",
    "TemplateHistory",
    "TransferLeadership",
    "UpdateRestoreStatus",
    "Watermark",
]
