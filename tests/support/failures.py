"""The fixture that fails a test after a contained failure that it has not injected.

A test declares its failures with `@pytest.mark.injects("backup")`, by their boundaries.
"""

from collections.abc import Iterator

import pytest

from faunadb.failures import FAILURES, Boundary
from support.process.failure_logs import new_failures


@pytest.fixture(autouse=True)
def contained_failures(request: pytest.FixtureRequest) -> Iterator[list[tuple[str, str]]]:
    """The error and the boundary of each failure in this process. Servers' logs are checked too."""
    injected = {name for mark in request.node.iter_markers("injects") for name in mark.args}
    found: list[tuple[str, str]] = []

    def report(boundary: Boundary, error: Exception) -> None:
        found.append((repr(error), boundary))
        if boundary not in injected:
            raise error

    before, FAILURES.report = (FAILURES.report, FAILURES.on_fatal), report
    yield found
    FAILURES.report, FAILURES.on_fatal = before
    if unexpected := [each for each in found + new_failures() if each[1] not in injected]:
        pytest.fail(f"the test did not inject these contained failures: {unexpected}")
