"""The client port within TLS: the same answers, and certificates that are renewed under it."""

import datetime as dt
import shutil
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import httpx
import pytest
from fauna import fql
from fauna.client import Client as Driver
from fauna.http.httpx_client import HTTPXClient

import fauna_client
from faunadb.api.limits import Limits
from faunadb.cli.dev_ca import write_dev_ca
from faunadb.net.tls import Credentials
from support.http_server import Running, query_body, running

CLUSTER_ID = "ab" * 16
AUTH = {"authorization": "Bearer secret"}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """An authority, and one member with it."""
    members = {"m": ["127.0.0.1", "localhost"]}
    write_dev_ca(tmp_path / "ca", CLUSTER_ID, members, now=dt.datetime.now(dt.UTC))
    return tmp_path / "ca" / "m"


@pytest.fixture
def credentials(folder: Path) -> Credentials:
    return Credentials(folder, folder)


@pytest.fixture
def server(credentials: Credentials) -> Iterator[Running]:
    with running(tls=credentials.front) as found:
        yield found


def believing(folder: Path) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=folder / "ca.crt")


@pytest.mark.parametrize(("http2", "spoken"), [(False, "HTTP/1.1"), (True, "HTTP/2")])
def test_the_protocol_is_agreed_upon(
    server: Running, folder: Path, http2: bool, spoken: str
) -> None:
    """What a client can speak is chosen in the handshake, and no certificate is asked of it."""
    with httpx.Client(verify=believing(folder), http2=http2) as client:
        answer = client.post(f"{server.url}/query/1", headers=AUTH, content=query_body("1 + 1"))

    assert (200, spoken) == (answer.status_code, answer.http_version)


def test_the_official_driver_and_our_client(server: Running, folder: Path) -> None:
    """Both over https; ours finds the authority in `ca_file`."""
    with httpx.Client(verify=believing(folder), http2=True) as http:
        driver = Driver(endpoint=server.url, secret="secret", http_client=HTTPXClient(http))
        assert ["1"] == driver.query(fql("1")).data
    with fauna_client.Client(server.url, ca_file=str(folder / "ca.crt")) as client:
        assert ["1"] == client.query("1")


def test_an_unknown_authority_is_named(server: Running) -> None:
    """A client that does not know the authority connects to nobody, and says why."""
    with pytest.raises(ConnectionError, match="certificate verify failed"):
        fauna_client.Client(server.url, connect_timeout=2)


def test_a_ca_file_that_cannot_be_used(server: Running, tmp_path: Path) -> None:
    """A mistake in a path or a file is told by its name."""
    (tmp_path / "empty").touch()
    for path in (tmp_path / "absent", tmp_path / "empty"):
        with pytest.raises(ValueError, match=str(path)):
            fauna_client.Client(server.url, ca_file=str(path))


def test_plain_http_gets_no_answer(server: Running, folder: Path) -> None:
    """Secrets in the clear are not even read, and nobody else notices."""
    with socket.create_connection(("127.0.0.1", server.port), timeout=10) as sock:
        sock.sendall(b"GET /ping HTTP/1.1\r\nhost: x\r\n\r\n")
        assert b"HTTP" not in sock.recv(1000)
    with httpx.Client(verify=believing(folder)) as client:
        assert 200 == client.get(f"{server.url}/ping").status_code


def test_a_renewed_certificate_counts_from_the_next_connection_on(
    server: Running, folder: Path, credentials: Credentials, tmp_path: Path
) -> None:
    """One that does not fit its key is refused as a whole, and the old one stays in use."""
    write_dev_ca(tmp_path / "new", CLUSTER_ID, {"m": ["127.0.0.1"]}, now=dt.datetime.now(dt.UTC))
    old, new = believing(folder), believing(tmp_path / "new" / "m")
    with httpx.Client(verify=old) as standing:
        assert 200 == standing.get(f"{server.url}/ping").status_code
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
        assert 200 == standing.get(f"{server.url}/ping").status_code


def test_who_says_nothing_takes_no_more_room_than_a_client(
    credentials: Credentials, folder: Path
) -> None:
    """Sockets that have not agreed on a key count: beyond the limit they are closed at once."""
    with running(Limits(connections_max=3), credentials.front) as server, ExitStack() as stack:
        address = ("127.0.0.1", server.port)
        silent = [
            stack.enter_context(socket.create_connection(address, timeout=10)) for _ in range(4)
        ]
        assert b"" == silent[3].recv(1)

        silent[0].close()

        with httpx.Client(verify=believing(folder)) as client:
            for _ in range(100):  # until the end of the first one was noticed
                with suppress(httpx.TransportError):
                    assert 200 == client.get(f"{server.url}/ping").status_code
                    return
        raise AssertionError("the room is never free again")
