"""Capture of the requests that the installed official drivers send.

The load generator replays them, because a driver needs more CPU time than the server does. The
Python driver supplies the requests for HTTP/1.1, and the JavaScript driver those for HTTP/2.
"""

import json
import threading
from collections.abc import Sequence
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

from fauna import fql
from fauna.client import Client

from support.process.javascript import run_script

Template = Sequence[Any]  # alternating text and values
SECRET_PLACEHOLDER = "secret-placeholder"


@dataclass
class Captured:
    """The headers of the last request, in order, and the body for each template."""

    headers: list[tuple[str, str]] = field(default_factory=list)
    bodies: list[str] = field(default_factory=list)


def capture(protocol: str, templates: Sequence[Template]) -> Captured:
    """Return a driver's requests for the templates, with `SECRET_PLACEHOLDER` as the secret."""
    # A driver sends `x-last-txn-ts` only from its second request on.
    captured = (_python if protocol == "http1" else _javascript)([("null",), *templates])
    return Captured(captured.headers, captured.bodies[1:])


def python_query(template: Template) -> Any:
    """Return the Python driver's query for a template."""
    text = "".join(f"${{v{n}}}" if n % 2 else part for n, part in enumerate(template))
    return fql(text, **{f"v{n}": part for n, part in enumerate(template) if n % 2})


def _python(templates: Sequence[Template]) -> Captured:
    captured = Captured()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            captured.headers = self.headers.items()
            captured.bodies.append(self.rfile.read(int(self.headers["content-length"])).decode())
            self.wfile.write(b'HTTP/1.0 200 OK\r\n\r\n{"data": null, "txn_ts": 1, "stats": {}}')

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        client = Client(f"http://127.0.0.1:{server.server_port}", SECRET_PLACEHOLDER)
        try:
            for template in templates:
                client.query(python_query(template))
        finally:
            server.shutdown()
    return captured


def _javascript(templates: Sequence[Template]) -> Captured:
    script = Path(__file__).with_suffix(".cjs")
    completed = run_script(script, SECRET_PLACEHOLDER, json.dumps(templates), timeout_s=60)
    assert completed.returncode == 0, completed.stderr
    return Captured(**json.loads(completed.stdout))
