"""The Helm chart: install, upgrade, uninstall, leader election and admission policies."""

import json
import os
import re
import shutil
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from devcluster import deploy
from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import run, wait_for
from devcluster.deploy import Database, exists
from devcluster.failures import CommandFailed
from devcluster.paths import REPOSITORY
from devcluster.tool_versions import HELM, HELM_3, KUBECONFORM, KUBERNETES_VERSION, Recipe
from devcluster.tools import ensure, program
from fauna_operator.manager.leader_election import LeaseTimings
from kind_test_helpers.faults import Faults
from support.e2e.markers import local_provider_only
from support.e2e.members import Members
from support.e2e.prometheus import dashboard_queries
from support.e2e.releases import (
    CHART,
    NAME,
    TIMEOUT_S,
    Release,
    await_leader,
    await_metric,
    installed_release,
)
from support.yaml_text import load_yaml, load_yaml_documents

pytestmark = pytest.mark.e2e

CRD = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/faunaclusters.fauna.dev"
VARIANTS = [
    (),
    ("watchAllNamespaces=true",),
    ("watchNamespaces[0]=default", "rbac.nodes=false", "replicas=1"),
    ("monitoring.dashboard=true", "crds.install=false"),
]


@pytest.fixture
def release(kubernetes: Cluster, namespace: str, tmp_path: Path) -> Iterator[Release]:
    with installed_release(kubernetes, namespace, tmp_path) as installed:
        yield installed


def columns(cluster: Cluster) -> list[str]:
    version = cluster.api.get(CRD)["spec"]["versions"][0]
    return [each["name"] for each in version["additionalPrinterColumns"]]


def rendered(*settings: str) -> str:
    return run(
        *(program(HELM), "template", NAME, str(CHART), "--namespace", "default"),
        *("--kube-version", KUBERNETES_VERSION),
        *(argument for each in settings for argument in ("--set", each)),
    )


@pytest.mark.extended
@pytest.mark.alone  # Its Helm release owns the CRDs.
@pytest.mark.parametrize("installer", [HELM, HELM_3], ids=["helm-4", "helm-3"])
def test_crds_are_upgraded_by_helm_4_and_survive_uninstall(
    kubernetes: Cluster, namespace: str, tmp_path: Path, installer: Recipe
) -> None:
    """An uninstall also leaves existing FaunaClusters in place."""
    older = tmp_path / "older"
    shutil.copytree(CHART, older)
    crd_file = older / "files/crds/faunaclusters.yaml"
    crd = load_yaml(crd_file.read_text())
    printer_columns = crd["spec"]["versions"][0]["additionalPrinterColumns"]
    printer_columns[:] = [column for column in printer_columns if column["name"] != "Reason"]
    crd_file.write_text(yaml.safe_dump(crd))
    release = Release(kubernetes, namespace, tmp_path, ensure(HELM))
    database = Database(kubernetes, namespace)
    try:
        notes = replace(release, helm_program=ensure(installer)).upgrade(chart=older)
        assert f"watches {namespace}." in notes
        assert "Reason" not in columns(kubernetes)
        database.create(deploy.manifest(kubernetes, paused=True))
        before = database.resource()["metadata"]["uid"]

        release.upgrade("replicas=1")
        assert "Reason" in columns(kubernetes)
        assert await_leader(release) in release.pods()

        release.uninstall()
        assert "Reason" in columns(kubernetes)
        assert before == database.resource()["metadata"]["uid"]
        deployments = f"/apis/apps/v1/namespaces/{namespace}/deployments"
        assert [] == kubernetes.api.items(deployments)

        release.upgrade(chart=older)  # a reinstall keeps the resources and changes the CRDs
        assert "Reason" not in columns(kubernetes)
        assert before == database.resource()["metadata"]["uid"]
        release.upgrade()
        assert "Reason" in columns(kubernetes)

        kubernetes.kubectl("apply", "--server-side", "--force-conflicts", "-f", str(crd_file))
        with pytest.raises(CommandFailed, match="conflict"):
            release.upgrade()
        release.upgrade(flags=["--force-conflicts"])  # as the installation guide advises
        assert "Reason" in columns(kubernetes)
    finally:
        release.clean_up()
        deploy.install_crds(kubernetes)


