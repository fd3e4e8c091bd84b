"""The rights of the chart's roles, compared with what the operator asked a real API server.

The audit log holds a whole life of everything that an operator does, and of this operator alone:
what other tests asked proves nothing about it, and is not there when this one runs by itself.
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
from support.e2e.backups import BackupEnv, backup_env
from support.e2e.documents import fill
from support.e2e.releases import NAME, TIMEOUT_S, Release
from support.e2e.restores import Restores

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

MEGABYTES = 8  # at 1 MiB/s a backup lasts for long enough to be stopped


@pytest.fixture
def here(kubernetes: Cluster, namespace: str, tmp_path: Path) -> Iterator[BackupEnv]:
    with backup_env(kubernetes, namespace, tmp_path / "s3") as found:
        yield found


def test_the_rights_are_those_that_are_used(here: BackupEnv, tmp_path: Path) -> None:
    """Over a life with a lost volume, backups and a restore: none is refused, none is unused."""
    lose_a_volume(here.database)
    quarantine_ends(here.database)
    here.archive(enabled=True)
    here.archive(enabled=False)
    backups_come_and_go(here)
    come_back(here)
    release = Release(here.cluster, here.namespace, tmp_path)

    assert [] == [told(each) for each in release.asked() if is_refused(each)]
    have, need = granted(release), used(release.asked())
    assert (set(), set()) == (need - have, have - need)


def is_refused(call: Json) -> bool:
    """Tell whether a right was missing; a namespace that goes away answers 403 as well."""
    decision = "authorization.k8s.io/decision"
    return bool(call.get("annotations", {}).get(decision) == "forbid")


def lose_a_volume(database: Database) -> None:
    """Take a member's claim and pod away, and wait until another one votes in its place."""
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


def quarantine_ends(database: Database) -> None:
    """Scale down by two, then let the quarantine of what is left over end now."""
    where, kubectl = ("-n", database.namespace), database.cluster.kubectl
    kubectl("scale", "faunacluster", database.name, "--replicas=1", *where)
    mine = "fauna.dev/quarantined=true"
    path = f"/api/v1/namespaces/{database.namespace}/persistentvolumeclaims"
    found = partial(database.cluster.api.items, f"{path}?labelSelector={mine}")
    wait_for("two volumes put aside", lambda: len(found()) >= 2, seconds_max=TIMEOUT_S)
    kubectl("annotate", "pvc", "-l", mine, "fauna.dev/delete-after=1", "--overwrite", *where)
    wait_for("them to be deleted", lambda: not found(), seconds_max=TIMEOUT_S)


def backups_come_and_go(here: BackupEnv) -> None:
    """Back up in time and let the old one go; stop one in the middle; put one on a volume."""
    schedule = here.path("faunascheduledbackups", "minutely")
    spec = {"schedule": "* * * * *", "immediate": True, "retention": {"keepLast": 1}}
    here.schedule("minutely", spec)
    made = lambda: here.scheduled("minutely") or None  # noqa: E731
    first = wait_for("a backup", made, seconds_max=TIMEOUT_S)
    here.await_gone(first[0]["metadata"]["name"])
    here.cluster.api.merge(schedule, {"spec": {"suspend": True}})

    fill(here.database, MEGABYTES)
    here.backup("stopped", bandwidthMiBPerSecond=1)
    here.await_phase("stopped", "Running")
    delete(here, "stopped")

    volume = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"name": "nas", "namespace": here.namespace}
    kind = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
    here.cluster.apply({**kind, "metadata": metadata, "spec": volume})
    here.backup("filed", storage={"pvc": {"claimName": "nas"}})
    here.await_phase("filed", "Completed")
    delete(here, "filed")


def delete(here: BackupEnv, backup: str) -> None:
    here.cluster.kubectl("delete", "faunabackup", backup, "-n", here.namespace, "--wait=false")
    here.await_gone(backup)


def come_back(here: BackupEnv) -> None:
    """Make another cluster of a backup."""
    here.backup("kept")
    here.await_phase("kept", "Completed")
    restores, spec = Restores(here.database), deploy.manifest(here.cluster, replicas=1)["spec"]
    restores.ask("copy", {"backupName": "kept"}, {"newCluster": {"name": "copy", "spec": spec}})
    restores.await_phase("copy", "Completed")


Right = tuple[str, str, str]  # group, resource or resource/subresource, verb


def granted(release: Release) -> set[Right]:
    """Every right of the release's roles, one by one."""
    base, mine = "/apis/rbac.authorization.k8s.io/v1", release.namespace
    roles = release.cluster.api.items(f"{base}/namespaces/{mine}/roles")
    wide = release.cluster.api.items(f"{base}/clusterroles")
    roles += [each for each in wide if each["metadata"]["name"].startswith(f"{mine}-{NAME}")]
    return {
        (group, resource, verb)
        for role in roles
        for rule in role["rules"]
        for group in rule["apiGroups"]
        for resource in rule["resources"]
        for verb in rule["verbs"]
    }


def used(calls: list[Json]) -> set[Right]:
    """Every right that a call needed; an apply that made its object needed `create` too."""
    found = set()
    for each in calls:
        reference = each.get("objectRef", {})
        if "resource" not in reference:
            continue  # discovery: every account may
        parts = [reference["resource"], reference.get("subresource", "")]
        right = (reference.get("apiGroup", ""), "/".join(part for part in parts if part))
        found.add((*right, each["verb"]))
        if each["verb"] == "patch" and each["responseStatus"].get("code") == 201:
            found.add((*right, "create"))
    return found


def told(call: Json) -> str:
    return f"{call['verb']} {call['requestURI']}: {call['responseStatus'].get('message', '')}"
