"""CRD validation on a real API server: the rejected specs and their error messages."""

import json
import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from devcluster.cluster import Cluster
from devcluster.failures import CommandFailed

ROOT = Path(__file__).parents[2]
pytestmark = pytest.mark.e2e


@pytest.fixture(scope="module")
def empty_namespace(kubernetes: Cluster) -> Iterator[str]:
    """A namespace that is shared by the tests that create nothing."""
    name = f"rejected-{secrets.token_hex(3)}"
    kubernetes.make_namespace(name)
    yield name
    kubernetes.kubectl("delete", "namespace", name, "--wait=false")


def manifest(name: str = "orders", **spec: Any) -> str:
    return json.dumps(
        {
            "apiVersion": "fauna.dev/v1beta1",
            "kind": "FaunaCluster",
            "metadata": {"name": name},
            "spec": {"storage": {"size": "1Gi"}, **spec},
        }
    )


STORE = {"storeRef": {"name": "backups"}}
TIME = "2026-01-01T00:00:00Z"
CODE = "failover-0123456789"
INVALID_SPECS = [
    ({"fencing": {}}, "spec.fencing.storeRef: Required"),
    ({"fencing": {**STORE, "leaseDuration": "19s"}}, "must be from 20s to 1h"),
    ({"backup": {"archive": {"enabled": True}}}, "backup.archive requires backup.storeRef"),
    ({"backup": {"storeRef": {"name": "../other"}}}, "spec.backup.storeRef.name"),
    ({"backup": {**STORE, "storage": {}}}, "unknown field"),
    ({"bootstrap": {"source": {}}}, "exactly one of storeRef and backupRef"),
    ({"bootstrap": {"source": {"backupRef": {"name": "b"}, "incarnation": 2}}}, "require storeRef"),
    ({"server": {"tuning": {"other": 1}}}, "the keys of tuning must be"),
    ({"server": {"electionTimeout": "499ms"}}, "must be from 500ms to 10s"),
    ({"standby": {"source": STORE}}, "must set storeRef, and clusterName or clusterID"),
    ({"standby": {"source": {**STORE, "clusterName": "orders"}}}, "must be NAMESPACE/NAME"),
    ({"standby": {"delay": "9000h"}}, "delay.*must be from 0s to 8760h"),
    ({"standby": {"autoReseed": {"enabled": True}}}, "autoReseed requires standby.source"),
    ({"replicas": 2}, "replicas must be 1, or 3 to 31"),
    ({"sharing": {"namespaces": ["../web"]}}, "spec.sharing.namespaces"),
    ({"sharing": {"approvedNamespaceUIDs": ["web"]}}, "spec.sharing.approvedNamespaceUIDs"),
    (
        {"sharing": {"namespaceSelector": {"matchExpressions": [{"key": "a", "operator": "In"}]}}},
        "values must be set if and only if",
    ),
    ({"replicas": 0}, "greater than or equal to 1"),
    ({"replicas": 32}, "less than or equal to 31"),
    ({"maxVoters": 4}, "maxVoters must be 1, 3, 5 or 7"),
    ({"selfHealing": {"unreachableAfter": "5s"}}, "unreachableAfter.*must be at least 20s"),
    ({"updateStrategy": {"memberReadyTimeout": "soon"}}, "updateStrategy.memberReadyTimeout"),
    ({"storage": {"size": "0"}}, "size.*must be at least 128Mi"),
    ({"storage": {"size": "much"}}, "size.*must be a quantity"),
    ({"storage": {"size": "127Mi"}}, "size.*must be at least 128Mi"),
    ({"storage": {"size": "2Gi", "autoGrow": {"limit": "1Gi"}}}, "must not be less than size"),
    ({"storage": {"size": "2Gi", "autoGrow": {"limit": "much"}}}, "limit.*must be a quantity"),
    ({"storage": {}}, "spec.storage.size"),
    ({"resources": {"limits": {"memory": "banana"}}}, "resources must be quantities"),
    ({"resources": {"limits": {"memory": "512Mi"}}}, "a request exceeds its limit"),
    ({"resources": {"requests": {"memory": "4Gi"}}}, "limits default to memory 1Gi"),
    ({"resources": {"limits": {"cpu": "0.25", "memory": "1Gi"}}}, "a request exceeds its limit"),
    ({"tls": {"mode": "Secret"}}, "tls.secretName must be set if and only if"),
    ({"tls": {"extraDNSNames": ["https://db"]}}, "spec.tls.extraDNSNames"),
    ({"tls": {"extraDNSNames": ["10.0.0.1"]}}, "must be DNS names, not IP addresses"),
    ({"tls": {"extraIPAddresses": ["10.0.0.256"]}}, "spec.tls.extraIPAddresses"),
    ({"tls": {"extraIPAddresses": ["10.0.0.01"]}}, "spec.tls.extraIPAddresses"),
    ({"tls": {"extraIPAddresses": ["1:2"]}}, "spec.tls.extraIPAddresses"),
    ({"storage": {"size": "1Gi", "quarantinePeriod": "90d"}}, "168h for 7 days"),
    ({"auth": {"rootSecret": {"name": "../x y"}}}, "spec.auth.rootSecret.name"),
    ({"image": {"repository": "registry:5000/faunadb:1.0"}}, "must not contain a tag or a digest"),
    ({"image": {"digest": "sha256:1"}}, "spec.image.digest"),
    ({"image": {"pullPolicy": "Sometimes"}}, "spec.image.pullPolicy"),
    ({"scheduling": {"nodeAntiAffinity": "Never"}}, "spec.scheduling.nodeAntiAffinity"),
    ({"selfHealing": {"maxReplacementsPerHour": -1}}, "maxReplacementsPerHour"),
    ({"name": "a" * 41}, "the name must be at most 40 characters"),
    ({"name": "1orders"}, "the name must begin with a letter"),
    ({"name": "or.ders"}, "the name must begin with a letter"),
    ({"name": "orders-read"}, "conflict with the Services of another cluster"),
]


