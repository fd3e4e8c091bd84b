"""Tests of name conflicts, forged objects, and the restrictions on images and stores."""

import asyncio
import copy
from base64 import b64encode
from typing import Any
from urllib.parse import unquote, urlsplit

import msgspec
import pytest

from fauna_operator import pki
from fauna_operator.controllers.archive.reconciler import ArchiveReconciler
from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.controllers.database.model import Database
from fauna_operator.controllers.database.observe import Observer
from fauna_operator.controllers.restore.reconciler import RestoreReconciler
from fauna_operator.controllers.schedule.reconciler import ScheduleReconciler
from fauna_operator.model import names
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.objects import Object, container_spec
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.render.restrictions import Restrictions
from fauna_operator.render.stores import store_access
from fauna_operator.runtime.reconciler import Reconciler
from fauna_operator.runtime.workqueue import ReconcileLoop
from support.k8s import fake_cluster, fake_jobs, fake_restore
from support.k8s.api_faults import FaultyApiServer
from support.k8s.fake_archiver import no_report
from support.k8s.stores import store_ref

KEY = ("default", "orders")
OURS = {names.CLUSTER: "orders", names.MANAGED_BY: names.OPERATOR}
ELSEWHERE = {"s3": {"bucket": "loot", "endpoint": "http://elsewhere:9000"}}
SIDECAR = [{"name": "extra", "image": "evil.example/tool:1"}]
RESTRICTIONS = Restrictions(
    images=("faunadb:*", "registry.example/*"), endpoints=("s3://backups", "https://*.example.com")
)
RESTRICTED = OperatorPolicy(restrictions=RESTRICTIONS)
FORBIDDEN_SPECS: list[Object] = [
    {"image": {"repository": "evil.example/faunadb"}},
    {"image": {"repository": "faunadb:5000/evil"}},
    {"podTemplates": {"all": {"spec": {"containers": SIDECAR}}}},
    {"podTemplates": {"member": {"spec": {"initContainers": SIDECAR}}}},
    {"podTemplates": {"backup": {"spec": {"containers": SIDECAR}}}},
    {"podTemplates": {"all": {"spec": {"volumes": [{"name": "x", "image": {"reference": "x"}}]}}}},
    {"backup": {"storeRef": store_ref(ELSEWHERE)}},
]


def run(env: Any, reconciler: Reconciler, count: int = 12) -> None:
    """Reconcile with the work queue's error handling."""

    async def main() -> None:
        loop = ReconcileLoop(reconciler, "test")
        for _ in range(count):
            await loop._try_reconcile()
            (env.step if isinstance(env, fake_jobs.BackupEnvironment) else env.run_kubelets)()

    asyncio.run(main())


def run_cluster(env: Any, count: int = 20, policy: OperatorPolicy = DEFAULT_POLICY) -> None:
    run(env, ClusterReconciler(env, env, KEY, policy=policy), count)


def run_backup(env: fake_jobs.BackupEnvironment, policy: OperatorPolicy = DEFAULT_POLICY) -> None:
    key = ("default", "one")
    run(env, BackupReconciler(env, ClusterLocks(), key, lambda: env.now, policy=policy), 20)


def condition(env: FaultyApiServer, kind: str, name: str, of_type: str = "Ready") -> Any:
    return find_condition(env.objects[kind, name]["status"], of_type)


def stranger(env: Any, kind: str, name: str, labels: Object | None = None, **fields: Any) -> Object:
    metadata = {"name": name, "namespace": "default", "labels": labels or {}}
    stored: Object = env.put({"kind": kind, "metadata": metadata, **fields})
    return stored


def kinds(env: FaultyApiServer) -> set[str]:
    return {kind for kind, _ in env.objects}


