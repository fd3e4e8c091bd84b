"""Tests of how the web console's files are served."""

import gzip
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import httpx
import pytest

from faunadb.api import routes
from faunadb.api.cors import BrowserPolicy
from faunadb.api.endpoints.console import Console
from faunadb.api.limits import MIB, Limits
from support.http_client import H2Client, connected, wait_until
from support.http_server import ServerThread, running_server

WITH_CONSOLE = BrowserPolicy(has_console=True)
FILES = {"index.html": b"<!doctype html>", "main.js": b"//" + b" " * 600_000}


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "files"
    folder.mkdir()
    (tmp_path / "outside.txt").write_text("private")
    for name, content in FILES.items():
        (folder / name).write_bytes(content)
        (folder / f"{name}.gz").write_bytes(gzip.compress(content))
    monkeypatch.setattr(routes, "Console", partial(Console, folder=folder))
    return folder


@pytest.fixture
def server(folder: Path) -> Iterator[ServerThread]:
    with running_server(browsers=WITH_CONSOLE) as started:
        yield started


def test_page_is_served_without_a_secret_and_with_a_strict_policy(server: ServerThread) -> None:
    response = httpx.get(f"{server.url}/console", follow_redirects=True)

    assert (f"{server.url}/console/", FILES["index.html"]) == (response.url, response.content)
    policy = response.headers["content-security-policy"]
    assert {"default-src 'none'", "frame-ancestors 'none'"} <= set(policy.split("; "))
    assert "unsafe" not in policy
    assert "nosniff" == response.headers["x-content-type-options"]
    assert [] == server.database.queries


@pytest.mark.parametrize(
    ("accepted", "encoding"),
    [("br, gzip", "gzip"), ("gzip;q=0.5", "gzip"), ("identity", None), ("gzip;q=0, br", None)],
)
def test_file_is_compressed_if_the_client_accepts_it(
    server: ServerThread, accepted: str, encoding: str | None
) -> None:
    response = httpx.get(f"{server.url}/console/main.js", headers={"accept-encoding": accepted})

    assert FILES["main.js"] == response.content
    assert encoding == response.headers.get("content-encoding")


def test_unchanged_file_is_not_sent_again(server: ServerThread) -> None:
    headers = {"if-none-match": httpx.get(f"{server.url}/console/").headers["etag"]}

    assert 304 == httpx.get(f"{server.url}/console/", headers=headers).status_code
    assert 200 == httpx.get(f"{server.url}/console/main.js", headers=headers).status_code


def test_files_are_read_only_once(server: ServerThread, folder: Path) -> None:
    httpx.get(f"{server.url}/console/")
    (folder / "main.js").unlink()

    assert FILES["main.js"] == httpx.get(f"{server.url}/console/main.js").content


@pytest.mark.parametrize(
    "name", ["../outside.txt", "%2e%2e/outside.txt", "/etc/passwd", "./main.js", "main.js.gz", "\0"]
)
def test_only_the_exact_name_of_a_file_is_found(folder: Path, name: str) -> None:
    console = Console(is_enabled=True, folder=folder)

    assert 404 == console.response("GET", f"/console/{name}", {}).status


@pytest.mark.parametrize("version", ["HTTP/1.1", "HTTP/2"])
def test_unread_files_count_toward_the_anonymous_limit(folder: Path, version: str) -> None:
    limits = Limits(anonymous_bytes_max=MIB // 4)
    with running_server(limits, browsers=WITH_CONSOLE) as server, connected(server, 4096) as sock:
        if version == "HTTP/1.1":
            sock.sendall(b"GET /console/main.js HTTP/1.1\r\n\r\n" * 30)
        else:
            client = H2Client(sock)
            client.begin(0)
            headers = {":method": "GET", ":path": "/console/main.js", ":scheme": "http"}
            client.h2.send_headers(1, [*headers.items(), (":authority", "x")], end_stream=True)
            client.flush()

        wait_until(lambda: server.http_server.state.input.dropped_total == 1)


def test_missing_build_is_explained(tmp_path: Path) -> None:
    response = Console(is_enabled=True, folder=tmp_path / "none").response("GET", "/console/", {})

    assert 503 == response.status
    assert b"run `make dev`" in response.body


def test_console_can_be_turned_off(folder: Path) -> None:
    with running_server(browsers=BrowserPolicy(has_console=False)) as server:
        response = httpx.get(f"{server.url}/console/")

    assert 404 == response.status_code
    assert "--no-console" in response.text


@pytest.mark.parametrize(
    ("headers", "is_allowed"),
    [
        ({"origin": "https://db.example:8443", ":authority": "db.example:8443"}, True),
        ({"origin": "http://db.example:8443", "host": "db.example:8443"}, True),
        ({"origin": "http://db.example:3000", "host": "db.example:8443"}, False),
        ({"origin": "https://proxy.example", "host": "db", "sec-fetch-site": "same-origin"}, True),
        ({"origin": "http://db", "host": "db", "sec-fetch-site": "cross-site"}, False),
        ({"origin": "null", "host": "db.example"}, False),
    ],
)
def test_console_adds_only_its_own_origin(headers: dict[str, str], is_allowed: bool) -> None:
    assert is_allowed == (WITH_CONSOLE.refusal(headers) is None)
    assert BrowserPolicy().refusal(headers) is not None
