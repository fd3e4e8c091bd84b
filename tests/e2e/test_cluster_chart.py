"""The chart fauna-cluster, with the commands of the README and of its guide."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import run, wait_for
from devcluster.deploy import REQUESTS, Database
from devcluster.failures import CommandFailed
from devcluster.paths import REPOSITORY
from support.e2e.backups import BUCKET, host_addresses
from support.e2e.releases import NAME, Release
from support.e2e.terminal import install_programs
from support.manual import commands, manifests
from support.s3 import S3Server, s3_server

pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone]  # It owns the CRDs.

SECTION = "README.md", "Run it on Kubernetes"
GUIDE = "docs/how-to/create-cluster.md"
_BUILD, PREPARE, INSTALL, DELETE, RECOVER = commands(*SECTION)
REBIND, INSTALL_AGAIN, LIST_ITEMS = RECOVER.splitlines()
TIMEOUT_S = 1200.0


@dataclass(frozen=True)
class User:
    """A reader of the manual, in a folder with the charts and `orders.yaml`."""

    operator: Release
    database: Database
    server: S3Server

    def run(self, script: str) -> str:
        """Run commands of the manual with this test's namespaces, images and credentials."""
        folder, credentials = self.operator.folder, self.server.credentials
        repository, _, tag = self.operator.cluster.images[NAME].rpartition(":")
        for pattern, replacement in {
            r"(-n |namespace[ /]|\{)shop\b": rf"\g<1>{self.database.namespace}",
            "fauna-system": self.operator.namespace,
            r"\bKEY_ID": (credentials / "access-key-id").read_text().strip(),
            r"\bSECRET_KEY": (credentials / "secret-access-key").read_text().strip(),
            # The fixture has applied the CRDs with kubectl.
            r"\$REGISTRY/fauna-operator": f"{repository} --set-string image.tag={tag}"
            " --set replicas=1 --take-ownership",
        }.items():
            script = re.sub(pattern, replacement, script)
        environment = self.operator.environment
        environment["PATH"] = f"{folder}:{environment['PATH']}"
        print(f"{datetime.now(UTC):%T} $ {script}", flush=True)
        output = run(
            *("bash", "-euc", script), environment=environment, folder=folder, seconds_max=TIMEOUT_S
        )
        print(output, flush=True)
        return output

    def set_values(self, **values: Json) -> None:
        path = self.operator.folder / "orders.yaml"
        path.write_text(json.dumps(json.loads(path.read_text()) | values))

    def order(self, item: str) -> None:
        self.run(f"""kubectl fauna -n shop shell orders 'Order.create({{ item: "{item}" }}).id'""")

    def items(self) -> list[str]:
        return json.loads(self.run(LIST_ITEMS))

    def backups(self) -> set[Path]:
        return set(Path(self.server.data, BUCKET).rglob("manifest.json"))

    def await_archive(self) -> None:
        """Wait until the bucket has every write so far."""
        now = datetime.now(UTC)

        def is_archived() -> bool:
            last = self.database.status().get("backup", {}).get("lastRecoverableTime")
            return last is not None and datetime.fromisoformat(last) > now

        wait_for("the archive", is_archived, seconds_max=TIMEOUT_S)

    def destroy_volumes(self) -> None:
        cluster = self.database.cluster
        for volume in cluster.api.items("/api/v1/persistentvolumes"):
            if volume["spec"].get("claimRef", {}).get("namespace") == self.database.namespace:
                cluster.kubectl("delete", "pv", volume["metadata"]["name"], "--wait=false")


@pytest.fixture
def user(kubernetes: Cluster, namespace: str, tmp_path: Path) -> Iterator[User]:
    """The cluster has one small member at first, because all nodes share this machine."""
    install_programs(kubernetes, tmp_path)
    (tmp_path / "charts").symlink_to(REPOSITORY / "charts")
    listen, address = host_addresses(kubernetes)
    with s3_server(tmp_path, host=listen) as local:
        server = replace(local, host=address)
        server.url(BUCKET)
        [values] = manifests(*SECTION)
        values["objectStore"]["s3"] |= {
            "bucket": BUCKET,
            "region": "us-east-1",
            "endpoint": server.endpoint,
        }
        resources = {"requests": REQUESTS, "limits": {"memory": "512Mi"}}
        values["cluster"] = {"replicas": 1, "storage": {"size": "1Gi"}, "resources": resources}
        (tmp_path / "orders.yaml").write_text(json.dumps(values))
        operator = Release(kubernetes, namespace, tmp_path)
        found = User(operator, Database(kubernetes, f"{namespace}-shop"), server)
        try:
            yield found
        finally:
            operator.clean_up()
            kubernetes.kubectl(
                "delete", "namespace", f"{namespace}-shop", "--wait=false", "--ignore-not-found"
            )
            found.destroy_volumes()


def test_data_survives_an_uninstall_its_namespace_and_its_volumes(user: User) -> None:
    """Each step leaves the cluster with a write that the next one must not lose."""
    [declared] = manifests(GUIDE, "Add databases")
    declared["databases"]["store"]["deletionPolicy"] = "Delete"
    user.set_values(**declared)
    in_store = "kubectl fauna -n shop shell orders --database store"
    user.run(PREPARE)
    user.run("kubectl label namespace shop pod-security.kubernetes.io/enforce=restricted")

    assert "The data is PROTECTED" in user.run(INSTALL)
    assert "and read it back" in user.run("helm test orders -n shop --logs")
    assert ["store"] == json.loads(
        user.run("kubectl fauna -n shop shell orders 'Database.all().map(.name).toArray()'")
    )
    user.run(f"""{in_store} 'Product.create({{ name: "cup" }}).id'""")
    with pytest.raises(CommandFailed, match="would stop its backups"):
        user.run("helm upgrade orders charts/fauna-cluster -n shop --set cluster.replicas=3")

    first_id, backups = user.database.status()["clusterID"], user.backups()
    user.run("".join(commands(GUIDE, "Uninstall")))
    user.run(INSTALL_AGAIN)
    assert first_id == user.database.status()["clusterID"]
    assert ["tea"] == user.items()
    assert set() < backups <= user.backups()

    user.order("milk")
    user.run(DELETE)
    user.run(PREPARE)
    user.run(INSTALL_AGAIN.partition(" --wait")[0])
    wait_for(
        "the cluster to wait for its volumes instead of restoring a backup",
        lambda: "UnclaimedVolumes" in str(user.database.status()),
        seconds_max=TIMEOUT_S,
    )
    user.run("".join(commands(GUIDE, "Uninstall")))
    user.run(f"{REBIND}\n{INSTALL_AGAIN}")
    assert first_id == user.database.status()["clusterID"]
    assert ["tea", "milk"] == user.items()

    user.order("sugar")
    user.await_archive()
    user.run(DELETE)
    user.destroy_volumes()
    user.run(PREPARE)
    user.run(INSTALL_AGAIN)
    assert first_id != user.database.status()["clusterID"]
    assert ["tea", "milk", "sugar"] == user.items()
    assert "1\n" == user.run(f"{in_store} 'Product.all().count()'")

    user.run("".join(commands(GUIDE, "Scale and change the cluster")).replace("=5", "=3"))
    assert 3 == user.database.status()["voters"]
    assert "and read it back" in user.run("helm test orders -n shop --logs")

    *_, preview = commands("docs/how-to/troubleshoot.md", "Find the cause")
    assert "not found" not in user.run(preview.replace("OPERATOR_NAMESPACE", "fauna-system"))
