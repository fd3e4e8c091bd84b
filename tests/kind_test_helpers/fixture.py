"""The pytest fixtures that provide a Kubernetes cluster.

`kubernetes` is a six-node cluster that the whole session shares. `namespace` is a new namespace
with the restricted Pod Security Standard. When a test fails, objects, events and logs are saved in
`.run/failures/TEST/`. `FAUNA_KEEP_CLUSTER=1` keeps the cluster for the next session, and `make
down` removes it.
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
    """A real six-node cluster. The test fails, and is not skipped, if none is available."""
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
    """The name of a namespace that only this test uses."""
    name = f"test-{secrets.token_hex(3)}"
    kubernetes.make_namespace(name)
    yield name
    kubernetes.kubectl("delete", "namespace", name, "--wait=false")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """Skip a test whose fault the provider cannot inject. The local provider never skips."""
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
    """Save the cluster's state while the failed test's objects still exist."""
    report = yield
    funcargs = getattr(item, "funcargs", {})
    if report.failed and report.when == "call" and "kubernetes" in funcargs:
        folder = run_folder() / "failures" / re.sub(r"[^\w.-]+", "-", item.name)
        funcargs["kubernetes"].collect(folder)
        say(f"objects, events and logs of the failure: {folder}")
    return report
