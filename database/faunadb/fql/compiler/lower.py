"""Lowering of expressions to closures of the form `code(rt, frame) -> value`, one per node.

A frame is a list of the captured values, then the parameters, then every `let` of the body. A
lambda's captures are determined before its body is lowered, so each variable has a fixed slot.
Unbound names, such as collections, functions and modules, are resolved at run time.

Invariants: hot nodes (variables, fields, calls and Int arithmetic) handle their common case inline
and leave the rest to `member_access` and `operators`. A node that can fail adds its span to errors
that have no location yet.

Note: values are immutable, so constants, including arrays and objects, are shared between runs.
"""

from collections.abc import Callable, Sequence
from typing import Any, NoReturn

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.compiler.lower_operators import lower_binary
from faunadb.fql.compiler.scope import (
    OBJECT_NODES,
    Scope,
    used_names,
)
from faunadb.fql.executor.column_expressions import ColumnCode
from faunadb.fql.executor.hints import HINTED_METHODS as HINTED_CALLS
from faunadb.fql.executor.member_access import (
    SUBSCRIPTABLE,
    UNBOUND,
    get_index,
    get_member,
    global_value,
    is_missing_method,
    is_null,
    null_has_key,
    null_has_member,
    resolve_callee,
    unbound_variable,
)
from faunadb.fql.executor.projection import project
from faunadb.fql.runtime.budget import NODES_PER_STEP
from faunadb.fql.runtime.calls import call_value, is_callable
from faunadb.fql.runtime.display import display, joined, type_name
from faunadb.fql.runtime.documents import missing_document_error, read_existing, user_field
from faunadb.fql.runtime.errors import null_access, type_mismatch, unknown_function
from faunadb.fql.runtime.operators import at_time, unary
from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.runtime.registry import METHODS, is_extension
from faunadb.fql.runtime.stack_traces import (
    NO_SPAN,
    NULL_IF_EMPTY,
    NULL_IF_NO_ELEMENT,
    NullOrigin,
    NullOrigins,
    Site,
    add_frame,
    null_origins_after,
    null_value_error,
    overlaps,
    with_null_origin,
    with_site,
)
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.subscripts import specialized
from faunadb.fql.runtime.values import NOT_SCANNED, Code, Collection, Doc, Frame, Lambda, LambdaCode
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
from faunadb.fql.syntax.simple import THIS, describe, placeholder_name, subscripts_of
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.schema import SPECIAL_FIELDS, USER_COLLECTION_MIN

_DEFINITION_WRITES = frozenset(("create", "update", "replace", "delete"))


# ---------------------------------------------------------------- expressions


def lower(node: Expr, scope: Scope) -> Code:
    """Return the code that evaluates `node`."""
    nodes = scope.nodes = scope.nodes + 1
    code = _LOWER[type(node)](node, scope)
    if code in scope.constants:
        scope.nodes = nodes  # The parts of a constant are not evaluated.
    return code


def constant(value: Any, scope: Scope) -> Code:
    """Return code for a constant, and register it in `scope` for constant folding."""

    def code(rt: Runtime, frame: Frame) -> Any:
        return value

    scope.constants[code] = value
    return code


def _literal(node: Literal, scope: Scope) -> Code:
    return constant(node.value, scope)


def _variable(node: Variable, scope: Scope) -> Code:
    slot = scope.names.get(node.name)
    if slot is not None:
        return lambda rt, frame: frame[slot]
    name, site = node.name, scope.site(node.span)
    scope.global_names.add(name)

    def resolve(rt: Runtime, frame: Frame) -> Any:
        value = global_value(rt, name)
        if value is UNBOUND:
            raise with_site(unbound_variable(name), site)
        return value

    return resolve


def _placeholder(node: Placeholder, scope: Scope) -> Code:
    slot = scope.names[placeholder_name(node.index)]
    return lambda rt, frame: frame[slot]


def _this(node: This, scope: Scope) -> Code:
    slot = scope.names[THIS]
    return lambda rt, frame: frame[slot]