@pytest.mark.alone  # Only one Helm release at a time can own the CRDs.
def test_install_guide_commands_succeed(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    """Run each command of `docs/how-to/install.md` in the test's namespace."""
    release = Release(kubernetes, namespace, tmp_path)
    (tmp_path / "charts").symlink_to(REPOSITORY / "charts")
    repository, _, tag = kubernetes.images[NAME].rpartition(":")
    image = {"repository": repository, "tag": tag}
    (tmp_path / "my-values.yaml").write_text(json.dumps({"image": image}))
    kubernetes.kubectl("delete", "namespace", namespace)  # the guide creates it
    (tmp_path / "kubectl").symlink_to(kubernetes.kubectl_program)
    (tmp_path / "helm").symlink_to(program(HELM))
    page = (REPOSITORY / "docs/how-to/install.md").read_text()
    lines = [
        line for b in re.findall(r"```sh\n(.*?)```", page, re.DOTALL) for line in b.splitlines()
    ]
    try:
        for line in lines:
            command = re.sub(r"\bdatabases\b", namespace, line)
            # The fixture has applied the CRDs with kubectl.
            extra_flags = " --take-ownership" if "helm install" in line else ""
            output = run(
                *("sh", "-ec", command + extra_flags),
                environment={**release.environment, "PATH": f"{tmp_path}:{os.environ['PATH']}"},
                folder=tmp_path,
                seconds_max=TIMEOUT_S,
            )
            assert output.strip(), line
    finally:
        release.clean_up()


@pytest.mark.parametrize("settings", VARIANTS, ids=lambda given: ",".join(given) or "default")
def test_rendered_chart_passes_server_dry_run(
    kubernetes: Cluster, settings: tuple[str, ...]
) -> None:
    apply = ("apply", "--dry-run=server", "--validate=strict", "--server-side")
    kubernetes.kubectl(*apply, "--force-conflicts", "-f", "-", stdin=rendered(*settings))


@pytest.mark.parametrize("settings", VARIANTS, ids=lambda given: ",".join(given) or "default")
def test_rendered_chart_passes_kubeconform(
    kubernetes: Cluster, settings: tuple[str, ...], tmp_path: Path
) -> None:
    """The schemas come from the API server under test."""
    objects = load_yaml_documents(rendered(*settings))
    for each in objects:
        write_schema(kubernetes, each["apiVersion"], each["kind"], tmp_path)
    output = run(
        *(ensure(KUBECONFORM), "-strict", "-summary", "-output", "json"),
        *("-schema-location", f"{tmp_path}/{{{{.ResourceKind}}}}.json", "-"),
        stdin="\n---\n".join(json.dumps(each) for each in objects),
    )
    summary = json.loads(output)["summary"]
    assert [len(objects), 0, 0, 0] == [
        summary[key] for key in ("valid", "invalid", "errors", "skipped")
    ]


def write_schema(cluster: Cluster, version: str, kind: str, folder: Path) -> None:
    """Write the JSON schema of a kind from the API server's OpenAPI document."""
    path = f"apis/{version}" if "/" in version else f"api/{version}"
    schemas = cluster.api.get(f"/openapi/v3/{path}")["components"]["schemas"]
    group, _, short = version.rpartition("/")
    [name] = [
        name
        for name, schema in schemas.items()
        for each in schema.get("x-kubernetes-group-version-kind", ())
        if (each["group"], each["version"], each["kind"]) == (group, short, kind)
    ]
    root_schema = {"$ref": f"#/components/schemas/{name}", "components": {"schemas": schemas}}
    (folder / f"{kind.lower()}.json").write_text(json.dumps(root_schema))


@pytest.mark.extended
@pytest.mark.alone  # Its Helm release owns the CRDs.
def test_standby_operator_is_idle_until_failover(release: Release) -> None:
    """The standby accesses only the Lease until the leading pod is deleted."""
    selector = ("-l", f"app.kubernetes.io/name={NAME}", "-n", release.namespace)
    release.cluster.kubectl("rollout", "status", "deployment", *selector, "--timeout=240s")
    first = await_leader(release)
    await_metric(release, first, "fauna_operator_leader", 1.0)
    wait_for("the leader to watch", lambda: watches(release, first), seconds_max=TIMEOUT_S)
    [second] = [pod for pod in release.pods() if pod != first]
    assert 0.0 == release.scrape(second)["fauna_operator_leader"]
    assert {"leases"} == {resource for resource, _ in api_calls(release, second)}

    release.cluster.kubectl("delete", "pod", first, "-n", release.namespace)

    successor = await_leader(release, other_than=first)  # the standby or the replacement pod
    await_metric(release, successor, "fauna_operator_leader", 1.0)
    wait_for("the new leader to watch", lambda: watches(release, successor), seconds_max=TIMEOUT_S)
    others = {pod for pod in release.pods() if pod != successor}
    assert not {pod for pod in others if watches(release, pod)}


@pytest.mark.extended
@local_provider_only
@pytest.mark.alone  # Its Helm release owns the CRDs.
def test_starved_operator_keeps_its_lease_without_restarting(release: Release) -> None:
    """The only replica gets no CPU for three times the duration of its Lease."""
    cluster, namespace = release.cluster, release.namespace
    cluster.kubectl("scale", "deployment", "--all", "--replicas=1", "-n", namespace)
    names = ("get", "pods", "-n", namespace, "-o", "name")
    wait_for("one pod", lambda: len(cluster.kubectl(*names).split()) == 1, seconds_max=TIMEOUT_S)
    [pod] = release.pods()
    await_metric(release, pod, "fauna_operator_leader", 1.0)
    renewals = set[str]()

    def has_renewed_repeatedly() -> bool:
        [lease] = cluster.api.items(f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases")
        renewals.add(lease["spec"]["renewTime"])
        return len(renewals) > 3

    with Faults.of(cluster).stopped(namespace, pod):
        time.sleep(3 * LeaseTimings().lease_s)

    wait_for("the Lease to be renewed", has_renewed_repeatedly, seconds_max=TIMEOUT_S)
    assert 1.0 == release.scrape(pod)["fauna_operator_leader"]
    status = cluster.api.get(f"/api/v1/namespaces/{namespace}/pods/{pod}")["status"]
    assert [0] == [container["restartCount"] for container in status["containerStatuses"]]


def watches(release: Release, pod: str) -> bool:
    return {("faunaclusters", "watch"), ("pods", "watch")} <= api_calls(release, pod)


def api_calls(release: Release, pod: str) -> set[tuple[str, str]]:
    """Return the (resource, verb) pairs of one pod's API requests."""
    key = "authentication.kubernetes.io/pod-name"
    return {
        (reference["resource"], event["verb"])
        for event in release.audit_events()
        for reference in [event.get("objectRef", {})]
        if "resource" in reference and pod in event["user"].get("extra", {}).get(key, ())
    }


@pytest.mark.extended
@pytest.mark.alone  # Its Helm release owns the CRDs.
def test_deletion_protection_blocks_cluster_deletion(release: Release) -> None:
    database = Database(release.cluster, release.namespace)
    database.create(deploy.manifest(release.cluster, paused=True, deletionProtection=True))
    where = ("faunacluster", "orders", "-n", release.namespace)
    assert_denied(release, "deletionProtection is true", "delete", *where)

    unprotect = ("--type=merge", "-p", '{"spec": {"deletionProtection": false}}')
    release.cluster.kubectl("patch", *where, *unprotect)
    release.cluster.kubectl("delete", *where)
    assert not exists(release.cluster, database.path)


def assert_denied(release: Release, message: str, *command: str) -> None:
    """Check that a kubectl command is denied with `message`.

    An admission policy takes effect shortly after it is created, so poll with dry runs first.
    """

    def dry_run() -> bool:
        with pytest.raises(CommandFailed, match=message):
            release.cluster.kubectl(*command, "--dry-run=server")
        return True

    def is_enforced() -> bool | None:
        try:
            return dry_run()
        except pytest.fail.Exception:
            return None

    wait_for(f"the denial: {message}", is_enforced, seconds_max=TIMEOUT_S)
    with pytest.raises(CommandFailed, match=message):
        release.cluster.kubectl(*command)


@pytest.mark.extended
@pytest.mark.alone  # Its Helm release owns the CRDs.
def test_member_pvc_cannot_be_deleted_unless_quarantined(release: Release) -> None:
    """PVCs without the cluster label are not affected."""
    scope = ("-n", release.namespace)
    for name, labels in (
        ("kept", {"fauna.dev/cluster": "orders"}),
        ("quarantined", {"fauna.dev/cluster": "orders", "fauna.dev/quarantined": "true"}),
        ("foreign", {}),
    ):
        release.cluster.apply(claim(release.namespace, name, labels))

    assert_denied(
        release, "holds the data of a FaunaCluster member", "delete", "pvc", "kept", *scope
    )

    release.cluster.kubectl("delete", "pvc", "quarantined", "foreign", *scope)
    release.cluster.kubectl("label", "pvc", "kept", "fauna.dev/quarantined=true", *scope)
    release.cluster.kubectl("delete", "pvc", "kept", *scope)


def claim(namespace: str, name: str, labels: dict[str, str]) -> Json:
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": name, "namespace": namespace, "labels": labels},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Mi"}},
            "storageClassName": "nothing-provides-this",
        },
    }


