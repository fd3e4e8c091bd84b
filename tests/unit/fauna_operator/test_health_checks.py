"""The health that Argo CD and kstatus derive from the statuses that the operator writes.

A resource is healthy in the state that its spec asks for. One that needs another commit has failed,
because a sync that waits for it would hold back that commit.
"""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from lupa.lua51 import LuaRuntime

from devcluster.commands import run
from devcluster.tool_versions import ARGO_CD
from devcluster.tools import ensure
from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.controllers.database import model as database_model
from fauna_operator.controllers.database import status as database_status
from fauna_operator.controllers.schedule.reconciler import ScheduleReconciler
from fauna_operator.controllers.store.reconciler import StoreReconciler
from fauna_operator.model import Blocked, names
from fauna_operator.model.enums import Reason
from fauna_operator.model.objects import Object
from support.chart import ROOT
from support.health_checks import kstatus, manual_example
from support.k8s import fake_cluster, fake_jobs, fake_restore, role_changes
from support.k8s.copies import deep_copy
from support.k8s.fake_cluster import NAME, NAMESPACE
from support.k8s.stores import object_store
from support.yaml_text import load_yaml

CRDS = [load_yaml(path.read_text()) for path in sorted((ROOT / "crds").glob("*.yaml"))]
SETTINGS = manual_example("name: argocd-cm\n")
HEALTHY, PROGRESSING, DEGRADED = "Healthy", "Progressing", "Degraded"
KSTATUS = {HEALTHY: "Current", PROGRESSING: "InProgress", DEGRADED: "Failed"}
KEY = NAMESPACE, "one"
States = Iterator[tuple[str, Object, str]]  # a description, the resource and its expected health


def clusters() -> States:
    def settled(**spec: Any) -> Object:
        env = fake_cluster.new_environment(replicas=1, **spec)
        asyncio.run(fake_cluster.converge(env, ClusterReconciler(env, env, (NAMESPACE, NAME))))
        return env.objects[names.KIND, NAME]

    yield "running", settled(), HEALTHY
    yield "paused", settled(paused=True), HEALTHY
    yield "hibernated", settled(hibernated=True), HEALTHY
    yield "paused and hibernated", settled(paused=True, hibernated=True), HEALTHY
    yield "with a mistyped image", settled(image={"tag": "broken"}), DEGRADED
    yield "without its store", settled(backup={"storeRef": {"name": "later"}}), PROGRESSING
    env = fake_cluster.new_environment(replicas=1)
    reconciler = ClusterReconciler(env, env, (NAMESPACE, NAME))
    asyncio.run(reconciler.reconcile())
    yield "starting", env.objects[names.KIND, NAME], PROGRESSING
    env.objects[names.KIND, NAME]["metadata"]["generation"] += 1
    asyncio.run(reconciler.report_oversized(env.objects[names.KIND, NAME], "too large"))
    yield "too large", env.objects[names.KIND, NAME], DEGRADED


def databases() -> States:
    expected = {
        Reason.APPLIED: HEALTHY,
        Reason.CLUSTER_HIBERNATED: HEALTHY,
        Reason.CLUSTER_IS_STANDBY: HEALTHY,
        Reason.BUILDING_INDEXES: PROGRESSING,
        Reason.CLUSTER_NOT_FOUND: PROGRESSING,
        Reason.CLUSTER_UNAVAILABLE: PROGRESSING,
        Reason.SCHEMA_NOT_FOUND: PROGRESSING,
        **dict.fromkeys(sorted(database_status.STALLED_REASONS), DEGRADED),
    }
    metadata = {"name": "one", "namespace": NAMESPACE, "uid": "u", "generation": 1}
    spec = {"clusterRef": {"name": NAME}, "name": "shop"}
    resource = {"kind": "FaunaDatabase", "metadata": metadata, "spec": spec}
    database = database_model.Database.from_resource(resource)
    for reason, health in expected.items():
        plan = database_model.Plan(
            (), () if reason == Reason.APPLIED else (Blocked(reason, "why"),)
        )
        observed = database_model.Observation()
        status = database_status.status(database, observed, plan, None, before={}, now=0)
        yield reason, {**resource, "status": status}, health


def stores() -> States:
    for secret, health in (("s3", HEALTHY), ("later", PROGRESSING)):
        env: Any = fake_jobs.new_environment()
        env.put(object_store("one", {"s3": {"bucket": "b", "credentials": {"secretName": secret}}}))
        asyncio.run(StoreReconciler(env, KEY).reconcile())
        yield f"with the Secret {secret}", env.objects["FaunaObjectStore", "one"], health


def backups() -> States:
    def after(steps: int, *exits: tuple[int, str], **cluster: bool) -> Object:
        env = fake_jobs.new_environment()
        env.objects[names.KIND, NAME]["spec"] |= cluster
        env.put(fake_jobs.backup("one"))
        env.forced_exits = list(exits)
        reconciler = BackupReconciler(env, ClusterLocks(), KEY, lambda: env.now)
        for _ in range(steps):
            asyncio.run(reconciler.reconcile())
            env.step()
        return env.objects["FaunaBackup", "one"]

    yield "running", after(4), PROGRESSING
    yield "completed", after(15), HEALTHY
    yield "failed", after(15, (64, "")), DEGRADED
    yield "of a hibernated cluster", after(4, hibernated=True), DEGRADED


