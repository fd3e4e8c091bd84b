"""One hostile tenant against three members with a memory limit of 512 MiB each.

During every attack, another tenant reads, writes, logs in and runs long queries on all members,
without retries. Run with `-s` to see the measurements.

Note: CPU starvation, or an fsync that takes 500 ms, also causes elections.
"""

import base64
import contextlib
import json
import select
import socket
import sys
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any

import pytest

from support.process.cluster import SECRET, Cluster, MemberProcess, Response, cluster
from support.process.markers import needs_root
from support.process.memory_limit import Limit, memory_limit
from support.texts import incompressible_text

pytestmark = [pytest.mark.process, pytest.mark.extended, pytest.mark.alone, needs_root]
MIB = 1024 * 1024
LIMIT_BYTES = 512 * MIB
ENDLESS = '"' + "a" * 60 + '!".matches("^(a+)+$")'
VICTIM_QUERIES = (
    "Row.byId(1)!.id",
    "Row.create({}).id",
    "Row.all().count()",
    "Credential.byDocument(Row.byId(1))!.login('word').id",
)


def ask(member: MemberProcess, secret: str, text: str, **headers: str) -> Response:
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    body = json.dumps({"query": text}, ensure_ascii=False).encode()
    return member.post(body, 60, {"authorization": f"Bearer {secret}", **named})


def create_tenant(leader: MemberProcess, name: str, limits: str = "{}") -> str:
    leader.query(f"Database.create({{name: '{name}', limits: {limits}}}).name").data  # noqa: B018
    return str(leader.query(f"Key.create({{role: 'admin', database: '{name}'}}).secret").data)


@dataclass
class Attacker:
    """The hostile tenant. `sockets` stay open until the end of the attack."""

    members: Cluster
    leader: MemberProcess
    admin: str
    client: str
    sockets: list[socket.socket] = field(default_factory=list)

    def send(
        self, body: object, path: str = "/query/1", secret: str = "", missing: int = 0
    ) -> None:
        """Send a request to the leader, except its last `missing` bytes, and read nothing."""
        data, address = json.dumps(body).encode(), self.leader.address
        head = (
            f"POST {path} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {secret or self.client}\r\n"
            f"x-query-timeout-ms: 600000\r\ncontent-length: {len(data) + missing}\r\n\r\n"
        )
        with contextlib.suppress(OSError):
            self.sockets.append(socket.create_connection((address.host, address.client_port), 10))
            self.sockets[-1].sendall(head.encode() + data)

    def hang_up(self) -> None:
        while self.sockets:
            self.sockets.pop().close()


def distinct_long_queries(attacker: Attacker) -> None:
    for n in range(1200):
        text = f'if (false) "\U0001f600{n}' + "a" * 64000 + '" else 1'
        assert 200 == ask(attacker.leader, attacker.client, text).status


def endless_queries(attacker: Attacker) -> None:
    """They fill the queue for workers, and end when their connections are closed."""
    for _ in range(600):
        attacker.send({"query": ENDLESS})
    time.sleep(4)
    attacker.hang_up()
    time.sleep(3)
    assert 200 == ask(attacker.leader, attacker.client, '"a".matches("(a*)*")').status


def large_stored_code(attacker: Attacker) -> None:
    """Compiling 17,000 elements takes all of a worker's memory, so earlier jobs would decide."""
    body = "() => [" + ",".join(["1+1"] * 14_000) + "].length"
    ask(attacker.leader, attacker.admin, f'Function.create({{name: "f", body: "{body}"}}).name')
    assert 14_000 == ask(attacker.leader, attacker.admin, "f()").data


def log_entries_without_privilege(attacker: Attacker) -> None:
    for _ in range(100):
        request = f"{time.time_ns() // 1000}-{uuid.uuid4().hex}"
        text = f'if (false) Card.create({{}}) else "{"needle" * 600}"'
        assert 200 == ask(attacker.leader, attacker.client, text, x_fauna_request_id=request).status
    files = [path for path in attacker.leader.data_dir.glob("wal/*") if path.is_file()]
    assert files
    assert not any(b"needle" in path.read_bytes() for path in files)


def filling_the_disk(attacker: Attacker) -> None:
    text = f"Card.create({{text: '{incompressible_text(MIB)}'}}).id"
    statuses = [ask(attacker.leader, attacker.admin, text).status for _ in range(10)]
    assert [200] * 7 + [400] * 3 == statuses
    assert 200 == ask(attacker.leader, attacker.admin, "Card.all().first()!.delete()").status


