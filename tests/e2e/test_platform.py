"""One cluster on a demanding platform: pod templates, injected sidecars and Services.

The platform assigns user IDs, injects sidecars and has a custom cluster domain. The cluster has
three voters, a read replica and a log archiver.
"""

import json
import secrets
from collections.abc import Iterator

import pytest

from devcluster.api import Json
from devcluster.cluster import Cluster, is_ready
from devcluster.commands import wait_for
from devcluster.providers.local.control import CUSTOM_DOMAIN
from support.e2e.backups import BackupEnv, backup_env
from support.e2e.injector import ASSIGNED_ID, Injector, injecting, sidecar
from support.e2e.markers import local_provider_only
from support.e2e.services import Service, requests_received
from support.e2e.sessions import connect
from support.e2e.topology import FAST_UPDATES, TIMEOUT_S, Topology, pod_uids
from support.process.driver_load import driver_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended, local_provider_only]

NAMESPACE = f"platform-{secrets.token_hex(3)}"
READ_REPLICA = "orders-4"
METADATA = {"labels": {"cost-center": "shop"}, "annotations": {"example.com/owner": "team"}}
SERVICES = {
    "client": {"type": "NodePort", "annotations": {"example.com/scheme": "internal"}},
    "read": {"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"]},
}
SHOW_SURROUNDINGS = "import os; print(os.getuid(), os.environ['TEAM'], open('/extra/note').read())"
VERIFY_NAME = """
import ssl, sys, urllib.request
tls = ssl.create_default_context(cafile="/etc/faunadb/tls/ca.crt")
print(urllib.request.urlopen(f"https://{sys.argv[1]}:8444/livez", context=tls).status)
"""


def template(kubernetes: Cluster) -> Json:
    """Return the template for all pods. Their resolver is that of a node in the custom domain."""
    own = {
        "name": "faunadb",
        "env": [{"name": "TEAM", "value": "shop"}],
        "volumeMounts": [{"name": "extra", "mountPath": "/extra"}],
    }
    resolver = {
        "nameservers": [kubernetes.api.host],
        "searches": [f"{NAMESPACE}.svc.{CUSTOM_DOMAIN}", f"svc.{CUSTOM_DOMAIN}", CUSTOM_DOMAIN],
        "options": [{"name": "ndots", "value": "5"}],
    }
    spec = {
        "serviceAccountName": "orders",
        "securityContext": {},
        "containers": [own],
        "initContainers": [sidecar("declared", native=True)],
        "volumes": [{"name": "extra", "configMap": {"name": "extra"}}],
        "dnsPolicy": "None",
        "dnsConfig": resolver,
    }
    return {"metadata": METADATA, "spec": spec}


@pytest.fixture(scope="module")
def injector(kubernetes: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Injector]:
    kubernetes.make_namespace(NAMESPACE)
    kubernetes.kubectl("create", "serviceaccount", "orders", "-n", NAMESPACE)
    kubernetes.kubectl("create", "configmap", "extra", "--from-literal=note=hello", "-n", NAMESPACE)
    with injecting(kubernetes, NAMESPACE, tmp_path_factory.mktemp("webhook") / "ca") as found:
        yield found
    kubernetes.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


