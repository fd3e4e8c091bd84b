"""What the fixture of a Kubernetes does with a test that its cluster cannot serve."""

import pytest

pytest_plugins = ("pytester",)

CONFTEST = """
from types import SimpleNamespace
import pytest
from kind_test_helpers.fixture import pytest_runtest_call

@pytest.fixture
def kubernetes():
    return SimpleNamespace(provider={!r})
"""
HURT = """
from devcluster.failures import Unavailable

def test_hurt(kubernetes):
    raise Unavailable("its nodes cannot be hurt")
"""


@pytest.mark.parametrize(
    ("provider", "outcome"), [("named", "skipped"), ("kind", "skipped"), ("local", "failed")]
)
def test_what_a_cluster_cannot_suffer_is_skipped(
    pytester: pytest.Pytester, provider: str, outcome: str
) -> None:
    """With its own words as the reason; a cluster of our own has no excuse."""
    pytester.makeconftest(CONFTEST.format(provider))
    pytester.makepyfile(HURT)

    result = pytester.runpytest("-rs", "-p", "no:cacheprovider")

    assert {outcome: 1} == result.parseoutcomes()
    assert "its nodes cannot be hurt" in result.stdout.str()
