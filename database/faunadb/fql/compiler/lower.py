"""From tree to closures: `code(rt, frame) -> value`, one closure for each node.

A frame is a list: captured values, then parameters, then every `let` of the body. Which names a
lambda captures is known before its body is lowered, so that every name is a fixed place.
Names that nothing binds are looked up when they are reached (collections, functions, modules).

House rules: the hot nodes (names, fields, calls, arithmetic of Ints) do their usual case inline
and leave the rest to `members` and `operators`. A node that can fail puts its span on errors
that have none.

Trap: values are never changed in place, so constants, arrays and objects included, are shared.
"""

from collections.abc import Callable, Mapping, Sequence
from types import MappingProxyType
from typing import Any, NoReturn

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.compiler.lower_operators import between
from faunadb.fql.executor.hints import CALLS as HINTED_CALLS
from faunadb.fql.executor.member_access import (
    INDEXED,
    UNBOUND,
    function_of,
    get_index,
    get_member,
    global_value,
    has_anyway,
    has_key_anyway,
    is_null,
    lacks,
    unbound,
)
from faunadb.fql.executor.projection import project
from faunadb.fql.runtime.calls import call_value, is_callable
from faunadb.fql.runtime.display import display, sized, type_name
from faunadb.fql.runtime.documents import existing, missing
from faunadb.fql.runtime.errors import fail, no_function, null_access, type_mismatch
from faunadb.fql.runtime.operators import at_time, unary
from faunadb.fql.runtime.program import nodes
from faunadb.fql.runtime.registry import METHODS
from faunadb.fql.runtime.stack_traces import (
    ENDS,
    NOWHERE,
    NULL_ENDS,
    Nulls,
    Origin,
    Site,
    left,
    met_null,
    null_value,
    nulls_behind,
    nulls_of,
    overlap,
    placed,
)
from faunadb.fql.runtime.state import Code, Doc, Frame, Lambda, LambdaCode, Runtime
from faunadb.fql.syntax.nodes import (
    Array,
    At,
    Bang,
    Binary,
    Block,
    Call,
    Chain,
    Expr,
    Field,
    If,
    Index,
    Let,
    Link,
    Literal,
    Logical,
    Method,
    Object,
    Parameter,
    Placeholder,
    Project,
    ShortLambda,
    Span,
    Template,
    This,
    Tuple,
    Unary,
    Variable,
)
from faunadb.fql.syntax.nodes import Lambda as LambdaNode
from faunadb.fql.syntax.unparse import unparse

THIS = "this'"
_DEFINING = frozenset(("create", "update", "replace", "delete"))


def placeholder_name(index: int) -> str:
    """Return the name that a template's value has inside of functions."""
    return f"value'{index}"


class Scope:
    """The names of one frame. `slots` only grows; `names` is what is visible now, `nulls` which
    null a binding may be (`traces`)."""

    __slots__ = ("call", "constants", "names", "nulls", "slots", "source")

    def __init__(
        self, names: Sequence[str], source: str, nulls: Mapping[str, Nulls] = MappingProxyType({})
    ) -> None:
        self.names: dict[str, int] = {name: place for place, name in enumerate(names)}
        self.slots = len(names)
        self.source = source
        self.constants: dict[Code, Any] = {}
        self.nulls = {name: nulls.get(name) for name in names}
        self.call: Site | None = None  # whose argument is lowered next

    def add(self, name: str, nulls: Nulls = None) -> int:
        place = self.slots
        self.slots += 1
        if name != "_":
            self.names[name] = place
            self.nulls[name] = nulls
        return place

    def site(self, span: Span) -> Site:
        return (self.source, span)

    def nulls_of(self, node: Any) -> Nulls:
        return nulls_of(node, self.source, self.nulls)

    def take_call(self) -> Site | None:
        call, self.call = self.call, None
        return call


def used_names(root: Any) -> list[str]:
    """Return every name that a tree mentions, in a stable order."""
    found: set[str] = set()
    for node in nodes(root):
        if isinstance(node, Variable):
            found.add(node.name)
        elif isinstance(node, Placeholder):
            found.add(placeholder_name(node.index))
    return sorted(found)