def ca_data(now: float) -> dict[str, str]:
    pair = pki.create_ca("orders", now)
    return {
        "tls.crt": b64encode(pair.certificate).decode(),
        "tls.key": b64encode(pair.key).decode(),
    }


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    "labels",
    [{}, {names.CLUSTER: "orders"}, {**OURS, names.CLUSTER: "other"}],
    ids=["unlabelled", "cluster-label-only", "other-cluster"],
)
@pytest.mark.parametrize(
    ("kind", "name"),
    [
        ("ConfigMap", "orders-identity"),
        ("ConfigMap", "orders-ca"),
        ("NetworkPolicy", "orders-members"),
        ("PodDisruptionBudget", "orders"),
        ("Secret", "orders-ca"),
        ("Secret", "orders-member-auth"),
        ("Secret", "orders-member-tls-1"),
        ("Secret", "orders-root"),
        ("Service", "orders-read"),
    ],
)
def test_cluster_neither_changes_nor_uses_an_unrelated_object(
    kind: str, name: str, labels: Object
) -> None:
    env = fake_cluster.new_environment(replicas=1, tls={"mode": "SelfSigned"})
    before = stranger(env, kind, name, labels, data={"secret": "eA=="})

    run_cluster(env, 8)

    stalled = condition(env, names.KIND, "orders", "Stalled")
    assert ("NameConflict", True) == (stalled["reason"], f"{kind} {name}" in stalled["message"])
    assert before == env.objects[kind, name]
    assert "Pod" not in kinds(env)


def test_root_secret_that_the_spec_names_needs_no_labels() -> None:
    env = fake_cluster.new_environment(replicas=1, auth={"rootSecret": {"name": "orders-root"}})
    stranger(env, "Secret", "orders-root", data={"secret": "YS1yb290LXNlY3JldC00a1A5elE3bQ=="})

    run_cluster(env)

    assert "True" == condition(env, names.KIND, "orders")["status"]


def test_planted_template_history_is_neither_run_nor_overwritten() -> None:
    """An invalid template would otherwise make the members fall back to the planted spec."""
    invalid = {"member": {"spec": {"hostname": "x"}}}
    env = fake_cluster.new_environment(replicas=1)
    spec = '{"storage": {"size": "1Gi"}, "image": {"repository": "evil"}}'
    before = stranger(env, "ConfigMap", "orders-template", data={"good": "x", "spec": spec})
    run_cluster(env)
    assert "NameConflict" == condition(env, names.KIND, "orders")["reason"]
    env.objects[names.KIND, "orders"]["spec"]["podTemplates"] = invalid
    del env.objects["Pod", "orders-1"]

    run_cluster(env, 3)

    assert before == env.objects["ConfigMap", "orders-template"]
    assert "Pod" not in kinds(env)


@pytest.mark.parametrize("name", ["debug-copy", "orders-1"])
def test_unrelated_pod_is_not_adopted_or_deleted(name: str) -> None:
    env = fake_cluster.new_environment(replicas=1)
    labels = {**(OURS if name == "debug-copy" else {names.CLUSTER: "orders"}), names.MEMBER_ID: "1"}
    before = stranger(env, "Pod", name, labels, spec={}, status={"phase": "Failed"})

    run_cluster(env)

    assert before == env.objects["Pod", name]
    expected = "AllMembersReady" if name == "debug-copy" else "NameConflict"
    assert expected == condition(env, names.KIND, "orders")["reason"]


def test_root_secret_is_not_sent_to_a_pod_that_only_has_the_leader_labels() -> None:
    env = fake_jobs.new_environment()
    stored = b'{"generation": 1, "secrets": [{"secret": "a-root-secret-4kP9zQ7m"}]}'
    data = {"root-secrets.json": b64encode(stored).decode()}
    stranger(env, "Secret", "orders-member-auth", OURS, data=data)
    labels = {**OURS, names.MEMBER_ID: "1", names.ROLE: "leader"}
    ready = {"podIP": "192.0.2.1", "conditions": [{"type": "Ready", "status": "True"}]}
    stranger(env, "Pod", "orders-1", labels, status=ready)
    spec = {"clusterRef": {"name": "orders"}, "name": "shop"}
    database = Database.from_resource(stranger(env, "FaunaDatabase", "shop", spec=spec))
    no_client: Any = None

    observed, _ = asyncio.run(Observer(env, no_client, no_client).observe(database))

    assert observed.unavailable is not None
    assert "ClusterUnavailable" == observed.unavailable.reason


