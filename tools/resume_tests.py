"""A pytest plugin that lets an interrupted run continue with the tests that have not passed yet.

`pytest -p resume_tests --passed-tests=FILE` deselects the tests that are listed in FILE, and adds
each test that passes. A test counts only if its setup and its teardown have succeeded too, and only
until its module changes. With `--allow-empty`, a run in which no test is selected passes.

Note: under pytest-xdist, the workers read and extend the file. All have read it before a test runs.
"""

import hashlib
from collections import defaultdict
from pathlib import Path

import pytest


class PassedTests:
    """The hooks that read and extend the list in `path`, which has one line for each test."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._reports: dict[str, list[pytest.TestReport]] = defaultdict(list)
        self._names: dict[str, str] = {}  # by test ID: the digest of its module, and the ID

    @pytest.hookimpl(trylast=True)  # after the selection by marker
    def pytest_collection_modifyitems(
        self, config: pytest.Config, items: list[pytest.Item]
    ) -> None:
        modules = {item.path for item in items}
        digests = {path: hashlib.sha256(path.read_bytes()).hexdigest()[:8] for path in modules}
        self._names = {item.nodeid: f"{digests[item.path]} {item.nodeid}" for item in items}
        passed = set(self._path.read_text().splitlines() if self._path.exists() else ())
        config.hook.pytest_deselected(
            items=[item for item in items if self._names[item.nodeid] in passed]
        )
        items[:] = [item for item in items if self._names[item.nodeid] not in passed]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        reports = self._reports[report.nodeid]
        reports.append(report)
        has_passed = report.when == "teardown" and all(each.passed for each in reports)
        if has_passed and report.nodeid in self._names:  # The controller collects no test.
            with self._path.open("a") as file:
                file.write(f"{self._names[report.nodeid]}\n")


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    if session.config.option.allow_empty and exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--passed-tests", type=Path, help="the file that lists the passed tests")
    parser.addoption("--allow-empty", action="store_true", help="pass if no test is selected")


def pytest_configure(config: pytest.Config) -> None:
    if path := config.getoption("passed_tests"):
        config.pluginmanager.register(PassedTests(path))
        config.option.allow_empty |= path.exists()
