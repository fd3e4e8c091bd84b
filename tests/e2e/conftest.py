"""Every test here gets its Kubernetes from these fixtures, and its logs when it fails."""

from collections.abc import Iterator

import pytest

from devcluster import deploy
from devcluster.cluster import Cluster
from devcluster.deploy import Database
from kind_test_helpers.fixture import (
    kubernetes,
    namespace,
    pytest_runtest_call,
    pytest_runtest_makereport,
)
from support.e2e.members import Members

__all__ = [
    "installed",
    "kubernetes",
    "members",
    "namespace",
    "pytest_runtest_call",
    "pytest_runtest_makereport",
    "shared",
]

SHARED = "shared"


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Begin with the tests that start clusters of their own, while there is no shared one."""
    items.sort(key=lambda item: "kubernetes" in getattr(item, "fixturenames", ()))


@pytest.fixture
def installed(kubernetes: Cluster, namespace: str) -> Database:
    """A namespace with an operator of its own, and the name of a database that is not there."""
    deploy.install_operator(kubernetes, namespace, replicas=1)
    return Database(kubernetes, namespace)


@pytest.fixture(scope="session")
def shared(kubernetes: Cluster) -> Members:
    """Three members that all tests use which leave them whole."""
    kubernetes.make_namespace(SHARED)
    deploy.install_operator(kubernetes, SHARED)
    database = Database(kubernetes, SHARED)
    if not deploy.exists(kubernetes, database.path):
        database.create(deploy.manifest(kubernetes))
    print(f"\n{database.await_ready():.1f} s from apply to Ready")
    return Members(database)


@pytest.fixture
def members(shared: Members) -> Iterator[Members]:
    """The shared members, whole."""
    shared.await_whole()
    yield shared
    shared.await_whole()
