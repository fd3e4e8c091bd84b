"""Shared fixtures for the tests that run real member processes."""

from collections.abc import Iterator

import pytest

from devcluster.debian import install_if_permitted
from devcluster.tool_versions import TEST_PACKAGES
from support.process.cluster import Cluster, cluster


@pytest.fixture(scope="session", autouse=True)
def debian_packages() -> None:
    """Install missing system packages, such as gcc for the shims and curl for the docs."""
    install_if_permitted(TEST_PACKAGES)


@pytest.fixture(scope="module")
def shared_cluster() -> Iterator[Cluster]:
    """Three voters, shared by a module. Each test must leave them running and caught up."""
    with cluster(3) as members:
        yield members
