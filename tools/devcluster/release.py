"""`make release`, which builds the files of a release from the current commit.

The files are the images with their SBOMs, the charts, the single-file manifest, the wheels, the npm
package and their checksums. `docs/how-to/install.md` describes them. Nothing is published.

Invariants: the build reads an export of the commit, so a file that Git ignores cannot enter a
release. The output folder is complete or absent. This module needs only the standard library.
"""

import argparse
import hashlib
import platform
import re
import shutil
import sys
import tempfile
import tomllib
from collections.abc import Callable, Sequence
from pathlib import Path

from devcluster.archives import PLATFORMS
from devcluster.builders import BUILD_SECONDS_MAX
from devcluster.commands import run
from devcluster.debian import install_missing
from devcluster.failures import CommandFailed, Unavailable, WaitTimeout
from devcluster.images import TARGETS, ensure_image, package_registries, write_oci_archive
from devcluster.paths import REPOSITORY
from devcluster.progress import stage
from devcluster.sbom import write_sbom
from devcluster.select_provider import docker_answers
from devcluster.tool_versions import HELM
from devcluster.tools import ensure
from prerequisites import missing_root

NAME = "fauna-operator"
CHARTS = (NAME, "fauna-cluster")
NAMESPACE = "fauna-system"
KUBERNETES_VERSION_MIN = "1.30.0"  # the manifest includes the admission policies
VERSION: str = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]["version"]
OUTPUT = REPOSITORY / "dist" / "release"
CHECKSUMS = "SHA256SUMS"
NATIVE_ARCHITECTURE = PLATFORMS.get(platform.machine(), platform.machine())
PLACEHOLDER_REGISTRY = "registry.example.com"
REGISTRY = re.compile(r"[A-Za-z0-9.-]+(:[0-9]+)?(/[a-z0-9._-]+)*")
NAMESPACE_MANIFEST = f"""\
apiVersion: v1
kind: Namespace
metadata:
  name: {NAMESPACE}
  labels:
    pod-security.kubernetes.io/enforce: restricted
"""

# Writes an OCI archive, given the source, the target, the architecture, the name and the path.
ImageBuilder = Callable[[Path, str, str, str, Path], None]


def file_names(architectures: Sequence[str]) -> list[str]:
    """Return the names of all files of a release, in sorted order."""
    images = [_image_stem(target, each) for target in TARGETS for each in architectures]
    return sorted(
        [
            *(f"{stem}{suffix}" for stem in images for suffix in (".oci.tar", ".spdx.json")),
            *(f"{chart}-{VERSION}.tgz" for chart in CHARTS),
            f"{NAME}-{VERSION}.yaml",
            f"faunadb_kubernetes-{VERSION}-py3-none-any.whl",
            f"fauna_client-{VERSION}-py3-none-any.whl",
            f"faunadb-client-{VERSION}.tgz",
            "constraints.txt",
            CHECKSUMS,
        ]
    )


def build(registry: str, architectures: Sequence[str]) -> str:
    """Replace `OUTPUT` with the release of the current commit, and return the commit's hash.

    The chart and the manifest refer to the images in `registry`.
    """
    commit = clean_commit(REPOSITORY)
    builder = choose_builder(architectures)
    shutil.rmtree(OUTPUT, ignore_errors=True)
    OUTPUT.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="fauna-release-") as temporary:
        source, files = Path(temporary, "source"), Path(temporary, "files")
        export(REPOSITORY, commit, source)
        files.mkdir()
        with stage("packaging the charts and the manifest"):
            package_charts(registry, files, source)
            (files / f"{NAME}-{VERSION}.yaml").write_text(manifest(registry, VERSION, source))
        with stage("building the wheels and the npm package"):
            _build_packages(source, Path(temporary, "venv"), files)
        for target in TARGETS:
            for architecture in architectures:
                archive = files / f"{_image_stem(target, architecture)}.oci.tar"
                with stage(f"building {archive.name}"):
                    builder(source, target, architecture, f"{registry}/{target}:{VERSION}", archive)
                with stage(f"listing the packages of {archive.name}"):
                    sbom = files / f"{_image_stem(target, architecture)}.spdx.json"
                    write_sbom(archive, target, VERSION, sbom)
        write_checksums(files)
        if missing := set(file_names(architectures)) - {path.name for path in files.iterdir()}:
            raise Unavailable(
                f"The build did not produce {', '.join(sorted(missing))}. Run `make references` "
                f"to copy version {VERSION} into every package, and commit the result."
            )
        unfinished = OUTPUT.with_suffix(".tmp")  # The move may be a copy from another file system.
        shutil.rmtree(unfinished, ignore_errors=True)
        shutil.move(files, unfinished)
        unfinished.rename(OUTPUT)
    return commit


def clean_commit(checkout: Path) -> str:
    """Return the hash of the current commit. Raises `Unavailable` if there are other changes."""
    if changes := run("git", "status", "--porcelain", folder=checkout):
        raise Unavailable(
            "A release contains only what is committed. Commit or remove these changes:\n"
            + changes.rstrip()
        )
    return run("git", "rev-parse", "HEAD", folder=checkout).strip()