# ---------------------------------------------------------------- expressions


def lower(node: Expr, scope: Scope) -> Code:
    """Return the code of any expression."""
    return _LOWER[type(node)](node, scope)


def constant(value: Any, scope: Scope) -> Code:
    """Return code for a value that never changes, remembered so that parents can fold it."""

    def code(rt: Runtime, frame: Frame) -> Any:
        return value

    scope.constants[code] = value
    return code


def _literal(node: Literal, scope: Scope) -> Code:
    return constant(node.value, scope)


def _variable(node: Variable, scope: Scope) -> Code:
    place = scope.names.get(node.name)
    if place is not None:
        return lambda rt, frame: frame[place]
    name, site = node.name, scope.site(node.span)

    def look_up(rt: Runtime, frame: Frame) -> Any:
        value = global_value(rt, name)
        if value is UNBOUND:
            raise placed(unbound(name), site)
        return value

    return look_up


def _placeholder(node: Placeholder, scope: Scope) -> Code:
    place = scope.names[placeholder_name(node.index)]
    return lambda rt, frame: frame[place]


def _this(node: This, scope: Scope) -> Code:
    place = scope.names[THIS]
    return lambda rt, frame: frame[place]


def _template(node: Template, scope: Scope) -> Code:
    parts = [part if isinstance(part, str) else lower(part, scope) for part in node.parts]
    site = scope.site(node.span)

    def run(rt: Runtime, frame: Frame) -> str:
        try:
            return sized(
                rt,
                "".join([p if isinstance(p, str) else display(rt, p(rt, frame)) for p in parts]),
            )
        except QueryError as error:
            raise placed(error, site) from None

    return run


def _array(node: Array | Tuple, scope: Scope) -> Code:
    codes = [lower(element, scope) for element in node.elements]
    if isinstance(node, Tuple) and len(codes) == 1:
        return codes[0]
    known = scope.constants
    if all(code in known for code in codes):
        return constant([known[code] for code in codes], scope)
    return lambda rt, frame: [code(rt, frame) for code in codes]


def _object(node: Object, scope: Scope) -> Code:
    pairs = [(entry.key, lower(entry.value, scope)) for entry in node.entries]
    known = scope.constants
    if all(code in known for _, code in pairs):
        return constant({key: known[code] for key, code in pairs}, scope)
    return lambda rt, frame: {key: code(rt, frame) for key, code in pairs}


def _block(node: Block, scope: Scope) -> Code:
    visible = scope.names, scope.nulls
    scope.names, scope.nulls = dict(scope.names), dict(scope.nulls)
    codes = [
        _let(statement, scope) if isinstance(statement, Let) else lower(statement, scope)
        for statement in node.statements
    ]
    scope.names, scope.nulls = visible
    if len(codes) == 1:
        return codes[0]
    *first, last = codes

    def run(rt: Runtime, frame: Frame) -> Any:
        for code in first:
            code(rt, frame)
        return last(rt, frame)

    return run


def _let(node: Let, scope: Scope) -> Code:
    """The name is bound behind the statement only: its own value does not see it."""
    code = lower(node.value, scope)
    place = scope.add(node.name, scope.nulls_of(node.value))

    def bind(rt: Runtime, frame: Frame) -> None:
        frame[place] = code(rt, frame)

    return bind


def _if(node: If, scope: Scope) -> Code:
    condition, site = lower(node.condition, scope), scope.site(node.condition.span)
    then = lower(node.then, scope)
    otherwise = constant(None, scope) if node.otherwise is None else lower(node.otherwise, scope)

    def run(rt: Runtime, frame: Frame) -> Any:
        chosen = condition(rt, frame)
        if chosen is True:
            return then(rt, frame)
        if chosen is False:
            return otherwise(rt, frame)
        raise placed(type_mismatch("Boolean", type_name(chosen)), site)

    return run


def _at(node: At, scope: Scope) -> Code:
    time, body, site = lower(node.time, scope), lower(node.body, scope), scope.site(node.time.span)

    def run(rt: Runtime, frame: Frame) -> Any:
        value = time(rt, frame)
        try:
            at = at_time(rt, value)
        except QueryError as error:
            raise placed(error, site) from None
        saved, rt.at = rt.at, at
        try:
            return body(rt, frame)
        finally:
            rt.at = saved

    return run


