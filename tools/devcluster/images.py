"""The build of the `faunadb` and `fauna-operator` images from the current source, with buildah.

`python -m devcluster.images` builds the missing images and prints their references. The tag is a
digest of everything that affects an image's content, so tests never use a stale image and an
existing tag is never rebuilt. buildah runs in its own mount namespace and keeps its storage in the
tool cache.

Note: `.dockerignore` and `sources()` must agree. A test checks this.
"""

import hashlib
import os
import shutil
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from devcluster.builders import BASE_IMAGE, BUILD_SECONDS_MAX, WORKSHOP_IMAGE, environment
from devcluster.commands import run
from devcluster.debian import install_missing
from devcluster.failures import CommandFailed, Unavailable
from devcluster.locks import held
from devcluster.paths import REPOSITORY, cache, is_on_overlay
from devcluster.progress import stage
from devcluster.run_uv import pip_settings
from devcluster.tool_versions import BASE, WORKSHOP
from devcluster.tools import ensure_all

TARGETS = ("faunadb", "fauna-operator")
ARCHIVES_KEPT = 6  # two images for each of three versions of the source
STORAGE_BYTES_MAX = 6 * 2**30  # the build storage is deleted above this size
TAG_CHARACTERS = 12
CERTIFICATES_INSIDE = "/etc/fauna-build-certificates.crt"


@dataclass(frozen=True, slots=True)
class Image:
    """One image, for one version of the source."""

    target: str
    tag: str

    @property
    def reference(self) -> str:
        """The fully qualified image name."""
        return f"docker.io/fauna-local/{self.target}:{self.tag}"

    @property
    def archive(self) -> Path:
        """The docker-archive that nodes load."""
        return cache() / "images" / f"{self.target}-{self.tag}.tar"


def images() -> tuple[Image, ...]:
    """Return the images for the current source, whether or not they have been built."""
    tag = tag_of(REPOSITORY)
    return tuple(Image(target, tag) for target in TARGETS)


def ensure_images() -> tuple[Image, ...]:
    """Return the images for the current source, building any that are missing."""
    wanted = images()
    if not all(image.archive.exists() for image in wanted):
        with held("images"):
            missing = [image for image in wanted if not image.archive.exists()]
            if missing:
                _build(missing, REPOSITORY)
                _remove_old_archives(wanted)
    for image in wanted:
        image.archive.touch()
    return wanted


def ensure_image(target: str, repository: Path) -> Image:
    """Return one image for another copy of the source, building it if it is missing."""
    image = Image(target, tag_of(repository))
    with held("images"):
        if not image.archive.exists():
            _build([image], repository)
        image.archive.touch()
    return image


def write_oci_archive(image: Image, name: str, path: Path) -> None:
    """Write a built image under `name` into an OCI archive with compressed layers."""
    with held("images"):
        _buildah("pull", "--quiet", f"docker-archive:{image.archive}")
        options = ("--quiet", "--format=oci", "--disable-compression=false")
        _buildah("push", *options, image.reference, f"oci-archive:{path}:{name}")


def tag_of(repository: Path) -> str:
    """Return a digest of everything that affects the content of the images."""
    hashed = hashlib.sha256(f"{BASE.digest} {WORKSHOP.digest}".encode())
    for path in sources(repository):
        content = path.read_bytes()
        hashed.update(f"{path.relative_to(repository)} {len(content)}\0".encode() + content)
    return hashed.hexdigest()[:TAG_CHARACTERS]


def sources(repository: Path) -> Iterator[Path]:
    """Yield the files that a build reads: the Dockerfile and those that `.dockerignore` allows."""
    names, ignored = {"Dockerfile"}, set()
    for line in (repository / ".dockerignore").read_text().splitlines():
        if line.startswith("!"):
            names.add(line.removeprefix("!"))
        elif line.startswith("**/"):
            ignored.add(line.removeprefix("**/"))
    for name in sorted(names):
        path = repository / name
        if path.is_dir():
            yield from sorted(
                each
                for each in path.rglob("*")
                if each.is_file() and ignored.isdisjoint(each.relative_to(repository).parts)
            )
        elif path.exists():
            yield path


