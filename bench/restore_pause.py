"""Benchmark of the pause in writes during a restore in place, against the previous release.

    make bench NAME=restore_pause [ARGS="--pairs 3 --megabytes 0 100 --logs FOLDER"]

Each version has its own operator, and a cluster of three members with log archiving. The two take
turns to restore the latest point, and the order alternates. One client writes all the time. The
pause is the longest interval between two of its acknowledged writes.

`FAUNA_UPGRADE_FROM` selects another commit to compare with.
"""

import argparse
import contextlib
import json
import secrets
import statistics
import tempfile
import threading
import time
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

from bench.compare import results
from bench.recovery_time import KINDS, GrowingCluster, Row

from devcluster.cluster import Cluster
from devcluster.deploy import Database
from fauna_operator.model.api.units import iso
from kind_test_helpers.fixture import shared_cluster
from support.e2e.backups import BackupEnv, backup_env
from support.e2e.sessions import DriverSession, NotApplied, Refused, Unknown
from support.e2e.versions import load_version
from support.upgrade import previous_version

RESULTS = Path(__file__).parent / "results" / "restore-pause.json"
KIND = KINDS["large"]
WRITE_EVERY_S = 0.1


@contextlib.contextmanager
def writing(database: Database) -> Iterator[list[float]]:
    """Write during the block, and yield a list that gets the Unix time of each acknowledgement."""
    acknowledged: list[float] = []
    is_over = threading.Event()
    session = DriverSession([database.endpoint()], database.secret(), database.ca_file())

    def write() -> None:
        with contextlib.suppress(NotApplied, Refused, Unknown):
            session.run("Probe.create({}).id")
            acknowledged.append(time.time())

    def keep_writing() -> None:
        while not is_over.wait(WRITE_EVERY_S):
            write()

    write()
    writer = threading.Thread(target=keep_writing)
    writer.start()
    with contextlib.closing(session):
        try:
            yield acknowledged
        finally:
            is_over.set()
            writer.join()


@contextlib.contextmanager
def site(kubernetes: Cluster, folder: Path) -> Iterator[BackupEnv]:
    """Run an operator and a database with the images of `kubernetes` in a new namespace."""
    namespace = f"bench-{secrets.token_hex(3)}"
    kubernetes.make_namespace(namespace)
    try:
        with backup_env(kubernetes, namespace, folder) as env:
            yield env
    finally:
        kubernetes.kubectl("delete", "namespace", namespace, "--wait=false")


def measure(env: BackupEnv, cluster: GrowingCluster, log: Path | None) -> Row:
    """Restore once. `log` gets the lines of the operator and of the pods that still exist."""
    began = time.time()
    with writing(env.database) as acknowledged:
        row = cluster.restore()
    last, first = max(pairwise(acknowledged), key=lambda pair: pair[1] - pair[0])
    if log is not None:
        options = "--prefix", "--timestamps", "--tail=-1", f"--since-time={iso(began)}"
        pods = "-n", env.namespace, "-l", "!absent", "--ignore-errors"
        lines = env.cluster.kubectl("logs", *pods, *options)
        log.write_text(f"no write from {last:.3f} to {first:.3f}\n{lines}")
    return {"pause_s": round(first - last, 1), **row}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--pairs", type=int, default=3, help="for each size")
    parser.add_argument("--megabytes", nargs="+", type=int, default=[0, 100])
    parser.add_argument("--logs", type=Path, help="a folder for the logs of each restore")
    parser.add_argument("--output", type=Path, default=RESULTS)
    options = parser.parse_args()
    rows: list[Row] = []
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        kubernetes = stack.enter_context(shared_cluster())
        previous = load_version(kubernetes, previous_version(folder)).cluster
        sites = {}
        for version, images in {"previous": previous, "current": kubernetes}.items():
            env = stack.enter_context(site(images, folder / version))
            sites[version] = env, GrowingCluster(env, KIND)
        for megabytes in sorted(options.megabytes):
            for _, cluster in sites.values():
                cluster.add(megabytes * 10**6 // KIND.text_bytes - cluster.documents)
            for _ in range(options.pairs):
                row: Row = {"megabytes": megabytes}
                for version in sorted(sites, reverse=len(rows) % 2 == 0):
                    log = options.logs and options.logs / f"{len(rows)}-{version}.log"
                    row[version] = measure(*sites[version], log)
                row["ratio"] = round(row["current"]["pause_s"] / row["previous"]["pause_s"], 2)
                rows.append(row)
                result = results.origin() | {"pairs": rows}
                options.output.write_text(json.dumps(result, indent=2) + "\n")
                print(json.dumps(row), flush=True)
    print(f"median ratio: {statistics.median(row['ratio'] for row in rows):.2f}")


if __name__ == "__main__":
    main()
