"""The import of one batch of records into one collection, as one transaction.

An exported document is written as it is: defaults, field types, check constraints and unique
constraints do not apply, but its index entries are written as usual. A plain row is new data, and
passes the same checks as in `create`. An existing document is never overwritten. Duplicates are
reported for as long as they exist, whichever request has written them.

The transaction also stores a receipt with the outcome, under a hash of the batch. If the batch is
sent again, only its rejected records are tried again. An import can therefore resume without state
of its own, and neither duplicates documents nor undoes what an application has done to them since.
The other records are compared with the database, so that the response reports what is now missing.

Note: a deleted collection leaves its credentials stored. Its ID is never used again, so they can
never become valid, and an imported credential replaces such an orphan.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache, partial
from typing import Protocol

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.documents import writes
from faunadb.fql.documents.identities import delete_secrets, has_secrets
from faunadb.fql.fsl.index_text import index_text
from faunadb.fql.importing.accepted_ids import add_accepted
from faunadb.fql.importing.access import record_logins
from faunadb.fql.importing.messages import (
    CONSTRAINT_BUILDING,
    CREDENTIALS,
    FILE_CHANGED,
    BatchImport,
    BatchResult,
    CollectionShape,
    Collisions,
    Duplicate,
    InvalidRecord,
    NoteKind,
    Notes,
)
from faunadb.fql.importing.migrated import MIGRATE_EXPORT, lacks_migration
from faunadb.fql.importing.receipts import RECEIPTS, put_receipt, receipt_id
from faunadb.fql.importing.records import Record, RecordDecoder, exported_id, references_in
from faunadb.fql.importing.schema import collection_shapes
from faunadb.fql.importing.values import DELETED_COLLECTION_ID
from faunadb.fql.runtime.documents import find_definition
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.storable import path_text
from faunadb.fql.runtime.values import Doc
from faunadb.fql.runtime.view import View
from faunadb.model import schema
from faunadb.model.schema import (
    CollectionDefinition,
    Document,
    IndexDefinition,
    IndexStatus,
)
from faunadb.model.value_codec import encode_value
from faunadb.model.values import Fields, Ref, Time, Value
from faunadb.text import MESSAGE

WRITTEN_BYTES_MAX = 2 * 1024 * 1024  # A batch ends with the record that exceeds this.
MISSING_COLLECTIONS_MAX = 100  # per response
REASON_CHARACTERS_MAX = 400
_REVOKED = (
    "It would enable a password in a database that was in use before this import, and that login "
    "may have been revoked on purpose. To import it, pass --allow-access."
)


class ImportView(View, Protocol):
    """A view with the writes that only an import may make."""

    def put_imported(
        self, coll: CollectionDefinition, document: Document, *, enforce_unique: bool
    ) -> None:
        """Write a document like `put`, with its `original_ts`."""
        ...

    def duplicates_of(
        self, coll: CollectionDefinition, document: Document
    ) -> Iterator[tuple[IndexDefinition, int]]:
        """Yield each unique constraint in which `document` has a duplicate, and one such ID."""
        ...

    def is_unused(self, coll: int, doc_id: int) -> bool:
        """Return True if no version of any age has this ID. Ascending IDs share one lookup."""
        ...

    def discard_write(self, coll: int, doc_id: int) -> None:
        """Undo this query's writes of a document, if there are any."""
        ...


def import_batch(
    rt: Runtime, view: ImportView, batch: BatchImport, lines: Sequence[bytes]
) -> BatchResult:
    """Write the records to `view`, the view of `rt`. Raises `QueryError` for the whole batch.

    The caller must discard the writes if the result has `missing_collections`.
    """
    definition = target_collection(rt, batch.collection)
    require_built_constraints(definition)
    batch_id = receipt_id(definition, [batch.key, batch.origin], lines)
    receipt = view.get(RECEIPTS, batch_id)
    result = BatchResult() if receipt is None else _stored_result(receipt)
    rejected = list(result.rejects)
    writer = _BatchWriter(rt, view, definition, batch, result)
    for position in range(result.consumed):
        if position not in result.rejects:
            writer.recheck(position, lines[position])
    for position in range(len(lines)) if receipt is None else rejected:
        writer.add(position, lines[position])
        result.consumed = max(result.consumed, position + 1)
        if view.transaction_bytes > WRITTEN_BYTES_MAX:
            break
    if missing := writer.decoder.values.missing_collections:
        return BatchResult(missing_collections=sorted(missing)[:MISSING_COLLECTIONS_MAX])
    result.notes = writer.notes.all()
    if batch.file and (writer.has_generated_ids or writer.accepted):
        _require_unchanged_file(view, definition, batch, has_ids=not writer.has_generated_ids)
    if receipt is None or list(result.rejects) != rejected:
        put_receipt(view, definition, batch_id, {"result": msgspec.msgpack.encode(result)})
    ttls = {each: ttl for each, ttl in writer.accepted.items() if each not in batch.accepted}
    if batch.series and ttls:
        add_accepted(view, definition, batch.series, batch_id, ttls)
    if definition is schema.CREDENTIALS and result.imported:
        record_logins(view)
    result.duplicates = sorted(writer.duplicates)
    return result


