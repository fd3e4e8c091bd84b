"""x"""

import string
from collections import OrderedDict
from collections.abc import Callable
from functools import lru_cache
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.compile import compile_query
from faunadb.fql.runtime.budget import STEPS_ON_LOOP, OverBudget
from faunadb.fql.runtime.program import Program
from faunadb.fql.syntax.error_summary import SourceText, summary
from faunadb.fql.typecheck.checker import TypeCheckResult, type_query
from faunadb.fql.wire.request_body import InvalidTemplateValue, decode_request
from faunadb.fql.wire.tagged import Format
from faunadb.model.codec import QueryResponse
from faunadb.model.schema import EMPTY_SCHEMA, Schema
from faunadb.node.query.internal_error import INTERNAL_ERROR_RESPONSE, INTERNAL_ERRORS
from faunadb.node.query.request import Query
from faunadb.node.query.responses import error_response

PROGRAMS_CACHED_MAX = 4096
PREPARED_KEPT_MAX = 256  # reads that wait for their read point: 16 MiB of bodies at most
BODY_BYTES_ON_LOOP_MAX = 64 * 1024  # decoding a larger one takes longer than the step budget
TEXT_MARKS_ON_LOOP_MAX = 4096  # commas, dots, brackets: compiling takes microseconds for each
_FORMATS = {form.value: form for form in Format}
_NO_MARKS = dict.fromkeys(map(ord, string.ascii_letters + string.digits + "_ "))


class PreparedQuery(msgspec.Struct, frozen=True):
    """A query that is compiled for one schema, with its values."""

    text: str
    program: Program
    values: tuple[Any, ...]
    arguments: dict[str, Any]
    format: Format
    checked: TypeCheckResult | None = None  # where types are checked


_Entry = tuple[bytes, tuple[Any, ...], PreparedQuery | QueryResponse]  # body, key, result


class ProgramCache:
    def __init__(self, on_internal_error: Callable[[Exception], object]) -> None:
        self._on_internal_error = on_internal_error
        self._compile = lru_cache(PROGRAMS_CACHED_MAX)(_compile)
        # By the id of the body, which is held here and so keeps its id.
        self._prepared: OrderedDict[int, _Entry] = OrderedDict()
        self._schema_key = _SchemaKey.of(EMPTY_SCHEMA)  # of the schema that was asked for last

    def prepare(
        self,
        query: Query,
        schema: Schema,
        steps_max: int = STEPS_ON_LOOP,
        *,
        typechecked: bool = False,
    ) -> PreparedQuery | QueryResponse:
        """Decode and compile; what does not compile is answered.

        Raises `InvalidRequest`, and `OverBudget` for a text that is too long for the event loop.

        `typechecked` is the database's setting, for a query that says nothing itself.

        The member that takes a query asks twice, whether it only reads and then to evaluate it:
        the answer is kept for the second time.
        """
        typecheck = typechecked if query.typecheck_unspecified else query.typecheck
        key = (query.format, typecheck, schema.scope, schema.version)
        body = query.body
        known = self._prepared.pop(id(body), None)
        if known is not None and known[1] == key:
            return known[2]
        try:
            prepared = self._prepare(query, schema, steps_max, typecheck=typecheck)
        except INTERNAL_ERRORS as error:
            # Routing compiles a query before `QueryEngine.answer` and its handler are involved.
            self._on_internal_error(error)
            prepared = INTERNAL_ERROR_RESPONSE
        if is_large(query):
            return prepared  # in a worker, which asks once
        if len(self._prepared) >= PREPARED_KEPT_MAX:
            self._prepared.popitem(last=False)
        self._prepared[id(body)] = body, key, prepared
        return prepared

    def clear(self) -> None:
        """Forget all programs: those of schemas that never commit may share a version with one
        that does, because the next leader may issue the same timestamp."""
        self._compile.cache_clear()
        self._prepared.clear()

    def _prepare(
        self, query: Query, schema: Schema, steps_max: int, *, typecheck: bool
    ) -> PreparedQuery | QueryResponse:
        form, text = _FORMATS[query.format], ""
        try:
            request = decode_request(query.body, form)
            text = request.text
            if steps_max <= STEPS_ON_LOOP and _is_long(text):
                raise OverBudget
            program = self._compile(text, self._key(schema), tuple(request.arguments))
            checked = type_query(request, schema) if typecheck else None
        except QueryError as error:
            text = error.text if isinstance(error, InvalidTemplateValue) else text
            return error_response(error, summary(error, SourceText(text)), form, schema.version)
        return PreparedQuery(text, program, request.values, request.arguments, form, checked)

    def _key(self, schema: Schema) -> "_SchemaKey":
        if self._schema_key.schema is not schema:
            self._schema_key = _SchemaKey.of(schema)
        return self._schema_key


def is_large(query: Query) -> bool:
    """Return whether the mere decoding belongs into a worker."""
    return len(query.body) > BODY_BYTES_ON_LOOP_MAX


def _is_long(text: str) -> bool:
    """Return whether compiling takes longer than a turn of the event loop; strings are quick."""
    most = TEXT_MARKS_ON_LOOP_MAX
    return len(text) > most and len(text.translate(_NO_MARKS)) > most


class _SchemaKey(tuple[int, int]):  # noqa: SLOT001 - a tuple cannot have any
    """A schema as part of a cache key: equal for equal (scope, version)."""

    schema: Schema

    @classmethod
    def of(cls, schema: Schema) -> "_SchemaKey":
        made = cls((schema.scope, schema.version))
        made.schema = schema
        return made


def _compile(text: str, key: _SchemaKey, names: tuple[str, ...]) -> Program:
    return compile_query(text, key.schema, names)
