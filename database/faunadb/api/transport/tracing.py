"""The W3C Trace Context `traceparent` header of responses.

    00-{trace, 32 hex digits}-{span, 16 hex digits}-{flags, 2 hex digits}

A response keeps the request's trace ID and gets a new span ID. If the request has no valid header,
a new trace ID is generated. The server records no spans, so the sampled flag is never set.
"""

import re
from binascii import hexlify
from random import getrandbits  # trace IDs need not be unpredictable

_TRACE = re.compile(r"[0-9a-fA-F]{2}-([0-9a-fA-F]{32})-[0-9a-fA-F]{16}-[0-9a-fA-F]{2}")


def is_valid_traceparent(text: str) -> bool:
    return _TRACE.fullmatch(text) is not None


def response_traceparent(request_traceparent: str | None) -> bytes:
    """Return the `traceparent` header for the response, given that of the request or None."""
    found = None if request_traceparent is None else _TRACE.fullmatch(request_traceparent)
    if found is None:
        digits = hexlify(getrandbits(192).to_bytes(24))
        return b"00-%b-%b-00" % (digits[:32], digits[32:])
    return b"00-%b-%016x-00" % (found[1].lower().encode(), getrandbits(64))
