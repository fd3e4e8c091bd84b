"""The recognition of logins, which are admitted and scheduled apart from other queries.

All visitors of an application share one public key, so only its text sets a login apart from an
attack. With a user-defined role, a login is therefore a plain call of a function that handles
passwords. It contains no code of the caller, and costs only what that function costs. A key with a
built-in role is trusted, so it is enough that its query mentions such a function.

Invariants: a query counts as a login only by the syntax tree of the parser that also compiles it.
This runs before a request is admitted, so the amount of text that is parsed has a limit. The result
never affects what a query may do.
"""

import re
import sys
from collections.abc import Collection, Iterable, Sequence

import msgspec

from faunadb.cache import MEMO, text_bytes
from faunadb.errors import InvalidRequest, QueryError
from faunadb.fql.runtime.compile_budget import punctuation_count
from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.parser import parse_lambda, parse_query
from faunadb.fql.wire.request_body import DecodedQuery, decode_request
from faunadb.fql.wire.tagged import Format, ModuleArgument, RequestValue
from faunadb.model.schema import FunctionDefinition, Schema

LOGIN_BYTES_MAX = 2048  # of the request's body
LOGIN_PUNCTUATION_MAX = 256  # of its text; parsing this much takes about a millisecond
LOGIN_CODE_CHARS_MAX = 16 * 1024  # of all the functions that are parsed for one request
_NAMES_MAX = 1024  # that one search follows
_WORD = re.compile(r"[\w']+")
_PASSWORD_WORDS = frozenset({"login", "verify", "Credential", "Credentials"})
_SELECTIONS_MAX = 2  # levels of fields in the result, each of which can read a document


class Mentions(msgspec.Struct, frozen=True):
    """Whether some code hashes a password itself, and the names that it refers to."""

    hashes_password: bool = False
    names: tuple[str, ...] = ()


class ParsedRequest(msgspec.Struct, frozen=True):
    """A decoded request and the syntax tree of its text."""

    request: DecodedQuery
    tree: nodes.Block


def parse_request(
    body: bytes, form: str, punctuation_max: int = sys.maxsize
) -> ParsedRequest | None:
    """Parse the body of a query. Return None if it is invalid or exceeds `punctuation_max`."""
    try:
        request = decode_request(body, Format(form))
        if punctuation_count(request.text) > punctuation_max:
            return None
        return ParsedRequest(request, parse_query(request.text, placeholders=len(request.values)))
    except (InvalidRequest, QueryError, RecursionError):
        return None


def has_login_words(text: str, schema: Schema) -> bool:
    """Return False if `text` names nothing that handles passwords, and so need not be parsed."""
    words = dict.fromkeys(_WORD.findall(text))
    if not _PASSWORD_WORDS.isdisjoint(words):
        return True
    return handles_passwords(words, schema, LOGIN_CODE_CHARS_MAX) is not False


def is_login(body: bytes, form: str, schema: Schema, *, is_trusted: bool) -> bool:
    """Return whether a query is a login. `is_trusted` means that its key has a built-in role."""
    parsed = parse_request(body, form, LOGIN_PUNCTUATION_MAX)
    if parsed is None:
        return False
    found = _mentions(parsed.tree) if is_trusted else Mentions(names=(plain_call(parsed),))
    return found.hashes_password or bool(
        handles_passwords(found.names, schema, LOGIN_CODE_CHARS_MAX)
    )


def plain_call(parsed: ParsedRequest) -> str:
    """Return the name of the function if a query only calls it with data, and otherwise "".

    The query may bind data with `let`, as generated clients do, and select fields of the result.
    """
    request = parsed.request
    if _contains_module([*request.values, request.arguments]):
        return ""
    variables = set(request.arguments)
    expression: nodes.Node = parsed.tree
    while True:
        match expression:
            case nodes.Tuple(elements=[inner]):
                expression = inner
            case nodes.Block(statements=[*statements, last]):
                for statement in statements:
                    if not isinstance(statement, nodes.Let) or not _binds_data(statement):
                        return ""
                    variables.add(statement.name)
                expression = last
            case _:
                return _called_name(expression, variables)


