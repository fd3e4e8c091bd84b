"""The requests and responses of `/import/1`, which the server and `faunadb import` share.

A request body is JSON Lines. Its first line is a `SchemaImport`, an `AcceptedIds`, a `BatchImport`
or an `UndoBatch`. Each further line is one record, whose position counts those lines from 0.
"""

from enum import StrEnum
from typing import Annotated, Literal

import msgspec

PATH = "/import/1"
RECORDS_MAX = 1000  # per batch
TYPES_MAX = 200  # per batch
EXAMPLES_MAX = 5  # per note
NOTES_MAX = 200  # Further notes are merged by kind and lose their subject.
CREDENTIALS = "Credential"
FILE_CHANGED = "file_changed"  # an error code
CONSTRAINT_BUILDING = "constraint_building"  # an error code

# "snapshot" and "query" records are exported documents in any format, and those of "query" may
# include computed fields. "json" and "csv" records are plain rows, and those of "csv" hold strings.
# "tagged" records are plain rows whose values are in the tagged format.
Origin = Literal["snapshot", "query", "json", "csv", "tagged"]
ColumnType = Literal["Number", "Boolean", "Time", "Date"]
DecimalMark = Literal["", ".", ","]
DateOrder = Literal["", "dmy", "mdy", "ymd"]
Writer = Literal["server", "user"]  # `written_by` of a function that no admin has approved


class Notation(msgspec.Struct, frozen=True):
    """How text writes numbers and dates. With an empty value, only the standard forms are read."""

    decimal: DecimalMark = ""
    date_order: DateOrder = ""


class SchemaImport(msgspec.Struct, frozen=True, tag_field="action", tag="schema"):
    """A request to add the definitions in `files` that the database does not have yet.

    Each of `collections` that is still missing then is created without field definitions.
    `exported` are the collections whose documents will be written as they are. The request is
    refused if a migration separates the definition of one in `files` from the existing one.
    `allow_access` permits new roles and access providers that apply to existing data or secrets.
    `exported_us` is the time of the export, or None if it is unknown.
    `function_writers` has the writer to record for some of the functions, if they are created.
    `run` identifies an import with credentials in all its attempts. `audience` is that of the
    exported database, or "" if it is unknown.
    """

    files: dict[str, str] = {}
    collections: tuple[str, ...] = ()
    dry_run: bool = False
    exported: frozenset[str] = frozenset()
    allow_access: bool = False
    exported_us: int | None = None
    function_writers: dict[str, Writer] = {}
    run: str = ""
    audience: str = ""


class RestrictedSchemaImport(SchemaImport, frozen=True, tag="schema_with_writers"):
    """A `SchemaImport` with `function_writers`, which a member refuses if it would ignore them."""


class AcceptedIds(msgspec.Struct, frozen=True, tag_field="action", tag="accepted"):
    """A request for the IDs of the records that the batches with this `series` have accepted."""

    collection: str
    series: str
    start: int = 0


class AcceptedPage(msgspec.Struct, frozen=True):
    """The response to `AcceptedIds`. `next_start` is None on the last page."""

    ids: list[int]
    next_start: int | None


class BatchImport(msgspec.Struct, frozen=True, tag_field="action", tag="documents"):
    """The header of a batch. The same `key`, collection and records are applied only once.

    - `columns` has the type to assume for each CSV column that the schema does not declare.
    - `file` and `digest` identify a file for `--collection` and its content. The same `file` is
      refused with another `digest` if a row of either version needs a generated ID.
    - `series` identifies all versions of a file. `accepted` are the IDs in this batch that the
      series has accepted before. Their documents are not written again if they have been deleted.
    - `rejected_documents` has IDs by collection. Credentials for them are rejected, because another
      document may have the ID.
    - Without `allow_logins`, a record is rejected if it would make a password valid.
    - `colliding_documents` has IDs by collection that other documents have in this database. A
      record that refers to one is rejected.
    - `dropped` are the fields that the exported collection had dropped before the export.
    - `types` has the type to convert each field to, by a path such as `a.b`. With `has_hashed_ids`,
      a value that becomes a reference is the `_id` of a MongoDB document.
    - `missing` are the CSV cells that stand for a missing value in every column.
    - `time_zone` and `time_format` are the arguments of `TimeReader`.
    - `notations` has the notation of some top-level fields, and `notation` that of all others.
    """

    collection: str
    key: str
    origin: Origin = "snapshot"
    columns: dict[str, ColumnType] = {}
    file: str = ""
    digest: str = ""
    series: str = ""
    accepted: frozenset[int] = frozenset()
    rejected_documents: dict[str, frozenset[int]] = {}
    types: Annotated[dict[str, str], msgspec.Meta(max_length=TYPES_MAX)] = {}
    has_hashed_ids: bool = False
    missing: frozenset[str] = frozenset()
    time_zone: str = ""
    time_format: str = ""
    notation: Notation = Notation()
    notations: dict[str, Notation] = {}
    allow_logins: bool = False
    dropped: frozenset[str] = frozenset()
    colliding_documents: dict[str, frozenset[int]] = {}


class ConvertedImport(BatchImport, frozen=True, tag="convert"):
    """The header of a batch whose values may need a conversion.

    It is handled like any other. A member with other rules of conversion does not know its action,
    and therefore refuses the batch instead of storing other values.
    """


class ComparedImport(BatchImport, frozen=True, tag="compare"):
    """The header of a batch that is only compared with the database."""


class Collisions(msgspec.Struct, frozen=True):
    """The response to `ComparedImport`: the IDs of the records that other documents have.

    It covers the first `consumed` records. The client sends the rest as another batch.
    """

    consumed: int
    ids: list[int]


