"""The rendered policies and the manual's recipe, enforced by kube-router without any container.

This also shows that the evaluator of the unit tests agrees with a network plugin.
"""

import json
import os
import sys
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest

from devcluster.commands import run
from devcluster.debian import install_missing
from devcluster.paths import REPOSITORY
from devcluster.tool_versions import KUBE_ROUTER, POLICY_PACKAGES
from devcluster.tools import ensure
from fauna_operator.render.network_policy import network_policies
from support.chart import of_kind, render
from support.e2e.markers import local_provider_only
from support.k8s.network_policies import CLIENT_PEERS, DENY_ALL, Endpoint, egress_recipe, is_allowed
from support.k8s.policy_network import Scenario
from support.k8s.rendered_pods import cluster, every_workload, pods
from support.k8s.stores import desired_of

# Like the local provider, the test needs root on Linux.
pytestmark = [pytest.mark.process, pytest.mark.extended, local_provider_only]

LISTENERS = [
    *(("member", port) for port in (7500, 8443, 8444)),
    *(("archive", 8080), ("operator", 8080), ("store", 9000), ("store", 22), ("api server", 6443)),
]


def test_kube_router_allows_exactly_the_expected_connections(tmp_path: Path) -> None:
    install_missing(POLICY_PACKAGES)
    ensure(KUBE_ROUTER)
    desired = desired_of(cluster(**CLIENT_PEERS))
    namespace = desired.namespace
    settings = ("networkPolicy.enabled=true", f"watchNamespaces[0]={namespace}")
    chart = render(*settings, namespace="operators")
    [operator] = of_kind(chart, "Deployment")
    member = Endpoint(namespace, pods()["member"]["metadata"]["labels"])
    unnumbered = {
        "member": member,
        "other member": member,
        **{k: Endpoint(namespace, v["metadata"]["labels"]) for k, v in every_workload().items()},
        "operator": Endpoint("operators", operator["spec"]["template"]["metadata"]["labels"]),
        "prometheus": Endpoint("monitoring", {"app.kubernetes.io/name": "prometheus"}),
        "application": Endpoint("reports"),
        "stranger": Endpoint("elsewhere", member.labels),
        "store": Endpoint(""),
        "api server": Endpoint(""),
    }
    endpoints = {
        name: replace(each, ip=f"10.9.0.{number}")
        for number, (name, each) in enumerate(unnumbered.items(), 1)
    }
    recipe = egress_recipe(endpoints["store"].ip, 9000)
    policies = [
        *filter(None, network_policies(desired, "operators").values()),
        *of_kind(chart, "NetworkPolicy"),
        *(
            {**each, "metadata": {**each["metadata"], "namespace": name}}
            for each, name in ((DENY_ALL, "operators"), (DENY_ALL, namespace), (recipe, namespace))
        ),
    ]
    expected = {
        (name, target, port)
        for name, source in endpoints.items()
        for target, port in LISTENERS
        if name != target and is_allowed(policies, source, endpoints[target], port)
    }
    scenario = msgspec.json.encode(Scenario(endpoints, policies, LISTENERS, expected)).decode()
    path = os.pathsep.join(str(REPOSITORY / each) for each in ("tests", "tools"))

    output = run(
        *("unshare", "--net", sys.executable, "-m", "support.k8s.policy_network", tmp_path),
        stdin=scenario,
        environment={**os.environ, "PYTHONPATH": path},
        seconds_max=900,
    )

    found = {tuple(each) for each in json.loads(output.splitlines()[-1])}
    assert expected == found
    assert {("operator", "archive", 8080), ("application", "member", 8443)} <= found
    assert not {("stranger", "member", 8443), ("backup", "store", 22)} & found
