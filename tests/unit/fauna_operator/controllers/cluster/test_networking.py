"""Tests of the Services, the cluster domain, the server settings and draining before removal."""

import asyncio
import re
from collections.abc import Mapping
from typing import Any

import msgspec
import pytest

from fauna_operator.clients.admin_api import Address
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import Refused
from fauna_operator.model import ClusterIdentity, Desired, MemberResponse, names
from fauna_operator.model.objects import Object, container_spec
from fauna_operator.render import is_up_to_date, member_pod, services
from faunadb.cli.serve import serve
from support.chart import ROOT
from support.k8s.fake_cluster import (
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    new_environment,
)
from support.k8s.network_policies import CHART_VALUES
from support.yaml_text import load_yaml

PAGE = (ROOT / "docs/how-to/networking.md").read_text()
SERVER_SETTINGS = {
    "logFormat": "json",
    "logLevel": "warning",
    "slowQueryThreshold": "250ms",
    "queryTimeout": "30s",
    "idleTimeout": "10m",
    "maxConnectionAge": "5m",
    "shutdownDelay": "60s",
    "electionTimeout": "2s",
    "backgroundWork": {"paused": True},
    "console": {"enabled": False},
    "typechecked": False,
    "loadBalancing": {"enabled": False},
    "http2": {"enabled": False},
    "tuning": {"queryCacheEntries": 16384, "changeCacheKeys": 500000},
    "logRetentionSize": "8Gi",
}


class Environment(ClusterEnvironment):
    """A fake cluster whose members drain, and which checks that the read Service stays usable."""

    drains: dict[int, list[str]]  # the states that each draining member is still going to report
    refuse_services = False

    async def get_status(self, address: Address) -> MemberResponse:
        states = self.drains.get(address.member_id, ["serving"])
        state = states.pop(0) if len(states) > 1 else states[0]
        return msgspec.structs.replace(await super().get_status(address), drain=state)

    async def post(self, address: Address, path: str, body: Mapping[str, Any]) -> None:
        if path == "/cluster/drain":
            assert self.readers() - {f"{NAME}-{address.member_id}"}
            self.drains[address.member_id] = ["draining", "draining", "drained"]
            return
        if body.get("op") == "remove":
            assert ["drained"] == self.drains[body["member"]["id"]]
        await super().post(address, path, body)

    async def patch(self, manifest: Object, *, apply: bool, status: bool = False) -> Object:
        if manifest["kind"] == "Service":
            if self.refuse_services:
                raise Refused("exceeded quota: services.loadbalancers", code="403")
            self.objects.pop(("Service", manifest["metadata"]["name"]), None)  # drops old fields
        had_readers = manifest["kind"] == "Pod" and self.readers()
        stored = await super().patch(manifest, apply=apply, status=status)
        assert not had_readers or self.readers()
        return stored

    async def delete(self, kind: str, namespace: str, name: str, *args: Any, **more: Any) -> None:
        assert self.readers() - {name}
        await super().delete(kind, namespace, name, *args, **more)

    def readers(self) -> set[str]:
        """Return the pods that the read Service selects."""
        selector = self.objects["Service", f"{NAME}-read"]["spec"]["selector"].items()
        pods = {name: item for (kind, name), item in self.objects.items() if kind == "Pod"}
        return {name for name, pod in pods.items() if selector <= pod["metadata"]["labels"].items()}

    def settle(self, **spec: Any) -> None:
        """Change the spec and reconcile until nothing changes, including any drain."""
        self.objects[names.KIND, NAME]["spec"] |= spec
        reconciler = ClusterReconciler(self, self, (NAMESPACE, NAME))
        asyncio.run(converge(self, reconciler))
        while conditions(self)["Ready"][1] == "Draining":
            asyncio.run(converge(self, reconciler))


@pytest.fixture
def env() -> Environment:
    found = Environment(objects=new_environment(replicas=3, maxVoters=3).objects)
    found.drains = {}
    found.settle()
    return found


def desired(**spec: Any) -> Desired:
    metadata = {"name": "orders", "namespace": "shop", "uid": "u1"}
    return Desired.from_resource({"metadata": metadata, "spec": {"storage": {"size": "1"}, **spec}})


