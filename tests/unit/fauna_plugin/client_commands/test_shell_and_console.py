"""Tests of `kubectl fauna shell` and `kubectl fauna console`, with a fake member."""

import json
import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import pytest

from support.k8s.fake_kubectl import (
    Object,
    Plugin,
    put_cluster,
)


@pytest.fixture
def member_requests(plugin: Plugin) -> Iterator[list[Object]]:
    """Run a fake member behind the forwarded port, and yield the requests that it receives."""
    requests: list[Object] = []

    class Member(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["content-length"])))
            requests.append({"query": body["query"], "secret": self.headers["authorization"]})
            bad = body["query"] == "wrong"
            payload = (
                {"error": {"code": "invalid_query"}, "summary": "error: no"}
                if bad
                else {"data": {"n": 1}}
            )
            content = json.dumps(payload).encode()
            self.send_response(400 if bad else 200)
            self.send_header("content-length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        def do_GET(self) -> None:
            self.send_response(200 if self.path.startswith("/ping") else 404)
            self.end_headers()

        def log_message(self, *_: Any) -> None:
            pass

    with HTTPServer(("127.0.0.1", 0), Member) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        plugin.put(
            port=server.server_port, **{"secret/orders-root": {"data": {"secret": "czNjcmV0"}}}
        )
        yield requests
        server.shutdown()
        thread.join()


@pytest.mark.slow
def test_shell_sends_queries_with_root_secret(
    plugin: Plugin, member_requests: list[Object]
) -> None:
    """With -c it runs one query and exits with 1 on error. Otherwise it runs its input."""
    put_cluster(plugin, tls={"mode": "Disabled"})
    one = plugin.run("shell", "orders", "-c", "1")
    assert (0, '{\n  "n": 1\n}\n') == (one.exit_code, one.output)
    wrong = plugin.run("shell", "orders", "-c", "wrong")
    assert (1, "error: no\n") == (wrong.exit_code, wrong.output)

    plugin.run("shell", "orders", stdin="2\n\n3\n")

    assert ["1", "wrong", "2", "3"] == [each["query"] for each in member_requests]
    assert {"Bearer s3cret"} == {each["secret"] for each in member_requests}


@pytest.mark.slow
def test_console_reports_that_it_is_turned_off_or_missing(
    plugin: Plugin, member_requests: list[Object]
) -> None:
    put_cluster(plugin, tls={"mode": "Disabled"}, server={"console": {"enabled": False}})
    assert "set spec.server.console.enabled to true" in str(
        plugin.run("console", "orders").exception
    )
    put_cluster(plugin, tls={"mode": "Disabled"})
    assert "does not serve the console" in str(plugin.run("console", "orders").exception)


@pytest.mark.slow
def test_console_opens_its_address_and_reads_no_secret(
    plugin: Plugin, member_requests: list[Object], monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupt(address: str) -> None:
        opened.append(address)
        raise KeyboardInterrupt

    opened: list[str] = []
    monkeypatch.setattr("webbrowser.open", interrupt)
    monkeypatch.setattr("fauna_plugin.client_commands.console._require_console", lambda *_: None)
    put_cluster(plugin, tls={"mode": "Disabled"})

    result = plugin.run("console", "orders")

    assert 0 == result.exit_code
    assert re.findall(r"http://127\.0\.0\.1:\d+/console/", result.output) == opened != []
    assert "--namespace shop get secret orders-root -o" in result.output
    assert not [call for call in plugin.kubectl_calls() if "secret" in call]
