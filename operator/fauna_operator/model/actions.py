"""The actions that the cluster planner can return, and the plan that contains them.

An action is an immutable value that `controllers/cluster/act.py` executes. Where needed, it carries
the precondition under which it is valid: a resourceVersion, a UID or the ID of the committed Raft
configuration.

`str(action)` is the text that appears in logs, `fauna-operator plan` and the planner's test cases.
The `why` fields are only for display.
"""

from typing import Literal

import msgspec

from fauna_operator.model.api.admin import (
    RoleRequest,
)
from fauna_operator.model.api.cluster.role import ClusterRole
from fauna_operator.model.api.cluster.status import Upgrade
from fauna_operator.model.api.consent import Consent
from fauna_operator.model.api.restore import RestoreStatus
from fauna_operator.model.api.role_change import RoleChangeStatus
from fauna_operator.model.enums import AnyReason, EventReason, OperationType, Reason
from fauna_operator.model.identity import ClusterIdentity
from fauna_operator.model.images import ImageRecord
from fauna_operator.model.names import TEMPLATE_HASH
from fauna_operator.model.objects import Manifest
from fauna_operator.model.observed import ConfigurationId
from fauna_operator.model.restores import RestoreRequest
from fauna_operator.model.role_changes import RoleChange
from fauna_operator.model.root_secrets import RootSecretSet


class Event(msgspec.Struct, frozen=True):
    """The content of a Kubernetes Event. An action's `notice` is emitted once it has succeeded."""

    reason: EventReason
    message: str
    warning: bool = False


class PersistIdentity(msgspec.Struct, frozen=True, tag=True):
    """Write the cluster identity to the status, if the FaunaCluster is unchanged."""

    identity: ClusterIdentity

    def __str__(self) -> str:
        identity = self.identity
        state = (
            "bootstrapped"
            if identity.bootstrapped
            else f"bootstrap member {identity.bootstrap_member_id}"
        )
        return f"persist identity ({state}, next member ID {identity.next_member_id})"


class IssueClientCertificate(msgspec.Struct, frozen=True, tag=True):
    """Issue the client certificate for one role into the Secret `name`."""

    name: str
    cluster_id: str
    role: str

    def __str__(self) -> str:
        return f"issue certificate {self.name}"


class UpdateRestoreStatus(msgspec.Struct, frozen=True, tag=True):
    """Write the status of a FaunaRestore, if it is unchanged since it was observed."""

    request: RestoreRequest
    status: RestoreStatus

    def __str__(self) -> str:
        return f"report {self.request.name} {self.status.phase}: {self.status.message}"


class UpdateRoleChangeStatus(msgspec.Struct, frozen=True, tag=True):
    """Write the status of a FaunaRoleChange, if it is unchanged since it was observed."""

    request: RoleChange
    status: RoleChangeStatus

    def __str__(self) -> str:
        return f"report {self.request.name} {self.status.phase}: {self.status.message}"


class Create(msgspec.Struct, frozen=True, tag=True):
    """Create an object. An existing object of that name is not modified."""

    manifest: Manifest

    def __str__(self) -> str:
        return f"create {_name(self.manifest)}"


class Apply(msgspec.Struct, frozen=True, tag=True):
    """Set the operator's fields of an object with server-side apply."""

    manifest: Manifest

    def __str__(self) -> str:
        return f"apply {_name(self.manifest)}"


class Annotate(msgspec.Struct, frozen=True, tag=True):
    """Set annotations and labels on an object if it is unchanged. A None value removes the key."""

    kind: str
    name: str
    uid: str
    resource_version: str
    annotations: dict[str, str | None] = {}
    labels: dict[str, str | None] = {}
    why: str = ""
    owner: Manifest | None = None  # if set, becomes the object's only owner reference
    notice: Event | None = None

    def __str__(self) -> str:
        return f"annotate {self.kind} {self.name} ({self.why})"


class ResizePvc(msgspec.Struct, frozen=True, tag=True):
    """Request another size for a PVC. A rejection is recorded in an annotation."""

    name: str
    uid: str
    resource_version: str
    size: str

    def __str__(self) -> str:
        return f"resize {self.name} to {self.size}"


class ModifyPvc(msgspec.Struct, frozen=True, tag=True):
    """Request another VolumeAttributesClass for a PVC."""

    name: str
    uid: str
    resource_version: str
    attributes_class: str

    def __str__(self) -> str:
        return f"modify {self.name} to {self.attributes_class}"


class Delete(msgspec.Struct, frozen=True, tag=True):
    """Delete an object, if its UID and resourceVersion are unchanged."""

    kind: str
    name: str
    uid: str
    resource_version: str
    why: str
    grace_s: int | None = None  # in place of the pod's own; 0 does not wait for its node
    successor: Manifest | None = None  # the pod that replaces this one; it must pass a dry run

    def __str__(self) -> str:
        return f"delete {self.kind} {self.name} ({self.why})"


