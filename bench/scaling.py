"""Benchmark of the throughput that further members and cores add.

    make bench NAME=scaling ARGS="[WORKLOAD ...] [--members 1 3 5] [--baseline DIRECTORY]"

    teams         the issue tracker of `faunadb workload`, without its live queries
    logins        a login with a password, and one query with the new token, at 3/4 of the quota
    pages         a user's page of 20 issues with their authors
    orders-low    order entry with a warehouse for each client
    orders-high   order entry with one warehouse for all clients
    cores         `pages` on one member, with a quota of one core and of two

Each member has a CPU quota of its own, which needs root. The load generator is outside the quotas,
and chooses the members as `faunadb workload` does. All clusters stay up, and one has clients at a
time. The baseline is another checkout, which runs only in the last size. To update the manual:

    make bench NAME=scaling ARGS="--output bench/results/scaling.json"
    make bench NAME=tables

Note: the quota has a period of 10 ms, so a member behaves like one with a slow core. With the
period of Kubernetes, 100 ms, the pauses of a small quota would dominate the results.
"""

import argparse
import asyncio
import json
import time
from collections import Counter, deque
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager
from copy import copy
from functools import partial
from itertools import cycle
from pathlib import Path
from random import Random
from typing import NamedTuple

import uvloop
from bench.compare import results
from bench.compare.measure import Row, cpu_s
from bench.compare.orders.terminals import WAREHOUSES, Terminal
from bench.compare.other_load import recording_other_load
from bench.compare.systems import environment_of, is_listening, verify_checkout
from bench.tables.scaling import Side, means

from devcluster.providers.local import cgroups
from faunadb.cli.connection import Connection
from faunadb.cli.workload.application import Application
from faunadb.cli.workload.client import QueryFailed, open_client
from faunadb.cli.workload.database import prepare_database
from faunadb.cli.workload.teams import Teams
from support.process.cluster import SECRET, Cluster, cluster, wait_until
from support.process.memory_limit import cpu_limit, own_cpu_weight

CPU_WEIGHT = 8  # against other programs on the machine
PAGE_ROWS = 20
WARM_UP_S = 1.0  # without the quota, which fills the caches, and again with it


class Tracker(Teams):
    """The application `teams` with one more transaction, and without live queries."""

    @classmethod
    def source(cls, file: str) -> str:
        return Teams.source(file)

    async def page(self) -> None:
        _, token, team = self._session()
        page = await self.call("browse", token, t=team, size=PAGE_ROWS)
        self.expect("pages", f"team {team}", PAGE_ROWS, len(page["data"]))

    async def check_run(self) -> None:
        await Application.check_run(self)


class Workload(NamedTuple):
    """The transactions with their weights. The clients of `orders` share `homes` warehouses."""

    application: type[Application]
    weights: Mapping[str, int]
    clients: int
    homes: int = 0
    quota_share: float = 1.0
    time_factor: float = 1.0  # for slow transactions, of which a run would count too few


WORKLOADS = {
    "teams": Workload(Tracker, Teams.weights, 32),
    # The workers of all members avoid one core of the machine, and must fit on the others.
    "logins": Workload(Tracker, {"log_in": 1}, 15, quota_share=0.75, time_factor=2.5),
    "pages": Workload(Tracker, {"page": 1}, 32),
    "orders-low": Workload(Terminal, Terminal.weights, WAREHOUSES, homes=WAREHOUSES),
    "orders-high": Workload(Terminal, Terminal.weights, WAREHOUSES, homes=1),
    "cores": Workload(Tracker, {"page": 1}, 16),
}
SCALES = {Tracker: 1, Terminal: WAREHOUSES}


class Deployment:
    """A running cluster, the cgroups of its members, and the applications that it has loaded."""

    def __init__(self, side: Side, members: Cluster, groups: Sequence[str]) -> None:
        self.side = side
        self.members = members
        self.applications: dict[type[Application], Application] = {}
        self._groups = groups

    def form(self) -> None:
        """Form the cluster. The wait for its ports costs much less than polling its status."""
        for member in self.members.members:
            wait_until(partial(is_listening, member.address), "the member listens")
        self.members.form()

    def limit(self, millicores: int) -> None:
        """Set the quota of each member. 0 removes it."""
        for group in self._groups:
            cgroups.limit(group, millicores / 1000)


