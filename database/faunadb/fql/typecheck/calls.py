"""Type inference for calls: the choice of a signature, the arguments, and the result.

A lambda among the arguments gets the types of its parameters from the signature. The arguments
of writes and index lookups are also checked against the collection's definition.
"""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.diagnostics import Span
from faunadb.fql.typecheck.argument_uses import ArgumentUses
from faunadb.fql.typecheck.compatibility import (
    Mismatch,
    Problem,
    Use,
    error_text,
    find_field_mismatch,
    find_mismatch,
)
from faunadb.fql.typecheck.library import (
    Bindings,
    bind_variables,
    definition_type,
    substitute,
    variables_in,
)
from faunadb.fql.typecheck.likely_mistakes import LikelyMistakes, is_identity_id
from faunadb.fql.typecheck.members import Member, Members
from faunadb.fql.typecheck.reporter import CALLED, Reporter, part_node
from faunadb.fql.typecheck.schema_types import SchemaTypes, is_open
from faunadb.fql.typecheck.static_types import (
    ANY,
    BOOLEAN,
    EMPTY_ARRAY,
    ID,
    NEVER,
    NULL,
    STRING,
    TIME,
    Container,
    Document,
    Function,
    Module,
    Overloads,
    Record,
    Tuple,
    Type,
    Unknown,
    container,
    element_of,
    members,
    record,
    union,
    widen_deeply,
    without_null,
)
from faunadb.model.schema import RESERVED_FIELDS, CollectionDefinition, IndexDefinition, Path
from faunadb.text import MESSAGE

if TYPE_CHECKING:
    from faunadb.fql.typecheck.expressions import Inference

Names = dict[str, Type]
AnyLambda = nodes.Lambda | nodes.ShortLambda
NOT_AGGREGATED = Unknown("Any")  # The other fields of a group whose aggregates are all known.
_SEARCHES = ("includes", "indexOf", "lastIndexOf")  # They compare an argument with each element.
_CHECKED_CALLS_DEPTH_MAX = 8  # Lambdas that call each other could be checked exponentially often.
WRITES = {
    **dict.fromkeys(("create", "createData", "replace", "replaceData"), Use.STORED),
    **dict.fromkeys(("update", "updateData", "upsert"), Use.MERGED),
}
"""The methods that write a document, and how each uses its argument."""

_SYSTEM_METADATA = RESERVED_FIELDS - {"data"}
_RANGE = Record((("from", ANY), ("to", ANY)))
_SEARCH_OPTIONS = Record(tuple((name, union((BOOLEAN, NULL))) for name in ("prefix", "anyWord")))
Argument = tuple[Any, Type]  # An expression and its type.


