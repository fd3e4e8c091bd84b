"""The release artifacts: both images, their SBOMs, the packaged chart and the single-file manifest.

Usage: `python -m devcluster.release images|sbom|manifest|chart --registry REGISTRY`, or the targets
of the same names in the Makefile. This module needs only the standard library.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Any
from urllib.parse import quote

from devcluster.builders import BUILD_SECONDS_MAX
from devcluster.commands import run
from devcluster.failures import CommandFailed, Unavailable, WaitTimeout
from devcluster.images import TARGETS, ensure_images, package_registries, push
from devcluster.paths import REPOSITORY
from devcluster.progress import stage
from devcluster.select_provider import docker_answers
from devcluster.tool_versions import HELM, SYFT
from devcluster.tools import ensure

NAME = "fauna-operator"
NAMESPACE = "fauna-system"
KUBERNETES_VERSION_MIN = "1.30.0"  # the manifest includes the admission policies
VERSION: str = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]["version"]
REGISTRY = re.compile(r"[A-Za-z0-9.-]+(:[0-9]+)?(/[a-z0-9._-]+)*")
TAG = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,127}")
# The wheels of ngh2 link libnghttp2 statically, and record its version nowhere.
NGHTTP2_BY_NGH2 = {"0.3.0": "1.70.0"}
NAMESPACE_MANIFEST = f"""\
apiVersion: v1
kind: Namespace
metadata:
  name: {NAMESPACE}
  labels:
    pod-security.kubernetes.io/enforce: restricted
