"""The operations whose cost is counted. `measurement.py` runs this program.

Usage: `python -m support.cost.workload OUTPUT [PLANTED_BYTECODES]`. With a planted slowdown, only
the first operation runs. All times here are virtual, and computation takes none.
"""

import asyncio
import contextlib
import http.client
import json
import sys
import time
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from support.cost.probe import counting, measure_process
from support.k8s.fake_cluster import NAME, NAMESPACE, converge, new_environment
from support.process.cluster import PROGRAM, SECRET, TIMEOUT_S, MemberProcess, cluster

Result = tuple[str, dict[str, float]]  # an operation's name, and its counts for one repetition

USERS, CITIES = 1000, 10
WARM_UP_REPEATS = 2
PAUSE_S = 0.002  # after each response
# Every operation is measured for the same time and at the same phase of the members' timers, so
# that a change in one does not move periodic work into another. A cluster lives for less than a
# minute, because its sweep of the history would then begin.
WINDOW_S, PERIOD_S, PHASE_S = 0.4, 2.0, 1.5
IDLE_WINDOW_S = 10  # the interval of checkpoints, so that the last one precedes the window

SCHEMA = """
Collection.create({ name: "User", indexes: {
  byEmail: { terms: [{ field: ".email" }] },
  byCity: { terms: [{ field: ".city" }], values: [{ field: ".age" }] } } })
"""
ONE_MORE_INDEX = """
User.definition.update({ indexes: {
  byBalance: { terms: [{ field: ".city" }], values: [{ field: ".balance" }] } } })
"""
AGGREGATES = """
User.definition.update({ indexes: {
  byBalance: null, byCity: { aggregates: [{ kind: "sum", field: ".balance" }] } } })
"""
MIGRATION = """
User.definition.update({
  fields: { years: { signature: "Int?" }, note: { signature: "String?" },
            rest: { signature: "{ *: Any }?" } },
  wildcard: "Any",
  indexes: { byCity: null },
  migrations: [
    { add: { field: ".note" } }, { add: { field: ".rest" } }, { add: { field: ".years" } },
    { move_conflicts: { into: ".rest" } }] })
"""
ROLE = """
Role.create({ name: "reader", privileges: [
  { resource: "User", actions: { read: "user => user.age >= 18" } }] })
"""
BLOG = """
Collection.create({ name: "Post", indexes: {
  byCity: { terms: [{ field: ".city" }], values: [{ field: ".created", order: "desc" }] } } })
Collection.create({ name: "Like", indexes: {
  pair: { terms: [{ field: ".user" }, { field: ".post" }] },
  byPost: { terms: [{ field: ".post" }], aggregates: [{ kind: "count" }] } } })
Collection.create({ name: "Follow", indexes: {
  pair: { terms: [{ field: ".fan" }, { field: ".star" }] } } })
"""
BLOG_DATA = """
Set.sequence(1, 26).forEach(n => {
  let post = Post.create({ city: "city0", title: "Post #{n}", author: User(ID(n)), created: n })
  Like.create({ user: User(ID(1 + n % 2)), post: post })
  Follow.create({ fan: User(ID(1 + n % 3)), star: User(ID(n)) })
})
Role.create({ name: "member", membership: [{ resource: "User" }], privileges: [
  { resource: "User", actions: { read: true } },
  { resource: "Post", actions: { read: true } },
  { resource: "Like", actions: { read: true } },
  { resource: "Follow", actions: { read: "follow => follow.fan == Query.identity()" } }] })
Token.create({ document: User("1") }).secret
"""


def user(number: int) -> dict[str, Any]:
    """Return a document of about 250 bytes."""
    return {
        "email": f"user{number}@example.com",
        "city": f"city{number % CITIES}",
        "age": 18 + number * 7 % 61,
        "balance": number * 7919 % 100_000,
        "tags": [f"t{number % 7}", f"t{number % 11}"],
        "bio": f"{number:06} " * 18,
    }


@dataclass(frozen=True)
class Operation:
    """A query, which each of `clients` connections sends at the same instant, `repeats` times.

    Its variables are `id` and `other`, the IDs of two users, and `user`, the fields of the first.
    """

    query: str
    variables: tuple[str, ...] = ()
    repeats: int = 40
    clients: int = 1