# ---------------------------------------------------------------- functions


def lambda_code(
    parameters: tuple[Parameter, ...],
    variadic: Parameter | None,
    body: Expr | Callable[[Scope], Code],
    text: Callable[[], str],
    scope: Scope,
    site: Site | None = None,
) -> LambdaCode:
    """Lower a function of its own frame; `scope` holds what it captures, `site` is its call."""
    captures = tuple(scope.names)
    for parameter in parameters:
        scope.add(parameter.name)
    if variadic is not None:
        scope.add(variadic.name)
    first = scope.slots
    run = body(scope) if callable(body) else lower(body, scope)
    return LambdaCode(
        parameters=len(parameters),
        variadic=variadic is not None,
        captures=captures,
        lets=scope.slots - first,
        body=run,
        text=text,
        source=scope.source,
        site=site,
    )


def _captured(body: Any, own: Sequence[str], scope: Scope) -> Scope:
    """Return the scope of a function: which visible names it keeps; `_` and its own are not."""
    names = [n for n in used_names(body) if n in scope.names and n not in own]
    return Scope(names, scope.source, scope.nulls)


def _closure(code: LambdaCode, scope: Scope) -> Code:
    places = [scope.names[name] for name in code.captures]
    if not places:
        function = Lambda(code, [])
        return lambda rt, frame: function
    return lambda rt, frame: Lambda(code, [frame[place] for place in places])


def _lambda(node: LambdaNode, scope: Scope) -> Code:
    own = [parameter.name for parameter in node.parameters]
    if node.variadic is not None:
        own.append(node.variadic.name)
    code = lambda_code(
        node.parameters, node.variadic, node.body, lambda: unparse(node, placeholder_name),
        _captured(node.body, own, scope), scope.take_call(),
    )  # fmt: skip
    return _closure(code, scope)


def _short_lambda(node: ShortLambda, scope: Scope) -> Code:
    this = (Parameter(THIS, node.span),)
    code = lambda_code(
        this, None, node.body, lambda: f"({unparse(node, placeholder_name)})",
        _captured(node.body, (), scope), scope.take_call(),
    )  # fmt: skip
    return _closure(code, scope)


def _project(node: Project, scope: Scope) -> Code:
    base, site = lower(node.base, scope), scope.site(node.span)
    this = Parameter(THIS, node.span)

    def entries(inner: Scope) -> Code:
        pairs = [(entry.key, lower(entry.value, inner)) for entry in node.entries]
        return lambda rt, frame: {key: code(rt, frame) for key, code in pairs}

    def text() -> str:
        element = Project(Variable("element'", NOWHERE), node.entries, NOWHERE)
        return f"(element') => {unparse(element, placeholder_name)}"

    inside = _captured(node.entries, (), scope)
    code = lambda_code((this,), None, entries, text, inside, site)
    closure = _closure(code, scope)

    def run(rt: Runtime, frame: Frame) -> Any:
        value = base(rt, frame)
        try:
            found = project(rt, value, closure(rt, frame))
        except QueryError as error:
            raise left(error, site) from None
        if found is None:
            rt.null_of[site] = value
        return found

    return run


# ---------------------------------------------------------------- chains


class _Before(msgspec.Struct, frozen=True, gc=False):
    """What a link stands behind: the part of the chain before it, and the null that it may be."""

    span: Span
    nulls: Nulls


def _chain(node: Chain, scope: Scope) -> Code:
    before = _Before(node.base.span, scope.nulls_of(node.base))
    return _links(lower(node.base, scope), before, node.links, scope)


def _links(
    code: Code, before: _Before, links: Sequence[Link], scope: Scope, bang: Bang | None = None
) -> Code:
    """Apply links in order; a null before `?.` skips the rest up to the next `!`.

    `bang` is the one behind these links.
    """
    for number, link in enumerate(links):
        calls = isinstance(link, Method) and link.call_optional
        if not isinstance(link, Bang) and (link.optional or calls):
            end = next(
                (n for n in range(number, len(links)) if isinstance(links[n], Bang)), len(links)
            )
            behind = next((link for link in links[end:] if isinstance(link, Bang)), bang)
            skip = _optional if link.optional else _optional_call
            code = skip(code, before, links[number:end], scope, behind)
            for skipped in links[number:end]:
                before = _behind(skipped, before, scope)
            return _links(code, before, links[end:], scope, bang)
        code = _LINKS[type(link)](code, before, link, scope)
        before = _behind(link, before, scope)
    return code


