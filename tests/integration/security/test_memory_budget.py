"""The memory budget of three members, each in a cgroup with the smallest supported limit.

Clients use TLS, as they do by default on Kubernetes. There, a member's CPU request gives it a
cgroup weight, and the clients run on other machines. Here too, each member has a weight. This
process has a smaller one, so that its hundreds of client threads do not take the members' CPU time.
A weight is not a limit: the clients get all the time that the members leave.

To add an attack, write a function that returns its requests, and add it to `BURSTS` or
`EXPANSIONS`. Each attack runs alone, and all of them also run at once. Meanwhile, another tenant
sends small queries to all members, without retries. Run with `-s` to see the measurements.

Note: CPU starvation also causes elections. On a busy machine, set `FAUNA_TEST_ELECTION_TIMEOUT_MS`,
and compare with the case `control`.
"""

import contextlib
import http.client
import json
import os
import ssl
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path

import httpx
import pytest

from faunadb.server.process.memory import LIMIT_BYTES_MIN
from support.fql import shapes
from support.process.cluster import CONNECTION_ERRORS, SECRET, Cluster, MemberProcess, cluster
from support.process.markers import needs_root
from support.process.memory_limit import Limit, memory_limit, own_cpu_weight
from support.texts import incompressible_text

pytestmark = [pytest.mark.process, pytest.mark.extended, pytest.mark.alone, needs_root]
MIB = 1024 * 1024
TIMEOUT_S = 120
UNREAD_S = 5.0
MEMBER_CPU_WEIGHT, CLIENTS_CPU_WEIGHT = 2.0, 0.5  # as multiples of the default
SMALL_QUERIES = ("Row.byId(1)!.id", "Row.create({}).id")
TEXT = 'let s = Array.sequence(0, 16).fold("x", (s, _) => s + s)\n'  # 64 KiB


def strings(mib: int) -> str:
    """Return a query whose result is just below `mib` MiB."""
    return f"{TEXT}Array.sequence(0, {16 * mib - 1}).map(_ => s)"


LARGEST_READ = strings(32)
STORED_TEXT = f'let s = "{incompressible_text(2**16)}"\n'
LARGEST_WRITE = STORED_TEXT + "Array.sequence(0, 255).forEach(_ => Big.create({s: s}))"
LARGEST_WRITE_RESULT = "Big.create({})\n" + strings(16)
DISTINCT_READ = TEXT + "Array.sequence(0, 448).map(n => s + n.toString())"
MANY_READS = "Set.sequence(0, 50000).forEach(n => Big.byId(n).exists())\nBig.create({}).id"
MANY_DOCUMENTS = "Set.sequence(0, 30000).forEach(n => Big.create({n: n}))"
LARGEST_UPLOAD = json.dumps({"query": "s.length", "arguments": {"s": "x" * (8 * MIB - 64)}})
WORKER_EXHAUSTED = TEXT + "Array.sequence(0, 16000).map(n => s + n.toString()).length"
TEXT_INDEXES = """Collection.create({name: "Words", indexes: Object.fromEntries(
  Array.sequence(0, 250).map(n => ["s#{n}", {text: [{field: "t"}, {field: "u#{n}"}]}])
)}).name"""
MANY_ENTRIES = f"Words.create({{t: '{' '.join(f'w{n:x}' for n in range(1100))}'}}).id"  # 275,000
TIME_INDEXES = """Collection.create({name: "Timed", indexes: {
  byTag: {terms: [{field: "tags", mva: true}], values: [{field: "ts"}]}
}}).name"""
MANY_TIMED_ENTRIES = (
    "Array.sequence(0, 10).forEach(_ => Timed.create({tags: Array.sequence(0, 8000)}))"
)


@cache
def trusting(ca: Path) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=ca)


