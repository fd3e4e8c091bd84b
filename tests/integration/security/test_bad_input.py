"""Malicious and malformed input on the client, admin and peer ports.

Each bad request must get a clear error or a closed connection. No member may grow by more than 64
MiB, no election may occur, and a background client's latency must stay bounded.
"""

import json
import random
import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from itertools import pairwise

import pytest

from support.process.background_client import BackgroundClient
from support.process.cluster import CONNECTION_ERRORS, SECRET, Cluster, Response

pytestmark = [pytest.mark.process, pytest.mark.alone]
MIB = 1024 * 1024
GROWTH_BYTES_MAX = 64 * MIB
P99_FLOOR_S = 0.010  # below this, the ratio mostly measures machine noise
P99_RATIO_MAX = 20.0  # the target is 2 on a dedicated machine, but this one may be shared
QUERY_TIMEOUT_MS = 1500  # for queries that do not terminate


def test_invalid_requests_are_rejected_with_a_reason(shared_cluster: Cluster) -> None:
    """Covers oversized, malformed, mistagged and deeply nested bodies, and invalid secrets."""
    with assert_cluster_unaffected(shared_cluster, "bodies"):
        for member in shared_cluster.members:
            for status, code, body in INVALID_BODIES:
                assert (status, code) == status_and_code(member.post(body)), body[:60]
            for value in INVALID_TAGGED_VALUES:
                body = json.dumps({"query": "a", "arguments": {"a": value}}).encode()
                response = member.post(body, headers={"x-format": "tagged"})
                assert (400, "invalid_request") == status_and_code(response), value
            for secret in ("wrong", "", "secret\u00e9", "x" * 10_000):
                assert (401, "unauthorized") == status_and_code(
                    member.post(b'{"query":"1"}', headers={"authorization": f"Bearer {secret}"})
                )


def test_runaway_queries_are_stopped_without_delaying_others(shared_cluster: Cluster) -> None:
    leader = shared_cluster.leader()
    leader.query('Function.create({name: "Again", body: "(x) => Again(x + 1)"})')
    outcomes: dict[str, set[tuple[int, str]]] = {}

    def run(text: str) -> None:
        for member in shared_cluster.members:
            wait_ms = QUERY_TIMEOUT_MS if RUNAWAY_QUERIES[text][0] == 440 else 50_000
            headers = {"x-query-timeout-ms": str(wait_ms)}
            # A query is refused if the others keep the workers until just before its deadline.
            for _ in RUNAWAY_QUERIES:
                if (response := member.query(text, 60, headers)).status != 429:
                    break
            outcomes.setdefault(text, set()).add(status_and_code(response))

    with assert_cluster_unaffected(shared_cluster, "programs"):
        threads = [threading.Thread(target=run, args=(text,)) for text in RUNAWAY_QUERIES]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    assert {text: {expected} for text, expected in RUNAWAY_QUERIES.items()} == outcomes


@pytest.mark.parametrize(
    "listener", ["client", "peer", pytest.param("admin", marks=pytest.mark.extended)]
)
def test_random_bytes_and_idle_connections_are_harmless(
    shared_cluster: Cluster, listener: str
) -> None:
    rng = random.Random(listener)
    with assert_cluster_unaffected(shared_cluster, f"random bytes at the {listener} port"):
        for member in shared_cluster.members:
            address = member.address
            port = {"client": address.client_port, "admin": address.admin_port}.get(
                listener, address.peer_port
            )
            idle = [socket.create_connection((address.host, port), 10) for _ in range(20)]
            for count in range(60):
                send_raw(
                    address.host, port, rng.choice(PROTOCOL_PREFIXES) + rng.randbytes(count * 60)
                )
            if listener != "client":
                send_raw_over_tls(address.host, port, rng.randbytes(5000))
            for connection in idle:
                connection.close()


def status_and_code(response: Response) -> tuple[int, str]:
    """Return the HTTP status and the error code. Asserts that an error has a message."""
    if response.status == 200:
        return 200, ""
    error = response.body["error"]
    assert len(error["message"]) > 5
    return response.status, error["code"]


