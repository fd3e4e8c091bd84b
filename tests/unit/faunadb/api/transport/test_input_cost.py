"""A fuzzer for the CPU time that input without a secret takes in one iteration, on every port.

Superlinear work comes from repetition, so each input is a valid message in which a random part is
repeated up to the port's limit. The unit of cost is a loop in Python, measured on the same machine.
"""

import asyncio
import base64
import random
import struct
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from timeit import timeit
from unittest.mock import Mock

import pytest

from faunadb.api.admin import AdminServer
from faunadb.api.auth.jwt import parse_token
from faunadb.api.transport.frame_scanner import PREFACE
from faunadb.errors import Unauthorized
from faunadb.failures import FAILURES
from faunadb.net import turn_queue
from faunadb.net.channel import Channel
from faunadb.net.frames import HELLO_BYTES_MAX, FrameType, encode_body, encode_frame, make_hello
from faunadb.net.join_listener import JoinListener
from faunadb.net.tls_transport import TlsPort
from support.effort import seeds
from support.http_server import FakeDatabase
from support.memory_connection import memory_server
from support.tls_peer import TlsPeer, new_credentials

UNITS_MAX = 10  # about 50 ms, which is a tenth of the election timeout
FILLERS = (
    b"[",
    b'{"a":',
    b"9",
    b"%",
    b"/",
    b"/..",
    b"\\u",
    b",",
    b" ",
    b"\x91",
    b"\xff",
    b"a:\r\n",
)
HTTP1 = (
    b"GET /livez/../%6civez?a=b&c HTTP/1.1\r\nhost: x:1\r\ncookie: a=b; c\r\n\r\n",
    b"GET http://a.b:1/ping HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: h2c\r\n\r\n",
    b"POST /query/1 HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\r\n1;a\r\nx\r\n0\r\n\r\n",
)
HEADER_BLOCK = b"\x82\x86\x04\x05/ping\x41\x01x\x40\x01a\x01b\xbe"
# The type, flags, stream and payload of a valid frame of each type. None is a new stream.
FRAMES = (
    (0, 0, 1, b"x"), (1, 5, None, HEADER_BLOCK), (1, 0, None, HEADER_BLOCK), (2, 0, None, bytes(5)),
    (3, 0, 1, bytes(4)), (4, 0, 0, b"\0\4\0\0\0\1"), (5, 4, 1, bytes(4)), (6, 0, 0, bytes(8)),
    (7, 0, 0, bytes(8)), (8, 0, 0, b"\0\0\0\1"), (9, 0, 1, b"\xbe"), (16, 0, 0, b"\0\0\0\1u=1"),
    (99, 0, 0, b"x"),
)  # fmt: skip
JWT = (
    b'{"alg":"RS256","kid":"k","x":[1]}',
    b'{"iss":"https://a/","sub":"s","aud":["a","https://db.fauna.com/db/ytij5t7qhyyyy"],"exp":1}',
    b"signature",
)
Generate = Callable[[random.Random], bytes]


