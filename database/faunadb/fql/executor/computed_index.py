"""Evaluation of computed fields for indexes, as a pure function of one document.

An index must hold the value that a query reads in the field. A field that fails in a query too is
indexed as null. One that has a value there, which depends on more than the stored fields of its
document or cannot be stored, raises `Unindexable`. That rejects the write or fails the build.

The store calls this for every version that it indexes. On the event loop, an evaluation that is
long or uses a regular expression moves its query to a worker. One that exceeds the limit of a
worker rejects the write. Neither that nor a stack overflow may be indexed as null: the entry
computed when the document is written could then differ from the one computed when it is deleted.
A field that uses a `TransactionTime()` is computed again by the leader, so it has the limits of the
event loop wherever its query runs.
The length of the code is limited when the index is defined (`catalog/validate_collection.py`).

Note: the document is not read from a view. The code runs with a view that rejects every access.
"""

from collections.abc import Iterator, Mapping
from itertools import takewhile
from typing import Any, NoReturn

import msgspec

from faunadb.cache import code_bytes, memoized
from faunadb.errors import QueryError, Unindexable
from faunadb.fql.runtime.budget import STEPS_IN_WORKER, STEPS_ON_LOOP, OverBudget
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.errors import NotIndexable
from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.runtime.state import READ, Compiler, Computing, Runtime
from faunadb.fql.runtime.storable import to_stored
from faunadb.fql.runtime.values import Doc, Lambda
from faunadb.fql.syntax.nodes import Chain, Field, ShortLambda, This, Variable
from faunadb.fql.syntax.parser import parse_lambda
from faunadb.model.schema import CollectionDefinition, Document, Schema
from faunadb.model.values import Time, Value, nested_values, resolved

STEPS_MAX = STEPS_IN_WORKER * 3 // 4  # For one field of one document that is being written.
# A stored document gets a higher limit, because a later release may count slightly more steps for
# it.
STORED_STEPS_MAX = STEPS_IN_WORKER


class _NoReadView:
    """A view that provides the schema and rejects every read and write."""

    bytes_read = bytes_written = transaction_bytes = 0
    cached_reads: Mapping[str, int] = frozendict()
    ancestors = ()
    has_cache = False

    def __init__(self, schema: Schema) -> None:
        self.schema = schema

    def _reject(self, *_: Any, **__: Any) -> NoReturn:
        raise NotIndexable(
            "reads another document, as `!`, `?.`, `??` and a comparison with null do for a "
            "reference. Use only the reference's `id`, or store the value in the document."
        )

    @property
    def snapshot_ts(self) -> int:
        raise NotIndexable("uses the current time. Store the time in the document.")

    def new_id(self) -> int:
        raise NotIndexable("calls `newId`. Store the ID in the document.")

    before_writes_us = snapshot_ts

    @property
    def catalog(self) -> NoReturn:
        self._reject()

    past_reads = catalog
    get = documents = lookups = put = delete = is_empty = has_read_changes = _reject
    free_id = feature_level = audience_bits = saved_writes = rewound = discard_writes = _reject
    secret = database = child = descendants = inspect = at = with_schema_at = _reject

    def scan(self, *_: Any, **__: Any) -> Iterator[Document]:
        self._reject()

    scan_index: Any = scan
    former_holders: Any = scan
    scan_constraint = collections_read = rows = index_rows = totals = probe = search = _reject


