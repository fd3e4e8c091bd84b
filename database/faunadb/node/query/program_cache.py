"""Decoding and compilation of queries, with two caches.

Compiled programs are cached by query text, argument names and schema version. In addition, the
decoded request is kept from its first use to its second: a member prepares each query once to route
it and once to evaluate it.

Note: whether a program is read-only depends on the schema, for example on the bodies of the
functions that it calls. The schema version must therefore be part of every cache key.
"""

from collections.abc import Callable
from typing import Any

import msgspec

from faunadb.cache import CACHE_BYTES_DEFAULT, SizedCache, code_bytes, text_bytes
from faunadb.errors import QueryError
from faunadb.fql.compile import compile_query
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.compile_budget import check_compilable
from faunadb.fql.runtime.program import Program
from faunadb.fql.syntax.error_summary import SourceText, summary
from faunadb.fql.typecheck.arguments import argument_types
from faunadb.fql.typecheck.checker import TypeCheckResult, type_query
from faunadb.fql.wire.request_body import InvalidTemplateValue, decode_request
from faunadb.fql.wire.tagged import Format
from faunadb.model.codec import QueryResponse
from faunadb.model.schema import Schema
from faunadb.node.query.internal_error import INTERNAL_ERROR_RESPONSE, INTERNAL_ERRORS
from faunadb.node.query.request import Query
from faunadb.node.query.responses import error_response

PROGRAMS_CACHED_MAX = 4096
PREPARED_KEPT_MAX = 256  # covers reads waiting for a read point
PREPARED_BYTES_MAX = 16 * 1024 * 1024
_PREPARED_BYTES_PER_BODY_BYTE = 400  # the decoded values, and a program that may have been evicted
BODY_BYTES_ON_LOOP_MAX = 64 * 1024  # decoding a larger body would exceed the step budget

_FORMATS = {form.value: form for form in Format}


class PreparedQuery(msgspec.Struct, frozen=True):
    """A query compiled for one schema version, with its decoded values and arguments."""

    text: str
    program: Program
    values: tuple[Any, ...]
    arguments: dict[str, Any]
    format: Format
    checked: TypeCheckResult | None = None  # None if type checking is off


_Entry = tuple[bytes, tuple[Any, ...], PreparedQuery | QueryResponse]  # body, key, result
_ProgramKey = tuple[str, tuple[str, ...], int, int]  # text, argument names, database, version


class ProgramCache:
    """Prepares queries for evaluation. `on_internal_error` is called if the compiler crashes."""

    def __init__(
        self,
        on_internal_error: Callable[[Exception], object],
        programs_max: int = PROGRAMS_CACHED_MAX,
        bytes_max: int = CACHE_BYTES_DEFAULT,
    ) -> None:
        self._on_internal_error = on_internal_error
        self._programs = SizedCache[_ProgramKey, Program](bytes_max, programs_max)
        # Keyed by `id(body)`. Each entry references its body, so the ID cannot be reused.
        self._prepared = SizedCache[int, _Entry](PREPARED_BYTES_MAX, PREPARED_KEPT_MAX)

    @property
    def size_bytes(self) -> int:
        """The estimated memory of the compiled programs."""
        return self._programs.size_bytes

    def prepare(
        self,
        query: Query,
        schema: Schema,
        budget: Budget,
        *,
        typechecked: bool = False,
        sees_schema: bool = True,
        is_last_use: bool = False,
    ) -> PreparedQuery | QueryResponse:
        """Decode and compile a query, or return an error response if it does not compile.

        `typechecked` is the database's setting, which applies if the query does not specify one.
        `sees_schema` is false if type errors must not reveal the definitions to the caller.
        With `is_last_use`, the decoded request is not kept for another call.
        Raises `InvalidRequest` for a malformed body, and `OverBudget` if `budget` does not allow
        compiling the query or analysing the functions that it may call.
        """
        typecheck = typechecked if query.typecheck_unspecified else query.typecheck
        key = (query.format, typecheck, sees_schema or not typecheck, schema.scope, schema.version)
        body = query.body
        cached = self._prepared.pop(id(body))
        if cached is not None and cached[1] == key:
            return cached[2]
        try:
            prepared = self._prepare(
                query, schema, budget, typecheck=typecheck, sees_schema=sees_schema
            )
        except INTERNAL_ERRORS as error:
            # Routing compiles a query before `QueryEngine.execute` and its handler are involved.
            self._on_internal_error(error)
            prepared = INTERNAL_ERROR_RESPONSE
        if is_last_use or is_large(query):
            return prepared  # large queries run in a worker, which prepares them only once
        size_bytes = _PREPARED_BYTES_PER_BODY_BYTE * len(body)
        if size_bytes < PREPARED_BYTES_MAX // 4:  # otherwise it would evict too many others
            self._prepared.put(id(body), (body, key, prepared), size_bytes)
        return prepared

    def clear(self) -> None:
        """Discard all programs, after leadership is lost.

        A program may have been compiled for a schema that never commits. The next leader can issue
        the same timestamp, and therefore the same version, for a different schema.
        """
        self._programs.clear()
        self._prepared.clear()

    def _prepare(
        self, query: Query, schema: Schema, budget: Budget, *, typecheck: bool, sees_schema: bool
    ) -> PreparedQuery | QueryResponse:
        form, text = _FORMATS[query.format], ""
        try:
            request = decode_request(query.body, form)
            text = request.text
            program = self._compile(text, schema, tuple(request.arguments), budget)
            checked = None
            if typecheck:
                types = argument_types(request)
                checked = type_query(text, types, schema, budget, sees_schema=sees_schema)
        except QueryError as error:
            text = error.text if isinstance(error, InvalidTemplateValue) else text
            return error_response(error, summary(error, SourceText(text)), form, schema.version)
        return PreparedQuery(text, program, request.values, request.arguments, form, checked)

    def _compile(
        self, text: str, schema: Schema, names: tuple[str, ...], budget: Budget
    ) -> Program:
        check_compilable(text, budget)
        key, programs = (text, names, schema.scope, schema.version), self._programs
        program = programs.get(key)
        if program is None:
            program = compile_query(text, schema, names, budget)
            size_bytes = code_bytes(text) + text_bytes(*names)
            if size_bytes < programs.bytes_max // 4:
                programs.put(key, program, size_bytes)
        return program


def is_large(query: Query) -> bool:
    """Return whether the query's body is too large to decode on the event loop."""
    return len(query.body) > BODY_BYTES_ON_LOOP_MAX