@pytest.mark.parametrize(
    ("kind", "name", "reported_in"),
    [
        ("Secret", "orders-backup-tls", "BackupHealthy"),
        ("Deployment", "orders-archive", "Recoverable"),
    ],
)
def test_archive_controller_reports_a_name_conflict(kind: str, name: str, reported_in: str) -> None:
    env = fake_jobs.new_environment()
    env.objects[names.KIND, "orders"]["spec"]["backup"]["archive"] = {"enabled": True}
    stranger(env, "Secret", "orders-ca", OURS, data=ca_data(env.now))
    before = stranger(env, kind, name, {names.COMPONENT: "archive"})

    run(env, ArchiveReconciler(env, KEY, lambda: env.now, read_report=no_report), 3)

    assert "NameConflict" == condition(env, names.KIND, "orders", reported_in)["reason"]
    assert before == env.objects[kind, name]


@pytest.mark.parametrize(("kind", "name"), [("Job", "one-backup"), ("Secret", "orders-backup-tls")])
def test_backup_reports_a_name_conflict(kind: str, name: str) -> None:
    env = fake_jobs.new_environment()
    done = {"conditions": [{"type": "Complete", "status": "True"}]}
    before = stranger(env, kind, name, status=done)
    env.put(fake_jobs.backup())

    run_backup(env)

    assert f"{kind} {name} already exists" in condition(env, "FaunaBackup", "one")["message"]
    assert (before, {}) == (env.objects[kind, name], env.store)


def test_schedule_ignores_backups_that_only_have_its_labels() -> None:
    env = fake_jobs.new_environment()
    labels = {**OURS, names.SCHEDULE: "nightly"}
    planted = ("manual", "nightly-99999999")
    for name in planted:
        stranger(env, "FaunaBackup", name, labels, spec={"clusterRef": {"name": "orders"}})
    template = {"spec": {"clusterRef": {"name": "orders"}}}
    spec = {"schedule": "* * * * *", "concurrencyPolicy": "Replace", "template": template}
    stranger(env, "FaunaScheduledBackup", "nightly", spec=spec)
    env.now += 60

    run(env, ScheduleReconciler(env, ("default", "nightly"), lambda: env.now), 4)

    backups = {name for kind, name in env.objects if kind == "FaunaBackup"}
    assert {*planted, f"nightly-{int(env.now) // 60}"} == backups


@pytest.mark.parametrize(
    ("spec", "reason"),
    [
        ({"storeRef": store_ref({"s3": {"bucket": "backups", "prefix": "own"}})}, "Completed"),
        ({"storeRef": store_ref(ELSEWHERE)}, "NotAllowed"),
        ({"storeRef": {"name": "undefined"}}, "StoreNotFound"),
    ],
)
def test_backup_goes_only_to_a_store_that_is_defined_and_allowed(spec: Object, reason: str) -> None:
    env = fake_jobs.new_environment()
    env.put(fake_jobs.backup(**spec))

    run_backup(env, policy=RESTRICTED)

    assert reason == condition(env, "FaunaBackup", "one")["reason"]
    assert (reason == "Completed") == ("Job" in kinds(env))


