"""Fixtures that provide a Kubernetes cluster, and hooks that collect its logs on failure."""

import glob
import secrets
from collections.abc import Iterator
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.cluster import Cluster
from devcluster.deploy import Database
from kind_test_helpers.cluster_lock import pytest_runtest_protocol
from kind_test_helpers.fixture import (
    kubernetes,
    namespace,
    pytest_runtest_call,
    pytest_runtest_makereport,
)
from support.e2e.members import Members
from support.process.failure_logs import new_failures, watch_log

__all__ = [
    "installed",
    "kubernetes",
    "members",
    "namespace",
    "pytest_runtest_call",
    "pytest_runtest_makereport",
    "pytest_runtest_protocol",
    "shared",
]

SHARED = f"shared-{secrets.token_hex(3)}"  # An earlier session's namespace may be terminating.


@pytest.hookimpl(tryfirst=True)  # before the selection by marker
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Start the shared Kubernetes, and then the shared FaunaCluster, as late as possible.

    Both run until the session ends, and use CPU time even when they are idle. The tests of the
    shared FaunaCluster run alone, because some of them stop its members.
    """

    def shared_fixtures(item: pytest.Item) -> list[bool]:
        return [name in getattr(item, "fixturenames", ()) for name in ("kubernetes", "shared")]

    items.sort(key=shared_fixtures)
    for item in items:
        if "shared" in getattr(item, "fixturenames", ()):
            item.add_marker(pytest.mark.alone)


@pytest.fixture(autouse=True)
def _search_pod_logs(
    request: pytest.FixtureRequest, contained_failures: list[tuple[str, str]]
) -> Iterator[None]:
    """Report the contained failures of the test's remaining pods, if the nodes are local."""
    names = request.fixturenames
    nodes = request.getfixturevalue("kubernetes").logs if "kubernetes" in names else None
    namespaces = [SHARED] if "shared" in names else []
    if "namespace" in names:
        namespaces.append(request.getfixturevalue("namespace"))  # now deleted after this fixture
    yield
    if nodes is not None:
        for name in namespaces:
            # Unlike `Path.glob`, this tolerates a pod that is removed meanwhile.
            for log in glob.glob(f"{nodes}/*/pods/{name}_*/*/*.log"):  # noqa: PTH207
                watch_log(Path(log))
        contained_failures += new_failures()


@pytest.fixture
def installed(kubernetes: Cluster, namespace: str) -> Database:
    """A namespace with its own operator, and a handle for a FaunaCluster not yet created."""
    deploy.install_operator(kubernetes, namespace, replicas=1)
    return Database(kubernetes, namespace)


@pytest.fixture(scope="session")
def shared(kubernetes: Cluster) -> Iterator[Members]:
    """A three-member cluster shared by all tests that leave it healthy."""
    kubernetes.make_namespace(SHARED)
    deploy.install_operator(kubernetes, SHARED)
    database = Database(kubernetes, SHARED)
    database.create(deploy.manifest(kubernetes))
    print(f"\n{database.await_ready():.1f} s from apply to Ready")
    yield Members(database)
    kubernetes.kubectl("delete", "namespace", SHARED, "--wait=false")


@pytest.fixture
def members(shared: Members) -> Iterator[Members]:
    """The shared cluster, checked to be healthy before and after the test."""
    shared.await_healthy()
    yield shared
    shared.await_healthy()