class UndoBatch(msgspec.Struct, frozen=True, tag_field="action", tag="undo"):
    """The header of exported documents whose values a migration after `copy_us` has discarded.

    `fields` has the path of each field to fill, with the IDs in this batch that have been filled.
    """

    collection: str
    copy_us: int
    fields: Annotated[
        list[tuple[Annotated[tuple[str, ...], msgspec.Meta(min_length=1)], frozenset[int]]],
        msgspec.Meta(min_length=1, max_length=TYPES_MAX),
    ]
    dry_run: bool = False


UndoOutcome = Literal["filled", "intact", "changed", "deleted", "refused"]


class UndoResult(msgspec.Struct, frozen=True):
    """The response to `UndoBatch`. The client sends the records without an outcome again.

    `migrations` has the time of each field's migration, and the series of its filled documents.
    `outcomes` has the ID, the outcome and the text to report, if any, for the first records.
    """

    migrations: list[tuple[int, str]]
    outcomes: list[tuple[int, UndoOutcome, str]]


class NoteKind(StrEnum):
    """The things that an import accepts but reports."""

    COLLECTION_CREATED = "collection_created"
    DEFINITION_KEPT = "definition_kept"
    LEGACY_NAME = "legacy_name"
    STALE_MIGRATIONS = "stale_migrations"
    SCHEMA_PROBLEM = "schema_problem"
    EXPIRED = "expired"
    DUPLICATE = "duplicate"
    WRONG_TYPE = "wrong_type"
    DELETED_COLLECTION = "deleted_collection"
    MISSING_DEFINITION = "missing_definition"
    COMPUTED_DROPPED = "computed_dropped"
    GUESSED_REFERENCE = "guessed_reference"
    GUESSED_TYPE = "guessed_type"
    KEPT_STRING = "kept_string"
    KEPT_OBJECT = "kept_object"
    INEXACT_NUMBER = "inexact_number"
    ROUNDED_NUMBER = "rounded_number"
    NOT_METADATA = "not_metadata"
    MISSING_VALUE = "missing_value"


class Note(msgspec.Struct):
    """How often something occurred for a `subject`, such as a field, and the first positions."""

    kind: NoteKind
    subject: str
    count: int = 0
    positions: list[int] = []


class Notes:
    """The notes of one request. `position` is that of the record that is being processed."""

    def __init__(self, earlier: list[Note] | None = None) -> None:
        self._notes = {(note.kind, note.subject): note for note in earlier or ()}
        self.position = 0

    def add(self, kind: NoteKind, subject: str = "") -> None:
        if (kind, subject) not in self._notes:
            subject = subject[:300] if len(self._notes) < NOTES_MAX else "..."
            self._notes.setdefault((kind, subject), Note(kind, subject))
        note = self._notes[kind, subject]
        note.count += 1
        if len(note.positions) < EXAMPLES_MAX and self.position not in note.positions:
            note.positions.append(self.position)

    def all(self) -> list[Note]:
        return list(self._notes.values())


class CollectionShape(msgspec.Struct, frozen=True):
    """The part of a collection's definition that determines how its records are read.

    `fields` maps each defined field to its type. `is_open` allows other fields.
    """

    id: int
    fields: dict[str, str] = {}
    is_open: bool = True
    computed: frozenset[str] = frozenset()


class SchemaResult(msgspec.Struct, frozen=True):
    """The number of definitions that were created, and every collection by name and alias.

    `can_convert` is always true. The commands of 0.6.0 send no `AcceptedIds` without it.
    `access_rules` are the created roles and access providers, such as "role customer".
    `is_first` is whether the database was unused when the `run` began. It is None from a member
    that cannot determine that. `is_own_export` is whether the export is of this very database.
    """

    created: int
    collections: dict[str, CollectionShape]
    notes: list[Note]
    can_convert: bool = False
    access_rules: list[str] = []
    is_first: bool | None = None
    is_own_export: bool = False


class Duplicate(msgspec.Struct, frozen=True, order=True):
    """Two documents that share a value of a unique constraint. The lower ID is the first."""

    constraint: str
    ids: tuple[str, str]


class BatchResult(msgspec.Struct):
    """The outcome of the first `consumed` records. The client sends the rest as another batch.

    - `imported` includes the `repeated` documents, which an earlier request with this batch wrote.
    - `existing` documents were already in the collection, with the same content.
    - `expiring` is the number of imported documents with a TTL, and `first_expiry_us` the earliest.
    - `rejects` has the reason for each rejected position.
    - `missing_collections` are named by references. If there are any, nothing was consumed, and the
      client must create them and send the batch again.
    - `deleted` documents existed after an earlier import, and are gone. They count as `repeated`.
    - `unchecked` records were accepted by an earlier request, and may have been deleted since.
    - `dangling` documents exist, but refer to a deleted collection where their record does not.
    - `duplicates` involve the documents of this batch, and exist now. A receipt stores None.
    """

    consumed: int = 0
    imported: int = 0
    repeated: int = 0
    existing: int = 0
    expired: int = 0
    expiring: int = 0
    first_expiry_us: int | None = None
    rejects: dict[int, str] = {}
    notes: list[Note] = []
    missing_collections: list[str] = []
    deleted: int = 0
    unchecked: int = 0
    dangling: int = 0
    duplicates: list[Duplicate] | None = None
    existing_ids: list[int] = []  # Only the receipts of 0.6.0 have any.


class InvalidRecord(Exception):
    """A record cannot be imported. The message is the reason for the rejects file."""
