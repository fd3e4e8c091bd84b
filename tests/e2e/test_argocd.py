"""The life of every kind under a real Argo CD, with the configuration of `how-to/install.md`.

The Application has a PostSync hook, so each sync waits until all of its resources are healthy.
"""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from devcluster import deploy
from devcluster.api import Json
from devcluster.cluster import FAUNA_KINDS, Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database, condition, exists
from devcluster.paths import REPOSITORY
from devcluster.progress import stage
from fauna_client import Client
from support.e2e.argocd import TIMEOUT_S, Application, argo_cd, commit, create_application
from support.e2e.backups import backup_store, storage_spec
from support.e2e.releases import CHART, NAME, Release
from support.health_checks import kstatus, manual_example

# It runs alone, because its Application owns the CRDs.
pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone]

ORDERS = {"clusterRef": {"name": "orders"}}
STORE = {"storeRef": {"name": "bucket"}}
TOO_EARLY = "2020-01-01T00:00:00Z"
HOOK = {
    "apiVersion": "v1",
    "kind": "ConfigMap",
    "metadata": {"name": "smoke-test", "annotations": {"argocd.argoproj.io/hook": "PostSync"}},
}


class Shop:
    """The resources in the repository of the manual's second Application, by name."""

    def __init__(self, cluster: Cluster, namespace: str, repository: Path) -> None:
        self.cluster = cluster
        self.namespace = namespace
        self.orders = Database(cluster, namespace)
        self.resources: dict[str, Json] = {}
        self.folder = repository / "shop"
        self.folder.mkdir(parents=True)
        self._write("kustomization.yaml", manual_example("configMapGenerator"))
        self._write("fauna-references.yaml", manual_example("nameReference"))
        self._write("resources.yaml", HOOK)
        (self.folder / "main.fsl").write_text("collection Product {}\n")
        revision = commit(repository)
        manifest = manual_example("path: shop")
        self.application = create_application(cluster, namespace, manifest, repository)
        self.application.await_sync(revision)

    def _write(self, name: str, *documents: Json) -> None:
        (self.folder / name).write_text(yaml.safe_dump_all(documents))

    def declare(self, kind: str, name: str, /, **spec: Any) -> None:
        header = {"apiVersion": "fauna.dev/v1beta1", "kind": kind}
        self.resources[name] = {**header, "metadata": {"name": name}, "spec": spec}

    def declare_cluster(self, name: str, **spec: Any) -> None:
        self.resources[name] = deploy.manifest(self.cluster, "single", name=name, **spec)

    def change(self, name: str, **spec: Any) -> None:
        self.resources[name]["spec"] |= spec

    def push(self) -> str:
        self._write("resources.yaml", HOOK, *self.resources.values())
        return self.application.push()

    def sync(self, what: str) -> None:
        """Push a commit, and wait until both Argo CD and kstatus accept its result."""
        with stage(what):
            self.application.await_sync(self.push())
            wait_for("kstatus to agree", self._is_current, seconds_max=TIMEOUT_S, every=1)

    def _is_current(self) -> bool:
        declared = [each for each in self.all_live() if each["metadata"]["name"] in self.resources]
        return ["Current"] * len(self.resources) == kstatus(declared)

    def confirm(self, name: str) -> None:
        """Push a request, and then the code that Argo CD shows for it."""
        self.push()
        message = self.application.await_degraded(name)
        code = self.live(name)["status"]["consent"]["code"]
        assert code in message
        self.change(name, confirm=code)
        self.sync(f"confirming {name}")
        assert "Completed" == self.live(name)["status"]["phase"]

    def live(self, name: str) -> Json:
        return self.cluster.get(self.resources[name]["kind"], name, self.namespace)

    def all_live(self, kinds: str = FAUNA_KINDS, *options: str) -> list[Json]:
        listed = self.cluster.kubectl("get", kinds, *options, "-n", self.namespace, "-o", "json")
        items: list[Json] = json.loads(listed)["items"]
        return items

    def query(self, fql: str, cluster: str = "orders") -> Any:
        database = Database(self.cluster, self.namespace, cluster)
        with Client(
            endpoints=[database.endpoint()],
            secret=f"{database.secret()}:shop:admin",
            ca_file=database.ca_file(),
            query_timeout=60,
        ) as client:
            return client.query(fql)


