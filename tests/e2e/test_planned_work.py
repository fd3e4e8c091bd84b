"""A backup, scaling and a restore in place report no fault, and restart no other pod."""

import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.deploy import Database
from support.e2e.backups import STORE_REF, BackupEnv, backup_store, take_retained_backup
from support.e2e.documents import assert_documents_intact, fill
from support.e2e.lost_writes import Writers
from support.e2e.restores import Restores
from support.e2e.topology import FAST_UPDATES, Topology
from support.k8s.reported_faults import reported_faults

pytestmark = pytest.mark.e2e

MEGABYTES = 1
WRITES = 20
POLL_S = 0.25


class Timeline:
    """Polls a cluster's status and pods, and prints their changes."""

    def __init__(self, database: Database, writers: Writers) -> None:
        self.faults: set[str] = set()
        self.archivers: set[str] = set()  # container IDs, which change with every restart
        self.pod_counts: set[tuple[int, int, int]] = set()  # incarnation, voters and member pods
        self._database = database
        self._writers = writers
        self._facts: dict[str, object] = {}

    @contextmanager
    def of(self, work: str) -> Iterator[None]:
        """Record the block, and the first writes after it."""
        print(f"\n{work}")
        stopped = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            polling = pool.submit(self._poll, stopped)
            try:
                yield
                self._writers.run_until(writes=WRITES)
            finally:
                stopped.set()
        print(f"{work}: at most {polling.result():.1f} s without writes")

    def _poll(self, stopped: threading.Event) -> float:
        """Return the longest time without an acknowledged write, in seconds."""
        started_s = written_s = time.monotonic()
        writes = 0
        pause_s = 0.0
        while not stopped.wait(POLL_S):
            now_s = time.monotonic()
            pause_s = max(pause_s, now_s - written_s)
            if writes != len(self._writers.acknowledged):
                writes = len(self._writers.acknowledged)
                written_s = now_s
            facts = self._observe()
            for name in {**self._facts, **facts}:
                if facts.get(name) != self._facts.get(name):
                    print(f"{now_s - started_s:6.1f} s  {name}: {facts.get(name, 'gone')}")
            self._facts = facts
        return pause_s

    def _observe(self) -> dict[str, object]:
        database = self._database
        status = database.status()
        self.faults.update(reported_faults(status))
        self.pod_counts.add((status["incarnation"], status["voters"], status["replicas"]))
        facts = {name: status.get(name) for name in ("phase", "voters", "recovery")}
        facts |= {c["type"]: f"{c['status']} {c['reason']}" for c in status["conditions"]}
        for pod in database.cluster.api.items(f"/api/v1/namespaces/{database.namespace}/pods"):
            is_ready = deploy.condition(pod["status"], "Ready") == "True"
            facts[pod["metadata"]["name"]] = "Ready" if is_ready else pod["status"]["phase"]
            if pod["metadata"]["labels"].get("fauna.dev/component") == "archive":
                containers = pod["status"].get("containerStatuses", ())
                self.archivers.update(c["containerID"] for c in containers if "containerID" in c)
        return facts


def warnings(database: Database) -> set[str]:
    """Return the Warning events of the namespace's custom resources."""
    path = f"/apis/events.k8s.io/v1/namespaces/{database.namespace}/events"
    return {
        f"{event['reason']}: {event['note']}"
        for event in database.cluster.api.items(path)
        if event["type"] == "Warning" and event["regarding"]["kind"].startswith("Fauna")
    }


@pytest.fixture
def backups(installed: Database, kubernetes: Cluster, tmp_path: Path) -> Iterator[BackupEnv]:
    """A recoverable cluster of three members with a log archive."""
    settings: Json = {**STORE_REF, "archive": {"enabled": True}}
    with backup_store(kubernetes, installed.namespace, tmp_path) as server:
        installed.create(deploy.manifest(kubernetes, updateStrategy=FAST_UPDATES, backup=settings))
        installed.await_ready()
        fill(installed, MEGABYTES)
        env = BackupEnv(installed, server)
        env.await_condition("Recoverable", "Archiving")
        yield env


def test_planned_work_reports_no_fault_and_keeps_the_archiver(backups: BackupEnv) -> None:
    database = backups.database
    topology = Topology(database)
    restores = Restores(database)
    earlier_warnings = warnings(database)

    with Writers(database, is_paced=True) as writers:
        timeline = Timeline(database, writers)
        with timeline.of("backup"):
            backup = take_retained_backup(backups, "planned")
        with timeline.of("restore in place"):
            restores.create("back", {"backupRef": {"name": backup}})
            assert "Completed" == restores.await_phase("back", "Completed", "Failed")["phase"]
            backups.await_condition("Recoverable", "Archiving")
        for count in (5, 3):
            with timeline.of(f"scaling to {count}"):
                topology.scale(count)
                topology.await_stable(count)
    last_ts = max(writers.acknowledged.values())
    topology.await_true(
        "the archive to have the last write",
        lambda: backups.archive_status().get("archived_ts", 0) >= last_ts,
    )

    new_warnings = warnings(database) - earlier_warnings
    print(f"{timeline.faults=}\n{new_warnings=}\n{len(timeline.archivers)=}")
    assert set() == timeline.faults
    assert set() == new_warnings
    assert 1 == len(timeline.archivers)
    assert {(2, 1, 3), (2, 3, 5)} <= timeline.pod_counts, "all pods exist before a promotion"
    assert_documents_intact(database, MEGABYTES)
