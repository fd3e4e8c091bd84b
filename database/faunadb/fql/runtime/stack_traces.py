"""Source locations of errors: stack traces, and the origin of an unexpected null.

Fauna maintains a trace during evaluation and stores a cause in every null. This module produces the
corresponding hints at no cost until a query fails. An error collects call sites as it propagates,
and the possible origin of a null is derived from the syntax tree at compile time.

Note: a null that comes from an argument or from stored data has no known origin, so its error has
no hint.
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
"""A source location: "*query*" or the name of a stored body, and a span in that text."""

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
}  # Methods for which the reason of a null depends on whether the receiver is an array or a set.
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
    """The expression that may have produced a null.

    `reason` is "" for a literal. `field` is the name of the missing field, if there is one.
    """

    site: Site
    reason: str = ""
    field: str = ""


NullOrigins = NullOrigin | Mapping[str, Any] | None
"""The origin of a value if it is null. For an object literal, the origins of each field."""


def with_site(error: QueryError, site: Site) -> QueryError:
    """Set the location of `error` unless it already has one, and return the error."""
    if error.span == NO_SPAN:
        error.source, error.span = site
    return error


def add_frame(error: QueryError, site: Site) -> QueryError:
    """Record that `error` propagated out of the call at `site`, and return the error.

    The first site becomes the error's location, and later ones form its stack trace.
    """
    if error.span == NO_SPAN:
        error.source, error.span = site
    else:
        error.frames.append(site)
    return error


def with_null_origin(error: QueryError, nulls: NullOrigins) -> QueryError:
    """Attach the origin of the offending null to an error that has no location yet."""
    if error.span == NO_SPAN and isinstance(nulls, NullOrigin):
        error.null = nulls.site
    return error


def null_value_error(site: Site, nulls: NullOrigins, reason: str = "") -> QueryError:
    """Return the error for applying `!` to null.

    `reason` overrides the reason that was derived at compile time. The hint that points to the
    null's origin is omitted if it overlaps `site`.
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
    """Return whether `other` starts or ends within `site`."""
    (start, end), inner = site[1], other[1]
    return site[0] == other[0] and any(start <= edge <= end for edge in inner)


def null_origins(node: Any, source: str, names: Mapping[str, NullOrigins]) -> NullOrigins:
    """Return the possible origins of a null from `node`. `names` covers the visible variables."""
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
    """Return the null origins after applying `link` to a value with the origins `before`."""
    match link:
        case Field(name=name) | Index(arguments=(Literal(value=str(name)),)):
            if isinstance(before, Mapping) and name in before:
                return before[name]  # type: ignore[no-any-return]
            return NullOrigin((source, link.span), f"missing field `{name}`", name)
        case Method(name=name) if name in _REASONS:
            return NullOrigin((source, link.span), _REASONS[name])
    return None
