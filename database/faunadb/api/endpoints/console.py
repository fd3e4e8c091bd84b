"""The static files of the web console, under `/console/` on the client port.

Anonymous clients can fetch them, so every response is prepared once and kept in memory. A request's
path is only a key in that table and never reaches the file system. The console has no endpoints of
its own: it calls the public API with the user's secret.

The files are built from `console/` in the repository when the package is installed.
"""

import hashlib
import re
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from faunadb.api.request import Request
from faunadb.api.responses import Headers, Response, protocol_error

ROOT = "/console"
FOLDER = Path(__file__).parents[1] / "console_files"
CONTENT_SECURITY_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'"
)
_SECURITY_HEADERS = (
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
)
_CONTENT_TYPES = {
    ".html": "text/html;charset=utf-8",
    ".js": "text/javascript;charset=utf-8",
    ".css": "text/css;charset=utf-8",
    ".svg": "image/svg+xml",
    ".txt": "text/plain;charset=utf-8",
}
_GZIP = re.compile(r"\bgzip\b(?! *; *q=0(\.0*)? *(,|$))")
_TEXT = (("content-type", _CONTENT_TYPES[".txt"]), *_SECURITY_HEADERS)
_REDIRECT = Response(308, b"", (("location", "console/"),))  # relative, for proxies with a prefix
_DISABLED = Response(
    404,
    b"The web console is turned off. To turn it on, start the server without --no-console.\n",
    _TEXT,
)
_NOT_BUILT = Response(
    503,
    b"The web console has not been built. In the repository, run `make dev` or `pip install .`, "
    b"and then restart the server.\n",
    _TEXT,
)
_NOT_FOUND = protocol_error(404, "not_found", "Not found")
_NOT_ALLOWED = protocol_error(405, "method_not_allowed", "Method not allowed")


@dataclass(frozen=True, slots=True)
class _File:
    """The possible responses for one file."""

    etag: str
    plain: Response
    compressed: Response
    unchanged: Response

    def response(self, headers: dict[str, str]) -> Response:
        if self.etag in headers.get("if-none-match", ""):
            return self.unchanged
        accepts_gzip = _GZIP.search(headers.get("accept-encoding", "")[:200])
        return self.compressed if accepts_gzip else self.plain


class Console:
    """Answers the requests for `ROOT` and the paths under it. The first one loads the files."""

    def __init__(self, *, is_enabled: bool, folder: Path = FOLDER) -> None:
        self._is_enabled = is_enabled
        self._folder = folder

    def handle(self, request: Request) -> Response:
        return self.response(request.method, request.path, request.headers)

    def response(self, method: str, path: str, headers: dict[str, str]) -> Response:
        if not self._is_enabled:
            return _DISABLED
        if method not in ("GET", "HEAD"):
            return _NOT_ALLOWED
        if path == ROOT:
            return _REDIRECT
        if "index.html" not in self._files:
            return _NOT_BUILT
        file = self._files.get(path.removeprefix(f"{ROOT}/") or "index.html")
        return _NOT_FOUND if file is None else file.response(headers)

    @cached_property
    def _files(self) -> dict[str, _File]:
        paths = self._folder.glob("*")
        return {path.name: _load(path) for path in paths if path.suffix in _CONTENT_TYPES}


def _load(path: Path) -> _File:
    """Read a file and the compressed copy that the build has put beside it.

    Browsers revalidate each file, because the names do not change from one version to the next.
    During a rolling update, every member therefore has every file that a page can request.
    """
    body = path.read_bytes()
    compressed = path.with_name(f"{path.name}.gz").read_bytes()
    etag = f'"{hashlib.sha256(body).hexdigest()[:32]}"'
    caching = (("etag", f"W/{etag}"), ("cache-control", "no-cache"), ("vary", "accept-encoding"))
    headers: Headers = (("content-type", _CONTENT_TYPES[path.suffix]), *caching, *_SECURITY_HEADERS)
    return _File(
        etag,
        plain=Response(200, body, headers),
        compressed=Response(200, compressed, (*headers, ("content-encoding", "gzip"))),
        unchanged=Response(304, b"", caching),
    )
