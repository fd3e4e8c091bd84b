"""The memory of paused queries, on a member in a cgroup with the smallest supported limit."""

from concurrent.futures import ThreadPoolExecutor, wait
from itertools import count

import pytest

from faunadb.node.overload.pauses import PAUSED_BYTES_MAX, UNRELEASED_BYTES_MAX
from faunadb.server.process.memory import LIMIT_BYTES_MIN, MIB, anonymous_bytes
from support.process.cluster import MemberProcess, cluster
from support.process.markers import needs_root
from support.process.memory_limit import memory_limit

pytestmark = [pytest.mark.process, pytest.mark.extended, needs_root]
EVALUATION_BYTES_MAX = 16 * MIB
# The limit leaves out the running query, and the first turn of the query that paused first.
GROWTH_BYTES_MAX = PAUSED_BYTES_MAX + UNRELEASED_BYTES_MAX + 2 * EVALUATION_BYTES_MAX
DATABASES = 8
CLIENTS = 96
ROUNDS = 24
PAUSES = "faunadb_evaluation_pauses_total"
SPIN = "Set.sequence(0, 10000000).forEach(n => n)"
# Python keeps small objects in its own arenas, and takes large ones from the C library.
VALUES = {
    "numbers": "Array.sequence(0, 150).map(n => Array.sequence(1000 + n, 4000))",
    "short strings": "Array.sequence(0, 15000).map(n => ['x'.padEnd(400), 'y'.padEnd(400)])",
    "long strings": "Array.sequence(0, 150).map(n => 'x'.padEnd(100000 + n))",
}


def public_key(member: MemberProcess, name: str) -> str:
    """Return a key without any privilege, of a new database."""
    assert member.query(f"Database.create({{name: '{name}'}}).name").data
    secret = member.query(f"Key.create({{role: 'admin', database: '{name}'}}).secret").data
    admin = {"authorization": f"Bearer {secret}"}
    assert member.query("Role.create({name: 'visitor'}).name", headers=admin).data
    return str(member.query("Key.create({role: 'visitor'}).secret", headers=admin).data)


def fill_caches(member: MemberProcess, secrets: list[str], value: str) -> None:
    """Send queries of new shapes, whose programs and statistics the member keeps.

    An attack adds up to 8 MiB of those, depending on how many of its queries are refused.
    """
    for number in range(CLIENTS * ROUNDS):
        headers = {"authorization": f"Bearer {secrets[number % DATABASES]}"}
        text = f"let f = () => {value}\nlet w{number} = () => {SPIN}\n0"
        assert 200 == member.query(text, 60, headers).status


def peak_bytes(member: MemberProcess, secrets: list[str], value: str, rounds: int) -> int:
    """Let each client keep `value` in that many long queries. Return the member's peak memory.

    Each query has a new shape, which leaves long-lived objects between those of the value.
    """
    numbers = count()

    def visit(secret: str) -> None:
        headers = {"authorization": f"Bearer {secret}", "x-query-timeout-ms": "1000"}
        for _ in range(rounds):
            text = f"let a = {value}\nlet v{next(numbers)} = 0\n{SPIN}\na.length"
            assert member.query(text, 60, headers).status in {429, 440}

    pauses_before = member.metric(PAUSES)
    peak = 0
    with ThreadPoolExecutor(CLIENTS) as clients:
        visits = [clients.submit(visit, secrets[n % DATABASES]) for n in range(CLIENTS)]
        while wait(visits, timeout=0.01).not_done:
            peak = max(peak, anonymous_bytes(member.pid))
    for each in visits:
        each.result()
    print("pauses", member.metric(PAUSES) - pauses_before)
    assert member.metric(PAUSES) - pauses_before >= DATABASES
    return peak


@pytest.mark.parametrize("kind", VALUES)
def test_paused_queries_keep_their_memory_limit(kind: str) -> None:
    with memory_limit(LIMIT_BYTES_MIN) as limit, cluster(1, programs={1: limit.program}) as members:
        member = members.leader()
        secrets = [public_key(member, f"shop{n}") for n in range(DATABASES)]
        fill_caches(member, secrets, VALUES[kind])
        control = peak_bytes(member, secrets, "[]", rounds=1)
        peak = peak_bytes(member, secrets, VALUES[kind], rounds=ROUNDS)
        print(kind, control // MIB, peak // MIB)

        assert 0 == limit.counter("oom_kill")
        assert peak - control <= GROWTH_BYTES_MAX
