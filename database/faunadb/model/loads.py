"""The steps that load a database into a running cluster, and the record of a load.

A client sends `Begin`, any number of `Part`s and `Publish` to `POST /cluster/load`. Every step can
be repeated, and the response to each has the record. See safety rules 48 to 50 in
`docs/internals/safety.md`.

Paths are database names from the root down, joined by "/". Times are in microseconds.
"""

import zlib
from collections.abc import Iterable, Mapping
from itertools import chain
from typing import Annotated, Any, Literal

import msgspec

from faunadb.model.schema import INDEX_MIN, SystemCollection
from faunadb.model.values import LONG_MAX

LOAD_IDLE_US_MAX = 3600 * 1_000_000  # A load expires this long after its last step.
PART_PAIRS_MAX = 999  # With the record, a part is small enough to be proposed at once.
PART_BYTES = 256 * 1024  # Only a part with a single pair is larger.
ORIGIN_BYTES_MAX = 16 * 1024  # Encoded. Each part writes it again, as a field of the record.
# The system collections that a load carries as pairs. Secrets are never copied, and the publication
# writes the definitions of the databases, because they contain numbers.
LOADED_COLLECTIONS = frozenset(
    {
        SystemCollection.COLLECTION,
        SystemCollection.FUNCTION,
        SystemCollection.ROLE,
        SystemCollection.ACCESS_PROVIDER,
        SystemCollection.CREDENTIAL,
        SystemCollection.SCHEMA_SOURCE,
        SystemCollection.IMPORT_RECEIPT,
        SystemCollection.BULK_RUN,
    }
)
# The fields of a `Database` document that a load inherits, and those that a request may set.
INHERITED_SETTINGS = ("typechecked", "protected", "priority", "limits", "data")
SETTINGS = (*INHERITED_SETTINGS, "mode")
FORGED_REMEDY = (
    "the backup is forged or was written by a faulty program; use `faunadb export` and "
    "`faunadb import` instead"
)

Reason = Literal[
    "standby",
    "clock_behind",
    "no_parent",
    "target_exists",
    "target_changed",
    "target_read_only",
    "quota_exceeded",
    "no_space",
    "audience_in_use",
    "operation_conflict",
    "load_ended",
    "invalid_load",
]
Count = Annotated[int, msgspec.Meta(ge=0, le=LONG_MAX)]
OperationId = Annotated[str, msgspec.Meta(min_length=1, max_length=128)]


class Origin(msgspec.Struct, frozen=True):
    """The data that a load restores. A later attempt reads the same backup up to the same target.

    `index` and `txn_ts` are the last log entry and transaction of the source cluster. `size_bytes`
    is the storage of the database and its descendants, as quotas count it.
    """

    database: str
    global_id: str
    txn_ts: Count
    index: Count
    size_bytes: Count
    cluster: str = ""
    cluster_id: str = ""
    incarnation: int = 0
    subfolder: str = ""
    backup_id: str = ""
    target: str = ""
    warnings: tuple[str, ...] = ()


class Load(msgspec.Struct, frozen=True):
    """The record of a load, which has `count` database numbers from `first` on, below `parent`.

    `cursor` is the last key that it has stored, and `checksum` covers all of its pairs. The
    remaining fields are set by the publication. `kept_as` is the new name of the replaced database.
    """

    operation: str
    database: str
    origin: Origin
    parent: int
    first: int
    count: int
    cursor: bytes = b""
    checksum: int = 0
    published_ts: int = 0
    global_id: str = ""
    audience: str = ""
    replaced_global_id: str = ""
    kept_as: str = ""

    @property
    def is_published(self) -> bool:
        return bool(self.global_id)

    @property
    def numbers(self) -> range:
        return range(self.first, self.first + self.count)


class Build(msgspec.Struct, frozen=True):
    """An index build that was running in the source, as in `BuildPosition`."""

    index: Annotated[int, msgspec.Meta(ge=INDEX_MIN, lt=2**32)]
    place: Count
    documents: Count
    is_searching: bool


