"""A parsed FaunaRestore, and the updates of its status.

Note: the restore controller writes the status up to the phase Accepted. From then on the cluster
controller writes it, because only that controller creates and deletes member pods.
"""

import hashlib
from typing import TypedDict, Unpack

import msgspec

from fauna_operator.model.api.restore import (
    DataLoss,
    ExternalBackup,
    RestoreSpec,
    RestoreStatus,
)
from fauna_operator.model.conditions import condition_status, conditions, readiness
from fauna_operator.model.dates import iso
from fauna_operator.model.enums import AnyReason, ConditionStatus, ConditionType, RestorePhase
from fauna_operator.model.limits import bounded
from fauna_operator.model.objects import Object
from fauna_operator.model.problems import PERSISTENT_REASONS

TERMINAL_PHASES = frozenset({RestorePhase.COMPLETED, RestorePhase.FAILED})
CLUSTER_OWNED_PHASES = frozenset(
    {
        RestorePhase.ACCEPTED,
        RestorePhase.FENCING,
        RestorePhase.RESTORING,
        RestorePhase.STARTING,
        RestorePhase.SCALING_UP,
    }
)


LATEST = "latest"  # as a target time: the latest recoverable point


class RestoreRequest(msgspec.Struct, frozen=True):
    """A parsed FaunaRestore, together with the raw `resource`."""

    name: str
    namespace: str
    uid: str
    created: str
    spec: RestoreSpec
    status: RestoreStatus
    resource: Object

    @classmethod
    def from_resource(cls, resource: Object) -> "RestoreRequest":
        """Parse a FaunaRestore. Raises `msgspec.ValidationError` if it violates the CRD schema."""
        metadata = resource["metadata"]
        return cls(
            name=metadata["name"],
            namespace=metadata["namespace"],
            uid=metadata["uid"],
            created=str(metadata.get("creationTimestamp", "")),
            spec=msgspec.convert(resource["spec"], RestoreSpec, strict=True),
            status=msgspec.convert(resource.get("status") or {}, RestoreStatus),
            resource=resource,
        )

    @property
    def fingerprint(self) -> str:
        """Return `name/hash`, which is the same if the restore is created again from its manifest.

        The hash covers only the source, because `confirm` changes with the cluster's UID.
        """
        source = msgspec.json.encode(self.resource["spec"]["source"], order="sorted")
        return f"{self.name}/{hashlib.sha256(source).hexdigest()[:8]}"

    @property
    def from_survivor(self) -> bool:
        """Return whether the source is a surviving member rather than a backup."""
        return self.spec.source.surviving_member is not None

    def possible_loss(self, last_write_us: int, now: float) -> DataLoss | None:
        """Return the writes that it discards. A standby replays them, and a copy discards none."""
        if self.spec.source.standby or self.spec.target.in_place is None:
            return None
        return DataLoss.between(last_write_us, now)

    @property
    def accepts_data_loss(self) -> bool:
        """Return whether "latest" may leave out known writes.

        An in-place restore is either confirmed or a dry run, which reports the loss.
        """
        return self.spec.confirm.accept_data_loss or self.spec.target.in_place is not None

    @property
    def target_index(self) -> int | None:
        """Return the index to restore to, which is the selected one after the validation."""
        return self.status.target_index or self.spec.source.target_index

    @property
    def target_time(self) -> str:
        """Return the time to restore to, or "" once an index has been selected for it."""
        return "" if self.status.target_index else self.spec.source.target_time

    @property
    def cluster(self) -> str:
        """Return the name of the target FaunaCluster."""
        if self.spec.target.in_place is not None:
            return self.spec.target.in_place.cluster_name
        assert self.spec.target.new_cluster is not None, "the CRD requires exactly one"
        return self.spec.target.new_cluster.name


class RestoreChanges(TypedDict, total=False):
    """The fields of a `RestoreStatus` that a planner sets, and the `cause` of its message.

    `cause` is the reason of a failure that holds up the restore. If it needs intervention, it
    replaces the phase as the reason of Ready, and the restore is Stalled.
    """

    cause: AnyReason | None
    phase: RestorePhase
    message: str
    source: ExternalBackup | None
    target_index: int
    warnings: tuple[str, ...]
    survivor: str
    member: int
    old_cluster_id: str
    new_cluster_id: str
    old_incarnation: int
    new_incarnation: int
    min_timestamp_micros: int
    restored_index: int
    restored_time: str
    state_hash: str
    possible_data_loss: DataLoss | None
    safety_backup_name: str


def updated_restore_status(
    request: RestoreRequest, now: float, **changes: Unpack[RestoreChanges]
) -> RestoreStatus:
    """Return the status with `changes` applied and its times and conditions updated."""
    before, cause = request.status, changes.pop("cause", None)
    # Cut as it will be stored, so that the caller can tell whether anything has changed.
    updated = msgspec.structs.replace(before, **bounded(changes))
    if not updated.started_at:
        updated = msgspec.structs.replace(updated, started_at=iso(now))
    if updated.phase in TERMINAL_PHASES and not updated.completed_at:
        updated = msgspec.structs.replace(updated, completed_at=iso(now))
    outcomes: dict[RestorePhase, ConditionStatus] = {
        RestorePhase.COMPLETED: "True",
        RestorePhase.FAILED: "False",
    }
    succeeded = outcomes.get(updated.phase, "Unknown")
    obstacle = cause if cause in PERSISTENT_REASONS else None
    ready = condition_status(succeeded == "True"), obstacle or updated.phase, updated.message
    states = {
        ConditionType.SUCCEEDED: (succeeded, updated.phase, updated.message),
        **readiness(ready, stalled=bool(obstacle) or updated.phase == RestorePhase.FAILED),
    }
    generation = int(request.resource["metadata"].get("generation", 1))
    entries = tuple(conditions(states, before.conditions, generation, now))
    return msgspec.structs.replace(updated, observed_generation=generation, conditions=entries)
