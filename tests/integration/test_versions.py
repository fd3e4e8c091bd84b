"""A rolling upgrade to a version whose leader writes entries that the old version cannot read."""

import os
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from mutation.model import Mutation, apply_mutation, copy_database
from support.process.cluster import Cluster, MemberProcess, cluster, wait_until

pytestmark = pytest.mark.process

OBSERVATION_S = 3.0  # covers several of the leader's once-per-second checks
CHECKOUT = Path(__file__).parents[2]
CHANGES = [  # a higher feature level, and a new entry type proposed every second
    ("model/codec.py", "FEATURE_LEVEL = 1", "FEATURE_LEVEL = 2"),
    (
        "model/codec.py",
        "Payload = (\n",
        (
            "class Remark(msgspec.Struct, frozen=True, tag=99, array_like=True):\n"
            "    text: str\n\n\n"
            "Payload = (\n    Remark |\n"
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
    ("node/member.py", "import EnableWrites,", "import Remark, EnableWrites,"),
    (
        "node/member.py",
        "        if level is not None:\n",
        (
            "        if self.state.feature_level >= 2:\n"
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
    with cluster(3, environments={1: next_version}) as members:
        move_leadership(members, members[1])
        yield members


def move_leadership(members: Cluster, target: MemberProcess) -> None:
    def try_transfer() -> bool:
        leader = members.leader()
        if leader is not target:
            leader.admin("/cluster/transfer", {"to": target.address.id})
        return leader is target

    wait_until(try_transfer, f"member {target.address.id} is the leader")


def level(member: MemberProcess) -> int:
    return int(member.status().get("cluster_feature_level", 0))


def test_feature_level_rises_only_after_all_members_upgrade(
    mixed_cluster: Cluster, next_version: dict[str, str]
) -> None:
    """After the level has risen, the old version refuses to start."""
    until_s = time.monotonic() + OBSERVATION_S
    while time.monotonic() < until_s:
        assert 2 == mixed_cluster[1].query("1 + 1").data
    assert [1, 1, 1] == [level(member) for member in mixed_cluster.members]

    for member in (mixed_cluster[2], mixed_cluster[3]):
        assert 3 == len(mixed_cluster.alive)
        member.kill()
        member.environment = next_version
        member.start()
        mixed_cluster.wait_for_catch_up()
    wait_until(
        lambda: {2} == {level(member) for member in mixed_cluster.members}, "the level rises"
    )

    mixed_cluster[3].kill()
    mixed_cluster[3].environment = {}
    mixed_cluster[3].start()
    assert 78 == mixed_cluster[3].exit_code()
    assert "too-new" == mixed_cluster[3].last_line()["reason"]
    assert "start the later version again" in mixed_cluster[3].last_line()["detail"]
    assert 2 == mixed_cluster[1].query("1 + 1").data
