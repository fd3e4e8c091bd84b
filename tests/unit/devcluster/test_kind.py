"""Tests of the kind provider, with a fake `docker` command."""

import json
import socket
from pathlib import Path

import pytest

from devcluster.__main__ import clusters, status
from devcluster.failures import Unavailable
from devcluster.paths import REPOSITORY
from devcluster.providers.kind import cluster as kind
from devcluster.providers.kind import config
from devcluster.providers.kind.config import HOST_PORTS, configuration
from devcluster.providers.kind.images import workshop_of
from devcluster.sizes import RUN
from devcluster.tool_versions import HELM, KIND, KUBECTL, Recipe
from devcluster.tools import installed

# A fake Docker whose containers are files. It records its invocations.
DOCKER = """#!/bin/sh
cd "$(dirname "$0")/containers" || exit 1
echo "$*" >> ../calls
case "$1" in
  info) echo 29.1.3 ;;
  ps) ls ;;
  rm) shift 3; rm "$@" ;;
esac
"""
NODES = RUN.nodes


@pytest.fixture
def docker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Install the fake Docker and return the folder of its containers."""
    program = tmp_path / "bin/docker"
    (program.parent / "containers").mkdir(parents=True)
    program.write_text(DOCKER)
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{program.parent}:/usr/bin:/bin")
    monkeypatch.setenv("FAUNA_RUN", str(tmp_path / "run"))
    return program.parent / "containers"


def create_partial_cluster(folder: Path, docker: Path, containers: int) -> None:
    """Leave the state that `create` leaves when it is killed after creating `containers`
    containers.
    """
    name = kind.name_of(folder)
    folder.mkdir(parents=True)
    (folder / kind.CONFIG_FILE).write_text(json.dumps(configuration(name, RUN, HOST_PORTS)))
    for number in range(containers):
        (docker / f"{name}-worker{number}").touch()


@pytest.mark.parametrize("containers", [0, 1, NODES + 1])
def test_incomplete_cluster_is_found_and_removed(
    tmp_path: Path, docker: Path, containers: int, capsys: pytest.CaptureFixture[str]
) -> None:
    folder = tmp_path / "run/run"
    create_partial_cluster(folder, docker, containers)

    assert [folder] == clusters()
    status()
    kind.down(folder)

    assert "run: is incomplete" in capsys.readouterr().out
    assert ([], []) == (list(docker.iterdir()), clusters())


def test_cluster_is_complete_only_while_it_has_all_containers(tmp_path: Path, docker: Path) -> None:
    folder = tmp_path / "run/run"
    create_partial_cluster(folder, docker, NODES + 1)
    (folder / "kubeconfig").touch()

    assert kind.is_complete(folder)
    next(docker.iterdir()).unlink()
    assert not kind.is_complete(folder)


def test_down_fails_and_remembers_the_cluster_while_docker_is_off(
    tmp_path: Path, docker: Path
) -> None:
    folder = tmp_path / "run/run"
    create_partial_cluster(folder, docker, NODES + 1)
    program = docker.parent / "docker"
    program.write_text("#!/bin/sh\nexit 1\n")

    with pytest.raises(Unavailable, match="start it, then `make down` again"):
        kind.down(folder)

    program.write_text(DOCKER)
    kind.down(folder)
    assert [] == list(docker.iterdir())


def test_down_does_not_call_docker_without_a_kind_cluster(tmp_path: Path, docker: Path) -> None:
    kind.down(tmp_path)

    assert not (docker.parent / "calls").exists()


@pytest.mark.parametrize(
    ("recipe", "folder", "script", "is_used"),
    [
        (KIND, "bin", "echo kind v0.34.0 go1.27.5 linux/amd64", True),
        (KIND, "bin", "echo kind v0.9.0 go1.15.2 linux/amd64", False),
        (HELM, "bin", "echo v4.0.1+g12500dd", True),
        (HELM, "bin", "exit 1", False),
        (KUBECTL, "bin", "echo Client Version: v1.34.3", True),
        (KUBECTL, "run", "echo Client Version: v1.34.3", False),
    ],
)
def test_recent_program_on_the_path_is_used(
    tmp_path: Path, recipe: Recipe, folder: str, script: str, is_used: bool
) -> None:
    path = tmp_path / folder / recipe.result
    path.parent.mkdir()
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)

    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(path.parent))
        patch.setenv("FAUNA_RUN", str(tmp_path / "run"))
        patch.setattr("devcluster.tool_versions.cache", lambda: tmp_path / "empty")

        assert (path if is_used else None) == installed(recipe)


def test_nodes_are_in_zones() -> None:
    """A control plane, and a zone for each node, as in the local cluster."""
    control, *workers = configuration("name", RUN, HOST_PORTS)["nodes"]

    assert "control-plane" == control["role"]
    zones = [worker["labels"]["topology.kubernetes.io/zone"] for worker in workers]
    assert ["zone-1", "zone-2", "zone-3"] == zones


def test_node_image_applies_to_every_node() -> None:
    named = configuration("name", RUN, HOST_PORTS, "mirror/node:v1.34.0")

    assert ["mirror/node:v1.34.0"] * (NODES + 1) == [each["image"] for each in named["nodes"]]


def test_make_run_publishes_one_port_and_patches_nothing() -> None:
    found = configuration("name", RUN, [12345, 12346])

    assert {("name-worker", 30000): 12345} == config.published_ports(found)
    assert [] == found["kubeadmConfigPatches"]


def test_host_port_in_use_is_not_chosen(monkeypatch: pytest.MonkeyPatch) -> None:
    free = next(config.free_host_ports())
    with socket.create_server(("127.0.0.1", 0)) as server:
        monkeypatch.setattr(config, "HOST_PORTS", [server.getsockname()[1], free])

        assert [free] == list(config.free_host_ports())


def test_build_image_is_read_from_the_dockerfile() -> None:
    assert workshop_of(REPOSITORY / "Dockerfile").startswith("docker.io/library/python:")
