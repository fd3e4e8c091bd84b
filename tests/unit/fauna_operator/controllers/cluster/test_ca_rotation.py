"""CA rotations by the real reconciler, against members that verify certificates."""

import asyncio
import time
from base64 import b64encode
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import msgspec
import pytest

from fauna_operator import pki
from fauna_operator.clients.admin_api import Address
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import Unreachable
from fauna_operator.model import Certificate, MemberResponse, names
from fauna_operator.model.api.units import epoch
from fauna_operator.model.certificates import LoadedCertificates
from fauna_operator.model.objects import secret_data
from fauna_operator.runtime.metrics import Metrics
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import (
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    resource,
)

DAY_S = 86_400.0
IMMEDIATE = {"caRotation": {"requestedAt": "1", "immediate": True}}


@dataclass
class Environment(ClusterEnvironment):
    """Members that load their Secret only when their pod starts or is annotated.

    Unless `expired` is set, all members and the operator must trust each other at all times.
    """

    now: float = field(default_factory=time.time)
    loaded: dict[int, Certificate] = field(default_factory=dict)
    synced: dict[int, tuple[str, str]] = field(default_factory=dict)
    frozen: set[int] = field(default_factory=set)  # members whose kubelet updates nothing
    expired: str = ""  # the fingerprint of a CA with which nothing can be verified
    operator: tuple[str, tuple[str, ...]] = ("", ())  # its signer and the CAs that it trusts

    def trust(
        self, authority: pki.KeyPair, cluster_id: str, now: float, bundle: bytes = b""
    ) -> None:
        self.operator = pki.fingerprints(authority.certificate)[0], pki.fingerprints(bundle)

    async def get_status(self, address: Address) -> MemberResponse:
        response, own = await super().get_status(address), self.loaded[address.member_id]
        signer, trusted = self.operator
        if self.expired in (signer, own.issuer):
            raise Unreachable("certificate has expired")
        self._check_invariant(signer in own.trusted and own.issuer in trusted, "operator rejected")
        report = LoadedCertificates(own.fingerprint, own.trusted)
        return msgspec.structs.replace(response, certificates=report)

    def run_kubelets(self) -> None:
        super().run_kubelets()
        pods = {int(name.rpartition("-")[2]): self.objects["Pod", name] for name in self.pods()}
        self.loaded = {key: value for key, value in self.loaded.items() if key in pods}
        for member_id, pod in pods.items():
            metadata = pod["metadata"]
            state = metadata["uid"], metadata["annotations"].get(names.CERTIFICATE_REFRESH, "")
            if state != self.synced.get(member_id) and member_id not in self.frozen:
                files = secret_data(self.objects["Secret", f"{NAME}-member-tls-{member_id}"])
                self.loaded[member_id] = pki.inspect(files["tls.crt"], files["ca.crt"])
                self.synced[member_id] = state
                issuers = {each.issuer for each in self.loaded.values()}
                connected = all(issuers <= {*each.trusted} for each in self.loaded.values())
                self._check_invariant(connected or bool(self.expired), "members reject each other")

    def run(self, metrics: Metrics | None = None, **spec: Any) -> None:
        """Merge `spec` into the FaunaCluster, and run a new operator until it is idle."""
        self.objects[names.KIND, NAME]["spec"] |= spec
        key = (NAMESPACE, NAME)
        reconciler = ClusterReconciler(self, self, key, metrics, wall_clock=lambda: self.now)
        asyncio.run(converge(self, reconciler))

    @property
    def tls(self) -> dict[str, Any]:
        return dict(self.objects[names.KIND, NAME]["status"]["tls"])

    @property
    def published(self) -> tuple[str, ...]:
        return pki.fingerprints(self.objects["ConfigMap", f"{NAME}-ca"]["data"]["ca.crt"].encode())

    def assert_replaced(self, old: str) -> None:
        """Check that the rotation is over, and that nothing trusts the CA `old`."""
        new = self.tls["caFingerprint"]
        assert (True, None, (new,)) == (new != old, self.tls.get("rotation"), self.published)
        assert [(new, (new,))] * 3 == [(each.issuer, each.trusted) for each in self.loaded.values()]
        assert ("True", "True") == (
            conditions(self)["Ready"][0],
            conditions(self)["CredentialsReady"][0],
        )
        stored = self.objects["Secret", f"{NAME}-ca"]["data"]
        assert {"tls.crt", "tls.key"} == stored.keys() - {"request"}


@pytest.fixture(scope="module")
def converged() -> Environment:
    env = Environment()
    env.put(resource())
    env.run()
    return env


@pytest.fixture
def env(converged: Environment) -> ClusterEnvironment:
    return converged.copy()


@pytest.mark.slow
def test_new_ca_is_published_for_90_days_before_it_is_used(env: Environment) -> None:
    old, metrics = env.tls["caFingerprint"], Metrics()
    pods = [env.objects["Pod", name]["metadata"]["uid"] for name in env.pods()]

    env.run(metrics, tls={"caRotation": {"requestedAt": "1"}})

    rotation = env.tls["rotation"]
    assert (old, rotation["newCAFingerprint"]) == env.published
    assert int(env.now) + 90 * DAY_S == epoch(rotation["switchAt"])
    assert b"fauna_cluster_ca_switch_timestamp_seconds{" in metrics.text()
    env.now += 89 * DAY_S
    env.run()
    assert {old} == {each.issuer for each in env.loaded.values()}
    assert "True" == conditions(env)["Ready"][0]
    env.now += DAY_S
    env.run()
    env.assert_replaced(old)
    assert pods == [env.objects["Pod", name]["metadata"]["uid"] for name in env.pods()]
    reasons = [reason for reason, _ in env.events if reason.startswith("CA")]
    assert "CARotationStarted CAPublished CASwitched CADropped CARotationFinished" == " ".join(
        reasons
    )


