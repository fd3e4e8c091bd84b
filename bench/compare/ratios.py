"""The figures of this database divided by those of the other systems, for developers.

    make bench NAME=compare.ratios ARGS="[FILE]"

A run prints the same at its end. Unlike the manual, it includes the baseline, and accepts any
results.
"""

import sys
from collections.abc import Iterator
from pathlib import Path

from bench.compare import results
from bench.compare.figures import (
    APPLICATIONS,
    BASIC,
    LARGE,
    LOADING,
    MONGODB,
    ORDERS,
    PAGES,
    RECOVERY,
    WRITE_COSTS,
    Case,
    Figures,
    ratio,
)
from bench.compare.parts import BASELINE

KEYS = {"cpu_us": "Server CPU time", "leader_cpu_us": "Leader CPU time", "per_second": "Throughput"}
COMPARISONS = (
    ("cpu_us", BASELINE, BASIC + APPLICATIONS + RECOVERY),
    ("per_second", "etcd", BASIC + APPLICATIONS),
    ("cpu_us", "MongoDB", MONGODB),
    ("cpu_us", "MongoDB, majority reads", MONGODB + PAGES),
    ("cpu_us", "PostgreSQL", LARGE + LOADING + RECOVERY),
    *(
        (key, other, ORDERS + PAGES)
        for other in (BASELINE, "MongoDB", "PostgreSQL")
        for key in KEYS
    ),
)


def describe(parts: results.Results) -> str:
    """Return every ratio for which both figures were measured, under a heading for each kind."""
    lines = []
    for heading, ratios in _ratios(Figures(parts)):
        if found := [f"{each:10.4g}  {name}" for name, each in ratios.items() if each is not None]:
            lines += [heading, *found]
    return "\n".join(lines)


def _ratios(figures: Figures) -> Iterator[tuple[str, dict[str, float | None]]]:
    for key, other, cases in COMPARISONS:
        ratios = {case.title: figures.relative(case, key, other) for case in cases}
        yield f"{KEYS[key]} against {other}", ratios

    def own(case: Case, other: Case, key: str) -> float | None:
        return ratio(figures.value(case, "faunadb", key), figures.value(other, "faunadb", key))

    yield (
        "Throughput with 512 clients against 64",
        {
            name: own(Case("basic", name, 512), Case("basic", name, 64), "per_second")
            for name in ("create", "read")
        },
    )
    plain, *others = WRITE_COSTS
    ratios = {case.title: own(case, plain, "cpu_us") for case in others}
    yield "Server CPU time against a create with one index", ratios


if __name__ == "__main__":
    print(describe(results.read(Path(sys.argv[1]) if sys.argv[1:] else results.RESULTS)))
