"""The operator and the plugin against a member that has another issuer's certificate.

The test decides when the member loads a renewed Secret, which on Kubernetes is up to its kubelet.
"""

import asyncio
import contextlib
import socket
import ssl
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import httpx
import pytest

from fauna_operator import pki
from fauna_operator.clients.admin_api import AdminSession
from fauna_operator.clients.database_api import Connection, DatabaseClient
from fauna_operator.clients.member_trust import MemberTrust, read_member_trust
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import Unreachable
from fauna_operator.model import Desired, names
from fauna_operator.model.certificates import CLIENT_ROLES, MEMBER_SERVER_NAME
from fauna_operator.model.objects import secret_data
from fauna_plugin.connection import forward_client_port
from fauna_plugin.kubectl import Refused
from faunadb.net.tls import Credentials
from faunadb.server.process.log import Logger, log_failures
from support import issuers
from support.http_server import running_server
from support.issuers import Issued, issue
from support.k8s import fake_cluster

HOST = "orders.default.svc"
ROOT = issue("root", is_ca=True)
INTERMEDIATE = issue("first", ROOT, is_ca=True)
FIRST = issue(HOST, INTERMEDIATE)
RENEWALS: dict[str, Callable[[], Issued]] = {
    "leaf": lambda: issue(HOST, INTERMEDIATE),
    "intermediate": lambda: issue(HOST, issue("second", ROOT, is_ca=True)),
    "type of key": lambda: issue(HOST, INTERMEDIATE, uses_rsa=True),
    "root": lambda: issue(HOST, issue("other root", is_ca=True)),
    "self-signed": lambda: issue(HOST),
}


class Site:
    """A reconciled FaunaCluster in mode Secret, and the TLS files of its member."""

    def __init__(self, folder: Path, files: dict[str, bytes]) -> None:
        self._folder = folder
        tls = {"mode": "Secret", "secretName": "orders-tls"}
        self.env = fake_cluster.new_environment(replicas=1, tls=tls)
        self.store(files)
        reconciler = ClusterReconciler(self.env, self.env, ("default", "orders"))
        asyncio.run(fake_cluster.converge(self.env, reconciler))
        self.resource = self.env.objects[names.KIND, "orders"]
        self.credentials = Credentials(self.mount("orders-member-tls-1"), self.mount("orders-tls"))

    def store(self, files: dict[str, bytes]) -> None:
        self.env.put(issuers.secret("orders-tls", files))

    def mount(self, name: str) -> Path:
        """Write the files of a Secret, as the kubelet does."""
        return write(self._folder / name, secret_data(self.env.objects["Secret", name]))

    def trust(self) -> MemberTrust | None:
        return asyncio.run(read_member_trust(self.env, Desired.from_resource(self.resource)))

    def operator_connects(self, port: int) -> bool:
        trust = self.trust()
        assert trust is not None
        connection = Connection("127.0.0.1", "secret", trust.trusted_pem, trust.host, port)

        async def query() -> None:
            async with AdminSession() as session:
                await DatabaseClient(session).query(connection, "", "1")
            loop: Any = asyncio.get_running_loop()
            # TLS closes in the background, and must finish before the loop does.
            while any(each._sock for each in loop._transports.values()):  # noqa: ASYNC110
                await asyncio.sleep(0.001)

        try:
            asyncio.run(query())
        except Unreachable as error:
            if "CERTIFICATE_VERIFY_FAILED" not in str(error):
                raise
            return False
        return True

    @contextlib.contextmanager
    def plugin(self, port: int, *, may_read_secrets: bool = True) -> Iterator[Callable[[], bool]]:
        """Start a command of the plugin, and yield whether a new connection through it succeeds."""

        def get(_kind: str, name: str) -> Any:
            if not may_read_secrets:
                raise Refused("forbidden")
            return self.env.objects["Secret", name]

        def connects() -> bool:
            try:
                return httpx.get(f"{url}/ping", verify=False, trust_env=False).is_success
            except httpx.TransportError:
                return False

        kubectl = Mock(get=get, forward=lambda *_: contextlib.nullcontext(port))
        with forward_client_port(kubectl, self.resource) as url:
            yield connects

    def accepts(self, server: ssl.SSLContext | None) -> tuple[bool, bool]:
        """Return whether the operator and the plugin connect to a server."""
        with running_server(tls=server) as running, self.plugin(running.port) as plugin_connects:
            return self.operator_connects(running.port), plugin_connects()

    def plain_server(self, files: dict[str, bytes]) -> ssl.SSLContext:
        """Return a server that ignores the server name."""
        folder = write(self._folder / "plain", files)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(folder / "tls.crt", folder / "tls.key")
        return context


def write(folder: Path, files: dict[str, bytes]) -> Path:
    folder.mkdir(exist_ok=True)
    for name, content in files.items():
        (folder / name).write_bytes(content)
    return folder


def unverified_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def presented(port: int, server_name: str | None) -> tuple[str, ...]:
    """Return the fingerprint of the certificate that an application receives."""
    with (
        socket.create_connection(("127.0.0.1", port)) as tcp,
        unverified_context().wrap_socket(tcp, server_hostname=server_name) as tls,
    ):
        certificate = tls.getpeercert(binary_form=True) or b""
    return pki.fingerprints(ssl.DER_cert_to_PEM_cert(certificate).encode())


