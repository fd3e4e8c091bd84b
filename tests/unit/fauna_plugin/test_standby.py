"""Tests of `kubectl fauna promote`, `demote` and `reseed`, with the real planner behind kubectl."""

import asyncio
import copy
import json
from typing import Any

import pytest
from click.testing import CliRunner, Result

from fauna_operator.model import names
from fauna_operator.model.objects import Manifest
from fauna_plugin import output, standby, waiting
from fauna_plugin.kubectl import Kubectl, Refused
from support.k8s.fake_cluster import NAME
from support.k8s.fake_restore import Operator, converge, new_environment
from support.k8s.fake_standby import StandbyEnvironment

STORAGE = {"pvc": {"claimName": "nas"}}
SPEC: Manifest = {
    "replicas": 1,
    "standby": {"source": {"clusterName": "east/orders", "storage": STORAGE}},
    "backup": {"storage": STORAGE, "archive": {"enabled": True}},
}


def merged(target: Manifest, patch: Manifest) -> Manifest:
    """Apply a JSON merge patch."""
    changes = {
        k: merged(target.get(k, {}), v) if isinstance(v, dict) else v for k, v in patch.items()
    }
    return {key: value for key, value in {**target, **changes}.items() if value is not None}


class FakeKubectl(Kubectl):
    """A standby whose operator takes one step for each read of the FaunaCluster."""

    def __init__(self) -> None:
        self.env = StandbyEnvironment(**vars(new_environment(**copy.deepcopy(SPEC))))
        self.operator = Operator(self.env)
        self.is_managed = False  # another tool reverts each change to the spec
        self.patches = 0
        asyncio.run(converge(self.env, self.operator))

    def get(self, kind: str, name: str) -> Manifest:
        asyncio.run(self.operator.tick())
        assert self.env.seconds < 1_000, "the command does not end"
        return copy.deepcopy(self.env.objects[names.KIND, name])

    def text(self, *arguments: str, stdin: str | None = None) -> str:
        cluster, self.patches = self.env.objects[names.KIND, NAME], self.patches + 1
        if not self.is_managed:
            cluster["spec"] = merged(cluster["spec"], json.loads(arguments[-1])["spec"])
        cluster["metadata"]["generation"] += 1
        return ""

    def run(self, command: Any, *arguments: str) -> Result:
        return CliRunner().invoke(command, [NAME, *arguments], obj=self, catch_exceptions=False)

    def status_text(self) -> str:
        return "\n".join(output.cluster_lines(self.get("", NAME), (), 0))


@pytest.fixture
def kubectl(monkeypatch: pytest.MonkeyPatch) -> FakeKubectl:
    monkeypatch.setattr(waiting, "POLL_S", 0)
    return FakeKubectl()


def test_promotion_needs_a_token_or_consent(kubectl: FakeKubectl) -> None:
    with pytest.raises(Refused, match="Nothing was changed"):
        kubectl.run(standby.promote, "--force")
    assert 2 == kubectl.run(standby.promote, "--token=t", "--accept-data-loss").exit_code
    assert 0 == kubectl.patches


def test_promotion_prints_the_last_transaction_and_can_be_repeated(kubectl: FakeKubectl) -> None:
    assert "read-only standby of east/orders, about 0 s behind" in kubectl.status_text()
    for _ in range(2):
        assert "1970-01-01T00:00:00.000001Z" in kubectl.run(standby.promote, "--token=t").stdout

    assert (True, 1) == (kubectl.env.is_writable, kubectl.patches)
    assert "primary since" in kubectl.status_text()


def test_refused_or_reverted_promotion_ends_the_command(kubectl: FakeKubectl) -> None:
    kubectl.is_managed = True
    with pytest.raises(Refused, match="GitOps"):
        kubectl.run(standby.promote, "--token=t")

    kubectl.is_managed, kubectl.env.promotion_obstacle = False, "promotion_refused"
    with pytest.raises(Refused, match="PromotionRefused: not yet"):
        kubectl.run(standby.promote, "--token=t")


def test_demoted_cluster_is_reseeded_only_with_consent(kubectl: FakeKubectl) -> None:
    with pytest.raises(Refused, match="follows another cluster"):
        kubectl.run(standby.demote)
    kubectl.run(standby.promote, "--accept-data-loss")
    with pytest.raises(Refused, match="must be a standby"):
        kubectl.run(standby.reseed, "--accept-data-loss")
    kubectl.run(standby.demote, "--no-wait")
    asyncio.run(converge(kubectl.env, kubectl.operator))
    assert "its demotion token is not published" in kubectl.status_text()

    with pytest.raises(Refused, match="writes of its own"):
        kubectl.run(standby.reseed)
    assert "is reseeded" in kubectl.run(standby.reseed, "--accept-data-loss").stdout
    assert (False, 2) == (kubectl.env.is_writable, kubectl.env.current_incarnation())
