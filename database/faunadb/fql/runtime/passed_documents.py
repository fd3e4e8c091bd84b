"""The documents that a caller passes to a function with a role.

Such a function reads them with its role only if the types of its parameters name their collection.
Otherwise a caller could pass a hidden document in place of an object, and `input.title` would
reveal its title. The rule follows the author of a `Doc`, so it also holds in sets and lambdas.

Reading such a document fails the call. If it looked missing instead, a check such as
`if (room?.locked == true) abort(...)` would pass, and the function would go on with its role.
"""

from faunadb.cache import code_bytes, memoized
from faunadb.errors import QueryError
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.syntax.nodes import TypeFunction, TypeIntersection, TypeName
from faunadb.fql.syntax.parser import parse_type


def passing_context(rt: Runtime, author: Context, names: tuple[str | None, ...]) -> Context | None:
    """Return another context that must be able to read a document of `author`, or None.

    `names` are those of the document's collection. No type helps inside a limited caller's `at`,
    where the function reads only what that caller may read (`chosen_times.py`).
    """
    call = rt.context.call
    depth = rt.common_ancestor(author).depth
    while call is not None and call.caller.depth >= depth:
        signature = call.signature if rt.context.called_at is None else None
        if signature is None or _parameter_types(signature).isdisjoint((*names, "Doc")):
            return call.caller
        call = call.caller.call
    return None


def hidden_argument(rt: Runtime, coll: str, *, is_whole: bool) -> QueryError:
    """Return the error for a passed document of the collection `coll`, hidden or absent.

    `is_whole` means that the function has tried to take all its fields, which no type allows.
    """
    if rt.context.called_at is not None:
        remedy = "Inside `at`, the caller needs the `history_read` privilege for it."
    elif is_whole:
        remedy = f"To use all its fields, read it again in the function with `{coll}.byId(doc.id)`."
    else:
        remedy = f"To read it with the function's role, declare the parameter as `Ref<{coll}>`."
    return QueryError(
        "permission_denied",
        f"A function with a role was passed a document of `{coll}` that does not exist or that its "
        f"caller may not read. {remedy}",
    )


@memoized(code_bytes)
def _parameter_types(signature: str) -> frozenset[str]:
    """Return the names in the types of a function's parameters, as names of collections."""
    parsed = parse_type(signature)
    overloads = parsed.members if isinstance(parsed, TypeIntersection) else (parsed,)
    parameters = tuple(
        [(one.parameters, one.variadic) for one in overloads if isinstance(one, TypeFunction)]
    )
    names = [node.name for node in walk_nodes(parameters) if isinstance(node, TypeName)]
    return frozenset(names + [name.removesuffix("Def") for name in names])
