"""The batches of `--dry-run`, which are decoded on the client and never sent.

The collections may not exist yet, so the server could not evaluate them.
"""

import time
from collections.abc import Mapping, Sequence

from faunadb.errors import QueryError
from faunadb.fql.importing.messages import (
    BatchImport,
    BatchResult,
    CollectionShape,
    InvalidRecord,
    NoteKind,
    Notes,
)
from faunadb.fql.importing.records import RecordDecoder
from faunadb.store.writes.document_writes import encode_document


def check_batch(
    collections: Mapping[str, CollectionShape], batch: BatchImport, lines: Sequence[bytes]
) -> BatchResult:
    """Return the result of an import into an empty collection without constraints."""
    decoder = RecordDecoder(batch, collections, lambda _coll, _name: 0)
    result = BatchResult(consumed=len(lines))
    notes = Notes()
    now_ns = time.time_ns()
    for notes.position, line in enumerate(lines):
        try:
            record = decoder.decode(line)
            encode_document(record.fields, record.ttl)
            if not record.is_exported:
                decoder.check_given_fields(record.fields)
        except (InvalidRecord, QueryError) as error:
            result.rejects[notes.position] = str(error)
            continue
        if record.ttl is not None and record.ttl.nanos <= now_ns:
            result.expired += 1
            notes.add(NoteKind.EXPIRED)
            continue
        result.imported += 1
        for kind, subject in decoder.values.notes:
            notes.add(kind, subject)
    result.notes = notes.all()
    result.missing_collections = sorted(decoder.values.missing_collections)
    return result
