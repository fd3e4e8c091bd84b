"""The files of `make release`, installed by running the commands of the manual.

The commands run in a folder that has only those files, with an empty home folder and without the
checkout or its virtual environment. The Kubernetes cluster is new, and pulls the images from a
registry. `FAUNA_RELEASE_FILES=FOLDER` tests existing files instead of building them.
"""

import contextlib
import json
import os
import re
import shutil
import sys
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest
from packaging.utils import canonicalize_name

from devcluster.builders import BUILD_SECONDS_MAX, SYSTEM_PATH
from devcluster.commands import run, wait_for
from devcluster.debian import install_missing
from devcluster.images import TARGETS
from devcluster.paths import REPOSITORY, run_folder
from devcluster.providers.local import cluster as local
from devcluster.release import CHECKSUMS, NATIVE_ARCHITECTURE, VERSION, file_names
from devcluster.tool_versions import HELM, KUBERNETES
from devcluster.tools import ensure
from released_versions import released_versions
from support.e2e.markers import local_provider_only
from support.git import commit_everything
from support.k8s.apiserver import free_ports, process
from support.manual import commands

# The tests build a release and start their own cluster.
pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone, local_provider_only]

CHECK_OUT, _, VARIABLES, _, INSTALL_COMMANDS, PUSH, INSTALL_CHART, APPLY_MANIFEST = commands(
    "docs/how-to/install.md", "Install from the files of a release"
)
TIMEOUT_S = 900.0
PACKAGES = {"/usr/bin/skopeo": "skopeo", "/usr/bin/docker-registry": "docker-registry"}
# The settings with which pip and npm reach their registries.
INHERITED = re.compile(r"(?i)pip_.*|npm_config_.*|ssl_cert_.*|node_extra_ca_certs|.*_proxy")
PYTHON_PROGRAM = """
from fauna_client import Client
with Client(query_timeout=60) as client:
    client.query('Collection.create({ name: "Note" })')
    client.query('Note.create({ text: "from Python" })')
"""
NODE_PROGRAM = """
import { Client, fql } from "faunadb-client";
const { FAUNA_ENDPOINT: endpoints, FAUNA_SECRET: secret } = process.env;
const client = new Client({ endpoints, secret, queryTimeoutMs: 60000 });
console.log(await client.query(fql`Note.all().first()!.text`));
client.close();
"""


@dataclass(frozen=True)
class Workstation:
    """A user's machine, with the release's files and the programs that the manual requires."""

    files: Path
    home: Path

    @property
    def environment(self) -> dict[str, str]:
        inherited = {name: value for name, value in os.environ.items() if INHERITED.fullmatch(name)}
        return {**inherited, "HOME": str(self.home), "PATH": f"{self.home}/bin:{SYSTEM_PATH}"}

    def run(self, script: str, **variables: str) -> str:
        """Run a script in the one terminal of the user, and return its standard output.

        The variables of earlier scripts are still set.
        """
        restore, save = "[ ! -e ~/.variables ] || . ~/.variables", "export -p > ~/.variables"
        output = run(
            *("bash", "-euo", "pipefail", "-c", f"{restore}\nset -a\n{script}\n{save}"),
            stdin="",
            environment={**self.environment, **variables},
            folder=self.files,
            seconds_max=TIMEOUT_S,
        )
        print(output)
        return output


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The release of the working tree, built in a checkout that no longer exists."""
    folder = tmp_path_factory.mktemp("release") / "files"
    if existing := os.environ.get("FAUNA_RELEASE_FILES"):
        return shutil.copytree(REPOSITORY / existing, folder)
    checkout = folder.with_name("checkout")
    listed = run("git", "ls-files", "-z", "-co", "--exclude-standard", folder=REPOSITORY)
    for name in filter(None, listed.split("\0")):
        if (REPOSITORY / name).exists():
            (checkout / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(REPOSITORY / name, checkout / name)
    commit_everything(checkout)
    run("make", "release", folder=checkout, seconds_max=BUILD_SECONDS_MAX)
    (checkout / "dist/release").rename(folder)
    shutil.rmtree(checkout)
    return folder


@pytest.fixture(scope="module")
def workstation(files: Path, tmp_path_factory: pytest.TempPathFactory) -> Workstation:
    """A workstation on which the manual's commands have installed the packages."""
    install_missing(PACKAGES)
    ensure(KUBERNETES)
    home = tmp_path_factory.mktemp("home")
    programs = {
        "python3": Path(sys.executable).resolve(),  # outside the virtual environment
        "node": shutil.which("node"),
        "npm": shutil.which("npm"),
        "helm": ensure(HELM),
    }
    (home / "bin").mkdir()
    (home / "bin/kubectl").symlink_to(KUBERNETES.folder / "kubectl")
    for name, path in programs.items():
        (home / "bin" / name).write_text(f'#!/bin/sh\nexec {path} "$@"\n')
        (home / "bin" / name).chmod(0o755)
    prepared = Workstation(files, home)
    prepared.run(VARIABLES + INSTALL_COMMANDS)
    return prepared


