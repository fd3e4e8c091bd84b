"""Where did an error begin, which calls did it leave, and who made the null that it met?

The original keeps a trace while it runs and a cause inside of every null. Ours costs nothing
until something fails: an error gathers its sites on the way out, and where a null comes from is
worked out from the tree when it is compiled.

Trap: a null that came as an argument or out of a store has no origin; then there is no hint.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.syntax.nodes import (
    At,
    Chain,
    Field,
    If,
    Index,
    Link,
    Literal,
    Logical,
    Method,
    Object,
    Project,
    Span,
    Tuple,
    Variable,
)

Site = tuple[str, Span]
"""A place in a text: "*query*" or the name of a stored one, and the span."""

NO_SPAN = (0, 0)
_PARSE_METHODS = frozenset(("parseInt", "parseLong", "parseDouble", "parseNumber"))
_SEARCH_METHODS = frozenset(
    ("firstWhere", "lastWhere", "indexOf", "indexWhere", "lastIndexOf", "lastIndexWhere",
     "indexOfRegex")
)  # fmt: skip
NULL_IF_EMPTY = frozenset(("first", "last", "reduce", "reduceRight"))
NULL_IF_NO_ELEMENT = NULL_IF_EMPTY | {
    "firstWhere",
    "lastWhere",
}  # what these say depends on the receiver
_REASONS = (
    dict.fromkeys(_PARSE_METHODS, "invalid number")
    | dict.fromkeys(_SEARCH_METHODS, "no element found")
    | dict.fromkeys(NULL_IF_EMPTY, "empty set")
    | {
        "select": "no value in object found at path",
        "token": "no token",
        "identity": "missing identity",
    }
)


class NullOrigin(msgspec.Struct, frozen=True, gc=False):
    """What made a null: where, and why ("" for a literal). `field` is the one that is missing."""

    site: Site
    reason: str = ""
    field: str = ""


NullOrigins = NullOrigin | Mapping[str, Any] | None
"""The null that a value may be; for an object literal those in its fields (`Nulls` again)."""


def with_site(error: QueryError, site: Site) -> QueryError:
    """Put a place on an error that has none."""
    if error.span == NO_SPAN:
        error.source, error.span = site
    return error


def add_frame(error: QueryError, site: Site) -> QueryError:
    """Note that an error left a call: it began there, or further in."""
    if error.span == NO_SPAN:
        error.source, error.span = site
    else:
        error.frames.append(site)
    return error


def with_null_origin(error: QueryError, nulls: NullOrigins) -> QueryError:
    """Add who made the null that an error without a place is about."""
    if error.span == NO_SPAN and isinstance(nulls, NullOrigin):
        error.null = nulls.site
    return error


def null_value_error(site: Site, nulls: NullOrigins, reason: str = "") -> QueryError:
    """Return what `!` says about a null; the hint is left out where both are one place.

    `reason` is the better reason that only the receiver of the call could tell.
    """
    if not isinstance(nulls, NullOrigin) or not nulls.reason:
        text = "Null literal value"
    else:
        text = f"Null value, due to {reason or nulls.reason}"
    error = with_site(QueryError("null_value", text), site)
    if isinstance(nulls, NullOrigin) and not overlaps(site, nulls.site):
        error.null = nulls.site
    return error


def overlaps(site: Site, other: Site) -> bool:
    """Return whether one place is at or in the other."""
    (start, end), inner = site[1], other[1]
    return site[0] == other[0] and any(start <= edge <= end for edge in inner)


def null_origins(node: Any, source: str, names: Mapping[str, NullOrigins]) -> NullOrigins:
    """Return which null an expression may be; `names` has those of the bindings in sight."""
    match node:
        case Literal(value=None):
            return NullOrigin((source, node.span))
        case Variable(name=name):
            return names.get(name)
        case Tuple(elements=(only,)):
            return null_origins(only, source, names)
        case If(otherwise=None):
            return NullOrigin((source, node.span))
        case If(then=then, otherwise=otherwise):
            return null_origins(otherwise, source, names) or null_origins(then, source, names)
        case Project(base=inner):
            return null_origins(inner, source, names) or NullOrigin((source, node.span))
        case At(body=inner) | Logical(operator="??", operands=(*_, inner)):
            return null_origins(inner, source, names)
        case Object(entries=entries):
            return {entry.key: null_origins(entry.value, source, names) for entry in entries}
        case Chain(base=base, links=links):
            nulls = null_origins(base, source, names)
            for link in links:
                nulls = null_origins_after(link, source, nulls)
            return nulls
    return None


def null_origins_after(link: Link, source: str, before: NullOrigins) -> NullOrigins:
    """Return which null one more link may give, behind a value with the nulls `before`."""
    match link:
        case Field(name=name) | Index(arguments=(Literal(value=str(name)),)):
            if isinstance(before, Mapping) and name in before:
                return before[name]  # type: ignore[no-any-return]
            return NullOrigin((source, link.span), f"missing field `{name}`", name)
        case Method(name=name) if name in _REASONS:
            return NullOrigin((source, link.span), _REASONS[name])
    return None
