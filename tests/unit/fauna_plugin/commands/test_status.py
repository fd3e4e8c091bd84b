"""Tests of `kubectl fauna status`."""

import time
from types import SimpleNamespace

import pytest

from fauna_operator.model import names
from fauna_operator.model.api.units import iso
from fauna_plugin import staleness
from fauna_plugin.kubectl import NotFound, Refused
from support.k8s.fake_kubectl import CLUSTER, Plugin, put_cluster


def test_status_exits_with_3_and_names_the_pvc_if_a_volume_is_nearly_full(plugin: Plugin) -> None:
    problem = {"type": "VolumesReady", "status": "False", "message": "PVC data-orders-1 is full"}
    status = {
        "members": [{"name": "orders-1", "volumeState": "NearlyFull"}],
        "conditions": [*CLUSTER["status"]["conditions"], problem],
    }
    plugin.put(**{"faunaclusters.fauna.dev/orders": {**CLUSTER, "status": status}})

    result = plugin.run("status", "orders")

    assert (3, True) == (result.exit_code, "data-orders-1" in result.output)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("leader", "ready_pods", "exit_code"), [("orders-1", 2, 0), ("orders-1", 1, 1), ("", 3, 1)]
)
def test_status_fails_without_a_quorum_although_available_is_still_true(
    plugin: Plugin, leader: str, ready_pods: int, exit_code: int
) -> None:
    status = {**CLUSTER["status"], "voters": 3, "leader": leader}
    pod = {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}
    plugin.put(**{f"pods/orders-{number}": pod for number in range(ready_pods)})
    plugin.put(**{"faunaclusters.fauna.dev/orders": {**CLUSTER, "status": status}})

    assert exit_code == plugin.run("status", "orders").exit_code


def put_lease(plugin: Plugin, age_s: float, holder: str = "pod", watched: str = "") -> None:
    annotations = {names.WATCHED: ",".join(map(names.digest, watched.split()))}
    renewed = iso(time.time() - age_s)
    spec = {"holderIdentity": holder, "leaseDurationSeconds": 15, "renewTime": renewed}
    lease = {"metadata": {"name": "first", "annotations": annotations}, "spec": spec}
    plugin.put(**{f"{staleness.LEASE}/first": lease})


@pytest.mark.slow
@pytest.mark.parametrize("arguments", [("orders",), ()], ids=["one", "all"])
@pytest.mark.parametrize(
    ("lease", "later", "warning"),
    [
        ({"age_s": 0}, None, ""),
        ({"age_s": 0, "watched": "bank shop"}, None, ""),
        ({"age_s": 600}, {"age_s": 595}, ""),  # the clocks differ
        ({"age_s": 0, "holder": ""}, {"age_s": 0}, ""),  # another replica takes over
        ({"age_s": 600}, None, "operators/first is not running"),
        ({"age_s": -600}, None, "operators/first is not running"),
        ({"age_s": 0, "holder": ""}, None, "operators/first is not running"),
        ({"age_s": 0, "watched": "bank"}, None, "add shop to the watchNamespaces"),
        ("missing", None, "has no Lease"),
        ("forbidden", None, "rbac.leaseReaders"),
    ],
)
def test_status_fails_unless_an_operator_keeps_it_current(
    plugin: Plugin, monkeypatch: pytest.MonkeyPatch, *, arguments, lease, later, warning
) -> None:
    status = {**CLUSTER["status"], "operator": {"release": "operators/first"}}
    plugin.put(**{"faunaclusters.fauna.dev/orders": {**CLUSTER, "status": status}})
    if isinstance(lease, dict):
        put_lease(plugin, **lease)
    plugin.put(forbidden=staleness.LEASE if lease == "forbidden" else "")
    clock = SimpleNamespace(time=time.time, sleep=lambda _: later and put_lease(plugin, **later))
    monkeypatch.setattr(staleness, "time", clock)

    result = plugin.run("status", *arguments)

    assert bool(warning) == result.exit_code == ("stale" in result.stderr)
    assert warning in result.stderr
    assert ["--namespace", "operators", "get", staleness.LEASE] in [
        call[:4] for call in plugin.kubectl_calls()
    ]


@pytest.mark.slow
def test_status_exits_with_1_when_cluster_is_unavailable(plugin: Plugin) -> None:
    good = plugin.run("status", "orders")
    assert (0, True) == (good.exit_code, "shop/orders: Running" in good.output)
    unavailable = {**CLUSTER, "status": {"conditions": [{"type": "Available", "status": "False"}]}}
    plugin.put(**{"faunaclusters.fauna.dev/orders": unavailable})

    bad = plugin.run("status", "orders")

    assert (1, True) == (bad.exit_code, "Available=False" in bad.output)


@pytest.mark.slow
def test_status_reports_forbidden_or_missing_resources(plugin: Plugin) -> None:
    """The cluster is still shown to a user who may not list backups."""
    plugin.put(forbidden="faunabackups.fauna.dev", empty=True)

    result = plugin.run("status", "orders")

    assert (0, True) == (result.exit_code, "shop/orders: Running" in result.output)
    assert "backups are not shown: Error from server (Forbidden)" in result.output
    assert "No FaunaCluster found" in plugin.run("status").output
    wrong = plugin.run("logs", "ordres")
    assert isinstance(wrong.exception, NotFound)


@pytest.mark.parametrize("name", ["", "--all-namespaces"])
def test_status_refuses_an_empty_name_and_one_that_kubectl_reads_as_an_option(
    plugin: Plugin, name: str
) -> None:
    """A health check must not pass because the variable with the cluster's name is unset."""
    result = plugin.run("status", "--", name)

    assert isinstance(result.exception, Refused)
    assert "is not a valid name" in str(result.exception)


def test_status_without_name_lists_clusters_in_namespace(plugin: Plugin) -> None:
    assert "NAME PHASE\n" == plugin.run("-n", "shop", "status").output
    assert [
        "--namespace",
        "shop",
        "get",
        "faunaclusters.fauna.dev",
        "-o",
        "wide",
    ] == plugin.kubectl_calls()[0]


@pytest.mark.slow
def test_status_of_a_hibernated_cluster_does_not_wait_and_names_resume(plugin: Plugin) -> None:
    put_cluster(plugin, "Hibernated", hibernated=True)

    result = plugin.run("status", "orders", "--wait")

    assert (1, True) == (result.exit_code, "kubectl fauna cluster resume orders" in result.output)
    assert "Problems" not in result.output