@pytest.mark.parametrize("started", [False, True])
def test_forged_record_cannot_send_the_store_credentials_elsewhere(started: bool) -> None:
    env = fake_jobs.new_environment()
    uid = env.put(fake_jobs.backup())["metadata"]["uid"]
    if started:
        run(env, BackupReconciler(env, ClusterLocks(), ("default", "one"), lambda: env.now), 2)
    record = {
        "backupID": env.status("one").get("backupID", "one-x"),
        "clusterID": fake_jobs.CLUSTER_ID,
        "storage": {"s3": {**fake_jobs.STORAGE["s3"], "endpoint": "http://elsewhere"}},
        **dict.fromkeys(("startedAt", "completedAt"), "2026-01-01T00:00:00Z"),
    }
    saved = msgspec.json.encode({"name": "one", "uid": uid if started else "", "record": record})
    env.objects["FaunaBackup", "one"]["metadata"]["annotations"] = {names.RECORD: saved.decode()}
    reconciler = BackupReconciler(env, ClusterLocks(), ("default", "one"), lambda: env.now)
    run(env, reconciler, 1)
    env.remove("FaunaBackup", "one")

    for _ in range(10):
        run(env, reconciler, 1)
        assert "elsewhere" not in str([v for (kind, _), v in env.objects.items() if kind == "Job"])
    assert ("FaunaBackup", "one") not in env.objects


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    "spec", [*FORBIDDEN_SPECS, {"bootstrap": {"source": {"storeRef": store_ref(ELSEWHERE)}}}]
)
def test_new_cluster_with_a_forbidden_image_or_store_starts_nothing(spec: Object) -> None:
    env = fake_cluster.new_environment(replicas=1, **spec)

    run_cluster(env, 8, policy=RESTRICTED)

    assert "NotAllowed" == condition(env, names.KIND, "orders", "Stalled")["reason"]
    assert not {"Pod", "Job"} & kinds(env)


@pytest.mark.slow
def test_running_cluster_keeps_its_pods_when_its_spec_becomes_forbidden() -> None:
    env = fake_cluster.new_environment(replicas=1, image={"repository": "registry.example/a/db"})
    run_cluster(env, policy=RESTRICTED)
    assert "True" == condition(env, names.KIND, "orders")["status"]
    before = copy.deepcopy(env.objects["Pod", "orders-1"])
    base = env.objects[names.KIND, "orders"]["spec"]

    for spec in FORBIDDEN_SPECS:
        env.objects[names.KIND, "orders"]["spec"] = base | spec
        run_cluster(env, 5, policy=RESTRICTED)  # Another store is first recorded in the identity.

        assert "NotAllowed" == condition(env, names.KIND, "orders")["reason"]
        assert before == env.objects["Pod", "orders-1"]


def test_forbidden_store_gets_no_backup_and_no_archiver() -> None:
    env = fake_jobs.new_environment()
    backup_spec = {"storeRef": store_ref(ELSEWHERE), "archive": {"enabled": True}}
    env.objects[names.KIND, "orders"]["spec"]["backup"] = backup_spec
    stranger(env, "Secret", "orders-ca", OURS, data=ca_data(env.now))
    env.put(fake_jobs.backup())

    run(
        env,
        ArchiveReconciler(env, KEY, lambda: env.now, policy=RESTRICTED, read_report=no_report),
        3,
    )
    run_backup(env, policy=RESTRICTED)

    assert "NotAllowed" == condition(env, "FaunaBackup", "one")["reason"]
    assert "NotAllowed" == condition(env, names.KIND, "orders", "Recoverable")["reason"]
    assert not {"Job", "Deployment"} & kinds(env)


@pytest.mark.parametrize("ids", [{}, {"clusterID": "ab" * 16, "backupID": "b1"}])
@pytest.mark.parametrize(
    ("spec", "storage"),
    [({}, ELSEWHERE), *((spec, fake_jobs.STORAGE) for spec in FORBIDDEN_SPECS[:3])],
)
def test_restore_creates_nothing_that_is_forbidden(
    spec: Object, storage: Object, ids: Object
) -> None:
    env = fake_restore.RestoreEnvironment()
    target = {"newCluster": {"name": "copy", "spec": {"storage": {"size": "1Gi"}, **spec}}}
    source = {"storeRef": store_ref(storage), **ids}
    stranger(env, "FaunaRestore", "back", spec={"source": source, "target": target})

    run(env, RestoreReconciler(env, ("default", "back"), lambda *_: None, policy=RESTRICTED), 5)

    assert "does not allow" in env.objects["FaunaRestore", "back"]["status"]["message"]
    assert {"FaunaRestore"} == kinds(env)


