"""Tests that a revoked root secret stops working at once, also on connections that are open."""

import json
import socket
from collections.abc import Iterator
from typing import Any

import httpx
import pytest

from support.http_client import wait_until
from support.http_server import ServerThread, running_server

HANG_S = 20.0
QUERY = {"query": "1"}


@pytest.fixture
def server() -> Iterator[ServerThread]:
    with running_server() as running:
        set_root_secrets(running, "old", "new")
        yield running


def set_root_secrets(server: ServerThread, *secrets: str) -> None:
    server.on_loop(lambda: server.authenticator.set_root_secrets(secrets))


def bearer(secret: str) -> dict[str, str]:
    return {"authorization": f"Bearer {secret}"}


def send_head(server: ServerThread, secret: str, length: int) -> socket.socket:
    sock = socket.create_connection(("127.0.0.1", server.port), HANG_S)
    sock.sendall(
        b"POST /query/1 HTTP/1.1\r\nauthorization: Bearer %s\r\nexpect: 100-continue\r\n"
        b"content-length: %d\r\n\r\n" % (secret.encode(), length)
    )
    assert sock.recv(4096).startswith(b"HTTP/1.1 100")
    return sock


@pytest.mark.sampled(2)
@pytest.mark.parametrize("http2", [False, True])
@pytest.mark.parametrize("scope", ["", ":server", ":shop:admin", ":@role/Buyer", ":@unlimited"])
def test_next_request_on_the_same_connection_is_rejected(
    server: ServerThread, scope: str, *, http2: bool
) -> None:
    with httpx.Client(base_url=server.url, http1=not http2, http2=http2, timeout=HANG_S) as client:

        def status(secret: str) -> int:
            return client.post("/query/1", json=QUERY, headers=bearer(secret + scope)).status_code

        before = [status("new"), status("old"), status("old")]
        set_root_secrets(server, "new")
        after = [status("old"), status("new"), status("third")]
        set_root_secrets(server, "third")

        assert ([200, 200, 200], [401, 200, 401], 200) == (before, after, status("third"))


def test_request_whose_body_arrives_after_the_revocation_is_rejected(server: ServerThread) -> None:
    body = json.dumps(QUERY).encode()
    with send_head(server, "old", len(body)) as sock:
        set_root_secrets(server, "new")
        sock.sendall(body)

        assert sock.recv(4096).startswith(b"HTTP/1.1 401")
    assert [] == server.database.queries


def test_only_the_running_queries_of_the_revoked_secret_are_cancelled(server: ServerThread) -> None:
    server.database.held = []
    old, new = b'{"query":"old"}', b'{"query":"new"}'
    with send_head(server, "old", len(old)) as first, send_head(server, "new", len(new)) as second:
        first.sendall(old)
        second.sendall(new)
        wait_until(lambda: len(server.database.queries) == 2)

        set_root_secrets(server, "new")

        assert [old] == [query.kind.body for query in server.database.cancelled]
        server.release_held()


def test_only_the_streams_of_the_revoked_secret_end(server: ServerThread) -> None:
    def stream(secret: str) -> Any:
        url = f"{server.url}/stream/1"
        return httpx.stream(
            "POST", url, json={"token": "t"}, headers=bearer(secret), timeout=HANG_S
        )

    with stream("old") as old_response, stream("new") as new_response:
        old, new = (map(json.loads, each.iter_lines()) for each in (old_response, new_response))
        assert ("status", "status") == (next(old)["type"], next(new)["type"])

        set_root_secrets(server, "new")

        assert ["permission_loss"] == [event["error"]["code"] for event in old]
        server.on_loop(lambda: server.database.apply_write(1001, 7))
        assert "add" == next(new)["type"]