@pytest.mark.extended
@pytest.mark.alone  # Its Helm release owns the CRDs.
def test_exemption_allows_deleting_namespace_with_protected_cluster(release: Release) -> None:
    cluster, path = release.cluster, f"/api/v1/namespaces/{release.namespace}"
    database = Database(cluster, release.namespace)
    database.create(deploy.manifest(cluster, paused=True, deletionProtection=True))
    assert_denied(
        release,
        "deletionProtection is true",
        "delete",
        "faunacluster",
        "orders",
        "-n",
        release.namespace,
    )
    release.upgrade("admissionPolicies.exemptNamespaceController=true")

    cluster.kubectl("delete", "namespace", release.namespace, "--wait=false")

    wait_for("the namespace to be gone", lambda: not exists(cluster, path), seconds_max=TIMEOUT_S)
    cluster.make_namespace(release.namespace)  # the fixture deletes it


@pytest.mark.extended
def test_metrics_used_by_alerts_and_dashboard_are_exported(shared: Members) -> None:
    """This cluster has no archiver. `test_monitoring.py` scrapes one."""
    database = shared.database
    release = Release(database.cluster, database.namespace, Path())
    operator = release.scrape(await_leader(release))
    member = release.scrape(database.pods()[0]["metadata"]["name"], "8444")
    assert member["faunadb_commit_index"] > 0

    [group] = load_yaml((CHART / "files/alerts.yaml").read_text())["groups"]
    queries = [rule["expr"] for rule in group["rules"]] + dashboard_queries("shop", "orders")
    referenced = set(re.findall(r"\b(?:fauna|faunadb|process)_[a-z_]+", " ".join(queries)))
    expected = {name.removesuffix("_bucket") for name in referenced - {"fauna_dev_cluster"}}
    of_archiver = {name for name in expected if name.startswith("faunadb_archiver_")}
    assert set() == expected - of_archiver - set(operator) - set(member)


@pytest.mark.extended
def test_printer_columns_show_phase_and_reason(shared: Members) -> None:
    database = shared.database
    line = database.cluster.kubectl("get", "faunacluster", database.name, "-n", database.namespace)
    header, row = line.splitlines()[:2]
    assert ["NAME", "PHASE", "DESIRED", "READY", "ROLE", "REASON", "AGE"] == header.split()
    assert ["Running", "3", "3", "Primary", "AllMembersReady"] == row.split()[1:6]
