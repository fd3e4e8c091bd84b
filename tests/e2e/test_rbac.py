"""The chart's RBAC rules, compared with the operator's requests in a real audit log.

The test exercises every operator feature itself and reads only its own operator's audit events, so
the result does not depend on which other tests ran.
"""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database
from devcluster.paths import REPOSITORY
from support.e2e.backups import STORE_REF, BackupEnv, backup_env
from support.e2e.documents import fill
from support.e2e.releases import NAME, TIMEOUT_S, Release
from support.e2e.restores import Restores
from support.e2e.terminal import Terminal

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

MEGABYTES = 8  # at 1 MiB/s, the backup runs long enough to be cancelled


@pytest.fixture
def env(kubernetes: Cluster, namespace: str, tmp_path: Path) -> Iterator[BackupEnv]:
    with backup_env(kubernetes, namespace, tmp_path / "s3") as found:
        yield found


def test_granted_permissions_match_used_permissions(env: BackupEnv, tmp_path: Path) -> None:
    """No request is forbidden, and no permission is unused."""
    lose_a_volume(env.database)
    env.cluster.api.merge(
        env.database.path,
        {"spec": {"podDisruptionBudget": {"enabled": False}, "networkPolicy": {"enabled": False}}},
    )
    expire_quarantine(env.database)
    env.archive(enabled=True)
    env.archive(enabled=False)
    remove_and_restore_store(env)
    exercise_backups(env)
    back_up_with_a_sidecar(env)
    declare_and_delete_database(env)
    demote_and_undo(env, tmp_path)
    restore_to_new_cluster(env)
    retry_an_automatic_restore(env)
    release = Release(env.cluster, env.namespace, tmp_path)

    assert [] == [describe_call(each) for each in release.audit_events() if is_forbidden(each)]
    have, need = granted(release), used(release.audit_events())
    assert (set(), set()) == (need - have, have - need)


def is_forbidden(call: Json) -> bool:
    """Return whether RBAC denied the call. A terminating namespace also causes a 403."""
    decision = "authorization.k8s.io/decision"
    return bool(call.get("annotations", {}).get(decision) == "forbid")


def lose_a_volume(database: Database) -> None:
    """Delete a member's PVC and pod, and wait until the member is replaced."""
    names = {each["metadata"]["name"] for each in database.pods()}
    victim = f"{database.name}-{max(deploy.member_id(name) for name in names)}"
    where = ("-n", database.namespace)
    database.cluster.kubectl("delete", "pvc", f"data-{victim}", *where, "--wait=false")
    database.cluster.kubectl("delete", "pod", victim, *where)

    def replaced() -> bool:
        now = {each["metadata"]["name"] for each in database.pods()}
        ready = deploy.condition(database.status(), "Ready") == "True"
        return ready and victim not in now and len(now) == len(names)

    wait_for(f"{victim} to be replaced", replaced, seconds_max=TIMEOUT_S)


def expire_quarantine(database: Database) -> None:
    """Scale down by two members, then expire the quarantine of their volumes."""
    where, kubectl = ("-n", database.namespace), database.cluster.kubectl
    kubectl("scale", "faunacluster", database.name, "--replicas=1", *where)
    selector = "fauna.dev/quarantined=true"
    path = f"/api/v1/namespaces/{database.namespace}/persistentvolumeclaims"
    found = partial(database.cluster.api.items, f"{path}?labelSelector={selector}")
    wait_for("two quarantined volumes", lambda: len(found()) >= 2, seconds_max=TIMEOUT_S)
    kubectl("annotate", "pvc", "-l", selector, "fauna.dev/delete-after=1", "--overwrite", *where)
    wait_for("them to be deleted", lambda: not found(), seconds_max=TIMEOUT_S)


def remove_and_restore_store(env: BackupEnv) -> None:
    """Remove `spec.backup` until the archiver has been deleted."""
    path = f"/apis/apps/v1/namespaces/{env.namespace}/deployments/{env.database.name}-archive"
    env.cluster.api.merge(env.database.path, {"spec": {"backup": None}})
    env.await_condition("Recoverable", "")
    wait_for("no archiver", lambda: not deploy.exists(env.cluster, path), seconds_max=TIMEOUT_S)
    env.cluster.api.merge(env.database.path, {"spec": {"backup": STORE_REF}})
    env.await_condition("Recoverable", "BackupAvailable")


def exercise_backups(env: BackupEnv) -> None:
    """Run a schedule with retention, cancel a running backup, and back up to a PVC."""
    schedule = env.path("faunascheduledbackups", "minutely")
    spec = {"schedule": "* * * * *", "immediate": True, "retention": {"keepLast": 1}}
    env.schedule("minutely", spec)
    backups = lambda: env.scheduled("minutely") or None  # noqa: E731
    first = wait_for("a backup", backups, seconds_max=TIMEOUT_S)
    env.await_gone(first[0]["metadata"]["name"])
    env.cluster.api.merge(schedule, {"spec": {"paused": True}})

    fill(env.database, MEGABYTES)
    env.backup("stopped", bandwidthLimit="1Mi")
    env.await_phase("stopped", "Running")
    delete(env, "stopped")

    volume = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"name": "nas", "namespace": env.namespace}
    kind = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
    env.cluster.apply({**kind, "metadata": metadata, "spec": volume})
    env.backup(
        "filed", storeRef=env.store("nas", {"pvc": {"claimName": "nas"}}), deletionPolicy="Delete"
    )
    env.await_phase("filed", "Completed")
    delete(env, "filed")


def delete(env: BackupEnv, backup: str) -> None:
    env.cluster.kubectl("delete", "faunabackup", backup, "-n", env.namespace, "--wait=false")
    env.await_gone(backup)


