"""Benchmark of the part of a move's pause that grows with the writes of other databases.

    make bench NAME=move_database ARGS="--output bench/results/move-database.json"

It copies a small database from a backup and an archive in memory, as `restore-database` does. The
log after the backup repeats one real transaction of a neighbour. The CPU time is the least of three
copies, less that of a copy without the log.
"""

import argparse
import json
import time
from functools import partial
from pathlib import Path

from bench.compare import results

from faunadb.backup.database.partial_copy import Copier
from faunadb.backup.expired_documents import ExpiredDocuments
from faunadb.backup.progress import Progress
from faunadb.backup.replay import Target, make_plan
from faunadb.model.codec import is_transaction
from faunadb.raft.entries import Entry, Index
from faunadb.server.process.memory import configure_collector
from support.backup.tenants import MemoryObjects, RecordedSite, store_backup, store_log

COPIES = 3
SEGMENTS = 10
DOCUMENTS = 1, 200  # in each transaction of the neighbour
SCHEMA = 'Collection.create({ name: "Order", indexes: { byN: { terms: [{ field: ".n" }] } } })'
FILL = 'Set.sequence(0, COUNT).forEach(n => Order.create({ n: n, note: "order #{n} of a tenant" }))'


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--log-mib", type=int, default=16, help="the size of the log")
    parser.add_argument("--output", type=Path, help="a file for the results")
    options = parser.parse_args()
    configure_collector()
    record = {
        **results.origin(),
        "log_mib": options.log_mib,
        "runs": [measure(documents, options.log_mib * 2**20) for documents in DOCUMENTS],
    }
    text = json.dumps(record, indent=1)
    print(text)
    if options.output:
        options.output.write_text(text + "\n")


def measure(documents: int, log_bytes: int) -> dict[str, float]:
    """Return the CPU time that a log with transactions of this many documents adds to a copy."""
    site = RecordedSite()
    for name in ("shop", "neighbour"):
        site.run(f'Database.create({{ name: "{name}" }})')
        site.run(SCHEMA, name)
        site.run(FILL.replace("COUNT", str(documents)), name)
    objects = MemoryObjects()
    manifest = store_backup(objects, site.log, part_pairs=10_000)
    last = next(each for each in reversed(site.log) if is_transaction(each.payload))
    count = log_bytes // len(last.raw)
    indexes = range(manifest.index + 1, manifest.index + 1 + count)
    log = [Entry.make(last.term, Index(index), last.kind, bytes(last.payload)) for index in indexes]
    store_log(objects, log, count // SEGMENTS)

    def copy_s(target: Target) -> float:
        plan = make_plan(objects, manifest, target)
        progress = Progress(lambda _event, **_fields: None)
        expired = partial(ExpiredDocuments, manifest, target, manifest.last_ts)
        began_s = time.process_time()
        with Copier(objects, plan, None, progress, expired).database("shop"):
            return time.process_time() - began_s

    alone_s = min(copy_s(Target()) for _ in range(COPIES))
    beside_s = min(copy_s(Target(index=indexes[-1])) for _ in range(COPIES))
    return {"documents": documents, "transactions": count, "cpu_s": round(beside_s - alone_s, 3)}


if __name__ == "__main__":
    main()
