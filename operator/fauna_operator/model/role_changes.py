"""A parsed FaunaRoleChange, the rules by which it lapses, and the updates of its status.

    Pending → AwaitingConsent → Preparing ═► Committing → Completed
       └────────────┴───────────────┴─► Failed   └─► Failed

Note: two controllers write the status, each on the condition that the object is unchanged. The
cluster controller advances a request. The request's own controller only admits it and ends it.
"""

from typing import TypedDict, Unpack

import msgspec

from fauna_operator.model import names
from fauna_operator.model.api.common import decode_status
from fauna_operator.model.api.consent import Consent
from fauna_operator.model.api.role_change import (
    Commit,
    RoleChangeResult,
    RoleChangeSpec,
    RoleChangeStatus,
)
from fauna_operator.model.api.units import epoch, iso, seconds
from fauna_operator.model.conditions import condition_status, conditions, readiness
from fauna_operator.model.enums import (
    RoleChangePhase,
    RoleChangeReason,
)
from fauna_operator.model.enums.next_commands import CONFIRM, ROLE, with_command, with_next_command
from fauna_operator.model.limits import bounded
from fauna_operator.model.objects import Object
from fauna_operator.model.problems import Refusal

KIND = "FaunaRoleChange"
FINALIZER = f"{names.GROUP}/role-change"
STALL_S_MAX = 30.0  # a request that makes no progress for this long fails
TERMINAL_PHASES = frozenset({RoleChangePhase.COMPLETED, RoleChangePhase.FAILED})
RUNNING_PHASES = frozenset({RoleChangePhase.PREPARING, RoleChangePhase.COMMITTING})


class StatusChanges(TypedDict, total=False):
    """The fields of a `RoleChangeStatus` that a planner sets."""

    phase: RoleChangePhase
    message: str
    consent: Consent
    last_progress_time: str
    replayed_index: int
    commit: Commit
    too_late_to_cancel: bool
    result: RoleChangeResult


class RoleChange(msgspec.Struct, frozen=True):
    """A parsed FaunaRoleChange, together with the raw `resource`."""

    name: str
    uid: str
    spec: RoleChangeSpec
    status: RoleChangeStatus
    resource: Object

    @classmethod
    def from_resource(cls, resource: Object) -> RoleChange:
        """Parse a request. Raises `msgspec.ValidationError` if it violates the CRD schema."""
        return cls(
            name=resource["metadata"]["name"],
            uid=resource["metadata"]["uid"],
            spec=msgspec.convert(resource["spec"], RoleChangeSpec),
            status=decode_status(resource.get("status"), RoleChangeStatus),
            resource=resource,
        )

    @property
    def cluster(self) -> str:
        """The name of the FaunaCluster."""
        return self.spec.cluster_ref.name

    @property
    def deadline(self) -> float:
        """The Unix time by which the request must pass its point of no return."""
        return epoch(self.resource["metadata"]["creationTimestamp"]) + seconds(self.spec.timeout)

    @property
    def is_deleted(self) -> bool:
        """Whether the object is being deleted."""
        return "deletionTimestamp" in self.resource["metadata"]

    @property
    def has_finalizer(self) -> bool:
        """Whether the object stays, when it is deleted, until it has reported its result."""
        return FINALIZER in self.resource["metadata"].get("finalizers", ())

    @property
    def is_running(self) -> bool:
        """Whether the request is confirmed and has not ended. A cluster has at most one such."""
        return self.status.phase in RUNNING_PHASES

    @property
    def is_committing(self) -> bool:
        """Whether the request is past its point of no return, and its outcome is unknown."""
        return self.status.phase == RoleChangePhase.COMMITTING

    @property
    def restore_name(self) -> str:
        """The name of the FaunaRestore that carries out a confirmed reseed."""
        return f"{self.cluster[:20].rstrip('-')}-{self.spec.confirm}"

    def lapse(self, now: float) -> tuple[RoleChangeReason, str] | None:
        """Return why an unfinished request must never take effect, with a message, or None."""
        status = self.status
        if self.is_committing:
            return None
        if self.is_deleted:
            return RoleChangeReason.CANCELLED, "the request was deleted, and the role is unchanged"
        if now >= self.deadline:
            why = f"the request did not take effect within {self.spec.timeout}"
            return RoleChangeReason.DEADLINE_EXCEEDED, _with_last_message(why, status)
        may_stall = status.phase != RoleChangePhase.AWAITING_CONSENT and status.last_progress_time
        if may_stall and now - epoch(status.last_progress_time) > STALL_S_MAX:
            why = f"the request made no progress for {STALL_S_MAX:.0f} s"
            return RoleChangeReason.NO_PROGRESS, _with_last_message(why, status)
        return None

    def updated(
        self, now: float, reason: RoleChangeReason | None = None, **changes: Unpack[StatusChanges]
    ) -> RoleChangeStatus:
        """Return the status with `changes` applied. `reason` is that of a terminal phase."""
        status = msgspec.structs.replace(self.status, **bounded(changes))
        phase = status.phase
        message = self._advised_message(status)
        ready = condition_status(phase == RoleChangePhase.COMPLETED), reason or phase, message
        is_stalled = phase in (RoleChangePhase.AWAITING_CONSENT, RoleChangePhase.FAILED)
        states = readiness(ready, stalled=is_stalled)
        generation = int(self.resource["metadata"].get("generation", 1))
        return msgspec.structs.replace(
            status,
            observed_generation=generation,
            observed_uid=self.uid,
            deadline=iso(self.deadline),
            completed_at=iso(now) if phase in TERMINAL_PHASES else "",
            conditions=tuple(conditions(states, status.conditions, generation, now)),
        )

    def failed(self, now: float, reason: RoleChangeReason, message: str) -> RoleChangeStatus:
        """Return the final status of a request that has failed."""
        return self.updated(now, reason, phase=RoleChangePhase.FAILED, message=message)

    def held_by(self, refusal: Refusal, now: float) -> RoleChangeStatus:
        """Return the status of a confirmed request that cannot get its finalizer."""
        subject = KIND, self.resource["metadata"]["namespace"], self.name
        why = f"{refusal.message}. Waiting: the change of role"
        return self.updated(now, message=with_next_command(subject, refusal.reason, why))

    def _advised_message(self, status: RoleChangeStatus) -> str:
        """Return the message of a status, with the next command if it needs a person."""
        namespace = self.resource["metadata"]["namespace"]
        if status.phase == RoleChangePhase.AWAITING_CONSENT:
            return with_command((KIND, namespace, self.name), CONFIRM, status.message)
        if status.phase == RoleChangePhase.FAILED:
            return with_command((names.KIND, namespace, self.cluster), ROLE, status.message)
        return status.message


def _with_last_message(why: str, status: RoleChangeStatus) -> str:
    last = f" It was {status.phase}: {status.message}" if status.message else ""
    return f"{why}, and the role is unchanged; to try again, create another request.{last}"
