"""The reader-writer lock that gives a test marked `alone` exclusive use of the shared cluster.

The lock covers a test's setup and teardown, and applies to all processes that share the cluster.
A module with module-scoped fixtures holds it throughout, because their objects outlive each test.
"""

import contextlib
import fcntl
from collections.abc import Generator, Iterator

import pytest

from devcluster.paths import run_folder

EXCLUSIVE = "alone"
_held: dict[str, contextlib.ExitStack] = {}  # this process's lock, by the result of `_holder`


@contextlib.contextmanager
def cluster_lock(*, is_exclusive: bool) -> Iterator[None]:
    """Hold the lock. A process that waits for it blocks later ones, so that it cannot starve."""
    run_folder().mkdir(parents=True, exist_ok=True)
    with (run_folder() / "test.lock").open("w") as lock:
        with (run_folder() / "test.queue").open("w") as queue:
            fcntl.flock(queue, fcntl.LOCK_EX)
            fcntl.flock(lock, fcntl.LOCK_EX if is_exclusive else fcntl.LOCK_SH)
        yield


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(
    item: pytest.Item, nextitem: pytest.Item | None
) -> Generator[None, object, object]:
    """Run an end-to-end test under the lock. After Ctrl-C, the lock lasts for the teardown."""
    holder = _holder(item)
    if holder and not _held:
        _held[holder] = contextlib.ExitStack()
        _held[holder].enter_context(cluster_lock(is_exclusive=holder == EXCLUSIVE))
    result = yield
    if holder and holder != _holder(nextitem):
        _held.pop(holder).close()
    return result


def _holder(item: pytest.Item | None) -> str:
    """Return a name that is equal for tests that keep the lock between them, or "" for no lock."""
    if item is None or not item.get_closest_marker("e2e"):
        return ""
    module = [each for each in item.session.items if each.path == item.path]
    group = module if any(map(_has_module_fixture, module)) else [item]
    return EXCLUSIVE if any(each.get_closest_marker("alone") for each in group) else group[0].nodeid


def _has_module_fixture(item: pytest.Item) -> bool:
    assert isinstance(item, pytest.Function)
    definitions = item._fixtureinfo.name2fixturedefs.values()
    return any(overrides[-1].scope == "module" for overrides in definitions)
