"""The results of the commands that succeed.

Note: a result is untrusted, because the user chooses the image and can replace the Job. It is also
lost with its pod. The defaults of a Job's result therefore describe one that is not available.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any

import msgspec

from fauna_operator.model.api.cluster.role import ClusterRole
from fauna_operator.model.api.cluster.status import BootstrapSource
from fauna_operator.model.api.measurements import Measurement, Measurements
from fauna_operator.model.api.units import format_millis

Count = Annotated[int, msgspec.Meta(ge=0, le=2**53)]


class MeasuredStep(msgspec.Struct, frozen=True):
    """A step of a verification or a dry run. `Measurement` describes the fields."""

    segments: Count = 0
    entries: Count = 0
    pairs: Count = 0
    bytes: Count = 0
    milliseconds: Count = 0


class BackupResult(msgspec.Struct, frozen=True):
    """The result of `faunadb backup create` and `faunadb backup verify`."""

    backup_id: str | None = None
    cluster_id: str = ""
    incarnation: int = 0
    member: str = ""
    created: str = ""  # RFC 3339
    term: int = 0
    index: int = 0
    txn_ts: int = 0  # the last transaction, in Unix microseconds; 0 if there is none
    size_bytes: int = 0
    stored_bytes: int = 0
    parts: int = 0
    documents: int = 0
    state_hash: str = ""
    manifest_sha256: str = ""
    verified: str = "none"  # the level that passed, in lower case
    archive: str = ""  # the verdict on the log archive; "" if that was not to be checked
    archive_detail: str = ""
    measurements: Mapping[str, MeasuredStep] = {}  # by the fields of `Measurements`


class RestorePoint(msgspec.Struct, frozen=True):
    """The fields in which a dry run or a restore of one database reports its point."""

    from_cluster_id: str = ""
    from_incarnation: int = 0
    backup_id: str = ""
    subfolder: str = ""
    warnings: tuple[str, ...] = ()
    target_index: int | None = None  # None if the target is a time, or the backup itself
    index: int = 0
    txn_ts: int = 0  # as in `BackupResult`


class ValidationResult(RestorePoint, frozen=True):
    """The result of `faunadb backup restore --dry-run`: the point that a restore would reach."""

    measurements: Mapping[str, MeasuredStep] = {}  # `read` for the backup, and `fetch` for the log


class DatabaseRestoreResult(RestorePoint, frozen=True):
    """The result of `faunadb backup restore-database`, with or without `--dry-run`."""

    global_id: str = ""  # "" in a dry run, like `audience`
    audience: str = ""
    kept_as: str = ""  # the new name of the replaced database, if there is one
    databases: int = 0
    size_bytes: int = 0


class RestoreResult(msgspec.Struct, frozen=True):
    """The result of `faunadb backup restore`."""

    from_cluster_id: str = ""
    backup_id: str = ""
    index: int = 0
    term: int = 0
    txn_ts: int = 0  # as in `BackupResult`
    state_hash: str = ""
    warnings: tuple[str, ...] = ()


class SearchResult(msgspec.Struct, frozen=True):
    """The result of `faunadb backup find-cluster`."""

    state: str = ""  # "absent", "found", "archiving", "restorable" or "failed"
    detail: str = ""
    source: BootstrapSource | None = None  # if it is restorable
    role: ClusterRole | None = None  # the latest one, if it is restorable or only that was asked
    has_moved: bool = False  # the earlier cluster has changed to another store since that role
    loss: str = ""  # why `source` lacks writes that the store shows


class InspectionResult(msgspec.Struct, frozen=True):
    """The result of `faunadb volume inspect --summary` for one volume."""

    state: str = "unreadable"  # "member", "empty" or "corrupt"
    cluster_id: str = ""
    member_id: int = 0
    incarnation: int = 0
    incarnation_salt: str = ""
    last_term: int = 0
    last_index: int = 0
    highest_member_id: int = 0

    @property
    def position(self) -> tuple[int, int, int]:
        """Return the key that orders volumes by how complete they are."""
        return self.incarnation, self.last_term, self.last_index


class KeepResult(msgspec.Struct, frozen=True):
    """The result of `faunadb backup keep`."""

    kept: bool | None = None


class DeletionResult(msgspec.Struct, frozen=True):
    """The result of `faunadb backup delete`, which the plugin runs."""

    objects_removed: int


class PruneResult(msgspec.Struct, frozen=True):
    """The result of `faunadb backup prune`, which the plugin runs."""

    cluster: str  # "namespace/name"; "" if the data has no readable name
    backups: int
    objects: int
    stored_bytes: int


def recorded_measurements(steps: Mapping[str, MeasuredStep]) -> Measurements | None:
    """Return a result's measurements in the form of a status, or None if it has none."""
    known = {
        name: Measurement(
            step.segments, step.entries, step.pairs, step.bytes, format_millis(step.milliseconds)
        )
        for name, step in steps.items()
        if name in Measurements.__struct_fields__
    }
    return Measurements(**known) if known else None


def updated_warnings(earlier: Sequence[str], later: Sequence[str]) -> tuple[str, ...]:
    """Add the warnings of a later Job. Each replaces an earlier one that has the same code.

    >>> updated_warnings(["a gap", "expired_documents: 1"], ["expired_documents: 2"])
    ('a gap', 'expired_documents: 2')
    """
    codes = {text.partition(": ")[0] for text in later}
    return (*(text for text in earlier if text.partition(": ")[0] not in codes), *later)


def decode_result[Result: msgspec.Struct](line: str, result_type: type[Result]) -> Result:
    """Decode a Job's result. A line that is not a JSON object counts as not available.

    Raises `msgspec.ValidationError` if a field has the wrong type.
    """
    try:
        fields = msgspec.json.decode(line, type=dict[str, Any])
    except msgspec.DecodeError:
        fields = {}
    return msgspec.convert(fields, result_type, strict=False)
