"""Static analysis of the computed fields that indexes and unique constraints use.

Such a field may depend only on the stored fields of its document. The analysis resolves every name
in its scope, and follows the document through variables, branches, objects, arrays and calls.
The declared types show which fields are references.

Note: a use that the analysis cannot follow is accepted. It rejects the write of a document whose
entry needs it (`executor/computed_index.py`).
"""

from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from faunadb.fql.documents.write_plan import parsed_type
from faunadb.fql.fsl.to_definition import split_path
from faunadb.fql.runtime.documents import SYSTEM_BY_NAME
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.zones import is_named_zone
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.nodes import children
from faunadb.fql.syntax.parser import parse_lambda

_CALLS_MAX = 64  # Bounds the analysis of lambdas that are applied to themselves.
_CALL_DEPTH_MAX = 8
_THIS = "."  # The name under which a scope holds the receiver of `.field`.
_ELEMENT_METHODS = frozenset({"at", "first", "firstWhere", "last", "lastWhere"})
_SUBSET_METHODS = frozenset(
    {"distinct", "drop", "filter", "order", "reverse", "take", "toArray", "toSet", "where"}
)
_DOCUMENT = "document"
_REFERENCE = "reference"  # To another document.
_ID = "ID"
_COLLECTION = "collection"
_FQL = "FQL"
_SET_MODULE = "Set"
_SET = "set"
_ZONE_NAME = "zone name"  # A string that would be taken as one.
_SET_METHODS = (_SUBSET_METHODS - {"toArray"}) | {"concat", "flatMap", "map", "pageSize"}
_ZONE_POSITIONS = {"toDate": 0, "toTime": 0, "format": 1, "startOf": 1}
_USES_ZONE = (
    "use a named time zone, whose rules can change with an upgrade. Store the value in the "
    'document, index the time itself, or use an offset such as "+02:00"'
)
_UNSTORABLE = {
    _ID: "return an ID. Call its `toString()`",
    _SET: "return a set. Call its `toArray()`",
    _COLLECTION: "return a collection. Call its `toString()`",
}
# The modules whose members differ between queries. None stands for all members.
_VARYING = {"Time": ("now",), "Date": ("today",), "UUID": ("random",), "Query": None}
_READS_REFERENCE = "read a referenced document, as `!`, `?.`, `??` and `== null` do too"

# The things that an expression may evaluate to, as far as they matter here: a string above,
# a `_Closure`, or a dict with the members of an object or an array. Any other value is left out.
_Values = list[Any]
_Scope = Mapping[str, _Values]


@dataclass(frozen=True, eq=False)
class _Closure:
    code: nodes.Lambda | nodes.ShortLambda
    scope: _Scope


def indexed_fields(data: Mapping[str, Any]) -> frozenset[str]:
    """Return the top-level fields that a collection's indexes and unique constraints use."""
    return frozenset(name for _, name in _indexed_paths(data))


def _indexed_paths(data: Mapping[str, Any]) -> set[tuple[str, str]]:
    """Return a text that identifies each index or unique constraint, with each field of it."""
    indexes = [
        [part for key in ("terms", "values", "text") for part in index.get(key) or ()]
        for index in data.get("indexes", {}).values()
    ]
    indexes += [constraint.get("unique") or [] for constraint in data.get("constraints", ())]
    found = set[tuple[str, str]]()
    for parts in indexes:
        paths = [split_path(part["field"] if isinstance(part, dict) else part) for part in parts]
        identity = str(paths)
        found.update((identity, str(path[0])) for path in paths)
    return found


class Violation(NamedTuple):
    """An operation in the `body` of a computed `field` that the index on `paths` uses."""

    field: str
    operation: str
    body: str
    paths: str


def violations(
    rt: Runtime, data: Mapping[str, Any], collections: Container[str], functions: Container[str]
) -> set[Violation]:
    """Return what the indexed computed fields of the collection `data` do, but may not do."""
    computed = data.get("computed_fields")
    if not computed:
        return set()
    indexed = _indexed_paths(data)
    operations = {}
    for name in {name for _, name in indexed} & computed.keys():
        analysis = _Analysis(rt, data, collections, functions)
        result = analysis.enter(_Closure(parse_lambda(computed[name]["body"]), {}), [[_DOCUMENT]])
        operations[name] = analysis.found | set(_unstorable(rt, result))
    return {
        Violation(name, operation, computed[name]["body"], index)
        for index, name in indexed
        for operation in operations.get(name, ())
    }


