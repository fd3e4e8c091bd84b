"""Tests of what the real kind requests from Docker and kubeadm. No container is started."""

import os
import re
import shutil
from pathlib import Path

import pytest

from devcluster.builders import install_program
from devcluster.commands import run
from devcluster.paths import REPOSITORY
from devcluster.providers.kind import cluster as kind
from devcluster.providers.kind.config import published_ports
from devcluster.sizes import FULL, GATE, RUN, Size
from devcluster.tool_versions import KUBERNETES, KUBERNETES_PREBUILT, KUBERNETES_VERSION, Recipe
from devcluster.tools import ensure
from support.yaml_text import load_yaml_documents

pytestmark = pytest.mark.tools

EVERY_SIZE = pytest.mark.parametrize("size", [RUN, GATE, FULL], ids=["run", "gate", "full"])
PUBLISHED = re.compile(r"--publish=(.*):(\d+):(\d+)/TCP")
KUBEADM = Recipe(
    "kubeadm", KUBERNETES_VERSION, (f"kubernetes-node={KUBERNETES_VERSION}",), result="kubeadm"
)


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The folder of the cluster and of a `docker` that records its calls."""
    shutil.copy(REPOSITORY / "tests/support/recording_docker.sh", tmp_path / "docker")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("KIND_CLUSTER_NAME", "another-project")
    monkeypatch.delenv(kind.NODE_IMAGE, raising=False)
    return tmp_path


@EVERY_SIZE
def test_each_port_is_published_once_and_where_clients_expect_it(folder: Path, size: Size) -> None:
    config = kind.start(folder, size)

    requested = {}
    for node in folder.glob("nodes/*"):
        for address, host_port, port in PUBLISHED.findall(node.read_text()):
            assert "127.0.0.1" == address
            requested[node.name, int(port)] = int(host_port)
    assert len(requested) == len(set(requested.values()))
    del requested[f"{config['name']}-control-plane", 6443]
    assert published_ports(config) == requested


def test_cluster_keeps_its_ports_until_its_size_changes(folder: Path) -> None:
    assert kind.start(folder, RUN) == kind.start(folder, RUN)
    assert RUN.nodes + 1 == (folder / "calls").read_text().count("run --name")

    kind.start(folder, GATE)
    assert GATE.nodes + 1 == len(list(folder.glob("nodes/*")))

    kind.down(folder)
    assert [] == list(folder.glob("nodes/*"))


def test_patches_reach_the_configuration_of_kubeadm(folder: Path) -> None:
    """kind silently ignores a patch that matches no document."""
    ports = [port for _, port in published_ports(kind.start(folder, GATE))]

    [file] = folder.glob("*control-plane.kubeadm")
    found = {each["kind"]: each for each in load_yaml_documents(file.read_text())}
    arguments = found["ClusterConfiguration"]["apiServer"]["extraArgs"]
    assert {"name": "service-node-port-range", "value": f"{min(ports)}-{max(ports)}"} in arguments
    assert "1s" == found["KubeletConfiguration"]["crashLoopBackOff"]["maxContainerRestartPeriod"]


@pytest.mark.extended
@pytest.mark.skipif(KUBERNETES != KUBERNETES_PREBUILT, reason="needs micromamba on x86-64 Linux")
@EVERY_SIZE
def test_kubeadm_accepts_the_configuration_of_every_node(folder: Path, size: Size) -> None:
    kubeadm = ensure(KUBEADM, {KUBEADM: install_program})
    kind.start(folder, size)

    for node in kind.containers(kind.name_of(folder)):
        file = folder / f"{node}.kubeadm"
        assert "ok\n" == run(kubeadm, "config", "validate", "--config", file)
