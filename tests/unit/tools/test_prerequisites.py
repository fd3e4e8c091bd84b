"""Tests of the checks that decide which stages and tests can run."""

import os
import platform
from collections.abc import Iterator
from pathlib import Path

import pytest

import prerequisites
import run_tests
from devcluster import debian, requirements, select_provider
from devcluster.select_provider import CHOSEN, NAMED

CLUSTER_STAGES = {"tools", "images", "e2e", "e2e-alone"}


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
    monkeypatch.setattr(requirements, "can_create_containers", lambda: True)
    monkeypatch.setattr(requirements, "disks", lambda _: [])
    monkeypatch.setattr(requirements, "memory", lambda: requirements.Memory(8 * requirements.GIB))
    monkeypatch.setattr(requirements, "docker_memory", requirements.memory)
    prerequisites.missing_cluster.cache_clear()
    yield monkeypatch
    prerequisites.missing_cluster.cache_clear()


def use_other_distribution(machine: pytest.MonkeyPatch) -> None:
    machine.setattr(platform, "freedesktop_os_release", lambda: {"ID": "fedora"})
    machine.setattr(debian, "APT_GET", Path("/absent"))


def stages_not_run() -> dict[str, str]:
    """Return what is missing for each stage that cannot run, without the advice."""
    missing = {name: each.missing() for name, each in run_tests.named_stages(["test-full"]).items()}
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

    assert dict.fromkeys(CLUSTER_STAGES, "root or Docker") == stages_not_run()
    assert "root" == prerequisites.missing_root()


def test_unprivileged_user_with_docker_runs_every_stage(machine: pytest.MonkeyPatch) -> None:
    machine.setattr(os, "geteuid", lambda: 1000)
    machine.setattr(select_provider, "docker_answers", lambda: True)
    machine.setattr(requirements, "docker_answers", lambda: True)

    assert {} == stages_not_run()


def test_root_in_an_unprivileged_container_is_not_enough(machine: pytest.MonkeyPatch) -> None:
    machine.setattr(requirements, "can_create_containers", lambda: False)

    assert CLUSTER_STAGES == stages_not_run().keys()
    assert "a privileged container" == prerequisites.missing_root()


def test_other_distribution_runs_everything_except_kubernetes(machine: pytest.MonkeyPatch) -> None:
    use_other_distribution(machine)
    machine.setattr(debian, "missing_packages", lambda _: ["python3-pip", "python3-venv"])

    assert dict.fromkeys(CLUSTER_STAGES, "Debian 12 or Docker") == stages_not_run()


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

    assert "the Debian packages curl, gcc or their equivalents" == stages_not_run()["process"]
    assert "the Debian packages chromium or their equivalents" == prerequisites.missing_browser()


def test_invalid_provider_is_not_mistaken_for_a_missing_one(machine: pytest.MonkeyPatch) -> None:
    machine.setenv(CHOSEN, "knid")

    assert {} == stages_not_run()
