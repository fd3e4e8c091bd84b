"""Type inference for expressions.

Types are inferred bottom-up. A lambda that is passed to a function gets the types of its parameters
from the function's signature. An unknown type is `Any`, which never causes an error.

An operation on a union is an error only if it fails for every member other than null. Tests such as
`x != null` and `x isa String` therefore need not narrow a type. They matter only if the type
already decides the test: the variable becomes `Any`, because it is used in code that cannot run.

Note: expressions that are nested more than `NESTING_MAX` deep are not checked.
"""

from collections.abc import Callable, Sequence
from contextlib import closing
from itertools import pairwise
from typing import Any

from faunadb.fql.runtime.errors import FILTER_HINT
from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.diagnostics import Hint, HintKind, Span
from faunadb.fql.typecheck.annotations import GENERIC_TYPES
from faunadb.fql.typecheck.argument_uses import ArgumentUses, after_filter, after_test
from faunadb.fql.typecheck.calls import (
    NOT_AGGREGATED,
    WRITES,
    AnyLambda,
    Calls,
    Names,
    holds_documents,
)
from faunadb.fql.typecheck.compatibility import Mismatch, Use, error_text, find_mismatch
from faunadb.fql.typecheck.library import (
    built_in_global,
    substitute,
)
from faunadb.fql.typecheck.likely_mistakes import THIS, LikelyMistakes, is_identity_id
from faunadb.fql.typecheck.members import Member, Members
from faunadb.fql.typecheck.reporter import CALLED, READ, Reporter, not_called
from faunadb.fql.typecheck.schema_types import SchemaTypes
from faunadb.fql.typecheck.signatures import COMPARISONS, MODULES
from faunadb.fql.typecheck.static_types import (
    ANY,
    BOOLEAN,
    DATE,
    EMPTY_ARRAY,
    ID,
    NEVER,
    NULL,
    NUMBER,
    STRING,
    TIME,
    Constant,
    Container,
    Document,
    Function,
    Module,
    Overloads,
    Record,
    Tuple,
    Type,
    Unknown,
    constant,
    container,
    element_of,
    function,
    members,
    record,
    tuple_of,
    type_text,
    union,
    widen,
    widen_deeply,
    without_null,
)
from faunadb.fql.typecheck.work import NAMES_PER_UNIT
from faunadb.model.schema import CollectionDefinition, ComputedField, FunctionDefinition

NESTING_MAX = 64
# A function's name inside its own `let`, without and with a declared type.
_SELF_REFERENCE, _TYPED_SELF_REFERENCE = Unknown("itself"), Unknown("itself")
_NO_RECURSION = "A function in a `let` cannot call itself. Define it in the schema instead."
_IF_WITHOUT_ELSE = Unknown("Null")  # Fauna reports the type Null, but it can have a value.
_LOWERCASE_TYPE_NAMES = {
    name.lower(): name for name in ("Any", "Null", "Number", "String", "Boolean")
}
_ADDABLE = union((NUMBER, STRING))
_NAMED_PARTS = (Record, Document, Module)  # The types whose `[]` takes a name.
_INSTANT = union((TIME, DATE))
_FILTERS = ("where", "filter")
_USES: dict[type, Type] = {nodes.Field: READ, nodes.Method: READ, nodes.Call: CALLED}