def send(
    member: MemberProcess, secret: str, text: str, hold_s: float, *, is_explained: bool = False
) -> tuple[int, bytes]:
    """Send a query or a JSON body, and return the status and the start of the response.

    The client reads nothing for `hold_s`.
    """
    body = text if text.startswith('{"query"') else json.dumps({"query": text})
    headers = {"authorization": f"Bearer {secret}", "x-query-timeout-ms": f"{TIMEOUT_S}000"}
    headers |= {"x-explain": "true", "x-typecheck": "true"} if is_explained else {}
    address, tls = member.address, trusting(member.operator_tls / "ca.crt")
    connection = http.client.HTTPSConnection(
        address.host, address.client_port, timeout=TIMEOUT_S + 10, context=tls
    )
    with contextlib.closing(connection):
        connection.request("POST", "/query/1", body.encode(), headers)
        time.sleep(hold_s)
        response = connection.getresponse()
        start = response.read(4096)
        while response.read(MIB):
            pass
        return response.status, start


def post(member: MemberProcess, secret: str, text: str, *, unread_s: float = 0.0) -> object:
    """Like `send`, but return only the status, or the name of the connection error."""
    try:
        return send(member, secret, text, unread_s)[0]
    except CONNECTION_ERRORS as error:
        return type(error).__name__


def post_http2(member: MemberProcess, secret: str, text: str) -> object:
    url = f"https://{member.address.host}:{member.address.client_port}/query/1"
    tls = ssl.create_default_context(cafile=member.operator_tls / "ca.crt")  # httpx changes it
    headers = {"authorization": f"Bearer {secret}"}
    try:
        with (
            httpx.Client(http1=False, http2=True, timeout=TIMEOUT_S, verify=tls) as client,
            client.stream("POST", url, headers=headers, json={"query": text}) as response,
        ):
            for _ in response.iter_raw():
                pass
    except httpx.TransportError as error:
        return type(error).__name__
    return response.status_code


def create_database(member: MemberProcess, secret: str, name: str) -> str:
    """Create a child database and return its admin key, or "" if that is refused."""
    post(member, secret, f"Database.create({{name: '{name}'}})")
    status, body = send(
        member, secret, f"Key.create({{role: 'admin', database: '{name}'}}).secret", 0
    )
    return str(json.loads(body)["data"]) if status == 200 else ""


@dataclass
class Target:
    """The cluster under attack. `secrets` are the admin keys of several hostile tenants."""

    members: Cluster
    limits: list[Limit]
    secrets: list[str]
    victim: str
    peak_bytes: list[int] = field(default_factory=lambda: [0, 0, 0])

    def requests(self, count: int, text: str, unread_s: float = 0.0) -> list[Request]:
        """Return `count` requests for each member, from all hostile tenants."""
        return [
            partial(post, member, self.secrets[n % len(self.secrets)], text, unread_s=unread_s)
            for n in range(count)
            for member in self.members.members
        ]


Request = Callable[[], object]
Attack = Callable[[Target], list[Request]]


def shared_bytes(target: Target) -> list[Request]:
    """A small request whose result has 360 MB."""
    value = f'let x = Bytes("{"A" * 60_000}")\nlet r = [{"x," * 100}]\n'
    return target.requests(2, f"{value}[{'r,' * 60}]") + target.requests(
        2, f"{value}abort([{'r,' * 60}])"
    )


def index_on_costly_field(target: Target) -> list[Request]:
    """An index build whose computed field takes more than 1 GiB for one document."""
    leader, secret = target.members.leader(), target.secrets[0]
    body = "d => { let s = d.s; Array.sequence(0, 700).map(i => s.slice(0, 500000)).length }"
    for text in (
        "Collection.create({name: 'C'})",
        "Array.sequence(0, 200).forEach(_ => C.create({s: ''}))",
        f"C.create({{s: '\U0001f600{'a' * 500_000}'}}).id",
    ):
        assert 200 == post(leader, secret, text)
    update = (
        f"C.definition.update({{computed_fields: {{n: {{body: '{body}'}}}}, "
        "indexes: {byN: {terms: [{field: 'n'}]}}}).name"
    )
    return [partial(post, leader, secret, update, unread_s=10.0)]


def long_names(target: Target) -> list[Request]:
    """Nested databases with long names, which the metrics repeat for each child."""
    leader, secret, name = target.members.leader(), target.secrets[0], "n" * 60_000
    for _ in range(6):
        secret = create_database(leader, secret, name) or secret
    post(leader, secret, 'Array.sequence(0, 200).forEach(n => Database.create({name: "c#{n}"}))')
    return [partial(scrape, member) for member in target.members.members * 3]


