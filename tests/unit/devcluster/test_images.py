"""Tests that an image's tag depends on exactly the files that the build reads."""

import json
import shutil
import tarfile
from pathlib import Path

import pytest

from devcluster.archives import Entry, layer_of, rewrite_layer, write_image
from devcluster.images import sources, tag_of
from devcluster.paths import REPOSITORY
from devcluster.providers.local.node import reference_in

COPIED = ("Dockerfile", ".dockerignore", "pyproject.toml", "requirements/faunadb.txt", "README.md")


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    (tmp_path / "requirements").mkdir()
    (tmp_path / "console").mkdir()
    (tmp_path / "clients/typescript/src").mkdir(parents=True)
    for name in COPIED:
        shutil.copy(REPOSITORY / name, tmp_path / name)
    for package in ("database/faunadb", "operator/fauna_operator"):
        (tmp_path / package).mkdir(parents=True)
        (tmp_path / package / "__init__.py").write_text('"""A package."""\n')
    return tmp_path


@pytest.mark.parametrize(
    "changed",
    [
        *(each for each in COPIED if each != ".dockerignore"),
        "database/faunadb/more.py",
        "console/bundle.js",
        "clients/typescript/src/client.ts",
    ],
)
def test_changing_a_build_input_changes_the_tag(repository: Path, changed: str) -> None:
    before = tag_of(repository)

    with (repository / changed).open("a") as file:
        file.write("\n")

    assert before != tag_of(repository)


@pytest.mark.parametrize(
    "changed",
    [
        "Makefile",
        "tests/test_nothing.py",
        "database/faunadb_sim/scheduler.py",
        "clients/python/fauna_client/client.py",
        "database/faunadb/__pycache__/cli.cpython-311.pyc",
        "database/faunadb/api/console_files/main.js",
        "console/node_modules/preact/package.json",
        ".venv/pyvenv.cfg",
    ],
)
def test_changing_another_file_keeps_the_tag(repository: Path, changed: str) -> None:
    before = tag_of(repository)

    path = repository / changed
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("\n")

    assert before == tag_of(repository)


def test_every_path_copied_by_the_dockerfile_is_a_build_input() -> None:
    lines = (REPOSITORY / "Dockerfile").read_text().splitlines()
    copied = {
        word.rstrip("*").partition("/")[0]
        for line in lines
        if line.startswith("COPY ") and "--from" not in line
        for word in line.split()[1:-1]
    }
    read = {path.relative_to(REPOSITORY).parts[0] for path in sources(REPOSITORY)}

    assert copied <= {*read, "."}


def test_build_context_holds_only_packages_and_their_metadata() -> None:
    paths = set(sources(REPOSITORY)) - {REPOSITORY / "tools/devcluster/run_uv.py"}
    tops = {path.relative_to(REPOSITORY).parts[0] for path in paths}

    assert tops <= {
        *("Dockerfile", "LICENSE", "README.md", "requirements", "pyproject.toml"),
        *("clients", "console", "database", "operator"),
    }


def test_image_reference_can_be_read_from_an_archive(tmp_path: Path) -> None:
    archive = tmp_path / "image.tar"
    layer = layer_of([Entry("pause", b"program", 0o755)])
    write_image(
        archive, name="docker.io/x/y:1", layer=layer, machine="x86_64", settings={"User": "1"}
    )

    assert "docker.io/x/y:1" == reference_in(archive)
    with tarfile.open(archive) as tar:
        configuration = tar.extractfile(tar.getnames()[0])
        assert configuration is not None
        assert {"User": "1"} == json.load(configuration)["config"]


def test_layers_are_reproducible(tmp_path: Path) -> None:
    layers = []
    for order in (("a", "b"), ("b", "a")):
        packed = tmp_path / f"{order[0]}.tar"
        with tarfile.open(packed, "w") as tar:
            for name in order:
                path = tmp_path / name
                path.write_text("content of a file")
                tar.add(path, name)
        layers.append(rewrite_layer(packed, lambda _: True, [Entry("added", b"")]))

    assert layers[0] == layers[1]