class Inference:
    """Infers the types of the expressions in one text, and reports its errors to `reporter`."""

    def __init__(
        self, types: SchemaTypes, placeholders: Sequence[Type] = (), nesting: int = 0
    ) -> None:
        self.types = types
        self.placeholders = placeholders
        self.nesting = nesting
        self.reporter = Reporter(types)
        self.uses = ArgumentUses(self.reporter, types.work)
        self.members = Members(types, self.computed_type)
        self.mistakes = LikelyMistakes(types, self.members, self.reporter)
        self.calls = Calls(self)
        # The lambdas whose parameters were unknown and that had no error, with their variables, by
        # the `id()` of their type. Each is checked again where it is called or passed on.
        self.closures: dict[int, tuple[Type, AnyLambda, Names]] = {}

    def close(self) -> None:
        """Drop the parts that refer back to this object and would keep it alive."""
        del self.members, self.mistakes, self.calls

    def infer(self, node: Any, names: Names) -> Type:
        """Return the type of the expression `node`, given the types of the variables in scope."""
        if self.nesting >= NESTING_MAX:
            return ANY
        self.nesting += 1
        found = _RULES[type(node)](self, node, names)
        self.nesting -= 1
        self.types.work.charge_type(found)
        return found

    def infer_conditional(self, node: Any, names: Names, *, is_reached: bool) -> Type:
        """Infer the type of code that a condition may skip, or whose absence is tested.

        `is_reached` means that the arguments of the request cannot rule the code out.
        """
        self.reporter.conditions += 1
        self.reporter.data_conditions += is_reached
        found = self.infer(node, names)
        self.reporter.conditions -= 1
        self.reporter.data_conditions -= is_reached
        return found

    def expect(self, node: Any, expected: Type, names: Names) -> None:
        """Infer the type of `node`, and report an error unless it can be `expected`."""
        self.reporter.expect(node, self.infer(node, names), expected)

    def inner_scope(self, names: Names) -> Names:
        """Copy the variables in scope. The charge bounds the memory of the copies in `closures`."""
        self.types.work.charge(len(names) // NAMES_PER_UNIT)
        return dict(names)

    def lambda_(
        self, node: AnyLambda, names: Names, signature: Function | None = None
    ) -> tuple[Type, Type]:
        """Return the types of a lambda and of its body.

        `signature` supplies the types of the parameters. Without it, a parameter gets the type that
        the body requires of it outside any condition or inner lambda, and before any test of it.
        """
        own = [THIS]
        variadic = None
        if isinstance(node, nodes.Lambda):
            own = [parameter.name for parameter in node.parameters]
            variadic = node.variadic
        is_declared = signature is not None
        self.reporter.lambdas += 1
        if signature is None:
            signature = Function(tuple([self.reporter.parameter() for _ in own]), None, ANY)
        parameters = [signature.parameter(position) for position in range(len(own))]
        inner = self.inner_scope(names)
        inner.pop(THIS, None)
        inner.update(zip(own, parameters, strict=True))
        if variadic is not None:
            is_known = signature.variadic is not None and len(signature.parameters) == len(own)
            inner[variadic.name] = container(
                "Array", signature.parameter(len(own)) if is_known else ANY
            )
        result = self.infer(node.body, inner)
        self.reporter.lambdas -= 1
        if not is_declared:
            parameters = [self.reporter.required(parameter) for parameter in parameters]
        return function(parameters, None if variadic is None else ANY, result), result

    def annotation(self, node: nodes.Type) -> Type:
        """Convert a written type and report its errors. One letter can be a type variable."""

        def report(named: nodes.TypeName | nodes.TypeApplication) -> None:
            name = named.name
            span = named.span
            if name in _LOWERCASE_TYPE_NAMES:
                text = f"Unknown type `{name}`. Did you mean `{_LOWERCASE_TYPE_NAMES[name]}`?"
                self.reporter.warn(text, span)
            elif isinstance(named, nodes.TypeApplication) and name in GENERIC_TYPES:
                expected = "document type" if name.endswith("Ref") else "type"
                self.reporter.error(f"`{name}` takes one {expected} as its argument", span)
            elif len(name) > 1:
                hints = self.reporter.suggestion(name, span, self.global_names)
                self.reporter.error(f"Unknown type `{name}`", span, *hints)

        return self.types.written_type(node, report)

    def annotated(self, declared: Type, _found: Type, /) -> Type:
        """Return the type of a variable with an annotation, given the type of its value."""
        return declared

    # ------------------------------------------------------------ the schema

    def global_type(self, name: str) -> Type | None:
        """Return the type of a global name, or None if it does not exist."""
        found = built_in_global(name)
        if found is not None:
            return found
        if self.types.collection(name) is not None:
            return Module(name, is_collection=True)
        definition = self.types.function(name)
        return None if definition is None else self.function_type(definition)

    def global_names(self) -> list[str]:
        """Return the global names that the caller may know."""
        return [*self.types.visible_names(), *MODULES]

    def function_type(self, definition: FunctionDefinition) -> Type:
        """Return the type of a user-defined function."""
        if not self.types.is_visible(definition):
            return ANY
        with self.types.work.in_function():
            if definition.signature is None:
                return self._inferred((definition.id, ""), definition.body, None)
            declared = self.types.stored_type(definition.signature)
        return declared if isinstance(declared, Function | Overloads) else ANY

    def computed_type(self, coll: CollectionDefinition, field: ComputedField) -> Type:
        """Return the type of a computed field."""
        if field.signature is not None:
            return self.types.stored_type(field.signature)
        signature = Function((Document(coll.name),), None, ANY)
        found = self._inferred((coll.id, field.name), field.body, signature)
        return found.result if isinstance(found, Function) else ANY

    def _inferred(self, key: tuple[int, str], body: str, signature: Function | None) -> Type:
        """Infer the type of stored code without reporting its errors. A recursive use is `Any`.

        Constants are widened, so that the type does not reveal values from the code. A restricted
        caller learns nothing about the code, and gets `Any`.
        """
        if self.types.is_restricted:
            return ANY
        inferred = self.types.inferred
        if key not in inferred:
            if self.nesting >= NESTING_MAX // 2:
                return ANY
            inferred[key] = ANY
            with closing(Inference(self.types, nesting=self.nesting + 1)) as inner:
                found, _ = inner.lambda_(self.types.parsed_lambda(body), {}, signature)
            inferred[key] = widen_deeply(found)
        return inferred[key]


# ---------------------------------------------------------------- names and control flow


def _variable(inference: Inference, node: nodes.Variable, names: Names) -> Type:
    name = node.name
    reporter = inference.reporter
    found = names.get(name) or inference.global_type(name)
    if found is _SELF_REFERENCE:
        text = f"Recursively defined `{name}` needs explicit type."  # as Fauna words it
        return reporter.error(text, node.span, Hint(_NO_RECURSION, node.span))
    if found is _TYPED_SELF_REFERENCE:
        return reporter.error(_NO_RECURSION, node.span)
    if found is not None:
        return found if name in names else substitute(found, {})
    hints = reporter.suggestion(name, node.span, lambda: [*names, *inference.global_names()])
    return reporter.error(f"Unbound variable `{name}`", node.span, *hints)


def _block(inference: Inference, node: nodes.Block, names: Names) -> Type:
    names = inference.inner_scope(names)
    found: Type = ANY
    for statement in node.statements:
        if not isinstance(statement, nodes.Let):
            found = inference.infer(statement, names)
            if isinstance(found, Function) and statement is not node.statements[-1]:
                inference.reporter.warnings.append(not_called(statement.span))
            continue
        name = statement.name
        is_new = name not in names and name not in inference.types.schema.names
        if isinstance(statement.value, nodes.Lambda) and is_new and not built_in_global(name):
            names[name] = _SELF_REFERENCE if statement.type is None else _TYPED_SELF_REFERENCE
        names[name] = _let(inference, statement, names)
    return found


def _let(inference: Inference, node: nodes.Let, names: Names) -> Type:
    """Return the type of a `let` variable, and check its value against its annotation."""
    if node.type is None or (isinstance(node.type, nodes.TypeName) and node.type.name == "_"):
        return inference.infer(node.value, names)
    declared = inference.annotation(node.type)
    if isinstance(declared, Function) and isinstance(node.value, nodes.Lambda):
        found, _ = inference.lambda_(node.value, names, declared)
    else:
        found = inference.infer(node.value, names)
    mismatch = find_mismatch(inference.types, found, declared, Use.PASSED)
    if mismatch is not None:
        cause = Hint(mismatch.message, node.value.span, kind=HintKind.CAUSE)
        text = f"Type `{type_text(found)}` is not a subtype of `{type_text(declared)}`"
        inference.reporter.error(text, node.name_span, cause)
    return inference.annotated(declared, found)


def _if(inference: Inference, node: nodes.If, names: Names) -> Type:
    inference.expect(node.condition, BOOLEAN, names)
    may_hold, may_fail = (_may_be(one, inference, node.condition, names) for one in (True, False))
    then = inference.infer_conditional(node.then, names, is_reached=may_hold)
    if node.otherwise is None:
        return _IF_WITHOUT_ELSE
    otherwise = inference.infer_conditional(node.otherwise, names, is_reached=may_fail)
    inference.reporter.branches[id(node)] = then, otherwise
    return union((then, otherwise))


def _may_be(outcome: bool, inference: Inference, condition: Any, names: Names) -> bool:
    """Return whether the values of the arguments cannot keep a condition from having `outcome`.

    The answer matters only in a query with arguments, and is false in any other code.
    """
    if not inference.uses.has_arguments:
        return False
    match condition:
        case nodes.Logical("&&" | "||" as operator, operands):
            combine = all if outcome == (operator == "&&") else any
            return combine(_may_be(outcome, inference, one, names) for one in operands)
        case nodes.Unary(operand=inner):
            return _may_be(not outcome, inference, inner, names)
        case nodes.Tuple(elements=(inner,)):
            return _may_be(outcome, inference, inner, names)
    if inference.uses.is_present.get(id(condition)) and outcome == (condition.operator == "!="):
        return True
    return _is_about_data(inference, condition, names)


def _is_about_data(inference: Inference, condition: Any, names: Names) -> bool:
    """Return whether an expression in a query with arguments uses a document or a collection."""
    for node in walk_nodes(condition) if inference.uses.has_arguments else ():
        inference.types.work.charge(1)
        name = _root_variable(node) if isinstance(node, nodes.Variable | nodes.This) else ""
        if holds_documents(names[name]) if name in names else inference.types.collection(name):
            return True
    return False


def _at(inference: Inference, node: nodes.At, names: Names) -> Type:
    """Infer the type of `at`. Past versions are migrated, so they have today's types."""
    found = inference.infer(node.time, names)
    if find_mismatch(inference.types, found, _INSTANT, Use.PASSED) is not None:
        inference.reporter.mismatch(node.time, Mismatch(found, TIME))
    return inference.infer(node.body, names)


# ---------------------------------------------------------------- literals and operators


def _template(inference: Inference, node: nodes.Template, names: Names) -> Type:
    for part in node.parts:
        if not isinstance(part, str):
            inference.infer(part, names)
    return STRING


def _lambda(inference: Inference, node: AnyLambda, names: Names) -> Type:
    errors = len(inference.reporter.errors)
    found, _ = inference.lambda_(node, names)
    if isinstance(found, Function) and len(inference.reporter.errors) == errors:
        inference.closures[id(found)] = found, node, inference.inner_scope(names)
    return found


def _object(inference: Inference, node: nodes.Object, names: Names) -> Type:
    inference.uses.spelled.update([entry.key for entry in node.entries])
    return record({entry.key: inference.infer(entry.value, names) for entry in node.entries})


def _sequence(inference: Inference, node: nodes.Array | nodes.Tuple, names: Names) -> Type:
    parts = [inference.infer(element, names) for element in node.elements]
    return parts[0] if isinstance(node, nodes.Tuple) and len(parts) == 1 else tuple_of(parts)


def _logical(inference: Inference, node: nodes.Logical, names: Names) -> Type:
    if node.operator == "??":
        *first, last = node.operands
        found: Type = NEVER
        is_reached = True
        for operand in first:
            given = inference.infer_conditional(operand, names, is_reached=is_reached)
            is_reached = is_reached and (given == NULL or _is_about_data(inference, operand, names))
            is_absent = given == NULL and inference.uses.has_arguments  # Only in this request.
            found = union((found, ANY if is_absent else without_null(given)))
            inference.types.work.charge_type(found)
        return union((found, inference.infer_conditional(last, names, is_reached=is_reached)))
    inference.expect(node.operands[0], BOOLEAN, names)
    reporter = inference.reporter
    reporter.conditions += 1
    outer = reporter.data_conditions
    is_reached = True
    for previous, operand in pairwise(node.operands):
        is_reached = is_reached and _may_be(node.operator == "&&", inference, previous, names)
        reporter.data_conditions = outer + is_reached
        inference.expect(operand, BOOLEAN, names)
    reporter.conditions -= 1
    reporter.data_conditions = outer
    return BOOLEAN


def _binary(inference: Inference, node: nodes.Binary, names: Names) -> Type:
    if node.operator == "isa" or node.operator in COMPARISONS:
        _test(inference, node, names)
        return BOOLEAN
    left = inference.infer(node.left, names)
    right = inference.infer(node.right, names)
    kinds = {widen(one) for one in members(left)} - {NULL}
    inference.reporter.expect(node.left, left, _ADDABLE if node.operator == "+" else NUMBER)
    if node.operator == "+" and kinds != {NUMBER}:
        return STRING if kinds == {STRING} else ANY
    if NUMBER in kinds or isinstance(left, Unknown):
        inference.reporter.expect(node.right, right, NUMBER)
    return NUMBER


def _test(inference: Inference, node: nodes.Binary, names: Names) -> None:
    """Check the operands of a comparison or of `isa`."""
    is_isa = node.operator == "isa"
    compared = []
    for operand, other in ((node.left, node.right), (node.right, node.left)):
        if is_isa and operand is node.left:
            found = inference.infer(operand, names)
            is_decided = not isinstance(found, Unknown) and not _has_member(found, other)
            inference.uses.note_test((operand, found))
        elif isinstance(other, nodes.Literal) and other.value is None:
            found = inference.infer_conditional(operand, names, is_reached=True)
            is_decided = found == NULL
            is_present = not isinstance(found, Unknown) and NULL not in members(found)
            inference.uses.is_present[id(node)] = is_present and node.operator in ("==", "!=")
        else:
            found = inference.infer(operand, names)
            compared.append(ID if is_identity_id(operand) else found)
            continue
        # The uses of an undeclared parameter after a test do not show which arguments are valid.
        is_parameter = isinstance(found, Unknown) and isinstance(operand, nodes.Variable)
        inference.uses.decided_tests += is_decided
        if (is_decided or is_parameter) and (name := _root_variable(operand)) in names:
            inference.types.work.charge_type(names[name])
            names[name] = after_test(names[name], operand)
    if len(compared) == 2:
        operands = zip((node.left, node.right), compared, strict=True)
        inference.uses.note_comparison(next(operands), next(operands), node.span)
        is_equality = node.operator in ("==", "!=")
        left, right = compared if is_equality else map(widen_deeply, compared)
        inference.mistakes.check_comparison(left, right, node.span)


def _has_member(type_: Type, module: Any) -> bool:
    """Return whether a type is a union with a member that the right operand of `isa` names.

    Constants of one type count as one member, so `mask_literals` does not change the answer.
    """
    kinds = {widen(one) for one in members(type_)}
    names = [getattr(one, "name", None) for one in kinds]
    return len(kinds) > 1 and isinstance(module, nodes.Variable) and module.name in names


def _root(node: Any) -> Any:
    """Return the expression at the start of a path such as `a.b[0]`."""
    while True:
        match node:
            case nodes.Chain(base=inner) | nodes.Tuple(elements=(inner,)):
                node = inner
            case _:
                return node


def _root_variable(node: Any) -> str:
    """Return the variable at the start of a path, or ""."""
    root = _root(node)
    if isinstance(root, nodes.Variable):
        return root.name
    return THIS if isinstance(root, nodes.This) else ""


def _unary(inference: Inference, node: nodes.Unary, names: Names) -> Type:
    expected = BOOLEAN if node.operator == "!" else NUMBER
    inference.expect(node.operand, expected, names)
    return expected


def _project(inference: Inference, node: nodes.Project, names: Names) -> Type:
    base = inference.infer(node.base, names)
    given = without_null(base)
    element = element_of(given)
    this = given if element is None else element
    inference.reporter.observe(base, READ)
    inference.mistakes.check_projection(node, given)
    is_known = all(isinstance(one, Record | Document) for one in members(without_null(this)))
    inner = inference.inner_scope(names)
    inner[THIS] = this if is_known else ANY
    found = record({entry.key: inference.infer(entry.value, inner) for entry in node.entries})
    if element is not None:
        may_nest = any(isinstance(one, Unknown | Container | Tuple) for one in members(element))
        kind = given.name if isinstance(given, Container) else "Array"
        found = container(kind, ANY if may_nest else found)
    elif not is_known:
        return ANY  # A scalar passes through unchanged.
    return found if given == base else union((found, NULL))


# ---------------------------------------------------------------- chains


def _chain(inference: Inference, node: nodes.Chain, names: Names) -> Type:
    base = node.base
    if isinstance(base, nodes.Variable) and base.name not in names:
        # The type variables of a global function such as `dbg` are bound by its call.
        generic = built_in_global(base.name) if isinstance(node.links[0], nodes.Call) else None
        type_ = generic or inference.infer(base, names)
    else:
        type_ = inference.infer(base, names)
    first = next((link for link in node.links if not isinstance(link, nodes.Bang)), None)
    inference.reporter.observe(type_, _USES.get(type(first), ANY))
    optional = False
    end = base.span[1]
    conditions, data_conditions = inference.reporter.conditions, inference.reporter.data_conditions
    owner: Type = ANY  # The value whose `data` the previous link has read.
    for link in node.links:
        inference.types.work.charge_type(type_)
        if isinstance(link, nodes.Bang):
            type_ = without_null(type_)
            optional = False
            continue
        if link.optional:
            inference.reporter.conditions = conditions + 1  # Null skips the rest of the chain.
            inference.reporter.data_conditions = data_conditions + holds_documents(type_)
            # Unlike `without_null`, this keeps a missing document, which still has an `id`.
            type_ = union([one for one in members(type_) if one != NULL])
            optional = True
        elif type_ == EMPTY_ARRAY and inference.uses.has_arguments:
            inference.reporter.conditions = conditions + 1  # No callback runs in this request.
        receiver = type_
        type_ = _link(inference, receiver, link, names, end)
        if link is node.links[-1] and isinstance(link, nodes.Field):
            inference.mistakes.check_called(receiver, type_, node.span)
        elif isinstance(link, nodes.Method) and link.name == "toString":
            inference.mistakes.check_called(ANY, receiver, (node.span[0], end))
        if isinstance(link, nodes.Field):
            inference.mistakes.check_stored_field(owner, link)
        owner = receiver if isinstance(link, nodes.Field) and link.name == "data" else ANY
        end = link.span[1]
    inference.reporter.conditions, inference.reporter.data_conditions = conditions, data_conditions
    return union((type_, NULL)) if optional else type_


def _link(inference: Inference, receiver: Type, link: Any, names: Names, end: int) -> Type:
    calls = inference.calls
    if isinstance(link, nodes.Index):
        return _index(inference, receiver, link, names)
    if isinstance(link, nodes.Call):
        return calls.call(Member(receiver), link, names)
    if isinstance(link, nodes.Field):
        return _value_of(_member(inference, receiver, link.name, link.span, end))
    if link.call_optional:
        member = inference.members.find(receiver, link.name)
        if member is None or member.type == NULL:
            member = Member(ANY)
        return union((calls.call(member, link, names), NULL))
    member = _member(inference, receiver, link.name, link.name_span, end, called=True)
    decided_tests = inference.uses.decided_tests
    found = calls.call(member, link, names)
    if link.name in WRITES and Document("CollectionDef") in members(without_null(receiver)):
        inference.members.schema_may_change = True
    if link.name in _FILTERS and inference.uses.has_arguments and isinstance(found, Container):
        is_decided = inference.uses.decided_tests > decided_tests
        return container(found.name, after_filter(found.element, is_decided=is_decided))
    return found


def _member(
    inference: Inference, receiver: Type, name: str, span: Span, end: int, *, called: bool = False
) -> Member:
    """Return a member, or report that it does not exist. `end` is where the receiver ends."""
    found = inference.members.find(receiver, name, called=called)
    if not called and inference.uses.is_absent(receiver, name, span):
        return found or Member(NULL)
    if found is not None and found.type is not NOT_AGGREGATED:
        inference.uses.spelled.update(() if found.type == ANY else (name,))
        return found
    if receiver == NULL:
        hints: tuple[Hint, ...] = (
            Hint("Use the ! or ?. operator to handle the null case", (end, end), "!"),
        )
    elif found is None and inference.members.find(receiver, name, called=True) is not None:
        hints = (Hint(f"`{name}` is an extension, which can only be called", span),)
    elif name == "filter" and inference.members.find(receiver, "where", called=True) is not None:
        hints = (Hint(FILTER_HINT, span, "where"),)
    else:
        hints = inference.reporter.suggestion(name, span, lambda: inference.members.names(receiver))
    text = f"Type `{error_text(receiver)}` does not have field `{name}`"
    inference.reporter.error(
        text, span, *hints, is_allowed_in_schema=found is not None, is_proven=True
    )
    return Member(ANY)


def _value_of(member: Member) -> Type:
    return substitute(member.type, {} if member.element is None else {"A": member.element})


def _index(inference: Inference, receiver: Type, link: nodes.Index, names: Names) -> Type:
    """Return the type of `receiver[key]`. Only a key that is written out must exist."""
    keys = [inference.infer(argument, names) for argument in link.arguments]
    options = [widen(one) for one in members(receiver) if one != NULL]
    if len(keys) != 1 or any(isinstance(one, Unknown) or one == NEVER for one in options):
        return ANY
    (key,), (node,) = keys, link.arguments
    by_name = [one for one in options if isinstance(one, _NAMED_PARTS)]
    by_position = [
        one
        for one in options
        if not isinstance(one, _NAMED_PARTS) and inference.members.find(one, "[]")
    ]
    if not by_name and not by_position:
        text = f"Type `{error_text(receiver)}` cannot be accessed with `[]`"
        return inference.reporter.error(text, link.span)
    expected = [kind for kind, group in ((STRING, by_name), (NUMBER, by_position)) if group]
    inference.reporter.expect(node, key, union(expected))
    if by_name:
        if by_position or not isinstance(key, Constant) or not isinstance(key.value, str):
            return ANY
        if isinstance(node, nodes.Literal):
            return _value_of(_member(inference, receiver, key.value, node.span, link.span[0]))
        return _value_of(inference.members.find(receiver, key.value) or Member(ANY))
    match by_position, key:
        case [Tuple(elements=parts)], Constant(value=int(position)) if 0 <= position < len(parts):
            return parts[position]
    return union([element_of(one) or STRING for one in by_position])


_RULES: dict[type, Callable[[Inference, Any, Names], Type]] = {
    nodes.Literal: lambda _, node, __: constant(node.value),
    nodes.Template: _template,
    nodes.Array: _sequence,
    nodes.Tuple: _sequence,
    nodes.Object: _object,
    nodes.Variable: _variable,
    nodes.This: lambda _, __, names: names.get(THIS, ANY),
    nodes.Placeholder: lambda inference, node, _: inference.placeholders[node.index],
    nodes.Block: _block,
    nodes.If: _if,
    nodes.At: _at,
    nodes.Lambda: _lambda,
    nodes.ShortLambda: _lambda,
    nodes.Chain: _chain,
    nodes.Unary: _unary,
    nodes.Binary: _binary,
    nodes.Logical: _logical,
    nodes.Project: _project,
}
