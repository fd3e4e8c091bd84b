"""The requests and responses of `/export/1/start` and `/export/1/page`.

The server keeps no state for an export, so any member can answer any of its requests.
"""

from typing import Annotated

import msgspec

from faunadb.model.audit import AuditCharge
from faunadb.model.values import LONG_MAX

FORMAT_VERSION = 2  # of the files of an export; the manifest records it
INCOMPLETE_FILE = "INCOMPLETE"  # marks a destination until its export is complete
LAST_ID = LONG_MAX
_Natural = Annotated[int, msgspec.Meta(ge=0, le=LONG_MAX)]


class ExportSnapshot(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The point in time of an export, in microseconds.

    `origin` authenticates the time, the database and the cluster's incarnation. A client therefore
    cannot choose a time, or continue after the database has been recreated or restored.
    """

    ts: _Natural
    origin: Annotated[str, msgspec.Meta(max_length=64)]


class ExportRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request for the documents that follow the ID `after`. A start has no `collection`."""

    snapshot: ExportSnapshot | None = None
    collection: _Natural | None = None
    after: _Natural | None = None


class ExportedCollection(msgspec.Struct, frozen=True):
    id: int
    name: str
    horizon_us: int = 0  # the earliest time that its history covers


class DatabaseDefinition(msgspec.Struct, frozen=True, omit_defaults=True):
    """The fields with which an import creates a child database."""

    name: Annotated[str, msgspec.Meta(pattern=r"\A[A-Za-z0-9_-]+\Z")]
    typechecked: bool | None = None
    protected: bool | None = None
    priority: int | None = None
    limits: dict[str, int] | None = None


class ExportedChild(msgspec.Struct, frozen=True):
    """A child database. A start in it with `snapshot` has the time of its parent's export."""

    definition: DatabaseDefinition
    snapshot: ExportSnapshot


class ExportStart(msgspec.Struct, frozen=True):
    """The content of a snapshot. `collections` begins with those whose history ends first.

    `audience` is that of the access providers.
    `mode` is the database's own, without those of its ancestors.
    `function_writers` has `written_by` for each function that an admin did not write last. It is
    None if the member does not report it.
    """

    snapshot: ExportSnapshot
    schema_files: dict[str, str]
    collections: tuple[ExportedCollection, ...]
    typechecked: bool
    children: tuple[ExportedChild, ...]
    audience: str
    mode: str | None = None
    function_writers: dict[str, str] | None = None


class ExportDetails(msgspec.Struct, frozen=True):
    """The `stats` of a response, which the HTTP server acts on instead of sending them."""

    after: int | None = None  # the ID after which the next page begins; None after the last
    documents: int = 0
    audit_action: str = ""
    audit_fields: dict[str, object] = {}
    audit_charge: AuditCharge | None = None  # None for the root secret
