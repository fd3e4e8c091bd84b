"""The recovery time target under a steady write load, with a real S3 server.

The data grows with every write, because even an overwritten document stays for longer than the
test lasts. No backup can shorten that part of a restore, so the test raises the target with it.
"""

import base64
import os
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest

from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from fauna_client import Client
from fauna_operator.model.api.units import seconds
from support.e2e.backups import TIMEOUT_S, BackupEnv, backup_env
from support.e2e.sessions import connect
from support.e2e.terminal import Terminal

# Other tests would change the measured speed, from which the test derives its target.
pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone]

ROOM_S = 30  # between the time directly after a backup and the target
TEXT_BYTES = 100_000
FIRST_DOCUMENTS = 1000  # The restore of fewer would not measure the speed of this machine.
PAUSE_S = 0.05  # between two writes


def set_target(env: BackupEnv, target: str) -> None:
    env.cluster.api.merge(env.database.path, {"spec": {"backup": {"recoveryTimeTarget": target}}})


def recovery_time(env: BackupEnv) -> Json:
    found: Json = env.database.status()["backup"].get("recoveryTime", {})
    return found


def automatic_backups(env: BackupEnv) -> dict[str, str]:
    """Return the phase of each automatic backup."""
    selector = "labelSelector=fauna.dev/component=automatic-backup"
    found = env.cluster.api.items(f"{env.path('faunabackups')}?{selector}")
    return {each["metadata"]["name"]: each.get("status", {}).get("phase", "") for each in found}


def write(client: Client) -> None:
    text = base64.b64encode(os.urandom(TEXT_BYTES * 3 // 4)).decode()
    client.query("Load.create({text: text}).id", text=text)


def write_steadily(env: BackupEnv, stopped: threading.Event) -> None:
    with connect(env.database) as client:
        while not stopped.wait(PAUSE_S):
            write(client)


def last_recovery_time_before(env: BackupEnv, backup: str, writer: Future[None]) -> Json:
    """Keep `ROOM_S` for the replay until `backup` has completed. Return the last earlier status."""
    earlier: list[Json] = []

    def has_completed() -> bool:
        assert not writer.done(), writer.exception()
        current = recovery_time(env)
        if current["measuredBy"] == backup:
            return True
        earlier.append(current)
        target = f"{int(seconds(current['afterBackup'])) + ROOM_S}s"
        if current["target"] != target:
            set_target(env, target)
        return False

    wait_for(f"FaunaBackup {backup}", has_completed, seconds_max=TIMEOUT_S, every=1)
    return earlier[-1]


def test_target_holds_across_automatic_backups(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    with backup_env(kubernetes, namespace, tmp_path / "s3", replicas=1) as env:
        with connect(env.database) as client:
            client.query('Collection.create({name: "Load"}).name')
            for _ in range(FIRST_DOCUMENTS):
                write(client)
        env.archive(enabled=True)
        first_time = env.database.status()["backup"]["firstRecoverableTime"]
        set_target(env, "1s")
        env.await_condition("BackupHealthy", "RecoveryTimeUnreachable")
        assert {"orders-auto-1": "Completed"} == automatic_backups(env), "it has measured a restore"

        stopped = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(write_steadily, env, stopped)
            try:
                for name in ("orders-auto-2", "orders-auto-3", "orders-auto-4"):
                    peak = last_recovery_time_before(env, name, writer)
                    print(f"before {name}: {peak}")
                    assert seconds(peak["estimate"]) <= seconds(peak["target"])
            finally:
                stopped.set()

        for name in ("orders-auto-1", "orders-auto-2"):
            env.await_gone(name)
        assert {"orders-auto-3", "orders-auto-4"} <= automatic_backups(env).keys()
        assert first_time == env.database.status()["backup"]["firstRecoverableTime"]
        _, shown = Terminal(env.database, tmp_path).run("kubectl fauna -n shop status orders")
        assert "A restore now would take about" in shown
