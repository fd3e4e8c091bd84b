"""A CA rotation under load, with the commands of the TLS guide."""

import base64
import re
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database
from devcluster.paths import REPOSITORY
from fauna_operator import pki
from support.e2e.backups import BackupEnv, backup_env
from support.e2e.members import Members
from support.e2e.sessions import connect
from support.e2e.terminal import Terminal
from support.e2e.topology import Topology
from support.e2e.workload import Workload
from support.process.driver_load import driver_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

PAGE = (REPOSITORY / "docs/how-to/tls.md").read_text()
ROTATE, ROTATE_IMMEDIATELY = re.findall(r"^kubectl fauna .*rotate-ca.*$", PAGE, re.MULTILINE)


def published(database: Database) -> tuple[str, ...]:
    """Return the fingerprints of the CAs in the ConfigMap."""
    return pki.fingerprints(Path(database.ca_file() or "").read_bytes())


def in_key_secret(database: Database) -> tuple[str, ...]:
    """Return the fingerprints of the CAs in a Secret of the example FaunaDatabase."""
    path = f"/api/v1/namespaces/{database.namespace}/secrets/shop-storefront"
    return pki.fingerprints(base64.b64decode(database.cluster.api.get(path)["data"]["ca.crt"]))


def assert_backups_work(env: BackupEnv) -> None:
    """Check that the archiver reads a new write, and that a backup completes."""
    with connect(env.database) as client:
        written_at = client.run("T.create({}).id").txn_ts
    name = env.unique_name("rotated")
    env.backup(name)
    Topology(env.database).await_true(
        "the archiver", lambda: env.archive_status().get("archived_ts", 0) >= written_at
    )
    assert "Completed" == env.await_phase(name, "Completed", "Failed")["phase"]


def test_rotation_fails_no_request(kubernetes: Cluster, namespace: str, tmp_path: Path) -> None:
    with backup_env(kubernetes, namespace, tmp_path) as env:
        database, topology = env.database, Topology(env.database)
        terminal, members = Terminal(database, tmp_path), Members(database)
        kubernetes.kubectl("apply", "-n", namespace, "-f", f"{REPOSITORY}/examples/database.yaml")
        env.archive(enabled=True)
        env.await_database()
        with connect(database) as client:
            client.query('Collection.create({ name: "T" })')
        [old], before = published(database), (members.uids(), members.restarts())

        # A client that has loaded only the old CA keeps working during the publish period.
        url, secret, stale = database.endpoint(), database.secret(), tmp_path / "old.crt"
        stale.write_bytes(Path(database.ca_file() or "").read_bytes())
        with driver_load(url, secret, "T.create({}).id", (200,), str(stale)) as before_switch:
            code, output = terminal.run(ROTATE)
        assert (0, True) == (code, "restart every client before" in output)
        new = database.status()["tls"]["rotation"]["newCAFingerprint"]
        assert (old, new) == published(database) == in_key_secret(database)
        host, port = url.removeprefix("https://").split(":")
        assert deploy.responds(host, int(port), str(stale))

        # Clients that have loaded both CAs keep working, also on new connections.
        both = tmp_path / "both.crt"
        both.write_bytes(Path(database.ca_file() or "").read_bytes())
        with (
            Workload([url], secret, ca_file=str(both), clients=1) as workload,
            driver_load(url, secret, "T.create({}).id", (200,), str(both)) as during_switch,
        ):

            def is_finished() -> bool:
                assert deploy.responds(host, int(port), str(both), timeout_s=30)
                return "rotation" not in database.status()["tls"]

            tls = {"caRotation": {"publishPeriod": "0s"}}
            kubernetes.api.merge(database.path, {"spec": {"tls": tls}})
            wait_for("the rotation", is_finished, seconds_max=300, every=0.5)
        workload.assert_linearizable(acknowledged_min=50)
        assert [] == workload.client_failures()
        for result in (*before_switch.values(), *during_switch.values()):
            assert ([], True) == (result.errors, result.succeeded > 0)
        assert (new,) == published(database)
        assert not deploy.responds(host, int(port), str(stale))

        kubernetes.api.merge(database.path, {"spec": {"tls": {"caRotation": None}}})
        code, output = terminal.run(ROTATE_IMMEDIATELY)

        assert (0, True) == (code, "the CA is replaced" in output)
        [newest] = published(database)
        assert newest not in (old, new)
        topology.await_true("the key's Secret", lambda: (newest,) == in_key_secret(database))
        assert before == (members.uids(), members.restarts())
        assert_backups_work(env)


def test_lost_ca_is_replaced_with_the_command_of_the_runbook(
    installed: Database, tmp_path: Path
) -> None:
    runbook = (REPOSITORY / "docs/runbooks/FaunaTLSNotReady.md").read_text()
    [command] = re.findall(r"kubectl fauna .*rotate-ca.*", runbook)
    installed.create(deploy.manifest(installed.cluster))
    installed.await_ready()
    topology, members = Topology(installed), Members(installed)
    with connect(installed) as client:
        client.query('Collection.create({ name: "T" })')
    old, before = published(installed), (members.uids(), members.restarts())

    installed.cluster.kubectl("delete", "secret", "orders-ca", "-n", installed.namespace)
    topology.await_true("the report", lambda: "rotate-ca" in str(installed.status()["conditions"]))
    command = command.replace("NAMESPACE", "shop").replace("NAME", "orders")
    code, output = Terminal(installed, tmp_path).run(command)

    assert (0, True) == (code, "the CA is replaced" in output)
    topology.await_stable(3)
    assert old != published(installed)
    assert before == (members.uids(), members.restarts())
    with connect(installed) as client:
        client.query("T.create({})")
