"""Tests for the maximum that the event loop metrics report."""

from faunadb.histogram import RECENT_S, RecentMaximum


def test_maximum_is_reported_until_it_leaves_the_window() -> None:
    longest = RecentMaximum()
    assert 0.0 == longest.value
    for now_s, delay_s in ((0.0, 0.1), (1.0, 0.9), (2.0, 0.3), (RECENT_S, 0.0)):
        longest.add(now_s, delay_s)

    assert [0.9, 0.9] == [longest.value, longest.value]
    longest.add(RECENT_S + 1.5, 0.0)
    assert 0.3 == longest.value
