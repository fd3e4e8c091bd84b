"""The checks that a schema change has left the order of a cursor's set as it was.

The position in a sorted set holds the keys or the offset of an element. If the code, the index or
the field that produced them has changed, the next page would skip or repeat elements.
"""

from collections.abc import Container, Iterator
from hashlib import blake2b
from typing import Any

from faunadb.cache import code_bytes, memoized
from faunadb.fql.executor.pagination.cursor_fields import (
    TokenCode,
    TokenFunction,
    check_sort_fields,
    computes_name,
    encoded_parts,
    items_of,
)
from faunadb.fql.runtime.reached_code import reached_words
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.syntax.parser import parse_lambda
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.schema import CollectionDefinition

_REORDERING = frozenset({"distinct", "groupBy", "reverse", "flatMap"})


def order_digest(rt: Runtime, tree: Any) -> bytes:
    """Return a digest of the stored code and the indexes that the order of an encoded set reaches.

    It is b"" if the set has the order of its source.
    """
    if not (parts := list(_ordering_parts(tree))):
        return b""
    bodies = rt.schema.bodies
    words = _reached(rt, parts)
    code = [(name, sorted(bodies[name])) for name in sorted(words) if name in bodies]
    indexes = [
        index.id
        for name in words
        if isinstance(coll := rt.schema.names.get(name), CollectionDefinition)
        for index in coll.indexes
        if index.name in words
    ]
    return blake2b(repr([code, sorted(indexes)]).encode(), digest_size=8).digest()


def check_order_fields(rt: Runtime, issued_us: int, code: TokenCode, tree: Any) -> None:
    """Raise `OutdatedCursor` if a migration after `issued_us` changed a key or a filter's field."""
    filters = [part[3] for part in encoded_parts(tree) if part[:2] == ["s", "where"]]
    if parts := [*_ordering_parts(tree), *(each for each in filters if type(each) is list)]:
        texts = set(_texts(parts, ()))
        functions = [each for each in code.functions if each.text in texts]
        stored = _closures(rt, _reached(rt, parts))
        functions += (TokenFunction(text, {}, gets_documents=False) for text in stored)
        check_sort_fields(rt, issued_us, TokenCode(functions, code.collections))


def _ordering_parts(tree: Any) -> Iterator[list[Any]]:
    """Yield the encoded values that determine the positions in a set."""
    match tree:
        case ["s", "order", source, orderings, *_]:
            while source[1] == "where":  # A sort resumes after its keys, whatever has matched.
                source = source[2]
            yield from (source, orderings)
        case ["s", tag, *_] if tag in _REORDERING:
            yield tree
        case ["s", _, *fields]:
            for field in fields:
                yield from _ordering_parts(field)


def _reached(rt: Runtime, parts: list[list[Any]]) -> set[str]:
    """Return the words that encoded values reach. A computed name reaches every computed field."""
    bodies = rt.schema.bodies
    words = reached_words(rt, list(_texts(parts, bodies)), bodies)
    if computed := [name for _, name in rt.schema.computed_fields]:
        stored: list[list[Any]] = [["f", text, [], [], None] for text in _closures(rt, words)]
        if any(map(computes_name, parts + stored)):
            words |= reached_words(rt, computed, bodies)
    return words


def _closures(rt: Runtime, words: set[str]) -> list[str]:
    """Return the stored code with one of these names, as a token would hold it."""
    return [_closure(body) for word in words for body in rt.schema.bodies.get(word, ())]


@memoized(code_bytes)
def _closure(body: str) -> str:
    return unparse(parse_lambda(body))


def _texts(parts: list[list[Any]], names: Container[str]) -> Iterator[str]:
    """Yield the text of each lambda in encoded values, and the name of everything callable.

    A string that is one of `names` counts too, because a lambda can use it as in `doc[name]`.
    """
    for part in (each for tree in parts for each in encoded_parts(tree)):
        match part:
            case ["f" | "u" | "m", str(text), *_] | ["c" | "b", _, str(text), *_]:
                yield text
        yield from (item for item in items_of(part) if type(item) is str and item in names)