@contextlib.contextmanager
def registry(workstation: Workstation, folder: Path) -> Iterator[tuple[str, list[str]]]:
    """Run an empty registry on the loopback interface. Yield its address and its command line."""
    address = f"localhost:{free_ports(1)[0]}"
    config, log = folder / "registry.yaml", folder / "registry.log"
    storage = {"filesystem": {"rootdirectory": str(folder / "registry")}}
    http = {"addr": address.replace("localhost", "127.0.0.1")}
    config.write_text(json.dumps({"version": "0.1", "storage": storage, "http": http}))
    settings = workstation.home / ".config/containers/registries.conf"
    settings.parent.mkdir(parents=True, exist_ok=True)
    settings.write_text(f'[[registry]]\nlocation = "{address}"\ninsecure = true\n')
    command = ["/usr/bin/docker-registry", "serve", str(config)]
    with process(command, log):
        wait_for("the registry", lambda: "listening on" in log.read_text(), seconds_max=TIMEOUT_S)
        yield address, command


@pytest.fixture
def empty_cluster() -> Iterator[local.LocalCluster]:
    """Three nodes that have neither the product's images nor its CRDs."""
    folder = run_folder() / "release"
    local.down(folder)
    try:
        yield local.up(folder, 3)
    finally:
        local.down(folder)


def test_guide_checks_out_a_commit_that_describes_the_latest_release(tmp_path: Path) -> None:
    version = released_versions()[-1].version
    run("git", "clone", "--quiet", "--shared", REPOSITORY, tmp_path)

    run("bash", "-euc", CHECK_OUT, folder=tmp_path)

    project = tomllib.loads((tmp_path / "pyproject.toml").read_text())["project"]
    heading, *_ = re.findall(r"^## (.*)", (tmp_path / "CHANGELOG.md").read_text(), re.MULTILINE)
    assert version == project["version"]
    assert re.fullmatch(rf"{re.escape(version)} - \d{{4}}-\d\d-\d\d", heading)


def test_release_has_exactly_its_files_and_a_checksum_for_each(files: Path) -> None:
    present = sorted(path.name for path in files.iterdir())
    architectures = {NATIVE_ARCHITECTURE, *re.findall(r"-(\w+)\.oci\.tar", " ".join(present))}
    checked = run("sha256sum", "--check", "--strict", CHECKSUMS, folder=files)

    assert file_names(sorted(architectures)) == present
    assert [f"{name}: OK" for name in present if name != CHECKSUMS] == checked.splitlines()


@pytest.mark.parametrize("target", TARGETS)
def test_sbom_lists_the_packages_of_its_image(files: Path, target: str) -> None:
    sbom = json.loads((files / f"{target}-{VERSION}-{NATIVE_ARCHITECTURE}.spdx.json").read_text())
    listed = {canonicalize_name(each["name"]): each.get("versionInfo") for each in sbom["packages"]}
    locked = (REPOSITORY / "requirements" / f"{target}.txt").read_text()

    assert {"libc6", *re.findall(r"^(\S+)==", locked, re.MULTILINE)} <= listed.keys()
    assert (target == "faunadb") == ({"nghttp2", "preact"} <= listed.keys())
    assert VERSION == listed["faunadb-kubernetes"]