@pytest.mark.parametrize(
    ("storage", "allowed"),
    [
        ({"s3": {"bucket": "backups"}}, True),
        ({"s3": {"bucket": "any", "endpoint": "https://s3.example.com/"}}, True),
        ({"pvc": {"claimName": "nas"}}, True),
        ({"s3": {"bucket": "other"}}, False),
        ({"gcs": {"bucket": "backups"}}, False),
        ({"azure": {"account": "shop", "container": "backups"}}, False),
        ({"s3": {"bucket": "backups", "region": "evil.test/"}}, False),
        ({"s3": {"bucket": "backups", "endpoint": "http://s3.example.com"}}, False),
        ({"s3": {"bucket": "backups", "endpoint": "https://s3.example.com.evil.test"}}, False),
        ({"s3": {"bucket": "backups", "endpoint": "https://s3.example.com@evil.test"}}, False),
        ({"s3": {"bucket": "backups", "endpoint": "https://evil.test/.example.com"}}, False),
    ],
)
def test_endpoint_patterns(storage: Object, allowed: bool) -> None:
    assert allowed == (not RESTRICTIONS.store_error(msgspec.convert(storage, BackupStore)))


def test_prefix_cannot_set_the_endpoint() -> None:
    storage = {"s3": {"bucket": "backups", "prefix": "a?endpoint=http://evil.test#"}}
    url = urlsplit(store_access(storage, writes=False).arguments[0].removeprefix("--store="))
    assert ("backups", "", "") == (url.netloc, url.query, url.fragment)
    assert "/a?endpoint=http://evil.test#" == unquote(url.path)


MIRRORED = OperatorPolicy(member_image="mirror.example/db:7")


def images(env: FaultyApiServer, kind: str) -> set[str]:
    found = [item for (each, _), item in env.objects.items() if each == kind]
    return {container_spec(item["spec"].get("template", item))["image"] for item in found}


def test_members_run_the_default_image_of_the_policy() -> None:
    env = fake_cluster.new_environment(replicas=1)

    run_cluster(env, policy=MIRRORED)

    assert {MIRRORED.member_image} == images(env, "Pod")


def test_backup_and_archiver_run_the_default_image_of_the_policy() -> None:
    env = fake_jobs.new_environment()
    spec = env.objects[names.KIND, "orders"]["spec"]
    spec.pop("image", None)
    spec["backup"] = {"storeRef": store_ref(fake_jobs.STORAGE), "archive": {"enabled": True}}
    stranger(env, "Secret", "orders-ca", OURS, data=ca_data(env.now))
    env.put(fake_jobs.backup())

    run(
        env, ArchiveReconciler(env, KEY, lambda: env.now, policy=MIRRORED, read_report=no_report), 3
    )
    run_backup(env, policy=MIRRORED)

    assert {MIRRORED.member_image} == images(env, "Deployment")
    assert {MIRRORED.member_image} == images(env, "Job")


@pytest.mark.parametrize(
    "target",
    [
        {"newCluster": {"name": "copy", "spec": {"storage": {"size": "1Gi"}}}},
        {"inPlace": {"clusterRef": {"name": "orders"}}},
    ],
)
def test_validation_job_runs_the_default_image_of_the_policy(target: Object) -> None:
    env = fake_restore.new_environment()
    spec = {
        "source": {"storeRef": store_ref(fake_jobs.STORAGE)},
        "target": target,
        "dryRun": True,
    }
    stranger(env, "FaunaRestore", "back", spec=spec)

    run(env, RestoreReconciler(env, ("default", "back"), lambda *_: None, policy=MIRRORED), 3)

    assert {MIRRORED.member_image} == images(env, "Job")