def _template(node: Template, scope: Scope) -> Code:
    parts = [part if isinstance(part, str) else lower(part, scope) for part in node.parts]
    site = scope.site(node.span)

    def run(rt: Runtime, frame: Frame) -> str:
        try:
            texts = [p if isinstance(p, str) else display(rt, p(rt, frame)) for p in parts]
            return joined(rt, "", texts)
        except QueryError as error:
            raise with_site(error, site) from None

    return run


def _array(node: Array | Tuple, scope: Scope) -> Code:
    codes = [lower(element, scope) for element in node.elements]
    if isinstance(node, Tuple) and len(codes) == 1:
        return codes[0]
    constants = scope.constants
    if all(code in constants for code in codes):
        return constant([constants[code] for code in codes], scope)
    return lambda rt, frame: [code(rt, frame) for code in codes]


def _object(node: Object, scope: Scope) -> Code:
    pairs = [(entry.key, lower(entry.value, scope)) for entry in node.entries]
    constants = scope.constants
    if all(code in constants for _, code in pairs):
        return constant({key: constants[code] for key, code in pairs}, scope)
    scope.nodes += OBJECT_NODES

    def run(rt: Runtime, frame: Frame) -> dict[str, Any]:
        fields = {}
        for key, code in pairs:  # A comprehension would cost a call.
            fields[key] = code(rt, frame)
        return fields

    return run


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
    """Lower a `let`. The variable is not visible in its own initializer."""
    code = lower(node.value, scope)
    slot = scope.add(node.name, scope.origins_of(node.value))

    def bind(rt: Runtime, frame: Frame) -> None:
        frame[slot] = code(rt, frame)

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
        raise with_site(type_mismatch("Boolean", type_name(chosen)), site)

    return run


def _at(node: At, scope: Scope) -> Code:
    time, body, site = lower(node.time, scope), lower(node.body, scope), scope.site(node.time.span)

    def run(rt: Runtime, frame: Frame) -> Any:
        value = time(rt, frame)
        try:
            at = at_time(rt, value)
        except QueryError as error:
            raise with_site(error, site) from None
        saved = rt.at
        rt.at = at
        try:
            return body(rt, frame)
        finally:
            rt.at = saved

    return run


# ---------------------------------------------------------------- functions


def lambda_code(
    parameters: tuple[Parameter, ...],
    variadic: Parameter | None,
    body: Expr,
    text: Callable[[], str],
    scope: Scope,
    site: Site | None = None,
) -> LambdaCode:
    """Lower a function into its own frame.

    `scope` initially holds the captured variables. `text` returns the function's source code, and
    `site` is the call that receives the function as an argument.
    """
    captures = tuple(scope.names)
    for parameter in parameters:
        scope.add(parameter.name)
    if variadic is not None:
        scope.add(variadic.name)
    first = scope.slots
    scope.nesting.depth += 1
    run = lower(body, scope)
    scope.nesting.depth -= 1
    term = None
    subscripts = None
    if len(parameters) == 1 and variadic is None:
        term = describe(body, parameters[0].name, captures)
        if scope.has_subscript:
            subscripts = subscripts_of(body, walk_nodes(body), parameters[0].name, captures)
    return LambdaCode(
        parameters=len(parameters),
        variadic=variadic is not None,
        captures=captures,
        lets=scope.slots - first,
        steps=1 + (scope.nodes + first) // NODES_PER_STEP,
        body=run,
        columns=ColumnCode(tuple([one.name for one in parameters]), body, scope.functions),
        text=text,
        source=scope.source,
        site=site,
        term=term,
        parameter="" if term is None else parameters[0].name,
        subscripts=subscripts,
    )


def _capture_scope(body: Any, own: Sequence[str], scope: Scope) -> Scope:
    """Return a new scope with the visible variables that `body` uses, except those in `own`."""
    names = [n for n in used_names(body, scope.nesting) if n in scope.names and n not in own]
    inner = Scope(names, scope.source, scope.nulls, scope.nesting)
    inner.global_names = scope.global_names
    return inner


