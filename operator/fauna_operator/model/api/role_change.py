"""The FaunaRoleChange resource."""

from enum import StrEnum
from typing import Annotated

import msgspec

from fauna_operator.model.api.common import (
    ClusterRef,
    Condition,
    Duration,
    Int64,
    Time,
    duration_range,
)
from fauna_operator.model.api.consent import Consent, ConsentCode
from fauna_operator.model.api.markers import (
    INTERNAL,
    OPTIONAL,
    Column,
    CustomResource,
    KeyedBy,
    Length,
    Pattern,
    Rule,
    marked,
)
from fauna_operator.model.enums import RoleChangePhase


class RoleOperation(StrEnum):
    """The operations of a FaunaRoleChange."""

    DEMOTE = "Demote"
    PROMOTE = "Promote"
    FAILOVER = "Failover"
    UNDO_DEMOTION = "UndoDemotion"
    RESEED = "Reseed"
    SET_FENCING = "SetFencing"
    OVERRIDE_LEASE = "OverrideLease"


@marked(
    Rule(
        "self.clusterRef == oldSelf.clusterRef && self.operation == oldSelf.operation"
        " && self.force == oldSelf.force && self.timeout == oldSelf.timeout"
        " && (!has(oldSelf.token) || (has(self.token) && self.token == oldSelf.token))"
        " && (has(self.targetTime) ? self.targetTime : '')"
        " == (has(oldSelf.targetTime) ? oldSelf.targetTime : '')",
        "only confirm and a missing token can be set later; create another FaunaRoleChange",
    ),
    Rule(
        "!has(oldSelf.confirm) || (has(self.confirm) && self.confirm == oldSelf.confirm)",
        "confirm cannot be changed once it is set; to cancel, delete the FaunaRoleChange",
    ),
    Rule(
        "self.operation == 'Promote' ? has(self.token) || !has(self.confirm) : !has(self.token)",
        "the operation Promote requires token when it is confirmed, and no other operation "
        "accepts it",
    ),
    Rule(
        "!has(self.targetTime) || self.operation == 'Failover'",
        "targetTime requires the operation Failover",
    ),
    Rule(
        "!self.force || self.operation in ['Demote', 'Failover', 'SetFencing']",
        "force requires the operation Demote, Failover or SetFencing",
    ),
)
class RoleChangeSpec(msgspec.Struct, frozen=True, rename="camel"):
    """The operation to carry out once. Only `confirm` and `token` can be added later."""

    cluster_ref: ClusterRef
    """The cluster whose role or data changes."""

    operation: RoleOperation
    """`Demote` stops the writes of a primary. `Promote` makes a standby writable once it has all
    writes of its demoted source. `Failover` does so with what the source's store holds.
    `UndoDemotion` makes a demoted cluster writable again. `Reseed` replaces a standby's data with a
    new copy from its source. `SetFencing` applies a changed or removed `spec.fencing` to a primary.
    `OverrideLease` lets a primary write until it can read the fencing record again."""

    token: Annotated[str, Length(min=1, max=512), OPTIONAL] = ""
    """For `Promote`: the `status.standby.demotionToken` of the demoted source. To shorten a
    switchover, create the request without it before the demotion, and add it together with
    `confirm`. Such a request offers its code only while the standby is replaying, and can use its
    fencing record if it has one."""

    target_time: Annotated[
        str,
        Length(max=48),
        Pattern(
            r"^(latest|(cluster:)?2\d{3}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?"
            r"(Z|[+-]([01]\d|2[0-3]):[0-5]\d))$"
        ),
        OPTIONAL,
    ] = ""
    """For `Failover`: apply no transaction after this time (RFC 3339). The request fails if the
    standby has already passed it. `latest` applies all. A delayed standby requires this field.
    Put `cluster:` before a cluster time, such as a document's `ts`."""

    force: bool = False
    """For `Failover`: proceed with the data that the standby has if it has no source, or cannot
    replay the source's store or use the fencing record. For `Demote`: proceed without a working log
    archive, in which case no token is published. For `SetFencing`: proceed although the record is
    lost, outdated or unreachable."""

    timeout: Annotated[Duration, duration_range("0s", "24h")] = "10m"
    """The time from the object's creation within which it must reach the phase `Committing`."""

    confirm: Annotated[ConsentCode, OPTIONAL] = ""
    """The code from this object's `status.consent`. Nothing changes until it is set, and any other
    code fails the request."""

    @property
    def awaits_token(self) -> bool:
        """Whether this is a promotion that was requested ahead of its source's demotion."""
        return self.operation == RoleOperation.PROMOTE and not self.token


