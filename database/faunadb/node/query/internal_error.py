"""What becomes of a query on which the language itself breaks?

It is refused, with status 500, and the member lives: evaluation changes nothing but the view of
this one query, which is thrown away. Otherwise whoever sends such a query again and again would
end one member after the other.

Trap: only what a mistake in our code raises is caught. What a disk, the store's checksums or its
engine say ends the member as before (SAFETY 18).
"""

import struct

import msgspec

from faunadb.model.codec import QueryResponse

INTERNAL_ERRORS = (
    ArithmeticError,
    AssertionError,
    AttributeError,
    LookupError,
    NameError,
    RuntimeError,
    TypeError,
    ValueError,
    struct.error,  # a number that does not fit its place in a key
)
_BODY = msgspec.json.encode(
    {
        "code": "internal_error",
        "message": "The query failed because of an internal error in the database. Nothing was"
        " applied. See the member's log for details.",
    }
)
INTERNAL_ERROR_RESPONSE = QueryResponse(500, _BODY, "", 0, 0)
"""The answer to such a query."""
