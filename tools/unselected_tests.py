"""A check that every test runs in `make test` or in `make test-extended`.

It collects all tests with pytest and lists those that no stage of the two suites selects.
"""

import sys
from pathlib import Path

import pytest

from extended_suite import Record
from run_tests import PARTS, SELECTIONS, Selection, extended_parts, named_stages
from stage_runner import ROOT


def selections_in_use() -> list[Selection]:
    """Return the selections that a command of either suite runs."""
    parts = extended_parts(Record(ROOT, ""))
    stages = [*named_stages(["test"]).values(), *(parts[name] for name in PARTS)]
    return [
        selection
        for selection in (*SELECTIONS.values(), *PARTS.values())
        if any(
            tuple(command[-len(selection.arguments) :]) == selection.arguments
            for stage in stages
            for command in stage.commands
        )
    ]


def is_selected(path: Path, markers: set[str], selections: list[Selection]) -> bool:
    """Return whether a test is selected, given its file (relative to ROOT) and its markers."""
    return any(selection.includes(path, markers) for selection in selections)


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
    selections = selections_in_use()
    unselected = [
        item.nodeid
        for item in collector.items
        if not is_selected(
            item.path.relative_to(ROOT), {mark.name for mark in item.iter_markers()}, selections
        )
    ]
    for name in unselected:
        print(f"{name} is in no suite: correct its markers or its folder")
    print(f"{len(collector.items)} tests, {len(unselected)} in neither suite")
    return 1 if unselected else 0


if __name__ == "__main__":
    sys.exit(main())
