"""Tests of the rotation of the root secret, with the real reconciler and a model of Kubernetes."""

import asyncio
import time
from base64 import b64decode, b64encode
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from fauna_operator.clients.admin_api import Address
from fauna_operator.controllers.cluster.reconciler import IDLE_S, WAITING_S, ClusterReconciler
from fauna_operator.errors import Unreachable
from fauna_operator.manager.resync import root_secret_versions
from fauna_operator.model import MemberResponse, names
from fauna_operator.model.root_secrets import (
    ENTRY,
    PREVIOUS_MAX,
    RootSecretSet,
    defect,
    stored_root_secrets,
)
from faunadb.api.auth.header import is_valid_root_secret, root_secret_weakness
from faunadb.server.root_secrets import read_root_secrets
from support.k8s.fake_cluster import (
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    resource,
)

NEW, NEWER = "new-7Hq2xLm9-root-secret", "newer-4kP9zQ7m-root-secret"
COPY = ("Secret", "orders-member-auth")


@dataclass
class Environment(ClusterEnvironment):
    """A running cluster with a virtual wall clock, whose members can be cut off."""

    now: float = field(default_factory=time.time)
    cut_off: set[int] = field(default_factory=set)  # from the operator only

    async def get_status(self, address: Address) -> MemberResponse:
        if address.member_id in self.cut_off:
            raise Unreachable("no response within 2 s")
        return await super().get_status(address)

    def reconciler(self) -> ClusterReconciler:
        return ClusterReconciler(self, self, (NAMESPACE, NAME), wall_clock=lambda: self.now)

    def settle(self, after_s: float = 0, **auth: Any) -> list[str]:
        """Run a newly started operator, and return the secrets that it has stored."""
        self.now += after_s
        self.objects[names.KIND, NAME]["spec"].setdefault("auth", {}).update(auth)
        asyncio.run(converge(self, self.reconciler()))
        return [each.secret for each in self.stored.secrets]

    def write(self, value: str, name: str = "orders-root", key: str = "secret") -> None:
        secret = {"kind": "Secret", "metadata": {"name": name}}
        data = {key: b64encode(value.encode()).decode()}
        self.put({**self.objects.get(("Secret", name), secret), "data": data})

    @property
    def stored(self) -> RootSecretSet:
        found = stored_root_secrets(self.objects[COPY])
        assert found is not None
        return found

    def outdated_members(self) -> list[int]:
        return [n for n in self.voters if self.root_secrets(n).generation != self.stored.generation]

    def reasons(self) -> list[str]:
        return [reason for reason, _ in self.events if reason.startswith("RootSecret")]

    def pod_uids(self) -> list[str]:
        return [self.objects["Pod", name]["metadata"]["uid"] for name in self.pods()]


@pytest.fixture(scope="module")
def running() -> Environment:
    created = Environment()
    created.put(resource())
    created.settle()
    return created


@pytest.fixture
def env(running: Environment) -> Environment:
    copied = running.copy()
    assert isinstance(copied, Environment)
    return copied


def test_old_secret_overlaps_and_is_then_dropped_without_a_restart(env: Environment) -> None:
    old, pods = env.stored.current, env.pod_uids()
    env.write(f"{NEW}\n")

    assert ([NEW, old], []) == (env.settle(), env.outdated_members())
    assert ("True", "Overlap") == conditions(env)["CredentialsReady"]
    assert [NEW, old] == env.settle(3599)
    assert ([NEW], []) == (env.settle(1), env.outdated_members())
    assert ("True", "Current") == conditions(env)["CredentialsReady"]
    assert (["RootSecretRotating", "RootSecretRotated"], pods) == (env.reasons(), env.pod_uids())
    assert not any(NEW in text for text in (str(env.objects[names.KIND, NAME]), str(env.events)))


@pytest.mark.slow
def test_naming_another_secret_with_no_overlap_revokes_the_old_one(env: Environment) -> None:
    pods = env.pod_uids()
    env.write(NEW, "mine", "k")

    assert [NEW] == env.settle(rootSecret={"name": "mine", "key": "k"}, rootSecretOverlap="0s")
    assert ([], ["RootSecretRotated"]) == (env.outdated_members(), env.reasons())
    assert pods == env.pod_uids()


