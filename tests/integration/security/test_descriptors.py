"""Members that have few file descriptors and receive many connections."""

import contextlib
import http.client
import json
import resource
import socket
import ssl
from pathlib import Path

import pytest

from support.fql.workers import SUM_IN_WORKER
from support.process.cluster import (
    CONNECTION_ERRORS,
    PROGRAM,
    SECRET,
    MemberProcess,
    cluster,
    wait_until,
)
from support.texts import incompressible_text

pytestmark = pytest.mark.process
DESCRIPTORS = 200
LIMITED = ("prlimit", f"--nofile=100:{DESCRIPTORS}", *PROGRAM)


def flood(stack: contextlib.ExitStack, host: str, port: int) -> None:
    """Open more idle connections than the member has descriptors."""
    for _ in range(DESCRIPTORS + 20):
        stack.enter_context(socket.create_connection((host, port), timeout=30))


def anonymous_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def query_status(connection: http.client.HTTPConnection, text: str) -> int:
    headers = {"authorization": f"Bearer {SECRET}"}
    connection.request("POST", "/query/1", json.dumps({"query": text}), headers)
    response = connection.getresponse()
    response.read()
    return response.status


def responds(member: MemberProcess) -> bool:
    with contextlib.suppress(*CONNECTION_ERRORS):
        return member.query("1").status == 200
    return False


def test_idle_connections_on_every_port_leave_descriptors_for_log_snapshots_and_peers() -> None:
    with cluster(2, formed=False, programs={1: LIMITED, 2: LIMITED}) as members:
        first, second = members.members
        address = first.address
        wait_until(lambda: first.status() and second.status(), "the members respond")
        first.admin("/cluster/init", {"cluster_id": members.cluster_id, "incarnation": 1})
        members.enable_writes(1)
        assert (DESCRIPTORS, DESCRIPTORS) == resource.prlimit(first.pid, resource.RLIMIT_NOFILE)
        with contextlib.ExitStack() as stack:
            client = http.client.HTTPConnection(address.host, address.client_port, timeout=30)
            stack.callback(client.close)
            assert 200 == query_status(client, 'Collection.create({name: "A"})')
            for port in (address.client_port, address.admin_port, address.peer_port):
                flood(stack, address.host, port)
            for _ in range(30):  # these complete the handshake, but have no certificate
                raw = socket.create_connection((address.host, address.admin_port), timeout=30)
                stack.enter_context(anonymous_context().wrap_socket(raw))
            flood(stack, second.address.host, second.address.peer_port)

            for _ in range(15):  # fills the first segment
                assert 200 == query_status(
                    client, f'A.create({{text: "{incompressible_text(100_000)}"}}).id'
                )
            assert 200 == query_status(client, SUM_IN_WORKER)
            assert 200 == first.admin("/snapshot?fresh=true").status
            members.add_voters([second])

            assert responds(first)
            assert "faunadb_connections_refused_total 0" not in first.admin("/metrics").body
            assert len(list(Path(f"/proc/{first.pid}/fd").iterdir())) < DESCRIPTORS - 32