READ = Operation("User.byId(id)", ("id",))
CREATE = Operation("User.create(user).id", ("user",))
FEW_CREATES = Operation(CREATE.query, CREATE.variables, repeats=20)  # Builds remain immediate.
REPORT = Operation("User.all().groupBy(.city, { sum: Set.sum(.balance) }).toArray()", repeats=10)
# The addition keeps the planner from reading `byCity` with a skip scan.
FILTERED_SCAN = Operation("User.where(.age + 1 > 61 && .balance < 50000).count()", repeats=2)
PAGE_WITH_JOINS = Operation(
    """let me = Query.identity()
       Post.where(.city == "city0").order(desc(.created)).take(20).map(post => {
         title: post.title,
         author: post.author { email, bio },
         likes: Like.byPost(post).count(),
         liked: Like.where(.user == me && .post == post).nonEmpty(),
         following: Follow.where(.fan == me && .star == post.author).nonEmpty()
       }).toArray()""",
    repeats=5,
)
OPERATIONS = {
    "read by ID": READ,
    "read by index": Operation("User.byEmail(email).first()!", ("email",)),
    "page with a projection": Operation(
        "User.byCity(city, { from: 30 }).take(20).toArray() { email, age }", ("city",)
    ),
    "covered page": Operation(
        "User.byCity(city, { from: 30 }).take(20).toArray() { city, age }", ("city",), repeats=10
    ),
    "count within an index": Operation("User.where(.city == city).count()", ("city",), repeats=10),
    "distinct terms": Operation("User.all().map(.city).distinct()", repeats=10),
    "16 concurrent reads": Operation(READ.query, READ.variables, repeats=5, clients=16),
    "scan with a filter": FILTERED_SCAN,
    "skip scan": Operation("User.where(.age == 60 && .balance < 50000).count()", repeats=10),
    "scan with a sort": Operation("User.all().order(desc(.balance)).take(10).toArray()", repeats=2),
    "scan of arrays and strings": Operation(
        "User.where(u => u.tags.includes('t3') && u.bio.includes('77')).count()", repeats=2
    ),
    "update": Operation(
        "let user = User.byId(id)!; user.update({ balance: user.balance + 1 }).balance", ("id",)
    ),
    "transfer": Operation(
        """let from = User.byId(id)!; let to = User.byId(other)!
           from.update({ balance: from.balance - 1 })
           to.update({ balance: to.balance + 1 }).balance""",
        ("id", "other"),
    ),
    "create": CREATE,
    "16 concurrent creates": Operation(CREATE.query, CREATE.variables, repeats=5, clients=16),
}


def request_body(operation: Operation, number: int) -> bytes:
    """Return the request about user `number`, in the tagged format that the drivers use."""
    fields = {
        name: {"@int": str(value)} if isinstance(value, int) else value
        for name, value in user(number).items()
    }
    values = {"id": str(number), "other": str(number + 1), "user": fields, **fields}
    arguments = {name: values[name] for name in operation.variables}
    return json.dumps({"query": operation.query, "arguments": arguments}).encode()


def measure(
    step: Callable[[], object], repeats: int, size: int = 1, window_s: float = WINDOW_S
) -> dict[str, float]:
    """Return the counts for one operation, where each call of `step` performs `size` of them."""
    with counting():  # starts the tracing, and fills the caches
        time.sleep(PAUSE_S)
        for _ in range(WARM_UP_REPEATS):
            step()
    time.sleep((PHASE_S - time.monotonic()) % max(PERIOD_S, window_s))
    end_s = time.monotonic() + window_s
    with counting() as counts:
        for _ in range(repeats):
            step()
        time.sleep(max(0, end_s - time.monotonic()))  # for deferred work, such as storing writes
    return {name: count / (repeats * size) for name, count in counts.items()}


