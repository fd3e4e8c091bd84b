"""A web page in Chromium that uses `faunadb dev` from another origin."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from support.browser import chromium
from support.process.cluster import SECRET
from support.process.dev_server import dev_server
from support.process.markers import needs_browser

pytestmark = [pytest.mark.process, needs_browser]

# Returns the status of a query, of two errors and of a stream, or the name of the browser's error.
REQUESTS = """async ([endpoint, secret, credentials]) => {
  const post = (path, body, key = secret) => fetch(endpoint + path, {
    method: "POST", credentials, body: JSON.stringify(body),
    headers: { authorization: `Bearer ${key}`, "x-format": "simple" },
  });
  try {
    const source = await post("/query/1", { query: "Note.all().eventSource()" });
    const stream = await post("/stream/1", { token: (await source.json()).data });
    await stream.body.getReader().read();
    const invalid = await post("/query/1", { query: "1 +" });
    const rejected = await post("/query/1", { query: "1" }, "wrong");
    return [source, invalid, rejected, stream].map((response) => response.status);
  } catch (error) {
    return error.name;
  }
}"""
STATUSES = [200, 400, 401, 200]


@contextmanager
def site(host: str, folder: Path) -> Iterator[str]:
    """Serve `folder`, and yield its origin."""
    handler = partial(SimpleHTTPRequestHandler, directory=folder)
    with ThreadingHTTPServer((host, 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://{host}:{server.server_port}"
        server.shutdown()


def test_only_local_and_named_origins_may_include_credentials(tmp_path: Path) -> None:
    with (
        site("127.0.0.1", tmp_path) as local,
        site("127.0.0.2", tmp_path) as named,
        site("127.0.0.3", tmp_path) as other,
        dev_server(tmp_path, "--cors-origin", named, "--cors-origin", "*") as server,
        chromium() as browser,
    ):
        server.query("Collection.create({ name: 'Note' })")
        page = browser.new_page()

        def requests(origin: str, credentials: str) -> object:
            page.goto(origin)
            return page.evaluate(REQUESTS, [server.endpoint, SECRET, credentials])

        assert STATUSES == requests(local, "include")
        assert STATUSES == requests(named, "include")
        assert "TypeError" == requests(other, "include")
        assert STATUSES == requests(other, "omit")
