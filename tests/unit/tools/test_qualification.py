"""Tests of the record of `make qualify`, and of how that command resumes."""

import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

import run_tests
import stage_runner
from qualification import RECORD, REQUIRED, STEPS, shipped_commit
from stage_runner import ROOT, Stage
from support.git import commit_everything
from support.yaml_text import load_yaml

TESTS = """
import pathlib, pytest

def run(name):
    with open("ran", "a") as file:
        print(name, file=file)
    return pathlib.Path(".run/repaired").exists()

@pytest.fixture
def bad_teardown():
    yield
    assert pathlib.Path(".run/repaired").exists()

def test_passes(): run("passes")
def test_fails(): assert run("fails")
def test_teardown(bad_teardown): run("teardown")
def test_skips(): run("skips") or pytest.skip()
def test_interrupted():
    if not run("interrupted"):
        raise KeyboardInterrupt
def test_later(): run("later")
"""


@pytest.fixture
def checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A Git checkout with one commit, which has the shipped file `tracked` and sample tests."""
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/test_sample.py").write_text(TESTS)
    (tmp_path / "tracked").write_text("1")
    (tmp_path / "pyproject.toml").write_text('project.version = "1.0.0"')
    (tmp_path / ".gitignore").write_text(".run/\nran\n")
    commit_everything(tmp_path)
    monkeypatch.setattr(stage_runner, "POLL_S", 0.001)
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "tools"))
    monkeypatch.delenv("AGAIN", raising=False)
    return tmp_path


def shell(script: str, *, runs_once: bool = False) -> Stage:
    return Stage([("sh", "-c", script)], runs_once=runs_once)


def qualify(root: Path, *names: str, **stages: dict[str, Stage]) -> tuple[int, list[str]]:
    """Return the exit status and the words that the stages have written to the file `ran`.

    A step that is not in `stages` writes its name.
    """
    by_names = {
        step.stages: stages.get(name, {name: shell(f"echo {name} >>ran")})
        for name, step in STEPS.items()
    }
    (root / "ran").write_text("")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(run_tests, "ROOT", root)
        patch.setattr(stage_runner, "ROOT", root)
        patch.setattr(run_tests, "named_stages", lambda names: by_names[" ".join(names)])
        return run_tests.main(["qualify", *names]), (root / "ran").read_text().split()


def commit_change(root: Path, name: str, text: str = "new") -> None:
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_text(text)
    commit_everything(root)


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("-p", "xdist.plugin", "-n", "1")], ids=["plain", "xdist"])
def test_resumed_step_repeats_only_the_tests_that_have_not_passed(
    checkout: Path, options: tuple[str, ...]
) -> None:
    command = (sys.executable, *run_tests.PYTEST, "--disable-plugin-autoload", *options, "tests")
    stages = {"tests": Stage([command]), "last": shell("test -e .run/done")}
    run = partial(qualify, checkout, "full", full=stages)
    other = checkout / "tests/test_other.py"
    other.write_text("def test_other(): print('other', file=open('ran', 'a'))")

    assert (1, ["other", "passes", "fails", "teardown", "skips", "interrupted"]) == run()
    (checkout / ".run/repaired").touch()
    assert (1, ["fails", "teardown", "skips", "interrupted", "later"]) == run()
    other.write_text(f"{other.read_text()}  # corrected")
    assert (1, ["other"]) == run()
    (checkout / ".run/done").touch()
    assert (0, []) == run()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("step", "repeated"), [("full", []), ("release", ["long"])])
def test_repair_restarts_an_unfinished_step_only_if_it_tests_the_release_files(
    checkout: Path, step: str, repeated: list[str]
) -> None:
    stages = {step: {"long": shell("echo long >>ran", runs_once=True), "last": shell("false")}}

    assert (1, ["long"]) == qualify(checkout, step, **stages)
    assert (1, []) == qualify(checkout, step, **stages)
    commit_change(checkout, "tracked")
    assert (1, repeated) == qualify(checkout, step, **stages)


def test_required_steps_take_at_most_three_hours() -> None:
    assert sum(STEPS[name].budget_minutes for name in REQUIRED) <= 180


@pytest.mark.slow
def test_interrupted_run_continues_in_a_new_clone(
    checkout: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    def interrupt() -> str:
        raise KeyboardInterrupt

    clone = tmp_path_factory.mktemp("clone")
    assert (130, ["full"]) == qualify(checkout, generated={"any": Stage([], interrupt)})
    commit_everything(checkout)
    subprocess.run(["git", "clone", "--quiet", checkout, clone], check=True)

    assert (0, ["generated", "release"]) == qualify(clone)
    assert (0, []) == qualify(clone)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("path", "repeated"),
    [
        ("README.md", []),
        ("bench/tables/sizing.py", []),
        ("tests/e2e/test_other.py", []),
        ("unknown/file", ["release"]),
        ("database/faunadb/cache.py", ["release"]),
    ],
)
def test_repair_repeats_the_failed_step_and_those_that_it_voids(
    checkout: Path, path: str, repeated: list[str]
) -> None:
    commits = dict.fromkeys(STEPS, shipped_commit(checkout))
    failing = {"kubernetes": shell("false")}
    assert (1, list(STEPS)[:-1]) == qualify(checkout, *STEPS, kubernetes=failing)
    commit_change(checkout, path)

    status, ran = qualify(checkout, *STEPS)

    assert (0, [*repeated, "kubernetes"]) == (status, ran)
    commits |= dict.fromkeys(ran, shipped_commit(checkout))
    rows = (checkout / RECORD).read_text().splitlines()[1:]
    assert commits == dict(row.split()[:2] for row in rows)


def test_step_does_not_count_if_shipped_code_changes_while_it_runs(checkout: Path) -> None:
    stages = {"edit": shell("echo edit >>ran; echo 2 >tracked", runs_once=True)}

    assert (1, ["edit"]) == qualify(checkout, full=stages)
    assert (64, []) == qualify(checkout)
    (checkout / "tracked").write_text("1")
    assert (1, ["edit"]) == qualify(checkout, full=stages)


def test_step_fails_if_a_stage_cannot_run(checkout: Path) -> None:
    assert (1, []) == qualify(checkout, full={"e2e": Stage([("true",)], lambda: "root")})


def test_step_runs_again_for_another_version(checkout: Path) -> None:
    qualify(checkout, "full")
    commit_change(checkout, "pyproject.toml", 'project.version = "1.0.1"')

    assert (0, ["full"]) == qualify(checkout, "full")


def test_commit_that_the_clone_lacks_counts_as_a_repair(checkout: Path) -> None:
    qualify(checkout)
    path = checkout / RECORD
    path.write_text(path.read_text().replace(shipped_commit(checkout), "f" * 12))

    assert (0, ["release"]) == qualify(checkout)


def test_again_discards_only_the_named_steps(
    checkout: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    qualify(checkout)
    with monkeypatch.context() as patch:
        patch.setenv("AGAIN", "1")
        assert (64, []) == qualify(checkout)
        assert (1, []) == qualify(checkout, "full", full={"full": shell("false")})

    assert (0, ["full"]) == qualify(checkout)


def test_scheduled_workflow_names_steps_and_ignores_the_record() -> None:
    job = load_yaml((ROOT / ".github/workflows/scheduled.yml").read_text())["jobs"]["qualify"]

    assert set(job["strategy"]["matrix"]["step"]) <= STEPS.keys()
    assert job["with"]["command"].startswith("make qualify AGAIN=1 ")