def _behind(link: Link, before: _Before, scope: Scope) -> _Before:
    return _Before(link.span, nulls_behind(link, scope.source, before.nulls))


def _optional(
    code: Code, before: _Before, links: Sequence[Link], scope: Scope, bang: Bang | None
) -> Code:
    place = scope.add("_")
    first = links[0]
    made: Code = lambda rt, frame: frame[place]  # noqa: E731
    if isinstance(first, Method) and first.call_optional:
        links = (msgspec.structs.replace(first, optional=False), *links[1:])
        rest = _links(made, before, links, scope, bang)
    else:
        made = _LINKS[type(first)](made, before, first, scope)
        got = made
        if isinstance(first, Index):  # what it gives tells whether the rest is skipped
            inner = scope.add("_")
            got = lambda rt, frame: frame[inner]  # noqa: E731
        rest = _links(got, _behind(first, before, scope), links[1:], scope, bang)
    refused = None if bang is None else _bang(lambda rt, frame: frame[place], before, bang, scope)
    name = first.name if isinstance(first, Field | Method) else ""
    called = isinstance(first, Method)

    def run_index(rt: Runtime, frame: Frame) -> Any:
        value = frame[place] = code(rt, frame)
        found = frame[inner] = made(rt, frame)  # the key is looked at in any case
        if found is None and is_null(rt, value):
            return None if refused is None else refused(rt, frame)
        return rest(rt, frame)

    def run(rt: Runtime, frame: Frame) -> Any:
        value = frame[place] = code(rt, frame)
        if (
            (value is None or type(value) is Doc)
            and not has_anyway(value, name, called=called)
            and is_null(rt, value)
        ):
            # What is said is why that was null, not what was skipped.
            return None if refused is None else refused(rt, frame)
        return rest(rt, frame)

    return run_index if isinstance(first, Index) else run


def _optional_call(
    code: Code, before: _Before, links: Sequence[Link], scope: Scope, bang: Bang | None
) -> Code:
    """`.name?.(arguments)`: a field that is null skips the rest, a method is called as ever."""
    place = scope.add("_")
    first = links[0]
    assert isinstance(first, Method)
    name = first.name
    plain = (msgspec.structs.replace(first, call_optional=False), *links[1:])
    rest = _links(lambda rt, frame: frame[place], before, plain, scope, bang)
    callee = _behind(Field(name, first.dot, optional=False, span=first.name_span), before, scope)
    refused = None if bang is None else _bang(lambda rt, frame: None, callee, bang, scope)

    def run(rt: Runtime, frame: Frame) -> Any:
        this = frame[place] = code(rt, frame)
        if lacks(rt, this, name):
            return None if refused is None else refused(rt, frame)
        return rest(rt, frame)

    return run


def _arguments(link: Method | Call, scope: Scope) -> list[Code]:
    """Lower arguments; a function among them knows the call that it is given to."""
    codes = []
    for argument in link.arguments:
        scope.call = scope.site(link.span)
        codes.append(lower(argument, scope))
    scope.call = None
    return codes


_ABSENT = ("document_not_found", "permission_denied")  # of a document: what was before the dot
_AT_NAME = ("invalid_function_invocation", "invalid_null_access")


def _field(code: Code, before: _Before, link: Field, scope: Scope) -> Code:
    name, site = link.name, scope.site(link.span)

    def run(rt: Runtime, frame: Frame) -> Any:
        this = code(rt, frame)
        if type(this) is dict:
            return this.get(name)
        if rt.hints is not None and type(this) is Doc:
            rt.hints.read(rt, this, name, site)
        try:
            value = get_member(rt, this, name)
        except QueryError as error:
            if error.span == NOWHERE and type(this) is Doc and error.code in _ABSENT:
                raise placed(error, scope.site(before.span)) from None
            raise left(met_null(error, before.nulls), site) from None
        if value is None:
            rt.null_of[site] = this
        return value

    return run


