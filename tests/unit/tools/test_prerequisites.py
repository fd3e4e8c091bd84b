"""Tests of the checks that decide which stages and tests can run."""

import os
import platform
from collections.abc import Iterator
from pathlib import Path

import pytest

import prerequisites
import run_tests
from devcluster import access, debian, requirements, select_provider
from devcluster.failures import Unavailable
from devcluster.select_provider import CHOSEN, NAMED

CLUSTER_STAGES = {"images", "e2e", "e2e-alone"}


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch) -> Iterator[pytest.MonkeyPatch]:
    """Simulate root on a large Debian 12 machine that has every package and no Docker."""
    monkeypatch.delenv(NAMED, raising=False)
    monkeypatch.delenv(CHOSEN, raising=False)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(platform, "system", lambda: "Linux")
    monkeypatch.setattr(
        platform, "freedesktop_os_release", lambda: {"VERSION_CODENAME": "bookworm"}
    )
    monkeypatch.setattr(debian, "APT_GET", Path(__file__))
    monkeypatch.setattr(debian, "missing_packages", lambda _: [])
    monkeypatch.setattr(select_provider, "docker_answers", lambda: False)
    monkeypatch.setattr(access, "can_create_containers", lambda: True)
    monkeypatch.setattr(access, "_missing_docker", lambda: "Docker")
    monkeypatch.setattr(requirements, "inotify_limit", lambda: 512)
    monkeypatch.setattr(requirements, "disks", lambda _: [])
    monkeypatch.setattr(requirements, "memory", lambda: requirements.Memory(8 * requirements.GIB))
    monkeypatch.setattr(requirements, "docker_memory", requirements.memory)
    prerequisites.missing_cluster.cache_clear()
    yield monkeypatch
    prerequisites.missing_cluster.cache_clear()


def use_other_distribution(machine: pytest.MonkeyPatch) -> None:
    machine.setattr(platform, "freedesktop_os_release", lambda: {"ID": "fedora"})
    machine.setattr(debian, "APT_GET", Path("/absent"))


def stages_not_run(tier: str = "test-full") -> dict[str, str]:
    """Return what is missing for each stage that cannot run, without the advice."""
    missing = {name: each.missing() for name, each in run_tests.named_stages([tier]).items()}
    return {name: phrase.partition(" (")[0] for name, phrase in missing.items() if phrase}


def test_root_on_debian_runs_everything_even_if_packages_are_missing(
    machine: pytest.MonkeyPatch,
) -> None:
    machine.setattr(debian, "missing_packages", lambda _: ["gcc"])

    assert {} == stages_not_run()
    assert "" == prerequisites.missing_root()
    assert "" == prerequisites.missing_browser()


def test_unprivileged_user_runs_everything_except_kubernetes(machine: pytest.MonkeyPatch) -> None:
    machine.setattr(os, "geteuid", lambda: 1000)

    assert dict.fromkeys(CLUSTER_STAGES, "Docker") == stages_not_run()
    assert "root" == prerequisites.missing_root()


@pytest.mark.slow
def test_unprivileged_user_with_docker_runs_every_stage(machine: pytest.MonkeyPatch) -> None:
    machine.setattr(os, "geteuid", lambda: 1000)
    machine.setattr(select_provider, "docker_answers", lambda: True)
    machine.setattr(access, "docker_answers", lambda: True)

    assert {} == stages_not_run()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("system", "expected"), [("Linux", {}), ("Darwin", {"process-gate": "Linux"})]
)
def test_make_test_with_docker_needs_no_debian_package(
    machine: pytest.MonkeyPatch, system: str, expected: dict[str, str]
) -> None:
    use_other_distribution(machine)
    machine.setattr(platform, "system", lambda: system)
    machine.setattr(debian, "missing_packages", lambda packages: list(packages.values()))
    machine.setattr(select_provider, "docker_answers", lambda: True)
    machine.setattr(access, "docker_answers", lambda: True)

    assert expected == stages_not_run("test")


def test_programs_are_found_on_the_path(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "present").touch(mode=0o755)

    assert ["b"] == debian.missing_packages({"present": "a", "absent": "b"})


@pytest.mark.parametrize(("chosen", "status"), [("", 0), ("local", 1)])
def test_missing_cluster_is_a_failure_if_the_user_has_chosen_it(
    machine: pytest.MonkeyPatch, tmp_path: Path, chosen: str, status: int
) -> None:
    machine.setattr(os, "geteuid", lambda: 1000)
    machine.setattr(run_tests, "ROOT", tmp_path)
    machine.delenv("CI", raising=False)
    machine.setenv(CHOSEN, chosen)

    assert status == run_tests.main(["e2e-gate"])


def test_root_in_an_unprivileged_container_is_not_enough(machine: pytest.MonkeyPatch) -> None:
    machine.setattr(access, "can_create_containers", lambda: False)

    assert CLUSTER_STAGES == stages_not_run().keys()
    assert "a privileged container" == prerequisites.missing_root()


def test_other_distribution_runs_everything_except_kubernetes(machine: pytest.MonkeyPatch) -> None:
    use_other_distribution(machine)
    machine.setattr(debian, "missing_packages", lambda _: ["ca-certificates"])

    assert dict.fromkeys(CLUSTER_STAGES, "Docker") == stages_not_run()
    with pytest.raises(Unavailable, match="needs Docker"):
        requirements.check()


def test_chosen_local_provider_is_tried_on_another_distribution(
    machine: pytest.MonkeyPatch,
) -> None:
    use_other_distribution(machine)
    machine.setenv(CHOSEN, "local")

    assert {} == stages_not_run()


def test_packages_that_cannot_be_installed_are_named(machine: pytest.MonkeyPatch) -> None:
    use_other_distribution(machine)
    machine.setattr(debian, "missing_packages", lambda packages: sorted(packages.values())[:3])
    machine.setattr(prerequisites, "installed_browser", lambda: None)

    assert "curl, gcc" == stages_not_run()["process"]
    assert "equivalent of Debian's chromium" in prerequisites.missing_browser()


def test_invalid_provider_is_not_mistaken_for_a_missing_one(machine: pytest.MonkeyPatch) -> None:
    machine.setenv(CHOSEN, "knid")

    assert {} == stages_not_run()
