"""The value of a computed field for an index: pure, from one document alone.

No reads, no functions of the schema, no other computed field, no `ts`, no time of day; whatever
fails is null (schema.md §3). The store calls this for every version that it indexes, on the event
loop: what takes too long, as a regular expression may that nobody can interrupt, refuses the write.

Neither that nor a stack that is too small is a value: one document would have one entry where it
was written and another where it is deleted.

Trap: the document is not in the view, so the view that the code sees refuses everything.
"""

from collections.abc import Callable, Iterator
from typing import Any, NoReturn

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.runtime.budget import STEPS_OFF_LOOP, OverBudget
from faunadb.fql.runtime.state import READ, Compiler, Context, Doc, Lambda, Runtime
from faunadb.fql.runtime.storable import to_stored
from faunadb.model.schema import CollectionDefinition, Document, Schema
from faunadb.model.values import Time, Value, resolved

STEPS_MAX = STEPS_OFF_LOOP * 3 // 4  # for one field of one document
STORED_STEPS_MAX = STEPS_OFF_LOOP  # the next version may count a little more for what is there


class _NoReadView:
    """A view of nothing."""

    bytes_read = 0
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

    get = was_deleted = put = delete = is_empty = _reject
    new_id = free_id = _reject
    secret = database = child = _reject

    def scan(self, *_: Any, **__: Any) -> Iterator[Document]:
        self._reject()

    scan_index: Any = scan


def index_field_evaluator(
    schema: Schema, compiler: Compiler
) -> Callable[[CollectionDefinition, str, Document, int], Value]:
    """Return the function that the store calls for indexed computed fields."""

    def compute(coll: CollectionDefinition, name: str, document: Document, now_us: int) -> Value:
        field = next(field for field in coll.computed_fields if field.name == name)
        steps_max = STEPS_MAX if document.ts is None else STORED_STEPS_MAX
        rt = Runtime(_NoReadView(schema), Context(), compiler, steps_left=steps_max)
        rt.effect_limit, rt.effect_scope, rt.computing = READ, "computed fields", 1
        doc = Doc(coll.id, document.id)
        doc.version, doc.epoch = _with_timestamp(document, now_us), rt.epoch
        try:
            code = compiler.function(field.body, f"*computed_field:{coll.name}:{name}*")
            stored: Value = to_stored(rt, rt.call(Lambda(code, []), [doc]))
        except QueryError:
            return None
        except OverBudget:
            raise QueryError(
                "invalid_request",
                f"Collection {coll.name} cannot index the document with id {document.id}: its "
                f"computed field {name} takes more than {steps_max} steps. Make the document "
                "smaller or the field simpler, or store the value in the document.",
            ) from None
        return stored

    return compute


def _with_timestamp(document: Document, now_us: int) -> Document:
    if document.ts is not None:
        return document
    data = {k: resolved(value, Time.from_micros(now_us)) for k, value in document.data.items()}
    return msgspec.structs.replace(document, ts=now_us, data=data)