def pumped(rng: random.Random, valid: bytes, bytes_max: int) -> bytes:
    at = rng.randrange(len(valid))
    part = rng.choice([valid, rng.choice(FILLERS), valid[at : at + rng.randint(1, 12)]])
    at = 0 if part is valid else at
    room = max(0, bytes_max // rng.choice([1, 2, 8]) - len(valid))
    return valid[:at] + part * (room // len(part)) + valid[at:]


def http1(rng: random.Random) -> bytes:
    return pumped(rng, rng.choice(HTTP1), 16_000)


def http2(rng: random.Random) -> bytes:
    def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
        return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload

    data, new = PREFACE + frame(4, 0, 0, b"") + frame(1, 4, 1, HEADER_BLOCK), 1
    cycle = rng.sample(FRAMES, rng.randint(1, 2))
    bytes_max = rng.choice([0, 0, 180, 16_000])
    while len(data) < 30_000:
        for kind, flags, stream, payload in cycle:
            new += 2
            body = pumped(rng, payload, bytes_max)
            data += frame(kind, flags, new if stream is None else stream, body)
    return data


def token(parts: list[bytes]) -> bytes:
    return b".".join(base64.urlsafe_b64encode(part).rstrip(b"=") for part in parts)


def jwt(rng: random.Random) -> bytes:
    parts, chosen = list(JWT), rng.choice([0, 1, 1, 1, 2])
    parts[chosen] = pumped(rng, parts[chosen], 22_000)
    return b"POST /query/1 HTTP/1.1\r\nauthorization: Bearer %b\r\n\r\n" % token(parts)


def hello(rng: random.Random) -> bytes:
    identity = Mock(member_id=1, incarnation=1, cursor_key=bytes(32))
    identity.cluster_id = identity.incarnation_salt = identity.nonce = b"\xab" * 16
    body = pumped(rng, encode_body(make_hello(identity, "localhost", "1", 2)), HELLO_BYTES_MAX)
    return encode_frame(FrameType.HELLO, body) * 8


def client_hello(rng: random.Random, valid: bytes) -> bytes:
    """Return a changed hello with a correct length, in records of a random size."""
    body = pumped(rng, valid[9:], rng.choice([0, 30_000]))
    message, size = b"\1" + len(body).to_bytes(3) + body, rng.choice([1, 7, 16_000])
    parts = (message[at : at + size] for at in range(0, len(message), size))
    return b"".join(b"\x16\3\1" + len(part).to_bytes(2) + part for part in parts)


async def longest_iteration_s(peer: TlsPeer, generate: Generate | None, seed: int) -> float:
    """Send generated input after the handshake, or in its place if `generate` is None."""
    if generate is None:
        data = client_hello(random.Random(seed), peer.flight())
    else:
        await peer.exchange(peer.flight())
        data = peer.flight(generate(random.Random(seed)))
    asyncio.get_running_loop().call_soon(peer.send, data)
    longest_s, quiet = 0.0, 0
    while quiet < 20:
        began_s = time.thread_time()
        await asyncio.sleep(0)
        longest_s = max(longest_s, time.thread_time() - began_s)
        quiet = 0 if peer.is_waiting else quiet + 1
    peer.close()
    return longest_s


def test_unchanged_token_is_parsed_completely() -> None:
    assert parse_token(token(list(JWT)).decode()) is not None


@pytest.mark.sampled(1)
@pytest.mark.generated
@pytest.mark.parametrize(
    ("name", "generate"),
    [
        ("api", http1),
        ("api", http2),
        ("api", jwt),
        ("admin", http1),
        ("peer", hello),
        ("peer", None),
    ],
)
def test_no_input_makes_an_iteration_long(
    name: str,
    generate: Generate | None,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(turn_queue, "REST_S_MAX", 0)
    keys, failures = new_credentials(tmp_path), FAILURES.total
    context = getattr(keys, f"{name}_server")
    unit_s = timeit("sum(n * n for n in range(100_000))", timer=time.thread_time, number=3) / 3
    database = FakeDatabase()
    database.outcome = Unauthorized("no such provider")

    async def main() -> None:
        admin, port = AdminServer(Mock(), "another cluster"), TlsPort(lambda: context, 99)
        await admin.start("127.0.0.1", 0, context)
        async with memory_server(database) as server:
            protocol = {
                "api": partial(server._accept, Mock()),
                "admin": partial(admin._listener._accept, Mock()),
                "peer": partial(Channel, JoinListener(b"\xab" * 16, 1, 2, keys, 1)),
            }[name]
            for seed in seeds(5, 60, 300):
                for _ in range(3):  # A long iteration may be a garbage collection.
                    peer = TlsPeer(port, keys.client, protocol=protocol)
                    units = await longest_iteration_s(peer, generate, seed) / unit_s
                    if units < UNITS_MAX:
                        break
                assert units < UNITS_MAX, seed
            await admin.close()

    asyncio.run(main())
    assert failures == FAILURES.total
