"""Benchmark of the estimated recovery time against real restores on Kubernetes.

    make bench NAME=recovery_time [ARGS="--documents large --sizes 0 1 --replays 0 2 --again"]

One cluster of three members grows through the sizes of each kind of document. At each size, a
backup with `verify: Restore` renews the measurement. For each length of replay, the benchmark then
writes that much, reads the estimate in the status, and restores the latest point in place. The time
runs from the creation of the FaunaRestore to the first acknowledged write. The base backup of each
restore is the start of the next replay.

Each result is saved at once in `bench/results/recovery-time.json`, and a later run skips the cases
in that file. `make bench NAME=tables` writes them into the manual.
"""

import argparse
import base64
import contextlib
import json
import os
import secrets
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from bench.compare import results

from devcluster.commands import wait_for
from fauna_client import Client
from fauna_operator.model.api.units import epoch, seconds
from fauna_operator.model.names import QUARANTINED
from kind_test_helpers.fixture import shared_cluster
from support.e2e.backups import STORE_REF, TIMEOUT_S, BackupEnv, backup_env
from support.e2e.restores import Restores
from support.e2e.sessions import DriverSession, NotApplied, Refused, Unknown, connect

RESULTS = Path(__file__).parent / "results" / "recovery-time.json"
THREADS = 4
POLL_S = 0.25
SCHEMA = """
Collection.create({name: "Item", indexes: {byOwner: {terms: [{field: ".owner"}]}}})
Collection.create({name: "Probe"})
"""
Row = dict[str, Any]


class Kind(NamedTuple):
    """A kind of document. `sizes` and `replays` are numbers of documents."""

    text_bytes: int
    per_transaction: int
    sizes: tuple[int, int, int]
    replays: tuple[int, int, int]


KINDS = {
    "small": Kind(100, 200, (5_000, 100_000, 250_000), (0, 10_000, 60_000)),
    "large": Kind(50_000, 4, (200, 4_000, 10_000), (0, 500, 2_500)),
}


