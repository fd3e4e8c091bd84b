"""A pytest plugin that lets an interrupted run continue with the tests that have not passed yet.

`pytest -p resume_tests --passed-tests=FILE` deselects the tests that are listed in FILE, and adds
each test that passes. A test counts only if its setup and its teardown have succeeded too,
and only until its module changes. With `--allow-empty`, a run in which no test is selected passes.
"""

from pathlib import Path

import pytest

from extended_suite import digest_of


class PassedTests:
    """The hooks that read and extend the list in `path`, which has one line for each test."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._not_passed: set[str] = set()
        self._lines: dict[str, str] = {}  # by test ID: the digest of its module, and the ID

    @pytest.hookimpl(trylast=True)  # after the selection by marker
    def pytest_collection_modifyitems(
        self, config: pytest.Config, items: list[pytest.Item]
    ) -> None:
        digests = {path: digest_of(path.parent, [path.name]) for path in {i.path for i in items}}
        self._lines = {item.nodeid: f"{digests[item.path]} {item.nodeid}" for item in items}
        listed = set(self._path.read_text().splitlines()) if self._path.exists() else set()
        passed = {test for test, line in self._lines.items() if line in listed}
        if done := [item for item in items if item.nodeid in passed]:
            config.hook.pytest_deselected(items=done)
            items[:] = [item for item in items if item.nodeid not in passed]
            config.option.allow_empty = True

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not report.passed:
            self._not_passed.add(report.nodeid)
        elif report.when == "teardown" and report.nodeid not in self._not_passed:
            self._path.parent.mkdir(parents=True, exist_ok=True)
            with self._path.open("a") as file:
                print(self._lines[report.nodeid], file=file)


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    if session.config.option.allow_empty and exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--passed-tests", type=Path, help="the file that lists the passed tests")
    parser.addoption("--allow-empty", action="store_true", help="pass if no test is selected")


def pytest_configure(config: pytest.Config) -> None:
    if path := config.getoption("passed_tests"):
        config.pluginmanager.register(PassedTests(path))
