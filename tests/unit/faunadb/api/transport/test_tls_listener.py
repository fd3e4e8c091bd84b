"""Tests of the client API over TLS, including certificate renewal without a restart."""

import datetime as dt
import shutil
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest
from fauna import fql
from fauna.client import Client as Driver
from fauna.http.httpx_client import HTTPXClient

import fauna_client
from faunadb.api.limits import MIB, Limits
from faunadb.cli.dev_ca import write_dev_ca
from faunadb.net.tls import Credentials
from faunadb.node.tenants.budget import MemoryBudget
from support.http_client import connected, http1_head, wait_until
from support.http_server import ServerThread, query_body, running_server

CLUSTER_ID = "ab" * 16
AUTH = {"authorization": "Bearer secret"}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Create a CA and one member certificate, and return the member's folder."""
    members = {"m": ["127.0.0.1", "localhost"]}
    write_dev_ca(tmp_path / "ca", CLUSTER_ID, members, now=dt.datetime.now(dt.UTC))
    return tmp_path / "ca" / "m"


@pytest.fixture
def credentials(folder: Path) -> Credentials:
    return Credentials(folder, folder)


@pytest.fixture
def server(credentials: Credentials) -> Iterator[ServerThread]:
    with running_server(tls=credentials.api_server) as started:
        yield started


def trusting_context(folder: Path) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=folder / "ca.crt")


@pytest.mark.parametrize(("http2", "http_version"), [(False, "HTTP/1.1"), (True, "HTTP/2")])
def test_http_version_is_negotiated_in_the_handshake(
    server: ServerThread, folder: Path, http2: bool, http_version: str
) -> None:
    """No client certificate is required."""
    with httpx.Client(verify=trusting_context(folder), http2=http2) as client:
        response = client.post(f"{server.url}/query/1", headers=AUTH, content=query_body("1 + 1"))

    assert (200, http_version) == (response.status_code, response.http_version)


def test_handshake_offers_only_http_1_1_if_http2_is_off(folder: Path) -> None:
    with (
        running_server(
            Limits(allows_http2=False), Credentials(folder, folder, allows_http2=False).api_server
        ) as server,
        httpx.Client(verify=trusting_context(folder), http2=True) as http,
    ):
        driver = Driver(endpoint=server.url, secret="secret", http_client=HTTPXClient(http))
        assert ["1"] == driver.query(fql("1")).data
        assert "HTTP/1.1" == http.get(f"{server.url}/ping").http_version


def test_official_driver_and_python_client_connect_over_https(
    server: ServerThread, folder: Path
) -> None:
    with httpx.Client(verify=trusting_context(folder), http2=True) as http:
        driver = Driver(endpoint=server.url, secret="secret", http_client=HTTPXClient(http))
        assert ["1"] == driver.query(fql("1")).data
    with fauna_client.Client(server.url, ca_file=str(folder / "ca.crt")) as client:
        assert ["1"] == client.query("1")


@pytest.mark.slow
def test_client_reports_an_untrusted_ca(server: ServerThread) -> None:
    with pytest.raises(ConnectionError, match="certificate verify failed"):
        fauna_client.Client(server.url, connect_timeout=2)


def test_error_names_an_unusable_ca_file(server: ServerThread, tmp_path: Path) -> None:
    (tmp_path / "empty").touch()
    for path in (tmp_path / "absent", tmp_path / "empty"):
        with pytest.raises(ValueError, match=str(path)):
            fauna_client.Client(server.url, ca_file=str(path))


def test_plain_http_gets_no_response(server: ServerThread, folder: Path) -> None:
    """Other clients are not affected."""
    with socket.create_connection(("127.0.0.1", server.port), timeout=10) as sock:
        sock.sendall(b"GET /ping HTTP/1.1\r\nhost: x\r\n\r\n")
        assert b"HTTP" not in sock.recv(1000)
    with httpx.Client(verify=trusting_context(folder)) as client:
        assert 200 == client.get(f"{server.url}/ping").status_code


