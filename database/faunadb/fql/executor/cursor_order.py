"""The digest of the stored code that determines the order of a cursor's set.

The position in a sorted set holds the keys or the offset of an element. If a function or a computed
field that produced them has changed, the next page would skip or repeat elements.
"""

from collections.abc import Container, Iterator
from hashlib import blake2b
from typing import Any

from faunadb.fql.runtime.reached_code import reached_words
from faunadb.fql.runtime.state import Runtime

_REORDERING = frozenset({"order", "distinct", "groupBy", "reverse", "flatMap"})


def order_digest(rt: Runtime, tree: Any) -> bytes:
    """Return the digest for an encoded set, or b"" if its order depends on no stored code."""
    if not (bodies := rt.schema.bodies) or not (texts := list(_ordering_texts(tree, bodies))):
        return b""
    names = sorted(name for name in reached_words(rt, texts) if name in bodies)
    code = repr([(name, sorted(bodies[name])) for name in names])
    return blake2b(code.encode(), digest_size=8).digest() if names else b""


def _ordering_texts(tree: Any, names: Container[str]) -> Iterator[str]:
    match tree:
        case ["s", tag, *_] if tag in _REORDERING:
            yield from _texts(tree, names)
        case ["s", _, *fields]:
            for field in fields:
                yield from _ordering_texts(field, names)


def _texts(tree: list[Any], names: Container[str]) -> Iterator[str]:
    """Yield the text of each lambda in an encoded value, and the name of each function.

    A string that is one of `names` counts too, because a lambda can use it as in `doc[name]`.
    """
    pending = [tree]
    while pending:
        match pending.pop():
            case ["f", str(text), _, list(items), _]:
                yield text
            case ["u", str(name), *items]:
                yield name
            case ["{", dict(fields)]:
                items = list(fields.values())
            case ["[", *items]:
                pass
            case other:  # Its strings are tags and settings.
                items = [item for item in other if type(item) is list]
        yield from (item for item in items if type(item) is str and item in names)
        pending += (item for item in items if type(item) is list)
