"""The check of the machine's requirements before `make run`."""

import os
import platform
import subprocess
import sys
from pathlib import Path

import pytest

from devcluster import __main__, access, debian, requirements, tools
from devcluster.failures import Unavailable
from devcluster.paths import REPOSITORY, is_on_overlay
from devcluster.providers import lifecycle
from devcluster.requirements import GIB, Disk, Memory
from devcluster.select_provider import CHOSEN, NAMED, Provider
from devcluster.sizes import FULL, GATE, RUN, Size
from devcluster.tool_versions import HELM_FROM_SOURCE, HELM_PREBUILT


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch) -> pytest.MonkeyPatch:
    """Simulate root on a large Linux machine without Docker."""
    monkeypatch.delenv(NAMED, raising=False)
    monkeypatch.setenv(CHOSEN, "local")
    monkeypatch.setattr(platform, "system", lambda: "Linux")
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(access, "docker_answers", lambda: False)
    monkeypatch.setattr(debian, "APT_GET", Path(__file__))
    monkeypatch.setattr(access, "can_create_containers", lambda: True)
    monkeypatch.setattr(requirements, "disks", lambda _: [Disk(Path("/data"), GIB, GIB)])
    monkeypatch.setattr(requirements, "memory", lambda: Memory(8 * GIB))
    return monkeypatch


@pytest.mark.usefixtures("machine")
def test_sufficient_machine_passes_silently(capsys: pytest.CaptureFixture[str]) -> None:
    """The check adds nothing to the output of `make run`."""
    assert 0 == __main__.main(["check"])
    assert ("", "") == capsys.readouterr()


@pytest.mark.parametrize("command", ["check", "up"])
def test_missing_requirements_are_one_sentence(
    machine: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], command: str
) -> None:
    """`up` stops before it starts a cluster."""
    machine.setattr(lifecycle, "up", lambda *_: pytest.fail("a cluster was started"))
    machine.setattr(requirements, "disks", lambda _: [Disk(Path("/data"), 3 * GIB - 1, 3 * GIB)])
    machine.setattr(requirements, "memory", lambda: Memory(2 * GIB, "the cgroup limit is"))

    assert 69 == __main__.main([command])
    assert capsys.readouterr().err == (
        "The development cluster needs 3 GiB of free disk space for /data (only 2.9 GiB is free)"
        " and 3 GiB of memory (the cgroup limit is 2 GiB). Run `make demo` for a database without"
        " Kubernetes, or follow docs/tutorials/kubernetes.md to install on an existing cluster.\n"
    )


@pytest.mark.parametrize(
    ("function", "result", "expected"),
    [
        ("os.geteuid", 1000, "root on Linux"),
        ("platform.system", "Darwin", "root on Linux"),
        ("devcluster.access.can_create_containers", False, "permission to create"),
    ],
)
def test_local_cluster_needs_unrestricted_root_on_linux(
    machine: pytest.MonkeyPatch, function: str, result: object, expected: str
) -> None:
    """The message names the cause."""
    machine.setattr(function, lambda: result)

    (missing,) = access.missing_access(Provider.LOCAL)

    assert missing.startswith(expected)
    assert NAMED not in missing


def install_docker(machine: pytest.MonkeyPatch, folder: Path, script: str) -> None:
    """Simulate an ordinary user whose only program is `script` as `docker`, unless it is empty."""
    machine.delenv(CHOSEN)
    machine.setenv("PATH", str(folder))
    machine.setattr(os, "geteuid", lambda: 1000)
    if script:
        (folder / "docker").write_text(f"#!/bin/sh\n{script}\n")
        (folder / "docker").chmod(0o755)


@pytest.mark.parametrize(
    ("system", "script", "command"),
    [
        ("Linux", "", "sudo apt-get install docker.io"),
        ("Linux", "[ $1 = version ] && echo Podman Engine", "sudo apt-get install docker.io"),
        ("Linux", "echo permission denied >&2; exit 1", "sudo usermod -aG docker $USER"),
        ("Linux", "echo Cannot connect >&2; exit 1", "sudo systemctl start docker"),
        ("Darwin", "", "brew install --cask docker-desktop"),
        ("Darwin", "echo Cannot connect >&2; exit 1", "open -a Docker"),
    ],
)
def test_unusable_docker_is_reported_with_the_remedy_for_its_cause(
    machine: pytest.MonkeyPatch, tmp_path: Path, system: str, script: str, command: str
) -> None:
    install_docker(machine, tmp_path, script)
    machine.setattr(platform, "system", lambda: system)

    with pytest.raises(Unavailable) as refusal:
        requirements.check()

    assert command == str(refusal.value).split("`")[1]


@pytest.mark.parametrize(
    ("size", "daemon", "expected"),
    [
        (RUN, ("Ubuntu", 3, 128), ""),
        (RUN, ("Ubuntu", 2, 512), "3 GiB of memory (Docker has 2 GiB"),
        (GATE, ("Ubuntu", 8, 128), "sudo sysctl fs.inotify.max_user_instances=512"),
        (GATE, ("Docker Desktop", 8, 128), ""),
        (GATE, ("Docker Desktop", 4, 128), "Settings > Resources"),
        (FULL, ("Ubuntu", 8, 512), ""),
    ],
)
def test_kind_needs_memory_and_inotify_instances_for_each_node(
    machine: pytest.MonkeyPatch,
    tmp_path: Path,
    size: Size,
    daemon: tuple[str, int, int],
    expected: str,
) -> None:
    system, memory_gib, instances = daemon
    script = f'case "$3" in *MemTotal*) echo {memory_gib * GIB} ;; *) echo {system} ;; esac'
    install_docker(machine, tmp_path, script)
    machine.setattr(access, "docker_answers", lambda: True)
    machine.setattr(requirements, "INOTIFY_LIMIT", tmp_path / "limit")
    requirements.INOTIFY_LIMIT.write_text(f"{instances}\n")

    missing = "".join(requirements.missing_requirements(Provider.KIND, size))

    assert bool(expected) == bool(missing)
    assert expected in missing


