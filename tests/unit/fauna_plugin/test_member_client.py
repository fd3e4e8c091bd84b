"""Tests of the leadership transfer request, sent to the leader's admin API over mutual TLS."""

import json
import ssl
import threading
import time
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest

from fauna_operator import pki
from fauna_operator.model.objects import Manifest
from fauna_plugin.kubectl import Kubectl, Refused
from fauna_plugin.member_client import confirm_clocks, transfer_leadership

CLUSTER = {"metadata": {"name": "orders", "namespace": "shop"}, "spec": {}}
CLUSTER_ID = "6f1c2b0e9a7d4f53b8e1d2c3a4f5e607"


class FakeKubectl(Kubectl):
    """A kubectl that returns one Secret and forwards to one port."""

    def __init__(self, secret: Manifest, port: int) -> None:
        super().__init__("kubectl", "", "")
        self._secret, self._port = secret, port
        self.calls: list[tuple[str, ...]] = []

    def get(self, kind: str, name: str) -> Manifest:
        self.calls.append((kind, name))
        return self._secret

    @contextmanager
    def forward(self, target: str, port: int) -> Iterator[int]:
        self.calls.append((target, str(port)))
        yield self._port


class AdminHandler(BaseHTTPRequestHandler):
    """The admin API of a leader that accepts a transfer only to member 2."""

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        refused = {"error": {"code": "change_refused", "message": "member 3 is no voter"}}
        accepted = {"leader": {"id": 2, "name": "orders-2.orders-members.shop.svc"}}
        good = (self.path, body) == ("/cluster/transfer", {"to": 2})
        if (self.path, body) == ("/cluster/confirm-clock", {}):
            good, accepted = True, {"clock": {"offset_us": 0}}
        content = json.dumps(accepted if good else refused).encode()
        self.send_response(200 if good else 409)
        self.send_header("content-length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *_: Any) -> None:
        pass


@pytest.fixture(scope="module")
def ca() -> pki.KeyPair:
    return pki.create_ca("orders", time.time())


@contextmanager
def running_leader(ca: pki.KeyPair, name: str, folder: Path) -> Iterator[FakeKubectl]:
    """Serve a leader with a certificate for `name`, and yield a kubectl that forwards to it.

    The kubectl's Secret holds member 2's certificate.
    """
    now = time.time()
    pairs = {
        each: pki.issue(ca, cluster_id=CLUSTER_ID, names=(each,), now=now)
        for each in (name, "orders-2")
    }
    (folder / "crt").write_bytes(pairs[name].certificate)
    (folder / "key").write_bytes(pairs[name].key)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=ca.certificate.decode())
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(folder / "crt", folder / "key")
    client_pair = pairs["orders-2"]
    files = {
        "ca.crt": ca.certificate,
        "tls.crt": client_pair.certificate,
        "tls.key": client_pair.key,
    }
    secret = {"data": {key: b64encode(value).decode() for key, value in files.items()}}
    with HTTPServer(("127.0.0.1", 0), AdminHandler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield FakeKubectl(secret, server.server_port)
        server.shutdown()
        thread.join()


def test_transfer_returns_new_leader(ca: pki.KeyPair, tmp_path: Path) -> None:
    """The leader is verified by its member name, although the connection goes to localhost."""
    with running_leader(ca, "orders-1", tmp_path) as kubectl:
        assert "orders-2" == transfer_leadership(kubectl, CLUSTER, "orders-1", 2)
    assert [("secret", "orders-member-tls-2"), ("pod/orders-1", "8444")] == kubectl.calls


def test_clock_confirmation_is_sent_to_the_leader(ca: pki.KeyPair, tmp_path: Path) -> None:
    with running_leader(ca, "orders-1", tmp_path) as kubectl:
        assert {"offset_us": 0} == confirm_clocks(kubectl, CLUSTER, "orders-1")
    assert [("secret", "orders-member-tls-1"), ("pod/orders-1", "8444")] == kubectl.calls


@pytest.mark.slow
def test_rejected_transfer_reports_code_and_message(ca: pki.KeyPair, tmp_path: Path) -> None:
    with (
        running_leader(ca, "orders-1", tmp_path) as kubectl,
        pytest.raises(Refused, match="change_refused: member 3 is no voter"),
    ):
        transfer_leadership(kubectl, CLUSTER, "orders-1", 3)


def test_transfer_is_not_sent_to_member_with_wrong_certificate(
    ca: pki.KeyPair, tmp_path: Path
) -> None:
    with (
        running_leader(ca, "orders-7", tmp_path) as kubectl,
        pytest.raises(Refused, match=r"no valid response from orders-1: .*Hostname mismatch"),
    ):
        transfer_leadership(kubectl, CLUSTER, "orders-1", 2)