@pytest.mark.parametrize(("spec", "message"), INVALID_SPECS, ids=lambda value: str(value)[:40])
def test_invalid_spec_is_rejected_on_create(
    kubernetes: Cluster, empty_namespace: str, spec: dict[str, Any], message: str
) -> None:
    with pytest.raises(CommandFailed, match=message):
        kubernetes.kubectl("create", "-n", empty_namespace, "-f", "-", stdin=manifest(**spec))


INVALID_CHANGES = [
    ({"replaceMembers": [0]}, "spec.replaceMembers"),
    ({"restartRequestedAt": "now"}, "spec.restartRequestedAt"),
    ({"auth": {"rootSecretOverlap": "soon"}}, "spec.auth.rootSecretOverlap"),
    ({"replicas": 2}, "replicas must be 1, or 3 to 31"),
]


@pytest.mark.parametrize(("change", "message"), INVALID_CHANGES, ids=lambda value: str(value)[:40])
def test_invalid_change_is_rejected_on_update(
    kubernetes: Cluster, namespace: str, change: dict[str, Any], message: str
) -> None:
    kubernetes.kubectl("create", "-n", namespace, "-f", "-", stdin=manifest())
    patch = json.dumps({"spec": change})
    with pytest.raises(CommandFailed, match=message):
        kubernetes.kubectl("patch", "-n", namespace, "fauna", "orders", "--type=merge", "-p", patch)


def test_scale_subresource_rejects_two_replicas(kubernetes: Cluster, namespace: str) -> None:
    kubernetes.kubectl("create", "-n", namespace, "-f", "-", stdin=manifest(paused=True))
    with pytest.raises(CommandFailed, match="replicas must be 1, or 3 to 31"):
        kubernetes.kubectl("scale", "-n", namespace, "faunacluster", "orders", "--replicas=2")

    kubernetes.kubectl("scale", "-n", namespace, "faunacluster", "orders", "--replicas=5")

    found = json.loads(kubernetes.kubectl("get", "-n", namespace, "fauna", "orders", "-o", "json"))
    assert 5 == found["spec"]["replicas"]


def test_cluster_id_and_bootstrapped_are_immutable(kubernetes: Cluster, namespace: str) -> None:
    kubernetes.kubectl("create", "-n", namespace, "-f", "-", stdin=manifest(paused=True))
    patch_status(kubernetes, namespace, {"clusterID": "aa", "bootstrapped": True})
    with pytest.raises(CommandFailed, match="clusterID is immutable"):
        patch_status(kubernetes, namespace, {"clusterID": "bb"})
    with pytest.raises(CommandFailed, match="bootstrapped cannot change from true to false"):
        patch_status(kubernetes, namespace, {"bootstrapped": False})


def test_source_cannot_be_removed_from_a_standby_that_is_being_seeded(
    kubernetes: Cluster, namespace: str
) -> None:
    standby = {"source": {**STORE, "clusterName": "east/orders"}}
    kubernetes.kubectl("create", "-n", namespace, "-f", "-", stdin=manifest(standby=standby))
    patch_status(kubernetes, namespace, {"clusterID": "aa", "bootstrapped": False})
    patch = ("patch", "-n", namespace, "fauna", "orders", "--type=merge", "-p")
    with pytest.raises(CommandFailed, match="cannot be added or removed"):
        kubernetes.kubectl(*patch, '{"spec": {"standby": null}}')

    kubernetes.kubectl(*patch, '{"spec": {"standby": {"source": {"clusterName": "north/orders"}}}}')