class SourceDatabase(msgspec.Struct, frozen=True):
    """One database of a load. `fields` is the encoded `Database` document that it had.

    `parent` is the position of its parent in `Plan.databases`, and is unused for the first.
    """

    parent: Count
    fields: bytes
    builds: tuple[Build, ...] = ()


class Target(msgspec.Struct, frozen=True):
    """The name that an operation gives its database, and the conditions for that.

    - `replace` is the `global_id` of the database that has the name, or "" if it must be free.
    - `keep_as` is the new name of that database, or "" for a generated one.
    - `settings` override the `SETTINGS` of the definition. None removes one.
    - `expected` has, by path, a part of each definition that must match (see `part_like`).
    - `keeps_audiences` is None to keep them only if the replaced database has the source's.
    - `moved_at` is the `mode_ts` of the source in a move, and otherwise 0.
    """

    operation: OperationId
    database: str
    replace: str = ""
    keep_as: str = ""
    settings: dict[str, Any] = {}
    expected: dict[str, dict[str, Any]] = {}
    keeps_audiences: bool | None = None
    moved_at: Count = 0


class Plan(msgspec.Struct, frozen=True):
    """A load without its pairs. `volume_bytes` is the space that it needs on a member's volume."""

    target: Target
    origin: Origin
    databases: Annotated[tuple[SourceDatabase, ...], msgspec.Meta(min_length=1)]
    volume_bytes: Count


class Status(msgspec.Struct, frozen=True, tag="status"):
    """A request for the record of an operation."""

    operation: OperationId


class Begin(msgspec.Struct, frozen=True, tag="begin"):
    """A request to check that `plan` can be published, and to create its record if it has none.

    If another operation has an unfinished load of the same path, the step only abandons that one.
    The response then has the other record, and the request must be repeated. An attempt that
    `is_resumed` has seen a record, and is refused if that load has ended since.
    """

    plan: Plan
    is_dry_run: bool = False
    is_resumed: bool = False


class Part(msgspec.Struct, frozen=True, tag="part"):
    """The pairs that follow the key `after`. It has no effect unless that is the cursor."""

    operation: OperationId
    first: int
    after: bytes
    pairs: Annotated[
        tuple[tuple[bytes, bytes], ...], msgspec.Meta(min_length=1, max_length=PART_PAIRS_MAX)
    ]


class Publish(msgspec.Struct, frozen=True, tag="publish"):
    """A request to publish a load whose record has this `first`, `cursor` and `checksum`."""

    plan: Plan
    first: int
    cursor: bytes
    checksum: int


class Abandon(msgspec.Struct, frozen=True, tag="abandon"):
    """A request to end a load, unless it is published. The response has the earlier record."""

    operation: OperationId


Step = Status | Begin | Part | Publish | Abandon


class LoadResponse(msgspec.Struct, frozen=True):
    """The record after a step, or None if there is none. With a `reason`, the step was refused."""

    load: Load | None = None
    reason: Reason | None = None
    detail: str = ""


class LoadRefused(Exception):
    """A step of a load had no effect. `detail` includes what to do."""

    def __init__(self, reason: Reason, detail: str) -> None:
        super().__init__(detail)
        self.reason = reason
        self.detail = detail


def add_to_checksum(checksum: int, pairs: Iterable[tuple[bytes, bytes]]) -> int:
    """Continue `Load.checksum`. The result does not depend on the division into parts."""
    return zlib.crc32(b"".join(chain.from_iterable(pairs)), checksum)


def part_like(value: object, expected: object) -> object:
    """Return the part of `value` that must equal `expected`. An absent field counts as None.

    >>> part_like({"a": {"b": 1, "c": 2}, "e": 3}, {"a": {"b": 5}, "d": 6})
    {'a': {'b': 1}, 'd': None}
    """
    if isinstance(value, Mapping) and isinstance(expected, Mapping):
        return {name: part_like(value.get(name), item) for name, item in expected.items()}
    return value
