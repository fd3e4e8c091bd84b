"""The means of the runs of `bench.scaling`, and their tables."""

import json
from collections.abc import Iterator, Mapping, Sequence
from statistics import fmean
from typing import Any, NamedTuple

from bench.compare import results
from bench.tables.markdown import Row, table

RESULTS = results.FOLDER / "scaling.json"
TITLES = {
    "pages": "Pages of 20 rows",
    "teams": "`teams`",
    "logins": "Logins",
    "orders-low": "`orders`, a warehouse for each client",
    "orders-high": "`orders`, one warehouse",
}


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


def sections() -> dict[str, str]:
    record = json.loads(RESULTS.read_text())
    runs = record["runs"]
    return {
        "scaling": f"{table(_members(means(runs)), [record])} Each member had a quota of "
        f"{runs[0]['millicores']}m, and each run took {record['seconds']:g} s.\n"
        f"Other programs used {fmean(run['other_cores'] for run in runs):.2f} cores, and "
        f"{sum(sum(run['errors'].values()) for run in runs)} transactions failed."
    }


def _members(found: Means) -> Iterator[Row]:
    sides = [side for name, side in found if name == "teams" and not side.is_baseline]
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
