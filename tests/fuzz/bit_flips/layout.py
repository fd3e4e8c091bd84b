"""A parser of LMDB's file format, which finds the bytes that are in use and classifies them."""

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum

from faunadb.store.keyspace.ports import PAGE_BYTES

PAGE_HEADER_BYTES = 16
NODE_HEADER_BYTES = 8
_PAGE = struct.Struct("<10xHH")  # flags, end of the node pointers
_NODE = struct.Struct("<IHH")  # value size and flags (together, a child's page number), key size
_META = struct.Struct("<80xQ40xQ8xQ")  # root of the free list, root of the data, transaction ID
_U16, _U64 = struct.Struct("<H"), struct.Struct("<Q")
_BRANCH_PAGE = _OVERFLOW_NODE = 1
_NO_PAGE = 2**64 - 1  # the root of an empty tree


class Target(StrEnum):
    KEYS = "keys"  # in leaf pages
    VALUES = "values"  # with their checksums
    PAGE_HEADERS = "page-headers"  # of leaf, branch and overflow pages
    NODE_HEADERS = "node-headers"  # the position, the sizes and the overflow page of each pair
    BRANCH_PAGES = "branch-pages"  # everything after the page header
    FREE_LIST = "free-list"  # everything in its pages
    META_PAGE = "meta-page"  # the fields of the newer one
    # These replace a whole page of the tree instead of flipping a bit.
    LOST_WRITES = "lost-writes"  # by what the file held there before
    MISDIRECTED_WRITES = "misdirected-writes"  # by another page
    STALE_LEAVES = "stale-leaves"  # by an earlier version of itself: the worst lost write


@dataclass(frozen=True)
class Span:
    """Bytes of the file, and the key closest to the pairs that depend on them."""

    target: Target
    offset: int
    size: int
    key: bytes


def live_spans(data: bytes) -> list[Span]:
    """Return the bytes that the newest transaction of a data file refers to."""
    metas = [_META.unpack_from(data, page * PAGE_BYTES) for page in (0, 1)]
    newer = int(metas[1][2] > metas[0][2])
    free_root, root, _ = metas[newer]
    free = [Span(Target.FREE_LIST, s.offset, s.size, b"") for s in _walk(data, free_root)]
    return [*_walk(data, root), *free, Span(Target.META_PAGE, newer * PAGE_BYTES, _META.size, b"")]


def _walk(data: bytes, page: int) -> Iterator[Span]:
    if page == _NO_PAGE:
        return
    start = page * PAGE_BYTES
    flags, pointers_end = _PAGE.unpack_from(data, start)
    key = b""
    for pointer in range(start + PAGE_HEADER_BYTES, start + pointers_end, _U16.size):
        node = start + _U16.unpack_from(data, pointer)[0]
        size, node_flags, key_size = _NODE.unpack_from(data, node)
        key_at = node + NODE_HEADER_BYTES
        value_at = key_at + key_size
        if flags & _BRANCH_PAGE:
            below = list(_walk(data, size))
            key = below[0].key
            yield from below
            yield Span(Target.BRANCH_PAGES, pointer, _U16.size, key)
            yield Span(Target.BRANCH_PAGES, node, NODE_HEADER_BYTES + key_size, key)
            continue
        key = data[key_at:value_at]
        yield Span(Target.KEYS, key_at, key_size, key)
        yield Span(Target.NODE_HEADERS, pointer, _U16.size, key)
        yield Span(Target.NODE_HEADERS, node, NODE_HEADER_BYTES, key)
        if node_flags & _OVERFLOW_NODE:
            overflow = _U64.unpack_from(data, value_at)[0] * PAGE_BYTES
            yield Span(Target.NODE_HEADERS, value_at, _U64.size, key)
            yield Span(Target.PAGE_HEADERS, overflow, PAGE_HEADER_BYTES, key)
            value_at = overflow + PAGE_HEADER_BYTES
        yield Span(Target.VALUES, value_at, size, key)
    yield Span(Target.PAGE_HEADERS, start, PAGE_HEADER_BYTES, key)