@pytest.mark.slow
def test_overlap_can_be_shortened_but_not_extended(env: Environment) -> None:
    env.write(NEW)
    env.settle()

    assert 2 == len(env.settle(100, rootSecretOverlap="10m"))
    assert 2 == len(env.settle(499, rootSecretOverlap="24h"))
    assert [NEW] == env.settle(1)


@pytest.mark.slow
def test_each_previous_secret_keeps_its_own_expiry(env: Environment) -> None:
    old = env.stored.current
    env.write(NEW)
    env.settle()
    env.write(NEWER)

    assert [NEWER, NEW, old] == env.settle(1800)
    assert [NEWER, NEW] == env.settle(1800)


@pytest.mark.slow
def test_members_can_read_the_longest_set(env: Environment, tmp_path: Path) -> None:
    for number in range(PREVIOUS_MAX + 1):
        env.write(f"{NEW}-{number}")
        env.settle()
    (file := tmp_path / "secret").write_bytes(b64decode(env.objects[COPY]["data"][ENTRY]))

    loaded = read_root_secrets(file)

    assert (env.stored.generation, PREVIOUS_MAX + 1) == (loaded.generation, len(loaded.secrets))
    assert [(each.secret, each.expires_at) for each in env.stored.secrets] == [
        msgspec.structs.astuple(each) for each in loaded.secrets
    ]


@pytest.mark.parametrize(
    ("key", "value", "reason"),
    [("secret", "weak", "RootSecretInvalid"), ("other", NEW, "RootSecretMissing")],
)
def test_unusable_secret_is_reported_and_the_old_one_stays(
    env: Environment, key: str, value: str, reason: str
) -> None:
    before = env.stored
    env.write(value, key=key)

    env.settle(rootSecretOverlap="0s")

    assert (before, [reason]) == (env.stored, env.reasons())
    assert [("False", reason)] * 2 == [conditions(env)[c] for c in ("CredentialsReady", "Ready")]


def test_deleted_generated_secret_is_a_rotation_with_a_warning(env: Environment) -> None:
    old = env.stored.current
    del env.objects["Secret", "orders-root"]

    assert [old] == env.settle()[1:]
    assert ["RootSecretRegenerated", "RootSecretRotating"] == env.reasons()


def test_rotation_stays_open_until_an_unreachable_member_has_it(env: Environment) -> None:
    env.cut_off = {3}
    env.write(NEW)
    env.settle(rootSecretOverlap="0s")

    assert ([3], []) == (env.outdated_members(), env.reasons())
    assert ("False", "Rotating") == conditions(env)["CredentialsReady"]
    assert WAITING_S == asyncio.run(env.reconciler().reconcile())

    env.cut_off = set()
    env.settle()
    assert ([], ["RootSecretRotated"]) == (env.outdated_members(), env.reasons())

    env.cut_off = {3}
    assert IDLE_S == asyncio.run(env.reconciler().reconcile())
    assert ("True", "Current") == conditions(env)["CredentialsReady"]


def test_rotation_needs_no_leader(env: Environment) -> None:
    env.cut_off = {1, 2}
    env.write(NEW)

    env.settle(rootSecretOverlap="0s")

    assert [1, 2] == env.outdated_members()


def test_lost_copy_gets_a_generation_that_the_members_accept(env: Environment) -> None:
    before = env.stored
    del env.objects[COPY]

    assert [before.current] == env.settle(-60)  # the operator's clock is behind
    assert (True, []) == (env.stored.generation > before.generation, env.outdated_members())


def test_resync_notices_a_change_to_an_unlabelled_secret(env: Environment) -> None:
    def versions() -> list[Any]:
        return asyncio.run(root_secret_versions(env, [env.objects[names.KIND, NAME]]))

    assert [] == versions()
    env.write(NEW, "mine")
    env.settle(rootSecret={"name": "mine"})
    (before,) = versions()
    env.write(NEWER, "mine")

    assert ({names.CLUSTER: NAME}, True) == (before["metadata"]["labels"], [before] != versions())


@given(st.text("abcdefg: é\n", max_size=13), st.integers(1, 4), st.sampled_from(["", NEW]))
def test_operator_and_members_accept_the_same_secrets(part: str, times: int, end: str) -> None:
    secret = part * times + end

    is_accepted = is_valid_root_secret(secret) and not root_secret_weakness(secret)

    assert is_accepted == (not defect(secret))