class Expire(msgspec.Struct, frozen=True, tag=True):
    """Mark an unchanged FaunaBackup as expired. Its controller then deletes it with its data."""

    name: str
    uid: str
    resource_version: str
    why: str

    def __str__(self) -> str:
        return f"expire FaunaBackup {self.name} ({self.why})"


class CreateCa(msgspec.Struct, frozen=True, tag=True):
    """Generate the cluster's CA and store it in the Secret `name`."""

    name: str
    damaged_version: str = ""  # the resourceVersion of a Secret to overwrite; "" if there is none
    is_replacement: bool = False  # certificates from a lost CA are in use

    def __str__(self) -> str:
        return f"create CA {self.name}"


class RotateCa(msgspec.Struct, frozen=True, tag=True):
    """Take one step of a CA rotation in the Secret `name`, if that Secret is unchanged."""

    name: str
    resource_version: str
    step: Literal["begin", "publish", "switch", "drop", "finish"]
    why: str
    requested: bool = False  # for "begin": whether the spec requests this rotation

    def __str__(self) -> str:
        return f"rotate CA {self.name}: {self.step} ({self.why})"


class CreateRootSecret(msgspec.Struct, frozen=True, tag=True):
    """Generate the root secret and store it in the Secret `name`, which outlives the cluster."""

    name: str
    key: str
    notice: Event | None = None

    def __str__(self) -> str:
        return f"create root secret {self.name}"


class StoreRootSecrets(msgspec.Struct, frozen=True, tag=True):
    """Write the Secret `name` that members mount, if it is unchanged or does not exist yet."""

    name: str
    secrets: RootSecretSet
    resource_version: str  # "" if the Secret does not exist

    def __str__(self) -> str:
        return f"store root secrets in {self.name}"


class SendRootSecrets(msgspec.Struct, frozen=True, tag=True):
    """Send the stored root secrets to members. Each ignores them if it has a later generation."""

    member_ids: tuple[int, ...]
    secrets: RootSecretSet

    def __str__(self) -> str:
        return f"send root secrets to members {list(self.member_ids)}"


class IssueCertificate(msgspec.Struct, frozen=True, tag=True):
    """Issue a member certificate and store it in the Secret `name`."""

    name: str
    hosts: tuple[str, ...]  # DNS names, starting with the member's own
    cluster_id: str

    def __str__(self) -> str:
        return f"issue certificate {self.name}"


class InitializeCluster(msgspec.Struct, frozen=True, tag=True):
    """Form a new cluster on one empty member, if the FaunaCluster is unchanged."""

    member_id: int
    cluster_id: str
    incarnation: int

    def __str__(self) -> str:
        return f"initialize cluster on member {self.member_id}"


class EnableWrites(msgspec.Struct, frozen=True, tag=True):
    """Allow client writes, provided that the cluster has `voters` voters.

    If it `is_restored`, the sources of the databases that have moved away are disabled first.
    """

    leader: int
    voters: int
    is_restored: bool = False

    def __str__(self) -> str:
        return f"enable writes with {self.voters} voters"


class SettleRole(msgspec.Struct, frozen=True, tag=True):
    """Give the cluster a role that it has lost. The leader ignores it if it has a later one."""

    leader: int
    role: ClusterRole

    def __str__(self) -> str:
        return f"settle the role as {'primary' if self.role.is_primary else 'standby'}"


class CallLeader(msgspec.Struct, frozen=True, tag=True):
    """Send the leader a request. The next plan finds its outcome in `Observed.call_response`."""

    leader: int
    id: str  # the same for all repetitions of the call, even to another leader
    path: str
    body: RoleRequest

    def __str__(self) -> str:
        return self.id


class RecordTemplate(msgspec.Struct, frozen=True, tag=True):
    """Write the template history, which is needed to roll back a failed rollout."""

    manifest: Manifest
    why: str
    failed: bool = False  # True if it records a failed template, False for a good one

    def __str__(self) -> str:
        return f"record {'failed' if self.failed else 'good'} template ({self.why})"


MembershipOp = Literal["add_learner", "promote", "remove", "swap"]
# Why a member is removed: it is healthy, it is a surplus learner of a healthy cluster, or it is the
# successor for a drain and has found no node. "" stands for any other cause.
RemovalCause = Literal["", "planned", "surplus", "unschedulable"]


