"""Are the two images of the present source in Docker, and if not, how does it build them?

As the Dockerfile's header says, on the bases that it names: nothing of the tool cache is needed.
The trap: newer builders add an attestation to every image, for a platform called unknown, which
kind cannot load.
"""

import os
import shutil
import tempfile
from pathlib import Path

from devcluster.builders import BUILD_SECONDS_MAX
from devcluster.commands import run, succeeds
from devcluster.images import CERTIFICATES_INSIDE, Image, images, pip_certificates, pip_index
from devcluster.paths import REPOSITORY
from devcluster.progress import stage

WITHOUT_ATTESTATIONS = {"BUILDX_NO_DEFAULT_ATTESTATIONS": "1"}
WORKSHOP = "fauna-local/workshop:with-certificates"


def ensure_images() -> tuple[Image, ...]:
    """Return the images of the present source, building what Docker does not have."""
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
    """How pip inside reaches the index that pip outside does.

    A build of Docker sees no file of the machine, so the authorities come with the workshop.
    """
    certificates = pip_certificates()
    if certificates is None:
        return pip_index()
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(certificates, Path(folder, "certificates.crt"))
        Path(folder, "Dockerfile").write_text(
            f"FROM {workshop_of(REPOSITORY / 'Dockerfile')}\n"
            f"COPY certificates.crt {CERTIFICATES_INSIDE}\n"
        )
        with stage("docker build: certificates for pip"):
            _build("--tag", WORKSHOP, folder)
    told = (f"WORKSHOP_IMAGE={WORKSHOP}", f"PIP_CERT={CERTIFICATES_INSIDE}")
    return [*pip_index(), *(word for each in told for word in ("--build-arg", each))]


def workshop_of(dockerfile: Path) -> str:
    """The image in which a Dockerfile builds unless it is told another."""
    [line] = [
        each
        for each in dockerfile.read_text().splitlines()
        if each.startswith("ARG WORKSHOP_IMAGE=")
    ]
    return line.partition("=")[2]


def _build(*words: str | Path) -> None:
    run(
        *("docker", "build", *words),
        environment={**os.environ, **WITHOUT_ATTESTATIONS},
        seconds_max=BUILD_SECONDS_MAX,
    )