def _hinted(code: Code, name: str, site: Site) -> Code:
    """Give what has a method that may read much; who asks for hints is told."""

    def run(rt: Runtime, frame: Frame) -> Any:
        this = code(rt, frame)
        if rt.hints is not None:
            rt.hints.called(this, name, site)
        return this

    return run


def _method(code: Code, before: _Before, link: Method, scope: Scope) -> Code:
    name, name_site, site = link.name, scope.site(link.name_span), scope.site(link.span)
    codes = _arguments(link, scope)
    table_of = METHODS.get
    no_function = "The function `", f"`{name}`: Expected a function"
    if name in HINTED_CALLS:
        code = _hinted(code, name, site)
    ends, of_array = name in NULL_ENDS, name in ENDS

    def blame(error: QueryError) -> None:
        if error.span == NOWHERE and error.code == "document_not_found":
            error.source, error.span = scope.site(before.span)
        elif error.span == NOWHERE and error.message.startswith(no_function):
            error.source, error.span = name_site
        else:
            left(error, site)

    def look_up(rt: Runtime, this: Any) -> Any:
        try:
            return function_of(rt, this, name)
        except QueryError as error:
            if error.span == NOWHERE and type(this) is Doc and error.code in _ABSENT:
                raise placed(error, scope.site(before.span)) from None
            if error.span == NOWHERE and error.code in _AT_NAME:
                raise placed(met_null(error, before.nulls), name_site) from None
            blame(error)
            raise

    def run(rt: Runtime, frame: Frame) -> Any:
        this = code(rt, frame)
        kind = type(this)
        if this is None and name != "toString":
            raise placed(met_null(null_access(name), before.nulls), name_site)
        table = table_of(kind) if kind is not Doc else None
        method = table.get(name) if table is not None else None
        function = look_up(rt, this) if method is None else None
        args = [argument(rt, frame) for argument in codes]
        try:
            if method is None:
                value = call_value(rt, function, args)
                return value if rt.hints is None else rt.hints.made(this, value, site)
            value = method(rt, this, args)
        except QueryError as error:
            blame(error)
            raise
        if ends and value is None and (kind is list) is of_array:
            rt.null_of[site] = this
        return value

    return _defining(run, site) if name in _DEFINING else run


def _defining(code: Code, site: Site) -> Code:
    """Remember the call that wrote a definition last: what no longer fits together is its fault."""

    def run(rt: Runtime, frame: Frame) -> Any:
        value = code(rt, frame)
        if rt.definer is None and rt.redefined:
            rt.definer = site
        return value

    return run


def _call(code: Code, before: _Before, link: Call, scope: Scope) -> Code:
    codes, site = _arguments(link, scope), scope.site(link.span)

    def run(rt: Runtime, frame: Frame) -> Any:
        function = code(rt, frame)
        if type(function) is not Lambda and not is_callable(function):
            raise _no_function(rt, function, before.nulls, site)
        args = [argument(rt, frame) for argument in codes]
        try:
            value = call_value(rt, function, args)
        except QueryError as error:
            left(error, site)
            raise
        if rt.log and rt.log[-1].span == NOWHERE:
            rt.log[-1].source, rt.log[-1].span = site
        return value

    return run


def _no_function(rt: Runtime, value: Any, nulls: Nulls, site: Site) -> QueryError:
    """Return what a call says of what cannot be called: a missing field was to be a function."""
    if value is None and isinstance(nulls, Origin) and nulls.field:
        owner = type_name(rt.null_of.get(nulls.site, {}))
        return placed(no_function(nulls.field, owner), nulls.site)
    return placed(type_mismatch("Function", type_name(value)), site)


