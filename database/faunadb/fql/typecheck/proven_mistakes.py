"""The code in which a proven mistake is an error, because it would do harm.

A mistake is proven if a field does not exist, or if the types in a comparison can never match. Such
a test has the same result for every document, so it can delete or reveal all of them.

A comparison of a declared field with another kind of type is an error in reads too, because its
result looks plausible. Other comparisons, such as `1 < "a"`, keep the result of Fauna. A value
that an enumeration does not list is of the same kind, so its removal breaks no deployed read.
"""

from collections.abc import Callable

from msgspec.structs import replace

from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.diagnostics import Diagnostic, Hint
from faunadb.fql.typecheck.calls import WRITES
from faunadb.fql.typecheck.reporter import Reporter
from faunadb.fql.typecheck.schema_types import SchemaTypes

_WRITE_METHODS = frozenset({*WRITES, "delete"})
_IF_INTENDED = "If this is intended, put the value in a variable of the type `Any`."


def as_error(mistake: Diagnostic) -> Diagnostic:
    """Return a proven mistake with a remedy, if it has none."""
    return mistake if mistake.hints else replace(mistake, hints=(Hint(_IF_INTENDED, mistake.span),))


def miscompared_fields(
    types: SchemaTypes, reporter: Reporter, check: Callable[[SchemaTypes], Reporter]
) -> set[Diagnostic]:
    """Return the proven comparisons of a declared field with another kind of type.

    `check` repeats the check that filled `reporter`. A finding that disappears with the types of
    the fields stems from one, even if the value has passed through variables and functions.
    """
    found = reporter.other_kinds & reporter.proven
    if not found:
        return found
    types.work.used = 0
    unrelated = {one.span for one in check(types.without_fields()).other_kinds}
    return {one for one in found if one.span not in unrelated}


def calls_write(types: SchemaTypes, code: nodes.Node) -> bool:
    """Return whether `code`, or a stored function that it names, calls a method that writes."""
    pending = [code]
    seen: set[int] = set()
    while pending:
        for node in walk_nodes(pending.pop()):
            if isinstance(node, nodes.Method) and node.name in _WRITE_METHODS:
                return True
            function = types.function(node.name) if isinstance(node, nodes.Variable) else None
            if function is not None and function.id not in seen and types.is_visible(function):
                seen.add(function.id)
                pending.append(types.parsed_lambda(function.body))
    return False
