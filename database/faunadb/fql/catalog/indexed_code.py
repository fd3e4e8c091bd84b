"""Static analysis of the computed fields that indexes and unique constraints use.

Such a field may depend only on the stored fields of its document. The analysis resolves every name
in its scope, and follows the document through variables, branches, objects, arrays and calls.

Note: a use that the analysis cannot follow is accepted. It fails when the entry is computed, and is
then indexed as null (`executor/computed_index.py`).
"""

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from faunadb.fql.fsl.to_definition import split_path
from faunadb.fql.runtime.documents import SYSTEM_BY_NAME
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.nodes import children

_CALLS_MAX = 64  # Bounds the analysis of lambdas that are applied to themselves.
_CALL_DEPTH_MAX = 8
_THIS = "."  # The name under which a scope holds the receiver of `.field`.
_ELEMENT_METHODS = frozenset({"at", "first", "firstWhere", "last", "lastWhere"})
_SUBSET_METHODS = frozenset(
    {"distinct", "drop", "filter", "order", "reverse", "take", "toArray", "toSet", "where"}
)
_DOCUMENT = "document"
_FQL = "FQL"

# The things that an expression may evaluate to, as far as they matter here: `_DOCUMENT`, `_FQL`, a
# `_Closure`, or a dict with the members of an object or an array. Any other value is left out.
_Values = list[Any]
_Scope = Mapping[str, _Values]


@dataclass(frozen=True, eq=False)
class _Closure:
    code: nodes.Lambda | nodes.ShortLambda
    scope: _Scope


def indexed_fields(data: dict[str, Any]) -> frozenset[str]:
    """Return the top-level fields that a collection's indexes and unique constraints use."""
    parts: list[Any] = []
    for index in data.get("indexes", {}).values():
        parts += [part for key in ("terms", "values", "text") for part in index.get(key) or ()]
    for constraint in data.get("constraints", ()):
        parts += constraint.get("unique") or ()
    paths = (part["field"] if isinstance(part, dict) else part for part in parts)
    return frozenset(str(split_path(path)[0]) for path in paths)


def forbidden_operations(
    rt: Runtime,
    body: nodes.Lambda | nodes.ShortLambda,
    computed: Container[str],
    collections: Container[str],
    functions: Container[str],
) -> set[str]:
    """Return a phrase for each operation in `body` that an indexed computed field may not use."""
    analysis = _Analysis(rt, computed, collections, functions)
    analysis.enter(_Closure(body, {}), [[_DOCUMENT]])
    return analysis.found


def global_names(rt: Runtime, body: nodes.Lambda | nodes.ShortLambda) -> set[str]:
    """Return the names in `body` that are not its own parameters or variables."""
    analysis = _Analysis(rt, (), (), ())
    analysis.enter(_Closure(body, {}), [[_DOCUMENT]])
    return analysis.global_names


def _merged(alternatives: Sequence[_Values]) -> _Values:
    return list({id(value): value for values in alternatives for value in values}.values())


def _elements(values: _Values) -> _Values:
    arrays = [value for value in values if isinstance(value, dict)]
    return _merged([item for array in arrays for key, item in array.items() if type(key) is int])


class _Analysis:
    def __init__(
        self,
        rt: Runtime,
        computed: Container[str],
        collections: Container[str],
        functions: Container[str],
    ) -> None:
        self.found: set[str] = set()
        self.global_names: set[str] = set()
        self._rt = rt
        self._computed = computed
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
                base = self._evaluate(node.base, scope)
                return self._object(node.entries, {**scope, _THIS: [*base, *_elements(base)]})
            case nodes.Object():
                return self._object(node.entries, scope)
        return self._combine(node, [self._evaluate(child, scope) for child in children(node)])

    def _combine(self, node: nodes.Node, parts: list[_Values]) -> _Values:
        match node:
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
        elif name in self._collections or name in SYSTEM_BY_NAME:
            self.found.add("access collections")
        return [_FQL] if name == "FQL" else []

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
                own = self._call(self._member(values, name), arguments)
                return own or self._array_method(values, name, arguments)
        return values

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
        elif _FQL in values and key in SYSTEM_BY_NAME:
            self.found.add("access collections")
        return _merged([value.get(key, []) for value in values if isinstance(value, dict)])
