"""Tests of the way back from an upgrade: a restore in place with an image that is too old."""

import asyncio
import contextlib
from dataclasses import dataclass, field

import msgspec
import pytest

from fauna_operator.clients.admin_api import Address
from fauna_operator.model import MemberResponse, names
from fauna_operator.model.objects import Manifest, container_spec
from support.effort import sample
from support.k8s import fake_restore
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import NAME, conditions
from support.k8s.fake_restore import EXTERNAL, Operator, RestoreEnvironment, restore_status

OLD, NEW = "faunadb:level1", "faunadb:level2"
pytestmark = pytest.mark.slow


@dataclass
class Upgraded(RestoreEnvironment):
    """A cluster whose data has the highest level of the members that have opened it."""

    backup_level: int = 1
    lost_image: str = ""  # a policy rejects the pod of a restore Job that has it
    levels: dict[int, int] = field(default_factory=dict)  # by incarnation
    job_images: dict[str, str] = field(default_factory=dict)

    async def get_status(self, address: Address) -> MemberResponse:
        response = await super().get_status(address)
        supported = self.supported_level(self.objects["Pod", f"{NAME}-{address.member_id}"])
        level = self.levels[response.incarnation]
        return msgspec.structs.replace(
            response, feature_level=supported, cluster_feature_level=level
        )

    def _run_pod(self, name: str, item: Manifest) -> None:
        incarnation, supported = self._flag(item, "--incarnation"), self.supported_level(item)
        level = self.levels.get(incarnation, self.backup_level)
        self._check_invariant(supported >= level, f"{name} cannot read its data")
        self.levels[incarnation] = supported
        super()._run_pod(name, item)

    def _run_job(self, job: Manifest) -> None:
        pod = job["spec"]["template"]
        self.job_images[job["metadata"]["name"]] = container_spec(pod)["image"]
        if container_spec(pod)["image"] == self.lost_image and "validate" not in str(
            job["metadata"]
        ):
            job["metadata"]["creationTimestamp"] = "2020-01-01T00:00:00Z"
            event = {"kind": "Event", "metadata": {}, "reason": "FailedCreate", "note": "unsigned"}
            self.objects["Event", job["metadata"]["uid"]] = event | {"regarding": job["metadata"]}
        elif self.supported_level(pod) < self.backup_level:
            job["status"] = {"conditions": [{"type": "Failed", "status": "True"}]}
        else:
            super()._run_job(job)

    def set_tag(self, tag: str) -> None:
        cluster = self.objects[names.KIND, NAME]
        cluster["spec"]["image"] = {"tag": tag}
        cluster["metadata"]["generation"] += 1

    def settle(self) -> None:
        asyncio.run(fake_restore.converge(self, Operator(self)))

    def images(self) -> list[str]:
        return [container_spec(self.objects["Pod", name])["image"] for name in self.pods()]


def upgraded(replicas: int = 1) -> Upgraded:
    env = Upgraded(**vars(fake_restore.new_environment(replicas=replicas, image={"tag": "level2"})))
    env.settle()
    return env


def test_restore_goes_back_to_the_older_image_even_if_it_is_requested_before_the_check() -> None:
    env = upgraded(3)
    env.set_tag("level1")
    env.request_restore(EXTERNAL, "back")

    env.settle()

    assert ({"back": "Completed"}, [OLD] * 3) == (env.restores(), env.images())
    assert {"back-validate": OLD, "back-restore": OLD} == env.job_images
    assert OLD in restore_status(env, "back")["consent"]["message"]
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


def test_no_member_raises_the_level_again_after_a_crash_at_any_write() -> None:
    start = upgraded()
    start.set_tag("level1")
    start.request_restore(EXTERNAL, "back")
    (uninterrupted := start.copy()).settle()  # type: ignore[attr-defined]

    for write in sample(range(len(uninterrupted.log) - len(start.log)), 3):
        env = start.copy()
        assert isinstance(env, Upgraded)
        env.faults.crash_after = write
        with contextlib.suppress(Crash):
            env.settle()
        env.settle()
        assert (write, [OLD], 1) == (write, env.images(), env.levels[2])


def test_backup_that_is_too_new_for_the_older_image_stops_no_member() -> None:
    env = upgraded()
    env.backup_level, written = 2, len(env.log)
    env.set_tag("level1")
    env.request_restore(EXTERNAL, "back")

    env.settle()

    assert ({"back": "Failed"}, [NEW]) == (env.restores(), env.images())
    assert not [line for line in env.log[written:] if line.startswith("delete Pod")]


def test_members_return_with_their_image_if_the_restore_fails() -> None:
    env = upgraded()
    env.job_fails = True
    env.set_tag("level1")
    env.request_restore(EXTERNAL, "back")

    env.settle()

    assert ({"back": "Failed"}, [NEW]) == (env.restores(), env.images())
    assert ("False", "ImageTooOld") == conditions(env)["Ready"]


def test_restore_job_that_cannot_start_follows_a_corrected_image() -> None:
    env = upgraded()
    env.lost_image = NEW
    env.request_restore(EXTERNAL, "back")
    env.settle()
    assert ({"back": "Restoring"}, []) == (env.restores(), env.images())

    env.set_tag("level3")
    env.settle()

    assert ({"back": "Completed"}, ["faunadb:level3"]) == (env.restores(), env.images())


def test_restore_under_a_wrong_image_uses_the_proven_one() -> None:
    env = upgraded()
    env.set_tag("broken")
    env.request_restore(EXTERNAL, "back")

    env.settle()

    assert ({"back": "Completed"}, [NEW]) == (env.restores(), env.images())
    assert {NEW} == set(env.job_images.values())
    assert "unproven image faunadb:broken" in restore_status(env, "back")["consent"]["message"]
