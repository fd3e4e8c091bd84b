"""The recognition of logins, which are admitted and scheduled apart from other queries.

All visitors of an application share one public key, so only its text sets a login apart from an
attack. With a user-defined role, a login is therefore a plain call of a function that handles
passwords. It contains no code of the caller. A key with a built-in role is trusted, so it is enough
that its query mentions such a function.

Before admission, `has_login_words` only compares words with what is already known, and errs towards
a login. `is_login` decides afterwards, in the tenant's own turn. `LoginBudget` then limits the work
that even a plain call can cause.

Invariants: a query stays a login only by the syntax tree of the parser that also compiles it. The
result never affects what a query may do.
"""

import re
from collections.abc import Callable, Collection, Iterable, Sequence

import msgspec

from faunadb.cache import memoized, text_bytes
from faunadb.errors import InvalidRequest, LoginOverBudget, QueryError
from faunadb.fql.runtime.compile_budget import is_long
from faunadb.fql.runtime.login_budget import LoginBudget
from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.parser import parse_lambda, parse_query
from faunadb.fql.wire.request_body import DecodedQuery, decode_request
from faunadb.fql.wire.tagged import Format, ModuleArgument, RequestValue
from faunadb.model.schema import FunctionDefinition, Schema

LOGIN_BYTES_MAX = 2048  # of the request's body
_FUNCTIONS_MAX = 1024  # that one search follows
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


class _KnownFunctions(msgspec.Struct, frozen=True):
    """The results for one schema, by function ID. They last as long as the schema object."""

    mentions: dict[int, Mentions] = {}  # with only the names of functions
    verdicts: dict[int, bool] = {}  # of `handles_passwords`


def parse_request(
    body: bytes, form: str, budget: LoginBudget | None = None
) -> ParsedRequest | None:
    """Parse the body of a query. Return None if it is invalid or exceeds `budget`."""
    try:
        request = decode_request(body, Format(form))
        if budget is not None:
            budget.charge_request(body, request.text)
        return ParsedRequest(request, parse_query(request.text, placeholders=len(request.values)))
    except InvalidRequest, LoginOverBudget, QueryError, RecursionError:
        return None


def words_of(text: str) -> Collection[str]:
    """Return the distinct words of a query, which include all its names."""
    return dict.fromkeys(_WORD.findall(text))


def has_login_words(words: Collection[str], schema: Schema) -> bool:
    """Return False if no word can refer to code that handles passwords. This parses nothing."""
    if not _PASSWORD_WORDS.isdisjoint(words):
        return True
    verdicts = _known(schema).verdicts
    return any(verdicts.get(function.id, True) for function in _functions(words, schema))


def is_login(
    body: bytes, form: str, schema: Schema, check_time: Callable[[], None], *, is_trusted: bool
) -> bool:
    """Return whether a query is a login. `is_trusted` means that its key has a built-in role.

    `check_time` is as in `handles_passwords`.
    """
    parsed = parse_request(body, form, LoginBudget())
    if parsed is None:
        return False
    found = _mentions(parsed.tree) if is_trusted else Mentions(names=(plain_call(parsed),))
    return found.hashes_password or handles_passwords(found.names, schema, check_time)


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
                    # With variables, each binding could double the data that the function gets.
                    if not isinstance(statement, nodes.Let) or not _is_data(statement.value, ()):
                        return ""
                    variables.add(statement.name)
                expression = last
            case _:
                return _called_name(expression, variables)


def handles_passwords(
    names: Iterable[str], schema: Schema, check_time: Callable[[], None] = lambda: None
) -> bool:
    """Return whether one of the named functions, or one that they refer to, hashes a password.

    `check_time` is called after each piece of work whose result has been kept. If it raises, the
    next call continues there. A function that is too long for the event loop is skipped.
    """
    verdicts = _known(schema).verdicts
    for function in _functions(names, schema):
        if function.id not in verdicts:
            verdicts[function.id] = _reaches_hash(function, schema, check_time)
            check_time()
        if verdicts[function.id]:
            return True
    return False


def _reaches_hash(
    first: FunctionDefinition, schema: Schema, check_time: Callable[[], None]
) -> bool:
    mentions = _known(schema).mentions
    pending = [first]
    seen = set[int]()
    for function in pending:
        if function.id in seen:
            continue
        seen.add(function.id)
        if function.id not in mentions:
            found = (
                Mentions()
                if is_long(function.body)
                else _stored_mentions(schema.scope, function.body)
            )
            callees = tuple([each.name for each in _functions(found.names, schema)])
            mentions[function.id] = Mentions(found.hashes_password, callees)
            check_time()
        if mentions[function.id].hashes_password:
            return True
        pending += _functions(mentions[function.id].names[: _FUNCTIONS_MAX - len(pending)], schema)
    return False


def _known(schema: Schema) -> _KnownFunctions:
    known: _KnownFunctions = schema.bindings.setdefault(_KnownFunctions, _KnownFunctions())
    return known


def _functions(names: Iterable[str], schema: Schema) -> list[FunctionDefinition]:
    return [each for each in map(schema.names.get, names) if isinstance(each, FunctionDefinition)]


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


@memoized(lambda _, body: 2 * text_bytes(body))
def _stored_mentions(_database: int, body: str) -> Mentions:
    try:
        return _mentions(parse_lambda(body))
    except QueryError, RecursionError:
        return Mentions()