def handles_passwords(
    names: Iterable[str], schema: Schema, chars_max: int = sys.maxsize
) -> bool | None:
    """Return whether one of the named functions, or one that they refer to, hashes a password.

    Return None if that takes parsing more than `chars_max` characters. The next call continues
    where this one has stopped. A function that is longer by itself is skipped.
    """
    pending = list(names)
    seen = set[int]()
    parsed_chars = 0
    for name in pending:
        function = schema.names.get(name)
        if not isinstance(function, FunctionDefinition) or function.id in seen:
            continue
        seen.add(function.id)
        body = function.body
        if len(body) > chars_max:
            continue
        key = Mentions, schema.scope, body
        if (found := MEMO.get(key)) is None:
            parsed_chars += len(body)
            if parsed_chars > chars_max:
                return None
            found = _stored_mentions(body)
            MEMO.put(key, found, 2 * text_bytes(body))
        if found.hashes_password:
            return True
        pending += found.names[: max(0, _NAMES_MAX - len(pending))]
    return False


def _called_name(expression: nodes.Node, variables: Collection[str]) -> str:
    selections = 0
    if isinstance(expression, nodes.Project) and _only_selects(expression.entries):
        expression = expression.base
        selections = 1
    match expression:
        case nodes.Chain(base=nodes.Variable(name=name), links=[nodes.Call() as call, *links]):
            selections += sum(isinstance(link, nodes.Field) for link in links)
            if (
                name not in variables
                and selections <= _SELECTIONS_MAX
                and all(isinstance(link, nodes.Field | nodes.Bang) for link in links)
                and all(_is_data(argument, variables) for argument in call.arguments)
            ):
                return name
    return ""


def _only_selects(entries: Sequence[nodes.Entry]) -> bool:
    """Return whether each entry of a projection is a different field, without further code."""
    fields = set[str]()
    for entry in entries:
        match entry.value:
            case nodes.Chain(base=nodes.This(), links=[nodes.Field(name=name)]):
                fields.add(name)
    return len(fields) == len(entries)


def _binds_data(binding: nodes.Let) -> bool:
    """Return whether a `let` is as cheap as its text is short.

    A variable in the value could double the data with each binding, and an intersection of unions
    could do the same to the type.
    """
    multiplies = any(isinstance(node, nodes.TypeIntersection) for node in walk_nodes(binding.type))
    return not multiplies and _is_data(binding.value, ())


def _is_data(expression: nodes.Expr, variables: Collection[str]) -> bool:
    match expression:
        case nodes.Literal() | nodes.Placeholder():
            return True
        case nodes.Variable(name=name):
            return name in variables
        case nodes.Array(elements=elements) | nodes.Tuple(elements=elements):
            return all(_is_data(element, variables) for element in elements)
        case nodes.Object(entries=entries):
            return all(_is_data(entry.value, variables) for entry in entries)
    return False


def _contains_module(value: RequestValue) -> bool:
    """Return whether a value names a function or another module, which a callee might call."""
    if isinstance(value, dict):
        return any(map(_contains_module, value.values()))
    if isinstance(value, list):
        return any(map(_contains_module, value))
    return isinstance(value, ModuleArgument)


def _mentions(tree: nodes.Node) -> Mentions:
    names: dict[str, None] = {}
    for node in walk_nodes(tree):
        match node:
            case (
                nodes.Method(name="login" | "verify")
                | nodes.Chain(
                    base=nodes.Variable(name="Credential" | "Credentials"),
                    links=[nodes.Method(name="create"), *_],
                )
            ):
                return Mentions(hashes_password=True)
            case nodes.Variable(name=name):
                names[name] = None
    return Mentions(names=tuple(names))


def _stored_mentions(body: str) -> Mentions:
    try:
        return _mentions(parse_lambda(body))
    except (QueryError, RecursionError):
        return Mentions()