def _index(code: Code, before: _Before, link: Index, scope: Scope) -> Code:
    codes = [lower(argument, scope) for argument in link.arguments]
    site = scope.site(link.span)

    def run(rt: Runtime, frame: Frame) -> Any:
        this = code(rt, frame)
        # what has no keys is refused before any is looked at
        args = [argument(rt, frame) for argument in codes] if type(this) in INDEXED else []
        if link.optional and is_null(rt, this) and not has_key_anyway(this, args):
            return None
        if rt.hints is not None and type(this) is Doc and args and type(args[0]) is str:
            rt.hints.read(rt, this, args[0], site)
        try:
            return get_index(rt, this, args)
        except QueryError as error:
            if error.code == "document_not_found" and error.span == NOWHERE:
                raise placed(error, scope.site(before.span)) from None
            raise left(met_null(error, before.nulls), site) from None

    return run


def _bang(code: Code, before: _Before, link: Bang, scope: Scope) -> Code:
    nulls, site, made = before.nulls, scope.site(link.span), scope.site(before.span)

    def run(rt: Runtime, frame: Frame) -> Any:
        value = code(rt, frame)
        if value is None:
            of = None
            if isinstance(nulls, Origin) and not nulls.field:
                of = rt.null_of.get(nulls.site)
                if type(of) is Doc:  # a projection of it
                    raise _not_there(missing(rt, of), site, nulls.site)
            found_in = "" if of is None else "empty array" if type(of) is list else "empty set"
            raise null_value(site, nulls, found_in)
        if type(value) is Doc:
            try:
                existing(rt, value, None)
            except QueryError as error:
                raise _not_there(error, site, made) from None
        return value

    return run


def _not_there(error: QueryError, site: Site, made: Site) -> QueryError:
    if error.span == NOWHERE and not overlap(site, made):
        error.null = made
    return placed(error, site)


_LINKS: dict[type, Callable[[Code, _Before, Any, Scope], Code]] = {
    Field: _field,
    Method: _method,
    Call: _call,
    Index: _index,
    Bang: _bang,
}


# ---------------------------------------------------------------- operators


def _unary(node: Unary, scope: Scope) -> Code:
    code, operator = lower(node.operand, scope), node.operator
    nulls, site = scope.nulls_of(node.operand), scope.site(node.operator_span)

    def run(rt: Runtime, frame: Frame) -> Any:
        value = code(rt, frame)
        try:
            return unary(rt, operator, value)
        except QueryError as error:
            raise placed(met_null(error, nulls if value is None else None), site) from None

    return run


def _binary(node: Binary, scope: Scope) -> Code:
    first, second = lower(node.left, scope), lower(node.right, scope)
    sites = scope.site(node.operator_span), scope.site(node.right.span)
    return between(node.operator, first, second, scope.nulls_of(node.left), sites)


def _logical(node: Logical, scope: Scope) -> Code:
    codes = [lower(operand, scope) for operand in node.operands]
    if node.operator == "??":
        return _coalesce(codes)
    sites = [scope.site(operand.span) for operand in node.operands]
    pairs = list(zip(codes, sites, strict=True))
    stop = node.operator == "||"

    def run(rt: Runtime, frame: Frame) -> Any:
        value: Any = not stop
        for code, site in pairs:
            value = code(rt, frame)
            if value is stop:
                return stop
            if type(value) is not bool:
                _refuse_boolean(value, site)
        return value

    return run


def _refuse_boolean(value: Any, site: Site) -> NoReturn:
    raise placed(type_mismatch("Boolean", type_name(value)), site)


def _coalesce(codes: list[Code]) -> Code:
    *first, last = codes

    def run(rt: Runtime, frame: Frame) -> Any:
        for code in first:
            value = code(rt, frame)
            if value is not None and (type(value) is not Doc or not is_null(rt, value)):
                return value
        return last(rt, frame)

    return run


def _refused(node: Any, scope: Scope) -> Code:
    raise fail("invalid_query", f"{type(node).__name__} cannot be evaluated")


_LOWER: dict[type, Callable[[Any, Scope], Code]] = {
    Literal: _literal,
    Template: _template,
    Array: _array,
    Object: _object,
    Tuple: _array,
    Variable: _variable,
    Placeholder: _placeholder,
    This: _this,
    Block: _block,
    If: _if,
    At: _at,
    LambdaNode: _lambda,
    ShortLambda: _short_lambda,
    Chain: _chain,
    Unary: _unary,
    Binary: _binary,
    Logical: _logical,
    Project: _project,
}
