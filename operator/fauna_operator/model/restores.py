"""A parsed FaunaRestore, and the updates of its status.

Note: the restore controller writes the status up to the phase Accepted. From then on the cluster
controller writes it, because only that controller creates and deletes member pods. It hands a
quorum recovery back in the phase AwaitingConsent, once it has found a survivor.
"""

import hashlib
from collections.abc import Sequence
from typing import TypedDict, Unpack

import msgspec

from fauna_operator.model import names
from fauna_operator.model.api.common import decode_status, stored_status
from fauna_operator.model.api.consent import Consent, Loss
from fauna_operator.model.api.restore import (
    DataLoss,
    RestoredDatabase,
    RestoreSpec,
    RestoreStatus,
)
from fauna_operator.model.api.sources import ExternalBackup
from fauna_operator.model.api.units import epoch, format_duration, iso, seconds
from fauna_operator.model.conditions import condition_status, conditions, readiness
from fauna_operator.model.consent import History, Subject, consent_request
from fauna_operator.model.desired import bootstrap_ids
from fauna_operator.model.enums import AnyReason, RestorePhase
from fauna_operator.model.limits import bounded, truncated
from fauna_operator.model.objects import Object
from fauna_operator.model.problems import PERSISTENT_REASONS
from fauna_operator.model.references import referenced_name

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


TERMS_BYTES_MAX = 750  # leaves room in a message for the code and the next command
LATEST = "latest"  # as a target time: the latest recoverable point
CONSENT_LIFETIME_S = 3_600


class BackupInUse(msgspec.Struct, frozen=True):
    """The backup that a restore or a new cluster reads. A field is "" if it is not known yet."""

    cluster_id: str = ""
    backup_id: str = ""
    backup_name: str = ""  # of a FaunaBackup in the reader's namespace


def target_cluster(target: Object) -> str:
    """Return the name of the FaunaCluster in a `spec.target`, which may be only an outline."""
    existing = target.get("inPlace") or target.get("database")
    return str((existing["clusterRef"] if existing else target["newCluster"])["name"])


def backup_in_use(reader: Object) -> BackupInUse:
    """Return what a FaunaRestore or a FaunaCluster reads. It is empty once that has ended."""
    if reader["kind"] == names.KIND:
        source = bootstrap_ids(reader)
    elif (status := stored_status(reader, RestoreStatus)).phase in TERMINAL_PHASES:
        source = {}
    else:
        source = reader["spec"].get("source", {}) | (msgspec.to_builtins(status.source) or {})
    ids = source.get("clusterID", ""), source.get("backupID", "")
    return BackupInUse(*ids, referenced_name(source, "backupRef"))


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
    def from_resource(cls, resource: Object) -> RestoreRequest:
        """Parse a FaunaRestore. Raises `msgspec.ValidationError` if it violates the CRD schema."""
        metadata = resource["metadata"]
        return cls(
            name=metadata["name"],
            namespace=metadata["namespace"],
            uid=metadata["uid"],
            created=str(metadata.get("creationTimestamp", "")),
            spec=msgspec.convert(resource["spec"], RestoreSpec, strict=True),
            status=decode_status(resource.get("status"), RestoreStatus),
            resource=resource,
        )

    @property
    def fingerprint(self) -> str:
        """Return `name/hash`, which is the same if the restore is created again from its manifest.

        The hash covers only the source, because `confirm` changes with the restore's UID.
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

        An in-place restore reports the loss in its consent, or as the result of its dry run.
        """
        target = self.spec.target.new_cluster or self.spec.target.database
        return target is None or target.accept_data_loss

    @property
    def database_path(self) -> str:
        """Return the path of the target database, or "" if a whole cluster is restored."""
        target = self.spec.target.database
        return target.path or self.spec.source.database if target else ""

    @property
    def replaced_id(self) -> str:
        """Return the ID of the database that the restore replaces, or ""."""
        return self.status.database.replaced_id if self.status.database else ""

    @property
    def is_confirmed(self) -> bool:
        """Return whether `spec.confirm` has the code that the status offers."""
        return self.status.consent is not None and self.spec.confirm == self.status.consent.code

    def subject(self, history: History, role_id: str) -> Subject:
        """Return what the consent is bound to, given the cluster's current history and role."""
        operation = "recover" if self.from_survivor else "restore"
        target = self.status.cluster_uid + self.replaced_id
        return Subject(operation, self.uid, history, role_id, target)

    def consent_error(self, history: History, role_id: str) -> str:
        """Return why `spec.confirm` or the offered consent can never take effect, or ""."""
        consent = self.status.consent
        if self.spec.confirm and not self.is_confirmed:
            return (
                "spec.confirm is not a code that was issued to this FaunaRestore; create another "
                "one without spec.confirm, and then set it to status.consent.code"
            )
        if consent is not None and not self.subject(history, role_id).matches(consent):
            return (
                f"the consent is void, because FaunaCluster {self.cluster} has changed its role or "
                "was restored, or this FaunaRestore is a copy; create another FaunaRestore"
            )
        return ""

    def deadline_error(self, now: float) -> str:
        """Return why it is too late to stop the members or to start a load, or ""."""
        start_by = self.status.start_by
        if not start_by or now < epoch(start_by):
            return ""
        outcome = "could not start" if self.is_confirmed else "was not confirmed"
        return f"the restore {outcome} by {start_by}; create another FaunaRestore"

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
        target = self.spec.target
        if existing := target.in_place or target.database:
            return existing.cluster_ref.name
        assert target.new_cluster is not None, "the CRD requires exactly one"
        return target.new_cluster.name


