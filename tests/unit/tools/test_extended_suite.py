"""Tests of the parts of the extended suite, of their record, and of resuming a part."""

import fnmatch
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

import run_tests
from extended_suite import RECORD, Record, find_parts, shipped_commit
from stage_runner import ROOT, Stage, run_stages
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


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A Git checkout with one commit, which has the shipped file `tracked` and sample tests."""
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/test_sample.py").write_text(TESTS)
    (tmp_path / "tracked").write_text("1")
    (tmp_path / "pyproject.toml").write_text('project.version = "1.0.0"')
    (tmp_path / ".gitignore").write_text(".run/\nran\n")
    commit_everything(tmp_path)
    return tmp_path


def record_pass(checkout: Path, part: str) -> None:
    record = Record(checkout)
    record.begin(part)
    record.finish(part, is_success=True, seconds=12)


def test_resumed_run_repeats_every_test_that_has_not_passed(checkout: Path) -> None:
    record, first = Record(checkout), shipped_commit(checkout)

    def run() -> tuple[int, list[str]]:
        (checkout / "ran").write_text("")
        options = ("-p", "resume_tests", f"--passed-tests={record.passed_tests('unit')}")
        command = (sys.executable, "-m", "pytest", "--disable-plugin-autoload", *options, "tests")
        environment = {"PYTHONPATH": str(ROOT / "tools"), "PATH": os.environ["PATH"]}
        record.begin("unit")
        status = subprocess.run(command, cwd=checkout, env=environment, check=False).returncode
        record.finish("unit", is_success=status == 0, seconds=12)
        return status, (checkout / "ran").read_text().split()

    assert (2, ["passes", "fails", "teardown", "skips", "interrupted"]) == run()
    (checkout / "repaired").touch()
    assert (0, ["fails", "teardown", "skips", "interrupted", "later"]) == run()
    assert {} == record.passed_parts()  # The repair is not committed.
    commit_everything(checkout)
    assert (0, ["fails", "teardown", "skips", "interrupted", "later"]) == run()
    assert first == record.passed_parts()["unit"].commit
    assert (0, []) == run()
    (checkout / "tests/test_sample.py").write_text(f"{TESTS}# changed")
    assert (0, ["passes", "fails", "teardown", "skips", "interrupted", "later"]) == run()
    assert first != shipped_commit(checkout) == record.passed_parts()["unit"].commit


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


@pytest.mark.parametrize("is_committed", [False, True])
def test_part_is_not_recorded_if_the_checkout_changed_while_it_ran(
    checkout: Path, is_committed: bool
) -> None:
    record = Record(checkout)
    record.begin("unit")
    (checkout / "tracked").write_text("2")
    if is_committed:
        commit_everything(checkout)

    record.finish("unit", is_success=True, seconds=12)

    assert {} == record.passed_parts()


def test_part_runs_again_for_another_version(checkout: Path) -> None:
    record_pass(checkout, "unit")

    assert {} == run_tests.extended_stages(["unit"], Record(checkout))
    assert "extended-coverage" in run_tests.extended_stages([], Record(checkout))
    (checkout / "pyproject.toml").write_text('project.version = "1.0.1"')
    assert "extended-unit" in run_tests.extended_stages(["unit"], Record(checkout))


def test_again_discards_only_the_results_of_the_named_parts(checkout: Path) -> None:
    record = Record(checkout)
    record_pass(checkout, "unit")
    record_pass(checkout, "coverage")
    record.passed_tests("unit").parent.mkdir(parents=True)
    record.passed_tests("unit").touch()

    with pytest.raises(run_tests.UsageError):
        run_tests.extended_stages([], record, again=True)
    assert "extended-unit" in run_tests.extended_stages(["unit"], record, again=True)
    assert ["coverage"] == list(record.passed_parts())
    assert not record.passed_tests("unit").exists()


def test_concurrent_runners_keep_each_others_results(checkout: Path) -> None:
    parts = {f"part-{number}" for number in range(24)}

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(partial(record_pass, checkout), parts))

    assert parts == set(Record(checkout).passed_parts())


@pytest.mark.parametrize(
    ("name", "changes"),
    [
        ("README.md", "none"),
        ("bench/compare/report.py", "none"),
        ("tests/e2e/test_other.py", "none"),
        ("database/faunadb/fql/planner/choice.py", "database/faunadb/fql"),
        ("unknown/file", "unknown/file"),
        ("tracked", "tracked"),
    ],
)
def test_status_keeps_a_result_and_names_the_shipped_code_that_has_changed(
    checkout: Path, name: str, changes: str
) -> None:
    before = shipped_commit(checkout)
    record_pass(checkout, "unit")
    (checkout / name).parent.mkdir(parents=True, exist_ok=True)
    (checkout / name).write_text("new")

    for step in (lambda: None, lambda: commit_everything(checkout)):
        step()
        assert (changes == "none") == (before == shipped_commit(checkout))
        assert [
            f"{'unit':28} passed on {before} in 12 s",
            f"Changes to shipped code since {before}: {changes}",
            "1 of 1 parts have passed for 1.0.0.",
        ] == Record(checkout).report(["unit"]).splitlines()


def test_status_reports_a_commit_that_the_clone_lacks(checkout: Path) -> None:
    record_pass(checkout, "unit")
    path = checkout / RECORD
    path.write_text(path.read_text().replace(shipped_commit(checkout), "f" * 12))

    assert "this clone lacks the commit" in Record(checkout).report(["unit"])


@pytest.mark.parametrize("jobs", [1, 2])
def test_jobs_limit_the_parts_that_share_the_cluster(checkout: Path, jobs: int) -> None:
    sharing, record = ["e2e-scale", "e2e-backup", "e2e-restore"], Record(checkout)
    stages = run_tests.extended_stages([*sharing, "e2e-make-run"], record, jobs=jobs)
    running: set[str] = set()
    overlaps: list[set[str]] = []

    def stub(name: str, stage: Stage) -> Stage:
        def start() -> None:
            running.add(name.removeprefix("extended-"))
            overlaps.append(set(running))
            stage.on_start()

        def end(is_success: bool, seconds: float) -> None:
            running.remove(name.removeprefix("extended-"))
            stage.on_end(is_success, seconds)

        # A sharing part ends only after as many parts as allowed have started.
        wait = f"until [ -s {checkout}/.run/extended-{sharing[jobs - 1]}.log ]; do sleep 0.01; done"
        script = wait if "FAUNA_KEEP_CLUSTER=1" in stage.commands[0] else "true"
        return Stage(
            [("sh", "-c", script)], after=stage.after, command_s_max=60, on_start=start, on_end=end
        )

    assert run_stages({n: stub(n, s) for n, s in stages.items()}, checkout / ".run", jobs_max=jobs)

    assert jobs == max(map(len, overlaps))
    assert set(sharing[:jobs]) in overlaps
    assert [{"e2e-make-run"}] == [each for each in overlaps if "e2e-make-run" in each]
    assert {"remove-cluster"} == overlaps[-1]
    assert {*sharing, "e2e-make-run"} == set(record.passed_parts())


def test_serial_parts_exist() -> None:
    assert set(run_tests.SERIAL_PARTS) <= set(run_tests.extended_parts(Record(ROOT)))


def test_workflows_ignore_the_record() -> None:
    text = "".join(path.read_text() for path in ROOT.glob(".github/workflows/*.yml"))

    assert 0 < text.count("make test-extended") == text.count("make test-extended AGAIN=1 ")


def test_nightly_workflow_runs_each_part_once() -> None:
    workflow = load_yaml((ROOT / ".github/workflows/test-extended.yml").read_text())
    patterns = " ".join(workflow["jobs"]["test-extended"]["strategy"]["matrix"]["parts"]).split()
    parts = run_tests.extended_parts(Record(ROOT))

    assert sorted(parts) == sorted(
        part for each in patterns for part in fnmatch.filter(parts, each)
    )