def nested(opening: bytes, closing: bytes, depth: int) -> bytes:
    return opening * depth + closing * depth


INVALID_BODIES = [
    (413, "request_size_exceeded", b'{"query":"' + b"1" * (9 * MIB) + b'"}'),
    (400, "invalid_request", b'{"query":'),
    (400, "invalid_request", b""),
    (400, "invalid_request", b"\xff\xfe\x00" * 100),
    (400, "invalid_request", b'{"query": 7}'),
    (400, "invalid_request", b'{"query":' + nested(b"[", b"]", 200_000) + b"}"),
    (400, "invalid_query", b'{"query":"' + nested(b"(", b")", 100_000) + b'"}'),
    (400, "invalid_query", b'{"query":"' + nested(b"[", b"]", 100_000) + b'"}'),
    (400, "invalid_query", b'{"query":"' + b"!" * 100_000 + b'1"}'),
    (400, "invalid_request", b'{"query":"\\u0000\\ud800"}'),
]
INVALID_TAGGED_VALUES: list[object] = [
    {"@int": "not a number"},
    {"@int": str(2**31)},
    {"@long": "9" * 400},
    {"@time": "yesterday"},
    {"@doc": 5},
    {"@nonsense": "1"},
    {"@int": "1", "@long": "1"},
    7,
]
RUNAWAY_QUERIES = {
    "let f = (f, x) => f(f, x + 1)\nf(f, 0)": (400, "stack_overflow"),
    "Again(1)": (400, "stack_overflow"),
    "Set.sequence(0, 1000000000).fold(0, (a, b) => a + b)": (440, "time_out"),
    "Set.sequence(0, 1000000000).forEach((x) => x)": (440, "time_out"),
    "Set.sequence(0, 100000).fold(0, (a, b) => "
    "Set.sequence(0, 15000).toArray().order(desc((x) => x % 97)).length)": (440, "time_out"),
    "Set.sequence(0, 60).fold('ab', (s, x) => s + s).length": (400, "value_too_large"),
}
PROTOCOL_PREFIXES = [
    b"",
    b"POST /query/1 HTTP/1.1\r\n",
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    b"\x16\x03\x01",
]


@contextmanager
def assert_cluster_unaffected(shared_cluster: Cluster, label: str) -> Iterator[None]:
    """Assert that the block causes no election, memory growth or latency spike."""
    leader = shared_cluster.leader()
    start_client = partial(
        BackgroundClient, leader.address.host, leader.address.client_port, SECRET
    )
    before = start_client().p99_s()
    term, sizes = leader.status()["term"], [member.rss_bytes() for member in shared_cluster.members]
    background = start_client()
    try:
        yield
    finally:
        during = background.p99_s()
    growth = [m.rss_bytes() - size for m, size in zip(shared_cluster.members, sizes, strict=True)]
    ratio = max(during, P99_FLOOR_S) / max(before, P99_FLOOR_S)
    print(
        f"{label}: p99 {before * 1e3:.1f} -> {during * 1e3:.1f} ms (x{during / before:.1f}), "
        f"growth MiB {[round(size / MIB, 1) for size in growth]}"
    )
    assert [term] * 3 == [member.status()["term"] for member in shared_cluster.members], (
        "term changed"
    )
    assert max(growth) <= GROWTH_BYTES_MAX
    assert ratio <= P99_RATIO_MAX


def send_raw(host: str, port: int, data: bytes) -> None:
    """Send `data` in two pieces and wait briefly for a response."""
    with socket.create_connection((host, port), 10) as connection:
        try:
            for start, end in pairwise((0, len(data) // 2, len(data))):
                connection.sendall(data[start:end])
            connection.settimeout(0.01)
            connection.recv(4096)
        except OSError:
            return  # a closed connection and a timeout are both acceptable


def send_raw_over_tls(host: str, port: int, data: bytes) -> None:
    """Send `data` after a TLS handshake without a client certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    try:
        with (
            socket.create_connection((host, port), 10) as plain,
            context.wrap_socket(plain, server_hostname=host) as connection,
        ):
            connection.sendall(data)
            connection.settimeout(0.5)
            connection.recv(4096)
    except CONNECTION_ERRORS:
        return
