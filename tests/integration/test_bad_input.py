"""Clients that mean harm, or know no better, at all three ports, while another one works.

Whatever they send gets a clear error or a closed connection; no member grows by more than
64 MiB, nobody is elected, and the client beside them hardly notices.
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

from support.process.background_client import Beside
from support.process.cluster import NO_ANSWER, SECRET, Answer, Cluster

pytestmark = pytest.mark.process
MIB = 1024 * 1024
GROWTH_BYTES_MAX = 64 * MIB
P99_FLOOR_S = 0.010  # below it a ratio says more of the machine than of us
P99_RATIO_MAX = 20.0  # the goal is 2 on a machine of its own; this one may be shared
LONG_MS = 1500  # what a query that never ends may take


def test_bodies(three: Cluster) -> None:
    """Bodies that are too large, broken, lying or deep get 400, 401 or 413 and a reason."""
    with unharmed(three, "bodies"):
        for member in three.members:
            for status, code, body in BODIES:
                assert (status, code) == said(member.post(body)), body[:60]
            for value in LIES:
                body = json.dumps({"query": "a", "arguments": {"a": value}}).encode()
                lied = member.post(body, headers={"x-format": "tagged"})
                assert (400, "invalid_request") == said(lied), value
            for secret in ("wrong", "", "secret\u00e9", "x" * 10_000):
                assert (401, "unauthorized") == said(
                    member.post(b'{"query":"1"}', headers={"authorization": f"Bearer {secret}"})
                )


def test_programs_that_do_not_end(three: Cluster) -> None:
    """Recursion, loops and sorts without end are stopped, and delay nobody else."""
    leader = three.leader()
    leader.query('Function.create({name: "Again", body: "(x) => Again(x + 1)"})')
    answers: dict[str, set[tuple[int, str]]] = {}

    def run(text: str) -> None:
        for member in three.members:
            wait_ms = LONG_MS if PROGRAMS[text][0] == 440 else 50_000
            headers = {"x-query-timeout-ms": str(wait_ms)}
            answers.setdefault(text, set()).add(said(member.query(text, 60, headers)))

    with unharmed(three, "programs"):
        threads = [threading.Thread(target=run, args=(text,)) for text in PROGRAMS]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    assert {text: {expected} for text, expected in PROGRAMS.items()} == answers


@pytest.mark.parametrize("door", ["client", "admin", "peer"])
def test_random_bytes(three: Cluster, door: str) -> None:
    """Random bytes, half requests and silent connections change nothing."""
    chance = random.Random(door)
    with unharmed(three, f"random bytes at the {door} port"):
        for member in three.members:
            place = member.place
            port = {"client": place.client_port, "admin": place.admin_port}.get(
                door, place.peer_port
            )
            silent = [socket.create_connection((place.host, port), 10) for _ in range(20)]
            for count in range(60):
                knock(place.host, port, chance.choice(OPENINGS) + chance.randbytes(count * 60))
            if door != "client":
                knock_inside_tls(place.host, port, chance.randbytes(5000))
            for link in silent:
                link.close()


def said(answer: Answer) -> tuple[int, str]:
    """Return status and code; a refusal has a message that a person can read."""
    if answer.status == 200:
        return 200, ""
    error = answer.body["error"]
    assert len(error["message"]) > 5
    return answer.status, error["code"]


def nested(opening: bytes, closing: bytes, depth: int) -> bytes:
    return opening * depth + closing * depth


BODIES = [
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
LIES: list[object] = [
    {"@int": "not a number"},
    {"@int": str(2**31)},
    {"@long": "9" * 400},
    {"@time": "yesterday"},
    {"@doc": 5},
    {"@nonsense": "1"},
    {"@int": "1", "@long": "1"},
    7,
]
PROGRAMS = {
    "let f = (f, x) => f(f, x + 1)\nf(f, 0)": (400, "stack_overflow"),
    "Again(1)": (400, "stack_overflow"),
    "Set.sequence(0, 1000000000).fold(0, (a, b) => a + b)": (440, "time_out"),
    "Set.sequence(0, 1000000000).forEach((x) => x)": (440, "time_out"),
    "Set.sequence(0, 100000).fold(0, (a, b) => "
    "Set.sequence(0, 15000).toArray().order(desc((x) => x % 97)).length)": (440, "time_out"),
    "Set.sequence(0, 60).fold('ab', (s, x) => s + s).length": (400, "value_too_large"),
}
OPENINGS = [
    b"",
    b"POST /query/1 HTTP/1.1\r\n",
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    b"\x16\x03\x01",
]


@contextmanager
def unharmed(three: Cluster, what: str) -> Iterator[None]:
    """Compare memory, term and the client beside, before and during."""
    leader = three.leader()
    another = partial(Beside, leader.place.host, leader.place.client_port, SECRET)
    before = another().p99_s()
    term, sizes = leader.status()["term"], [member.rss_bytes() for member in three.members]
    beside = another()
    try:
        yield
    finally:
        during = beside.p99_s()
    growth = [m.rss_bytes() - size for m, size in zip(three.members, sizes, strict=True)]
    ratio = max(during, P99_FLOOR_S) / max(before, P99_FLOOR_S)
    print(
        f"{what}: p99 {before * 1e3:.1f} -> {during * 1e3:.1f} ms (x{during / before:.1f}), "
        f"growth MiB {[round(size / MIB, 1) for size in growth]}"
    )
    assert [term] * 3 == [member.status()["term"] for member in three.members], "an election"
    assert max(growth) <= GROWTH_BYTES_MAX
    assert ratio <= P99_RATIO_MAX


def knock(host: str, port: int, data: bytes) -> None:
    """Send bytes in two pieces and listen for an answer for a moment."""
    with socket.create_connection((host, port), 10) as link:
        try:
            for start, end in pairwise((0, len(data) // 2, len(data))):
                link.sendall(data[start:end])
            link.settimeout(0.01)
            link.recv(4096)
        except OSError:
            return  # closed in our face, or silent: both are right


def knock_inside_tls(host: str, port: int, data: bytes) -> None:
    """Send bytes after a handshake without a certificate of the cluster."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    try:
        with (
            socket.create_connection((host, port), 10) as plain,
            context.wrap_socket(plain, server_hostname=host) as link,
        ):
            link.sendall(data)
            link.settimeout(0.5)
            link.recv(4096)
    except NO_ANSWER:
        return
