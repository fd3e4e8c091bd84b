"""The start of all worker processes of a cluster, before its memory is observed.

A member starts a further worker when jobs first overlap, which can be at any time, and then keeps
it. That adds about 40 MiB in one step, which a comparison of two periods would take for a leak.
"""

from concurrent.futures import ThreadPoolExecutor

from devcluster.commands import run, wait_for
from devcluster.deploy import Database
from soak.counters import metric_totals
from soak.mix import command_line
from support.e2e.services import member_metrics

LONG_QUERY = "Set.sequence(0, 1000000).fold(0, (sum, n) => (sum + n) % 1000)"


def start_workers(site: Database) -> None:
    """Run long queries on each member in turn, until all of its workers have been busy at once."""
    for pod, endpoint in zip(site.pods(), site.endpoints(), strict=True):
        _occupy_workers(site, pod["metadata"]["name"], endpoint)


def _occupy_workers(site: Database, pod: str, endpoint: str) -> None:
    def gauge(name: str) -> int:
        return int(metric_totals(member_metrics(site, pod))[name])

    limit = gauge("faunadb_workers_limit")
    command = (*command_line(site, "shell", "--timeout=2m", LONG_QUERY), f"--endpoint={endpoint}")
    with ThreadPoolExecutor(limit) as pool:
        queries = [pool.submit(run, *command, seconds_max=180) for _ in range(limit)]
        wait_for(
            f"all workers of {pod}", lambda: gauge("faunadb_workers_busy") == limit, seconds_max=60
        )
    for query in queries:
        query.result()