def back_up_with_a_sidecar(env: BackupEnv) -> None:
    """Take a backup whose pod has a container that never ends, and wait until the pod is gone.

    The pod first waits for a ConfigMap, so that the operator lists its events.
    """
    sidecar = {
        "name": "agent",
        "image": env.cluster.images["faunadb"],
        "command": ["python3", "-c", "import signal; signal.pause()"],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        "volumeMounts": [{"name": "late", "mountPath": "/late"}],
    }
    volumes = [{"name": "late", "configMap": {"name": "late"}}]
    pod = {"containers": [sidecar], "volumes": volumes, "terminationGracePeriodSeconds": 1}
    template = {"spec": pod}
    env.cluster.api.merge(env.database.path, {"spec": {"podTemplates": {"backup": template}}})
    env.backup("meshed")
    wait_for("the cause", lambda: "FailedMount" in str(env.status("meshed")), seconds_max=TIMEOUT_S)
    env.cluster.kubectl("create", "configmap", "late", "-n", env.namespace)
    env.await_phase("meshed", "Completed")
    pods = f"/api/v1/namespaces/{env.namespace}/pods?labelSelector=fauna.dev/backup=meshed"
    wait_for("the sidecar to end", lambda: not env.cluster.api.items(pods), seconds_max=TIMEOUT_S)
    env.cluster.api.merge(env.database.path, {"spec": {"podTemplates": None}})


def declare_and_delete_database(env: BackupEnv) -> None:
    where, kubectl = ("-n", env.namespace), env.cluster.kubectl
    kubectl("apply", "-f", str(REPOSITORY / "examples/database.yaml"), *where)
    env.cluster.api.merge(
        env.path("faunadatabases", "shop"), {"spec": {"deletionPolicy": "Delete"}}
    )
    ready = ("--for=condition=Ready", f"--timeout={TIMEOUT_S:g}s")
    kubectl("wait", "faunadatabase/shop", *ready, *where, seconds_max=TIMEOUT_S)
    kubectl("delete", "faunadatabase/shop", *where)


def demote_and_undo(env: BackupEnv, folder: Path) -> None:
    terminal, name = Terminal(env.database, folder), env.database.name
    for command in (f"demote {name} --force", f"undo-demotion {name} --accept-data-loss"):
        code, output = terminal.run(f"kubectl fauna -n {env.namespace} standby {command}")
        assert 0 == code, output


def restore_to_new_cluster(env: BackupEnv) -> None:
    env.backup("kept")
    env.await_phase("kept", "Completed")
    restores, spec = Restores(env.database), deploy.manifest(env.cluster, replicas=1)["spec"]
    restores.create(
        "copy", {"backupRef": {"name": "kept"}}, {"newCluster": {"name": "copy", "spec": spec}}
    )
    restores.await_phase("copy", "Completed")


def retry_an_automatic_restore(env: BackupEnv) -> None:
    """Lose the volume of the cluster `copy`, which has no backup, and skip the retry delay."""
    api, where = env.cluster.api, ("-n", env.namespace)
    backup = {**STORE_REF, "autoRestore": {"enabled": True}}
    # Self-healing could copy the data to a new member while the old one shuts down.
    spec = {"backup": backup, "selfHealing": {"enabled": False}}
    api.merge(env.path("faunaclusters", "copy"), {"spec": spec})
    env.cluster.kubectl("delete", "pvc,pod", "-l", "fauna.dev/cluster=copy", *where, "--wait=false")
    automatic = f"{env.path('faunarestores')}?labelSelector=fauna.dev/component=auto-restore"
    [first] = wait_for("a restore", lambda: api.items(automatic) or None, seconds_max=TIMEOUT_S)
    name, uid = first["metadata"]["name"], first["metadata"]["uid"]
    Restores(env.database).await_phase(name, "Failed")
    long_ago = {"status": {"completedAt": "2020-01-01T00:00:00Z"}}
    api.merge(f"{env.path('faunarestores', name)}/status", long_ago)
    retried = lambda: any(each["metadata"]["uid"] != uid for each in api.items(automatic))  # noqa: E731
    wait_for("the restore to be retried", retried, seconds_max=TIMEOUT_S)


Permission = tuple[str, str, str]  # group, resource or resource/subresource, verb


def granted(release: Release) -> set[Permission]:
    """Return every permission that the release's roles grant."""
    base, namespace = "/apis/rbac.authorization.k8s.io/v1", release.namespace
    roles = release.cluster.api.items(f"{base}/namespaces/{namespace}/roles")
    cluster_roles = release.cluster.api.items(f"{base}/clusterroles")
    roles += [
        each for each in cluster_roles if each["metadata"]["name"].startswith(f"{namespace}-{NAME}")
    ]
    return {
        (group, resource, verb)
        for role in roles
        if "fauna.dev/user-role" not in role["metadata"].get("labels", {})  # bound to no account
        for rule in role["rules"]
        for group in rule["apiGroups"]
        for resource in rule["resources"]
        for verb in rule["verbs"]
    }


def used(calls: list[Json]) -> set[Permission]:
    """Return the permissions that the calls needed. An apply that creates also needs `create`."""
    found = set()
    for each in calls:
        reference = each.get("objectRef", {})
        if "resource" not in reference:
            continue  # API discovery is open to every account
        parts = [reference["resource"], reference.get("subresource", "")]
        permission = (reference.get("apiGroup", ""), "/".join(part for part in parts if part))
        found.add((*permission, each["verb"]))
        if each["verb"] == "patch" and each["responseStatus"].get("code") == 201:
            found.add((*permission, "create"))
    return found


def describe_call(call: Json) -> str:
    return f"{call['verb']} {call['requestURI']}: {call['responseStatus'].get('message', '')}"