@pytest.mark.slow
@pytest.mark.parametrize("has_ca", [True, False], ids=["private issuer", "public issuer"])
@pytest.mark.parametrize("change", RENEWALS)
def test_renewal_fails_no_connection(change: str, has_ca: bool, tmp_path: Path) -> None:
    site = Site(tmp_path, FIRST.files(has_ca=has_ca))
    renewed = RENEWALS[change]()
    with (
        running_server(tls=site.credentials.api_server) as member,
        site.plugin(member.port) as earlier_command_connects,
    ):

        def check(expected: Issued) -> None:
            assert site.operator_connects(member.port)
            assert earlier_command_connects()
            with site.plugin(member.port) as new_command_connects:
                assert new_command_connects()
            for server_name in (HOST, None):
                assert pki.fingerprints(expected.pem) == presented(member.port, server_name)

        site.store(renewed.files(has_ca=has_ca))
        check(FIRST)

        site.mount("orders-tls")
        assert site.credentials.reload()
        check(renewed)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("has_ca", [True, False])
def test_applications_get_exactly_the_configured_ca(has_ca: bool, tmp_path: Path) -> None:
    trust = Site(tmp_path, FIRST.files(has_ca=has_ca)).trust()

    assert trust is not None
    assert (ROOT.pem.decode() if has_ca else "") == trust.client_ca_pem


@pytest.mark.sampled(1)
@pytest.mark.parametrize("host", [HOST, "stranger.example", MEMBER_SERVER_NAME])
@pytest.mark.parametrize("issuer", [INTERMEDIATE, ROOT], ids=["intermediate", "root"])
def test_other_certificate_of_the_issuer_is_refused(
    issuer: Issued, host: str, tmp_path: Path
) -> None:
    files = FIRST.files(has_ca=True)
    site = Site(tmp_path, {**files, "tls.crt": files["tls.crt"] + ROOT.pem})

    assert (False, False) == site.accepts(site.plain_server(issue(host, issuer).files()))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("role", [*CLIENT_ROLES, ""])
def test_client_certificate_of_the_cluster_cannot_pose_as_a_member(
    role: str, tmp_path: Path
) -> None:
    site = Site(tmp_path, FIRST.files())
    ca = pki.signer(secret_data(site.env.objects["Secret", "orders-ca"]))

    def server(*hosts: str) -> ssl.SSLContext:
        pair = pki.issue(ca, cluster_id="ab", names=hosts, now=time.time(), role=role)
        return site.plain_server({"tls.crt": pair.certificate, "tls.key": pair.key})

    assert (True, True) == site.accepts(server("orders-1"))
    assert (False, False) == site.accepts(server())


@pytest.mark.sampled(1)
@pytest.mark.parametrize("protocol", ["h2", "http/1.1"])
@pytest.mark.parametrize("server_name", [HOST, None, MEMBER_SERVER_NAME])
def test_protocol_is_negotiated_and_session_is_resumed(
    server_name: str | None, protocol: str, tmp_path: Path
) -> None:
    server = Site(tmp_path, FIRST.files()).credentials.api_server
    assert server is not None
    context = unverified_context()
    context.set_alpn_protocols([protocol])

    def handshake(session: ssl.SSLSession | None) -> ssl.SSLObject:
        requests = ssl.MemoryBIO()
        responses = ssl.MemoryBIO()
        client = context.wrap_bio(responses, requests, server_hostname=server_name, session=session)
        member = server.wrap_bio(requests, responses, server_side=True)
        for side in (client, member, client, member, client):
            with contextlib.suppress(ssl.SSLWantReadError):
                side.read()
        assert protocol == client.selected_alpn_protocol()
        return client

    first = handshake(None)

    assert handshake(first.session).session_reused


def test_holder_of_the_users_certificate_cannot_pose_as_a_member(tmp_path: Path) -> None:
    site = Site(tmp_path, FIRST.files())

    assert (False, False) == site.accepts(site.plain_server(FIRST.files()))


def test_member_is_accepted_after_the_loss_of_the_ca_secret(tmp_path: Path) -> None:
    site = Site(tmp_path, FIRST.files())
    del site.env.objects["Secret", "orders-ca"]
    del site.resource["status"]["tls"]

    assert (True, True) == site.accepts(site.credentials.api_server)


def test_plugin_needs_no_permission_for_the_secret(tmp_path: Path) -> None:
    site = Site(tmp_path, FIRST.files())
    with (
        running_server(tls=site.credentials.api_server) as member,
        site.plugin(member.port, may_read_secrets=False) as connects,
    ):
        assert connects()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "chain", [b"", b"\xff", b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"]
)
def test_operator_does_not_connect_with_an_unreadable_secret(chain: bytes, tmp_path: Path) -> None:
    site = Site(tmp_path, FIRST.files())
    site.store({"tls.crt": chain})

    assert site.trust() is None


def test_server_name_that_is_not_ascii_is_not_logged(tmp_path: Path) -> None:
    server = Site(tmp_path, FIRST.files()).credentials.api_server
    assert server is not None
    hello = ssl.MemoryBIO()
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(
        ssl.MemoryBIO(), hello, server_hostname="placeholder"
    )
    with contextlib.suppress(ssl.SSLWantReadError):
        client.do_handshake()
    incoming = ssl.MemoryBIO()
    incoming.write(hello.read().replace(b"placeholder", b"placeholde\xff"))

    async def accept() -> None:
        log_failures(Logger("json", "m"))
        server.wrap_bio(incoming, ssl.MemoryBIO(), server_side=True).do_handshake()

    with patch.object(sys, "unraisablehook") as report, pytest.raises(ssl.SSLError):
        asyncio.run(accept())

    report.assert_not_called()
