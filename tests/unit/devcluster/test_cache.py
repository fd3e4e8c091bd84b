"""Tests of the tool cache: tools are built once, atomically, and again when their recipe
changes.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from devcluster import tool_versions, tools
from devcluster.builders import BUILDERS
from devcluster.commands import wait_for
from devcluster.paths import PACKAGE, cache
from devcluster.tool_versions import GO, KUBERNETES_FROM_SOURCE, PAUSE, Recipe

TOY = Recipe("toy", "1", ("a",), result="toy")


@pytest.fixture(autouse=True)
def _cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FAUNA_TOOLS", str(tmp_path))


def test_every_recipe_has_a_builder_and_a_unique_name() -> None:
    written = {each for each in vars(tool_versions).values() if isinstance(each, Recipe)}

    assert written == set(BUILDERS)
    assert len(written) == len({each.name for each in written})


@pytest.mark.parametrize(
    "changed",
    [
        replace(TOY, version="2"),
        replace(TOY, name="toys"),
        replace(TOY, ingredients=("b",)),
        replace(TOY, needs=(GO,)),
        replace(TOY, sources=(Path(__file__),)),
    ],
)
def test_changed_recipe_has_another_folder(changed: Recipe) -> None:
    assert TOY.folder != changed.folder


def test_changed_dependency_changes_the_digest() -> None:
    other = replace(KUBERNETES_FROM_SOURCE, needs=(replace(GO, version="1.99"),))

    assert KUBERNETES_FROM_SOURCE.digest != other.digest


@pytest.mark.parametrize("has_micromamba", [True, False])
def test_prebuilt_programs_are_used_only_when_micromamba_is_on_the_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_micromamba: bool
) -> None:
    if has_micromamba:
        (tmp_path / "micromamba").touch(mode=0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("platform.system", lambda: "Linux")
    monkeypatch.setattr("platform.machine", lambda: "x86_64")

    chosen = [tool_versions.preferred(recipe) for recipe in tool_versions.PREBUILT]

    assert (
        list(tool_versions.PREBUILT.values() if has_micromamba else tool_versions.PREBUILT)
        == chosen
    )


def test_source_build_has_the_same_kubernetes_version_as_the_prebuilt_programs() -> None:
    version = tool_versions.KUBERNETES_PREBUILT.version
    modules = (PACKAGE / "kubelocal" / "go.mod").read_text()

    assert f"k8s.io/kubernetes v{version}\n" in modules


def test_compiled_kubectl_has_the_version_of_the_nodes_of_kind() -> None:
    version = tool_versions.KIND_KUBERNETES_VERSION

    assert f"k8s.io/kubectl v0{version[1:]}\n" in (PACKAGE / "kubectl" / "go.mod").read_text()


def test_tool_is_built_once() -> None:
    built: list[Recipe] = []

    def build(recipe: Recipe, folder: Path) -> None:
        built.append(recipe)
        (folder / recipe.result).write_text("made")

    assert [TOY.path] * 2 == [tools.ensure(TOY, {TOY: build}) for _ in range(2)]
    assert [TOY] == built
    assert "made" == TOY.path.read_text()


def test_interrupted_build_is_discarded() -> None:

    def build(recipe: Recipe, folder: Path) -> None:
        assert [] == list(folder.iterdir())
        (folder / recipe.result).write_text("half")
        raise KeyboardInterrupt

    def finish(recipe: Recipe, folder: Path) -> None:
        assert [] == list(folder.iterdir())
        (folder / recipe.result).write_text("whole")

    with pytest.raises(KeyboardInterrupt):
        tools.ensure(TOY, {TOY: build})
    assert not TOY.path.exists()

    assert "whole" == tools.ensure(TOY, {TOY: finish}).read_text()


def test_go_build_cache_is_removed_in_the_background() -> None:
    left = [cache() / "go-work" / "build", cache() / f"{tools.GO_TRASH_PREFIX}1" / "build"]
    for folder in left:
        folder.mkdir(parents=True)

    tools.remove_go_build_cache()

    assert not left[0].exists()
    wait_for("gone", lambda: [cache() / "locks"] == list(cache().iterdir()), seconds_max=60)


def test_unknown_tool_is_rejected_with_the_list_of_tools(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert 64 == tools.main(["nothing"])
    assert "unknown: nothing; there are go, pause" in capsys.readouterr().err


def test_folder_name_contains_name_version_and_digest() -> None:
    assert cache() / f"pause-{PAUSE.version}-{PAUSE.digest}" == PAUSE.folder
