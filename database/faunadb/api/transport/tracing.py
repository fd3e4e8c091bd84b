"""Which trace does an answer belong to? The header `traceparent` of the W3C's Trace Context.

    00-{trace, 32 hex digits}-{span, 16 hex digits}-{flags, 2 hex digits}

An answer goes on with the trace that the request names, under a span of its own; a request that
names none, or not so, gets a new one. We record no spans, so nothing is ever sampled.
"""

import re
from random import getrandbits  # names of traces are no secrets

_TRACE = re.compile(r"[0-9a-fA-F]{2}-([0-9a-fA-F]{32})-[0-9a-fA-F]{16}-[0-9a-fA-F]{2}")


def response_traceparent(request_traceparent: str | None) -> str:
    """Return the `traceparent` of the answer to a request that brought `request_traceparent`."""
    found = None if request_traceparent is None else _TRACE.fullmatch(request_traceparent)
    if found is None:
        return f"00-{getrandbits(128):032x}-{getrandbits(64):016x}-00"
    return f"00-{found[1].lower()}-{getrandbits(64):016x}-00"
