"""Tests of the release artifacts, and of the default member image that they configure."""

import json
from importlib.metadata import version
from pathlib import Path
from typing import Any

import pytest

from devcluster import release, sbom
from devcluster.commands import run
from devcluster.failures import Unavailable
from devcluster.paths import REPOSITORY
from fauna_operator.model import Desired
from support.chart import CHART, helm, of_kind, render
from support.git import commit_everything
from support.yaml_text import load_yaml_documents

REGISTRY = "registry.example.com:5000/team"
ANNOTATION_BYTES_MAX = 256 * 1024  # `kubectl apply` stores each object in an annotation


def images(objects: list[dict[str, Any]]) -> tuple[str, str]:
    """Return the operator's image and the default image of the members."""
    [deployment] = of_kind(objects, "Deployment")
    container = deployment["spec"]["template"]["spec"]["containers"][0]
    [flag] = [each for each in container["args"] if each.startswith("--member-image=")]
    return container["image"], flag.partition("=")[2]


@pytest.mark.slow
def test_manifest_is_complete_and_uses_the_registry() -> None:
    objects = load_yaml_documents(release.manifest(REGISTRY, "1"))

    assert "Namespace" == objects[0]["kind"]
    assert (f"{REGISTRY}/fauna-operator:1", f"{REGISTRY}/faunadb:1") == images(objects)
    crds = of_kind(objects, "CustomResourceDefinition")
    assert len(list((CHART / "files/crds").glob("*.yaml"))) == len(crds)
    assert max(len(str(crd)) for crd in crds) < ANNOTATION_BYTES_MAX


@pytest.mark.slow
def test_packaged_charts_need_no_values(tmp_path: Path) -> None:
    release.package_charts(REGISTRY, tmp_path)
    cluster, archive = sorted(tmp_path.iterdir())
    assert "kind: FaunaCluster" in helm("template", str(cluster), "--kube-version=1.30.0").stdout
    rendered = helm("template", str(archive), "--kube-version=1.30.0", "--set=crds.install=false")

    found = images(load_yaml_documents(rendered.stdout))

    version = release.VERSION
    assert (f"{REGISTRY}/fauna-operator:{version}", f"{REGISTRY}/faunadb:{version}") == found


@pytest.mark.slow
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


@pytest.mark.slow
def test_docker_writes_an_archive_for_the_architecture(monkeypatch: pytest.MonkeyPatch) -> None:
    commands: list[str] = []
    monkeypatch.setattr(release, "docker_answers", lambda: True)
    monkeypatch.setattr(
        release, "run", lambda *words, **_: commands.append(" ".join(map(str, words)))
    )

    build = release.choose_builder(["amd64", "arm64"])
    build(Path("source"), "faunadb", "arm64", "r/faunadb:1", Path("a.tar"))

    [command] = commands
    assert "--target faunadb --tag r/faunadb:1 --platform linux/arm64" in command
    assert "--output type=oci,dest=a.tar" in command
    assert command.endswith(" source")


def test_another_architecture_needs_docker(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(release, "docker_answers", lambda: False)
    monkeypatch.setattr(release, "NATIVE_ARCHITECTURE", "amd64")

    with pytest.raises(Unavailable, match="arm64 requires a Docker daemon"):
        release.choose_builder(["amd64", "arm64"])


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ("--registry=https://registry.example.com", "REGISTRY must be like"),
        ("--architectures=linux/amd64", "ARCHITECTURES must be like"),
    ],
)
def test_invalid_option_is_rejected(
    option: str, message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        release.main([option])
    assert message in capsys.readouterr().err


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    folder = tmp_path / "checkout"
    folder.mkdir()
    for name in (".gitignore", "tracked", "ignored"):
        (folder / name).write_text("ignored\n")
    commit_everything(folder)
    return folder


@pytest.mark.parametrize("name", ["tracked", "new"])
def test_uncommitted_change_is_refused(checkout: Path, name: str) -> None:
    (checkout / name).write_text("changed")

    with pytest.raises(Unavailable, match=f"(?s)Commit or remove.* {name}$"):
        release.clean_commit(checkout)


def test_ignored_file_is_not_exported(checkout: Path, tmp_path: Path) -> None:
    release.export(checkout, release.clean_commit(checkout), tmp_path / "source")

    assert {".gitignore", "tracked"} == {path.name for path in (tmp_path / "source").iterdir()}


def test_checksums_are_those_of_sha256sum(tmp_path: Path) -> None:
    for name in ("b.whl", "a.tar"):
        (tmp_path / name).write_text(name)

    release.write_checksums(tmp_path)

    expected = run("sha256sum", "a.tar", "b.whl", folder=tmp_path)
    assert expected == (tmp_path / release.CHECKSUMS).read_text()


def test_sbom_lists_the_libraries_of_the_console_and_libnghttp2() -> None:
    """After an upgrade of ngh2, add the version of its libnghttp2 to `NGHTTP2_BY_NGH2`."""
    document: dict[str, Any] = {
        "packages": [{"name": "ngh2", "versionInfo": version("ngh2"), "SPDXID": "SPDXRef-ngh2"}],
        "relationships": [{"relationshipType": "DESCRIBES", "relatedSpdxElement": "SPDXRef-image"}],
    }
    direct = json.loads((REPOSITORY / "console" / "package.json").read_text())["dependencies"]
    del direct["esbuild"]

    sbom.add_bundled_libraries(document)

    listed = {package["name"]: package["versionInfo"] for package in document["packages"]}
    assert direct.items() <= listed.items()
    assert {"nghttp2", "style-mod"} <= listed.keys()
    assert not [name for name in listed if "esbuild" in name or "typescript" in name]
    assert "pkg:npm/%40codemirror/view@" in str(document)
    assert len(listed) == len({package["SPDXID"] for package in document["packages"]})