@pytest.fixture
def operator(kubernetes: Cluster, namespace: str, tmp_path: Path) -> Iterator[Application]:
    """The manual's Application for the chart, synced by a running Argo CD."""
    repository = tmp_path / "fauna"
    shutil.copytree(CHART, repository / CHART.relative_to(REPOSITORY))
    revision = commit(repository)
    manifest = manual_example("path: charts/fauna-operator")
    image, _, tag = kubernetes.images[NAME].rpartition(":")
    values = {"image": {"repository": image, "tag": tag}, "watchNamespaces": [namespace]}
    manifest["spec"]["source"]["helm"]["valuesObject"] |= values
    try:
        with argo_cd(kubernetes, namespace, tmp_path / "argocd"):
            application = create_application(kubernetes, namespace, manifest, repository)
            with stage("installing the chart"):
                application.await_sync(revision)
            yield application
    finally:
        Release(kubernetes, namespace, tmp_path).clean_up()


def test_every_kind_is_managed_without_a_blocked_sync_or_drift(
    kubernetes: Cluster, namespace: str, operator: Application, tmp_path: Path
) -> None:
    with backup_store(kubernetes, namespace, tmp_path / "s3") as server:
        shop = Shop(kubernetes, namespace, tmp_path / "shop")
        create(shop, storage_spec(server))
        pause(shop)
        change_the_schema(shop)
        restore(shop)
        scale_and_update(shop)
        correct_a_bootstrap_source(shop)
        fail_over(shop)
        kinds = {f"{each['kind'].lower()}s" for each in shop.resources.values()}
        assert set(FAUNA_KINDS.split(",")) == kinds
        delete(shop)
    uninstall(operator, namespace)


def create(shop: Shop, bucket: Json) -> None:
    shop.declare("FaunaObjectStore", "bucket", **bucket)
    shop.declare_cluster("orders", backup={**STORE, "archive": {"enabled": True}})
    schema = {"configMapRef": {"name": "shop-schema"}}
    keys = [{"name": "server", "role": "server"}]
    shop.declare("FaunaDatabase", "shop", **ORDERS, name="shop", schema=schema, keys=keys)
    shop.declare("FaunaScheduledBackup", "yearly", schedule="0 3 1 7 *", template={"spec": ORDERS})
    shop.sync("creating")
    shop.query('Product.create({name: "lamp"})')


def scale_and_update(shop: Shop) -> None:
    shop.change("orders", replicas=3)
    shop.sync("scaling up")
    assert 3 == shop.orders.status()["voters"]

    shop.change("orders", replicas=1, storage={"size": "2Gi"})
    shop.sync("scaling down and expanding")
    assert (1, "2Gi") == (shop.orders.status()["voters"], shop.orders.status()["volumeSize"])

    shop.resources["orders"]["spec"]["resources"]["limits"]["memory"] = "600Mi"
    shop.sync("updating")
    (pod,) = shop.orders.pods()
    assert "600Mi" == pod["spec"]["containers"][0]["resources"]["limits"]["memory"]


def change_the_schema(shop: Shop) -> None:
    (shop.folder / "main.fsl").write_text("collection Product {}\ncollection Review {}\n")
    shop.declare("FaunaBackup", "first", **ORDERS, deletionPolicy="Delete")
    shop.sync("changing the schema and taking a backup")
    assert 0 == shop.query("Review.all().count()")