class ChangeMembership(msgspec.Struct, frozen=True, tag=True):
    """Make one membership change, if the committed configuration is still `expected_config`."""

    op: MembershipOp
    leader: int  # ID of the member that receives the request
    member_id: int
    expected_config: ConfigurationId
    host: str = ""  # for add_learner
    nonce: str = ""  # for promote and swap
    outgoing: int = 0  # for swap: the voter to remove
    cause: RemovalCause = ""  # for remove

    def __str__(self) -> str:
        out = f" for member {self.outgoing}" if self.op == "swap" else ""
        change = f"{self.op} member {self.member_id}{out}"
        return f"{change} (if configuration is {self.expected_config})"


class TransferLeadership(msgspec.Struct, frozen=True, tag=True):
    """Transfer leadership from member `leader` to member `to`."""

    leader: int
    to: int
    why: str

    def __str__(self) -> str:
        return f"transfer leadership from member {self.leader} to {self.to} ({self.why})"


class DrainMember(msgspec.Struct, frozen=True, tag=True):
    """Move a member's clients to other members, because it is about to be removed."""

    member_id: int

    def __str__(self) -> str:
        return f"drain member {self.member_id}"


Action = (
    PersistIdentity
    | UpdateRestoreStatus
    | UpdateRoleChangeStatus
    | Create
    | Apply
    | Annotate
    | ResizePvc
    | ModifyPvc
    | Delete
    | RecordTemplate
    | CreateCa
    | RotateCa
    | CreateRootSecret
    | StoreRootSecrets
    | SendRootSecrets
    | IssueCertificate
    | InitializeCluster
    | EnableWrites
    | SettleRole
    | CallLeader
    | ChangeMembership
    | TransferLeadership
    | DrainMember
)


class Blocked(msgspec.Struct, frozen=True):
    """The reason that a rule cannot make progress. It is reported in the conditions."""

    reason: AnyReason
    message: str
    final: bool = False  # ends planning: no later rule runs
    consent: Consent | None = None  # the offer whose code in `spec.confirm` lets the rule proceed
    awaits_scheduler: bool = False  # it lasts until a pod gets a node, which a watch reports

    def __str__(self) -> str:
        return f"{self.reason}: {self.message}"


class Staging(msgspec.Struct, frozen=True):
    """What the planned restarts of a cluster wait for. Waiting is not a fault, unlike `Blocked`."""

    reason: Reason | None = None  # of `status.pendingUpdate`; None if no restart is waiting
    message: str = ""
    upgrade: Upgrade | None = None
    keeps_template: bool = False  # an upgrade has not begun, so new pods get the previous template
    next_window: str = ""  # when the next maintenance window opens; "" without a window
    window_error: str = ""  # why the maintenance window is invalid


LEADER_ZONE_RULE = "prefer_leader_zone"  # the rule whose transfers the status records
IMAGE_RULE = "check_images"  # the rule whose pods are no members
MOVE = "Scheduling"  # the `pendingReplacement` of a member in `Plan.moves`


class Plan(msgspec.Struct, frozen=True):
    """The result of planning: the actions to perform, their rule, and any blockers."""

    actions: tuple[Action, ...] = ()
    rule: str = ""  # name of the rule that ended planning; "" if none did
    blocked: tuple[Blocked, ...] = ()
    operation_type: OperationType | None = None  # that the actions belong to, if any
    progress_reason: Reason | None = None  # of Reconciling; None for routine maintenance
    waiting: bool = False  # blocked by something that may end at any moment, so poll for it
    uses_node_list: bool = False  # the actions require a fresh `Inventory.node_list`
    staging: Staging = Staging()
    images: ImageRecord = ImageRecord()
    moves: tuple[int, ...] = ()  # the members that an update replaces, because of their nodes
    drain_obstacle: str = ""  # why `spec.selfHealing.replaceOnDrain` cannot replace a member now
    # The refused work that is still needed. Each entry is a sequence that is retried in order.
    retries: tuple[tuple[Action, ...], ...] = ()

    @property
    def awaits_scheduler(self) -> bool:
        """Whether nothing can be done until an unschedulable pod gets a node."""
        return any(blocker.final and blocker.awaits_scheduler for blocker in self.blocked)

    def __str__(self) -> str:
        lines = [f"{self.rule}: {action}" for action in self.actions]
        lines += [f"blocked: {blocked}" for blocked in self.blocked]
        return "\n".join(lines) or "nothing to do"


def template_of(action: object) -> str:
    """Return the template hash of the object that an action writes, or "" if there is none."""
    metadata = action.manifest["metadata"] if isinstance(action, Create | Apply) else {}
    return str(metadata.get("annotations", {}).get(TEMPLATE_HASH, ""))


def action_key(action: object) -> str:
    """Return a key that all attempts of an action share. A corrected template has another key."""
    return f"{action} {template_of(action)}"


def _name(manifest: Manifest) -> str:
    return f"{manifest['kind']} {manifest['metadata']['name']}"
