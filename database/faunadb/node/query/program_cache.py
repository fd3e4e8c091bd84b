"""Decoding and compilation of queries, with two caches.

Compiled programs are cached by query text, argument names and schema version. In addition, the
decoded request is kept from its first use to its second: a member prepares each query once to route
it and once to evaluate it.

Note: whether a program is read-only depends on the schema, for example on the bodies of the
functions that it calls. The schema version must therefore be part of every cache key.
"""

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
PREPARED_KEPT_MAX = 256  # covers reads waiting for a read point; at most 16 MiB of bodies
BODY_BYTES_ON_LOOP_MAX = 64 * 1024  # decoding a larger body would exceed the step budget
PUNCTUATION_ON_LOOP_MAX = 4096  # each comma, dot or bracket takes microseconds to compile
_FORMATS = {form.value: form for form in Format}
_DELETE_WORD_CHARS = dict.fromkeys(map(ord, string.ascii_letters + string.digits + "_ "))


class PreparedQuery(msgspec.Struct, frozen=True):
    """A query compiled for one schema version, with its decoded values and arguments."""

    text: str
    program: Program
    values: tuple[Any, ...]
    arguments: dict[str, Any]
    format: Format
    checked: TypeCheckResult | None = None  # None if type checking is off


_Entry = tuple[bytes, tuple[Any, ...], PreparedQuery | QueryResponse]  # body, key, result


class ProgramCache:
    """Prepares queries for evaluation. `on_internal_error` is called if the compiler crashes."""

    def __init__(
        self,
        on_internal_error: Callable[[Exception], object],
        programs_max: int = PROGRAMS_CACHED_MAX,
    ) -> None:
        self._on_internal_error = on_internal_error
        self._compile = lru_cache(programs_max)(_compile)
        # Keyed by `id(body)`. Each entry references its body, so the ID cannot be reused.
        self._prepared: OrderedDict[int, _Entry] = OrderedDict()
        self._schema_key = _SchemaKey.of(EMPTY_SCHEMA)  # for the most recently used schema

    def prepare(
        self,
        query: Query,
        schema: Schema,
        steps_max: int = STEPS_ON_LOOP,
        *,
        typechecked: bool = False,
    ) -> PreparedQuery | QueryResponse:
        """Decode and compile a query, or return an error response if it does not compile.

        `typechecked` is the database's setting, which applies if the query does not specify one.
        Raises `InvalidRequest` for a malformed body, and `OverBudget` for a query that is too long
        to compile on the event loop.
        """
        typecheck = typechecked if query.typecheck_unspecified else query.typecheck
        key = (query.format, typecheck, schema.scope, schema.version)
        body = query.body
        cached = self._prepared.pop(id(body), None)
        if cached is not None and cached[1] == key:
            return cached[2]
        try:
            prepared = self._prepare(query, schema, steps_max, typecheck=typecheck)
        except INTERNAL_ERRORS as error:
            # Routing compiles a query before `QueryEngine.execute` and its handler are involved.
            self._on_internal_error(error)
            prepared = INTERNAL_ERROR_RESPONSE
        if is_large(query):
            return prepared  # large queries run in a worker, which prepares them only once
        if len(self._prepared) >= PREPARED_KEPT_MAX:
            self._prepared.popitem(last=False)
        self._prepared[id(body)] = body, key, prepared
        return prepared

    def clear(self) -> None:
        """Discard all programs, after leadership is lost.

        A program may have been compiled for a schema that never commits. The next leader can issue
        the same timestamp, and therefore the same version, for a different schema.
        """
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
    """Return whether the query's body is too large to decode on the event loop."""
    return len(query.body) > BODY_BYTES_ON_LOOP_MAX


def _is_long(text: str) -> bool:
    """Return whether compiling would block the event loop. Punctuation approximates the cost."""
    limit = PUNCTUATION_ON_LOOP_MAX
    return len(text) > limit and len(text.translate(_DELETE_WORD_CHARS)) > limit


class _SchemaKey(tuple[int, int]):  # noqa: SLOT001 - tuple subclasses cannot have non-empty slots
    """A cache key that carries a schema and compares by its (scope, version)."""

    schema: Schema

    @classmethod
    def of(cls, schema: Schema) -> "_SchemaKey":
        key = cls((schema.scope, schema.version))
        key.schema = schema
        return key


def _compile(text: str, key: _SchemaKey, names: tuple[str, ...]) -> Program:
    return compile_query(text, key.schema, names)