def generated_shapes(target: Target) -> list[Request]:
    """Arguments with long names, many fields and deep nesting, type checked and explained."""
    secret, members = target.secrets[1], target.members.members
    for text in (shapes.SCHEMA, shapes.DATA):
        assert 200 == post(target.members.leader(), secret, text)
    key = {"\U0001f600" + "a" * 28_000: {f"{n:x}": True for n in range(1600)}}
    upsert = json.dumps({"query": "Plain.upsert(key, {})", "arguments": {"key": key}})
    bodies = [upsert, *[body.decode() for _, body in shapes.request_bodies(1)]]

    def send_all(member: MemberProcess, texts: Sequence[str]) -> object:
        return max(send(member, secret, text, 0, is_explained=True)[0] for text in texts)

    return [partial(send_all, member, [upsert, *bodies[n::3]]) for n, member in enumerate(members)]


def scrape(member: MemberProcess) -> object:
    return member.admin("/metrics").status


BURSTS: dict[str, Attack] = {
    "reads": lambda target: target.requests(6, LARGEST_READ),
    "http2_reads": lambda target: [
        partial(post_http2, member, secret, LARGEST_READ)
        for member in target.members.members
        for secret in target.secrets
    ],
    "unread": lambda target: target.requests(6, strings(20), UNREAD_S),
    "writes": lambda target: target.requests(3, LARGEST_WRITE),
    "write_results": lambda target: target.requests(4, LARGEST_WRITE_RESULT, UNREAD_S),
    "many_documents": lambda target: target.requests(1, MANY_DOCUMENTS),
    "many_entries": lambda target: target.requests(2, MANY_ENTRIES),
    "many_timed_entries": lambda target: target.requests(1, MANY_TIMED_ENTRIES),
    "many_reads": lambda target: target.requests(1, MANY_READS),
    "uploads": lambda target: target.requests(18, LARGEST_UPLOAD),
    "grown_connections": lambda target: target.requests(70, "1" + " " * 300_000, UNREAD_S),
    "exhausted_workers": lambda target: target.requests(2, WORKER_EXHAUSTED),
}
EXPANSIONS: dict[str, Attack] = {
    "expansion_of_shared_bytes": shared_bytes,
    "expansion_in_index_build": index_on_costly_field,
    "expansion_of_long_names": long_names,
    "expansion_of_generated_shapes": generated_shapes,
}


def combined(*attacks: Attack) -> Attack:
    return lambda target: [request for attack in attacks for request in attack(target)]


ATTACKS: dict[str, Attack] = {
    "control": lambda target: target.requests(1, "1", UNREAD_S),
    **BURSTS,
    **EXPANSIONS,
    "mixed": combined(*BURSTS.values(), *EXPANSIONS.values()),
}


def create_tenant(leader: MemberProcess, name: str, setup: Sequence[str]) -> str:
    secret = create_database(leader, SECRET, name)
    assert [200] * len(setup) == [post(leader, secret, text) for text in setup]
    return secret


@pytest.fixture
def target() -> Iterator[Target]:
    timeout_ms = os.environ.get("FAUNA_TEST_ELECTION_TIMEOUT_MS")
    arguments = ["--election-timeout-ms", timeout_ms] if timeout_ms else []
    with contextlib.ExitStack() as stack:
        limits = [stack.enter_context(memory_limit(LIMIT_BYTES_MIN)) for _ in range(3)]
        programs = {
            n: limit.program_with_cpu_weight(MEMBER_CPU_WEIGHT) for n, limit in enumerate(limits, 1)
        }
        members = stack.enter_context(
            cluster(3, programs=programs, https=True, arguments=arguments)
        )
        leader, big = members.leader(), ["Collection.create({name: 'Big'})"]
        big += [TEXT_INDEXES, TIME_INDEXES]
        secrets = [create_tenant(leader, f"hostile{n}", big) for n in range(3)]
        rows = ["Collection.create({name: 'Row'})", "Row.create({id: 1})"]
        victim = create_tenant(leader, "other", rows)
        members.wait_for_catch_up()
        with own_cpu_weight(CLIENTS_CPU_WEIGHT):
            yield Target(members, limits, secrets, victim)