def internal_jwks_uri(attacker: Attacker) -> None:
    with socket.create_server(("127.0.0.1", 0)) as target:
        uri = f"https://127.0.0.1:{target.getsockname()[1]}/keys"
        create = f"AccessProvider.create({{name: 'p', issuer: 'i', jwks_uri: '{uri}'}}).audience"
        audience = ask(attacker.leader, f"{SECRET}:hostile:@unlimited", create).data
        parts: list[Any] = [{"alg": "RS256"}, {"iss": "i", "aud": audience, "exp": 2**32}, 0]
        encoded = [base64.urlsafe_b64encode(json.dumps(part).encode()) for part in parts]
        token = b".".join(encoded).decode().replace("=", "")
        assert 503 == ask(attacker.leader, token, "1").status
        assert not select.select([target], [], [], 0)[0]


def unfinished_uploads(attacker: Attacker) -> None:
    for _ in range(8):
        attacker.send(" " * (8 * MIB - 16), missing=1)
    time.sleep(2)


def unread_responses(attacker: Attacker) -> None:
    for _ in range(40):
        attacker.send({"query": "Set.sequence(0, 23).fold('x', (s, n) => s + s)"})
    time.sleep(6)


def all_connections_as_streams(attacker: Attacker) -> None:
    token = ask(attacker.leader, attacker.admin, "Card.all().eventSource()").data
    for _ in range(4200):
        attacker.send({"token": token}, "/stream/1", attacker.admin)
    time.sleep(2)


ATTACKS: tuple[Callable[[Attacker], None], ...] = (
    distinct_long_queries,
    endless_queries,
    large_stored_code,
    log_entries_without_privilege,
    filling_the_disk,
    internal_jwks_uri,
    unfinished_uploads,
    unread_responses,
    all_connections_as_streams,
)


@contextlib.contextmanager
def victim(members: Cluster, secret: str, results: Counter[object]) -> Iterator[list[float]]:
    """Run the other tenant's queries during the block, and yield their latencies."""
    stopped, latencies_s = threading.Event(), list[float]()

    def work() -> None:
        while not stopped.wait(0.1):
            turn, began_s = len(latencies_s), time.monotonic()
            member, text = members.members[turn % 3], VICTIM_QUERIES[turn % len(VICTIM_QUERIES)]
            try:
                results[ask(member, secret, text, x_query_timeout_ms="30000").status] += 1
            except OSError as error:
                results[repr(error)] += 1
            latencies_s.append(time.monotonic() - began_s)

    with ThreadPoolExecutor(1) as thread:
        result = thread.submit(work)
        try:
            yield latencies_s
        finally:
            stopped.set()
        result.result()


def test_hostile_tenant_does_not_affect_another() -> None:
    with contextlib.ExitStack() as stack:
        limits = {n: stack.enter_context(memory_limit(LIMIT_BYTES)) for n in (1, 2, 3)}
        members = stack.enter_context(cluster(3, programs={n: limits[n].program for n in limits}))
        leader, results = members.leader(), Counter[object]()
        other = create_tenant(leader, "other")
        for text in (
            "Collection.create({name: 'Row'})",
            "Array.sequence(1, 300).forEach(n => Row.create({id: n}))",
            "Credential.create({document: Row.byId(1), password: 'word'})",
        ):
            assert 200 == ask(leader, other, text).status
        admin = create_tenant(leader, "hostile", f"{{storage_bytes: {8 * MIB}}}")
        assert 200 == ask(leader, admin, "Collection.create({name: 'Card'})").status
        client = ask(leader, admin, "Key.create({role: 'client'}).secret").data
        attacker, term = Attacker(members, leader, admin, client), leader.status()["term"]
        stack.callback(attacker.hang_up)

        with victim(members, other, results) as latencies_s:
            for attack in ATTACKS:
                first = len(latencies_s)
                attack(attacker)
                _report(attack.__name__, latencies_s[first:], results, limits[leader.address.id])
                attacker.hang_up()

        assert {200} == set(results)
        assert [term] * 3 == [member.status()["term"] for member in members.members]
        assert [0] * 3 == [limit.counter("oom_kill") for limit in limits.values()]


def _report(name: str, latencies_s: list[float], results: Counter[object], limit: Limit) -> None:
    anonymous = "anon" if (limit.path / "memory.max").exists() else "total_rss"
    sys.stdout.write(
        f"\n{name}: slowest of {len(latencies_s)} {max(latencies_s, default=0):.2f} s; "
        f"so far {dict(results)}; leader uses {limit.counter(anonymous) // MIB} MiB"
    )