def pause(shop: Shop) -> None:
    shop.change("orders", paused=True)
    shop.change("yearly", paused=True)
    shop.sync("pausing")
    assert "Paused" == shop.orders.status()["phase"]

    shop.change("orders", paused=False, hibernated=True)
    shop.change("yearly", paused=False)
    shop.sync("hibernating")
    assert [] == shop.orders.pods()
    await_suspended(shop, "shop")

    del shop.resources["orders"]["spec"]["hibernated"]
    shop.sync("resuming")
    assert 1 == shop.query("Product.all().count()")


def await_suspended(shop: Shop, name: str) -> None:
    wait_for(
        f"{name} to be suspended",
        lambda: condition(shop.live(name)["status"], "Suspended") == "True",
        seconds_max=TIMEOUT_S,
        every=1,
    )


def restore(shop: Shop) -> None:
    shop.query("Product.all().forEach(product => product.delete())")
    target = {"inPlace": {**ORDERS, "safetyBackup": False}}
    source = {**STORE, "targetTime": TOO_EARLY}
    shop.declare("FaunaRestore", "mistyped", source=source, target=target)
    shop.push()
    assert "not_recoverable" in shop.application.await_degraded("mistyped")
    assert 1 == len(shop.all_live("pods", "-l", "job-name=mistyped-validate"))

    del shop.resources["mistyped"]
    shop.declare("FaunaRestore", "undo", source={"backupRef": {"name": "first"}}, target=target)
    shop.confirm("undo")
    assert 1 == shop.query("Product.all().count()")


def correct_a_bootstrap_source(shop: Shop) -> None:
    source = {"backupRef": {"name": "first"}}
    shop.declare_cluster("copy", bootstrap={"source": {**source, "targetTime": TOO_EARLY}})
    shop.push()
    assert "before_backup" in shop.application.await_degraded("copy")

    shop.change("copy", bootstrap={"source": source})
    shop.sync("correcting the source of a new cluster")
    assert 1 == shop.query("Product.all().count()", "copy")
    del shop.resources["copy"]


def fail_over(shop: Shop) -> None:
    west = {"clusterRef": {"name": "west"}}
    source = {**STORE, "clusterName": f"{shop.namespace}/orders"}
    shop.declare_cluster("west", standby={"source": source})
    shop.declare("FaunaDatabase", "shop-west", **{**shop.resources["shop"]["spec"], **west})
    shop.sync("adding a standby")
    await_suspended(shop, "shop-west")

    shop.change("orders", hibernated=True)
    shop.sync("stopping the primary")
    shop.declare("FaunaRoleChange", "failover", **west, operation="Failover")
    shop.confirm("failover")
    assert "Primary" == shop.live("west")["status"]["role"]


def delete(shop: Shop) -> None:
    volumes = {each["metadata"]["uid"] for each in shop.all_live("pvc")}
    declared = set(shop.resources)
    shop.resources.clear()

    shop.sync("deleting")

    assert not declared & {each["metadata"]["name"] for each in shop.all_live()}
    assert volumes == {each["metadata"]["uid"] for each in shop.all_live("pvc")}


def uninstall(operator: Application, namespace: str) -> None:
    """The chart has not drifted either, and its CRDs outlast both pruning and deletion."""
    cluster = operator.cluster
    operator.await_sync(operator.status()["sync"]["revision"])
    values = {"helm": {"valuesObject": {"crds": {"install": False}, "replicas": 1}}}
    cluster.api.merge(operator.path, {"spec": {"source": values}})
    # One replica has no disruption budget, so its removal shows that this sync has pruned.
    operator.await_status("the sync without CRDs", lambda status: "Pruned" in str(status))

    finalizers = ["resources-finalizer.argocd.argoproj.io"]
    cluster.api.merge(operator.path, {"metadata": {"finalizers": finalizers}})
    cluster.kubectl("delete", "application", NAME, "-n", namespace, seconds_max=TIMEOUT_S)

    assert not exists(cluster, f"/apis/apps/v1/namespaces/{namespace}/deployments/{NAME}")
    cluster.kubectl("get", FAUNA_KINDS, "-n", namespace)
