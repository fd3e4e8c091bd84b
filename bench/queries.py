"""Benchmark of the server CPU time of ordinary queries on one member.

    make bench NAME=queries ARGS="[--users 100000] [--tickets 1000000] [--jobs 20000]"

It measures scans, sorts and reports on a collection of users, an emptied queue, and a help desk.
The member has a memory limit of 1 GiB unless `--no-memory-limit` is given. Each query runs with the
drivers' default timeout, and is printed as one line of JSON with its median CPU and elapsed time.
The exit status is 1 if a query failed. `bench.compare` has the figures of other databases.
"""

import argparse
import itertools
import json
import random
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

from bench.compare.measure import cpu_s

from support.process.cluster import MemberProcess, cluster
from support.process.memory_limit import memory_limit

MEMORY_BYTES = 1 << 30
DRIVER_TIMEOUT_MS = 5000
LOAD_TIMEOUT_S = 120
BATCH = 500  # documents per transaction
SAMPLE_S = 0.25  # A fast query is repeated for this long in each sample.
CUSTOMERS = 5000
SYLLABLES = ("ba", "ke", "li", "mo", "nu", "ra", "se", "ti")
WORDS = ["".join(parts) for parts in itertools.product(SYLLABLES, repeat=4)]
WEIGHTS = list(itertools.accumulate(1 / (rank + 5) for rank in range(len(WORDS))))
RARE_WORD = WORDS[-1]

SCHEMA = """
Collection.create({name: "User", indexes: {byEmail: {terms: [{field: ".email"}]}}})
Collection.create({name: "Job", indexes: {byState: {terms: [{field: ".state"}]}}})
Collection.create({name: "Customer"})
Collection.create({name: "Ticket", indexes: {
  byStatus: {terms: [{field: ".status"}], values: [{field: ".created", order: "desc"}]},
  byCustomer: {terms: [{field: ".customer"}]},
  search: {text: [{field: ".title"}]},
}})
"""
CREATE_TICKET = """Ticket.create(Object.assign(row, {
  customer: Customer.byId(row.customer), created: Time.epoch(row.created, "seconds")
}))"""
QUERIES = {
    "index lookup": 'User.byEmail("last@example.org").first()',
    "where on an indexed field": 'User.where(.email == "last@example.org").first()',
    "count": "User.all().count()",
    "filtered count": "User.where(.age > 60 && .balance < 50000).count()",
    "filtered scan": "User.where(.balance < 1100).pageSize(16000) { email, balance }",
    "top 10": "User.all().order(desc(.balance)).take(10) { email, balance }",
    "sum by 200 groups": "User.all().groupBy(.city, {total: Set.sum(.balance)}).toArray()",
    "200 distinct values": "User.all().map(.city).distinct().toArray()",
    "emptied queue": 'Job.byState("waiting").first()',
    "help desk: page of an index": 'Ticket.byStatus("open") { title }',
    "help desk: filtered list": (
        'Ticket.where(.status == "open" && .priority >= 4).order(desc(.created)) { title }'
    ),
    "help desk: search for a rare word": f'Ticket.search("{RARE_WORD}") {{ title }}',
    "help desk: report by product": (
        "Ticket.all().groupBy(.product, {minutes: Set.sum(.minutes)}).toArray()"
    ),
    "help desk: distinct products": "Ticket.all().map(.product).distinct().toArray()",
}
RATIOS = [
    ("where on an indexed field", "index lookup"),
    ("sum by 200 groups", "filtered count"),
    ("help desk: search for a rare word", "help desk: page of an index"),
]


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--users", type=int, default=100_000)
    parser.add_argument("--tickets", type=int, default=1_000_000)
    parser.add_argument("--jobs", type=int, default=20_000, help="jobs that have left the queue")
    parser.add_argument("--samples", type=int, default=5)
    parser.add_argument("--no-memory-limit", action="store_true", help="run without a cgroup")
    options = parser.parse_args()
    with ExitStack() as stack:
        programs = {}
        if not options.no_memory_limit:
            programs[1] = stack.enter_context(memory_limit(MEMORY_BYTES)).program
        member = stack.enter_context(cluster(1, programs=programs)).leader()
        fill(member, options)
        results = {}
        for name, text in QUERIES.items():
            results[name] = measure(member, text, options.samples)
            print(json.dumps({"query": name, **results[name]}), flush=True)
    for name, base in RATIOS:
        if "error" not in results[name] | results[base]:
            ratio = round(results[name]["cpu_ms"] / results[base]["cpu_ms"], 2)
            print(json.dumps({"query": name, "against": base, "cpu_ratio": ratio}))
    sys.exit(any("error" in result for result in results.values()))