@pytest.mark.slow
def test_read_service_prefers_read_replicas_and_never_loses_its_last_pod(env: Environment) -> None:
    voters = {f"{NAME}-{member_id}" for member_id in (1, 2, 3)}
    assert voters == env.readers()

    env.settle(replicas=4)
    assert {f"{NAME}-4"} == env.readers()
    env.settle(image={"tag": "next"})
    assert {f"{NAME}-4"} == env.readers()

    env.settle(replicas=3)
    assert (voters, {4}) == (env.readers(), set(env.drains))


@pytest.mark.slow
def test_read_service_keeps_a_pod_while_its_only_read_replica_is_promoted(env: Environment) -> None:
    env.settle(replicas=4)

    env.settle(replicas=6, maxVoters=5)

    assert {f"{NAME}-6"} == env.readers()


@pytest.mark.slow
def test_read_service_keeps_a_pod_while_read_replicas_are_replaced(env: Environment) -> None:
    env.settle(replicas=4)

    env.settle(replaceMembers=[2, 4])

    assert {f"{NAME}-6"} == env.readers()


def test_voters_are_drained_before_they_are_removed(env: Environment) -> None:
    env.settle(replicas=1)

    assert ({1}, {2, 3}) == (set(env.voters), set(env.drains))


def test_refused_service_is_reported_and_does_not_stop_other_repairs(env: Environment) -> None:
    env.refuse_services = True
    del env.objects["Pod", f"{NAME}-2"]

    env.settle(services={"client": {"type": "LoadBalancer"}})

    assert ("False", "ChangeRefused") == conditions(env)["Ready"]
    assert ("Pod", f"{NAME}-2") in env.objects


def test_service_ignores_fields_of_others_but_notices_a_removed_option() -> None:
    options = {"type": "NodePort", "annotations": {"a": "1"}}
    wanted, live = (services(desired(services={"client": options}))[0] for _ in range(2))
    live["metadata"]["annotations"]["cloud"] = "assigned"
    live["spec"]["ports"][0]["nodePort"] = 30000

    assert is_up_to_date(live, wanted)
    assert not is_up_to_date(live, services(desired(services={"client": {"type": "NodePort"}}))[0])


def test_certificates_use_the_cluster_domain() -> None:
    cluster = desired(clusterDomain="k8s.example", tls={"mode": "SelfSigned"})
    hosts = cluster.certificate_hosts(1)

    assert "orders-read.shop.svc.k8s.example" in hosts
    assert "orders-1.orders-members.shop.svc.k8s.example" in hosts
    assert not [host for host in hosts if host.endswith("cluster.local")]


def test_stored_tuning_key_of_another_release_changes_no_pod() -> None:
    identity = ClusterIdentity("ab", 1, 1, 4, True)

    pod = member_pod(desired(server={"tuning": {"removedKey": 0}}), identity, 1)

    assert container_spec(member_pod(desired(), identity, 1)) == container_spec(pod)


def test_server_accepts_the_settings_of_the_manual() -> None:
    """Every example changes the spec, and `faunadb serve` parses the resulting arguments."""
    blocks = [load_yaml(text) for text in re.findall(r"(?s)```yaml(.*?)```", PAGE)]
    others = [CHART_VALUES, *(each for each in blocks if each.get("kind") == "NetworkPolicy")]
    examples = [each["spec"] for each in blocks if each not in others]
    examples += [{"server": {name: value}} for name, value in SERVER_SETTINGS.items()]
    assert desired() not in [desired(**example) for example in examples]
    server = {k: value for each in examples for k, value in each.get("server", {}).items()}
    pod = member_pod(desired(server=server), ClusterIdentity("ab", 1, 1, 4, True), 1)
    arguments = container_spec(pod)["args"][1:]

    options = serve.make_context("serve", arguments, resilient_parsing=True).params

    assert {
        ("log_level", "warning"),
        ("log_format", "json"),
        ("query_timeout_s", 30),
        ("slow_query_ms", 250),
        ("election_timeout_ms", 2000),
        ("no_console", True),
        ("no_http2", True),
        ("no_load_balancing", True),
        ("no_typecheck", True),
        ("pause_background_work", True),
        ("idle_timeout_s", 600),
        ("max_connection_age_s", 300),
        ("shutdown_delay_s", 60),
        ("shutdown_timeout_s", 15),
        ("query_cache_entries", 16384),
        ("change_cache_keys", 500000),
    } <= options.items()
    assert ["https://app.example"] == options["cors_origins"]
    assert 85 == pod["spec"]["terminationGracePeriodSeconds"]