def export(checkout: Path, commit: str, folder: Path) -> None:
    """Create `folder` with the files of a commit."""
    folder.mkdir()
    archive = folder.with_suffix(".tar")
    run("git", "archive", f"--output={archive}", commit, folder=checkout)
    run("tar", "-xf", archive, folder=folder)
    archive.unlink()


def choose_builder(architectures: Sequence[str]) -> ImageBuilder:
    """Return Docker if a daemon responds, or buildah. Raises `Unavailable` if neither can build."""
    if docker_answers():
        return _build_with_docker
    if foreign := set(architectures) - {NATIVE_ARCHITECTURE}:
        raise Unavailable(
            f"Building for {', '.join(foreign)} requires a Docker daemon with buildx. Start one, "
            f"or omit ARCHITECTURES to build for {NATIVE_ARCHITECTURE} with buildah."
        )
    if missing := missing_root():
        raise Unavailable(f"Building the images requires Docker, or {missing} and Debian 12.")
    install_missing()
    return _build_with_buildah


def manifest(registry: str, tag: str, source: Path = REPOSITORY) -> str:
    """Return a manifest that installs an operator for all namespaces into `NAMESPACE`."""
    return NAMESPACE_MANIFEST + run(
        *(ensure(HELM), "template", NAME, source / "charts" / NAME, "--namespace", NAMESPACE),
        *("--kube-version", KUBERNETES_VERSION_MIN, "--set", "watchAllNamespaces=true"),
        *("--set-string", f"image.repository={registry}/{NAME},image.tag={tag}"),
    )


def package_charts(registry: str, folder: Path, source: Path = REPOSITORY) -> None:
    """Package the charts into `folder`. The operator's has the images in `registry` as defaults."""
    with tempfile.TemporaryDirectory() as temporary:
        charts = shutil.copytree(source / "charts", Path(temporary, "charts"))
        values = charts / NAME / "values.yaml"
        default = f"repository: {NAME}\n"
        values.write_text(values.read_text().replace(default, f"repository: {registry}/{NAME}\n"))
        run(ensure(HELM), "package", *(charts / name for name in CHARTS), "--destination", folder)


def write_checksums(folder: Path) -> None:
    """List the SHA-256 digest of every file in `folder`, in the format of `sha256sum`."""
    lines = []
    for path in sorted(folder.iterdir()):
        with path.open("rb") as file:
            lines.append(f"{hashlib.file_digest(file, 'sha256').hexdigest()}  {path.name}\n")
    (folder / CHECKSUMS).write_text("".join(lines))


def _image_stem(target: str, architecture: str) -> str:
    return f"{target}-{VERSION}-{architecture}"


def _build_with_docker(source: Path, target: str, architecture: str, name: str, path: Path) -> None:
    run(
        *("docker", "buildx", "build", "--target", target, "--tag", name),
        *("--platform", f"linux/{architecture}", "--output", f"type=oci,dest={path}"),
        "--provenance=false",  # An attestation would be a second image in the archive.
        *package_registries(),
        source,
        seconds_max=BUILD_SECONDS_MAX,
    )


def _build_with_buildah(source: Path, target: str, _: str, name: str, path: Path) -> None:
    """Reuse the image that the tests have built from the same source, if there is one."""
    write_oci_archive(ensure_image(target, source), name, path)


def _build_packages(source: Path, venv: Path, folder: Path) -> None:
    """Build the wheels and the npm package with the pinned tools that also build the images."""
    run(sys.executable, "-m", "venv", venv, seconds_max=BUILD_SECONDS_MAX)
    pip = ("-m", "pip", "--quiet", "--disable-pip-version-check")
    wheel = (*pip, "wheel", "--no-deps", "--no-build-isolation", f"--wheel-dir={folder}")
    for arguments in (
        (
            *pip,
            "install",
            "--require-hashes",
            "--only-binary=:all:",
            "-r",
            "requirements/build.txt",
        ),
        ("console/hatch_build.py", "pack", str(folder)),
        (*wheel, ".", "./clients/python"),
    ):
        run(venv / "bin/python", *arguments, folder=source, seconds_max=BUILD_SECONDS_MAX)
    shutil.copy(source / "constraints.txt", folder)


def main(arguments: list[str]) -> int:
    """Build the release and list its files. Returns the exit status."""
    parser = argparse.ArgumentParser(prog="devcluster.release", description=__doc__)
    parser.add_argument("--registry", default="")
    parser.add_argument("--architectures", default="")
    options = parser.parse_args(arguments)
    registry = options.registry.rstrip("/") or PLACEHOLDER_REGISTRY
    architectures = sorted(set((options.architectures or NATIVE_ARCHITECTURE).split(",")))
    if not REGISTRY.fullmatch(registry):
        parser.error(f"REGISTRY must be like registry.example.com/team, not {registry!r}")
    if not set(architectures) <= set(PLATFORMS.values()):
        parser.error(f"ARCHITECTURES must be like amd64,arm64, not {options.architectures!r}")
    try:
        commit = build(registry, architectures)
    except (Unavailable, CommandFailed, WaitTimeout, OSError) as failed:
        print(f"The release could not be built.\n{failed}", file=sys.stderr)
        return 1
    print(f"Version {VERSION} of commit {commit[:12]} is in {OUTPUT}:")
    print(*(f"  {name}" for name in file_names(architectures)), sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
