"""How does a test get a Kubernetes?

Name the fixture `kubernetes` for a cluster of six nodes, shared by the whole session, and
`namespace` for a fresh namespace in it under the restricted standard. When a test that used it
fails, objects, events and logs are written to `.run/failures/TEST/`. `FAUNA_KEEP_CLUSTER=1` leaves
the cluster for the next session, which then finds it; `make down` takes it away.
"""

import os
import re
import secrets
from collections.abc import Generator, Iterator

import pytest

from devcluster.cluster import Cluster
from devcluster.failures import Unavailable
from devcluster.paths import run_folder
from devcluster.progress import say
from devcluster.providers import lifecycle

NODES = 6  # five members and a spare under required anti-affinity
KEEP = "FAUNA_KEEP_CLUSTER"


@pytest.fixture(scope="session")
def kubernetes() -> Iterator[Cluster]:
    """A real cluster of six nodes; fails, never skips, where none can be had."""
    worker = os.environ.get("PYTEST_XDIST_WORKER", "alone")
    folder = run_folder() / f"test-{worker}"
    kept = bool(os.environ.get(KEEP))
    if not kept:
        lifecycle.down(folder)
    try:
        cluster = lifecycle.up(folder, NODES)
    except Unavailable as reason:
        pytest.fail(str(reason), pytrace=False)
    try:
        yield cluster
    finally:
        if not kept:
            lifecycle.down(folder)


@pytest.fixture
def namespace(kubernetes: Cluster) -> Iterator[str]:
    """The name of a namespace of this test's own."""
    name = f"test-{secrets.token_hex(3)}"
    kubernetes.make_namespace(name)
    yield name
    kubernetes.kubectl("delete", "namespace", name, "--wait=false")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """Skip what a cluster of somebody else's kind cannot suffer; one of our own can do all."""
    try:
        return (yield)
    except Unavailable as reason:
        if getattr(item, "funcargs", {})["kubernetes"].provider == "local":
            raise
        pytest.skip(str(reason))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Write down the state of the cluster while the failed test's objects are still there."""
    report = yield
    funcargs = getattr(item, "funcargs", {})
    if report.failed and report.when == "call" and "kubernetes" in funcargs:
        folder = run_folder() / "failures" / re.sub(r"[^\w.-]+", "-", item.name)
        funcargs["kubernetes"].collect(folder)
        say(f"objects, events and logs of the failure: {folder}")
    return report
