"""An upgrade, member by member, to a version whose leaders write what the old one cannot read."""

import os
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from mutation.model import Mutation, apply_mutation, copy_database
from support.process.cluster import Cluster, MemberProcess, cluster, wait_until

pytestmark = pytest.mark.process

LEADS_S = 3.0  # long enough for what a leader does every second
CHECKOUT = Path(__file__).parents[2]
CHANGES = [  # the next version: a level, and an entry that its leaders write every second
    ("model/codec.py", "FEATURE_LEVEL = 1", "FEATURE_LEVEL = 2"),
    (
        "model/codec.py",
        "Payload = (\n",
        (
            "class Remark(msgspec.Struct, frozen=True, tag=9, array_like=True):\n"
            "    text: str\n\n\n"
            "Payload = (\n    Remark |\n"
        ),
    ),
    ("state_machine.py", "    HashPoint,\n", "    HashPoint,\n    Remark,\n"),
    (
        "state_machine.py",
        "            case HashPoint():\n",
        (
            "            case Remark():\n                return Nothing(index)\n"
            "            case HashPoint():\n"
        ),
    ),
    ("node/member.py", "import HashPoint,", "import Remark, HashPoint,"),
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
def later(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """Return the environment in which `faunadb` is the next version."""
    copy = copy_database(CHECKOUT, tmp_path_factory.mktemp("later"))
    for file, old, new in CHANGES:
        apply_mutation(
            Mutation(name="the next version", file=file, old=old, new=new, test=""), copy
        )
    return {"PYTHONPATH": f"{copy}:{os.environ.get('PYTHONPATH', '')}"}


@pytest.fixture
def three(later: dict[str, str]) -> Iterator[Cluster]:
    """Two members of this version, and one of the next, which leads."""
    with cluster(3, environments={1: later}) as members:
        lead(members, members[1])
        yield members


def lead(members: Cluster, wanted: MemberProcess) -> None:
    def asked() -> bool:
        leader = members.leader()
        if leader is not wanted:
            leader.admin("/cluster/transfer", {"to": wanted.place.id})
        return leader is wanted

    wait_until(asked, f"member {wanted.place.id} leads")


def level(member: MemberProcess) -> int:
    return int(member.status().get("cluster_feature_level", 0))


def test_an_upgrade_member_by_member(three: Cluster, later: dict[str, str]) -> None:
    """The old ones read everything until the last of them is gone; then none comes back."""
    until_s = time.monotonic() + LEADS_S
    while time.monotonic() < until_s:
        assert 2 == three[1].query("1 + 1").data
    assert [1, 1, 1] == [level(member) for member in three.members]

    for member in (three[2], three[3]):
        assert 3 == len(three.alive)
        member.kill()
        member.environment = later
        member.start()
        three.wait_until_all_agree()
    wait_until(lambda: {2} == {level(member) for member in three.members}, "the level rises")

    three[3].kill()
    three[3].environment = {}
    three[3].start()
    assert 78 == three[3].exit_code()
    assert "too-new" == three[3].last_line()["reason"]
    assert "start the later version again" in three[3].last_line()["detail"]
    assert 2 == three[1].query("1 + 1").data