@contextlib.contextmanager
def unharmed(target: Target) -> Iterator[None]:
    """Assert that the block causes no kill and no election, and fails no query of the victim."""
    members, stopped, statuses = target.members.members, threading.Event(), Counter[object]()
    term = target.members.leader().status()["term"]

    def query() -> None:
        while not stopped.wait(0.05):
            turn = statuses.total()
            status, body = send(members[turn % 3], target.victim, SMALL_QUERIES[turn % 2], 0)
            statuses[status if status == 200 else f"{status} {body!r}"] += 1

    def measure() -> None:
        while not stopped.wait(0.02):
            for n, limit in enumerate(target.limits):
                target.peak_bytes[n] = max(target.peak_bytes[n], limit.anonymous_bytes())

    with ThreadPoolExecutor(2) as threads:
        tasks = [threads.submit(query), threads.submit(measure)]
        try:
            yield
            target.members.wait_for_catch_up()
        finally:
            stopped.set()
    for task in tasks:
        task.result()
    sys.stdout.write(f"\nvictim {dict(statuses)}; peak MiB {[n // MIB for n in target.peak_bytes]}")
    assert [0] * 3 == [limit.counter("oom_kill") for limit in target.limits]
    assert [term] * 3 == [member.status().get("term") for member in members]
    assert {200} == set(statuses)


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_largest_requests_succeed_alone(target: Target, role: str) -> None:
    member = target.members.leader() if role == "leader" else target.members.followers()[0]
    texts = LARGEST_READ, DISTINCT_READ, LARGEST_WRITE, LARGEST_WRITE_RESULT, LARGEST_UPLOAD

    with unharmed(target):
        statuses = [post(member, target.secrets[0], text) for text in texts]

    assert [200] * len(texts) == statuses


def test_writes_with_the_most_keys_succeed_beside_exhausted_workers(target: Target) -> None:
    """Two clients keep writing, and a follower then applies the same entries at its start."""
    leader, follower = target.members.leader(), target.members.followers()[0]
    statuses = Counter[object]()

    def write() -> None:
        while statuses[200] < 4 and statuses.total() < 30:
            statuses[post(leader, target.secrets[0], MANY_ENTRIES)] += 1

    with unharmed(target), ThreadPoolExecutor() as clients:
        hungry = [
            partial(post, member, target.secrets[1], WORKER_EXHAUSTED)
            for member in target.members.members * 2
        ]
        list(clients.map(lambda request: request(), [write, write, *hungry]))
    follower.kill()
    follower.start()
    target.members.wait_for_catch_up()

    sys.stdout.write(f"\nwrites {dict(statuses)}")
    assert statuses[200] >= 4
    assert [0] * 3 == [limit.counter("oom_kill") for limit in target.limits]


def test_small_write_to_many_pages_takes_little_memory(target: Target) -> None:
    """Each deletion modifies another page of the state, 120 MiB in all."""
    leader, secret = target.members.leader(), target.secrets[0]
    value = f'let s = "{incompressible_text(900)}"\n'
    for start in range(0, 120_000, 5000):
        create = f"Set.sequence({start}, {start + 5000}).forEach(n => Big.create({{id: n, s: s}}))"
        assert 200 == post(leader, secret, value + create)
    target.members.wait_for_catch_up()
    followers = [member.address.id - 1 for member in target.members.followers()]
    before = [target.limits[n].anonymous_bytes() for n in followers]

    with unharmed(target):
        assert 200 == post(
            leader, secret, "Set.sequence(0, 30000).forEach(n => Big(4 * n).delete())"
        )
        assert 200 == post(leader, secret, "Big.all().count()")  # It waits for the store.

    assert max(target.peak_bytes[n] for n in followers) < max(before) + 60 * MIB


@pytest.mark.parametrize("name", ATTACKS)
def test_attack_harms_no_member_and_no_other_tenant(target: Target, name: str) -> None:
    with unharmed(target):
        requests = ATTACKS[name](target)
        with ThreadPoolExecutor(len(requests)) as clients:
            statuses = Counter(clients.map(lambda request: request(), requests))
        sys.stdout.write(f"\n{name}: {dict(statuses)}")

    assert 500 not in statuses
