"""Benchmark of `faunadb import`, `export` and `bulk`, and of an index build, beside MongoDB.

    make bench NAME=bulk_data ARGS="--rows 20000 200000"

Each system has one member, and loads a CSV file of orders into typed fields with two indexes.
MongoDB's client is a Python program that converts the cells and inserts 1,000 rows at a time, with
a journalled write concern. A figure is the CPU time of the whole command and of the server, in
microseconds for each row. It is the median of rounds in which the systems take turns. An index
build also has its elapsed time, which is the one that is compared.
"""

import argparse
import csv
import json
import os
import random
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

from bench.compare import results
from bench.compare.measure import cpu_s
from bench.compare.mongodb import mongodb
from bench.compare.systems import environment_of, members_of, program_of, verify_checkout

from support.process.cluster import SECRET, MemberProcess

SCHEMA = """collection Order {
  customer: Int
  status: String
  country: String
  quantity: Int
  price: Double
  paid: Boolean
  placed: Time
  note: String?
  index byCustomer { terms [.customer] }
  index byStatus { terms [.status]; values [.placed] }
}
"""
MONGODB_CLIENT = """
import csv, datetime, itertools, sys, pymongo

def typed(row):
    row["customer"], row["quantity"] = int(row["customer"]), int(row["quantity"])
    row["price"], row["paid"] = float(row["price"]), row["paid"] == "true"
    row["placed"] = datetime.datetime.fromisoformat(row["placed"])
    if not row["note"]:
        del row["note"]
    return row

orders = pymongo.MongoClient(sys.argv[1], journal=True).bench.Order
rows = map(typed, csv.DictReader(open(sys.argv[2], newline="")))
while batch := list(itertools.islice(rows, 1000)):
    orders.insert_many(batch)
"""
NEW_INDEX = (
    "Order.definition.update({ indexes: { byPrice: { terms: [{ field: '.price' }] } } }).name"
)
POLL_S = 0.02
Costs = dict[str, float]  # the CPU seconds of the "command" and of the "server", or the "elapsed"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rows", type=int, nargs="+", default=[20_000, 200_000])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--checkout", type=Path, default=results.ROOT, help="the code to measure")
    parser.add_argument("--output", type=Path, help="a file for the results")
    options = parser.parse_args()
    verify_checkout(options.checkout)
    record = {
        **results.origin(),
        "commit": results.commit_of(options.checkout),
        "rounds": options.rounds,
        "sizes": [measure(options.checkout, rows, options.rounds) for rows in options.rows],
    }
    text = json.dumps(record, indent=1)
    print(text)
    if options.output:
        options.output.write_text(text + "\n")


def measure(checkout: Path, rows_count: int, rounds_count: int) -> dict[str, object]:
    """Return the median costs for each row, and the median ratios of the imports and the builds."""
    rounds = []
    with tempfile.TemporaryDirectory(prefix="bench-bulk-data-") as name:
        path = Path(name, "orders.csv")
        write_orders(path, rows_count)
        for _ in range(rounds_count):
            costs = dict(run_faunadb(checkout, path, rows_count))
            rounds.append(costs | run_mongodb(path, rows_count))
    cpu_us = {
        step: {
            part: round(
                statistics.median(each[step][part] for each in rounds) * 1e6 / rows_count, 1
            )
            for part in costs
        }
        for step, costs in rounds[0].items()
    }
    ratios = [sum(each["import"].values()) / sum(each["mongodb"].values()) for each in rounds]
    builds = [each["build"]["elapsed"] / each["mongodb_build"]["elapsed"] for each in rounds]
    return {
        "rows": rows_count,
        "cpu_us": cpu_us,
        "ratio": round(statistics.median(ratios), 2),
        "build_ratio": round(statistics.median(builds), 2),
    }