def package_registries() -> list[str]:
    """Return the build arguments that pass on the host's registry settings for pip and npm."""
    npm = os.environ.get("NPM_CONFIG_REGISTRY") or os.environ.get("npm_config_registry")  # noqa: SIM112
    addresses = {"PIP_INDEX_URL": pip_settings().get("index-url"), "NPM_CONFIG_REGISTRY": npm}
    arguments = [f"{name}={address}" for name, address in addresses.items() if address]
    return [word for each in arguments for word in ("--build-arg", each)]


def pip_certificates() -> Path | None:
    """Return the CA bundle that the host's pip uses, if one is configured."""
    path = pip_settings().get("cert")
    return Path(path).resolve() if path and Path(path).is_file() else None


def _build(missing: Iterable[Image], repository: Path) -> None:
    install_missing()
    bases = ensure_all([BASE, WORKSHOP])
    if _bytes_in(_storage()) > STORAGE_BYTES_MAX:
        shutil.rmtree(_storage(), ignore_errors=True)
    for base in bases:
        with stage(f"importing image {base.parent.name}"):
            _buildah("pull", "--quiet", f"docker-archive:{base}")
    settings = _pip_settings()
    for image in missing:
        with stage(f"building {image.reference}"):
            _buildah(
                *("bud", "--quiet", "--layers", "--isolation", "chroot", "--network", "host"),
                *("--pull-never", "--target", image.target, "--tag", image.reference),
                *("--build-arg", f"WORKSHOP_IMAGE={WORKSHOP_IMAGE}"),
                *("--build-arg", f"BASE_IMAGE={BASE_IMAGE}"),
                *settings,
                str(repository),
            )
        with stage(f"writing {image.archive.name}"):
            image.archive.parent.mkdir(parents=True, exist_ok=True)
            unfinished = image.archive.with_suffix(".tmp")
            unfinished.unlink(missing_ok=True)
            target = f"docker-archive:{unfinished}:{image.reference}"
            _buildah("push", "--quiet", image.reference, target)
            unfinished.rename(image.archive)


def _pip_settings() -> list[str]:
    """Return the build arguments that let pip in the build reach the host's package index."""
    settings = package_registries()
    if (certificates := pip_certificates()) is not None:
        settings += ["--volume", f"{certificates}:{CERTIFICATES_INSIDE}:ro"]
        settings += ["--build-arg", f"PIP_CERT={CERTIFICATES_INSIDE}"]
    return settings


def _buildah(*arguments: str) -> None:
    """Run buildah in its own mount namespace, with its storage in the tool cache."""
    storage = _storage()
    storage.mkdir(parents=True, exist_ok=True)
    run(
        *("unshare", "--mount", "--propagation", "slave", "buildah"),
        *("--root", storage / "layers", "--runroot", storage / "run"),
        *("--storage-driver", "vfs" if is_on_overlay(storage) else "overlay"),
        *arguments,
        environment=environment(),
        seconds_max=BUILD_SECONDS_MAX,
    )


def _remove_old_archives(wanted: Iterable[Image]) -> None:
    """Remove the least recently used image archives."""
    kept = {image.archive for image in wanted}
    archives = sorted((cache() / "images").glob("*.tar"), key=lambda path: path.stat().st_mtime)
    for path in archives[: -ARCHIVES_KEPT or None]:
        if path not in kept:
            path.unlink(missing_ok=True)


def _storage() -> Path:
    return cache() / "buildah"


def _bytes_in(folder: Path) -> int:
    return sum(Path(at, name).lstat().st_size for at, _, names in os.walk(folder) for name in names)


def main() -> int:
    """Build the missing images and print their locations."""
    try:
        for image in ensure_images():
            size = image.archive.stat().st_size / 1e6
            print(f"{image.reference}  {image.archive}  {size:.0f} MB")
    except (Unavailable, CommandFailed) as failed:
        print(f"The images could not be built.\n{failed}", file=sys.stderr)
        return 70
    return 0


if __name__ == "__main__":
    sys.exit(main())
