"""Which Kubernetes a machine gives, and what has to be there for it."""

from collections.abc import Callable
from pathlib import Path

import pytest

from devcluster.debian import INSTALL
from devcluster.failures import Unavailable
from devcluster.select_provider import CHOSEN, NAMED, Provider, choose, docker_answers
from devcluster.tool_versions import GO, KIND, KUBECTL, KUBERNETES, WORKSHOP
from devcluster.tools import needed

Docker = Callable[[str], None]


@pytest.fixture
def docker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Docker:
    """Put a program called docker first on PATH, which is this script."""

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
def test_what_was_said_goes_before_what_is_found(
    environment: dict[str, str], answers: bool, expected: Provider
) -> None:
    """A named cluster, then a chosen provider, then Docker, then a cluster of our own."""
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
def test_docker_is_there_when_its_daemon_answers(
    docker: Docker, script: str, expected: bool
) -> None:
    """A program called docker is not enough."""
    docker(script)

    assert expected is docker_answers()


def test_without_docker_there_is_none(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """A machine without the program is no error."""
    monkeypatch.setenv("PATH", str(tmp_path))

    assert docker_answers() is False


def test_each_provider_needs_its_own_tools() -> None:
    """With Docker no image is made from Debian packages, without it no kind is compiled."""
    local, kind, named = (needed(each) for each in (Provider.LOCAL, Provider.KIND, Provider.NAMED))

    assert [True, False, False] == [each in local for each in (WORKSHOP, KIND, KUBECTL)]
    assert [False, True, True] == [each in kind for each in (WORKSHOP, KIND, KUBECTL)]
    assert [False, False, True] == [each in named for each in (WORKSHOP, KIND, KUBECTL)]
    assert all({GO, KUBERNETES} <= set(each) for each in (local, kind, named))


def test_nothing_is_removed_for_what_is_installed() -> None:
    """Debian's containerd excludes that of Docker's own packages."""
    assert "--no-remove" in INSTALL