def _closure(node: Expr, code: LambdaCode, scope: Scope) -> Code:
    scope.functions[id(node)] = code
    slots = [scope.names[name] for name in code.captures]
    scope.nodes += OBJECT_NODES + len(slots)
    if not slots:
        return lambda rt, frame: Lambda(code, [], rt.context)
    if code.subscripts is None:
        return lambda rt, frame: Lambda(code, [frame[slot] for slot in slots], rt.context)
    scope.nodes += OBJECT_NODES * len(code.subscripts.keys)

    def run(rt: Runtime, frame: Frame) -> Lambda:
        captured = [frame[slot] for slot in slots]
        return Lambda(specialized(rt, code, captured), captured, rt.context)

    return run


def _lambda(node: LambdaNode, scope: Scope) -> Code:
    own = [parameter.name for parameter in node.parameters]
    if node.variadic is not None:
        own.append(node.variadic.name)
    code = lambda_code(
        node.parameters, node.variadic, node.body, lambda: unparse(node, placeholder_name),
        _capture_scope(node.body, own, scope), scope.take_call(),
    )  # fmt: skip
    return _closure(node, code, scope)


def _short_lambda(node: ShortLambda, scope: Scope) -> Code:
    this = (Parameter(THIS, node.span),)
    code = lambda_code(
        this, None, node.body, lambda: f"({unparse(node, placeholder_name)})",
        _capture_scope(node.body, (), scope), scope.take_call(),
    )  # fmt: skip
    return _closure(node, code, scope)


def _project(node: Project, scope: Scope) -> Code:
    base, site = lower(node.base, scope), scope.site(node.span)
    this = Parameter(THIS, node.span)

    def text() -> str:
        element = Project(Variable("element'", NO_SPAN), node.entries, NO_SPAN)
        return f"(element') => {unparse(element, placeholder_name)}"

    inside = _capture_scope(node.entries, (), scope)
    code = lambda_code((this,), None, Object(node.entries, node.span), text, inside, site)
    closure = _closure(node, code, scope)

    def run(rt: Runtime, frame: Frame) -> Any:
        value = base(rt, frame)
        try:
            found = project(rt, value, closure(rt, frame))
        except QueryError as error:
            raise add_frame(error, site) from None
        if found is None:
            rt.null_receivers[site] = value
        return found

    return run


# ---------------------------------------------------------------- chains


class _Receiver(msgspec.Struct, frozen=True, gc=False):
    """The span and null origins of the expression to which a link of a chain is applied."""

    span: Span
    nulls: NullOrigins


def _chain(node: Chain, scope: Scope) -> Code:
    receiver = _Receiver(node.base.span, scope.origins_of(node.base))
    scope.nodes += len(node.links) - 1
    return _links(lower(node.base, scope), receiver, node.links, scope)


def _links(
    code: Code, receiver: _Receiver, links: Sequence[Link], scope: Scope, bang: Bang | None = None
) -> Code:
    """Lower the links of a chain. A null before `?.` skips all links up to the next `!`.

    `bang` is the `!` that follows `links`, if there is one.
    """
    for number, link in enumerate(links):
        calls = isinstance(link, Method) and link.call_optional
        if not isinstance(link, Bang) and (link.optional or calls):
            scope.nesting.examine(len(links))
            scope.nesting.depth += 1
            end = next(
                (n for n in range(number, len(links)) if isinstance(links[n], Bang)), len(links)
            )
            next_bang = next((link for link in links[end:] if isinstance(link, Bang)), bang)
            skip = _optional if link.optional else _optional_call
            code = skip(code, receiver, links[number:end], scope, next_bang)
            for skipped in links[number:end]:
                receiver = _receiver_after(skipped, receiver, scope)
            code = _links(code, receiver, links[end:], scope, bang)
            scope.nesting.depth -= 1
            return code
        code = _LINKS[type(link)](code, receiver, link, scope)
        receiver = _receiver_after(link, receiver, scope)
    return code


def _receiver_after(link: Link, receiver: _Receiver, scope: Scope) -> _Receiver:
    return _Receiver(link.span, null_origins_after(link, scope.source, receiver.nulls))