def global_names(rt: Runtime, body: nodes.Lambda | nodes.ShortLambda) -> set[str]:
    """Return the names in `body` that are not its own parameters or variables."""
    analysis = _Analysis(rt, {}, (), ())
    analysis.enter(_Closure(body, {}), [[_DOCUMENT]])
    return analysis.global_names


def _unstorable(rt: Runtime, values: _Values) -> Iterator[str]:
    rt.charge(1)
    for value in values:
        if isinstance(value, dict):
            for part in value.values():
                yield from _unstorable(rt, part)
        elif isinstance(value, _Closure):
            yield "return a function"
        elif value in _UNSTORABLE:
            yield _UNSTORABLE[value]


def _is_null(node: nodes.Node) -> bool:
    match node:
        case nodes.Literal(value=None) | nodes.TypeName(name="Null"):
            return True
    return False


def _merged(alternatives: Sequence[_Values]) -> _Values:
    return list({id(value): value for values in alternatives for value in values}.values())


def _elements(values: _Values) -> _Values:
    arrays = [value for value in values if isinstance(value, dict)]
    return _merged([item for array in arrays for key, item in array.items() if type(key) is int])


class _Analysis:
    def __init__(
        self,
        rt: Runtime,
        data: Mapping[str, Any],
        collections: Container[str],
        functions: Container[str],
    ) -> None:
        self.found: set[str] = set()
        self.global_names: set[str] = set()
        self._rt = rt
        self._computed = data.get("computed_fields", {})
        self._fields = data.get("fields", {})
        self._collections = collections
        self._functions = functions
        self._calls = self._depth = 0

    def enter(self, closure: _Closure, arguments: Sequence[_Values]) -> _Values:
        """Analyse the body of a lambda. The missing arguments are unknown values."""
        code = closure.code
        scope = dict(closure.scope)
        names = [_THIS]
        if isinstance(code, nodes.Lambda):
            names = [parameter.name for parameter in code.parameters]
            if code.variadic is not None:
                scope[code.variadic.name] = [dict(enumerate(arguments[len(names) :]))]
        for position, name in enumerate(names):
            scope[name] = arguments[position] if position < len(arguments) else []
        return self._evaluate(code.body, scope)

    def _call(self, callees: _Values, arguments: Sequence[_Values]) -> _Values:
        results = []
        for callee in callees:
            is_allowed = self._calls < _CALLS_MAX and self._depth < _CALL_DEPTH_MAX
            if isinstance(callee, _Closure) and is_allowed:
                self._calls += 1
                self._depth += 1
                results.append(self.enter(callee, arguments))
                self._depth -= 1
        return _merged(results)

    def _evaluate(self, node: nodes.Node, scope: _Scope) -> _Values:
        self._rt.charge(1)
        match node:
            case nodes.Variable(name=name):
                return scope[name] if name in scope else self._global(name)
            case nodes.This():
                return scope.get(_THIS, [])
            case nodes.Lambda() | nodes.ShortLambda():
                closure = _Closure(node, scope)
                self.enter(closure, ())
                return [closure]
            case nodes.Block():
                return self._block(node, scope)
            case nodes.Chain():
                values = self._evaluate(node.base, scope)
                for link in node.links:
                    values = self._link(values, link, scope)
                return values
            case nodes.Project():
                base = self._read(self._evaluate(node.base, scope))
                return self._object(node.entries, {**scope, _THIS: [*base, *_elements(base)]})
            case nodes.Object():
                return self._object(node.entries, scope)
        return self._combine(node, [self._evaluate(child, scope) for child in children(node)])

    def _combine(self, node: nodes.Node, parts: list[_Values]) -> _Values:
        match node:
            case nodes.Literal(value=str(text)) if is_named_zone(text):
                return [_ZONE_NAME]
            case nodes.Logical(operator="??"):
                return _merged([*map(self._read, parts[:-1]), parts[-1]])
            case nodes.Binary(operator="==" | "!=") if any(map(_is_null, (node.left, node.right))):
                self._read(_merged(parts))
            case nodes.Tuple(elements=(_,)) | nodes.Logical():
                return _merged(parts)
            case nodes.Array() | nodes.Tuple():
                return [dict(enumerate(parts))]
            case nodes.If() | nodes.At():
                return _merged(parts[1:])
        return []

    def _object(self, entries: Sequence[nodes.Entry], scope: _Scope) -> _Values:
        return [{entry.key: self._evaluate(entry.value, scope) for entry in entries}]

    def _block(self, block: nodes.Block, scope: _Scope) -> _Values:
        values: _Values = []
        for statement in block.statements:
            if isinstance(statement, nodes.Let):
                scope = {**scope, statement.name: self._evaluate(statement.value, scope)}
            else:
                values = self._evaluate(statement, scope)
        return values

    def _global(self, name: str) -> _Values:
        self.global_names.add(name)
        if name in self._functions:
            self.found.add("call UDFs")
        elif name in SYSTEM_BY_NAME or (name in self._collections and self._rt.context.typechecked):
            self.found.add("access collections")
        elif name in self._collections:
            return [_COLLECTION]  # It can form a reference or be compared, which reads nothing.
        elif name in ("newId", "TransactionTime"):
            self.found.add(f"call `{name}`")
        return [name] if name in (_FQL, _SET_MODULE, *_VARYING) else []

    def _read(self, values: _Values) -> _Values:
        if _REFERENCE in values:
            self.found.add(_READS_REFERENCE)
        return values

    def _declared(self, declared: nodes.Type) -> _Values:
        """Return the references and zone names in a value of a field's type."""
        self._rt.charge(1)
        match declared:
            case nodes.TypeApplication(name="Ref"):
                return [_REFERENCE]
            case nodes.TypeName(name=name) if name in self._collections:
                return [_REFERENCE]
            case nodes.TypeLiteral(value=str(text)) if is_named_zone(text):
                return [_ZONE_NAME]
            case nodes.TypeNullable(base=base):
                return self._declared(base)
            case nodes.TypeUnion(members=members):
                found = [self._declared(one) for one in members if not _is_null(one)]
                return _merged(found) if all(found) else []
            case nodes.TypeApplication(name="Array", arguments=(element,)):
                return [{0: self._declared(element)}]
            case nodes.TypeObject(fields=fields):
                return [{field.key: self._declared(field.type) for field in fields}]
        return []

    def _link(self, values: _Values, link: nodes.Link, scope: _Scope) -> _Values:
        arguments = [self._evaluate(argument, scope) for argument in children(link)]
        match link:
            case nodes.Field(name=name):
                return self._member(values, name)
            case nodes.Index(arguments=(nodes.Literal(value=str() | int() as key),)):
                return self._member(values, key)
            case nodes.Index():
                return _elements(values)
            case nodes.Call():
                return self._call(values, arguments)
            case nodes.Method(name=name):
                if own := self._member(values, name):
                    return self._call(own, arguments)
                return self._built_in_method(values, name, arguments)
        return self._read(values)

    def _built_in_method(self, values: _Values, name: str, arguments: list[_Values]) -> _Values:
        position = _ZONE_POSITIONS.get(name, len(arguments))
        if position < len(arguments) and _ZONE_NAME in arguments[position]:
            self.found.add(_USES_ZONE)
        if name == "highlights":
            self.found.add("call `highlights`. Use a text index")
        found = [one for one in self._array_method(values, name, arguments) if one != _SET]
        is_new_set = name == "toSet" or (_SET_MODULE in values and name in ("single", "sequence"))
        return [*found, _SET] if is_new_set or (_SET in values and name in _SET_METHODS) else found

    def _array_method(self, values: _Values, name: str, arguments: list[_Values]) -> _Values:
        elements = _elements(values)
        if not elements:
            return []
        # The callbacks of `fold` and `reduce` take the element second.
        given = [[], elements] if name.startswith(("fold", "reduce")) else [elements]
        results = self._call(_merged(arguments), given)
        if name == "map":
            return [{0: results}]
        return elements if name in _ELEMENT_METHODS else values if name in _SUBSET_METHODS else []

    def _member(self, values: _Values, key: str | int) -> _Values:
        if _DOCUMENT in values and key == "ts":
            self.found.add("use a doc's ts field")
        elif _DOCUMENT in values and isinstance(key, str) and key in self._computed:
            self.found.add("use computed fields")
        elif (_FQL in values and key in SYSTEM_BY_NAME) or (
            _COLLECTION in values and key not in ("byId", "definition", "toString")
        ):
            self.found.add("access collections")
        for module, names in _VARYING.items():
            if module in values and (names is None or key in names):
                self.found.add(f"call `{module}.{key}`")
        found = [value.get(key, []) for value in values if isinstance(value, dict)]
        if key == "id" and (_DOCUMENT in values or _REFERENCE in values):
            found.append([_ID])
        elif key != "coll":
            self._read(values)
        elif _DOCUMENT in values or _REFERENCE in values:
            found.append([_COLLECTION])
        if _FQL in values and key in (_SET_MODULE, *_VARYING):
            found.append([key])
        if _DOCUMENT in values and key in self._fields:
            found.append(self._declared(parsed_type(self._fields[key]["signature"])))
        return _merged(found)
