"""The choice of the unit tests that are quick enough for `make test`, by measured duration.

`tests/slow_tests.txt` lists each slow test function with the number of its cases that still run.
As a pytest plugin, this module deselects the other cases. A function that is not listed runs
completely, so a new test is in `make test` until it has been measured.

As a program, it rewrites the list from the JUnit report of all unit tests that its argument names.
"""

import sys
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import fmean
from xml.etree import ElementTree as ET

import pytest

LIST = Path(__file__).parent.parent / "tests/slow_tests.txt"
HEADER = "# Written by `make slow-tests`. Each number is how many cases `make test` runs."
NEVER_LISTED = ("tests/lint/", "tests/unit/corpus/", "tests/unit/faunadb/fql/test_specification.py")
# The limits are shares of the time of all unit tests, so that they suit a machine of any speed.
FUNCTION_SHARE_MAX = 1 / 3000
TABLE_CASE_SHARE_MAX = 1 / 30_000  # A table of cases that are this quick always runs completely.


def cases_to_run(durations_s: Mapping[str, Sequence[float]]) -> dict[str, int]:
    """Return how many cases of each slow function fit its share, given the time of every case."""
    total_s = sum(map(sum, durations_s.values()))
    return {
        function: int(total_s * FUNCTION_SHARE_MAX / fmean(cases))
        for function, cases in durations_s.items()
        if sum(cases) > total_s * FUNCTION_SHARE_MAX
        and fmean(cases) > total_s * TABLE_CASE_SHARE_MAX
        and not function.startswith(NEVER_LISTED)
    }


@pytest.hookimpl(trylast=True)  # after the selection by marker
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keep evenly spaced cases of each slow function."""
    by_function = defaultdict(list)
    for item in items:
        by_function[item.nodeid.partition("[")[0]].append(item)
    slow = set()
    for count, function in map(str.split, LIST.read_text().splitlines()[1:]):
        cases = by_function[function]
        kept = {number * len(cases) // int(count) for number in range(int(count))}
        slow |= {case for position, case in enumerate(cases) if position not in kept}
    config.hook.pytest_deselected(items=list(slow))
    items[:] = [item for item in items if item not in slow]


def main(report: str) -> None:
    durations_s = defaultdict(list)
    for case in ET.parse(report).iter("testcase"):
        module, name = case.attrib["classname"].replace(".", "/"), case.attrib["name"]
        durations_s[f"{module}.py::{name.partition('[')[0]}"].append(float(case.attrib["time"]))
    lines = [f"{count} {name}" for name, count in sorted(cases_to_run(durations_s).items())]
    LIST.write_text("\n".join([HEADER, *lines, ""]))


if __name__ == "__main__":
    main(sys.argv[1])