class RestoreChanges(TypedDict, total=False):
    """The fields of a `RestoreStatus` that a planner sets, and the `cause` of its message.

    `cause` is the reason of a failure that holds up the restore. If it needs intervention, it
    replaces the phase as the reason of Ready, and the restore is Stalled.
    """

    cause: AnyReason | None
    phase: RestorePhase
    message: str
    estimated_duration: str
    cluster_uid: str
    consent: Consent | None
    start_by: str
    source: ExternalBackup | None
    image: str
    scratch_bytes: int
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
    database: RestoredDatabase | None


def awaiting_consent(
    subject: Subject, loss: Loss, terms: str, now: float, warnings: Sequence[str] = ()
) -> RestoreChanges:
    """Return the status fields with which a restore offers its only consent."""
    terms = truncated(terms + "".join(f" Warning: {each}." for each in warnings), TERMS_BYTES_MAX)
    consent = subject.offer(loss, terms, now + CONSENT_LIFETIME_S)
    return {
        "phase": RestorePhase.AWAITING_CONSENT,
        "message": consent_request(consent),
        "consent": consent,
        "start_by": consent.expires_at,
    }


def updated_restore_status(
    request: RestoreRequest, now: float, **changes: Unpack[RestoreChanges]
) -> RestoreStatus:
    """Return the status with `changes` applied and its times and conditions updated."""
    before = request.status
    cause = changes.pop("cause", None)
    # Cut as it will be stored, so that the caller can tell whether anything has changed.
    updated = msgspec.structs.replace(before, **bounded(changes))
    if not updated.started_at:
        updated = msgspec.structs.replace(updated, started_at=iso(now))
    has_begun = updated.phase in (RestorePhase.FENCING, RestorePhase.CREATING)
    if has_begun and not updated.began_at:
        updated = msgspec.structs.replace(updated, began_at=iso(now))
    if updated.phase == RestorePhase.COMPLETED and updated.began_at and not updated.actual_duration:
        took = format_duration(max(0, int(now - epoch(updated.began_at))))
        updated = msgspec.structs.replace(updated, actual_duration=took)
    if has_begun and updated.estimated_duration and not updated.estimated_writable_time:
        expected = iso(now + seconds(updated.estimated_duration))
        updated = msgspec.structs.replace(updated, estimated_writable_time=expected)
    if updated.phase in TERMINAL_PHASES and not updated.completed_at:
        updated = msgspec.structs.replace(updated, completed_at=iso(now))
    obstacle = cause if cause in PERSISTENT_REASONS else None
    ready = (
        condition_status(updated.phase == RestorePhase.COMPLETED),
        obstacle or updated.phase,
        updated.message,
    )
    needs_person = updated.phase in (RestorePhase.AWAITING_CONSENT, RestorePhase.FAILED)
    states = readiness(
        ready,
        stalled=bool(obstacle) or needs_person,
        subject=("FaunaRestore", request.namespace, request.name),
    )
    generation = int(request.resource["metadata"].get("generation", 1))
    entries = tuple(conditions(states, before.conditions, generation, now))
    return msgspec.structs.replace(updated, observed_generation=generation, conditions=entries)