def _optional(
    code: Code, receiver: _Receiver, links: Sequence[Link], scope: Scope, bang: Bang | None
) -> Code:
    """Lower `links`, the first of which uses `?.`, so that a null receiver skips them."""
    slot = scope.add("_")
    first = links[0]
    first_code: Code = lambda rt, frame: frame[slot]  # noqa: E731
    if isinstance(first, Method) and first.call_optional:
        links = (msgspec.structs.replace(first, optional=False), *links[1:])
        rest = _links(first_code, receiver, links, scope, bang)
    else:
        first_code = _LINKS[type(first)](first_code, receiver, first, scope)
        first_result = first_code
        if isinstance(first, Index):  # Its result decides whether the rest is skipped.
            inner = scope.add("_")
            first_result = lambda rt, frame: frame[inner]  # noqa: E731
        rest = _links(first_result, _receiver_after(first, receiver, scope), links[1:], scope, bang)
    raise_null = (
        None if bang is None else _bang(lambda rt, frame: frame[slot], receiver, bang, scope)
    )
    name = first.name if isinstance(first, Field | Method) else ""
    called = isinstance(first, Method)

    def run_index(rt: Runtime, frame: Frame) -> Any:
        value = frame[slot] = code(rt, frame)
        found = frame[inner] = first_code(rt, frame)  # The key is always evaluated.
        if found is None and is_null(rt, value):
            return None if raise_null is None else raise_null(rt, frame)
        return rest(rt, frame)

    def run(rt: Runtime, frame: Frame) -> Any:
        value = frame[slot] = code(rt, frame)
        if (
            (value is None or type(value) is Doc)
            and not null_has_member(value, name, called=called)
            and is_null(rt, value)
        ):
            # A following `!` reports the null receiver, not the skipped links.
            return None if raise_null is None else raise_null(rt, frame)
        return rest(rt, frame)

    return run_index if isinstance(first, Index) else run


def _optional_call(
    code: Code, receiver: _Receiver, links: Sequence[Link], scope: Scope, bang: Bang | None
) -> Code:
    """Lower `.name?.(arguments)`, which skips the remaining links if the member is null."""
    slot = scope.add("_")
    first = links[0]
    assert isinstance(first, Method)
    name = first.name
    plain = (msgspec.structs.replace(first, call_optional=False), *links[1:])
    rest = _links(lambda rt, frame: frame[slot], receiver, plain, scope, bang)
    callee = _receiver_after(
        Field(name, first.dot, optional=False, span=first.name_span), receiver, scope
    )
    raise_null = None if bang is None else _bang(lambda rt, frame: None, callee, bang, scope)

    def run(rt: Runtime, frame: Frame) -> Any:
        this = frame[slot] = code(rt, frame)
        if is_missing_method(rt, this, name):
            return None if raise_null is None else raise_null(rt, frame)
        return rest(rt, frame)

    return run


def _arguments(link: Method | Call, scope: Scope) -> list[Code]:
    """Lower the arguments of a call, recording the call's site in those that are lambdas."""
    codes = []
    for argument in link.arguments:
        scope.call = scope.site(link.span)
        codes.append(lower(argument, scope))
    scope.call = None
    return codes


_RECEIVER_ERRORS = (
    "document_not_found",
    "permission_denied",
)  # Errors about a document, which are located at the receiver instead of at the member.
_NAME_ERRORS = ("invalid_function_invocation", "invalid_null_access")


def _field(code: Code, receiver: _Receiver, link: Field, scope: Scope) -> Code:
    name, site = link.name, scope.site(link.span)
    is_user_field = name not in SPECIAL_FIELDS and name not in METHODS[Doc]

    def run(rt: Runtime, frame: Frame) -> Any:
        this = code(rt, frame)
        if type(this) is dict:
            return this.get(name)
        if rt.hints is not None and type(this) is Doc:
            rt.hints.on_field_read(rt, this, name, site)
        try:
            if type(this) is not Doc:
                value = get_member(rt, this, name)
            elif this.scan is None or (value := this.scan.field(rt, this, name)) is NOT_SCANNED:
                is_plain = is_user_field and this.coll >= USER_COLLECTION_MIN
                value = (user_field if is_plain else get_member)(rt, this, name)
        except QueryError as error:
            if error.span == NO_SPAN and type(this) is Doc and error.code in _RECEIVER_ERRORS:
                raise with_site(error, scope.site(receiver.span)) from None
            raise add_frame(with_null_origin(error, receiver.nulls), site) from None
        if value is None:
            rt.null_receivers[site] = this
        return value

    return run


