"""The materialized result of a query: a tree that can be encoded without further reads.

The tree contains plain values from `faunadb.model.values`, and the structs in this module for
values that exist only in FQL. Documents are expanded one level deep, so a document inside a
document stays a reference. A set is a page, or a cursor if it is nested too deeply.
"""

import msgspec

from faunadb.model.values import Time


class DocumentResult(msgspec.Struct, frozen=True, gc=False):
    """A document with its fields. Named definitions have `name`, and all others have `id`."""

    coll: str
    id: int | None
    name: str | None
    ts: int | None  # Microseconds. None means the time of the current transaction.
    ttl: Time | None
    fields: dict[str, Result]  # Fields that clash with reserved names are nested under "data".


class ReferenceResult(msgspec.Struct, frozen=True):
    """A reference to a document. `cause` is "" if the document exists or was not read."""

    coll: str
    id: int | None
    name: str | None
    cause: str = ""  # not found | deleted | permission denied | collection deleted


class ModuleResult(msgspec.Struct, frozen=True):
    name: str


class IdResult(msgspec.Struct, frozen=True):
    """An ID value, which is encoded as a string of digits."""

    id: int


class TokenResult(msgspec.Struct, frozen=True):
    """A pagination cursor or an event source token.

    If `begins_now` is true, the time of the current transaction is appended once it is known.
    With a `time_key`, its signature follows (`time_signatures.py`).
    """

    text: str
    begins_now: bool = False
    time_key: bytes = b""


class PageResult(msgspec.Struct, frozen=True):
    """A page of a set: {"@set": {data, after}}."""

    data: list[Result]
    after: TokenResult | None


class SetTokenResult(msgspec.Struct, frozen=True):
    """A set that is not expanded: {"@set": "<cursor>"}."""

    cursor: TokenResult


class EventSourceResult(msgspec.Struct, frozen=True):
    """An event source: {"@stream": "<token>"}."""

    token: TokenResult


class OpaqueResult(msgspec.Struct, frozen=True):
    """The display text of a value that has no encoding, such as "[function <lambda>]"."""

    text: str


Result = object
"""One of the structs above, a plain value, or a list or dict of results. The encoder checks it."""
