"""The rules for web pages: cross-origin resource sharing (CORS) and DNS rebinding.

A request from an origin that is not allowed is refused before it is routed. Omitting the response
headers would not be enough, because a browser sends a simple POST without a preflight request.

An origin that only `*` allows may not send credentials. The database ignores cookies, but a proxy
in front of it may accept them, and any site could then act as a signed-in user.

`faunadb dev` has a well-known secret, so it also checks the Host header. A page that makes its own
domain resolve to 127.0.0.1 counts as the same origin, and sends no Origin header with a GET.
"""

import ipaddress
import re
from dataclasses import dataclass

import msgspec

from faunadb.api.responses import Headers, Response, StreamingResponse, protocol_error

ALLOWED_HEADERS = (
    "accept-encoding", "authorization", "content-type", "x-driver-env", "x-faunadb-api-version",
    "x-fauna-driver", "x-fauna-source", "x-fauna-tags", "x-format", "x-last-seen-txn",
    "x-last-txn-ts", "x-linearized", "x-max-contention-retries", "x-max-retries-on-contention",
    "x-query-tags", "x-query-timeout", "x-query-timeout-ms", "x-runtime-environment",
    "x-runtime-environment-os", "x-nodejs-version", "traceparent", "x-explain", "x-typecheck",
    "x-performance-hints",
)  # fmt: skip
ALLOWED_METHODS = "GET, POST, PUT, PATCH, DELETE"
PREFLIGHT_S_MAX = 86_400
REQUESTED_HEADERS_MAX = 64  # A preflight response does not allow any further headers.
ANY_ORIGIN = "*"
_ALLOW_CREDENTIALS = ("access-control-allow-credentials", "true")
_ORIGIN = re.compile(r"[a-z][a-z0-9+.-]*://([a-z0-9._-]+|\[[0-9a-f:]+\])(:[0-9]{1,5})?")
_LOOPBACK_ORIGIN = re.compile(r"https?://(localhost|127\.0\.0\.1|\[::1\])(:[0-9]{1,5})?")
_DEFAULT_PORT = re.compile(r"(?:(http://.*):80|(https://.*):443)")
_PORT = re.compile(r":[0-9]*$")
_PRIVATE_DOMAINS = (".localhost", ".internal")  # reserved, so no public DNS server controls them


@dataclass(frozen=True)
class BrowserPolicy:
    """The web pages that may use the client port. By default there are none.

    `origins` holds results of `parse_origin`. With `is_development`, pages on the loopback address
    are allowed too, and a public DNS name in the Host header must be one of `hosts`. With
    `has_console`, the port serves the web console and allows pages from its own origin.
    """

    origins: frozenset[str] = frozenset()
    is_development: bool = False
    hosts: frozenset[str] = frozenset()
    has_console: bool = False

    def refusal(self, headers: dict[str, str]) -> Response | None:
        """Return the 403 response if the request may come from a foreign page."""
        origin = headers.get("origin")
        if origin is not None and not self._allows_origin(origin, headers):
            text = (
                f"Requests from the origin {origin[:200]} are not allowed. Add it with "
                "--cors-origin, or to spec.server.corsOrigins on Kubernetes."
            )
            return protocol_error(403, "forbidden", text)
        if self.is_development:
            host = _PORT.sub("", authority_of(headers))
            if not self._allows_host(host):
                text = f"Requests for the host {host} are not allowed. Add it with --allow-host."
                return protocol_error(403, "forbidden", text)
        return None

    def with_headers[R: Response | StreamingResponse](
        self, response: R, headers: dict[str, str]
    ) -> R:
        """Return `response` with the headers that let an allowed page read it."""
        origin = headers.get("origin")
        if origin is None or not self._allows_origin(origin, headers):
            return response
        exposed = ", ".join(
            name for name, _ in response.headers if name.startswith(("x-", "retry-after"))
        )
        more = (*self._origin_headers(origin), ("access-control-expose-headers", exposed))
        if isinstance(response, StreamingResponse):
            return msgspec.structs.replace(response, more_headers=more)
        return msgspec.structs.replace(response, headers=(*response.headers, *more))

    def preflight(self, headers: dict[str, str]) -> Response:
        """Respond to a preflight request, allowing Fauna's headers and any others requested."""
        requested = headers.get("access-control-request-headers", "").lower()
        is_valid = requested.isascii() and requested.isprintable()
        parts = requested.split(",", REQUESTED_HEADERS_MAX) if is_valid else []
        names = [name.strip() for name in parts[:REQUESTED_HEADERS_MAX]]
        others = [name for name in names if name and name not in ALLOWED_HEADERS]
        allowed = (
            ("access-control-max-age", str(PREFLIGHT_S_MAX)),
            ("access-control-allow-headers", ", ".join((*ALLOWED_HEADERS, *others))),
            ("access-control-allow-methods", ALLOWED_METHODS),
        )
        origin = headers.get("origin", ANY_ORIGIN)
        return Response(200, b"", (*self._origin_headers(origin), *allowed))

    def _origin_headers(self, origin: str) -> Headers:
        """Allow `origin`. Only a named one may send the browser's cookies and certificates."""
        allowed_origin = origin if origin.isascii() and origin.isprintable() else "null"
        headers = ("access-control-allow-origin", allowed_origin), ("vary", "origin")
        return (*headers, _ALLOW_CREDENTIALS) if self._is_named(origin) else headers

    def _allows_origin(self, origin: str, headers: dict[str, str]) -> bool:
        if self._is_named(origin) or ANY_ORIGIN in self.origins:
            return True
        return self.has_console and _is_same_origin(origin, headers)

    def _is_named(self, origin: str) -> bool:
        if origin in self.origins:
            return origin != ANY_ORIGIN
        return self.is_development and _LOOPBACK_ORIGIN.fullmatch(origin) is not None

    def _allows_host(self, host: str) -> bool:
        if "." not in host or host in self.hosts or host.endswith(_PRIVATE_DOMAINS):
            return True  # a name without a dot is local, such as that of a container
        try:
            ipaddress.ip_address(host.strip("[]"))
        except ValueError:
            return False
        return True


def authority_of(headers: dict[str, str]) -> str:
    """Return the host and the port that a request names, in either version of HTTP."""
    return headers.get(":authority", headers.get("host", ""))[:300].lower()


def _is_same_origin(origin: str, headers: dict[str, str]) -> bool:
    """Return whether the request comes from a page that was loaded from the same address.

    Sec-Fetch-Site stays correct behind a proxy that rewrites Host, and a page cannot set it.
    Browsers send it only over HTTPS and to localhost.
    """
    if (site := headers.get("sec-fetch-site")) is not None:
        return site == "same-origin"
    return origin in (f"http://{authority_of(headers)}", f"https://{authority_of(headers)}")


def parse_origin(text: str) -> str:
    """Return an origin in the form that browsers send. Raises ValueError.

    >>> parse_origin("https://App.example:443")
    'https://app.example'
    """
    origin = text.lower()
    if origin != ANY_ORIGIN and not _ORIGIN.fullmatch(origin):
        raise ValueError(f"expected SCHEME://HOST[:PORT] without a path, or *, got {text!r}")
    found = _DEFAULT_PORT.fullmatch(origin)
    return origin if found is None else found[1] or found[2]