def _with_hints(code: Code, name: str, site: Site) -> Code:
    """Wrap the receiver of a potentially expensive method to record a performance hint."""

    def run(rt: Runtime, frame: Frame) -> Any:
        this = code(rt, frame)
        if rt.hints is not None:
            rt.hints.on_call(rt, this, name, site)
        return this

    return run


def _method(code: Code, receiver: _Receiver, link: Method, scope: Scope) -> Code:
    name, name_site, site = link.name, scope.site(link.name_span), scope.site(link.span)
    codes = _arguments(link, scope)
    methods_for = METHODS.get
    resolved_kinds = (Doc, Collection) if is_extension("Collection#", name) else (Doc,)
    not_a_function = "The function `", f"`{name}`: Expected a function"
    if name in HINTED_CALLS:
        code = _with_hints(code, name, site)
    may_find_nothing, null_if_empty = name in NULL_IF_NO_ELEMENT, name in NULL_IF_EMPTY

    def locate_error(error: QueryError) -> None:
        if error.span == NO_SPAN and error.code == "document_not_found":
            error.source, error.span = scope.site(receiver.span)
        elif error.span == NO_SPAN and error.message.startswith(not_a_function):
            error.source, error.span = name_site
        else:
            add_frame(error, site)

    def resolve(rt: Runtime, this: Any) -> Any:
        try:
            return resolve_callee(rt, this, name)
        except QueryError as error:
            if error.span == NO_SPAN and type(this) is Doc and error.code in _RECEIVER_ERRORS:
                raise with_site(error, scope.site(receiver.span)) from None
            if error.span == NO_SPAN and error.code in _NAME_ERRORS:
                raise with_site(error, name_site) from None
            locate_error(error)
            raise

    def run(rt: Runtime, frame: Frame) -> Any:
        this = code(rt, frame)
        kind = type(this)
        if this is None and name != "toString":
            raise with_site(with_null_origin(null_access(name), receiver.nulls), name_site)
        table = None if kind in resolved_kinds else methods_for(kind)
        method = table.get(name) if table is not None else None
        function = resolve(rt, this) if method is None else None
        args = []
        for argument in codes:
            args.append(argument(rt, frame))  # noqa: PERF401 - a comprehension costs a call
        try:
            if method is None:
                value = call_value(rt, function, args)
                return value if rt.hints is None else rt.hints.with_call_site(this, value, site)
            value = method(rt, this, args)
        except QueryError as error:
            locate_error(error)
            raise
        if may_find_nothing and value is None and (kind is list) is null_if_empty:
            rt.null_receivers[site] = this
        return value

    return _track_definition_site(run, site) if name in _DEFINITION_WRITES else run


def _track_definition_site(code: Code, site: Site) -> Code:
    """Record the call that last wrote a definition, where schema errors are then reported."""

    def run(rt: Runtime, frame: Frame) -> Any:
        value = code(rt, frame)
        if rt.redefined and rt.schema_edit.site is None:
            rt.schema_edit.site = site
        return value

    return run


def _call(code: Code, receiver: _Receiver, link: Call, scope: Scope) -> Code:
    codes, site = _arguments(link, scope), scope.site(link.span)

    def run(rt: Runtime, frame: Frame) -> Any:
        function = code(rt, frame)
        if type(function) is not Lambda and not is_callable(function):
            raise _not_callable_error(rt, function, receiver.nulls, site)
        args = [argument(rt, frame) for argument in codes]
        try:
            value = call_value(rt, function, args)
        except QueryError as error:
            add_frame(error, site)
            raise
        if rt.log and rt.log[-1].span == NO_SPAN:
            rt.log[-1].source, rt.log[-1].span = site
        return value

    return run


