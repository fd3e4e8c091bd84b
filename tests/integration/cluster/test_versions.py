"""A rolling upgrade to a version with a higher feature level."""

import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from faunadb.model.codec import FEATURE_LEVEL
from support.process.cluster import ROOT, Cluster, MemberProcess, cluster, wait_until

pytestmark = pytest.mark.process

OBSERVATION_S = 3.0  # covers several of the leader's once-per-second checks


@pytest.fixture
def next_version(tmp_path: Path) -> dict[str, str]:
    """The environment of a copy of this version that supports one more feature level."""
    package = shutil.copytree(ROOT / "database/faunadb", tmp_path / "faunadb")
    codec, line = package / "model/codec.py", "\nFEATURE_LEVEL = {}".format
    codec.write_text(codec.read_text().replace(line(FEATURE_LEVEL), line(FEATURE_LEVEL + 1)))
    return {"PYTHONPATH": str(tmp_path)}


@pytest.fixture
def mixed_cluster(next_version: dict[str, str]) -> Iterator[Cluster]:
    """A leader on the next version and two followers on this one."""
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
        lambda: {FEATURE_LEVEL + 1} == {level(member) for member in mixed_cluster.members},
        "the level rises",
    )

    applied = mixed_cluster[3].status()["applied"]
    wait_until(
        lambda: mixed_cluster[3].status()["checkpoint"]["index"] >= applied,
        "the level is in the checkpoint, to which a start returns",
    )
    mixed_cluster[3].kill()
    mixed_cluster[3].environment = {}
    mixed_cluster[3].start()
    assert 78 == mixed_cluster[3].exit_code()
    assert "too-new" == mixed_cluster[3].last_line()["reason"]
    assert "start the later version again" in mixed_cluster[3].last_line()["detail"]
    assert 2 == mixed_cluster[1].query("1 + 1").data
