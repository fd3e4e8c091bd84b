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

NOWHERE = (0, 0)
_NUMBERS = frozenset(("parseInt", "parseLong", "parseDouble", "parseNumber"))
_SEARCHES = frozenset(
    ("firstWhere", "lastWhere", "indexOf", "indexWhere", "lastIndexOf", "lastIndexWhere",
     "indexOfRegex")
)  # fmt: skip
ENDS = frozenset(("first", "last", "reduce", "reduceRight"))
NULL_ENDS = ENDS | {"firstWhere", "lastWhere"}  # what these say depends on the receiver
_REASONS = (
    dict.fromkeys(_NUMBERS, "invalid number")
    | dict.fromkeys(_SEARCHES, "no element found")
    | dict.fromkeys(ENDS, "empty set")
    | {
        "select": "no value in object found at path",
        "token": "no token",
        "identity": "missing identity",
    }
)


class Origin(msgspec.Struct, frozen=True, gc=False):
    """What made a null: where, and why ("" for a literal). `field` is the one that is missing."""

    site: Site
    reason: str = ""
    field: str = ""


Nulls = Origin | Mapping[str, Any] | None
"""The null that a value may be; for an object literal those in its fields (`Nulls` again)."""


def placed(error: QueryError, site: Site) -> QueryError:
    """Put a place on an error that has none."""
    if error.span == NOWHERE:
        error.source, error.span = site
    return error


def left(error: QueryError, site: Site) -> QueryError:
    """Note that an error left a call: it began there, or further in."""
    if error.span == NOWHERE:
        error.source, error.span = site
    else:
        error.frames.append(site)
    return error


def met_null(error: QueryError, nulls: Nulls) -> QueryError:
    """Add who made the null that an error without a place is about."""
    if error.span == NOWHERE and isinstance(nulls, Origin):
        error.null = nulls.site
    return error


def null_value(site: Site, nulls: Nulls, found_in: str = "") -> QueryError:
    """Return what `!` says about a null; the hint is left out where both are one place.

    `found_in` is the better reason that only the receiver of the call could tell.
    """
    if not isinstance(nulls, Origin) or not nulls.reason:
        text = "Null literal value"
    else:
        text = f"Null value, due to {found_in or nulls.reason}"
    error = placed(QueryError("null_value", text), site)
    if isinstance(nulls, Origin) and not overlap(site, nulls.site):
        error.null = nulls.site
    return error


def overlap(site: Site, other: Site) -> bool:
    """Return whether one place is at or in the other."""
    (start, end), inner = site[1], other[1]
    return site[0] == other[0] and any(start <= edge <= end for edge in inner)


def nulls_of(node: Any, source: str, names: Mapping[str, Nulls]) -> Nulls:
    """Return which null an expression may be; `names` has those of the bindings in sight."""
    match node:
        case Literal(value=None):
            return Origin((source, node.span))
        case Variable(name=name):
            return names.get(name)
        case Tuple(elements=(only,)):
            return nulls_of(only, source, names)
        case If(otherwise=None):
            return Origin((source, node.span))
        case If(then=then, otherwise=otherwise):
            return nulls_of(otherwise, source, names) or nulls_of(then, source, names)
        case Project(base=inner):
            return nulls_of(inner, source, names) or Origin((source, node.span))
        case At(body=inner) | Logical(operator="??", operands=(*_, inner)):
            return nulls_of(inner, source, names)
        case Object(entries=entries):
            return {entry.key: nulls_of(entry.value, source, names) for entry in entries}
        case Chain(base=base, links=links):
            nulls = nulls_of(base, source, names)
            for link in links:
                nulls = nulls_behind(link, source, nulls)
            return nulls
    return None


def nulls_behind(link: Link, source: str, before: Nulls) -> Nulls:
    """Return which null one more link may give, behind a value with the nulls `before`."""
    match link:
        case Field(name=name) | Index(arguments=(Literal(value=str(name)),)):
            if isinstance(before, Mapping) and name in before:
                return before[name]  # type: ignore[no-any-return]
            return Origin((source, link.span), f"missing field `{name}`", name)
        case Method(name=name) if name in _REASONS:
            return Origin((source, link.span), _REASONS[name])
    return None