def patch_status(cluster: Cluster, namespace: str, fields: dict[str, Any]) -> None:
    patch = json.dumps({"status": fields})
    where = ("-n", namespace, "fauna", "orders", "--subresource=status")
    cluster.kubectl("patch", *where, "--type=merge", "-p", patch)


def role_change(**spec: Any) -> str:
    kind = {"apiVersion": "fauna.dev/v1beta1", "kind": "FaunaRoleChange"}
    spec = {"clusterRef": {"name": "orders"}, "operation": "Failover", **spec}
    return json.dumps({**kind, "metadata": {"name": "change"}, "spec": spec})


INVALID_ROLE_CHANGES = [
    ({"operation": "Fence"}, "spec.operation"),
    ({"operation": "Promote", "confirm": "promote-0123456789"}, "Promote requires token"),
    ({"token": "t"}, "no other operation accepts it"),
    ({"operation": "Reseed", "targetTime": TIME}, "targetTime requires the operation Failover"),
    ({"operation": "UndoDemotion", "force": True}, "force requires the operation"),
    ({"timeout": "25h"}, "timeout.*must be from 0s to 24h"),
    ({"timeout": "1d"}, "use the units h, m, s and ms"),
    ({"confirm": "yes"}, "spec.confirm"),
]


@pytest.mark.parametrize(("spec", "message"), INVALID_ROLE_CHANGES, ids=lambda v: str(v)[:40])
def test_invalid_role_change_is_rejected(
    kubernetes: Cluster, empty_namespace: str, spec: dict[str, Any], message: str
) -> None:
    with pytest.raises(CommandFailed, match=message):
        kubernetes.kubectl("create", "-n", empty_namespace, "-f", "-", stdin=role_change(**spec))


def test_role_change_is_immutable_except_that_it_can_be_confirmed_once(
    kubernetes: Cluster, namespace: str
) -> None:
    def patch(**spec: Any) -> None:
        where = ("-n", namespace, "faunarolechange", "change")
        kubernetes.kubectl("patch", *where, "--type=merge", "-p", json.dumps({"spec": spec}))

    kubernetes.kubectl("create", "-n", namespace, "-f", "-", stdin=role_change())
    changes = {"clusterRef": {"name": "other"}, "operation": "Demote", "force": True}
    for key, value in {**changes, "timeout": "1h", "targetTime": TIME}.items():
        with pytest.raises(CommandFailed, match="only confirm and a missing token can be set"):
            patch(**{key: value})

    patch(confirm=CODE)
    for code in (None, CODE.replace("0", "f")):
        with pytest.raises(CommandFailed, match="confirm cannot be changed"):
            patch(confirm=code)


def test_promotion_gets_its_token_once_and_no_later_than_its_confirmation(
    kubernetes: Cluster, namespace: str
) -> None:
    def patch(**spec: Any) -> None:
        where = ("-n", namespace, "faunarolechange", "change")
        kubernetes.kubectl("patch", *where, "--type=merge", "-p", json.dumps({"spec": spec}))

    kubernetes.kubectl("create", "-n", namespace, "-f", "-", stdin=role_change(operation="Promote"))
    with pytest.raises(CommandFailed, match="requires token when it is confirmed"):
        patch(confirm=CODE)

    patch(confirm=CODE, token="t")
    for token in (None, "other"):
        with pytest.raises(CommandFailed, match="only confirm and a missing token can be set"):
            patch(token=token)


def test_restore_is_immutable_except_that_it_can_be_confirmed_once(
    kubernetes: Cluster, namespace: str
) -> None:
    def patch(**spec: Any) -> None:
        where = ("-n", namespace, "faunarestore", "back")
        kubernetes.kubectl("patch", *where, "--type=merge", "-p", json.dumps({"spec": spec}))

    spec = {
        "source": {"backupRef": {"name": "b"}},
        "target": {"inPlace": {"clusterRef": {"name": "orders"}}},
    }
    kind = {"apiVersion": "fauna.dev/v1beta1", "kind": "FaunaRestore"}
    manifest = json.dumps({**kind, "metadata": {"name": "back"}, "spec": spec})
    kubernetes.kubectl("create", "-n", namespace, "-f", "-", stdin=manifest)
    changes = {
        "source": {"backupRef": {"name": "c"}},
        "target": {"inPlace": {"safetyBackup": False}},
    }
    for key, value in {**changes, "timeout": "1h", "dryRun": True}.items():
        with pytest.raises(CommandFailed, match="only confirm can be set later"):
            patch(**{key: value})

    patch(confirm=CODE)
    for code in (None, CODE.replace("0", "f")):
        with pytest.raises(CommandFailed, match="confirm cannot be changed"):
            patch(confirm=code)


def test_examples_are_accepted(kubernetes: Cluster, namespace: str) -> None:
    for example in sorted((ROOT / "examples").glob("*.yaml")):
        kubernetes.kubectl("create", "-n", namespace, "--dry-run=server", "-f", str(example))
