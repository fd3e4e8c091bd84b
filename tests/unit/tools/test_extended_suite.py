"""Tests of the parts of the extended suite, of their record, and of resuming a part."""

import fnmatch
import subprocess
import sys
from pathlib import Path

import pytest

import run_tests
from extended_suite import Record, find_parts, revision
from stage_runner import ROOT
from support.git import commit_everything
from support.yaml_text import load_yaml

TESTS = """
import pathlib, pytest

def run(name):
    with open("ran", "a") as file:
        print(name, file=file)
    return pathlib.Path("repaired").exists()

@pytest.fixture
def bad_teardown():
    yield
    assert pathlib.Path("repaired").exists()

def test_passes(): run("passes")
def test_fails(): assert run("fails")
def test_teardown(bad_teardown): run("teardown")
def test_skips(): run("skips") or pytest.skip()
def test_interrupted():
    if not run("interrupted"):
        raise KeyboardInterrupt
def test_later(): run("later")
"""


def test_resumed_run_repeats_every_test_that_has_not_passed(tmp_path: Path) -> None:
    (tmp_path / "test_sample.py").write_text(TESTS)

    def run() -> tuple[int, list[str]]:
        (tmp_path / "ran").write_text("")
        options = ("--disable-plugin-autoload", "-p", "resume_tests", "--passed-tests=record/part")
        command = (sys.executable, "-m", "pytest", *options, "test_sample.py")
        environment = {"PYTHONPATH": str(ROOT / "tools")}
        status = subprocess.run(command, cwd=tmp_path, env=environment, check=False).returncode
        return status, (tmp_path / "ran").read_text().split()

    assert (2, ["passes", "fails", "teardown", "skips", "interrupted"]) == run()
    (tmp_path / "repaired").touch()
    assert (0, ["fails", "teardown", "skips", "interrupted", "later"]) == run()
    assert (0, []) == run()
    (tmp_path / "test_sample.py").write_text(f"{TESTS}# changed")
    assert (0, ["passes", "fails", "teardown", "skips", "interrupted", "later"]) == run()


def test_parts_are_found_in_the_source(tmp_path: Path) -> None:
    for name, text in {
        "e2e/test_root_secret.py": "@pytest.mark.extended",
        "e2e/test_mission.py": "",
        "e2e/devcluster/test_faults.py": "pytestmark = pytest.mark.extended",
        "integration/disk/test_full.py": "@pytest.mark.extended",
    }.items():
        (tmp_path / "tests" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "tests" / name).write_text(text)

    assert {
        "unit": "tests/unit",
        "process-disk": "tests/integration/disk",
        "e2e-devcluster-faults": "tests/e2e/devcluster/test_faults.py",
        "e2e-root-secret": "tests/e2e/test_root_secret.py",
    } == find_parts(tmp_path)


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A Git checkout with one commit, which has the file `tracked`."""
    (tmp_path / "tracked").write_text("1")
    (tmp_path / ".gitignore").write_text(".run/")
    commit_everything(tmp_path)
    return tmp_path


def test_part_is_not_recorded_if_the_checkout_changed_while_it_ran(checkout: Path) -> None:
    record = Record(checkout, revision(checkout))
    record.passed_tests("unit").parent.mkdir(parents=True)
    record.passed_tests("unit").write_text("test_a\n")
    (checkout / "tracked").write_text("2")

    record.finish("unit", is_success=True, seconds=12)

    assert not record.has_passed("unit")
    assert not record.passed_tests("unit").exists()


def test_part_runs_again_only_on_another_revision(checkout: Path) -> None:
    name = revision(checkout)
    first, second = Record(checkout, name), Record(checkout, "second")

    run_tests.extended_stages(["unit"], first)["extended-unit"].on_end(True, 12)
    run_tests.extended_stages(["coverage"], first)["extended-coverage"].on_end(False, 12)

    assert {} == run_tests.extended_stages(["unit"], first)
    assert "extended-unit" not in run_tests.extended_stages([], first)
    assert "extended-coverage" in run_tests.extended_stages([], first)
    assert "extended-unit" in run_tests.extended_stages(["unit"], second)
    assert f"passed in 12 s\n1 of 1 parts have passed on {name}." in first.report(["unit"])
    assert f"to do; last passed on {name}\n0 of 1 parts" in second.report(["unit"])


def test_every_uncommitted_change_is_another_revision(checkout: Path) -> None:
    tracked, new = checkout / "tracked", checkout / "new"
    clean = revision(checkout)
    seen = {clean}

    for change in (lambda: tracked.write_text("2"), tracked.unlink, new.touch):
        change()
        assert revision(checkout) not in seen
        seen.add(revision(checkout))

    new.unlink()
    tracked.write_text("1")
    assert clean == revision(checkout) != ""


@pytest.mark.parametrize(
    ("name", "is_same_revision", "has_passed"),
    [
        ("README.md", True, True),
        ("tests/e2e/test_other.py", True, True),
        ("tests/unit/folder/test_new.py", True, False),
        ("database/server.py", False, False),
        ("unknown/file", False, False),
    ],
)
def test_result_lasts_until_shipped_code_or_the_tests_of_the_part_change(
    checkout: Path, name: str, *, is_same_revision: bool, has_passed: bool
) -> None:
    before = revision(checkout)
    Record(checkout, before).finish("unit", is_success=True, seconds=12)
    (checkout / name).parent.mkdir(parents=True, exist_ok=True)
    (checkout / name).write_text("new")

    for step in (lambda: None, lambda: commit_everything(checkout)):
        step()
        assert is_same_revision == (before == revision(checkout))
        assert has_passed == Record(checkout, revision(checkout)).has_passed("unit")


def test_nightly_workflow_runs_each_part_once() -> None:
    workflow = load_yaml((ROOT / ".github/workflows/test-extended.yml").read_text())
    patterns = " ".join(workflow["jobs"]["test-extended"]["strategy"]["matrix"]["parts"]).split()
    parts = run_tests.extended_parts(Record(ROOT, ""))

    assert sorted(parts) == sorted(
        part for each in patterns for part in fnmatch.filter(parts, each)
    )
