"""The means of the runs of `bench.scaling`, and the tables that `bench.sizing_report` publishes."""

import json
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

from faunadb.cli.workload.orders import Orders
from faunadb.cli.workload.teams import Teams

RESULTS = Path(__file__).parent / "results" / "scaling.json"
TITLES = {
    "pages": "Pages of 20 rows",
    "teams": "`teams`",
    "logins": "Logins",
    "orders-low": "`orders`, a warehouse for each client",
    "orders-high": "`orders`, one warehouse",
}
WRITE_SHARES = {  # of the workloads whose throughput is estimated
    "pages": 0.0,
    "teams": sum(Teams.weights[each] for each in ("log_in", "open_issue", "vote")) / 100,
    "orders-low": sum(Orders.weights[each] for each in ("new_order", "payment", "delivery")) / 100,
}
ESTIMATED_SIZES = (9, 15, 31)
Row = Sequence[str]
Record = Mapping[str, Any]  # the content of a result file


class Side(NamedTuple):
    """The size of one cluster in a comparison, and whether it runs the baseline."""

    members: int
    millicores: int
    is_baseline: bool = False


class Mean(NamedTuple):
    """The mean of some runs. `member_cpu_ms` is for one transaction, and begins with the leader."""

    per_second: float
    member_cpu_ms: list[float]
    generator_cores: float


Means = Mapping[tuple[str, Side], Mean]


def read() -> Record:
    """Return the published results."""
    record: Record = json.loads(RESULTS.read_text())
    return record


def means(runs: Sequence[Mapping[str, Any]]) -> Means:
    """Return the mean for each workload and side, in the order of the runs."""
    groups: dict[tuple[str, Side], list[Mapping[str, Any]]] = {}
    for run in runs:
        side = Side(run["members"], run["millicores"], run["is_baseline"])
        groups.setdefault((run["workload"], side), []).append(run)
    found = {}
    for key, group in groups.items():
        per_second = fmean(run["per_second"] for run in group)
        cores = map(fmean, zip(*(run["member_cores"] for run in group), strict=True))
        cpu_ms = [1000 * each / per_second for each in cores]
        found[key] = Mean(per_second, cpu_ms, fmean(run["generator_cores"] for run in group))
    return found


def sizes(found: Means) -> list[Side]:
    """Return the sides on which the applications ran, without the baseline."""
    return [side for name, side in found if name == "teams" and not side.is_baseline]


def tables(record: Record) -> list[Iterator[Row]]:
    """Return the tables for a result file, which must have all workloads."""
    found = means(record["runs"])
    sides = sizes(found)
    return [_members(found, sides), _estimates(found, sides), _conditions(record)]


def _members(found: Means, sides: Sequence[Side]) -> Iterator[Row]:
    yield "Workload", "Members", "Per second", "Gain", "Leader, CPU ms", "Each follower, CPU ms"
    for name, title in TITLES.items():
        for side in sides:
            mean = found[name, side]
            leader_ms, *followers_ms = mean.member_cpu_ms
            yield (
                title,
                str(side.members),
                f"{mean.per_second:.1f}",
                f"{mean.per_second / found[name, sides[0]].per_second:.1f}",
                f"{leader_ms:.1f}",
                f"{fmean(followers_ms):.1f}" if followers_ms else "",
            )


def _estimates(found: Means, sides: Sequence[Side]) -> Iterator[Row]:
    """Extend the largest size. The limit is either the leader or the sum of all quotas."""
    smaller, largest = sides[-2:]
    less_ms, more_ms = (found["replication", side].member_cpu_ms[0] for side in sides[-2:])
    follower_ms = max(0.0, more_ms - less_ms) / (largest.members - smaller.members)
    columns = (f"{size} members" for size in ESTIMATED_SIZES)
    yield "Estimated gain", *columns, f"Limit with {ESTIMATED_SIZES[-1]}"
    for name, write_share in WRITE_SHARES.items():
        total_ms = sum(found[name, largest].member_cpu_ms)
        leader_ms = found[name if write_share else "read-points", largest].member_cpu_ms[0]
        gains = []
        for size in ESTIMATED_SIZES:
            replication_ms = write_share * follower_ms * (size - largest.members)
            limits_ms = {"The leader": leader_ms + replication_ms, "All members": total_ms / size}
            limit = max(limits_ms, key=limits_ms.__getitem__)
            per_second = largest.millicores / limits_ms[limit]
            gains.append(f"{per_second / found[name, sides[0]].per_second:.1f}")
        yield TITLES[name], *gains, limit


def _conditions(record: Record) -> Iterator[Row]:
    runs = record["runs"]
    yield "Measured commit", "Quota", "Each run", "Cores used by other programs", "Failures"
    yield (
        f"`{record['commit']}`",
        f"{runs[0]['millicores']}m",
        f"{record['seconds']:g} s",
        f"{fmean(run['other_cores'] for run in runs):.2f} of {record['processors']}",
        str(sum(sum(run["errors"].values()) for run in runs)),
    )
