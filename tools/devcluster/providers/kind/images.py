"""The build of the product's images with Docker, from the Dockerfile's default base images.

Note: recent builders attach an attestation for the platform "unknown", which kind cannot load, so
attestations are disabled.
"""

import os
import shutil
import tempfile
from pathlib import Path

from devcluster.builders import BUILD_SECONDS_MAX
from devcluster.commands import run, succeeds
from devcluster.images import (
    CERTIFICATES_INSIDE,
    Image,
    images,
    package_registries,
    pip_certificates,
)
from devcluster.paths import REPOSITORY
from devcluster.progress import stage

WITHOUT_ATTESTATIONS = {"BUILDX_NO_DEFAULT_ATTESTATIONS": "1"}
WORKSHOP = "fauna-local/workshop:with-certificates"


def ensure_images() -> tuple[Image, ...]:
    """Return the images for the current source, building any that Docker does not have."""
    wanted = images()
    missing = [
        each for each in wanted if not succeeds("docker", "image", "inspect", each.reference)
    ]
    if missing:
        settings = _pip_settings()
        for image in missing:
            with stage(f"docker build {image.reference}"):
                names = ("--target", image.target, "--tag", image.reference)
                _build(*names, *settings, REPOSITORY)
    return wanted


def _pip_settings() -> list[str]:
    """Return the build arguments that let pip in the build reach the host's package index.

    A Docker build cannot mount host files, so a custom CA bundle is added to the build image.
    """
    certificates = pip_certificates()
    if certificates is None:
        return package_registries()
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(certificates, Path(folder, "certificates.crt"))
        Path(folder, "Dockerfile").write_text(
            f"FROM {workshop_of(REPOSITORY / 'Dockerfile')}\n"
            f"COPY certificates.crt {CERTIFICATES_INSIDE}\n"
        )
        with stage("docker build: certificates for pip"):
            _build("--tag", WORKSHOP, folder)
    arguments = (f"WORKSHOP_IMAGE={WORKSHOP}", f"PIP_CERT={CERTIFICATES_INSIDE}")
    return [*package_registries(), *(word for each in arguments for word in ("--build-arg", each))]


def workshop_of(dockerfile: Path) -> str:
    """Return the default build image of a Dockerfile."""
    [line] = [
        each
        for each in dockerfile.read_text().splitlines()
        if each.startswith("ARG WORKSHOP_IMAGE=")
    ]
    return line.partition("=")[2]


def _build(*options: str | Path) -> None:
    run(
        *("docker", "build", *options),
        environment={**os.environ, **WITHOUT_ATTESTATIONS},
        seconds_max=BUILD_SECONDS_MAX,
    )
