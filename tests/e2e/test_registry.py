"""`make images` and `make sbom` against a registry on the loopback interface."""

import json
import re
import shutil
from pathlib import Path

import httpx
import pytest
from packaging.utils import canonicalize_name

from devcluster.commands import run, wait_for
from devcluster.paths import REPOSITORY
from devcluster.release import VERSION
from support.e2e.markers import local_provider_only
from support.k8s.apiserver import free_ports, process

pytestmark = [pytest.mark.e2e, pytest.mark.extended, local_provider_only]

BUILD_S_MAX = 1800.0
MANIFESTS = (
    "application/vnd.oci.image.manifest.v1+json,"
    "application/vnd.docker.distribution.manifest.v2+json"
)


def test_make_images_pushes_both_images_and_make_sbom_lists_their_packages(tmp_path: Path) -> None:
    if not shutil.which("docker-registry"):
        run("apt-get", "install", "-y", "--no-install-recommends", "docker-registry")
    address, config = f"127.0.0.1:{free_ports(1)[0]}", tmp_path / "config.yaml"
    storage = {"filesystem": {"rootdirectory": str(tmp_path / "data")}}
    config.write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": address}}))
    log = tmp_path / "registry.log"

    with (
        process(["docker-registry", "serve", config], log),
        httpx.Client(base_url=f"http://{address}/v2/team", trust_env=False) as registry,
    ):
        wait_for("the registry", lambda: "listening on" in log.read_text(), seconds_max=60)
        run(
            "make", "images", f"REGISTRY={address}/team", folder=REPOSITORY, seconds_max=BUILD_S_MAX
        )

        for name in ("faunadb", "fauna-operator"):
            manifest = registry.get(f"{name}/manifests/{VERSION}", headers={"Accept": MANIFESTS})
            image = registry.get(f"{name}/blobs/{manifest.json()['config']['digest']}").json()
            assert [name] == image["config"]["Entrypoint"]

        run("make", "sbom", f"REGISTRY={address}/team", folder=REPOSITORY, seconds_max=BUILD_S_MAX)

    for name in ("faunadb", "fauna-operator"):
        sbom = json.loads((REPOSITORY / "dist" / f"{name}-{VERSION}.spdx.json").read_text())
        listed = {canonicalize_name(package["name"]) for package in sbom["packages"]}
        locked = (REPOSITORY / "requirements" / f"{name}.txt").read_text()
        assert {"libc6", *re.findall(r"^(\S+)==", locked, re.MULTILINE)} <= listed
        assert (name == "faunadb") == ({"nghttp2", "preact"} <= listed)