class IndexFieldEvaluator(msgspec.Struct, frozen=True):
    """The store's `FieldEvaluator`.

    With `is_on_loop`, `compute` raises `OverBudget` for a field that needs a worker.
    """

    schema: Schema
    compiler: Compiler
    is_on_loop: bool = False

    def compute(
        self, coll: CollectionDefinition, name: str, document: Document, now_us: int
    ) -> Value:
        steps_max = STEPS_MAX if document.ts is None else STORED_STEPS_MAX
        if self.is_on_loop:
            steps_max = STEPS_ON_LOOP
        try:
            return self._evaluate(coll, name, document, now_us, steps_max)[0]
        except OverBudget:
            if self.is_on_loop:
                raise
            reason = (
                f"takes more than {steps_max} steps. Make the document smaller or the field "
                "simpler, or store the value in the document."
            )
        raise QueryError("invalid_request", _failure(coll, name, document, reason))

    def compute_pending(
        self, coll: CollectionDefinition, name: str, document: Document, now_us: int
    ) -> tuple[Value, int]:
        try:
            return self._evaluate(coll, name, document, now_us, STEPS_ON_LOOP)
        except OverBudget:
            reason = (
                "reads `TransactionTime()`, so it is computed during the commit. There it may take "
                f"{STEPS_ON_LOOP} steps, and cannot use a regular expression. Move the costly part "
                "into another computed field, or store `Time.now()`."
            )
        raise QueryError("invalid_request", _failure(coll, name, document, reason))

    def uses_time(
        self, coll: CollectionDefinition, name: str, document: Document, now_us: int
    ) -> bool:
        # A time without a value has the right type, and fails in any operation that needs more.
        unknown = Time.__new__(Time)
        try:
            value = self.compute(coll, name, _with_timestamp(document, now_us, unknown), now_us)
        except AttributeError as error:
            if error.obj is not unknown:
                raise
            return True
        return any(part is unknown for part in nested_values([value]))

    def inputs(self, coll: CollectionDefinition, name: str) -> tuple[tuple[str, ...], ...]:
        return _inputs(self.schema.scope, coll.computed_bodies[name])

    def _evaluate(
        self, coll: CollectionDefinition, name: str, document: Document, now_us: int, steps_max: int
    ) -> tuple[Value, int]:
        """Return the value of a field and the steps that it took. Raises `OverBudget`."""
        schema = self.schema
        if schema.collections.get(coll.id) is not coll:  # The definition is new or staged.
            schema = msgspec.structs.replace(
                schema, collections={**schema.collections, coll.id: coll}
            )
        rt = Runtime(_NoReadView(schema), Context(), self.compiler, steps_left=steps_max)
        rt.effect_limit = READ
        rt.effect_scope = "computed fields"
        body = coll.computed_bodies[name]
        rt.computing = Computing(body)
        doc = Doc(coll.id, document.id)
        doc.version, doc.epoch = (
            _with_timestamp(document, now_us, Time.from_micros(now_us)),
            rt.epoch,
        )
        try:
            code = self.compiler.function(body, f"*computed_field:{coll.name}:{name}*")
            value = _stored(rt, rt.call(Lambda(code, []), [doc]))
        except QueryError:
            value = None
        except NotIndexable as error:
            message = _failure(coll, name, document, str(error))
            raise Unindexable(message, name, is_stored=document.ts is not None) from None
        return value, steps_max - rt.steps_left


def _stored(rt: Runtime, value: Any) -> Value:
    try:
        stored: Value = to_stored(rt, value)
    except QueryError as error:
        remedy = "".join(f" {hint}" for hint in error.hints)
        raise NotIndexable(f"has a value that cannot be stored. {error}{remedy}") from None
    return stored


def _failure(coll: CollectionDefinition, name: str, document: Document, reason: str) -> str:
    return (
        f"Collection {coll.name} cannot index the document with id {document.id}: its "
        f"computed field {name} {reason}"
    )


@memoized(lambda _, body: code_bytes(body))
def _inputs(database: int, body: str) -> tuple[tuple[str, ...], ...]:
    """Return the path of each use of a field's argument. Any other use can read all fields.

    A variable that shadows the argument counts too, which can only add paths.

    >>> _inputs(0, "doc => doc.a.b.toDate() == doc.c"), _inputs(0, "doc => doc[doc.key]")
    ((('a', 'b'), ('c',)), ((), ('key',)))
    """
    function = parse_lambda(body)
    names = []
    if not isinstance(function, ShortLambda):
        if function.variadic is not None:
            return ((),)
        names = [parameter.name for parameter in function.parameters]
    found = list(walk_nodes(function.body))
    links = {id(node.base): node.links for node in found if isinstance(node, Chain)}
    paths = set()
    for node in found:
        is_this = isinstance(node, This) and isinstance(function, ShortLambda)
        if is_this or (isinstance(node, Variable) and node.name in names):
            fields: Any = takewhile(lambda link: isinstance(link, Field), links.get(id(node), ()))
            path = tuple([field.name for field in fields])
            paths.add(path[1:] if path[:1] == ("data",) else path)
    return tuple(sorted(paths))


def _with_timestamp(document: Document, now_us: int, time: Time) -> Document:
    if document.ts is not None:
        return document
    data = {k: resolved(value, time) for k, value in document.data.items()}
    return msgspec.structs.replace(document, ts=now_us, data=data)