class GrowingCluster:
    """A cluster with log archiving, to which documents of one kind are added."""

    def __init__(self, env: BackupEnv, kind: Kind) -> None:
        self._env = env
        self._kind = kind
        self.documents = 0
        with connect(env.database) as client:
            client.query(f"{SCHEMA}null")
        env.archive(enabled=True)

    def add(self, count: int) -> None:
        """Create at least `count` documents, and wait until they are archived."""
        kind = self._kind
        transactions = range(0, count, kind.per_transaction)
        with connect(self._env.database) as client, ThreadPoolExecutor(THREADS) as pool:
            list(pool.map(lambda _: self._create(client), transactions))
        self.documents += len(transactions) * kind.per_transaction
        time.sleep(1)  # The archiver polls the commit index twice a second.
        commit = self._await_archiver("a report", lambda _: True)["commit"]
        if count:
            self._await_archiver("the last write", lambda found: found["archived_index"] >= commit)

    def measure(self) -> None:
        """Take a backup whose verification measures a restore and a replay."""
        name = self._env.unique_name("measured")
        self._env.backup(name, verify="Restore")
        status = self._env.await_phase(name, "Completed", "Failed", every_s=POLL_S)
        assert status["phase"] == "Completed", status
        started_us = epoch(status["startedAt"]) * 1e6
        self._await_archiver(
            "the backup",
            lambda found: (
                found["recovery"]["checked_us"] > started_us
                and found["recovery"]["latest"]["backup"]["pairs"]
                == status["measurements"]["restore"]["pairs"]
            ),
        )

    def estimate(self) -> Row:
        """Return the estimate in the status, together with its inputs."""
        env = self._env
        database = env.database
        report = self._await_archiver("a check", lambda found: not found["recovery"]["reason"])
        annotations = {"example.com/reconcile": secrets.token_hex(4)}  # instead of the next poll
        env.cluster.api.merge(database.path, {"metadata": {"annotations": annotations}})
        time.sleep(2)
        estimated = env.await_condition("Recoverable", "Archiving")["backup"]["recoveryTime"]
        return {
            "estimate_s": seconds(estimated["estimate"]),
            **report["recovery"]["latest"],
            "measurements": env.status(estimated["measuredBy"])["measurements"],
        }

    def restore(self) -> Row:
        """Restore the latest point in place, and return the times since the request."""
        database = self._env.database
        restores = Restores(database)
        name = self._env.unique_name("back")
        session = DriverSession([database.endpoint()], database.secret(), database.ca_file())
        target = {"inPlace": {"clusterRef": {"name": database.name}, "safetyBackup": False}}
        phases: dict[str, float] = {}
        began_s = time.monotonic()
        restores.create(name, {**STORE_REF, "targetTime": "latest"}, target)

        def has_written() -> bool:
            status = restores.status(name)
            phase = status.get("phase", "Pending")
            assert phase != "Failed", status
            if phase == "AwaitingConsent" and phase not in phases:
                patch = {"spec": {"confirm": status["consent"]["code"]}}
                database.cluster.api.merge(f"{restores.path}/{name}", patch)
            phases.setdefault(phase, round(time.monotonic() - began_s, 1))
            if phase in ("ScalingUp", "Completed"):
                with contextlib.suppress(NotApplied, Refused, Unknown):
                    return bool(session.run("Probe.create({}).id")[0])
            return False

        with contextlib.closing(session):
            wait_for("the first write", has_written, seconds_max=TIMEOUT_S, every=POLL_S)
        row = {"actual_s": round(time.monotonic() - began_s, 1), "phases_s": phases}
        row["load_average"] = round(os.getloadavg()[0], 1)
        status = restores.await_phase(name, "Completed")
        row["estimate_at_consent_s"] = seconds(status["estimatedDuration"])
        self._settle(status["newIncarnation"])
        return row

    def _settle(self, incarnation: int) -> None:
        database = self._env.database
        database.await_ready()
        old_volumes = "pvc", "-n", database.namespace, "-l", QUARANTINED, "--wait=false"
        database.cluster.kubectl("delete", *old_volumes)
        self._await_archiver(
            "the base backup",
            lambda found: found["incarnation"] == incarnation and not found["recovery"]["reason"],
        )

    def _create(self, client: Client) -> None:
        documents = [
            {
                "owner": secrets.randbelow(10**6),
                "text": base64.b64encode(os.urandom(self._kind.text_bytes * 3 // 4)).decode(),
            }
            for _ in range(self._kind.per_transaction)
        ]
        client.query("documents.forEach(each => Item.create(each))", documents=documents)

    def _await_archiver(self, what: str, is_met: Callable[[Row], bool]) -> Row:
        def report() -> Row | None:
            found = self._env.archive_status()
            return found if found and is_met(found) else None

        return wait_for(f"the archiver to have {what}", report, seconds_max=TIMEOUT_S, every=POLL_S)


def run_cases(
    cluster: GrowingCluster, name: str, cases: Sequence[tuple[int, int]]
) -> Iterator[Row]:
    """Yield the result of each case, which is the position of a size and that of a replay."""
    kind = KINDS[name]
    measured_size = None
    for size, replay in sorted(cases):
        if size != measured_size:
            cluster.add(max(0, kind.sizes[size] - cluster.documents))
            cluster.measure()
            measured_size = size
        cluster.add(kind.replays[replay])
        row = {"documents": name, "size": size, "replay": replay, "count": cluster.documents}
        yield row | cluster.estimate() | cluster.restore()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    positions: dict[str, Any] = {"nargs": "+", "type": int, "choices": range(3)}
    parser.add_argument("--documents", nargs="+", choices=KINDS, default=list(KINDS))
    parser.add_argument("--sizes", **positions, default=range(3), help="0 is the smallest")
    parser.add_argument("--replays", **positions, default=range(3), help="0 is the shortest")
    parser.add_argument("--again", action="store_true", help="discard the saved results")
    parser.add_argument("--output", type=Path, default=RESULTS)
    options = parser.parse_args()
    is_resumed = options.output.exists() and not options.again
    rows: list[Row] = json.loads(options.output.read_text())["runs"] if is_resumed else []
    with shared_cluster() as kubernetes, tempfile.TemporaryDirectory() as folder:
        for name in options.documents:
            done = {(row["size"], row["replay"]) for row in rows if row["documents"] == name}
            cases = {(size, replay) for size in options.sizes for replay in options.replays} - done
            if not cases:
                continue
            namespace = f"bench-{secrets.token_hex(3)}"
            kubernetes.make_namespace(namespace)
            try:
                with backup_env(
                    kubernetes, namespace, Path(folder, name), storage={"size": "4Gi"}
                ) as env:
                    for row in run_cases(GrowingCluster(env, KINDS[name]), name, list(cases)):
                        rows.append(row)
                        result = results.origin() | {"runs": rows}
                        options.output.write_text(json.dumps(result, indent=2) + "\n")
                        print(summary(row), flush=True)
            finally:
                kubernetes.kubectl("delete", "namespace", namespace, "--wait=false")


def summary(row: Row) -> str:
    """Return the line that reports one case."""
    return (
        f"{row['documents']} documents, size {row['size']}, replay {row['replay']}:"
        f" estimated {row['estimate_s']} s, took {row['actual_s']} s,"
        f" ratio {row['estimate_s'] / row['actual_s']:.2f}, load average {row['load_average']}"
    )


if __name__ == "__main__":
    main()