@contextmanager
def started(side: Side, checkout: Path) -> Iterator[Deployment]:
    """Start the members within their quotas, from which they derive their own limits."""
    with ExitStack() as stack:
        limits = [
            stack.enter_context(cpu_limit(side.millicores / 1000)) for _ in range(side.members)
        ]
        programs = {n: each.program_with_cpu_weight(CPU_WEIGHT) for n, each in enumerate(limits, 1)}
        environments = dict.fromkeys(programs, environment_of(checkout))
        members = stack.enter_context(
            cluster(side.members, formed=False, programs=programs, environments=environments)
        )
        yield Deployment(side, members, [each.path.name for each in limits])


@asynccontextmanager
async def loaded(
    members: Cluster, kind: type[Application], database: str = ""
) -> AsyncIterator[Application]:
    """Load an application's data, by default into a database with its name.

    Raises `AssertionError` if the block breaks an invariant.
    """
    root = Connection(members.leader().address.endpoint, SECRET)
    schema = {f"{kind.name}.fsl": kind.source("schema.fsl")}
    secret = await asyncio.to_thread(prepare_database, root, database or kind.name, schema)
    async with open_client(root, secret) as client:
        application = kind(client, SCALES[kind], Random(0))
        await application.start()
        yield application
        await application.check_run()
        await application.check_data()
    broken = {name: check.example for name, check in application.checks.items() if check.violations}
    assert not broken, f"invariants do not hold: {broken}"


@asynccontextmanager
async def running(application: Application, workload: Workload) -> AsyncIterator[Counter[str]]:
    """Run the clients in a closed loop, and count their outcomes: "" or an error code.

    The transactions are dealt from a shuffled deck, which keeps their shares in a short run.
    """
    deck = [name for name, weight in workload.weights.items() for _ in range(weight)]
    names = cycle(application.random.sample(deck, len(deck)))
    outcomes = Counter[str]()
    stopped = asyncio.Event()

    async def run_client(number: int) -> None:
        own = copy(application)
        if isinstance(own, Terminal):
            own.home = number % workload.homes
        while not stopped.is_set():
            try:
                await getattr(own, next(names))()
            except QueryFailed as error:
                outcomes["" if error.code == "abort" else error.code] += 1
            else:
                outcomes[""] += 1

    async with asyncio.TaskGroup() as group:
        for number in range(workload.clients):
            group.create_task(run_client(number))
        yield outcomes
        stopped.set()


async def measure(deployment: Deployment, name: str, settle_s: float, seconds: float) -> Row:
    """Run a workload once. `member_cores` begins with the leader, and includes the workers."""
    workload = WORKLOADS[name]
    members = deployment.members
    leader = members.leader()
    term = leader.status()["term"]
    ordered = [leader, *members.followers()]
    pids = [member.pid for member in ordered]
    application = deployment.applications[workload.application]
    application.client.endpoints = deque(member.address.endpoint for member in ordered)
    is_balanced = len(ordered) > 1 and not deployment.side.is_baseline
    row: Row = {"workload": name, **deployment.side._asdict()}
    async with running(application, workload) as outcomes:
        await asyncio.sleep(WARM_UP_S)
        deployment.limit(round(workload.quota_share * deployment.side.millicores))
        await asyncio.sleep(WARM_UP_S + (settle_s if is_balanced else 0))
        with recording_other_load(row):
            before_s = [time.process_time(), *map(cpu_s, pids)]
            earlier = outcomes[""]
            began_s = time.monotonic()
            await asyncio.sleep(workload.time_factor * seconds)
            elapsed_s = time.monotonic() - began_s
            row["per_second"] = round((outcomes[""] - earlier) / elapsed_s, 1)
            after_s = [time.process_time(), *map(cpu_s, pids)]
        deployment.limit(0)
        if is_balanced:
            row["leader_weight"] = leader.metric("faunadb_leader_weight")
    cores = [round((b - a) / elapsed_s, 3) for a, b in zip(before_s, after_s, strict=True)]
    return row | {
        "generator_cores": cores[0],
        "member_cores": cores[1:],
        "errors": {code: count for code, count in outcomes.items() if code},
        "elections": members.leader().status()["term"] - term,
    }


