"""Evaluation of computed fields for indexes, as a pure function of one document.

The field may not read, call user-defined functions, or use other computed fields, `ts` or the
current time. An evaluation that fails is indexed as null.

The store calls this for every version that it indexes. On the event loop, an evaluation that is
long or uses a regular expression moves its query to a worker. One that exceeds the limit of a
worker rejects the write. Neither that nor a stack overflow may be indexed as null: the entry
computed when the document is written could then differ from the one computed when it is deleted.
The use of a named time zone also rejects the write.
The length of the code is limited when the index is defined (`catalog/validate_collection.py`).

Note: the document is not read from a view. The code runs with a view that rejects every access.
"""

from collections.abc import Callable, Iterator
from typing import Any, NoReturn

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.runtime.budget import STEPS_IN_WORKER, STEPS_ON_LOOP, OverBudget
from faunadb.fql.runtime.state import READ, Compiler, Context, Doc, Lambda, Runtime
from faunadb.fql.runtime.storable import to_stored
from faunadb.model.schema import CollectionDefinition, Document, Schema
from faunadb.model.values import Time, Value, resolved

STEPS_MAX = STEPS_IN_WORKER * 3 // 4  # For one field of one document that is being written.
# A stored document gets a higher limit, because a later release may count slightly more steps for
# it.
STORED_STEPS_MAX = STEPS_IN_WORKER


class NotIndexable(Exception):
    """Another release could compute another value. The text follows the name of the field."""


class _NoReadView:
    """A view that provides the schema and rejects every read and write."""

    bytes_read = bytes_written = 0
    ancestors = ()

    def __init__(self, schema: Schema) -> None:
        self.schema = schema

    def _reject(self, *_: Any, **__: Any) -> NoReturn:
        raise QueryError("invalid_effect", "An indexed computed field cannot read the database.")

    @property
    def snapshot_ts(self) -> int:
        self._reject()

    @property
    def catalog(self) -> NoReturn:
        self._reject()

    get = documents = lookups = put = delete = is_empty = _reject
    new_id = free_id = feature_level = _reject
    secret = database = child = descendants = inspect = at = with_schema_at = _reject

    def scan(self, *_: Any, **__: Any) -> Iterator[Document]:
        self._reject()

    scan_index: Any = scan
    rows = index_rows = totals = probe = search = _reject


def index_field_evaluator(
    schema: Schema, compiler: Compiler, *, is_on_loop: bool = False
) -> Callable[[CollectionDefinition, str, Document, int], Value]:
    """Return the function that the store calls to evaluate an indexed computed field.

    With `is_on_loop`, the function raises `OverBudget` for a field that needs a worker.
    """

    def compute(coll: CollectionDefinition, name: str, document: Document, now_us: int) -> Value:
        field = next(field for field in coll.computed_fields if field.name == name)
        steps_max = STEPS_MAX if document.ts is None else STORED_STEPS_MAX
        if is_on_loop:
            steps_max = STEPS_ON_LOOP
        seen = schema
        if schema.collections.get(coll.id) is not coll:  # The definition is new or staged.
            seen = msgspec.structs.replace(
                schema, collections={**schema.collections, coll.id: coll}
            )
        rt = Runtime(_NoReadView(seen), Context(), compiler, steps_left=steps_max)
        rt.effect_limit = READ
        rt.effect_scope = "computed fields"
        rt.computing = 1
        doc = Doc(coll.id, document.id)
        doc.version, doc.epoch = _with_timestamp(document, now_us), rt.epoch
        try:
            code = compiler.function(field.body, f"*computed_field:{coll.name}:{name}*")
            stored: Value = to_stored(rt, rt.call(Lambda(code, []), [doc]))
        except QueryError:
            return None
        except OverBudget:
            if is_on_loop:
                raise
            reason = (
                f"takes more than {steps_max} steps. Make the document smaller or the field "
                "simpler, or store the value in the document."
            )
        except NotIndexable as error:
            reason = str(error)
        else:
            return stored
        raise QueryError(
            "invalid_request",
            f"Collection {coll.name} cannot index the document with id {document.id}: its "
            f"computed field {name} {reason}",
        )

    return compute


def _with_timestamp(document: Document, now_us: int) -> Document:
    if document.ts is not None:
        return document
    data = {k: resolved(value, Time.from_micros(now_us)) for k, value in document.data.items()}
    return msgspec.structs.replace(document, ts=now_us, data=data)
