"""A rolling upgrade to a version whose leader writes entries that the old version cannot read."""

import os
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from faunadb.model.codec import FEATURE_LEVEL
from mutation.model import Mutation, apply_mutation, copy_database
from support.process.cluster import Cluster, MemberProcess, cluster, wait_until

pytestmark = pytest.mark.process

OBSERVATION_S = 3.0  # covers several of the leader's once-per-second checks
CHECKOUT = Path(__file__).parents[3]
NEXT_LEVEL = FEATURE_LEVEL + 1
CHANGES = [  # a higher feature level, and a new entry type proposed every second
    ("model/codec.py", f"\nFEATURE_LEVEL = {FEATURE_LEVEL}", f"\nFEATURE_LEVEL = {NEXT_LEVEL}"),
    (
        "model/codec.py",
        "Command = (\n",
        (
            "class Remark(msgspec.Struct, frozen=True, tag=99, array_like=True):\n"
            "    text: str\n\n\n"
            "Command = (\n    Remark |\n"
        ),
    ),
    ("state_machine.py", "    HashPoint,\n", "    HashPoint,\n    Remark,\n"),
    (
        "state_machine.py",
        "            case HashPoint():\n",
        (
            "            case Remark():\n                return NoopApplied(index)\n"
            "            case HashPoint():\n"
        ),
    ),
    ("node/member.py", "codec import BATCH_", "codec import Remark, BATCH_"),
    (
        "node/member.py",
        "        if level is not None:\n",
        (
            f"        if self.state.feature_level >= {NEXT_LEVEL}:\n"
            "            self.leadership.propose(Remark('new'))\n"
            "        if level is not None:\n"
        ),
    ),
]


@pytest.fixture(scope="module")
def next_version(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """The environment variables that make `faunadb` run the patched next version."""
    copy = copy_database(CHECKOUT, tmp_path_factory.mktemp("later"))
    for file, old, new in CHANGES:
        apply_mutation(
            Mutation(name="the next version", file=file, old=old, new=new, test=""), copy
        )
    return {"PYTHONPATH": f"{copy}:{os.environ.get('PYTHONPATH', '')}"}


@pytest.fixture
def mixed_cluster(next_version: dict[str, str]) -> Iterator[Cluster]:
    """A leader on the next version and two followers on the current one."""
    with cluster(3) as members:
        restart_as(members, members[1], next_version)
        members.move_leadership(members[1])
        yield members


def restart_as(members: Cluster, member: MemberProcess, version: dict[str, str]) -> None:
    """Kill a member and start it with the environment of another version."""
    assert 3 == len(members.alive)
    member.kill()
    member.environment = version
    member.start()
    members.wait_for_catch_up()


def level(member: MemberProcess) -> int:
    return int(member.status().get("cluster_feature_level", 0))


def test_feature_level_rises_only_after_all_members_upgrade(
    mixed_cluster: Cluster, next_version: dict[str, str]
) -> None:
    """After the level has risen, the old version refuses to start."""
    until_s = time.monotonic() + OBSERVATION_S
    while time.monotonic() < until_s:
        assert 2 == mixed_cluster[1].query("1 + 1").data
    assert [FEATURE_LEVEL] * 3 == [level(member) for member in mixed_cluster.members]

    for member in (mixed_cluster[2], mixed_cluster[3]):
        restart_as(mixed_cluster, member, next_version)
    wait_until(
        lambda: {NEXT_LEVEL} == {level(member) for member in mixed_cluster.members},
        "the level rises",
    )

    mixed_cluster[3].kill()
    mixed_cluster[3].environment = {}
    mixed_cluster[3].start()
    assert 78 == mixed_cluster[3].exit_code()
    assert "too-new" == mixed_cluster[3].last_line()["reason"]
    assert "start the later version again" in mixed_cluster[3].last_line()["detail"]
    assert 2 == mixed_cluster[1].query("1 + 1").data
