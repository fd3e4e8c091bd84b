"""Waits that last as long as there is progress. A negative limit expires at every poll."""

import itertools

import pytest

from devcluster.commands import wait_for
from devcluster.failures import WaitTimeout


def test_wait_continues_while_there_is_progress() -> None:
    probe, progress = iter([None, None, "done"]).__next__, itertools.count().__next__

    assert "done" == wait_for("it", probe, seconds_max=-1, every=0, progress=progress)


@pytest.mark.parametrize("states", ["aa", "abb", "abca"])
def test_wait_fails_when_progress_stops_or_goes_in_circles(states: str) -> None:
    with pytest.raises(WaitTimeout):
        wait_for("it", lambda: None, seconds_max=-1, every=0, progress=iter(states).__next__)
