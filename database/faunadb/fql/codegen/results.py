"""Inference of types that cover every value which code can return.

The type checker is optimistic, because it must not reject valid code. Generated types must instead
never exclude a value. This module extends the checker's rules where the two differ:

- A declared type is widened by what its code can also return, such as null.
- A field that only a wildcard covers may be null.
- A document may be missing if it is an argument, or if the code deletes from its collection.
- Code with a type error returns `Any`.
- A count or a length is an `Int`, so that its type includes neither `bigint` nor `float`.
- Aggregates and other computed numbers get the types of `number_types.py`.

In the types of this module, `Record.defaulted` also names the nullable fields of a declared object,
because those may be absent. An object literal or a projection always has all its fields.

Note: a declared type is trusted where the checker cannot contradict it.
"""

from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from faunadb.fql.codegen.number_types import aggregate_type, computed_number, without_long
from faunadb.fql.syntax import nodes
from faunadb.fql.typecheck.annotations import SYSTEM_DOCUMENTS
from faunadb.fql.typecheck.calls import AnyLambda, Calls, Names
from faunadb.fql.typecheck.compatibility import Use, find_mismatch
from faunadb.fql.typecheck.expressions import NESTING_MAX, Inference
from faunadb.fql.typecheck.members import Member, Members
from faunadb.fql.typecheck.schema_types import SchemaTypes
from faunadb.fql.typecheck.signatures import DEFINITION_TYPES
from faunadb.fql.typecheck.static_types import (
    ANY,
    BOOLEAN,
    ID,
    INT,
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
    Presence,
    Record,
    Scalar,
    Tuple,
    Type,
    Union,
    Unknown,
    container,
    element_of,
    function,
    members,
    overloads,
    record,
    tuple_of,
    union,
    widen,
)
from faunadb.fql.typecheck.work import Work, WorkExceeded
from faunadb.model.schema import CollectionDefinition, ComputedField, FunctionDefinition, Schema

SENT_AS: dict[Type, Type] = {
    ID: STRING,
    Scalar("SetCursor"): STRING,
    Scalar("TransactionTime"): TIME,
}
"""The scalar types that a response does not distinguish from another type."""

_Deleted = set[int | str | None]  # The `SchemaTypes.identity` of collections. None stands for all.


def variants(*types: Type) -> Type:
    """Return the union of `types` without merging similar members."""
    return union(types, keeps_variants=True)


def is_nullable(type_: Type) -> bool:
    return isinstance(type_, Unknown) or NULL in members(type_)


def map_parts(type_: Type, change: Callable[[Type], Type]) -> Type:
    """Apply `change` to the members, elements, fields or result of a type, one level deep."""
    match type_:
        case Union(members=parts):
            return variants(*map(change, parts))
        case Container(name=name, element=element):
            return container(name, change(element))
        case Tuple(elements=parts):
            return tuple_of([change(part) for part in parts])
        case Record(fields=fields, rest=rest):
            changed = {name: change(part) for name, part in fields}
            return record(changed, rest and change(rest), type_.defaulted)
        case Function():
            return function(type_.parameters, type_.variadic, change(type_.result), type_.names)
        case Overloads(signatures=signatures):
            return overloads([change(one) for one in signatures])
    return type_


def maybe_missing(type_: Type, applies: Callable[[Document], bool] = lambda _: True) -> Type:
    """Return a type in which each document for which `applies` is true may be missing."""
    if isinstance(type_, Document) and type_.presence is Presence.PRESENT and applies(type_):
        return Document(type_.name, Presence.EITHER)
    return map_parts(type_, lambda part: maybe_missing(part, applies))


def _with_absent_fields(declared: Type) -> Type:
    found = map_parts(declared, _with_absent_fields)
    if not isinstance(found, Record):
        return found
    nullable = {name for name, part in found.fields if is_nullable(part)}
    return replace(found, defaulted=found.defaulted | nullable)


class ResultTypes(SchemaTypes):
    """The types of the values that the fields, functions and queries of one schema return."""

    keeps_variants = True

    def __init__(self, schema: Schema) -> None:
        super().__init__(schema, unlimited_work())
        # The collections from which stored code deletes, with the same keys as `inferred`.
        self.deleted: dict[tuple[int, str], _Deleted] = {}

    def written_type(self, node: nodes.Type, on_unknown: Callable[[Any], object]) -> Type:
        return _with_absent_fields(super().written_type(node, on_unknown))

    def declared(self, node: nodes.Type | None) -> Type:
        """Return the type of an annotation, or `Any` if there is none."""
        return self._limited(lambda inference: ANY if node is None else inference.annotation(node))

    def field(self, coll: CollectionDefinition, name: str) -> Type:
        """Return the type of a defined or computed field."""
        return self._limited(lambda inference: inference.members.field_type(coll, name) or ANY)

    def function_result(self, definition: FunctionDefinition) -> Type:
        return _result_of(self._limited(lambda inference: inference.function_type(definition)))

    def query_result(self, body: nodes.Block, parameters: Names, declared: Type | None) -> Type:
        def infer(inference: Inference) -> Type:
            names = {name: maybe_missing(one) for name, one in parameters.items()}
            found = inference.infer(body, names)
            return found if declared is None else inference.annotated(declared, found)

        return self._limited(infer)

    def _limited(self, infer: Callable[[Inference], Type]) -> Type:
        """Run `infer` with its own limit on the work, and return `Any` if it exceeds the limit."""
        self.work.used = 0
        try:
            return infer(_ResultInference(self))
        except WorkExceeded, RecursionError:
            return ANY


