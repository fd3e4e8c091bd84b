"""Benchmark of the restore of one database, compared with an export and an import of it.

    make bench NAME=restore_database ARGS="[--documents 20000 100000] [--members 1]"

The database has one collection with two indexes, and documents of about 200 bytes. The CPU time
covers the commands, including their start, and all members with their workers. The backup is not
counted, because it exists anyway. The memory is the peak of a process without its mapped files. The
result is saved to `bench/results/<date>-restore-database.json`.
"""

import argparse
import datetime as dt
import os
import subprocess
import time
from typing import Any

from bench.compare.measure import DEFERRED_WORK_S, cpu_s
from bench.compare.results import save_dated

from faunadb.server.process.memory import anonymous_bytes
from support.process.archive import create_backup
from support.process.cluster import DIE_WITH_PARENT, PROGRAM, SECRET, Cluster, cluster

BATCH = 5000
SAMPLE_S = 0.05
SCHEMA = """Collection.create({ name: "Order", indexes: {
  byCustomer: { terms: [{ field: ".customer" }] },
  byTotal: { values: [{ field: ".total" }] } } })"""
FILL = """Set.sequence(FIRST, END).forEach(n => Order.create({
  customer: n % 997, total: n * 7919 % 10007, placed: Time.now(), status: "paid",
  address: { street: "#{n} Long Street", city: "Springfield" },
  items: [{ sku: "a#{n % 89}", count: 1 }, { sku: "b#{n % 83}", count: 2 }] }))"""


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--documents", type=int, nargs="+", default=[20_000, 100_000])
    parser.add_argument("--members", type=int, default=1)
    options = parser.parse_args()
    result = {
        "date": dt.datetime.now(dt.UTC).isoformat(timespec="seconds"),
        "members": options.members,
        "runs": [measure(documents, options.members) for documents in options.documents],
    }
    save_dated(result, "restore-database")


def measure(documents: int, count: int) -> dict[str, Any]:
    """Copy a database of this size in both ways, in a cluster of `count` members."""
    with cluster(count) as members:
        members.wait_for_feature_level()
        query(members, "", '["shop", "imported"].forEach(name => Database.create({ name: name }))')
        query(members, "shop", SCHEMA)
        for first in range(0, documents, BATCH):
            end = min(first + BATCH, documents)
            query(members, "shop", FILL.replace("FIRST", str(first)).replace("END", str(end)))
        store, export = members.folder / "store", str(members.folder / "export")
        create_backup(members, store)
        address = members.leader().address
        client = "--endpoint", address.endpoint, "--secret", SECRET, "--database"
        costs = {
            "restore": run(
                members,
                *("backup", "restore-database", f"--store=file://{store}"),
                *(f"--members={address.host}:{address.admin_port}", "--from-database=shop"),
                *(f"--tls-dir={members.folder}/tls/load", f"--cluster-id={members.cluster_id}"),
                "--database=restored",
            ),
            "export": run(members, "export", export, *client, "shop"),
            "import": run(members, "import", export, *client, "imported"),
        }
        for copy in ("restored", "imported"):
            assert documents == query(members, copy, "Order.byTotal().count()")
    share = costs["restore"]["cpu_s"] / (costs["export"]["cpu_s"] + costs["import"]["cpu_s"])
    return {"documents": documents, **costs, "cpu_share": round(share, 2)}


def query(members: Cluster, database: str, text: str) -> Any:
    secret = f"{SECRET}:{database}:admin" if database else SECRET
    return members.leader().query(text, 120, {"authorization": f"Bearer {secret}"}).data


def run(members: Cluster, *arguments: str) -> dict[str, float]:
    """Run a command, and return the CPU time of all processes and the peaks of their memory."""

    def total_s() -> float:
        return cpu_s(os.getpid()) - time.process_time()

    leader = members.leader()
    before_s = total_s()
    members_before_s = sum(cpu_s(each.pid) for each in members.alive)
    leader_before_bytes = anonymous_bytes(leader.pid)
    command_bytes = leader_bytes = 0
    command = [*DIE_WITH_PARENT, *PROGRAM, *arguments]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        while process.poll() is None:
            command_bytes = max(command_bytes, anonymous_bytes(process.pid))
            leader_bytes = max(leader_bytes, anonymous_bytes(leader.pid))
            time.sleep(SAMPLE_S)
    assert process.returncode == 0, arguments
    time.sleep(DEFERRED_WORK_S)
    return {
        "cpu_s": round(total_s() - before_s, 2),
        "members_cpu_s": round(
            sum(cpu_s(each.pid) for each in members.alive) - members_before_s, 2
        ),
        "command_peak_mib": command_bytes >> 20,
        "leader_before_mib": leader_before_bytes >> 20,
        "leader_peak_mib": leader_bytes >> 20,
    }


if __name__ == "__main__":
    main()