def test_rotation_survives_a_crash_after_every_write(env: Environment) -> None:
    old, crashes = env.tls["caFingerprint"], 0
    for _ in range(200):
        env.faults.crash_after = 1
        with suppress(Crash):
            env.run(tls=IMMEDIATE)
            break
        env.run_kubelets()
        crashes += 1

    env.assert_replaced(old)
    assert crashes > 20


def test_rotation_waits_for_a_member_that_does_not_load_its_secret(env: Environment) -> None:
    old, env.frozen = env.tls["caFingerprint"], {3}

    env.run(tls=IMMEDIATE)

    rotation = env.tls["rotation"]
    assert ("Trusting", ["Pod orders-3"]) == (rotation["phase"], rotation["waitingFor"])
    env.frozen = set()
    env.run()
    env.assert_replaced(old)


def test_publish_period_waits_for_the_secrets_of_this_clusters_databases(env: Environment) -> None:
    stale = {"ca.crt": env.objects["Secret", f"{NAME}-ca"]["data"]["tls.crt"]}
    for name, cluster in (("shop", NAME), ("other", "another")):
        spec = {"clusterRef": {"name": cluster}}
        env.put({"kind": "FaunaDatabase", "metadata": {"name": name}, "spec": spec})
        labels = {names.DATABASE: name, names.MANAGED_BY: names.OPERATOR}
        env.put({"kind": "Secret", "metadata": {"name": name, "labels": labels}, "data": stale})

    env.run(tls={"caRotation": {"requestedAt": "1"}})

    assert ["Secret shop"] == env.tls["rotation"]["waitingFor"]
    assert "switchAt" not in env.tls["rotation"]


@pytest.mark.slow
def test_rotation_continues_after_hibernation(env: Environment) -> None:
    old = env.tls["caFingerprint"]
    env.run(tls={"caRotation": {"requestedAt": "1"}})
    env.run(hibernated=True)
    env.now += 200 * DAY_S

    env.run(hibernated=False)

    env.assert_replaced(old)


def test_expired_ca_is_reported_and_replaced(env: Environment) -> None:
    env.expired, env.now = env.tls["caFingerprint"], epoch(env.tls["caExpiresAt"]) + 10 * DAY_S

    env.run(paused=True)
    assert ("False", "CAExpired") == conditions(env)["CredentialsReady"]
    env.run(paused=False)

    env.assert_replaced(env.expired)


OTHER_CA = pki.create_ca("other", time.time())
DAMAGES = {
    "deleted": None,
    "no certificate": {"tls.crt": None},
    "no key": {"tls.key": None},
    "cut certificate": {"tls.crt": OTHER_CA.certificate[:200]},
    "cut key": {"tls.key": OTHER_CA.key[:100]},
    "other key": {"tls.key": OTHER_CA.key},
    "no next key": {"phase": b"Trusting", "next.crt": OTHER_CA.certificate},
    "unreadable entry": {"previous.crt": b"-----BEGIN CERTIFICATE-----", "published-at": b"soon"},
}


def lose_ca(env: Environment, damage: str) -> None:
    env.expired = env.tls["caFingerprint"]
    secret = env.objects.pop(("Secret", f"{NAME}-ca"))
    if changes := DAMAGES[damage]:
        data = {**secret_data(secret), **changes}
        env.put({**secret, "data": {k: b64encode(v).decode() for k, v in data.items() if v}})


@pytest.mark.parametrize("damage", DAMAGES)
@pytest.mark.sampled(2)
def test_lost_ca_is_replaced_by_the_command_in_the_status(env: Environment, damage: str) -> None:
    pods = [env.objects["Pod", name]["metadata"]["uid"] for name in env.pods()]
    lose_ca(env, damage)

    env.run(tls={"caRotation": {"requestedAt": "0"}})
    assert ("False", "CASecretMissing") == conditions(env)["CredentialsReady"]
    assert f"cluster rotate-ca {NAME} --immediate" in str(env.objects[names.KIND, NAME]["status"])
    env.run(tls=IMMEDIATE)

    env.assert_replaced(env.expired)
    assert "1" == env.tls["observedRequest"]
    assert pods == [env.objects["Pod", name]["metadata"]["uid"] for name in env.pods()]


@pytest.mark.slow
def test_replacement_of_a_lost_ca_survives_a_crash_after_every_write(env: Environment) -> None:
    lose_ca(env, "other key")
    for _ in range(200):
        env.faults.crash_after = 1
        with suppress(Crash):
            env.run(tls=IMMEDIATE)
            break
        env.run_kubelets()

    env.assert_replaced(env.expired)


def test_fulfilled_request_does_not_replace_a_ca_that_is_lost_later() -> None:
    env = Environment()
    env.put(resource(replicas=1, tls=IMMEDIATE))
    env.run()
    copy = env.objects["Secret", f"{NAME}-ca"]

    lose_ca(env, "deleted")
    env.run()
    assert ("Secret", f"{NAME}-ca") not in env.objects

    env.expired = ""
    env.put(copy)
    env.run()
    assert "True" == conditions(env)["Ready"][0]


def test_new_cluster_does_not_rotate_for_a_request_in_its_manifest() -> None:
    env = Environment()
    env.put(resource(replicas=1, tls=IMMEDIATE))

    env.run()

    assert [] == [reason for reason, _ in env.events if reason.startswith("CA")]
