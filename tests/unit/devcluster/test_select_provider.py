"""Tests of provider selection and of the tools that each provider needs."""

from collections.abc import Callable
from pathlib import Path

import pytest

from devcluster import tools
from devcluster.debian import INSTALL
from devcluster.failures import Unavailable
from devcluster.select_provider import CHOSEN, NAMED, Provider, choose, docker_answers
from devcluster.tool_versions import KIND, KUBECTL, KUBERNETES, VERSITYGW, WORKSHOP, Recipe
from devcluster.tools import needed

Docker = Callable[[str], None]


@pytest.fixture
def docker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Docker:
    """Return a function that installs a script as `docker` on the PATH."""

    def put(script: str) -> None:
        program = tmp_path / "docker"
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)

    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    return put


@pytest.mark.parametrize(
    ("environment", "answers", "expected"),
    [
        ({}, True, Provider.KIND),
        ({}, False, Provider.LOCAL),
        ({CHOSEN: "local"}, True, Provider.LOCAL),
        ({CHOSEN: "kind"}, False, Provider.KIND),
        ({NAMED: "/a/kubeconfig", CHOSEN: "kind"}, True, Provider.NAMED),
        ({NAMED: "", CHOSEN: ""}, True, Provider.KIND),
    ],
)
def test_environment_takes_precedence_over_detection(
    environment: dict[str, str], answers: bool, expected: Provider
) -> None:
    assert expected == choose(environment, lambda: answers)


def test_an_unknown_provider_is_refused() -> None:
    """A typing error does not start something else."""
    with pytest.raises(Unavailable, match="FAUNA_TEST_PROVIDER=minikube is not known"):
        choose({CHOSEN: "minikube"}, lambda: True)


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("echo 29.1.3", True),
        ("echo 'Cannot connect to the Docker daemon' >&2; exit 1", False),
        ("echo; echo 'Cannot connect to the Docker daemon' >&2", False),
        ('echo "can\'t evaluate field ServerVersion in type *define.Info" >&2; exit 125', False),
    ],
    ids=["docker", "no daemon", "no daemon and no exit code", "podman"],
)
def test_docker_is_usable_only_if_its_daemon_responds(
    docker: Docker, script: str, expected: bool
) -> None:
    docker(script)

    assert expected is docker_answers()


def test_missing_docker_is_not_an_error(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))

    assert docker_answers() is False


def test_each_provider_needs_its_own_tools() -> None:
    """With Docker no image is made from Debian packages, without it no kind is compiled."""
    local, kind, named = (needed(each) for each in (Provider.LOCAL, Provider.KIND, Provider.NAMED))

    assert [True, False, False] == [each in local for each in (WORKSHOP, KIND, KUBECTL)]
    assert [False, True, True] == [each in kind for each in (WORKSHOP, KIND, KUBECTL)]
    assert [False, False, True] == [each in named for each in (WORKSHOP, KIND, KUBECTL)]
    assert [True, False, False] == [KUBERNETES in each for each in (local, kind, named)]


@pytest.mark.parametrize("script", ["echo 29.1.3", "exit 1"], ids=["Docker", "no cluster"])
def test_installed_and_unused_tools_are_not_built(
    docker: Docker, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, script: str
) -> None:
    for name in ("kind", "kubectl", "helm"):
        docker("echo v9.0.0")
        (tmp_path / "docker").rename(tmp_path / name)
    docker(script)
    built: set[Recipe] = set()
    monkeypatch.delenv(NAMED, raising=False)
    monkeypatch.delenv(CHOSEN, raising=False)
    monkeypatch.setenv("FAUNA_TOOLS", str(tmp_path / "cache"))
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    monkeypatch.setattr(tools, "ensure", built.add)

    assert 0 == tools.main([])
    assert {VERSITYGW} == built


def test_apt_never_removes_packages() -> None:
    """Debian's containerd conflicts with Docker's own packages."""
    assert "--no-remove" in INSTALL
