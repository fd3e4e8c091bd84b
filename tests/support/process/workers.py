"""A check that a test's queries reach the worker processes, and do not fit the event loop."""

from collections.abc import Iterator
from contextlib import contextmanager

from support.process.cluster import MemberProcess


@contextmanager
def using_workers(*members: MemberProcess, jobs_min: int = 1) -> Iterator[None]:
    """Assert that the members together start at least `jobs_min` jobs during the block."""

    def jobs_count() -> float:
        return sum(each.metric("faunadb_worker_queue_wait_seconds_count") for each in members)

    before = jobs_count()
    yield
    started = jobs_count() - before
    assert started >= jobs_min, f"the workers started {started:.0f} jobs, and not {jobs_min}"
