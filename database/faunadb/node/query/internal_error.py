"""Containment of bugs that a query triggers in the FQL implementation.

The query fails with HTTP 500 and the member keeps running. This is safe because evaluation changes
only the query's own view, which is discarded. If the member crashed instead, a client that retried
the query would bring down one member after another.

Note: the engine also evaluates writes at the leader's tip, so it catches only the exception types
that indicate a programming error or an invalid value. Reads and workers have a wider boundary
(`failures.py`).
"""

import struct

import msgspec

from faunadb.errors import Malformed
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
    Malformed,  # a version that was loaded from a forged backup
    msgspec.MsgspecError,
    struct.error,  # a number too large for its field in a key
)
_BODY = msgspec.json.encode(
    {
        "code": "internal_error",
        "message": "The query failed because of an internal error in the database. Nothing was"
        " applied. See the member's log for details.",
    }
)
INTERNAL_ERROR_RESPONSE = QueryResponse(500, _BODY, "", 0, 0)
"""The response to a query that raised one of `INTERNAL_ERRORS`."""