class Calls:
    """Checks the arguments of calls and infers their results."""

    def __init__(self, inference: Inference) -> None:
        self._inference = inference
        self._reporter = inference.reporter
        self._collections = CollectionCalls(
            inference.types, inference.members, inference.reporter, inference.uses
        )

    def call(self, callee: Member, link: nodes.Call | nodes.Method, names: Names) -> Type:
        """Return the result type of a call, and report the errors in its arguments."""
        arguments = link.arguments
        signatures = self._signatures(callee.type, link.span)
        candidates = [one for one in signatures if one.accepts(len(arguments))]
        if len(candidates) != 1:
            given = [self._inference.infer(argument, names) for argument in arguments]
            if isinstance(link, nodes.Call) and isinstance(callee.type, Unknown):
                for argument in arguments:
                    self._inference.mistakes.check_argument(argument, ANY, names)
            elif isinstance(link, nodes.Method):
                self._observe_callbacks(link.name, given)
            if candidates:
                return self._overloaded(candidates, link, given)
            if signatures:
                self._wrong_arity(signatures, len(arguments), link.span)
            return NEVER if callee.type == NEVER else ANY
        (signature,) = candidates
        bound: Bindings = {} if callee.element is None else {"A": callee.element}
        name = link.name if isinstance(link, nodes.Method) else ""
        if name == "order" and callee.element is not None:
            given = [self._ordering(argument, callee.element, names) for argument in arguments]
        else:
            given = [
                self._argument(argument, self._parameter(signature, position), bound, names)
                for position, argument in enumerate(arguments)
            ]
        typed = list(zip(arguments, given, strict=True))
        if name != "order" and callee.index is None:
            self._check_likely_mistakes(signature, typed, names)
        if id(callee.type) in self._inference.closures:
            self._check_closure(callee.type, given)
        if name in _SEARCHES and callee.element is not None:
            self._inference.uses.note_comparison((None, callee.element), typed[0], link.span)
            self._inference.mistakes.check_comparison(callee.element, given[0], link.span)
        is_grouping = name == "groupBy" and callee.element is not None
        if is_grouping:
            self._check_aggregates(arguments[-1], callee.element or ANY, names)
        self._collections.check_call(callee, name, typed)
        result = substitute(signature.result, bound)
        return _with_aggregates(result, given[-1]) if is_grouping else result

    def _parameter(self, signature: Function, position: int) -> Type:
        """Return and charge for a parameter's type. A variadic one serves many arguments."""
        expected = signature.parameter(position)
        self._inference.types.work.charge_type(expected)
        return expected

    def _check_likely_mistakes(
        self, signature: Function, arguments: Sequence[Argument], names: Names
    ) -> None:
        for position, (node, found) in enumerate(arguments):
            expected = self._parameter(signature, position)
            self._reporter.observe(found, CALLED if isinstance(expected, Function) else expected)
            self._inference.mistakes.check_argument(node, expected, names)
            self._inference.mistakes.check_keys(node, expected)

    def _observe_callbacks(self, name: str, given: Sequence[Type]) -> None:
        """Note the arguments that a method would call if its unknown receiver is a set or array."""
        method = self._inference.members.find(container("Set", ANY), name, called=True)
        method = method or self._inference.members.find(container("Array", ANY), name, called=True)
        if method is not None and isinstance(method.type, Function | Overloads):
            for signature in self._signatures(method.type, (0, 0)):
                for position, one in enumerate(given if signature.accepts(len(given)) else ()):
                    if name == "order" or isinstance(signature.parameter(position), Function):
                        self._reporter.observe(one, CALLED)

    def _check_closure(self, callee: Type, given: Sequence[Type]) -> None:
        """Check the body of a lambda again if it is called with documents."""
        parameters = []
        for one in given:
            self._inference.types.work.charge_type(one)
            parameters.append(one if holds_documents(one) else ANY)
        is_too_deep = self._reporter.lambdas >= _CHECKED_CALLS_DEPTH_MAX
        if not is_too_deep and any(one != ANY for one in parameters):
            _, node, names = self._inference.closures[id(callee)]
            with self._reporter.checking_again(node):
                self._inference.lambda_(node, names, Function(tuple(parameters), None, ANY))

    def _signatures(self, callee: Type, span: Span) -> Sequence[Function]:
        """Return the signatures of a callee, or none if they are unknown or it is not callable."""
        options = [one for one in members(callee) if one != NULL]
        if any(isinstance(one, Unknown) or one == NEVER for one in options):
            return ()
        if len(options) == 1 and isinstance(options[0], Module):
            constructor = self._inference.members.find(options[0], "()")
            options = [] if constructor is None else [constructor.type]
        match options:
            case [Function() as signature]:
                return (signature,)
            case [Overloads(signatures=signatures)]:
                return signatures
        if not any(isinstance(one, Function | Overloads | Module | Unknown) for one in options):
            self._reporter.error(f"Type `{error_text(callee)}` cannot be used as a function", span)
        return ()

    def _wrong_arity(self, signatures: Sequence[Function], given: int, span: Span) -> None:
        counts = sorted({len(signature.parameters) for signature in signatures})
        problem = "called with too many" if given > counts[-1] else "not called with enough"
        expected = " or ".join(map(str, counts))
        text = f"Function was {problem} arguments. Expected {expected}, received {given}"
        self._reporter.error(text, span)

    def _overloaded(
        self, candidates: Sequence[Function], link: nodes.Call | nodes.Method, given: Sequence[Type]
    ) -> Type:
        """Return the result of a call for which several signatures have the right length."""
        types = self._inference.types
        results = [
            substitute(signature.result, {})
            for signature in candidates
            if not any(
                find_mismatch(
                    types, one, substitute(self._parameter(signature, position), {}), Use.PASSED
                )
                for position, one in enumerate(given)
            )
        ]
        if results:
            return union(results)
        text = (
            f"No signature of the function accepts ({MESSAGE.join(', ', map(error_text, given))})"
        )
        return self._reporter.error(text, link.span)

    def _argument(self, node: Any, expected: Type, bound: Bindings, names: Names) -> Type:
        """Check an argument, and add the type variables that it determines to `bound`."""
        if isinstance(expected, Function) and isinstance(node, AnyLambda):
            return self._callback(node, expected, bound, names)
        found = self._inference.infer(node, names)
        if isinstance(expected, Function) and id(found) in self._inference.closures:
            _, node, names = self._inference.closures[id(found)]
            return self._callback(node, expected, bound, names)
        self._reporter.expect(node, found, substitute(expected, {}))
        bind_variables(expected, found, bound)
        return found

    def _callback(self, node: AnyLambda, expected: Function, bound: Bindings, names: Names) -> Type:
        """Check a lambda that is passed as an argument.

        A reducer receives its own results. It is checked again until the type of its accumulator
        is stable, and in the end with `Any`.
        """
        reporter = self._reporter
        inputs = {name for parameter in expected.parameters for name in variables_in(parameter)}
        fed_back = inputs & variables_in(expected.result)
        errors = len(reporter.errors)
        warnings = len(reporter.warnings)
        for attempt in range(3):
            for name in fed_back:
                bound[name] = widen_deeply(bound.get(name, ANY)) if attempt < 2 else ANY
            assumed = dict(bound)
            parameters = tuple([substitute(one, bound) for one in expected.parameters])
            for one in parameters:
                self._inference.types.work.charge_type(one)
            signature = Function(parameters, expected.variadic, ANY)
            del reporter.errors[errors:], reporter.warnings[warnings:]
            found, result = self._inference.lambda_(node, names, signature)
            bind_variables(expected.result, result, bound)
            if all(widen_deeply(bound[name]) == assumed[name] for name in fed_back):
                break
        count = len(expected.parameters)
        if isinstance(found, Function) and expected.variadic is None and not found.accepts(count):
            text = f"Expected a function with {count} parameter{'s' * (count != 1)}"
            reporter.error(f"{text}, but it has {len(found.parameters)}", node.span)
        reporter.expect(node.body, result, substitute(expected.result, {}))
        return found

    def _check_aggregates(self, node: Any, element: Type, names: Names) -> None:
        """Check the selectors in an argument of `groupBy` such as `{ total: Set.sum(.price) }`."""
        for entry in node.entries if isinstance(node, nodes.Object) else ():
            match entry.value:
                case nodes.Chain(
                    base=nodes.Variable(name="Set"), links=(nodes.Method(arguments=(*_, selector)),)
                ) if isinstance(selector, AnyLambda):
                    self._callback(selector, Function((element,), None, ANY), {}, names)

    def _ordering(self, node: Any, element: Type, names: Names) -> Type:
        """Check an argument of `order`: an accessor, which may be wrapped in `asc` or `desc`."""
        match node:
            case nodes.Chain(
                base=nodes.Variable(name="asc" | "desc" as wrapper),
                links=(nodes.Call(arguments=(accessor,)),),
            ) if wrapper not in names:
                node = accessor
        if isinstance(node, AnyLambda):
            return self._callback(node, Function((element,), None, ANY), {}, names)
        found = self._inference.infer(node, names)
        self._reporter.observe(found, CALLED)
        return found