def find_collisions(
    rt: Runtime, view: ImportView, batch: BatchImport, lines: Sequence[bytes]
) -> Collisions:
    """Return the IDs in a batch that documents with other content have. Raises `QueryError`.

    A record that this batch has imported before does not collide, even if its document has changed.
    """
    definition = target_collection(rt, batch.collection)
    receipt = view.get(RECEIPTS, receipt_id(definition, [batch.key, batch.origin], lines))
    result = BatchResult(consumed=len(lines)) if receipt is None else _stored_result(receipt)
    writer = _BatchWriter(rt, view, definition, batch, result)
    positions = range(len(lines)) if receipt is None else result.rejects
    ids = (writer.colliding_id(lines[position]) for position in positions)
    return Collisions(result.consumed, [each for each in ids if each is not None])


def target_collection(rt: Runtime, name: str) -> CollectionDefinition:
    """Return the collection that a request names. Raises `QueryError` if there is none."""
    found = schema.CREDENTIALS if name == CREDENTIALS else rt.schema.names.get(name)
    if not isinstance(found, CollectionDefinition):
        raise QueryError("invalid_request", f"The collection {name[:80]!r} does not exist.")
    return found


def require_built_constraints(coll: CollectionDefinition) -> None:
    """Raise `QueryError` if a constraint lacks documents, so that it would miss duplicates."""
    for index in (*coll.constraints, *_staged_constraints(coll)):
        subject = f"The constraint `{index_text(index)}` of `{coll.name}`"
        if index.status is IndexStatus.BUILDING:
            raise QueryError(
                CONSTRAINT_BUILDING,
                f"{subject} is being built, and cannot detect duplicates yet. Wait for the build.",
            )
        if index.status is IndexStatus.FAILED:
            raise QueryError(
                "invalid_request",
                f"{subject} cannot detect duplicates, because its build has failed. Repair or "
                "remove the constraint, and run the import again.",
            )


def _staged_constraints(coll: CollectionDefinition) -> tuple[IndexDefinition, ...]:
    """Return the constraints of the staged schema that have an index of their own."""
    return coll.staged.constraints if coll.staged else ()


def _require_unchanged_file(
    view: View, coll: CollectionDefinition, batch: BatchImport, *, has_ids: bool
) -> None:
    """Record the digest of the batch's file, or raise `QueryError` if another one is recorded.

    A file may change only while every row of every version `has_ids`, by which it is recognized.
    """
    file_id = receipt_id(coll, [batch.file], ())
    receipt = view.get(RECEIPTS, file_id)
    digest = batch.digest
    if receipt is None and digest.endswith(".gz"):  # 0.5.0 stored the suffix in the name.
        receipt = view.get(RECEIPTS, receipt_id(coll, [f"{batch.file}.gz"], ()))
        digest = digest.removesuffix(".gz")
    if receipt is not None:
        had_ids = receipt.data.get("has_ids", False)
        if receipt.data["digest"] != digest and not (had_ids and has_ids):
            raise QueryError(
                FILE_CHANGED, "Rows without IDs cannot be matched with another version."
            )
        if has_ids or not had_ids:
            return
    put_receipt(view, coll, file_id, {"digest": batch.digest, "has_ids": has_ids})


def _stored_result(receipt: Document) -> BatchResult:
    stored = receipt.data["result"]
    assert isinstance(stored, bytes)
    result = msgspec.msgpack.decode(stored, type=BatchResult)
    result.repeated = result.imported
    result.deleted = result.unchecked = result.dangling = 0
    return result