def user(number: int) -> dict[str, Any]:
    return {
        "email": f"u{number}@example.org",
        "city": f"city{number % 200}",
        "age": 18 + number % 60,
        "balance": 1000 + number * 7919 % 100_003,
        "tags": [f"t{number % 7}", f"t{number % 11}"],
        "bio": f"person {number} likes " + "walking and reading " * 6,
    }


def ticket(number: int) -> dict[str, Any]:
    """Return a ticket whose words follow Zipf's law. `created` is in seconds since 1970."""
    rng = random.Random(number)
    return {
        "title": " ".join(rng.choices(WORDS, cum_weights=WEIGHTS, k=5)),
        "body": " ".join(rng.choices(WORDS, cum_weights=WEIGHTS, k=30)),
        "status": rng.choices(["open", "pending", "closed"], [2, 1, 7])[0],
        "priority": rng.randint(1, 5),
        "product": f"P{rng.randint(1, 40):02}",
        "tags": rng.sample(WORDS[:20], 2),
        "customer": rng.randint(1, CUSTOMERS),
        "minutes": rng.randint(1, 600),
        "created": 1_700_000_000 + 60 * number,
    }


def fill(member: MemberProcess, options: argparse.Namespace) -> None:
    """Create the collections and their documents, and empty the queue."""
    write(member, {"query": SCHEMA})
    steps: list[tuple[str, int, Callable[[int], Any]]] = [
        ("User.create(row)", options.users, user),
        ('Job.create({id: row, state: "waiting"})', options.jobs, int),
        ('Job.byId(row)!.update({state: "done"})', options.jobs, int),
        ('Customer.create({id: row, name: "Customer #{row}"})', CUSTOMERS, int),
        ("User.create(row)", 1, lambda number: user(number) | {"email": "last@example.org"}),
        (CREATE_TICKET, options.tickets, ticket),
    ]
    for statement, count, row in steps:
        print(f"running {statement.partition('(')[0]} {count:,} times", file=sys.stderr)
        for numbers in batches(count):
            arguments = {"rows": list(map(row, numbers))}
            write(member, {"query": f"rows.forEach(row => {statement})", "arguments": arguments})


def batches(count: int) -> Iterator[range]:
    return (range(first, min(first + BATCH, count + 1)) for first in range(1, count + 1, BATCH))


def write(member: MemberProcess, request: dict[str, Any]) -> None:
    body, headers = json.dumps(request).encode(), {"x-query-timeout-ms": f"{LOAD_TIMEOUT_S}000"}
    while (response := member.post(body, LOAD_TIMEOUT_S, headers)).status in {409, 429}:
        time.sleep(0.1)  # The write was not applied.
    assert response.status == 200, response.body


def measure(member: MemberProcess, text: str, samples: int) -> dict[str, Any]:
    """Return the median times of a query after one run to warm up, or its first error."""
    headers = {"x-query-timeout-ms": str(DRIVER_TIMEOUT_MS)}
    cpu_ms, elapsed_ms = [], []
    for _ in range(1 + samples):
        runs, start_cpu_s, start_s = 0, cpu_s(member.pid), time.monotonic()
        while not runs or time.monotonic() - start_s < SAMPLE_S:
            response, runs = member.query(text, LOAD_TIMEOUT_S, headers), runs + 1
            if response.status != 200:
                return {"error": response.body["error"]["code"]}
        elapsed_ms.append((time.monotonic() - start_s) * 1000 / runs)
        cpu_ms.append((cpu_s(member.pid) - start_cpu_s) * 1000 / runs)
    return {
        "cpu_ms": round(statistics.median(cpu_ms[1:]), 3),
        "elapsed_ms": round(statistics.median(elapsed_ms[1:]), 3),
    }


if __name__ == "__main__":
    main()