def unlimited_work() -> Work:
    """Return a `Work` that has no time budget. `WORK_MAX` still applies."""
    return Work(lambda _: None, lambda _: None)


def _result_of(callee: Type) -> Type:
    return callee.result if isinstance(callee, Function) else ANY


class _ResultInference(Inference):
    types: ResultTypes

    def __init__(self, types: ResultTypes, nesting: int = 0) -> None:
        super().__init__(types, nesting=nesting)
        self.deleted: _Deleted = set()
        self.members = _ResultMembers(self)
        self.calls = _ResultCalls(self)
        self._found: dict[int, Type] = {}  # by the `id` of an expression

    def infer(self, node: Any, names: Names) -> Type:
        found = super().infer(node, names)
        if found == NUMBER and "Math" not in names:
            found = computed_number(node, self.type_of)
        if self.deleted:
            found = maybe_missing(found, self._may_be_deleted)
        self._found[id(node)] = found
        return found

    def type_of(self, node: Any) -> Type:
        """Return the type that was last inferred for an expression."""
        return self._found.get(id(node), ANY)

    def _may_be_deleted(self, document: Document) -> bool:
        return None in self.deleted or self.types.identity(document) in self.deleted

    def annotated(self, declared: Type, found: Type, /) -> Type:
        return _widened(self.types, declared, found)

    def function_type(self, definition: FunctionDefinition) -> Type:
        declared = definition.signature and self.types.stored_type(definition.signature)
        if not isinstance(declared, Function):
            return self._stored_code((definition.id, ""), definition.body, None, None)
        given = Function(
            tuple(map(maybe_missing, declared.parameters)),
            declared.variadic and maybe_missing(declared.variadic),
            ANY,
        )
        return self._stored_code((definition.id, ""), definition.body, given, declared)

    def computed_type(self, coll: CollectionDefinition, field: ComputedField) -> Type:
        given = Function((Document(coll.name),), None, ANY)
        result = field.signature and self.types.stored_type(field.signature)
        declared = replace(given, result=result) if result else None
        return _result_of(self._stored_code((coll.id, field.name), field.body, given, declared))

    def _stored_code(
        self, key: tuple[int, str], body: str, given: Function | None, declared: Function | None
    ) -> Type:
        """Return the type of a stored lambda that receives the parameters of `given`."""
        types = self.types
        if key not in types.inferred:
            if self.nesting >= NESTING_MAX // 2:
                return declared or ANY
            types.inferred[key] = declared or ANY  # The type of a recursive use.
            inner = _ResultInference(types, self.nesting + 1)
            types.deleted[key] = inner.deleted
            found, _ = inner.lambda_(types.parsed_lambda(body), {}, given)
            found = found if declared is None else _refined(types, declared, found)
            types.inferred[key] = ANY if inner.reporter.errors else found
        self.deleted |= types.deleted[key]
        return types.inferred[key]


class _ResultCalls(Calls):
    """Gives types to the aggregates of sets and of groups."""

    _inference: _ResultInference

    def call(self, callee: Member, link: nodes.Call | nodes.Method, names: Names) -> Type:
        found = super().call(callee, link, names)
        if callee.element is None or not isinstance(link, nodes.Method):
            return found
        match link.name, link.arguments, found:
            case "sum" | "average", (), _:
                return aggregate_type(link.name, callee.element)
            case "sum" | "average", (selector,), _:
                return aggregate_type(link.name, self._selected(selector))
            case "percentile", _, _:
                return aggregate_type(link.name, ANY)
            case "groupBy", (_, nodes.Object(entries=entries)), Container(
                element=Record() as group
            ):
                fields = dict(group.fields) | {
                    one.key: self._aggregate(one.value) for one in entries
                }
                return container("Set", record(fields, None))
        return found

    def _aggregate(self, node: Any) -> Type:
        match node:
            case nodes.Chain(
                base=nodes.Variable(name="Set"),
                links=(nodes.Method(name=kind, arguments=(*_, selector)),),
            ):
                return aggregate_type(kind, self._selected(selector))
        return ANY

    def _selected(self, selector: Any) -> Type:
        return self._inference.type_of(selector.body) if isinstance(selector, AnyLambda) else ANY