class Commit(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The conditions under which a request that is past its point of no return takes effect."""

    role_id: str = msgspec.field(name="roleID")
    """The ID that the cluster's last change of role must still have."""

    incarnation: int
    """The incarnation that the cluster must still have."""

    not_after: Time
    """The time after which the cluster no longer begins the change."""

    lease_seconds: int = 0
    """For `SetFencing`: the duration of the lease that was confirmed."""

    removes_fencing: bool = False
    """For `SetFencing`: whether the cluster stops using its fencing record."""


class RoleChangeResult(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The outcome of a completed request."""

    role: str
    """The role that the request gave the cluster: `Primary` or `Standby`."""

    last_transaction_time: Time = ""
    """The time of the last transaction before the change. A reseed has none."""


class RoleChangeStatus(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The progress and result of the request.

    It is always written in full.
    """

    observed_generation: Int64 = 0
    """The `metadata.generation` that this status describes."""

    observed_uid: Annotated[str, INTERNAL] = msgspec.field(name="observedUID", default="")
    """The `metadata.uid` that this status describes. The operator discards a status that a restore
    tool has copied from another resource."""

    phase: RoleChangePhase = RoleChangePhase.PENDING
    """The phase of the request. It can be cancelled until it is Committing. Completed and Failed
    are final."""

    message: str = ""
    """What the request is doing or waiting for, or how it ended."""

    deadline: Time = ""
    """The time at which the request fails unless it has reached the phase Committing."""

    consent: Consent | None = None
    """What the operation may lose, and the code that confirms it."""

    last_progress_time: Annotated[Time, INTERNAL] = ""
    """The time of the last progress. A request that is Pending or Preparing fails after 30 s
    without any."""

    replayed_index: Annotated[Int64, INTERNAL] = 0
    """The index of the source's last log entry that the standby had applied at that time."""

    commit: Annotated[Commit | None, INTERNAL] = None
    """The conditions that were fixed at the point of no return."""

    too_late_to_cancel: bool = False
    """Whether the object was deleted after the point of no return."""

    result: RoleChangeResult | None = None
    """The outcome, once the request is Completed."""

    completed_at: Time = ""
    """The time when the request completed or failed."""

    conditions: Annotated[tuple[Condition, ...], KeyedBy("type")] = ()
    """The request's conditions. Ready is true once it has completed. Until then, Stalled or
    Reconciling is true. After a failure, their reason is the cause."""


FAUNA_ROLE_CHANGE = CustomResource(
    kind="FaunaRoleChange",
    short_name="frole",
    description=(
        "A FaunaRoleChange demotes, promotes or reseeds a FaunaCluster, or changes its fencing. It "
        "runs at most once, and only after its own consent code has been confirmed, so a copy of "
        "it has no effect."
    ),
    spec=RoleChangeSpec,
    status=RoleChangeStatus,
    rules=(),
    columns=(
        Column("Cluster", ".spec.clusterRef.name"),
        Column("Operation", ".spec.operation"),
        Column("Phase", ".status.phase"),
        Column("Age", ".metadata.creationTimestamp", "date"),
        Column("Reason", '.status.conditions[?(@.type=="Ready")].reason', wide=True),
        Column("Code", ".status.consent.code", wide=True),
        Column("Deadline", ".status.deadline", wide=True),
        Column("Message", ".status.message", wide=True),
    ),
)
