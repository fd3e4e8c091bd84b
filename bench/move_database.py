"""Benchmark of the step of a move during which a small database refuses writes.

    make bench NAME=move_database ARGS="--output bench/results/move-database.json"

The moved databases have 100 documents each. A neighbour gets `documents` in large transactions,
which are first in the archive and then in the backup. It then gets `writes` transactions of one
document. The CPU time is that of the command, including its start, and is the least of three moves.
"""

import argparse
import json
import resource
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import zstandard
from bench.compare import results
from bench.restore_database import query

from support.process.archive import running_archiver
from support.process.cluster import DIE_WITH_PARENT, PROGRAM, SECRET, Cluster, cluster

BATCH = 2000
MOVES = 3
CLIENTS = 8
CASES = "alone", "large_transactions", "backup", "small_transactions"
SCHEMA = 'Collection.create({ name: "Order", indexes: { byN: { terms: [{ field: ".n" }] } } })'
FILL = 'Set.sequence(0, COUNT).forEach(n => Order.create({ n: n, note: "order #{n} of a tenant" }))'


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--documents", type=int, default=200_000)
    parser.add_argument("--writes", type=int, default=100_000)
    parser.add_argument("--output", type=Path, help="a file for the results")
    options = parser.parse_args()
    record = {
        "date": results.now(),
        "commit": results.commit_of(results.ROOT),
        "documents": options.documents,
        "writes": options.writes,
        "cases": measure(options.documents, options.writes),
    }
    text = json.dumps(record, indent=1)
    print(text)
    if options.output:
        options.output.write_text(text + "\n")


def measure(documents: int, writes: int) -> dict[str, dict[str, float]]:
    """Return the result of `move` for each of the `CASES`."""
    with (
        cluster(1) as members,
        running_archiver(members, members.folder / "store", members.members) as archiver,
    ):
        members.wait_for_feature_level()
        for name in (*(f"{case}{n}" for case in CASES for n in range(MOVES)), "neighbour"):
            query(members, "", f'Database.create({{ name: "{name}" }})')
            query(members, name, SCHEMA)
            query(members, name, FILL.replace("COUNT", "100"))
        cases = {}
        backed_up_bytes = 0
        for case in CASES:
            if case == "large_transactions":
                write(members, documents // BATCH, BATCH, clients=1)
            elif case == "small_transactions":
                write(members, writes, 1, CLIENTS)
            archiver.wait_for(members.leader().status()["commit"])
            if case in ("alone", "backup"):
                run(members, "backup", "create", f"--backup-id={case}")
                backed_up_bytes = log_bytes(members.folder / "store")
            cases[case] = {
                "cpu_s": min(move(members, f"{case}{n}") for n in range(MOVES)),
                "log_mib": round((log_bytes(members.folder / "store") - backed_up_bytes) / 2**20),
            }
    return cases


def write(members: Cluster, transactions: int, documents: int, clients: int) -> None:
    """Commit transactions of `documents` each in the neighbour."""
    text = FILL.replace("COUNT", str(documents))
    leader = members.leader()
    headers = {"authorization": f"Bearer {SECRET}:neighbour:admin"}
    with ThreadPoolExecutor(clients) as pool:
        list(pool.map(lambda _: leader.query(text, 120, headers).data, range(transactions)))


def move(members: Cluster, name: str) -> float:
    """Move a database within its cluster, and return the CPU time of the command."""
    query(members, "", f'Database.byName("{name}")!.update({{ mode: "read_only" }})')
    since = query(members, "", f'Database.byName("{name}")!.mode_ts!.toString()')
    before_s = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    paths = f"--from-database={name}", f"--database={name}_moved"
    run(members, "load", "restore-database", f"--move-at={since}", *paths)
    cpu_s = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before_s
    assert 100 == query(members, f"{name}_moved", "Order.all().count()")
    return round(cpu_s, 2)


def run(members: Cluster, role: str, *arguments: str) -> None:
    """Run a backup command with the certificate of `role`."""
    address = members.leader().address
    options = (
        f"--store=file://{members.folder}/store",
        f"--members={address.host}:{address.admin_port}",
        f"--tls-dir={members.folder}/tls/{role}",
        f"--cluster-id={members.cluster_id}",
    )
    command = [*DIE_WITH_PARENT, *PROGRAM, "backup", *arguments, *options]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def log_bytes(store: Path) -> int:
    """Return the uncompressed size of the archive."""
    segments = store.glob("*/log/*/*.zst")
    return sum(zstandard.frame_content_size(each.read_bytes()) for each in segments)


if __name__ == "__main__":
    main()