@pytest.fixture(scope="module")
def env(
    kubernetes: Cluster, injector: Injector, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[BackupEnv]:
    assert injector.ordinary_sidecar
    spec: Json = {
        "replicas": 4,
        "maxVoters": 3,
        "podTemplates": {"all": template(kubernetes)},
        "services": SERVICES,
        "clusterDomain": CUSTOM_DOMAIN,
        "updateStrategy": FAST_UPDATES,
    }
    with backup_env(kubernetes, NAMESPACE, tmp_path_factory.mktemp("s3"), **spec) as found:
        Topology(found.database).await_stable(4)
        yield found


def run_python(env: BackupEnv, pod: str, *program: str) -> str:
    where = ("-n", NAMESPACE, pod, "-c", "faunadb")
    return env.cluster.kubectl("exec", *where, "--", "python3", "-c", *program).strip()


def assert_customized(pod: Json, sidecars: set[str]) -> None:
    spec = pod["spec"]
    containers = {each["name"]: each for each in (*spec["containers"], *spec["initContainers"])}
    assert {"faunadb", *sidecars} == containers.keys()
    assert all(METADATA[part].items() <= pod["metadata"][part].items() for part in METADATA)
    assert "orders" == spec["serviceAccountName"]
    ids = [spec["securityContext"].get(key) for key in ("runAsUser", "fsGroup", "runAsGroup")]
    assert [ASSIGNED_ID, ASSIGNED_ID, None] == ids
    assert {"name": "TEAM", "value": "shop"} in containers["faunadb"]["env"]
    assert {"name": "extra", "mountPath": "/extra"} in containers["faunadb"]["volumeMounts"]


def test_members_and_archiver_run_with_the_template_and_sidecars(env: BackupEnv) -> None:
    env.archive(enabled=True)
    path = f"/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=fauna.dev/cluster=orders"
    path += ",!fauna.dev/backup"  # the pod of the base backup
    # The operator reads the archiver's report without waiting for its readiness probe.
    # The pod that only checked the store may also still be terminating.
    Topology(env.database).await_true(
        "ready pods",
        lambda: all(
            is_ready(pod) and "deletionTimestamp" not in pod["metadata"]
            for pod in env.cluster.api.items(path)
        ),
    )
    pods = env.cluster.api.items(path)

    components = sorted(pod["metadata"]["labels"]["fauna.dev/component"] for pod in pods)
    assert ["archive", *4 * ["member"]] == components
    for pod in pods:
        assert is_ready(pod)
        assert_customized(pod, {"declared", "agent", "envoy"})
        name = pod["metadata"]["name"]
        assert f"{ASSIGNED_ID} shop hello" == run_python(env, name, SHOW_SURROUNDINGS)
    env.archive(enabled=False)


@pytest.mark.parametrize("ordinary_sidecar", [True, False])
def test_backup_completes_despite_sidecars(
    env: BackupEnv, injector: Injector, ordinary_sidecar: bool
) -> None:
    """Native sidecars are always present. The pod ends, and the backup can be deleted."""
    injector.ordinary_sidecar, name = ordinary_sidecar, env.unique_name("backup")
    try:
        env.backup(name, verify="Restore", deletionPolicy="Delete")
        status = env.await_phase(name, "Completed", "Failed", every_s=0.5)
        assert ("Completed", "Restore") == (status["phase"], status.get("verified")), status

        def reported_and_ended() -> bool:
            summary = env.database.status().get("backup", {})
            running = [pod for pod in env.pods(name) if pod["status"]["phase"] != "Succeeded"]
            return summary.get("lastSuccessfulName") == name and not running

        wait_for("the end of the backup", reported_and_ended, seconds_max=TIMEOUT_S, every=0.5)
        assert (1, "Completed") == (env.status(name)["attempts"], env.status(name)["phase"])
        env.await_condition("BackupHealthy", "LastBackupVerified")
        folder = env.folder(name)
        assert list(folder.glob("*"))
        env.cluster.api.delete(env.path("faunabackups", name))
        env.await_gone(name)
        assert not list(folder.glob("*"))
    finally:
        injector.ordinary_sidecar = True

    pods = [pod for pod in injector.pods if name in pod["metadata"]["labels"].values()]
    components = [pod["metadata"]["labels"]["fauna.dev/component"] for pod in pods]
    assert ["backup", "delete"] == components
    for pod in pods:
        assert_customized(pod, {"declared", "agent"} | ({"envoy"} if ordinary_sidecar else set()))


def test_certificate_is_valid_in_the_custom_cluster_domain(env: BackupEnv) -> None:
    """The members have already found each other with only that domain in their search path."""
    name = f"orders-2.orders-members.{NAMESPACE}.svc.{CUSTOM_DOMAIN}"
    assert "200" == run_python(env, "orders-1", VERIFY_NAME, name)


def test_services_follow_the_spec_and_keep_what_others_have_set(env: BackupEnv) -> None:
    topology, client = Topology(env.database), Service(env.database)
    pods, before = pod_uids(topology), client.resource()
    read = Service(env.database, "-read").resource()["spec"]
    assert ("LoadBalancer", ["10.0.0.0/8"]) == (read["type"], read["loadBalancerSourceRanges"])
    assert "NodePort" == before["spec"]["type"]
    assert "internal" == before["metadata"]["annotations"]["example.com/scheme"]

    env.cluster.api.merge(client.path, {"metadata": {"annotations": {"cloud": "assigned"}}})
    topology.edit(services={"client": {"type": "LoadBalancer", "annotations": None}})
    topology.await_true("the new type", lambda: client.resource()["spec"]["type"] == "LoadBalancer")

    after = client.resource()
    assert {"cloud", "fauna.dev/template-hash"} == after["metadata"]["annotations"].keys()
    assert before["spec"]["ports"] == after["spec"]["ports"]
    assert pods == pod_uids(topology)
    for wanted in ("ClusterIP", "NodePort"):
        topology.edit(services={"client": {"type": wanted}})
        topology.await_stable(4)
        assert wanted == client.resource()["spec"]["type"]


def test_drivers_see_no_error_while_a_server_setting_is_rolled_out(env: BackupEnv) -> None:
    """The read Service selects the read replica, except while that member restarts."""
    database, topology = env.database, Topology(env.database)
    service, read_service = Service(database), Service(database, "-read")
    before, secret, ca_file = pod_uids(topology), database.secret(), database.ca_file()
    topology.await_true("the read replica", lambda: {READ_REPLICA} == read_service.pods())
    with connect(database, url=service.url()) as client:
        client.query('Collection.create({ name: "T" })')

    def is_rolled_out() -> bool:
        restarted = set(before.values()).isdisjoint(pod_uids(topology).values())
        return restarted and topology.stable_status(4) is not None

    with (
        driver_load(service.url(), secret, "T.create({}).id", (100, 150), ca_file) as writes,
        driver_load(read_service.url(), secret, "T.all().first()", (100, 150), ca_file) as reads,
    ):
        wait_for(
            "reads on the read replica",
            lambda: requests_received(database, READ_REPLICA) > 50,
            seconds_max=TIMEOUT_S,
            every=1,
        )
        topology.edit(server={"logFormat": "json"})
        wait_for("the rollout", is_rolled_out, seconds_max=2 * TIMEOUT_S, every=1)

    print(writes, reads)
    for result in (*writes.values(), *reads.values()):
        assert ([], True) == (result.errors, result.succeeded > 0)
    with connect(database, url=service.url()) as client:
        assert sum(each.succeeded for each in writes.values()) == client.query("T.all().count()")
    assert {READ_REPLICA} == read_service.pods()
    for pod in before:
        log = env.cluster.kubectl("logs", "-n", NAMESPACE, pod, "-c", "faunadb")
        assert {"info"} <= {json.loads(line)["level"] for line in log.splitlines()}