def test_renewed_certificate_is_used_for_new_connections(
    server: ServerThread, folder: Path, credentials: Credentials, tmp_path: Path
) -> None:
    """A certificate that does not match its key is rejected, and the old one stays in use."""
    write_dev_ca(tmp_path / "new", CLUSTER_ID, {"m": ["127.0.0.1"]}, now=dt.datetime.now(dt.UTC))
    old, new = trusting_context(folder), trusting_context(tmp_path / "new" / "m")
    with httpx.Client(verify=old) as existing:
        assert 200 == existing.get(f"{server.url}/ping").status_code
        shutil.copy(tmp_path / "new" / "m" / "tls.crt", folder)
        with pytest.raises(OSError, match="key values mismatch"):
            credentials.reload()
        with httpx.Client(verify=old) as other:
            assert 200 == other.get(f"{server.url}/ping").status_code

        for name in ("tls.key", "ca.crt"):
            shutil.copy(tmp_path / "new" / "m" / name, folder)
        credentials.reload()

        with httpx.Client(verify=new) as other:
            assert 200 == other.get(f"{server.url}/ping").status_code
        assert 200 == existing.get(f"{server.url}/ping").status_code


def test_pending_handshakes_count_toward_the_connection_limit(
    credentials: Credentials, folder: Path
) -> None:
    """A connection over the limit displaces the oldest one."""
    with (
        running_server(Limits(connections_max=3), credentials.api_server) as server,
        ExitStack() as stack,
    ):
        address = ("127.0.0.1", server.port)
        idle = [
            stack.enter_context(socket.create_connection(address, timeout=10)) for _ in range(4)
        ]
        assert b"" == idle[0].recv(1)

        with httpx.Client(verify=trusting_context(folder)) as client:
            assert 200 == client.get(f"{server.url}/ping").status_code
        assert b"" == idle[1].recv(1)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("framing", ["content-length", "chunked", "HTTP/2"])
@pytest.mark.parametrize("https", [False, True])
def test_upload_without_memory_is_429(
    credentials: Credentials, folder: Path, framing: str, https: bool
) -> None:
    """The client sends its entire body before it reads the response."""
    body, http2 = query_body("x" * 4_000_000), framing == "HTTP/2"
    tls = credentials.api_server if https else None
    with (
        running_server(tls=tls, memory=MemoryBudget(300_000)) as server,
        httpx.Client(verify=trusting_context(folder), http1=not http2, http2=http2) as client,
    ):
        url, content = f"{server.url}/query/1", iter([body]) if framing == "chunked" else body
        response = client.post(url, headers=AUTH, content=content, timeout=30)

        assert (429, "limit_exceeded") == (response.status_code, response.json()["error"]["code"])
        assert 200 == client.post(url, headers=AUTH, content=query_body("1")).status_code
        assert 0 == server.http_server.state.bodies_bytes


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_upload", [False, True])
def test_connections_stay_open_after_large_messages(
    credentials: Credentials, folder: Path, is_upload: bool
) -> None:
    with running_server(tls=credentials.api_server) as server:
        state, closes = server.http_server.state, []
        server.database.history = [(1001, 0, 1)]
        server.database.padding = 0 if is_upload else MIB
        body = b'{"token":"t"}' + b" " * (4 * MIB * is_upload)
        with (
            httpx.Client(verify=trusting_context(folder), headers=AUTH, timeout=30) as first,
            httpx.Client(verify=trusting_context(folder), headers=AUTH, timeout=30) as second,
        ):
            for client in (first, second, first):
                response = client.post(f"{server.url}/feed/1", content=body)
                assert 200 == response.status_code
                closes.append("connection" in response.headers)

        assert [False, False, False] == closes
        wait_until(lambda: state.memory.client_bytes == 0)


def test_unread_response_counts_toward_the_limit(credentials: Credentials, folder: Path) -> None:
    with (
        running_server(tls=credentials.api_server, memory=MemoryBudget(MIB)) as server,
        connected(server, 4096) as plain,
    ):
        server.database.padding, server.database.history = 16 * MIB, [(1001, 0, 1)]
        with trusting_context(folder).wrap_socket(plain, server_hostname="localhost") as sock:
            sock.sendall(http1_head(13).replace(b"/query/", b"/feed/") + b'{"token":"t"}')

            wait_until(lambda: bool(server.database.queries))
            wait_until(lambda: server.http_server.state.connections == 0)


@pytest.mark.slow
@pytest.mark.parametrize("http2", [False, True])
def test_large_responses_arrive_intact(server: ServerThread, folder: Path, http2: bool) -> None:
    server.database.padding, server.database.history = 8 * MIB, [(1001, 0, 1)]
    with httpx.Client(verify=trusting_context(folder), http2=http2, timeout=60) as client:
        for headers in (AUTH, AUTH | {"connection": "close"}):
            response = client.post(f"{server.url}/feed/1", headers=headers, json={"token": "t"})
            assert 8 * MIB == len(response.json()["events"][0]["data"])