def holds_documents(type_: Type) -> bool:
    """Return whether a value is a document, or an array or a set of documents."""
    type_ = without_null(type_)
    return all(isinstance(one, Document) for one in members(element_of(type_) or type_))


def _with_aggregates(groups: Type, aggregates: Type) -> Type:
    """Add the names of the aggregates to the result of `groupBy`, if all of them are known."""
    match groups, aggregates:
        case Container(element=Record(fields=fields)), Record(fields=named, rest=None):
            added = {name: ANY for name, _ in named}
            return container("Set", record(dict(fields) | added, NOT_AGGREGATED))
    return groups


class CollectionCalls:
    """Checks calls on collections and documents, and reports the errors to `reporter`."""

    def __init__(
        self, types: SchemaTypes, finder: Members, reporter: Reporter, uses: ArgumentUses
    ) -> None:
        self._types = types
        self._uses = uses
        self._members = finder
        self._reporter = reporter
        self._mistakes = LikelyMistakes(types, finder, reporter)

    def check_call(self, callee: Member, name: str, arguments: Sequence[Argument]) -> None:
        """Check the arguments of the method `name`, if a visible definition constrains them."""
        coll = callee.coll
        if callee.system_coll and name in WRITES:
            self.check_system_write(callee.system_coll, name, arguments[0])
        elif coll is None or not self._types.is_visible(coll):
            return
        elif callee.index is not None:
            self.check_lookup(coll, callee.index, arguments)
        elif name == "all" and arguments:
            self.check_range(arguments[0], ())
        elif name == "upsert":
            self.check_upsert(coll, *arguments)
        elif name in WRITES:
            self.check_write(coll, name, arguments[0])

    def check_write(self, coll: CollectionDefinition, method: str, argument: Argument) -> None:
        """Check the fields that one of `WRITES` receives."""
        node, given = argument
        data = _only_record(given)
        if data is None:
            return
        fields = dict(data.fields)
        if not method.endswith("Data"):
            self._check_metadata(coll, method, node, fields)
        for found in self._write_mismatches(coll, data, fields, WRITES[method]):
            self._reporter.mismatch(node, found)
        for name, value in () if is_open(coll) else fields.items():
            if value == NULL and name not in self._types.field_signatures(coll):
                known = self._types.field_signatures(coll)
                self._mistakes.warn_unknown_key(node, name, known, is_proven=True)

    def check_upsert(
        self, coll: CollectionDefinition, key: Argument, data: Argument, *update: Argument
    ) -> None:
        """Check the stored fields of the key, the data, and the result of the update function."""
        if (given := _only_record(key[1])) is not None:
            stored = {k: one for k, one in given.fields if k not in coll.computed_field_names}
            self.check_write(coll, "update", (key[0], record(stored)))
        self.check_write(coll, "upsert", data)
        for node, function in update:
            if isinstance(function, Function):
                self.check_write(coll, "update", (node, function.result))

    def check_system_write(self, coll: str, method: str, argument: Argument) -> None:
        """Check the fields that one of `WRITES` receives for the system collection `coll`."""
        node, given = argument
        data = _only_record(given)
        if data is not None:
            fields = {name: one for name, one in data.fields if name not in _SYSTEM_METADATA}
            expected = definition_type(coll)
            found = find_mismatch(self._types, record(fields, data.rest), expected, WRITES[method])
            if found is not None:
                self._reporter.mismatch(node, found)

    def _check_metadata(
        self, coll: CollectionDefinition, method: str, node: Any, fields: dict[str, Type]
    ) -> None:
        """Check `id` and `ttl`, and remove them from `fields`."""
        reporter = self._reporter

        def value(name: str) -> Any:
            return part_node(node, name) or node

        if method in ("create", "upsert") and "id" in fields:
            reporter.expect(value("id"), fields.pop("id"), ID)
        ttl = fields.pop("ttl", NULL)
        if ttl != NULL and not coll.document_ttls:
            text = f"Cannot write `ttl`, because collection `{coll.name}` has `document_ttls false`"
            reporter.error(text, value("ttl").span)
        elif ttl != NULL:
            reporter.expect(value("ttl"), ttl, union((TIME, NULL)))

    def _write_mismatches(
        self, coll: CollectionDefinition, data: Record, fields: dict[str, Type], use: Use
    ) -> Iterator[Mismatch]:
        types = self._types
        signatures = types.field_signatures(coll)
        types.work.charge(len(fields))
        for name, given in fields.items():
            if name in signatures:
                found = find_mismatch(types, given, types.stored_type(signatures[name]), use)
                if found is not None:
                    yield found._replace(path=(name, *found.path))
            elif given != NULL and not is_open(coll):
                types.work.charge(len(signatures))
                known = Record(tuple((key, ANY) for key in signatures))
                yield Mismatch(data, known, Problem.EXTRA_FIELD, name)
        for field in () if use is Use.MERGED else coll.fields:
            types.work.charge(1)
            if field.name not in fields and field.default is None:
                expected = types.stored_type(field.signature)
                found = find_field_mismatch(types, data, field.name, expected, use)
                if found is not None:
                    yield found

    def check_lookup(
        self, coll: CollectionDefinition, index: IndexDefinition, arguments: Sequence[Argument]
    ) -> None:
        """Check the terms and the optional range of an index lookup, or the arguments of a search.

        A term can always be null. Terms and bounds are otherwise checked like comparisons.
        """
        paths = index.terms
        others = list[Type]([_RANGE])
        if index.text is not None:
            if paths and len(arguments) == 2:
                return  # The type of the second argument decides whether the first is a term.
            paths = paths if len(arguments) > 2 else ()
            others = [STRING, _SEARCH_OPTIONS]
        for path, (node, given) in zip(paths, arguments, strict=False):
            term = self._indexed_type(coll, path)
            errors = len(self._reporter.errors)
            self._reporter.expect(node, given, widen_deeply(term), Use.LOOKED_UP)
            # In conditional code, an error that only an argument causes is dropped.
            may_be_dropped = self._uses.has_arguments and self._reporter.conditions
            if len(self._reporter.errors) == errors or may_be_dropped:
                is_id = given == ANY and is_identity_id(node)
                self._compare(term, (node, ID if is_id else given))
        for (node, given), expected in zip(arguments[len(paths) :], others, strict=False):
            self._reporter.expect(node, given, expected, Use.STORED if index.text else Use.PASSED)
            if expected is _RANGE:
                values = [self._bound_type(coll, value.path) for value in index.values]
                self.check_range((node, given), values)

    def check_range(self, argument: Argument, values: Sequence[Type]) -> None:
        """Check the keys and bounds of a range. `values` are the types of the index's values."""
        node, given = argument
        self._mistakes.check_keys(node, _RANGE, is_proven=True)
        bounds = _only_record(given)
        for name, bound in bounds.fields if bounds and values else ():
            if name in ("from", "to"):
                self._check_bound(part_node(node, name) or node, without_null(bound), values)

    def _check_bound(self, node: Any, bound: Type, values: Sequence[Type]) -> None:
        """Check a bound. An array holds several values, or the prefix of the index's only one."""
        element = element_of(bound)
        if element is None:
            self._compare(values[0], (node, bound))
        elif len(values) == 1 and bound != EMPTY_ARRAY:
            self._compare(values[0], (node, container("Array", element)))
        elif isinstance(bound, Tuple):
            for position, (value, part) in enumerate(zip(values, bound.elements, strict=False)):
                self._compare(value, (part_node(node, position) or node, part))
        else:  # The type of an array in an argument does not tell the positions of its elements.
            self._compare(values[0], (node, element))
            for one in members(element):
                self._compare(union(values), (node, one))

    def _compare(self, indexed: Type, argument: Argument) -> None:
        node, given = argument
        self._uses.note_comparison((None, indexed), argument, node.span)
        self._mistakes.check_comparison(indexed, given, node.span)

    def _bound_type(self, coll: CollectionDefinition, path: Path) -> Type:
        if path.parts == ("id",):
            return union((ID, Document(coll.name)))
        return widen_deeply(self._indexed_type(coll, path))

    def _indexed_type(self, coll: CollectionDefinition, path: Path) -> Type:
        """Return the type of the values that an index holds for `path`."""
        found = self._members.path_type(coll, path.parts) or ANY
        return _flattened(found) if path.mva else found


def _only_record(type_: Type) -> Record | None:
    """Return the object type that a value has unless it is null, or None if that is not certain."""
    options = [one for one in members(type_) if one != NULL]
    return options[0] if len(options) == 1 and isinstance(options[0], Record) else None


def _flattened(type_: Type) -> Type:
    """Return the type of the elements of nested arrays. Other values are indexed as they are."""
    parts = []
    for one in members(type_):
        element = element_of(one)
        if element is None:
            parts.append(one)
        else:
            parts += [element, _flattened(element)]
    return union(parts)
