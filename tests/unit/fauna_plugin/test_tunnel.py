"""The tunnel to a cluster's client port: its TLS, and the replacement of a dead port forward."""

import datetime as dt
import socket
import ssl
import threading
from contextlib import ExitStack, contextmanager

import httpx
import pytest

from fauna_plugin import tunnel as tunnel_module
from fauna_plugin.kubectl import Refused
from fauna_plugin.member_client import _pinned_context
from fauna_plugin.tunnel import tunnel
from faunadb.cli.dev_ca import write_dev_ca
from support.http_server import ServerThread


class FakeKubectl:
    """Forwards to each of `targets` in turn. An exception among them is raised."""

    def __init__(self, *targets):
        self.targets, self.open_count = list(targets), 0

    @contextmanager
    def forward(self, _target, _port):
        target = self.targets.pop(0)
        if isinstance(target, Exception):
            raise target
        self.open_count += 1
        try:
            yield target
        finally:
            self.open_count -= 1


def contexts(folder):
    """Return the TLS contexts of a member and of the plugin, for a new CA."""
    write_dev_ca(folder, "ab" * 16, {"m": ["orders"]}, now=dt.datetime.now(dt.UTC))
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(folder / "m/tls.crt", folder / "m/tls.key")
    return server, _pinned_context((folder / "m/ca.crt").read_text())


@contextmanager
def member(tls):
    server = ServerThread(tls=tls)
    server.start()
    try:
        yield server.port
    finally:
        server.stop()


def close_one(listener):
    connection, _ = listener.accept()
    connection.close()


@contextmanager
def forward_to_deleted_pod():
    """Accept one connection and close it, as kubectl does."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        thread = threading.Thread(target=close_one, args=(listener,))
        thread.start()
        yield listener.getsockname()[1]
        thread.join()


def ping(port):
    return httpx.get(f"http://127.0.0.1:{port}/ping", timeout=60, trust_env=False).status_code


@pytest.mark.parametrize("is_encrypted", [True, False])
def test_address_survives_the_loss_of_a_member(is_encrypted, tmp_path, monkeypatch):
    monkeypatch.setattr(tunnel_module, "RETRY_S", 0)
    server_tls, client_tls = contexts(tmp_path / "ca") if is_encrypted else (None, None)
    messages = []
    with ExitStack() as first, member(server_tls) as second, forward_to_deleted_pod() as dead:
        kubectl = FakeKubectl(
            first.enter_context(member(server_tls)), Refused("no pod"), dead, second
        )
        with tunnel(kubectl, "orders", client_tls, messages.append) as port:
            assert (200, []) == (ping(port), messages)
            first.close()
            assert ping(port) == 200
    assert ["Lost the connection to orders; reconnecting.", "Reconnected to orders."] == messages
    assert ([], 0) == (kubectl.targets, kubectl.open_count)


def test_member_with_another_ca_receives_no_request(tmp_path):
    messages = []
    with (
        member(contexts(tmp_path / "other")[0]) as target,
        tunnel(
            FakeKubectl(target), "orders", contexts(tmp_path / "ca")[1], messages.append
        ) as port,
        pytest.raises(httpx.TransportError),
    ):
        ping(port)
    assert "Cannot verify the certificate of orders" in messages[0]


def test_port_in_use_is_refused():
    with socket.create_server(("127.0.0.1", 0)) as taken, ExitStack() as stack:
        opening = tunnel(FakeKubectl(), "orders", None, print, taken.getsockname()[1])
        with pytest.raises(Refused, match="cannot listen on port"):
            stack.enter_context(opening)
