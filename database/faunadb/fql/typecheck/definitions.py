"""Type checking of the code, signatures and paths in a schema's definitions.

Each function, computed field, default, constraint, index and predicate is checked on its own, with
its own limit on the work. The errors of a function do not affect the code that calls it.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NamedTuple

from faunadb.fql.catalog.null_comparisons import NULL_REMEDY, Holders, NullComparisons
from faunadb.fql.fsl.to_definition import path_text
from faunadb.fql.runtime.authorization import as_object_list
from faunadb.fql.runtime.documents import SYSTEM_BY_NAME
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.diagnostics import Diagnostic, Hint
from faunadb.fql.syntax.nodes import children
from faunadb.fql.syntax.parser import parse_expression
from faunadb.fql.typecheck.compatibility import Use, find_mismatch
from faunadb.fql.typecheck.expressions import Inference
from faunadb.fql.typecheck.paths import dead_end
from faunadb.fql.typecheck.proven_mistakes import calls_write, miscompared_fields
from faunadb.fql.typecheck.reporter import Reporter
from faunadb.fql.typecheck.schema_types import SchemaTypes
from faunadb.fql.typecheck.signatures import DEFINITION_TYPES
from faunadb.fql.typecheck.static_types import (
    ANY,
    BOOLEAN,
    NULL,
    Document,
    Function,
    Overloads,
    Presence,
    Record,
    Type,
    Unknown,
    members,
    record,
    type_text,
    union,
)
from faunadb.fql.typecheck.work import WorkExceeded
from faunadb.model.schema import (
    CollectionDefinition,
    ComputedField,
    FieldDefinition,
    FunctionDefinition,
    IndexDefinition,
    Path,
    SystemCollection,
)

Fields = dict[str, Any]
_PREDICATE_RESULT = union((BOOLEAN, NULL))
_UNDECLARED = Function((), None, ANY)
# The number of leading parameters that are documents, by action and number of parameters.
_DOCUMENT_PARAMETERS = {
    **{(action, 1): 1 for action in ("read", "create", "delete", "history_read")},
    **{(action, 1): 1 for action in ("unrestricted_read", "create_with_id", "membership")},
    ("write", 2): 2,
    ("write", 3): 2,
}


class Site(NamedTuple):
    """One text in a definition, such as the body of a computed field.

    `kind` is "body", "signature", "field", "default", "compute", "result" (the type of a computed
    field), "check", "index", "unique", "membership", "role" or the action of a privilege. `name` is
    the name of the field, constraint, index, resource or role, or "" if there is none.
    """

    kind: str
    name: str
    text: str


class DefinitionError(NamedTuple):
    """A type error in the definition `name`. The diagnostic's spans refer to `site.text`.

    A warning is a likely mistake that Fauna accepts. It rejects a change only if it is new and
    `is_harmful`: proven, and in code that writes, grants access, or feeds an index or a constraint.
    One that `miscompares_field` is harmful in any code.
    """

    coll: int
    name: str
    site: Site
    diagnostic: Diagnostic
    is_warning: bool = False
    is_harmful: bool = False
    miscompares_field: bool = False

    @property
    def rejects_change(self) -> bool:
        return self.is_harmful or not self.is_warning

    def in_read(self) -> DefinitionError:
        """Return the error as it counts in code that only reads."""
        return self._replace(is_harmful=self.miscompares_field)


Check = tuple[Site, Callable[[Inference], None]]


def function_errors(types: SchemaTypes, function: FunctionDefinition) -> list[DefinitionError]:
    """Return the errors in the signature and the body of a function."""
    checks: list[Check] = [(Site("body", "", function.body), partial(_check_body, function))]
    if function.signature is not None:
        site = Site("signature", "", function.signature)
        checks.append((site, partial(_check_signature, function)))
    found = _run(types, SystemCollection.FUNCTION, function.name, checks)
    is_harmful = any(one.is_harmful for one in found)
    if is_harmful and calls_write(types, types.parsed_lambda(function.body)):
        return found
    return [one.in_read() for one in found]


def collection_errors(types: SchemaTypes, coll: CollectionDefinition) -> list[DefinitionError]:
    """Return the errors in the fields, indexes and constraints of a collection."""
    found = _run(types, SystemCollection.COLLECTION, coll.name, list(_collection_checks(coll)))
    indexed = {path.parts[0] for index in coll.backing_indexes for path in index.paths}

    def is_rule(site: Site) -> bool:
        is_indexed = site.kind == "compute" and site.name in indexed
        return is_indexed or site.kind in ("check", "index", "unique")

    return [one if is_rule(one.site) else one.in_read() for one in found]


def role_errors(types: SchemaTypes, role: Fields, holders: Holders) -> list[DefinitionError]:
    """Return the errors in the membership and privilege predicates of a role."""
    sites = [
        Site("membership", item["resource"], item["predicate"])
        for item in as_object_list(role.get("membership"))
        if isinstance(item.get("predicate"), str)
    ]
    sites += [
        Site(action, item["resource"], allowed)
        for item in as_object_list(role.get("privileges"))
        for action, allowed in (item.get("actions") or {}).items()
        if isinstance(allowed, str)
    ]
    names = [item["resource"] for item in as_object_list(role.get("membership"))]
    documents = [Document(name) for name in names if types.collection(name) is not None]
    identity = union([*documents, NULL]) if documents else None
    found = _predicate_errors(types, SystemCollection.ROLE, role["name"], sites, identity)
    if role["name"] in holders.functions and any(one.is_harmful for one in found):
        # The caller of a function can have an identity in any collection.
        general = _predicate_errors(types, SystemCollection.ROLE, role["name"], sites)
        harmful = {(one.site, one.diagnostic.span) for one in general if one.is_harmful}
        found = [
            one._replace(is_harmful=(one.site, one.diagnostic.span) in harmful) for one in found
        ]
    checks: list[Check] = [(site, partial(_check_nulls, role, holders, site)) for site in sites]
    return found + _run(types, SystemCollection.ROLE, role["name"], checks)


def provider_errors(types: SchemaTypes, provider: Fields) -> list[DefinitionError]:
    """Return the errors in the role predicates of an access provider."""
    sites = [
        Site("role", item["role"], item["predicate"])
        for item in as_object_list(provider.get("roles"))
        if isinstance(item.get("predicate"), str)
    ]
    return _predicate_errors(types, SystemCollection.ACCESS_PROVIDER, provider["name"], sites)


def _predicate_errors(
    types: SchemaTypes, coll: int, name: str, sites: list[Site], identity: Type | None = None
) -> list[DefinitionError]:
    """Check predicates, in which `Query.identity()` has the type `identity` if that is known.

    An error that depends on the identity, on a parameter or on the result is only a warning.
    """
    typed: list[Check] = [(site, partial(_check_predicate, site, identity)) for site in sites]
    found = _run(types, coll, name, typed)
    untyped: list[Check] = [
        (site, partial(_check_lambda, text=site.text, signature=_UNDECLARED))
        for site in dict.fromkeys(error.site for error in found)
    ]
    errors = [one for one in _run(types, coll, name, untyped) if not one.is_warning]
    certain = {(one.site, one.diagnostic.span) for one in errors}
    return [
        one if (one.site, one.diagnostic.span) in certain else one._replace(is_warning=True)
        for one in found
    ]


def _run(types: SchemaTypes, coll: int, name: str, checks: list[Check]) -> list[DefinitionError]:
    errors = []
    for site, check in checks:
        reporter = _report(check, types)
        miscompared = miscompared_fields(types, reporter, partial(_report, check))
        found = [(one.diagnostic, one.is_allowed_in_schema) for one in reporter.errors]
        found += [(warning, True) for warning in reporter.final_warnings()]
        errors += [
            DefinitionError(
                coll, name, site, one, is_warning, one in reporter.proven, one in miscompared
            )
            for one, is_warning in dict.fromkeys(found)
        ]
    return errors


def _report(check: Callable[[Inference], None], types: SchemaTypes) -> Reporter:
    """Return the findings of a check, or none if it exceeds the limit on the work."""
    inference = Inference(types)
    types.work.used = 0
    try:
        types.work.charge(4)
        check(inference)
    except WorkExceeded:
        return Reporter(types)
    finally:
        inference.close()
    return inference.reporter


def _check_lambda(inference: Inference, text: str, signature: Function) -> None:
    node = inference.types.parsed_lambda(text)
    _, result = inference.lambda_(node, {}, signature)
    inference.reporter.expect(node.body, result, signature.result)


def _declared(inference: Inference, function: FunctionDefinition) -> Function:
    """Return the function's one declared signature, or one that declares nothing."""
    declared = function.signature and inference.types.stored_type(function.signature)
    return declared if isinstance(declared, Function) else _UNDECLARED


