"""Tests of the lock on the shared cluster, and of the cluster's removal. They start no cluster."""

import contextlib
import fcntl
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import Mock

import pytest

from devcluster.commands import wait_for
from kind_test_helpers import cluster_lock as locking
from kind_test_helpers import fixture

pytest_plugins = ("pytester",)

TESTS = """
import pytest
pytestmark = pytest.mark.e2e

@pytest.fixture(scope={scope!r})
def objects():
    print("<setup>")
    yield
    print("<teardown>")

def test_1(objects): print("<1>")
def test_2(): print("<2>")
@pytest.mark.alone
def test_3(): print("<3>")
@pytest.mark.alone
def test_4(): print("<4>")
"""


@pytest.fixture(autouse=True)
def _run_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FAUNA_RUN", str(tmp_path))


def is_locked(path: Path, kind: int = fcntl.LOCK_SH) -> bool:
    with path.open("w") as file:
        try:
            fcntl.flock(file, kind | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


@pytest.mark.parametrize("is_exclusive", [False, True])
def test_only_shared_holders_overlap(tmp_path: Path, is_exclusive: bool) -> None:
    with locking.cluster_lock(is_exclusive=is_exclusive):
        assert is_exclusive == is_locked(tmp_path / "test.lock")
        assert is_locked(tmp_path / "test.lock", fcntl.LOCK_EX)
        assert not is_locked(tmp_path / "test.queue")


def test_later_test_does_not_overtake_one_that_waits_to_run_alone(tmp_path: Path) -> None:
    order = []

    def run(name: str) -> None:
        with locking.cluster_lock(is_exclusive=name == "alone"):
            order.append(name)

    with ThreadPoolExecutor(2) as pool, locking.cluster_lock(is_exclusive=False):
        pool.submit(run, "alone")
        wait_for("the waiting test", lambda: is_locked(tmp_path / "test.queue"), seconds_max=60)
        wait_for("the later test", pool.submit(run, "later").running, seconds_max=60)
        order.append("first")

    assert ["first", "alone", "later"] == order


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("scope", "markers", "expected"),
    [
        ("function", "e2e", "shared setup 1 teardown free shared 2 free exclusive 3 4 free"),
        ("module", "e2e", "exclusive setup 1 2 3 4 teardown free"),
        ("module", "not alone", "shared setup 1 2 teardown free"),
    ],
)
def test_lock_is_held_while_the_objects_of_a_test_exist(
    pytester: pytest.Pytester,
    monkeypatch: pytest.MonkeyPatch,
    *,
    scope: str,
    markers: str,
    expected: str,
) -> None:
    @contextlib.contextmanager
    def lock(*, is_exclusive: bool) -> Iterator[None]:
        print("<exclusive>" if is_exclusive else "<shared>")
        yield
        print("<free>")

    monkeypatch.setattr(locking, "cluster_lock", lock)
    pytester.makeini("[pytest]\nmarkers =\n e2e\n alone")
    pytester.makeconftest("from kind_test_helpers.cluster_lock import pytest_runtest_protocol")
    pytester.makepyfile(TESTS.format(scope=scope))

    result = pytester.runpytest("-s", "--disable-plugin-autoload", "-m", markers)

    assert expected.split() == re.findall(r"<(\w+)>", result.stdout.str())


def test_cluster_is_removed_only_if_it_is_neither_used_nor_kept(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(fixture, "lifecycle", lifecycle := Mock())
    monkeypatch.setattr(fixture, "deploy", Mock())
    monkeypatch.setattr(fixture, "held", contextlib.nullcontext)
    monkeypatch.setenv(fixture.KEEP, "1")
    with fixture.shared_cluster():
        pass
    with fixture.shared_cluster():
        monkeypatch.delenv(fixture.KEEP)
        fixture.remove_unused_cluster()
        assert 0 == lifecycle.down.call_count

    assert 1 == lifecycle.down.call_count