@pytest.mark.parametrize(
    "command",
    [
        "faunadb --version",
        "kubectl fauna --version",
        "pip show fauna-client | grep ^Version",
        "npm ls --prefix ~/my-app",
        "helm show chart fauna-operator-*.tgz | grep ^version",
        "helm show chart fauna-operator-*.tgz | grep ^appVersion",
    ],
)
def test_every_package_reports_the_version(workstation: Workstation, command: str) -> None:
    assert [VERSION] == re.findall(r"\d+\.\d+\.\d+", workstation.run(command))


def test_python_environment_has_only_the_installed_code(workstation: Workstation) -> None:
    paths = workstation.run("python -c 'import sys; print(*sys.path)'").split()
    allowed = str(Path(sys.base_prefix).resolve()), str(workstation.home)

    assert [] == [each for each in paths if not each.startswith(allowed)]


def test_installed_server_serves_both_clients_and_the_console(
    workstation: Workstation, tmp_path: Path
) -> None:
    address = f"127.0.0.1:{free_ports(1)[0]}"
    program = workstation.run("command -v faunadb").strip()
    server = ["env", "-i", program, "dev", f"--listen={address}", f"--data-dir={tmp_path}/data"]
    settings = {"FAUNA_ENDPOINT": f"http://{address}", "FAUNA_SECRET": "secret"}
    (workstation.home / "my-app/write.py").write_text(PYTHON_PROGRAM)
    (workstation.home / "my-app/read.mjs").write_text(NODE_PROGRAM)

    def fetch_console() -> httpx.Response | None:
        assert running.poll() is None, (tmp_path / "log").read_text()
        with contextlib.suppress(httpx.TransportError):
            return httpx.get(f"http://{address}/console/", trust_env=False)
        return None

    with process(server, tmp_path / "log") as running:
        console = wait_for("the server", fetch_console, seconds_max=TIMEOUT_S, every=0.5)
        output = workstation.run("python ~/my-app/write.py\nnode ~/my-app/read.mjs", **settings)

    assert 200 == console.status_code
    assert "from Python\n" == output


def test_install_guide_pushes_both_images(workstation: Workstation, tmp_path: Path) -> None:
    with registry(workstation, tmp_path) as (address, _):
        workstation.run(f"REGISTRY={address}/team ARCH={NATIVE_ARCHITECTURE}\n{PUSH}")

        for target in TARGETS:
            config = workstation.run(
                f"skopeo inspect --config docker://$REGISTRY/{target}:$VERSION"
            )
            assert [target] == json.loads(config)["config"]["Entrypoint"]


def test_guide_installs_a_database_into_an_empty_cluster(
    workstation: Workstation, empty_cluster: local.LocalCluster, tmp_path: Path
) -> None:
    """The operator of the single manifest then takes over from the chart's, and replaces a pod."""
    plugin = "kubectl fauna -n databases"

    with registry(workstation, tmp_path) as (address, command):
        # containerd uses plain HTTP only for localhost, so each node serves the same storage there.
        for node in empty_cluster.nodes:
            node.machine.start_on_network("registry", *command)
        workstation.run(f"REGISTRY={address}/team KUBECONFIG={empty_cluster.kubeconfig}")
        try:
            created = workstation.run(PUSH + INSTALL_CHART)
            workstation.run("helm uninstall fauna-operator --namespace databases --wait")
            workstation.run("kubectl -n databases delete pod orders-1")
            workstation.run(APPLY_MANIFEST)
            workstation.run("kubectl -n databases wait --for=create pod/orders-1 --timeout=5m")
            workstation.run(f"{plugin} status orders --wait")
            found = workstation.run(f"{plugin} shell orders -c 'Collection.all().first()!.name'")
        finally:
            workstation.run("kubectl get pods,events --all-namespaces")

    pods = empty_cluster.api.items("/api/v1/pods")
    images = {container["image"] for pod in pods for container in pod["spec"]["containers"]}
    assert created.endswith('"Order"\n')
    assert '"Order"\n' == found
    assert {f"{address}/team/{target}:{VERSION}" for target in TARGETS} == images
