"""The operator's data model: desired state, observed state and actions.

All types are immutable values, and nothing here performs I/O. Unknown state is represented
explicitly, as `None` on the fields that document it.
"""

from fauna_operator.model.actions import (
    Action,
    Annotate,
    Apply,
    Blocked,
    CallLeader,
    ChangeMembership,
    Create,
    CreateCa,
    CreateRootSecret,
    Delete,
    DrainMember,
    EnableWrites,
    InitializeCluster,
    IssueCertificate,
    ModifyPvc,
    PersistIdentity,
    Plan,
    RecordTemplate,
    ResizePvc,
    RotateCa,
    SendRootSecrets,
    SettleRole,
    StoreRootSecrets,
    TransferLeadership,
    UpdateRestoreStatus,
    UpdateRoleChangeStatus,
)
from fauna_operator.model.api.cluster.spec import Spec
from fauna_operator.model.api.cluster.status import RestoreOrigin
from fauna_operator.model.certificates import Authorities, Certificate
from fauna_operator.model.desired import Desired
from fauna_operator.model.identity import ClusterIdentity
from fauna_operator.model.nodes import Node
from fauna_operator.model.observed import (
    Configuration,
    ConfigurationId,
    Inventory,
    Job,
    MemberResponse,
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
    "CallLeader",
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
    "ModifyPvc",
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
    "SettleRole",
    "Spec",
    "StoreRootSecrets",
    "TemplateHistory",
    "TransferLeadership",
    "UpdateRestoreStatus",
    "UpdateRoleChangeStatus",
    "Watermark",
]
