"""An installation from the single-file manifest, followed by every file in `examples/`."""

import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
import yaml

from devcluster import deploy, release
from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.paths import REPOSITORY
from support.e2e.backups import backup_store
from support.yaml_text import load_yaml_documents

# The manifest's admission policies protect the PVCs of every namespace.
pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone]

EXAMPLES = REPOSITORY / "examples"
PLACEHOLDERS = dict(
    re.findall(r"^\| `(.+?)` \| `(.+?)` \|", (EXAMPLES / "README.md").read_text(), re.MULTILINE)
)
TIMEOUT_S = 400.0


@pytest.fixture
def operator(kubernetes: Cluster, namespace: str) -> Iterator[None]:
    """The operator of the single-file manifest, confined to the test's namespace.

    Other tests run operators of their own, so this one must not manage every namespace.
    """
    repository, _, tag = kubernetes.images[release.NAME].rpartition(":")
    text = release.manifest(repository.rpartition("/")[0], tag)
    objects = load_yaml_documents(text)
    for each in objects:
        if each["kind"] == "Deployment":
            pod = each["spec"]["template"]["spec"]
            pod["containers"][0]["args"].append(f"--namespace={namespace}")
    removable = [each for each in objects if each["kind"] != "CustomResourceDefinition"]
    try:
        kubernetes.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(objects))
        where = ("-n", release.NAMESPACE, f"deployment/{release.NAME}")
        kubernetes.kubectl("rollout", "status", *where, "--timeout=120s", seconds_max=130)
        yield
    finally:
        delete = ("delete", "--ignore-not-found", "--wait=false", "-f", "-")
        kubernetes.kubectl(*delete, stdin=yaml.safe_dump_all(removable))


@pytest.mark.usefixtures("operator")
def test_every_example_works_with_only_its_placeholders_replaced(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    orders = deploy.Database(kubernetes, namespace)

    def apply(file: str, value: str = "") -> list[Json]:
        text = (EXAMPLES / file).read_text()
        if file in PLACEHOLDERS:
            assert PLACEHOLDERS[file] in text
            text = text.replace(PLACEHOLDERS[file], value)
        kubernetes.kubectl("apply", "-n", namespace, "-f", "-", stdin=text)
        return [each for each in load_yaml_documents(text) if "fauna.dev" in each["apiVersion"]]

    def settled(kind: str, name: str) -> Json | None:
        status: Json = kubernetes.get(kind, name, namespace).get("status", {})
        ended = "True" in (deploy.condition(status, each) for each in ("Ready", "Stalled"))
        return status if ended else None

    def await_status(manifest: Json) -> Json:
        kind, name = manifest["kind"], manifest["metadata"]["name"]
        what = f"{kind} {name}"
        return wait_for(what, partial(settled, kind, name), seconds_max=TIMEOUT_S, every=1)

    with backup_store(kubernetes, namespace, tmp_path) as server:
        server.url("backups")
        # test_standby.py applies standby.yaml, which needs a second namespace.
        separate = {"quorum-loss.yaml", "role-change.yaml", "standby.yaml"}
        files = sorted({path.name for path in EXAMPLES.glob("*.yaml")} - separate)
        for manifest in [each for file in files for each in apply(file, server.endpoint)]:
            status = await_status(manifest)
            assert "True" == deploy.condition(status, "Ready"), deploy.describe(status)
            print(manifest["kind"], manifest["metadata"]["name"], "is Ready")

        [recovery] = apply("quorum-loss.yaml")
        status = await_status(recovery)
        assert ("Failed", True) == (status["phase"], "leader" in status["message"])

        [failover] = apply("role-change.yaml")
        status = await_status(failover)
        assert ("Failed", True) == (status["phase"], "requires a standby" in status["message"])
    assert kubernetes.images["faunadb"] == orders.status()["image"]
