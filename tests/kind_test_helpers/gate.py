"""An API server proxy that reports each write, so that a test can kill the client at that point.

The gate is a loopback HTTP server that forwards every request unchanged, with administrator
credentials. It calls a listener after the API server has responded to a write and before the client
receives that response. If the listener kills the client, the write has happened but the client
never learns of it.

Note: Lease renewals are forwarded but not reported, because a timer triggers them.
"""

import contextlib
import http.client
import json
import secrets
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from devcluster.api import Api, Json

WRITES = frozenset({"POST", "PUT", "PATCH", "DELETE"})
FORWARDED_HEADERS = ("Accept", "Content-Type")
WATCH_SECONDS_MAX = 150.0  # above the 120 s that the operator lets a watch last
CHUNK_BYTES = 64 * 1024


@dataclass(frozen=True, slots=True)
class Write:
    """A write that the API server has responded to. `body` is the request body."""

    method: str
    path: str  # without the query
    body: Json
    status: int

    @property
    def created(self) -> str | None:
        """The path of the object that this write created, or None."""
        if self.method != "POST" or self.status != http.client.CREATED:
            return None
        return f"{self.path}/{self.body['metadata']['name']}"


@dataclass
class Gate:
    """A proxy for `api`. `on_write` is called for each write, on the thread that serves it."""

    api: Api
    on_write: Callable[[Write], None]
    token: str = field(default_factory=lambda: secrets.token_urlsafe(16))

    @contextlib.contextmanager
    def open(self, kubeconfig: Path) -> Iterator[None]:
        """Serve for the duration of the block, and write a kubeconfig that points to the proxy."""
        owner = self

        class Handler(_Handler):
            gate = owner

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        server.daemon_threads = True
        thread = threading.Thread(target=server.serve_forever, name="gate", daemon=True)
        thread.start()
        try:
            kubeconfig.touch(mode=0o600)
            kubeconfig.write_text(json.dumps(self._kubeconfig(server.server_port)))
            yield
        finally:
            server.shutdown()
            server.server_close()
            thread.join()

    def _kubeconfig(self, port: int) -> Json:
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "gate",
            "contexts": [{"name": "gate", "context": {"cluster": "gate", "user": "gate"}}],
            "clusters": [{"name": "gate", "cluster": {"server": f"http://127.0.0.1:{port}"}}],
            "users": [{"name": "gate", "user": {"token": self.token}}],
        }


class _Handler(BaseHTTPRequestHandler):
    """One client connection."""

    gate: Gate
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True  # head and body are two packets

    def do_GET(self) -> None:
        self._forward()

    do_POST = do_PUT = do_PATCH = do_DELETE = do_GET  # noqa: N815 - the library's names

    def log_message(self, *_: object) -> None:
        """Suppress request logging."""

    def handle(self) -> None:
        """Serve until the program closes the connection, or dies."""
        with contextlib.suppress(OSError):
            super().handle()

    def _forward(self) -> None:
        if self.headers["Authorization"] != f"Bearer {self.gate.token}":
            self.send_error(http.client.UNAUTHORIZED)
            return
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        api = self.gate.api
        kept = {name: self.headers[name] for name in FORWARDED_HEADERS if name in self.headers}
        with contextlib.suppress(OSError, http.client.HTTPException):
            if "watch=" in self.path:
                with contextlib.closing(api.connect(WATCH_SECONDS_MAX)) as upstream:
                    upstream.request("GET", self.path, None, {**kept, **api.authorization})
                    self._stream(upstream.getresponse())
            else:
                self._respond(*api.request(self.command, self.path, body or None, kept), body)
            return
        self.close_connection = True  # as if the API server had cut it

    def _respond(self, status: int, kind: str, content: bytes, body: bytes) -> None:
        path = self.path.partition("?")[0]
        if self.command in WRITES and "/leases" not in path:
            self.gate.on_write(Write(self.command, path, json.loads(body), status))
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def _stream(self, response: http.client.HTTPResponse) -> None:
        """Forward a watch response until either side closes it."""
        self.close_connection = True
        self.send_response(response.status)
        self.send_header("Content-Type", response.headers["Content-Type"])
        self.send_header("Connection", "close")
        self.end_headers()
        while chunk := response.read1(CHUNK_BYTES):
            self.wfile.write(chunk)
            self.wfile.flush()