# ---------------------------------------------------------------- functions and predicates


def _check_body(function: FunctionDefinition, inference: Inference) -> None:
    _check_lambda(inference, function.body, _declared(inference, function))


def _check_signature(function: FunctionDefinition, inference: Inference) -> None:
    assert function.signature is not None
    node = inference.types.parsed_type(function.signature)
    declared = inference.annotation(node)
    if not isinstance(declared, Function | Overloads | Unknown):
        text = f"The signature `{type_text(declared)}` is not a function type"
        inference.reporter.error(text, node.span)


def _check_predicate(site: Site, identity: Type | None, inference: Inference) -> None:
    inference.members.identity = identity
    types = inference.types
    node = types.parsed_lambda(site.text)
    count = len(node.parameters) if isinstance(node, nodes.Lambda) else 1
    parameters: tuple[Type, ...] = ()
    if site.kind == "call":
        function = types.function(site.name)
        declared = () if function is None else _declared(inference, function).parameters
        parameters = tuple(map(_with_other_fields, declared)) if len(declared) == count else ()
    elif site.name in SYSTEM_BY_NAME or types.collection(site.name) is not None:
        document = Document(DEFINITION_TYPES.get(site.name, site.name))
        parameters = (document,) * _DOCUMENT_PARAMETERS.get((site.kind, count), 0)
    _, result = inference.lambda_(node, {}, Function(parameters, None, ANY))
    # Any other result denies access, so one branch with a Boolean result suffices.
    mismatch = find_mismatch(types, result, _PREDICATE_RESULT, Use.PASSED)
    if mismatch is not None:
        inference.reporter.mismatch(node.body, mismatch)


