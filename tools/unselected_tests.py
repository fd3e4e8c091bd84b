"""A check that every test runs in `make test` or in `make test-extended`.

It collects all tests with pytest and lists those that no stage of the two suites selects.
"""

import sys
from pathlib import Path

import pytest

from run_tests import SELECTIONS, STAGES, SUITES
from stage_runner import ROOT


def is_selected(path: Path, markers: set[str]) -> bool:
    """Return whether either suite runs a test, given its file (relative to ROOT) and markers."""
    stages = [*SUITES["test"], *SUITES["test-extended"]]
    commands = [tuple(command) for stage in stages for command in STAGES[stage].commands]
    return any(
        selection.includes(path, markers)
        and any(command[-len(selection.arguments) :] == selection.arguments for command in commands)
        for selection in SELECTIONS.values()
    )


class Collector:
    """A pytest plugin that records the collected tests."""

    def __init__(self) -> None:
        self.items: list[pytest.Item] = []

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self.items = list(session.items)


def main() -> int:
    """Print the tests that are in neither suite and return the exit status."""
    collector = Collector()
    arguments = ["--collect-only", "-p", "no:cacheprovider", "-p", "no:terminal", f"{ROOT}/tests"]
    if pytest.main(arguments, plugins=[collector]) != pytest.ExitCode.OK:
        print("pytest could not collect the tests; run `pytest --collect-only` to see why")
        return 1
    unselected = [
        item.nodeid
        for item in collector.items
        if not is_selected(item.path.relative_to(ROOT), {mark.name for mark in item.iter_markers()})
    ]
    for name in unselected:
        print(f"{name} is in no suite: correct its markers or add its path to tools/run_tests.py")
    print(f"{len(collector.items)} tests, {len(unselected)} in neither suite")
    return 1 if unselected else 0


if __name__ == "__main__":
    sys.exit(main())
