"""Tests for the CPU affinity of query worker processes."""

import pytest

from faunadb.node.workers.pool import worker_cpus


@pytest.mark.parametrize(
    ("member", "workers"),
    [({0}, {0}), ({3}, {3}), ({0, 1}, {1}), ({2, 5, 7}, {5, 7})],
)
def test_workers_avoid_first_cpu_unless_it_is_the_only_one(
    member: set[int], workers: set[int]
) -> None:
    assert workers == worker_cpus(member)
