"""Benchmark of `faunadb import` against the fastest bulk load through the official Python driver.

    make bench NAME=importing ARGS="[--documents 1000000] [--members 3]"

Both load the same documents, with their IDs, into a collection with two indexes, each on a new
cluster. The driver first tries several batch sizes and numbers of processes on a sample, and then
uses the fastest. The importer runs with its defaults.

The comparison favours the driver. It gets its documents from memory, while the importer reads an
export, starts a process, and counts the documents at the end.
"""

import argparse
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import product
from multiprocessing import get_context
from pathlib import Path
from typing import Any

from bench.compare.measure import cpu_s
from fauna import fql
from fauna.client import Client
from fauna.encoding import FaunaEncoder

from support.process.cluster import PROGRAM, SECRET, Cluster, cluster

SCHEMA = """Collection.create({ name: "Order", indexes: {
  byCustomer: { terms: [{ field: ".customer" }] },
  byStatus: { terms: [{ field: ".status" }], values: [{ field: ".placed", order: "desc" }] },
}}).name"""
STATUSES = ("open", "paid", "shipped", "returned")
START = datetime(2022, 1, 1, tzinfo=UTC)
FILE_DOCUMENTS = 250_000
SAMPLE_FRACTION = 0.02


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--documents", type=int, default=1_000_000)
    parser.add_argument("--members", type=int, default=3)
    parser.add_argument("--batch-sizes", type=int, nargs="+", default=[100, 500, 2000])
    parser.add_argument("--processes", type=int, nargs="+", default=[2, 4])
    options = parser.parse_args()
    count, choices = options.documents, [*product(options.batch_sizes, options.processes)]

    with tempfile.TemporaryDirectory() as folder, new_cluster(options.members) as members:
        write_export(Path(folder), count)
        imported = measure(members, count, partial(run_importer, Path(folder)))
    print(json.dumps({"load": "faunadb import", **imported}), flush=True)

    sample = max(int(count * SAMPLE_FRACTION), 2 * max(size * n for size, n in choices))
    size, processes = choices[0] if len(choices) == 1 else fastest(options.members, sample, choices)
    with new_cluster(options.members) as members:
        loaded = measure(members, count, partial(run_driver, range(count), size, processes))
    print(json.dumps({"load": "driver", "batch_size": size, "processes": processes, **loaded}))
    print(
        json.dumps({"speedup": round(imported["documents_per_s"] / loaded["documents_per_s"], 2)})
    )


@contextmanager
def new_cluster(size: int) -> Iterator[Cluster]:
    with cluster(size) as members:
        assert members.leader().query(SCHEMA).data
        yield members


def order(number: int) -> dict[str, Any]:
    """Return the document with this number. IDs ascend, as they do in an export's files."""
    return {
        "id": str(350_000_000_000_000_000 + number * 1024),
        "customer": f"customer-{number * 7919 % 50_000}",
        "status": STATUSES[number % len(STATUSES)],
        "placed": START + timedelta(seconds=number * 37),
        "total": number % 10_000 / 4,
        "items": [{"sku": f"sku-{number % 977}", "quantity": 1 + number % 3}],
    }


def write_export(folder: Path, count: int) -> None:
    (folder / "collections/Order").mkdir(parents=True)
    for part, first in enumerate(range(0, count, FILE_DOCUMENTS)):
        with (folder / f"collections/Order/Order_00_{part:06}.jsonl").open("w") as file:
            for number in range(first, min(first + FILE_DOCUMENTS, count)):
                line = FaunaEncoder.encode(order(number))
                line = line.get("value", line) | {"coll": {"@mod": "Order"}}
                file.write(json.dumps({"ts": line["placed"], **line}) + "\n")


Load = Callable[[str], dict[str, float]]  # Takes an endpoint, and returns the client's usage.


def measure(members: Cluster, count: int, load: Load) -> dict[str, float]:
    """Run a load, check that every document is in an index, and return the measurements."""
    leader = members.leader()
    term, cpu_before_s, start_s = leader.status()["term"], cluster_cpu_s(members), time.monotonic()
    usage = load(leader.address.endpoint)
    seconds, used_s = time.monotonic() - start_s, cluster_cpu_s(members) - cpu_before_s
    counts = (f"Order.byStatus('{status}').count()" for status in STATUSES)
    assert count == sum(members.leader().query(text, 120).data for text in counts)
    return {
        "documents": count,
        "seconds": round(seconds, 1),
        "documents_per_s": round(count / seconds),
        "cluster_cpu_s": round(used_s, 2),
        **usage,
        "elections": members.leader().status()["term"] - term,
    }


def cluster_cpu_s(members: Cluster) -> float:
    return sum(cpu_s(member.pid) for member in members.members)


def run_importer(folder: Path, endpoint: str) -> dict[str, float]:
    command = [*PROGRAM, "import", str(folder), "--endpoint", endpoint, "--secret", SECRET]
    process = subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    assert process.returncode == 0, "the import failed"
    return {
        "client_cpu_s": round(usage.ru_utime + usage.ru_stime, 2),
        "client_peak_memory_mib": round(usage.ru_maxrss / 1024),
    }


def run_driver(numbers: range, size: int, processes: int, endpoint: str) -> dict[str, float]:
    batches = [numbers[start : start + size] for start in range(0, len(numbers), size)]
    shares = [batches[share::processes] for share in range(processes)]
    with ProcessPoolExecutor(processes, get_context("fork")) as pool:
        return {"client_cpu_s": round(sum(pool.map(partial(send_batches, endpoint), shares)), 2)}


def send_batches(endpoint: str, batches: list[range]) -> float:
    """Create the documents and return the CPU time that this took."""
    before_s, timeout = time.process_time(), timedelta(seconds=120)
    client = Client(endpoint=endpoint, secret=SECRET, query_timeout=timeout)
    for batch in batches:
        client.query(
            fql("${orders}.forEach(each => Order.create(each))", orders=[*map(order, batch)])
        )
    return time.process_time() - before_s


def fastest(size: int, sample: int, choices: list[tuple[int, int]]) -> tuple[int, int]:
    """Return the batch size and number of processes that load `sample` documents fastest."""
    seconds = {}
    with new_cluster(size) as members:
        endpoint = members.leader().address.endpoint
        for turn, choice in enumerate([choices[-1], *choices]):  # The first starts the workers.
            start_s = time.monotonic()
            run_driver(range(turn * sample, (turn + 1) * sample), *choice, endpoint)
            seconds[choice] = time.monotonic() - start_s
    return min(choices, key=seconds.__getitem__)


if __name__ == "__main__":
    main()
