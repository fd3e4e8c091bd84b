"""Settings for all tests.

Hypothesis has no deadline, because the machine may be slow. By default it generates the same
examples in every run, so that a failure in CI can be reproduced. At the large effort of
`support.effort`, it generates new examples.
"""

import gc
import platform
import signal
import sys
import tracemalloc
from collections import defaultdict
from typing import Any

import pytest
from hypothesis import is_hypothesis_test, settings

from faunadb.server.process.memory import GC_THRESHOLDS
from support.effort import EFFORT, examples, sample
from support.failures import contained_failures  # noqa: F401 - applies to every test

settings.register_profile(
    "effort", deadline=None, derandomize=EFFORT != "large", max_examples=examples(100)
)
if settings.get_current_profile_name() == "default":
    settings.load_profile("effort")
gc.set_threshold(*GC_THRESHOLDS)  # The tests allocate as much as a member does.


def pytest_configure() -> None:
    """Let the tests interrupt their programs, which would inherit a background job's SIG_IGN."""
    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark a test as generated if it has the parameter `seed` or uses Hypothesis."""
    if isinstance(item, pytest.Function) and (
        "seed" in item.fixturenames or is_hypothesis_test(item.obj)
    ):
        item.add_marker(pytest.mark.generated)


@pytest.hookimpl(trylast=True)  # after the selection by marker
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """At the small effort, keep only some cases of each function with the marker `sampled`."""
    tables = defaultdict(list)
    for item in items:
        if marker := item.get_closest_marker("sampled"):
            tables[item.nodeid.partition("[")[0], marker.args[0]].append(item)
    left_out = set()
    for (_, count), cases in tables.items():
        left_out |= set(cases) - set(sample(cases, count))
    config.hook.pytest_deselected(items=list(left_out))
    items[:] = [item for item in items if item not in left_out]


def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker("needs_linux") and platform.system() != "Linux":
        pytest.skip("needs Linux")


def pytest_collection_finish() -> None:
    """Exempt the modules and the collected tests from garbage collection.

    They are millions of objects, which every full collection during a test would otherwise visit.
    """
    gc.freeze()


def _keep_coverage_out_of_measurements(tool: Any) -> None:
    """Postpone SlipCover's removal of its probes while a test counts memory, objects or calls.

    The removal allocates several MiB, and leaves a reference cycle with the running frames.
    """
    remove_probes = tool.deinstrument_seen

    def remove_unless_measuring(self: Any) -> None:
        if gc.isenabled() and not (tracemalloc.is_tracing() or sys.getprofile() or sys.gettrace()):
            remove_probes(self)

    tool.deinstrument_seen = remove_unless_measuring


if hasattr(_tool := getattr(sys.modules.get("slipcover"), "Slipcover", None), "deinstrument_seen"):
    _keep_coverage_out_of_measurements(_tool)