class _ResultMembers(Members):
    def __init__(self, inference: _ResultInference) -> None:
        super().__init__(inference.types, inference.computed_type)
        self._deleted = inference.deleted

    def find(self, receiver: Type, name: str, *, called: bool = False) -> Member | None:
        options = members(receiver)
        documents = [one for one in options if isinstance(one, Document)]
        if name == "delete":
            is_unknown = isinstance(receiver, Unknown)
            self._deleted.update([None] if is_unknown else map(self._types.identity, documents))
        member = super().find(receiver, name, called=called)
        if member is None:
            return None
        found = member.type
        if name == "exists" and documents:
            found = function((), None, BOOLEAN)
        elif name == "identity" and receiver == Module("Query", is_collection=False):
            found = function((), None, ANY)  # The checker describes this document as an object.
        elif name == "id" and any(_is_definition(one) for one in documents):
            found = ANY
        elif any(_is_wildcard_field(one, name) for one in options):
            found = variants(found, NULL)
        elif name == "paginate":
            found = _with_absent_fields(found)
        elif all(isinstance(widen(one), Container | Tuple | Scalar) for one in options):
            found = _with_counts(name, found)
        return replace(member, type=found)

    def field_type(self, coll: CollectionDefinition, name: str) -> Type | None:
        found = super().field_type(coll, name)
        is_stored = name in self._types.field_signatures(coll)
        return maybe_missing(found) if found and is_stored else found


def _with_counts(name: str, found: Type) -> Type:
    """Narrow the counts in the type of the built-in member `name`."""
    if name in ("count", "length"):
        return map_parts(found, lambda _: INT) if isinstance(found, Function) else INT
    if name != "groupBy":
        return found
    if isinstance(found, Record):
        return record(dict(found.fields) | {"count": INT}, found.rest, found.defaulted)
    return map_parts(found, lambda part: _with_counts(name, part))


def _is_definition(document: Document) -> bool:
    return SYSTEM_DOCUMENTS.get(document.name) in DEFINITION_TYPES


def _is_wildcard_field(receiver: Type, name: str) -> bool:
    return (
        isinstance(receiver, Record) and bool(receiver.rest) and name not in dict(receiver.fields)
    )


# ---------------------------------------------------------------- declared and inferred types


def _widened(types: SchemaTypes, declared: Type, found: Type) -> Type:
    """Return `declared`, extended by the values of `found` that it certainly excludes."""
    if isinstance(declared, Unknown) or isinstance(found, Unknown) or found == NEVER:
        return declared
    if NUMBER in members(declared) and (narrower := without_long(found)):
        declared = variants(*[narrower if one == NUMBER else one for one in members(declared)])
    parts = list(members(declared))
    others = []
    for one in members(found):
        fitting = [
            position
            for position, wanted in enumerate(parts)
            if _form(one) == _form(wanted) and not find_mismatch(types, one, wanted, Use.PASSED)
        ]
        if not fitting:
            others.append(one)
        elif len(fitting) == 1:  # The checker merges variants, so it cannot refine one of several.
            parts[fitting[0]] = _refined(types, parts[fitting[0]], one)
    return variants(*parts, *others)


def _form(type_: Type) -> object:
    """Return a value that is equal for types whose values look alike in a response."""
    if isinstance(type_, Scalar | Constant):
        return SENT_AS.get(type_, widen(type_))
    return Container if isinstance(type_, Tuple) else type(type_)


def _refined(types: SchemaTypes, declared: Type, found: Type) -> Type:
    """Widen the parts of `declared` by the corresponding parts of `found`."""
    match declared, found:
        case Document(), Document() if declared.presence is not found.presence:
            return Document(declared.name, Presence.EITHER)
        case Container(name=name, element=element), _:
            return container(name, _widened(types, element, element_of(found) or ANY))
        case Tuple(elements=wanted), Tuple(elements=given):
            return tuple_of([_widened(types, *pair) for pair in zip(wanted, given, strict=True)])
        case Function(), Function():
            return map_parts(declared, lambda result: _widened(types, result, found.result))
        case Record(), Record():
            return _refined_record(types, declared, found)
    return declared


def _refined_record(types: SchemaTypes, declared: Record, found: Record) -> Type:
    given = dict(found.fields)
    fields = {
        name: _widened(types, part, given.get(name) or found.rest or NULL)
        for name, part in declared.fields
    }
    absent = {name for name in fields if name not in given and is_nullable(fields[name])}
    others = {name: part for name, part in given.items() if name not in fields}
    rest = declared.rest
    if rest is None:
        fields |= others
    else:
        for part in (*others.values(), found.rest or NEVER):
            rest = _widened(types, rest, part)
    return record(fields, rest, declared.defaulted | found.defaulted | absent)