"""


def push_images(registry: str, tag: str, platforms: str) -> list[str]:
    """Build both images, push them and return their references.

    `platforms` is a list such as "linux/amd64,linux/arm64", or "" for this machine's platform.
    """
    references = {target: f"{registry}/{target}:{tag}" for target in TARGETS}
    if docker_answers():
        for target, reference in references.items():
            command = ["docker", "buildx", "build", "--push", "--target", target]
            command += ["--tag", reference, *package_registries()]
            command += ["--platform", platforms] if platforms else []
            if status := subprocess.run([*command, str(REPOSITORY)], check=False).returncode:
                raise CommandFailed(command, status, "see the output above")
    elif platforms:
        raise Unavailable(
            f"Building for {platforms} requires a Docker daemon with buildx. Start one, or omit "
            "PLATFORMS to build for this machine with buildah."
        )
    else:
        for image in ensure_images():
            push(image, references[image.target])
    return list(references.values())


def write_sboms(registry: str, tag: str, folder: Path) -> list[Path]:
    """Write an SPDX document for each pushed image and return the paths.

    A document lists the Debian and Python packages of the image for this machine's platform, and
    the libraries that are bundled in them.
    """
    syft = shutil.which("syft") or ensure(SYFT)
    environment = {**os.environ, "SYFT_CHECK_FOR_APP_UPDATE": "false"}
    paths = {target: folder / f"{target}-{tag}.spdx.json" for target in TARGETS}
    for target, path in paths.items():
        with stage(f"listing the packages of {target}"):
            run(
                *(syft, "scan", f"registry:{registry}/{target}:{tag}"),
                *("--quiet", "--output", f"spdx-json={path}"),
                environment=environment,
                seconds_max=BUILD_SECONDS_MAX,
            )
    document = json.loads(paths["faunadb"].read_text())
    add_bundled_libraries(document)
    paths["faunadb"].write_text(json.dumps(document))
    return list(paths.values())


def add_bundled_libraries(document: dict[str, Any]) -> None:
    """Add libnghttp2 and the console's libraries, which Syft cannot see, to the server's SBOM."""
    (ngh2,) = (package for package in document["packages"] if package["name"] == "ngh2")
    version = NGHTTP2_BY_NGH2[ngh2["versionInfo"]]
    cpe = f"cpe:2.3:a:nghttp2:nghttp2:{version}:*:*:*:*:*:*:*"
    library = _spdx_package("generic", "nghttp2", version, "MIT")
    library["externalRefs"].append(_spdx_reference("SECURITY", "cpe23Type", cpe))
    bundled = [(ngh2["SPDXID"], library)]
    image = next(
        each["relatedSpdxElement"]
        for each in document["relationships"]
        if each["relationshipType"] == "DESCRIBES"
    )
    locked = json.loads((REPOSITORY / "console" / "package-lock.json").read_text())["packages"]
    for path, entry in locked.items():
        name = path.rpartition("node_modules/")[2]
        if name and not entry.get("dev") and "esbuild" not in name:  # the bundler is not shipped
            bundled.append((image, _spdx_package("npm", name, entry["version"], entry["license"])))
    for container, package in bundled:
        document["packages"].append(package)
        document["relationships"].append(
            {
                "spdxElementId": container,
                "relationshipType": "CONTAINS",
                "relatedSpdxElement": package["SPDXID"],
            }
        )


def _spdx_package(kind: str, name: str, version: str, license_id: str) -> dict[str, Any]:
    purl = f"pkg:{kind}/{quote(name)}@{version}"
    return {
        "SPDXID": "SPDXRef-" + re.sub(r"[^A-Za-z0-9.]+", "-", f"{kind}-{name}-{version}"),
        "name": name,
        "versionInfo": version,
        "downloadLocation": "NOASSERTION",
        "filesAnalyzed": False,
        "licenseDeclared": license_id,
        "externalRefs": [_spdx_reference("PACKAGE-MANAGER", "purl", purl)],
    }


def _spdx_reference(category: str, kind: str, locator: str) -> dict[str, str]:
    return {"referenceCategory": category, "referenceType": kind, "referenceLocator": locator}


def manifest(registry: str, tag: str) -> str:
    """Return a manifest that installs an operator for all namespaces into `NAMESPACE`."""
    return NAMESPACE_MANIFEST + run(
        *(_helm(), "template", NAME, REPOSITORY / "charts" / NAME, "--namespace", NAMESPACE),
        *("--kube-version", KUBERNETES_VERSION_MIN, "--set", "watchAllNamespaces=true"),
        *("--set-string", f"image.repository={registry}/{NAME},image.tag={tag}"),
    )


def package_chart(registry: str, tag: str, folder: Path) -> Path:
    """Package the chart with the images in `registry` as its defaults, and return the archive."""
    with tempfile.TemporaryDirectory() as temporary:
        chart = Path(shutil.copytree(REPOSITORY / "charts" / NAME, Path(temporary, NAME)))
        values = (chart / "values.yaml").read_text()
        values = values.replace(f"repository: {NAME}\n", f"repository: {registry}/{NAME}\n")
        (chart / "values.yaml").write_text(values)
        versions = ("--version", VERSION, "--app-version", tag)
        run(_helm(), "package", chart, *versions, "--destination", folder)
    return folder / f"{NAME}-{VERSION}.tgz"


def _helm() -> str | Path:
    return shutil.which("helm") or ensure(HELM)


def main(arguments: list[str]) -> int:
    """Produce one kind of artifact and print its name. Returns the exit status."""
    parser = argparse.ArgumentParser(prog="devcluster.release", description=__doc__)
    parser.add_argument("artifact", choices=("images", "sbom", "manifest", "chart"))
    parser.add_argument("--registry", default="")
    parser.add_argument("--tag", default="")
    parser.add_argument("--platforms", default="")
    parser.add_argument("--output", type=Path, default=REPOSITORY / "dist")
    options = parser.parse_args(arguments)
    registry, tag = options.registry.rstrip("/"), options.tag or VERSION
    if not REGISTRY.fullmatch(registry):
        parser.error(f"REGISTRY must be like registry.example.com/team, not {registry!r}")
    if not TAG.fullmatch(tag):
        parser.error(f"TAG must be an image tag such as {VERSION}, not {tag!r}")
    try:
        if options.artifact == "images":
            print(*push_images(registry, tag, options.platforms), sep="\n")
            return 0
        options.output.mkdir(parents=True, exist_ok=True)
        if options.artifact == "sbom":
            print(*write_sboms(registry, tag, options.output), sep="\n")
        elif options.artifact == "chart":
            print(package_chart(registry, tag, options.output))
        else:
            path = options.output / f"{NAME}.yaml"
            path.write_text(manifest(registry, tag))
            print(path)
    except (Unavailable, CommandFailed, WaitTimeout, OSError) as failed:
        print(f"Cannot make the {options.artifact} for {registry}.\n{failed}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
