"""Tests of the release artifacts, and of the default member image that they configure."""

import json
import subprocess
from importlib.metadata import version
from pathlib import Path
from typing import Any

import pytest

from devcluster import release
from devcluster.paths import REPOSITORY
from fauna_operator.model import Desired
from support.chart import CHART, helm, of_kind, render
from support.yaml_text import load_yaml, load_yaml_documents

REGISTRY = "registry.example.com:5000/team"
ANNOTATION_BYTES_MAX = 256 * 1024  # `kubectl apply` stores each object in an annotation


def images(objects: list[dict[str, Any]]) -> tuple[str, str]:
    """Return the operator's image and the default image of the members."""
    [deployment] = of_kind(objects, "Deployment")
    container = deployment["spec"]["template"]["spec"]["containers"][0]
    [flag] = [each for each in container["args"] if each.startswith("--member-image=")]
    return container["image"], flag.partition("=")[2]


def test_manifest_is_complete_and_uses_the_registry(tmp_path: Path) -> None:
    arguments = ["manifest", f"--registry={REGISTRY}", "--tag=1", f"--output={tmp_path}"]
    assert 0 == release.main(arguments)

    text = (tmp_path / "fauna-operator.yaml").read_text()
    objects = load_yaml_documents(text)
    assert "Namespace" == objects[0]["kind"]
    assert (f"{REGISTRY}/fauna-operator:1", f"{REGISTRY}/faunadb:1") == images(objects)
    crds = of_kind(objects, "CustomResourceDefinition")
    assert len(list((CHART / "files/crds").glob("*.yaml"))) == len(crds)
    assert max(len(str(crd)) for crd in crds) < ANNOTATION_BYTES_MAX


def test_packaged_chart_needs_no_values(tmp_path: Path) -> None:
    archive = release.package_chart(REGISTRY, release.VERSION, tmp_path)
    rendered = helm("template", str(archive), "--kube-version=1.30.0", "--set=crds.install=false")

    found = images(load_yaml_documents(rendered.stdout))

    version = load_yaml((CHART / "Chart.yaml").read_text())["appVersion"]
    assert (f"{REGISTRY}/fauna-operator:{version}", f"{REGISTRY}/faunadb:{version}") == found


def test_member_image_can_be_set_in_the_chart() -> None:
    settings = ("crds.install=false", "memberImage.repository=r/db", "memberImage.tag=v2")
    assert "r/db:v2" == images(render(*settings))[1]


@pytest.mark.parametrize(
    ("image", "expected"),
    [({}, "r:5000/faunadb:1"), ({"tag": "2"}, "r:5000/faunadb:2"), ({"repository": "db"}, "db:1")],
)
def test_omitted_parts_of_the_image_come_from_the_operator(
    image: dict[str, str], expected: str
) -> None:
    spec = {"storage": {"size": "1Gi"}, **({"image": image} if image else {})}
    metadata = {"name": "orders", "namespace": "shop", "uid": "u"}

    found = Desired.from_resource({"metadata": metadata, "spec": spec}, "r:5000/faunadb:1")

    assert expected == found.spec.image.reference


def test_docker_builds_and_pushes_every_platform(monkeypatch: pytest.MonkeyPatch) -> None:
    commands: list[str] = []

    def record(command: list[str], **_: object) -> subprocess.CompletedProcess[str]:
        commands.append(" ".join(command))
        return subprocess.CompletedProcess(command, 0)

    monkeypatch.setattr(release, "docker_answers", lambda: True)
    monkeypatch.setattr(subprocess, "run", record)

    release.push_images("r", "1", "linux/amd64,linux/arm64")

    for target, command in zip(("faunadb", "fauna-operator"), commands, strict=True):
        assert f"--push --target {target} --tag r/{target}:1" in command
        assert "--platform linux/amd64,linux/arm64" in command


@pytest.mark.parametrize("registry", ["", "https://registry.example.com"])
def test_invalid_registry_is_rejected(registry: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        release.main(["images", f"--registry={registry}"])
    assert "REGISTRY must be like" in capsys.readouterr().err


def test_sbom_lists_the_libraries_of_the_console_and_libnghttp2() -> None:
    """After an upgrade of ngh2, add the version of its libnghttp2 to `NGHTTP2_BY_NGH2`."""
    document: dict[str, Any] = {
        "packages": [{"name": "ngh2", "versionInfo": version("ngh2"), "SPDXID": "SPDXRef-ngh2"}],
        "relationships": [{"relationshipType": "DESCRIBES", "relatedSpdxElement": "SPDXRef-image"}],
    }
    direct = json.loads((REPOSITORY / "console" / "package.json").read_text())["dependencies"]
    del direct["esbuild"]

    release.add_bundled_libraries(document)

    listed = {package["name"]: package["versionInfo"] for package in document["packages"]}
    assert direct.items() <= listed.items()
    assert {"nghttp2", "style-mod"} <= listed.keys()
    assert not [name for name in listed if "esbuild" in name or "typescript" in name]
    assert "pkg:npm/%40codemirror/view@" in str(document)
    assert len(listed) == len({package["SPDXID"] for package in document["packages"]})