def _not_callable_error(rt: Runtime, value: Any, nulls: NullOrigins, site: Site) -> QueryError:
    """Return the error for calling a non-function. A missing field counts as a missing method."""
    if value is None and isinstance(nulls, NullOrigin) and nulls.field:
        owner = type_name(rt.null_receivers.get(nulls.site, {}))
        return with_site(unknown_function(nulls.field, owner), nulls.site)
    return with_site(type_mismatch("Function", type_name(value)), site)


def _index(code: Code, receiver: _Receiver, link: Index, scope: Scope) -> Code:
    codes = [lower(argument, scope) for argument in link.arguments]
    site = scope.site(link.span)
    scope.has_subscript = True

    def run(rt: Runtime, frame: Frame) -> Any:
        this = code(rt, frame)
        # A value that cannot be indexed fails before the keys are evaluated.
        args = [argument(rt, frame) for argument in codes] if type(this) in SUBSCRIPTABLE else []
        if link.optional and is_null(rt, this) and not null_has_key(this, args):
            return None
        if rt.hints is not None and type(this) is Doc and args and type(args[0]) is str:
            rt.hints.on_field_read(rt, this, args[0], site)
        try:
            return get_index(rt, this, args)
        except QueryError as error:
            if error.code == "document_not_found" and error.span == NO_SPAN:
                raise with_site(error, scope.site(receiver.span)) from None
            raise add_frame(with_null_origin(error, receiver.nulls), site) from None

    return run


def _bang(code: Code, receiver: _Receiver, link: Bang, scope: Scope) -> Code:
    nulls, site, receiver_site = receiver.nulls, scope.site(link.span), scope.site(receiver.span)

    def run(rt: Runtime, frame: Frame) -> Any:
        value = code(rt, frame)
        if value is None:
            container = None
            if isinstance(nulls, NullOrigin) and not nulls.field:
                container = rt.null_receivers.get(nulls.site)
                if type(container) is Doc:  # The null is a projection of a missing document.
                    raise _locate_missing_document(
                        missing_document_error(rt, container), site, nulls.site
                    )
            reason = (
                ""
                if container is None
                else "empty array"
                if type(container) is list
                else "empty set"
            )
            raise null_value_error(site, nulls, reason)
        if type(value) is Doc and (value.scan is None or not value.scan.is_current(rt)):
            try:
                read_existing(rt, value, None)
            except QueryError as error:
                raise _locate_missing_document(error, site, receiver_site) from None
        return value

    return run


def _locate_missing_document(error: QueryError, site: Site, origin: Site) -> QueryError:
    if error.span == NO_SPAN and not overlaps(site, origin):
        error.null = origin
    return with_site(error, site)


_LINKS: dict[type, Callable[[Code, _Receiver, Any, Scope], Code]] = {
    Field: _field,
    Method: _method,
    Call: _call,
    Index: _index,
    Bang: _bang,
}


# ---------------------------------------------------------------- operators


def _unary(node: Unary, scope: Scope) -> Code:
    code = lower(node.operand, scope)
    operator = node.operator
    nulls, site = scope.origins_of(node.operand), scope.site(node.operator_span)

    def run(rt: Runtime, frame: Frame) -> Any:
        value = code(rt, frame)
        try:
            return unary(rt, operator, value)
        except QueryError as error:
            raise with_site(
                with_null_origin(error, nulls if value is None else None), site
            ) from None

    return run


def _binary(node: Binary, scope: Scope) -> Code:
    first = lower(node.left, scope)
    second = lower(node.right, scope)
    sites = scope.site(node.operator_span), scope.site(node.right.span)
    return lower_binary(node.operator, first, second, scope.origins_of(node.left), sites)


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
                _raise_not_boolean(value, site)
        return value

    return run


def _raise_not_boolean(value: Any, site: Site) -> NoReturn:
    raise with_site(type_mismatch("Boolean", type_name(value)), site)


def _coalesce(codes: list[Code]) -> Code:
    *first, last = codes

    def run(rt: Runtime, frame: Frame) -> Any:
        for code in first:
            value = code(rt, frame)
            if value is not None and (type(value) is not Doc or not is_null(rt, value)):
                return value
        return last(rt, frame)

    return run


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
