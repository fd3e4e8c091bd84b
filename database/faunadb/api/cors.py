"""What may a page in a browser ask, and read of the answer (CORS)?

Any page may: what a secret opens is decided by the secret, and a browser adds none by itself.
A page is told so by its own name, with the headers that the original names.
"""

import msgspec

from faunadb.api.responses import Headers, Response
from faunadb.api.streams import Streaming

ALLOWED_HEADERS = (
    "accept-encoding", "authorization", "content-type", "x-driver-env", "x-faunadb-api-version",
    "x-fauna-driver", "x-fauna-source", "x-fauna-tags", "x-format", "x-last-seen-txn",
    "x-last-txn-ts", "x-linearized", "x-max-contention-retries", "x-max-retries-on-contention",
    "x-query-tags", "x-query-timeout", "x-query-timeout-ms", "x-runtime-environment",
    "x-runtime-environment-os", "x-nodejs-version", "traceparent", "x-typecheck",
    "x-performance-hints",
)  # fmt: skip
ALLOWED_METHODS = "GET, POST, PUT, PATCH, DELETE"
PREFLIGHT_S_MAX = 86_400


def readable(answer: Response | Streaming, origin: str) -> Response | Streaming:
    """Return an answer that a browser hands to the page that asked."""
    named = [name for name, _ in answer.headers if name.startswith("x-")]
    more = (*_allowing(origin), ("access-control-expose-headers", ", ".join(named)))
    if isinstance(answer, Streaming):
        return msgspec.structs.replace(answer, more_headers=more)
    return msgspec.structs.replace(answer, headers=(*answer.headers, *more))


def preflight(headers: dict[str, str]) -> Response:
    """Answer a browser that asks what a page may send; other headers than Fauna's, too."""
    asked = headers.get("access-control-request-headers", "").lower()
    names = [name.strip() for name in asked.split(",") if asked.isascii() and asked.isprintable()]
    others = [name for name in names if name and name not in ALLOWED_HEADERS]
    allowed = (
        ("access-control-max-age", str(PREFLIGHT_S_MAX)),
        ("access-control-allow-headers", ", ".join((*ALLOWED_HEADERS, *others))),
        ("access-control-allow-methods", ALLOWED_METHODS),
    )
    return Response(200, b"", (*_allowing(headers.get("origin", "*")), *allowed))


def _allowing(origin: str) -> Headers:
    known = origin if origin.isascii() and origin.isprintable() else "null"
    return (("access-control-allow-origin", known), ("access-control-allow-credentials", "true"))
