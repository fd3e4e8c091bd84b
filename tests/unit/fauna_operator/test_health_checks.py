"""The manual's Argo CD health check, run in Lua on statuses that the operator has written."""

import asyncio
import re
from typing import Any

import pytest
from lupa.lua51 import LuaRuntime

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from support.chart import ROOT
from support.k8s.fake_cluster import NAME, NAMESPACE, converge, new_environment
from support.yaml_text import load_yaml

PAGE = (ROOT / "docs/how-to/gitops.md").read_text()
CRDS = [load_yaml(path.read_text()) for path in sorted((ROOT / "crds").glob("*.yaml"))]


def argo_health(resource: dict[str, Any]) -> str:
    config_map = load_yaml(re.findall(r"```yaml\n(data:.*?)```", PAGE, re.DOTALL)[0])
    script = load_yaml(config_map["data"]["resource.customizations"])["fauna.dev/*"]
    lua = LuaRuntime()
    lua.globals().obj = lua.table_from(resource, recursive=True)
    return str(lua.execute(script["health.lua"]).status)


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({}, "Healthy"),
        ({"paused": True}, "Suspended"),
        ({"hibernated": True}, "Suspended"),
        ({"image": {"tag": "broken"}}, "Degraded"),
    ],
)
def test_argo_cd_health_of_a_cluster(spec: dict[str, Any], expected: str) -> None:
    env = new_environment(replicas=1, **spec)
    resource = env.objects["FaunaCluster", NAME]
    assert "Progressing" == argo_health(resource)

    asyncio.run(converge(env, ClusterReconciler(env, env, (NAMESPACE, NAME))))

    assert expected == argo_health(resource)
    resource["metadata"]["generation"] += 1
    assert "Progressing" == argo_health(resource)


@pytest.mark.parametrize("crd", CRDS, ids=lambda crd: crd["spec"]["names"]["kind"])
def test_new_resource_is_not_healthy_for_kstatus(crd: dict[str, Any]) -> None:
    """For kstatus, a resource without a status is healthy."""
    status = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"]
    assert {"observedGeneration": -1} == status["default"]
    assert "observedGeneration" in status["properties"]
    assert "observedGeneration" in status["properties"]["conditions"]["items"]["properties"]