def schedules() -> States:
    def reconciled(schedule: str, *, paused: bool = False, hibernated: bool = False) -> Object:
        env = fake_jobs.new_environment()
        env.objects[names.KIND, NAME]["spec"]["hibernated"] = hibernated
        template = {"spec": {"clusterRef": {"name": NAME}}}
        spec = {"schedule": schedule, "paused": paused, "template": template}
        env.put({"kind": "FaunaScheduledBackup", "metadata": {"name": "one"}, "spec": spec})
        asyncio.run(ScheduleReconciler(env, KEY, lambda: env.now).reconcile())
        return env.objects["FaunaScheduledBackup", "one"]

    yield "scheduled", reconciled("0 0 1 1 *"), HEALTHY
    yield "paused", reconciled("0 0 1 1 *", paused=True), HEALTHY
    yield "of a hibernated cluster", reconciled("0 0 1 1 *", hibernated=True), HEALTHY
    yield "invalid", reconciled("sometimes"), DEGRADED


def restores() -> States:
    env = fake_restore.new_environment(replicas=1)
    env.confirms_restores = False

    def settled(name: str) -> Object:
        asyncio.run(fake_restore.converge(env, fake_restore.Operator(env)))
        return env.objects.get(("FaunaRestore", name), {})

    settled("")
    env.request_restore(fake_restore.EXTERNAL, "one", safetyBackup=False)
    asyncio.run(fake_restore.Operator(env).tick())
    yield "validating", env.objects["FaunaRestore", "one"], PROGRESSING
    yield "awaiting consent", settled("one"), DEGRADED
    env.confirm_restore("one")
    yield "completed", settled("one"), HEALTHY
    env.job_fails = True
    env.confirms_restores = True
    env.request_restore(fake_restore.EXTERNAL, "two", safetyBackup=False)
    yield "failed", settled("two"), DEGRADED
    env.objects["FaunaRestore", "two"]["metadata"]["generation"] += 1
    yield "confirmed after it has failed", settled("two"), DEGRADED
    env.objects[names.KIND, NAME]["spec"]["hibernated"] = True
    env.request_restore(fake_restore.EXTERNAL, "three")
    yield "of a hibernated cluster", settled("three"), DEGRADED


def changes_of_role() -> States:
    env = role_changes.new_standby()

    def settled(name: str) -> Object:
        role_changes.settle(env)
        return env.objects.get(("FaunaRoleChange", name), {})

    settled("")
    yield "standby", role_changes.resource(env), HEALTHY
    env.request_change("one", "Failover")
    role_changes.tick_until(env, "one", "AwaitingConsent")
    yield "awaiting consent", env.objects["FaunaRoleChange", "one"], DEGRADED
    env.confirm_change("one")
    role_changes.tick_until(env, "one", "Committing")
    yield "committing", env.objects["FaunaRoleChange", "one"], PROGRESSING
    yield "completed", settled("one"), HEALTHY
    yield "promoted", role_changes.resource(env), HEALTHY
    env.request_change("two", "Failover")
    yield "failed", settled("two"), DEGRADED
    env.confirm_change("two", "failover-0123456789")
    yield "confirmed after it has failed", settled("two"), DEGRADED


@pytest.fixture(scope="module")
def states() -> dict[str, tuple[Object, str]]:
    """Each resource and its expected health, by its kind and state."""
    found = {}
    for kind in (clusters, databases, stores, backups, schedules, restores, changes_of_role):
        for state, live, health in kind():
            resource = {"apiVersion": names.API_VERSION, **deep_copy(live)}
            found[f"{resource['kind']} {state}"] = resource, health
            edited = deep_copy(resource)
            edited["metadata"]["generation"] += 1
            found[f"{resource['kind']} with a new spec"] = edited, PROGRESSING
            created = {**resource, "status": {"observedGeneration": -1}}
            found[f"{resource['kind']} just created"] = created, PROGRESSING
    return found


def test_states_cover_every_kind(states: dict[str, tuple[Object, str]]) -> None:
    kinds = {resource["kind"] for resource, _ in states.values()}
    assert {crd["spec"]["names"]["kind"] for crd in CRDS} == kinds


def test_health_script_of_the_manual(states: dict[str, tuple[Object, str]]) -> None:
    script = load_yaml(SETTINGS["data"]["resource.customizations"])["fauna.dev/*"]["health.lua"]
    lua = LuaRuntime()
    for state, (resource, health) in states.items():
        lua.globals().obj = lua.table_from(json.loads(json.dumps(resource)), recursive=True)
        assert health == lua.execute(script).status, state


@pytest.mark.extended  # It installs Argo CD.
def test_health_in_argo_cd(states: dict[str, tuple[Object, str]], tmp_path: Path) -> None:
    settings, path = tmp_path / "argocd-cm.yaml", tmp_path / "resource.yaml"
    settings.write_text(json.dumps({"apiVersion": "v1", **SETTINGS}))
    command = ("admin", "settings", "resource-overrides", "health", "--argocd-cm-path")
    for state, (resource, health) in states.items():
        path.write_text(json.dumps(resource))
        assert f"STATUS: {health}\n" in run(ensure(ARGO_CD), *command, settings, path), state


@pytest.mark.extended  # It compiles a Go program.
def test_health_in_kstatus(states: dict[str, tuple[Object, str]]) -> None:
    computed = kstatus([resource for resource, _ in states.values()])

    expected = {state: KSTATUS[health] for state, (_, health) in states.items()}
    assert expected == dict(zip(states, computed, strict=True))


@pytest.mark.parametrize("crd", CRDS, ids=lambda crd: crd["spec"]["names"]["kind"])
def test_new_resource_is_not_healthy_for_kstatus(crd: dict[str, Any]) -> None:
    """For kstatus, a resource without a status is healthy."""
    status = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"]
    assert {"observedGeneration": -1} == status["default"]
    assert "observedGeneration" in status["properties"]
    assert "observedGeneration" in status["properties"]["conditions"]["items"]["properties"]