def write_orders(path: Path, rows_count: int) -> None:
    numbers = random.Random(1)
    start = datetime(2026, 1, 1, tzinfo=UTC)
    with path.open("w", newline="") as file:
        writer = csv.writer(file)
        names = "customer status country quantity price paid placed note"
        writer.writerow(names.split())
        for number in range(rows_count):
            row = (
                numbers.randrange(20_000),
                numbers.choice(["new", "paid", "shipped", "returned"]),
                numbers.choice(["DE", "FR", "PL", "US", "JP"]),
                numbers.randrange(1, 20),
                f"{numbers.randrange(100, 50_000) / 100:.2f}",
                numbers.choice(["true", "false"]),
                f"{start + timedelta(seconds=37 * number):%Y-%m-%dT%H:%M:%SZ}",
                numbers.choice(["", f"Leave it at door {number}, please"]),
            )
            writer.writerow(row)


def run_faunadb(checkout: Path, path: Path, rows_count: int) -> Iterator[tuple[str, Costs]]:
    """Yield the costs of each command, on a new member."""
    with members_of(checkout, 1) as (members, _):
        member, folder = members.leader(), members.folder
        (folder / "schema").mkdir()
        (folder / "schema" / "main.fsl").write_text(SCHEMA)
        assert member.query("Database.create({ name: 'copy' }).name").data
        load = "import", str(path), "--collection", "Order", "--schema", str(folder / "schema")
        change = "Order", "--all"
        commands = {  # with the number of orders that each leaves
            "import": (load, rows_count),
            "export": (("export", str(folder / "export"), "--no-children"), rows_count),
            "import_export": (("import", str(folder / "export"), "--database", "copy"), rows_count),
            "bulk_update": (("bulk", "update", *change, "--set", "{ quantity: 1 }"), rows_count),
            "bulk_delete": (("bulk", "delete", *change), 0),
        }
        program = program_of(checkout)
        access = "--endpoint", member.address.endpoint, "--secret", SECRET
        for name, (arguments, left_count) in commands.items():
            command = [*program, *arguments, *access]
            yield name, _costs(command, member.pid, environment_of(checkout))
            assert member.query("Order.all().count()", 60).data == left_count
            if name == "import_export":
                yield "build", _timed(partial(_build_index, member), member.pid)
                assert member.query("Order.definition.update({ indexes: { byPrice: null } })").data


def _build_index(member: MemberProcess) -> None:
    assert member.query(NEW_INDEX).data
    while member.query("Order.definition.indexes.byPrice.status").data != "complete":
        time.sleep(POLL_S)


def run_mongodb(path: Path, rows_count: int) -> dict[str, Costs]:
    with mongodb(1) as system:
        indexes = [{"customer": 1}, {"status": 1, "placed": 1}]
        named = [{"name": next(iter(key)), "key": key} for key in indexes]
        system.run({"createIndexes": "Order", "indexes": named})
        command = [sys.executable, "-c", MONGODB_CLIENT, system.primary, str(path)]
        costs = _costs(command, system.pids[0], {})
        assert system.run({"count": "Order"})["n"] == rows_count
        new_index = {"createIndexes": "Order", "indexes": [{"name": "price", "key": {"price": 1}}]}
        build = _timed(partial(system.run, new_index), system.pids[0])
        return {"mongodb": costs, "mongodb_build": build}


def _timed(work: Callable[[], object], server_pid: int) -> Costs:
    began_s, server_s = time.monotonic(), cpu_s(server_pid)
    work()
    return {"elapsed": time.monotonic() - began_s, "server": cpu_s(server_pid) - server_s}


def _costs(command: list[str], server_pid: int, environment: Mapping[str, str]) -> Costs:
    command_s, server_s = _children_cpu_s(), cpu_s(server_pid)
    done = subprocess.run(
        command, env={**os.environ, **environment}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return {"command": _children_cpu_s() - command_s, "server": cpu_s(server_pid) - server_s}


def _children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


if __name__ == "__main__":
    main()
