"""Tests of the manifests for member pods, PVCs, Services and the PodDisruptionBudget."""

from typing import Any

import pytest

from fauna_operator.model import ClusterIdentity, Desired
from fauna_operator.render import member_pod, member_pvc, services, template_hash
from fauna_operator.render.network import disruption_budget
from support.k8s.rendered_pods import pods

IDENTITY = ClusterIdentity("6f1c2b0e9a7d4f53b8e1d2c3a4f5e607", 1, 1, 4, bootstrapped=True)
GOLDEN = "894d6fd3eaaf"


def desired(**spec: Any) -> Desired:
    metadata = {"name": "orders", "namespace": "shop", "uid": "u1"}
    return Desired.from_resource(
        {"metadata": metadata, "spec": {"storage": {"size": "1Gi"}, **spec}}
    )


def test_template_hash_matches_golden_value() -> None:
    """A different hash gives every cluster a pending update, so change it only on purpose."""
    assert GOLDEN == template_hash(desired())


def test_template_hash_depends_only_on_fields_that_affect_pods() -> None:
    same: list[dict[str, Any]] = [
        {"replicas": 5},
        {"paused": True},
        {"auth": {"rootSecret": {"name": "mine", "key": "other"}, "rootSecretOverlap": "0s"}},
        {"networkPolicy": {"enabled": False}},
        {"selfHealing": {"enabled": False}},
    ]
    other: list[dict[str, Any]] = [
        {"image": {"tag": "next"}},
        {"resources": {"requests": {"cpu": "2"}}},
        {"scheduling": {"nodeAntiAffinity": "Preferred"}},
        {"scheduling": {"nodeSelector": {"disk": "fast"}}},
        {"scheduling": {"tolerations": [{"key": "a", "operator": "Exists"}]}},
        {"scheduling": {"priorityClassName": "high"}},
        {"scheduling": {"zoneSpread": "None"}},
        {"image": {"pullSecrets": ["registry"]}},
    ]

    assert {GOLDEN} == {template_hash(desired(**spec)) for spec in same}
    assert len(other) == len({template_hash(desired(**spec)) for spec in other} - {GOLDEN})


def test_pod_meets_restricted_pod_security_standard() -> None:
    spec = member_pod(desired(), IDENTITY, 1)["spec"]
    (container,) = spec["containers"]

    assert not {"hostNetwork", "hostPID", "hostIPC", "initContainers"} & set(spec)
    assert {"persistentVolumeClaim", "secret", "configMap"} == {
        kind for volume in spec["volumes"] for kind in volume if kind != "name"
    }
    assert spec["securityContext"]["runAsNonRoot"]
    assert spec["securityContext"]["runAsUser"] > 0
    assert {"type": "RuntimeDefault"} == spec["securityContext"]["seccompProfile"]
    assert not container["securityContext"]["allowPrivilegeEscalation"]
    assert {"drop": ["ALL"]} == container["securityContext"]["capabilities"]
    assert container["securityContext"]["readOnlyRootFilesystem"]
    assert not spec["automountServiceAccountToken"]
    assert all("hostPort" not in port for port in container["ports"])


def test_plain_drain_and_autoscaler_can_evict_the_permanent_pods() -> None:
    found = pods()
    metadata = found["member"]["metadata"]

    for kind in ("member", "archive"):
        assert [] == [each for each in found[kind]["spec"]["volumes"] if "emptyDir" in each]
    assert metadata["ownerReferences"][0]["controller"]
    assert "true" == metadata["annotations"]["cluster-autoscaler.kubernetes.io/safe-to-evict"]


def test_secrets_are_not_passed_in_environment_variables() -> None:
    (container,) = member_pod(desired(), IDENTITY, 1)["spec"]["containers"]
    assert [] == [e for e in container.get("env", ()) if "secretKeyRef" in e.get("valueFrom", {})]


def test_member_pods_differ_only_in_id_and_derived_names() -> None:
    one, two = (str(member_pod(desired(), IDENTITY, member_id)) for member_id in (1, 2))

    swapped = one.replace("orders-1", "orders-2").replace("member-id=1", "member-id=2")
    swapped = swapped.replace("member-tls-1", "member-tls-2").replace(
        "member-id': '1'", "member-id': '2'"
    )
    assert two == swapped


def test_member_command_line() -> None:
    """It carries the member's identity and name, and no option that could bootstrap a cluster."""
    (container,) = member_pod(desired(), IDENTITY, 7)["spec"]["containers"]

    assert "serve" == container["args"][0]
    assert [
        "--data-dir=/var/lib/faunadb",
        "--cluster-id=6f1c2b0e9a7d4f53b8e1d2c3a4f5e607",
        "--incarnation=1",
        "--member-id=7",
        "--name=orders-7.orders-members.shop.svc",
        "--tls-dir=/etc/faunadb/tls",
        "--root-secret-file=/etc/faunadb/root/root-secrets.json",
    ] == container["args"][1:8]


def test_cluster_owns_pods_and_services_but_not_pvcs() -> None:
    assert [True] == [
        o["controller"] for o in member_pod(desired(), IDENTITY, 1)["metadata"]["ownerReferences"]
    ]
    assert all(s["metadata"]["ownerReferences"][0]["uid"] == "u1" for s in services(desired()))
    assert "ownerReferences" not in member_pvc(desired(), IDENTITY, 1, "1Gi")["metadata"]


def test_only_headless_service_publishes_unready_addresses() -> None:
    found = {s["metadata"]["name"]: s["spec"] for s in services(desired())}

    assert {"orders", "orders-read", "orders-leader", "orders-members"} == set(found)
    assert found["orders-members"]["publishNotReadyAddresses"]
    assert "publishNotReadyAddresses" not in found["orders"]
    assert "leader" == found["orders-leader"]["selector"]["fauna.dev/role"]


@pytest.mark.parametrize(
    ("replicas", "voters", "min_available"), [(1, 1, 1), (3, 3, 2), (3, 5, 3), (5, 3, 2)]
)
def test_disruption_budget_keeps_majority_of_voters(
    replicas: int, voters: int, min_available: int
) -> None:
    assert (
        min_available
        == disruption_budget(desired(replicas=replicas), voters)["spec"]["minAvailable"]
    )
