"""Tests of how the Kubernetes fixture handles faults that a provider cannot inject."""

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


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("provider", "outcome"), [("named", "skipped"), ("kind", "skipped"), ("local", "failed")]
)
def test_unsupported_fault_skips_the_test_except_on_the_local_provider(
    pytester: pytest.Pytester, provider: str, outcome: str
) -> None:
    pytester.makeconftest(CONFTEST.format(provider))
    pytester.makepyfile(HURT)

    result = pytester.runpytest("-rs", "-p", "no:cacheprovider", "--assert=plain")

    assert {outcome: 1} == result.parseoutcomes()
    assert "its nodes cannot be hurt" in result.stdout.str()