def test_private_cgroup_namespace_is_refused(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(access, "cgroup_mounts", lambda _: [("cgroup2", "/", tmp_path)])
    (tmp_path / "cgroup.procs").write_text("1\n")
    assert access.can_create_containers()

    (tmp_path / "cgroup.type").write_text("domain\n")
    assert not access.can_create_containers()


def test_volume_of_a_container_is_not_on_its_overlay(tmp_path: Path) -> None:
    mounts = tmp_path / "mounts"
    mounts.write_text("overlay / overlay rw 0 0\n/dev/vda /volume ext4 rw 0 0\n")

    assert is_on_overlay(Path("/cache"), mounts)
    assert not is_on_overlay(Path("/volume/cache"), mounts)


def test_make_run_refuses_an_existing_cluster_before_contacting_it(
    machine: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "kubeconfig").touch()
    machine.setenv(NAMED, str(tmp_path / "kubeconfig"))
    machine.setattr(lifecycle, "up", lambda *_: pytest.fail("the cluster was contacted"))

    assert 69 == __main__.main(["up"])
    assert "docs/tutorials/kubernetes.md" in capsys.readouterr().err


@pytest.mark.parametrize("chosen", [Provider.KIND, Provider.NAMED])
def test_other_providers_need_docker_or_a_kubeconfig_but_not_root(
    machine: pytest.MonkeyPatch, tmp_path: Path, chosen: Provider
) -> None:
    """A provider selected by an environment variable is checked too."""
    machine.setattr(os, "geteuid", lambda: 1000)
    machine.setenv(NAMED, str(tmp_path / "kubeconfig"))
    assert 1 == len(list(access.missing_access(chosen)))

    (tmp_path / "kubeconfig").touch()
    machine.setattr(access, "docker_answers", lambda: True)
    assert [] == list(access.missing_access(chosen))


def test_directories_on_one_file_system_share_its_space(tmp_path: Path) -> None:
    """The directories are not created."""
    (disk,) = requirements.disks({tmp_path / "a/b": 2, tmp_path / "c": 3})

    assert 5 == disk.required_bytes
    assert [] == list(tmp_path.iterdir())


def test_source_build_needs_more_space(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Without micromamba the tools are compiled."""
    monkeypatch.setenv("FAUNA_TOOLS", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setitem(tools.PROGRAMS, Provider.KIND, (HELM_PREBUILT,))
    prebuilt = requirements.required_space(Provider.KIND, RUN)[tmp_path]
    monkeypatch.setitem(tools.PROGRAMS, Provider.KIND, (HELM_FROM_SOURCE,))

    assert requirements.required_space(Provider.KIND, RUN)[tmp_path] > prebuilt


def test_tools_of_the_tests_need_space_too(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("FAUNA_TOOLS", str(tmp_path))
    monkeypatch.setitem(tools.PROGRAMS, Provider.KIND, ())

    assert tmp_path not in requirements.required_space(Provider.KIND, RUN)
    assert tmp_path in requirements.required_space(Provider.KIND, GATE)


@pytest.mark.parametrize(
    ("membership", "root", "kind", "file"),
    [
        ("0::/parent/own", "/", "cgroup2", "memory.max"),
        ("4:memory:/parent/own", "/", "cgroup", "memory.limit_in_bytes"),
        ("4:memory:/docker/1/parent/own", "/docker/1", "cgroup", "memory.limit_in_bytes"),
    ],
)
def test_memory_limit_of_a_parent_cgroup_applies(
    tmp_path: Path, membership: str, root: str, kind: str, file: str
) -> None:
    """Both cgroup versions are read, also where only a subtree is mounted."""
    assert "this machine has" == requirements.memory(tmp_path).source
    (tmp_path / "self").mkdir()
    (tmp_path / "self/cgroup").write_text(f"1:cpu:/\n{membership}\n")
    (tmp_path / "self/mountinfo").write_text(f"4 3 0:3 {root} {tmp_path} rw - {kind} cgroup rw\n")
    (tmp_path / "parent/own").mkdir(parents=True)
    (tmp_path / "parent/own" / file).write_text("max\n")
    (tmp_path / "parent" / file).write_text("1048576\n")

    assert Memory(1048576, "the cgroup limit is") == requirements.memory(tmp_path)


@pytest.mark.slow
def test_check_runs_without_installed_packages_and_writes_nothing(tmp_path: Path) -> None:
    """`make` calls it before the virtual environment exists."""
    places = {"FAUNA_TOOLS": str(tmp_path / "tools"), "FAUNA_RUN": str(tmp_path / "run")}
    done = subprocess.run(
        [sys.executable, "-S", "-B", "-m", "devcluster", "check"],
        env={"PYTHONPATH": str(REPOSITORY / "tools"), NAMED: str(tmp_path / "absent"), **places},
        capture_output=True,
        text=True,
        check=False,
    )

    assert (69, 1) == (done.returncode, len(done.stderr.splitlines())), done.stderr
    assert "a readable kubeconfig" in done.stderr
    assert [] == list(tmp_path.iterdir())
