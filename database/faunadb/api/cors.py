"""Cross-origin resource sharing (CORS) for browser clients.

Every origin is allowed. That is safe because access depends only on the secret, which a browser
never adds automatically. Responses echo the request's origin and allow Fauna's headers and any
others that a preflight requests.
"""

import msgspec

from faunadb.api.responses import Headers, Response
from faunadb.api.streams import StreamingResponse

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


def with_cors_headers(
    response: Response | StreamingResponse, origin: str
) -> Response | StreamingResponse:
    """Return `response` with the headers that let a page from `origin` read it."""
    exposed = [name for name, _ in response.headers if name.startswith("x-")]
    more = (*_allow_origin_headers(origin), ("access-control-expose-headers", ", ".join(exposed)))
    if isinstance(response, StreamingResponse):
        return msgspec.structs.replace(response, more_headers=more)
    return msgspec.structs.replace(response, headers=(*response.headers, *more))


def preflight(headers: dict[str, str]) -> Response:
    """Respond to a preflight request, allowing Fauna's headers and any others requested."""
    requested = headers.get("access-control-request-headers", "").lower()
    names = [
        name.strip()
        for name in requested.split(",")
        if requested.isascii() and requested.isprintable()
    ]
    others = [name for name in names if name and name not in ALLOWED_HEADERS]
    allowed = (
        ("access-control-max-age", str(PREFLIGHT_S_MAX)),
        ("access-control-allow-headers", ", ".join((*ALLOWED_HEADERS, *others))),
        ("access-control-allow-methods", ALLOWED_METHODS),
    )
    return Response(200, b"", (*_allow_origin_headers(headers.get("origin", "*")), *allowed))


def _allow_origin_headers(origin: str) -> Headers:
    allowed_origin = origin if origin.isascii() and origin.isprintable() else "null"
    return (
        ("access-control-allow-origin", allowed_origin),
        ("access-control-allow-credentials", "true"),
    )
