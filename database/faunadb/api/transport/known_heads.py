"""A cache of parsed HTTP/1.1 request heads (the request line and the headers).

A client sends nearly the same head with every request, and the parser makes a Python call for each
of its lines. The cache is keyed by the shape of a head: its text without the values that vary
between requests. A head with a known shape does not have to be parsed again.

Invariants: only the full parser judges a new shape. A varying value is cut out only if it has a
form that the parser accepts unchanged, so both ways give the same request.
"""

import re

import msgspec

from faunadb.api.request import Request

SHAPES_MAX = 256
_EXPANSION_MAX = 9  # a header line has at least 4 bytes, and counts as at most 36 for the limit
_VARYING = re.compile(
    r"\r\n((?i:content-length(?=: [0-9]{1,9}\r)|authorization|traceparent|x-last-txn-ts"
    r"|x-fauna-request-id)): ([!-~]++(?: [!-~]++)?)(?=\r\n)",
    re.ASCII,
)
_NEED_PARSER = frozenset(("transfer-encoding", "upgrade", "expect"))

Shape = tuple[str, ...]  # text, the name of a varying header, text, and so on


class Head(msgspec.Struct, frozen=True):
    """A request line and its headers."""

    method: str
    target: str
    headers: dict[str, str]  # the values of `varying` are empty
    varying: tuple[str, ...] = ()


class KnownHeads:
    """The shapes of the heads that authenticated clients have sent to this member."""

    def __init__(self, header_bytes_max: int) -> None:
        self._head_bytes_max = header_bytes_max // _EXPANSION_MAX
        self._heads: dict[Shape, Head] = {}

    def match(self, data: bytes) -> tuple[Head | Shape | None, int]:
        """Look up the head at the start of `data`, and return the result and the head's length.

        The result is the parsed head if the shape is known, and otherwise the shape. It
        is None if the head is incomplete or too long for the cache.
        """
        end = data.find(b"\r\n\r\n", 0, self._head_bytes_max)
        if end < 0:
            return None, 0
        parts = _VARYING.split(data[: end + 2].decode("latin-1"))
        values = parts[2::3]
        del parts[2::3]
        shape = tuple(parts)
        head = self._heads.get(shape)
        if head is None:
            return shape, end + 4
        headers = head.headers.copy()
        headers.update(zip(head.varying, values))  # noqa: B905 - the shape fixes the count
        return Head(head.method, head.target, headers), end + 4

    def remember(self, shape: Shape, request: Request) -> None:
        """Record that the parser made `request` from a head that keeps its connection open."""
        varying = tuple(name.lower() for name in shape[1::2])
        text = "".join(shape)
        headers = request.headers
        # A repeated header, a folded one or an empty first line would make the counts differ.
        is_plain = text.count("\n") == text.count("\r\n") == 1 + len(headers) - len(varying)
        is_plain = is_plain and text.startswith(request.method)  # not blank lines before the head
        if not is_plain or request.method == "CONNECT" or not _NEED_PARSER.isdisjoint(headers):
            return
        if "content-length" in headers and "content-length" not in varying:
            return
        if len(self._heads) >= SHAPES_MAX:
            del self._heads[next(iter(self._heads))]
        fixed = headers | dict.fromkeys(varying, "")
        self._heads[shape] = Head(request.method, request.target, fixed, varying)
