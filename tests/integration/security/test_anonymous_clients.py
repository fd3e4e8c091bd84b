"""Floods from peers without a secret or certificate, against a real member."""

import contextlib
import socket
import ssl
import time

import hpack
import pytest
from hyperframe.frame import HeadersFrame, PingFrame, RstStreamFrame, SettingsFrame

from integration.security.test_descriptors import anonymous_context
from support.process.cluster import SECRET, cluster

pytestmark = [pytest.mark.process, pytest.mark.extended, pytest.mark.alone]
MIB = 1024 * 1024
MADE_UP = "fn" + "A" * 38
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + SettingsFrame().serialize()
UPLOAD = b"POST /query/1 HTTP/1.1\r\nauthorization: Bearer %s\r\ncontent-length: 8388608\r\n\r\n"


def expanding_resets() -> bytes:
    """Return requests of about 30 bytes that each decode to 28 KB and are then cancelled."""
    encoder = hpack.Encoder()
    headers = [(":method", "GET"), (":path", "/"), (":scheme", "http"), (":authority", "x")]
    headers += [("x", "a" * 3800)] * 7
    return PREFACE + b"".join(
        HeadersFrame(stream_id, encoder.encode(headers), flags=["END_HEADERS"]).serialize()
        + RstStreamFrame(stream_id, 8).serialize()
        for stream_id in range(1, 200, 2)
    )


def flood(
    stack: contextlib.ExitStack,
    address: tuple[str, int],
    tls: ssl.SSLContext | None,
    data: bytes,
    count: int,
) -> None:
    """Open connections that stay open, and send as much of `data` as each takes at once."""
    for _ in range(count):
        sock = stack.enter_context(socket.create_connection(address, timeout=30))
        with contextlib.suppress(OSError):
            sock = sock if tls is None else stack.enter_context(tls.wrap_socket(sock))
            sock.settimeout(0.002)
            sock.sendall(data)


def test_floods_on_every_port_leave_memory_time_and_log_unchanged() -> None:
    with cluster(1) as members, contextlib.ExitStack() as stack:
        member = members.leader()
        host, address = member.address.host, member.address
        key = member.query('Key.create({role: "server"}).secret').data
        rss_bytes, client = member.rss_bytes(), (host, address.client_port)
        long_headers = b"GET /livez HTTP/1.1\r\nhost: x\r\n" + b"x: %s\r\n" % (b"a" * 8000) * 120
        floods = [
            ((host, address.admin_port), anonymous_context(), long_headers, 200),
            ((host, address.admin_port), None, b"", 200),
            ((host, address.peer_port), None, b"", 200),
            (client, None, UPLOAD % MADE_UP.encode() + bytes(8 * MIB - 1), 50),
            (client, None, long_headers[:30_000], 1000),
            (client, None, PREFACE + PingFrame().serialize() * 15_000, 20),
            (client, None, expanding_resets(), 10),
        ]
        for arguments in floods:
            flood(stack, *arguments)
            assert 200 == member.admin("/livez").status
            for secret in (SECRET, key):
                assert 200 == member.query("1", 30, {"authorization": f"Bearer {secret}"}).status
            assert member.rss_bytes() - rss_bytes < 64 * MIB

        time.sleep(1.5)  # the timestamp ceiling runs out
        index = member.metric("faunadb_last_index")
        ahead = str(int((time.time() + 58) * 1e6))
        for _ in range(20):
            headers = {"authorization": f"Bearer {MADE_UP}", "x-last-txn-ts": ahead}
            assert 401 == member.query("1", 30, headers).status
            time.sleep(0.15)
        assert member.metric("faunadb_last_index") <= index + 1  # a periodic hash entry
        now_s = member.query("Time.now().toSeconds()", 30, {"x-last-txn-ts": ahead}).data
        assert now_s < time.time() + 5
        cpu_s = member.metric("faunadb_event_loop_cpu_max_seconds")
        print(f"growth {(member.rss_bytes() - rss_bytes) / MIB:.0f} MiB, longest CPU {cpu_s:.3f} s")
        assert cpu_s < 0.25