def sides_of(name: str, options: argparse.Namespace) -> list[Side]:
    sides = [Side(count, options.millicores) for count in options.members]
    if name == "cores":
        sides = [Side(1, 1000), Side(1, 2000)]
    return [*sides, sides[-1]._replace(is_baseline=True)] if options.baseline else sides


async def measure_all(options: argparse.Namespace) -> list[Row]:
    """Prepare all clusters, and then let the sides of each workload take turns."""
    plan = [(name, side) for name in options.workloads for side in sides_of(name, options)]
    rows = []
    async with AsyncExitStack() as stack:
        deployments = {
            side: stack.enter_context(
                started(side, options.baseline if side.is_baseline else results.ROOT)
            )
            for side in dict.fromkeys(side for _, side in plan)
        }

        async def prepare(deployment: Deployment) -> None:
            await asyncio.to_thread(deployment.form)
            deployment.limit(0)
            for name, side in plan:
                kind = WORKLOADS[name].application
                if side == deployment.side and kind not in deployment.applications:
                    context = loaded(deployment.members, kind)
                    deployment.applications[kind] = await stack.enter_async_context(context)

        await asyncio.gather(*map(prepare, deployments.values()))
        for number in range(options.rounds):
            for name, side in plan[:: -1 if number % 2 else 1]:
                rows.append(await measure(deployments[side], name, options.settle, options.seconds))
                print(json.dumps(rows[-1]), flush=True)
    return rows


def summary(rows: Sequence[Row]) -> Iterator[str]:
    """Yield the means of each side, and its throughput relative to the first of its workload."""
    first: dict[str, float] = {}
    for (name, side), mean in means(rows).items():
        ratio = mean.per_second / first.setdefault(name, mean.per_second)
        yield (
            f"{name:12}{side.members} x {side.millicores}m {'baseline' * side.is_baseline:9}"
            f"{mean.per_second:7.1f}/s {ratio:5.2f}  generator: {mean.generator_cores:.2f} cores"
            f"  CPU ms: {' '.join(f'{each:.2f}' for each in mean.member_cpu_ms)}"
        )


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("workloads", nargs="*", metavar="WORKLOAD", default=list(WORKLOADS), help="default: all")
    add("--members", type=int, nargs="+", default=[1, 3, 5], help="the sizes of the clusters")
    add("--millicores", type=int, default=250, help="the quota of each member")
    add("--baseline", type=lambda text: Path(text).resolve(), help="another checkout")
    add("--rounds", type=int, default=2)
    add("--settle", type=float, default=3, help="the seconds for clients to leave a busy leader")
    add("--seconds", type=float, default=4, help="the length of each measurement")
    add("--output", type=Path, help="a file for the results")
    options = parser.parse_args()
    if unknown := set(options.workloads) - WORKLOADS.keys():
        parser.error(f"there is no workload {min(unknown)}. Choose from {', '.join(WORKLOADS)}.")
    for checkout in filter(None, (results.ROOT, options.baseline)):
        verify_checkout(checkout)
    record = {
        **results.origin(),
        "baseline": options.baseline and results.commit_of(options.baseline),
        "seconds": options.seconds,
    }
    with own_cpu_weight(CPU_WEIGHT):
        rows = uvloop.run(measure_all(options))
    print(*summary(rows), sep="\n")
    if options.output:
        options.output.write_text(json.dumps(record | {"runs": rows}, indent=1) + "\n")


if __name__ == "__main__":
    main()
