"""A cluster of kind is found again and removed, whenever its run was interrupted."""

import json
from pathlib import Path

import pytest

from devcluster.__main__ import clusters, status
from devcluster.failures import Unavailable
from devcluster.paths import REPOSITORY
from devcluster.providers.kind import cluster
from devcluster.providers.kind.images import workshop_of

# Has the containers that are files beside it, and notes what it is asked.
DOCKER = """#!/bin/sh
cd "$(dirname "$0")/containers" || exit 1
echo "$*" >> ../asked
case "$1" in
  info) echo 29.1.3 ;;
  ps) ls ;;
  rm) shift 3; rm "$@" ;;
esac
"""
NODES = 3


@pytest.fixture
def docker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The folder of the containers of a Docker that only counts."""
    program = tmp_path / "bin/docker"
    (program.parent / "containers").mkdir(parents=True)
    program.write_text(DOCKER)
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{program.parent}:/usr/bin:/bin")
    monkeypatch.setenv("FAUNA_RUN", str(tmp_path / "run"))
    return program.parent / "containers"


def begun(folder: Path, docker: Path, containers: int) -> None:
    """A cluster as `create` leaves it when it is killed after that many containers."""
    name = cluster.name_of(folder)
    folder.mkdir(parents=True)
    (folder / cluster.TOLD).write_text(
        json.dumps(cluster.configuration(name, NODES, published=False))
    )
    for number in range(containers):
        (docker / f"{name}-worker{number}").touch()


@pytest.mark.parametrize("containers", [0, 1, NODES + 1])
def test_an_unfinished_cluster_is_found_and_removed(
    tmp_path: Path, docker: Path, containers: int, capsys: pytest.CaptureFixture[str]
) -> None:
    """Without a kubeconfig it is not whole; `down` needs only what was written first."""
    folder = tmp_path / "run/run"
    begun(folder, docker, containers)

    assert [folder] == clusters()
    status()
    cluster.down(folder)

    assert "run: is not whole" in capsys.readouterr().out
    assert ([], []) == (list(docker.iterdir()), clusters())


def test_a_finished_cluster_is_whole_while_it_has_its_containers(
    tmp_path: Path, docker: Path
) -> None:
    """One that lost a node is begun anew."""
    folder = tmp_path / "run/run"
    begun(folder, docker, NODES + 1)
    (folder / "kubeconfig").touch()

    assert cluster.is_whole(folder)
    next(docker.iterdir()).unlink()
    assert not cluster.is_whole(folder)


def test_a_cluster_is_not_forgotten_while_docker_is_off(tmp_path: Path, docker: Path) -> None:
    """`down` says what to do, and finds the cluster again afterwards."""
    folder = tmp_path / "run/run"
    begun(folder, docker, NODES + 1)
    program = docker.parent / "docker"
    program.write_text("#!/bin/sh\nexit 1\n")

    with pytest.raises(Unavailable, match="start it, then `make down` again"):
        cluster.down(folder)

    program.write_text(DOCKER)
    cluster.down(folder)
    assert [] == list(docker.iterdir())


def test_where_nothing_was_begun_docker_is_not_asked(tmp_path: Path, docker: Path) -> None:
    """`make down` of a local cluster needs no Docker."""
    cluster.down(tmp_path)

    assert not (docker.parent / "asked").exists()


def test_nodes_are_in_zones() -> None:
    """A control plane, and a zone for each node, as in the local cluster."""
    control, *workers = cluster.configuration("name", NODES, published=False)["nodes"]

    assert "control-plane" == control["role"]
    zones = [worker["labels"]["topology.kubernetes.io/zone"] for worker in workers]
    assert ["zone-1", "zone-2", "zone-3"] == zones


def test_all_nodes_are_of_the_image_that_was_named() -> None:
    """Without one, kind has its own for each of its releases."""
    named = cluster.configuration("name", NODES, published=False, image="mirror/node:v1.34.0")
    unnamed = cluster.configuration("name", NODES, published=False)

    assert ["mirror/node:v1.34.0"] * (NODES + 1) == [each["image"] for each in named["nodes"]]
    assert not any("image" in each for each in unnamed["nodes"])


def test_published_ports_are_all_that_there_are() -> None:
    """Where containers are out of reach, no NodePort is given that has no door."""
    told = cluster.configuration("name", NODES, published=True)
    published = [each["containerPort"] for each in told["nodes"][1]["extraPortMappings"]]
    ports = "".join(told["kubeadmConfigPatches"])

    assert f'"service-node-port-range": "{published[0]}-{published[-1]}"' in ports
    assert list(range(published[0], published[-1] + 1)) == published


def test_a_kernel_that_allows_few_watchers_is_told_of(tmp_path: Path) -> None:
    """Many distributions allow 128, which three nodes can use up; other systems have no limit."""
    setting = tmp_path / "max_user_instances"

    assert cluster.watchers_hint(setting, NODES + 1) is None
    setting.write_text("128\n")
    assert "max_user_instances=256" in (cluster.watchers_hint(setting, NODES + 1) or "")
    setting.write_text("256\n")
    assert cluster.watchers_hint(setting, NODES + 1) is None


def test_published_ports_are_read_from_docker() -> None:
    """Each line of `docker port` is a pair; a node without any has no lines."""
    listed = "30000/tcp -> 127.0.0.1:49153\n30001/tcp -> 127.0.0.1:49160\n"

    assert {30000: 49153, 30001: 49160} == cluster.published_ports(listed)
    assert {} == cluster.published_ports("")


def test_the_workshop_is_the_one_of_the_dockerfile() -> None:
    """Certificates are added to the image in which the Dockerfile builds."""
    assert workshop_of(REPOSITORY / "Dockerfile").startswith("docker.io/library/python:")