class _BatchWriter:
    """Writes records one at a time and counts their outcomes in `result`."""

    def __init__(
        self,
        rt: Runtime,
        view: ImportView,
        definition: CollectionDefinition,
        batch: BatchImport,
        result: BatchResult,
    ) -> None:
        self._rt = rt
        self._view = view
        self._definition = definition
        self._result = result
        self._accepted_before = batch.accepted
        self._dropped = batch.dropped
        self._allows_logins = batch.allow_logins
        self._is_credential = definition is schema.CREDENTIALS
        # Asked after a write, this would make the view keep its writes sorted.
        self._may_have_secrets = not self._is_credential and has_secrets(rt)
        _, self._default_ttl = writes.split_ttl(rt, definition, {}, raw=True)
        self._staged_constraints = _staged_constraints(definition)
        shapes = collection_shapes(rt.schema.collections.values())
        self._colliding_documents = {  # with the names of their collections
            Ref(shapes[name].id, each): name
            for name, ids in batch.colliding_documents.items()
            if name in shapes
            for each in ids
        }
        self.decoder = record_decoder(rt, batch, shapes)
        self.notes = Notes(result.notes)
        self.has_generated_ids = False
        self.accepted: dict[int, Time | None] = {}  # the TTL of each document, by its ID
        self.duplicates = set[Duplicate]()

    def add(self, position: int, line: bytes) -> None:
        self.notes.position = position
        try:
            self._add(self.decoder.decode(line))
        except InvalidRecord as error:
            self._result.rejects[position] = str(error)[:REASON_CHARACTERS_MAX]
        else:
            self._result.rejects.pop(position, None)

    def colliding_id(self, line: bytes) -> int | None:
        """Return the ID of a record if a document that differs from the record has it."""
        doc_id = exported_id(line)
        if doc_id is None or (existing := self._find(doc_id)) is None:
            return None
        try:
            self._require_same(existing, self.decoder.decode(line))
        except InvalidRecord:
            return doc_id
        return None

    def recheck(self, position: int, line: bytes) -> None:
        """Compare the database with a record that an earlier request has accepted."""
        result = self._result
        try:
            record = self.decoder.decode(line)
        except InvalidRecord:
            # The schema has changed, or a credential's document is reported as rejected.
            result.unchecked += 1
            return
        if self._has_expired(record):
            return
        existing = None if record.id is None else self._find(record.id)
        if existing is None:
            may_have_expired = not record.is_exported and self._default_ttl is not None
            if record.id is None or may_have_expired:
                result.unchecked += 1
            else:
                result.deleted += 1
        elif not record.is_exported:
            return
        elif not self._is_credential:
            result.dangling += self._has_lost_reference(existing, record)
            self._find_duplicates(existing)
        elif existing.data["document"] != record.fields["document"]:
            # The record is counted again. A receipt has only the sums of the earlier outcomes.
            if result.repeated:
                result.repeated -= 1
                result.imported -= 1
            else:
                result.existing -= 1
            self.add(position, line)

    def _find_duplicates(self, document: Document) -> None:
        with suppress(QueryError):  # A document whose terms cannot be computed has no entry.
            for index, other in self._view.duplicates_of(self._definition, document):
                first, second = sorted((document.id, other))
                self.duplicates.add(Duplicate(index_text(index), (str(first), str(second))))

    def _has_expired(self, record: Record) -> bool:
        return record.ttl is not None and record.ttl.nanos <= self._view.snapshot_ts * 1000

    def _has_lost_reference(self, existing: Document, record: Record) -> bool:
        """Return whether `existing` names a deleted collection for an ID that `record` can reach.

        For a credential, only the reference to its identity document counts.
        """
        collections = self._rt.schema.collections
        stored = self._references(existing.data)
        lost = {ref.id for ref in stored if ref.coll not in collections}
        return bool(lost) and any(
            ref.id in lost and ref.coll in collections
            for ref in self._references(record.fields) - stored
        )

    def _references(self, fields: Fields) -> set[Ref]:
        return references_in(fields["document"] if self._is_credential else fields)

    def _require_same(self, existing: Document, record: Record) -> None:
        """Raise `InvalidRecord` unless the stored document has the content of `record`."""
        stored: Value = existing.data
        if not record.is_exported:  # Defaults may have added fields.
            stored = {name: existing.data.get(name) for name in record.fields}
        fields = record.fields
        is_same = stored == fields or (
            encode_value(self._as_exported(stored)) == encode_value(fields)  # NaN
        )
        if not is_same or (record.is_exported and existing.ttl != record.ttl):
            raise InvalidRecord(f"another document with the ID {existing.id} exists, and was kept")

    def _as_exported(self, value: Value) -> Value:
        """Return a value with one ID for all deleted collections, which an export cannot name."""
        match value:
            case dict():
                return {name: self._as_exported(item) for name, item in value.items()}
            case list():
                return [self._as_exported(item) for item in value]
            case Ref() if value.coll >= schema.USER_COLLECTION_MIN:
                exists = value.coll in self._rt.schema.collections
                return value if exists else Ref(DELETED_COLLECTION_ID, value.id)
        return value

    def _require_own_references(self, record: Record) -> None:
        """Raise `InvalidRecord` if a reference would lead to a document that is not its target."""
        colliding = self._colliding_documents
        if colliding and (found := colliding.keys() & self._references(record.fields)):
            name, doc_id = min((colliding[each], each.id) for each in found)
            raise InvalidRecord(
                f"it refers to the ID {doc_id} in {name}, whose record was rejected, and another "
                "document may have that ID. If it is the same document, pass --trust-ids."
            )

    def _add(self, record: Record) -> None:
        view = self._view
        coll = self._definition.id
        result = self._result
        # An expired record is compared too, because its credential must not apply to another one.
        if record.id is not None and (existing := self._find(record.id)) is not None:
            has_lost_reference = self._has_lost_reference(existing, record)
            if not (has_lost_reference and self._is_credential):
                result.dangling += has_lost_reference
                self._require_same(existing, record)
                result.existing += 1
                self.accepted[record.id] = existing.ttl
                if record.is_exported:
                    self._find_duplicates(existing)
                return
        if self._has_expired(record):
            result.expired += 1
            self.notes.add(NoteKind.EXPIRED)
            return
        if record.id in self._accepted_before and self._find(record.id) is None:
            result.imported += 1
            result.repeated += 1
            result.deleted += 1
            return
        self._require_own_references(record)
        doc_id = view.free_id(coll) if record.id is None else record.id
        try:
            ttl = (self._put_exported if record.is_exported else self._create)(doc_id, record)
            self._check_logins(record)
        except QueryError as error:
            view.discard_write(coll, doc_id)
            self._rt.epoch += 1
            raise InvalidRecord(failure_reason(error)) from None
        if self._staged_constraints and (written := view.get(coll, doc_id)):
            self._find_duplicates(written)  # They refuse no write until the schema is committed.
        if record.id is None:
            self.has_generated_ids = True
        else:
            self.accepted[doc_id] = ttl
        result.imported += 1
        if ttl is not None:
            expiry_us = min(ttl.micros, 2**63 - 1)
            result.expiring += 1
            result.first_expiry_us = min(expiry_us, result.first_expiry_us or expiry_us)
        for kind, subject in self.decoder.values.notes:
            self.notes.add(kind, subject)

    def _check_logins(self, record: Record) -> None:
        """Delete the secrets of an earlier document with the ID. Raises `QueryError` for a login.

        A credential that was imported can be stored without its document, which would revive it.
        """
        is_login = self._is_credential
        if record.id is not None and self._may_have_secrets:
            identity = Ref(self._definition.id, record.id)
            is_login = delete_secrets(
                self._rt, identity, is_new=True, is_imported=record.is_exported
            )
        if is_login and not self._allows_logins:
            raise QueryError("invalid_request", _REVOKED)

    def _find(self, doc_id: int) -> Document | None:
        coll = self._definition.id
        return None if self._view.is_unused(coll, doc_id) else self._view.get(coll, doc_id)

    def _put_exported(self, doc_id: int, record: Record) -> Time | None:
        definition = self._definition
        if definition.migrations:
            is_wrong = any(kind is NoteKind.WRONG_TYPE for kind, _ in self.decoder.values.notes)
            if lacks_migration(definition, record, self._dropped, has_wrong_type=is_wrong):
                raise InvalidRecord(f"it precedes a migration of the collection. {MIGRATE_EXPORT}")
        document = Document(definition.id, doc_id, None, record.fields, record.ttl, record.ts_us)
        try:
            self._view.put_imported(definition, document, enforce_unique=True)
        except QueryError as error:
            if error.code != "constraint_failure":
                raise
            if self._is_credential:
                raise QueryError(error.code, "Its document already has a credential.") from None
            self._view.put_imported(definition, document, enforce_unique=False)
            self._find_duplicates(document)
            for paths, _ in error.constraint_failures:
                terms = ", ".join(f".{path_text(path)}" for path in paths)
                self.decoder.values.notes.append((NoteKind.DUPLICATE, f"[{terms}]"))
        self._rt.epoch += 1
        return record.ttl

    def _create(self, doc_id: int, record: Record) -> Time | None:
        rt = self._rt
        definition = self._definition
        subject = "the document"
        writes.reject_computed_fields(definition, record.fields, "create", subject)
        fields = writes.apply_defaults(rt, definition, record.fields, "create", subject)
        ttl: Time | None = record.ttl or self._default_ttl
        writes.put(rt, definition, Doc(definition.id, doc_id), fields, ttl, ("create", subject))
        return ttl


def record_decoder(
    rt: Runtime, batch: BatchImport, shapes: dict[str, CollectionShape]
) -> RecordDecoder:
    """Return a decoder that resolves the names of definitions in the database of `rt`."""
    return RecordDecoder(batch, shapes, cache(partial(_definition_id, rt)))


def _definition_id(rt: Runtime, coll: int, name: str) -> int | None:
    found = find_definition(rt, coll, name)
    return None if found is None else found.id


def failure_reason(error: QueryError) -> str:
    """Return the violated constraints of a failed write, or else its message."""
    failures = (
        f"{MESSAGE.join(', ', map(path_text, paths))}: {message}".removeprefix(": ")
        for paths, message in error.constraint_failures
    )
    return MESSAGE.join("; ", failures) or error.message
