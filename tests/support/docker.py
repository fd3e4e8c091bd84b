"""A private Docker daemon and registry, from Debian's packages, for the commands of the manual.

The packages are unpacked and not installed, because the other tests would choose kind if they found
a daemon. The daemon has no network. The Dockerfile's base image is therefore a substitute, which
contains the Python and npm packages that the build would download.

Note: the substitute takes the tag of the base image. It cannot take a digest, so once the
Dockerfile has one, the builds here need the arguments `WORKSHOP_IMAGE` and `BASE_IMAGE`.
"""

import contextlib
import json
import os
import shutil
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from devcluster.builders import BUILD_SECONDS_MAX, SYSTEM_PATH, WORKSHOP_IMAGE
from devcluster.commands import run, wait_for
from devcluster.debian import install_missing
from devcluster.images import TARGETS
from devcluster.paths import REPOSITORY
from devcluster.providers.kind.images import workshop_of
from devcluster.providers.local import cgroups
from devcluster.tool_versions import IMAGE_PYTHON, WORKSHOP
from devcluster.tools import ensure
from support.k8s.apiserver import process

REGISTRY = "127.0.0.1:5000"
START_S_MAX = 300.0
NAMESPACES = ("unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")
# Only the network's kernel settings stay writable, because dockerd would change global ones.
DAEMONS = """
cd "$1"
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /opt
mount --bind /proc/sys/net /proc/sys/net
mount --rbind /proc/sys /proc/sys
mount -o remount,bind,ro /proc/sys
ip link set lo up
docker-registry serve registry.json &
dockerd --config-file daemon.json --host "$DOCKER_HOST" &
wait $!
"""
SUBSTITUTE = f"""
FROM {WORKSHOP_IMAGE}
COPY wheels /wheels
COPY npm /npm
ENV PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels NPM_CONFIG_CACHE=/npm NPM_CONFIG_OFFLINE=true
"""


@dataclass(frozen=True)
class DockerHost:
    """The network namespace of the daemon, in which its published ports are reachable."""

    pid: int
    environment: dict[str, str]

    def run(self, script: str) -> str:
        """Run a shell script in the root of the checkout, and return its standard output."""
        return run(
            *("nsenter", f"--target={self.pid}", "--net", "bash", "-euc", script),
            environment=self.environment,
            folder=REPOSITORY,
            seconds_max=BUILD_SECONDS_MAX,
        )


@contextlib.contextmanager
def docker_host(folder: Path) -> Iterator[DockerHost]:
    """Run a daemon that has the base image, and an empty registry. Delete `folder` at the end."""
    cgroup, log = f"fauna-docker-{os.getpid()}", folder / "log"
    environment = {
        "PATH": f"{folder}/usr/sbin:{folder}/usr/bin:{SYSTEM_PATH}",
        "HOME": str(folder),
        "DOCKER_HOST": f"unix://{folder}/docker.sock",
        "DOCKER_BUILDKIT": "1",
    }

    def is_listening() -> bool:
        assert daemon.poll() is None, log.read_text()
        return "API listen on" in log.read_text()

    _unpack_daemons(folder, cgroup)
    _prepare_base_image(folder / "base")
    command = [*NAMESPACES, "bash", "-ec", DAEMONS, "bash", str(folder)]
    try:
        with process(command, log, **environment) as daemon:
            wait_for("Docker", is_listening, seconds_max=START_S_MAX, every=0.5)
            host = DockerHost(daemon.pid, environment)
            host.run(f"docker load --input {ensure(WORKSHOP)}")
            host.run(f"docker build --tag {workshop_of(REPOSITORY / 'Dockerfile')} {folder}/base")
            yield host
    finally:
        cgroups.remove(cgroup)
        shutil.rmtree(folder, ignore_errors=True)


def _unpack_daemons(folder: Path, cgroup: str) -> None:
    install_missing()  # containerd, runc and iptables
    packages = ("docker.io", "docker-registry")
    run("apt-get", "download", *packages, folder=folder, seconds_max=BUILD_SECONDS_MAX)
    for package in folder.glob("*.deb"):
        run("dpkg-deb", "--extract", package, folder, seconds_max=BUILD_SECONDS_MAX)
    daemon = {
        "data-root": f"{folder}/data",
        "deprecated-key-path": f"{folder}/key.json",
        "cgroup-parent": f"/{cgroup}",
        "exec-opts": ["native.cgroupdriver=cgroupfs"],
    }
    storage = {"filesystem": {"rootdirectory": f"{folder}/registry"}}
    registry = {"version": "0.1", "storage": storage, "http": {"addr": REGISTRY}}
    (folder / "daemon.json").write_text(json.dumps(daemon))
    (folder / "registry.json").write_text(json.dumps(registry))


def _prepare_base_image(folder: Path) -> None:
    """Write the build context of the substitute. The wheels are those for its Python."""
    folder.mkdir()
    (folder / "Dockerfile").write_text(SUBSTITUTE)
    for name in (".npmrc", "package.json", "package-lock.json"):
        shutil.copy(REPOSITORY / "console" / name, folder)
    lists = [f"-r{REPOSITORY}/requirements/{name}.txt" for name in ("uv", "build", *TARGETS)]
    wheels = ("--no-deps", "--dest=wheels", "--only-binary=:all:", "--python-version", IMAGE_PYTHON)
    pip = (sys.executable, "-m", "pip", "download", *wheels, *lists)
    npm = ("npm", "ci", "--omit=dev", "--cache=npm")
    run(*pip, folder=folder, seconds_max=BUILD_SECONDS_MAX)
    run(
        *npm,
        folder=folder,
        environment={**os.environ, "NODE_USE_SYSTEM_CA": "1"},
        seconds_max=BUILD_SECONDS_MAX,
    )