def measure_query(
    member: MemberProcess, operation: Operation, secret: str = SECRET
) -> dict[str, float]:
    address, numbers = member.address, iter(range(1, USERS))
    headers = {"authorization": f"Bearer {secret}", "x-format": "tagged"}
    with contextlib.ExitStack() as stack:
        connections = [
            http.client.HTTPConnection(address.host, address.client_port, timeout=TIMEOUT_S)
            for _ in range(operation.clients)
        ]
        for connection in connections:
            stack.callback(connection.close)

        def step() -> None:
            for connection in connections:
                body = request_body(operation, next(numbers))
                connection.request("POST", "/query/1", body, headers)
            for connection in connections:
                response = connection.getresponse()
                body = response.read()
                assert response.status == 200, f"{operation.query}: {body!r}"
            time.sleep(PAUSE_S)

        return measure(step, operation.repeats, operation.clients)


def measure_idle_second() -> dict[str, float]:
    return measure(lambda: None, repeats=IDLE_WINDOW_S, window_s=IDLE_WINDOW_S)


def create_users(member: MemberProcess, count: int) -> str:
    """Create the schema and users with the IDs 1 to `count`. Returns the secret of a server key."""
    assert member.query(SCHEMA).data
    for first in range(1, count, 100):
        users = [{"id": str(number), **user(number)} for number in range(first, first + 100)]
        body = {
            "query": "users.map(each => User.create(each)).length",
            "arguments": {"users": users},
        }
        assert member.post(json.dumps(body).encode()).data
    return str(member.query("Key.create({ role: 'server' }).secret").data)


def one_member(program: tuple[str, ...] = PROGRAM) -> Generator[Result]:
    with cluster(1, programs={1: program}) as members:
        member = members.leader()
        server_secret = create_users(member, USERS)
        for name, operation in OPERATIONS.items():
            yield name, measure_query(member, operation, server_secret)
        assert member.query(ROLE).data
        secret = member.query("Key.create({ role: 'reader' }).secret").data
        yield "read under a role predicate", measure_query(member, READ, secret)
        yield "scan under a role predicate", measure_query(member, FILTERED_SCAN, secret)
        yield "idle second", measure_idle_second()
        assert member.query(MIGRATION).data
        yield "scan after a migration", measure_query(member, FILTERED_SCAN, server_secret)


def three_members() -> Iterator[Result]:
    time.sleep(-time.monotonic() % IDLE_WINDOW_S)
    with cluster(3) as members:
        leader, follower = members.leader(), members.followers()[0]
        secret = create_users(leader, 100)
        yield "three members: read on a follower", measure_query(follower, READ, secret)
        yield "three members: create on the leader", measure_query(leader, CREATE, secret)
        yield "three members: create on a follower", measure_query(follower, CREATE, secret)
        yield "three members: idle second", measure_idle_second()


def aggregates() -> Iterator[Result]:
    """Compare declared aggregates with an index on the same fields, and use them in a page."""
    time.sleep(-time.monotonic() % IDLE_WINDOW_S)
    with cluster(1) as members:
        member = members.leader()
        secret = create_users(member, 100)
        assert member.query(ONE_MORE_INDEX).data
        yield "create with one more index", measure_query(member, FEW_CREATES, secret)
        assert member.query(AGGREGATES).data
        yield "create with aggregates", measure_query(member, FEW_CREATES, secret)
        yield "report from aggregates", measure_query(member, REPORT, secret)
        assert member.query(BLOG).data
        token = member.query(BLOG_DATA).data
        yield "page with joins", measure_query(member, PAGE_WITH_JOINS, token)


def operator() -> Iterator[Result]:
    """Measure a reconcile that reads a healthy cluster of three members and has nothing to do."""
    environment = new_environment()
    reconciler = ClusterReconciler(environment, environment, (NAMESPACE, NAME))
    with asyncio.Runner() as runner:
        runner.run(converge(environment, reconciler))
        measure_process()
        yield "idle reconcile", measure(lambda: runner.run(reconciler.reconcile()), repeats=4)


def main(output: str, planted_bytecodes: str = "") -> None:
    if planted_bytecodes:
        program = (sys.executable, "-P", "-m", "support.cost.slow_member", planted_bytecodes)
        with contextlib.closing(one_member(program)) as operations:
            results = list(islice(operations, 1))
    else:
        results = [*one_member(), *three_members(), *aggregates(), *operator()]
    Path(output).write_text(json.dumps(dict(results)))


if __name__ == "__main__":
    main(*sys.argv[1:])