def _check_nulls(role: Fields, holders: Holders, site: Site, inference: Inference) -> None:
    """Report the comparisons whose sides can both be null according to their declared types."""
    types = inference.types
    analysis = NullComparisons(types.schema, role, holders, types.work.charge)
    for found in analysis.find(types.parsed_lambda(site.text), site.name, site.kind):
        if found.is_proven:
            span = found.comparison.span
            inference.reporter.warn(found.problem, span, Hint(NULL_REMEDY, span), is_proven=True)


def _with_other_fields(parameter: Type) -> Type:
    """Return the type of an argument, which may have more fields than its parameter declares."""
    if isinstance(parameter, Record):
        return record(dict(parameter.fields), parameter.rest or ANY)
    return parameter


# ---------------------------------------------------------------- collections


def _collection_checks(coll: CollectionDefinition) -> Iterator[Check]:
    for field in coll.fields:
        yield Site("field", field.name, field.signature), partial(_check_field_type, field)
        if field.default is not None:
            yield Site("default", field.name, field.default), partial(_check_default, field)
    for computed in coll.computed_fields:
        yield (
            Site("compute", computed.name, computed.body),
            partial(_check_computed, coll, computed),
        )
        if computed.signature is not None:
            site = Site("result", computed.name, computed.signature)
            yield site, partial(_check_annotation, computed.signature)
    predicate = Function((Document(coll.name),), None, _PREDICATE_RESULT)
    for check in coll.checks:
        run = partial(_check_lambda, text=check.body, signature=predicate)
        yield Site("check", check.name, check.body), run
    for index in coll.backing_indexes:
        for path in index.paths:
            site = Site("unique" if index.unique else "index", index.name, path_text(path.parts))
            yield site, partial(_check_path, coll, index, path)


def _check_field_type(field: FieldDefinition, inference: Inference) -> None:
    """Check the defaults inside a field's type, and that its documents may be missing."""
    types = inference.types
    pending: list[nodes.Node] = [types.parsed_type(field.signature)]
    while pending:
        types.work.charge(1)
        match node := pending.pop():
            case nodes.TypeApplication(name="Ref" | "EmptyRef"):
                continue
            case nodes.TypeUnion(members=variants) if _spells_out_references(types, node):
                pending += [one for one in variants if not isinstance(one, nodes.TypeName)]
                continue
            case nodes.TypeField(default=default) if default is not None:
                expected = types.written_type(node.type, lambda _: None)
                found = inference.infer(default, {})
                inference.reporter.expect(default, found, expected, Use.STORED)
            case nodes.TypeName(span=span):
                named = types.written_type(node, lambda _: None)
                if isinstance(named, Document):
                    hint = Hint(f"Use `Ref<{named.name}>` to store a reference.", span)
                    text = f"Type `{type_text(named)}` is not persistable"
                    inference.reporter.error(text, span, hint)
        pending += [node.type] if isinstance(node, nodes.TypeField) else children(node)


def _spells_out_references(types: SchemaTypes, node: nodes.TypeUnion) -> bool:
    """Return whether each document in a union may be missing, as in `Book | NullBook`."""
    variants = members(types.written_type(node, lambda _: None))
    documents = [one for one in variants if isinstance(one, Document)]
    present = {one.name for one in documents if one.presence is not Presence.MISSING}
    return present == {one.name for one in documents if one.presence is not Presence.PRESENT}


def _check_default(field: FieldDefinition, inference: Inference) -> None:
    assert field.default is not None
    inference.types.work.on_parse(field.default)
    node = parse_expression(field.default)
    expected = inference.types.stored_type(field.signature)
    inference.reporter.expect(node, inference.infer(node, {}), expected, Use.STORED)


def _check_annotation(text: str, inference: Inference) -> None:
    inference.annotation(inference.types.parsed_type(text))


def _check_computed(coll: CollectionDefinition, field: ComputedField, inference: Inference) -> None:
    result = ANY if field.signature is None else inference.types.stored_type(field.signature)
    _check_lambda(inference, field.body, Function((Document(coll.name),), None, result))


def _check_path(
    coll: CollectionDefinition, index: IndexDefinition, path: Path, inference: Inference
) -> None:
    finder = inference.members
    parts = path.parts
    text = path_text(parts)
    span = (0, len(text))
    if finder.path_type(coll, parts) is not None:
        if problem := dead_end(inference, coll, index, path):
            problem, _, remedy = problem.partition(". ")
            inference.reporter.warn(problem, span, Hint(remedy, span), is_proven=True)
        return
    hints = tuple[Hint, ...]()
    parent = finder.path_type(coll, parts[:-1])
    if parent is not None:
        hints = inference.reporter.suggestion(str(parts[-1]), span, lambda: finder.names(parent))
    inference.reporter.error(f"Collection `{coll.name}` does not have field `{text}`", span, *hints)
