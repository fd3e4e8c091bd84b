"""Namespaces that deny all traffic by default, with kube-router and the manual's policies."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database
from devcluster.paths import REPOSITORY
from fauna_operator.model import names
from fauna_operator.render.security import container_security_context, pod_security_context
from support.e2e.backups import STORE_REF, TIMEOUT_S, BackupEnv, backup_store
from support.e2e.markers import local_provider_only
from support.e2e.sites import await_following, await_status
from support.e2e.terminal import Terminal
from support.k8s.network_policies import CHART_VALUES, CLIENT_PEERS, DENY_ALL, egress_recipe

# kube-router also enforces the policies of other tests.
pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone, local_provider_only]

CONNECT = """
import socket, sys
for target in sys.argv[1:]:
    host, port = target.split(":")
    with socket.socket() as probe:
        probe.settimeout(5)
        if probe.connect_ex((host, int(port))) == 0:
            print(port)
"""


def apply(cluster: Cluster, namespace: str, manifest: Json) -> None:
    cluster.apply({**manifest, "metadata": {**manifest["metadata"], "namespace": namespace}})


@contextlib.contextmanager
def other_namespace(cluster: Cluster, name: str) -> Iterator[str]:
    cluster.make_namespace(name)
    try:
        yield name
    finally:
        cluster.kubectl("delete", "namespace", name, "--wait=false")


@pytest.fixture
def denying(kubernetes: Cluster, namespace: str, tmp_path: Path) -> Iterator[BackupEnv]:
    """An operator and an empty namespace with a store. Both namespaces deny all traffic."""
    assert kubernetes.machines is not None
    assert kubernetes.machines.kube_router is not None
    with (
        kubernetes.machines.kube_router(),
        other_namespace(kubernetes, f"{namespace}-operator") as operators,
        backup_store(kubernetes, namespace, tmp_path / "s3") as server,
    ):
        for each in (operators, namespace):
            apply(kubernetes, each, DENY_ALL)
        deploy.install_operator(
            kubernetes, operators, watch=(namespace,), replicas=1, values=CHART_VALUES
        )
        yield BackupEnv(Database(kubernetes, namespace), server)
        # Only the operator removes the finalizers of these resources.
        kubernetes.kubectl("delete", "-n", namespace, "faunaclusters,faunadatabases", "--all")
        kubernetes.kubectl("delete", "namespace", namespace, seconds_max=TIMEOUT_S)
        kubernetes.make_namespace(namespace)  # for the fixture that deletes it


def await_message(database: Database, kind: str, fragment: str) -> None:
    def is_reported(status: Json) -> bool:
        conditions = status.get("conditions", ())
        return any(each["type"] == kind and fragment in each["message"] for each in conditions)

    print(deploy.describe(await_status(database, f"{kind} to mention {fragment}", is_reported)))


def start_probe(env: BackupEnv) -> None:
    """Start a pod that may connect to anything, so that only the ingress rules limit it."""
    container = {
        "name": "probe",
        "image": env.cluster.images["faunadb"],
        "command": ["python3", "-c", "import signal; signal.pause()"],
        "securityContext": container_security_context(),
    }
    spec = {
        "containers": [container],
        "securityContext": pod_security_context(),
        "terminationGracePeriodSeconds": 0,
    }
    metadata = {"name": "probe", "labels": {"probe": "true"}}
    policy = {"podSelector": {"matchLabels": {"probe": "true"}}, "egress": [{}]}
    apply(env.cluster, env.namespace, {**DENY_ALL, "metadata": metadata, "spec": policy})
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
    apply(env.cluster, env.namespace, pod)
    env.cluster.await_pod(env.namespace, "probe")


def await_open_ports(env: BackupEnv, label: str, expected: set[int]) -> None:
    """Label the probe, and wait until it reaches exactly these ports of the cluster's pods."""
    kubectl = env.cluster.kubectl
    selector = f"labelSelector={names.CLUSTER}=orders,{names.COMPONENT}=archive"
    [archiver] = env.cluster.api.items(f"/api/v1/namespaces/{env.namespace}/pods?{selector}")
    member = env.database.pods()[0]["status"]["podIP"]
    targets = [f"{member}:{port}" for port in (8443, 8444, 7500)]
    targets.append(f"{archiver['status']['podIP']}:8080")
    kubectl("label", "-n", env.namespace, "pod/probe", "--overwrite", label)

    def is_expected() -> bool:
        output = kubectl(
            "exec", "-n", env.namespace, "probe", "--", "python3", "-c", CONNECT, *targets
        )
        print(f"{label} reaches {output.split()}")
        return expected == set(map(int, output.split()))

    wait_for(f"{label} to reach {expected}", is_expected, seconds_max=120, every=1)


def test_everything_works_and_nothing_else_is_admitted(denying: BackupEnv, tmp_path: Path) -> None:
    env, database = denying, denying.database
    kubernetes, namespace = env.cluster, env.namespace
    recipe = egress_recipe(env.server.host, env.server.port)
    dns, _members, store = recipe["spec"]["egress"]
    apply(kubernetes, namespace, {**recipe, "spec": {**recipe["spec"], "egress": [dns, store]}})
    backup = {**STORE_REF, "archive": {"enabled": True}}
    database.create(deploy.manifest(kubernetes, backup=backup, **CLIENT_PEERS))
    await_message(database, "Ready", "NetworkPolicies allow the members to reach port 7500")

    apply(kubernetes, namespace, recipe)
    kubernetes.kubectl("apply", "-n", namespace, "-f", f"{REPOSITORY}/examples/database.yaml")
    database.await_ready()
    status = env.await_condition("Recoverable", "Archiving")
    [base] = kubernetes.api.items(env.path("faunabackups"))
    assert 1 == base["status"]["attempts"], "a new pod must wait until kube-router admits it"
    env.await_database()

    source = {"clusterName": f"{namespace}/orders", **STORE_REF}
    standby = Database(kubernetes, namespace, "standby")
    standby.create(
        deploy.manifest(kubernetes, name="standby", replicas=1, standby={"source": source})
    )
    await_following(standby)

    terminal = Terminal(database, tmp_path)
    code, listed = terminal.run("kubectl fauna -n shop backup list orders")
    assert (0, True) == (code, status["clusterID"][:8] in listed)
    assert 0 == terminal.run("echo 1 | kubectl fauna -n shop shell orders")[0]

    start_probe(env)
    await_open_ports(env, "app=storefront", {8443})
    await_open_ports(env, "app=other", set())
    await_open_ports(env, "app.kubernetes.io/name=prometheus", {8444, 8080})

    kubernetes.api.merge(database.path, {"spec": {"networkPolicy": {"enabled": False}}})
    await_message(database, "Available", "NetworkPolicies allow the operator to reach port 8444")
    await_message(database, "Recoverable", "NetworkPolicies allow the operator to reach port 8080")
    kubernetes.api.merge(database.path, {"spec": {"networkPolicy": {"enabled": True}}})
    env.await_condition("Recoverable", "Archiving")
    database.await_ready()
