"""The hidden documents in which a database remembers the progress of imports."""

import hashlib
from collections.abc import Sequence

import msgspec

from faunadb.fql.runtime.view import View
from faunadb.model.schema import CollectionDefinition, SystemCollection
from faunadb.model.values import Fields, Time

RECEIPT_DAYS = 30
RECEIPTS = SystemCollection.IMPORT_RECEIPT


def put_receipt(view: View, coll: CollectionDefinition, doc_id: int, fields: Fields) -> None:
    ttl = Time.from_micros(view.snapshot_ts + RECEIPT_DAYS * 86_400_000_000)
    view.catalog.put_definition(RECEIPTS, doc_id, {"name": coll.name, **fields, "ttl": ttl})


def receipt_id(coll: CollectionDefinition, names: list[str], lines: Sequence[bytes]) -> int:
    """Hash a batch or a file name. A collection that was created again has another ID."""
    header = msgspec.json.encode([coll.id, *names])
    digest = hashlib.sha256(b"\n".join([header, *lines])).digest()
    return int.from_bytes(digest[:8]) >> 1
