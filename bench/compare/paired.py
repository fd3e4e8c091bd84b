"""Ratios of this checkout to a baseline, etcd and MongoDB, from short runs that take turns.

    make bench NAME=compare.paired ARGS="BASELINE [--rounds 5] [--seconds 1.5] [--only WORKLOAD]"

All clusters stay up, and one has clients at a time. Each ratio is the median of the ratios within a
round, so a slow period of the machine affects both sides. Nothing is saved.

After `make dev` in BASELINE, its members run with its own Python and libraries.
"""

import argparse
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path
from statistics import median

from bench.compare import recovery, results, workloads
from bench.compare.measure import Meter, Row
from bench.compare.orders.measure import CONTENTION, order_entry
from bench.compare.parts import BASELINE, INDEX_QUERIES, Settings
from bench.compare.systems import verify_checkout

OURS = "faunadb"
SMALL = {  # the systems for each workload and number of clients
    ("read", 1): (BASELINE, OURS),
    ("read", 64): (BASELINE, OURS, "etcd"),
    ("create", 1): (BASELINE, OURS),
    ("create", 64): (BASELINE, OURS, "etcd", "mongodb"),
}
FIGURES = ("cpu_us", "leader_cpu_us", "per_second")
LOADED_DOCUMENTS = 10_000  # in each round
BACKED_UP = (recovery.Dataset("small", 50_000), recovery.Dataset("large", 5000))
SCANS = ("count", "filtered-scan", "top-10", "grouped-sum", "array-filter")


def compare(title: str, sides: Mapping[str, Callable[[], Iterable[Row]]], rounds: int) -> None:
    """Run the sides in alternating order, and print our ratios to the others for each workload."""
    rows: dict[str, dict[str, list[Row]]] = {}
    for number in range(rounds):
        for name in list(sides)[:: -1 if number % 2 else 1]:
            for row in sides[name]():
                rows.setdefault(row["workload"], {}).setdefault(name, []).append(row)
                if row["errors"]:
                    print(f"INVALID: {row['workload']} on {name}: {row['first_error']}")
    for workload, by_name in rows.items():
        ours = by_name.pop(OURS)
        for name, theirs in by_name.items():
            print(f"{workload}{title}, against {name}")
            for key in filter(ours[0].__contains__, FIGURES):
                _print_ratio(key, [row[key] for row in ours], [row[key] for row in theirs])


def _print_ratio(key: str, ours: list[float], theirs: list[float]) -> None:
    ratios = [a / b for a, b in zip(ours, theirs, strict=True)]
    figures = f"{median(ours):,.0f} / {median(theirs):,.0f}"
    spread = f"({min(ratios):.2f} to {max(ratios):.2f})"
    print(f"  {key:14} {median(ratios):.2f} {spread}  {figures}", flush=True)


def _one[**P](
    measure: Callable[P, Row], *args: P.args, **kwargs: P.kwargs
) -> Callable[[], list[Row]]:
    return lambda: [measure(*args, **kwargs)]


def small(settings: Settings, only: str | None) -> None:
    """Compare the reads, the creates and the order entry of three members."""
    with ExitStack() as stack:

        @cache
        def meter(name: str) -> Meter:
            found = settings.meter(stack.enter_context(settings.start(name, 3)), settings.documents)
            found.load("Item")
            return found

        for (workload, clients), names in SMALL.items():
            if only in (None, workload):
                sides = {name: _one(meter(name).run, workload, clients) for name in names}
                compare(f", clients: {clients}", sides, settings.rounds)
        if only in (None, "orders"):
            entries = {
                name: stack.enter_context(order_entry(meter(name))) for name in settings.checkouts
            }
            for workload in CONTENTION:
                sides = {name: _one(measure, workload) for name, measure in entries.items()}
                compare("", sides, settings.rounds)


def scans(settings: Settings) -> None:
    """Compare the queries on a large collection of one member, and then a bulk load."""
    with ExitStack() as stack:
        systems = {
            name: stack.enter_context(settings.start(name, 1)) for name in settings.checkouts
        }
        meters = {name: settings.meter(systems[name], settings.large_documents) for name in systems}
        for meter in meters.values():
            meter.load("Item", "User")
        for workload in (*SCANS, *INDEX_QUERIES):
            sides = {name: _one(meter.run, workload, 1) for name, meter in meters.items()}
            compare("", sides, settings.rounds)
        items = [workloads.item(workloads.FIRST_KEY + n) for n in range(LOADED_DOCUMENTS)]
        sides = {
            name: _one(
                settings.meter(system, len(items)).once,
                "bulk-load",
                partial(system.load, "Item", items, ids=False),
            )
            for name, system in systems.items()
        }
        compare("", sides, settings.rounds)


def backups(settings: Settings) -> None:
    """Compare a backup, a restore and a new replica. Each round loads its documents again."""
    for data in BACKED_UP:
        sides = {
            name: partial(recovery.of_faunadb, checkout, data)
            for name, checkout in settings.checkouts.items()
        }
        compare("", sides, settings.rounds)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("baseline", type=Path, help="another checkout of this database")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1.5, help="length of each run")
    parser.add_argument("--only", choices=("read", "create", "orders", "scans", "backups"))
    options = parser.parse_args()
    checkouts = {BASELINE: options.baseline.resolve(), OURS: results.ROOT}
    settings = Settings(checkouts, rounds=options.rounds, seconds=options.seconds)
    for checkout in checkouts.values():
        verify_checkout(checkout)
    small(settings, options.only)
    if options.only in (None, "scans"):
        scans(settings)
    if options.only in (None, "backups"):
        backups(settings)


if __name__ == "__main__":
    main()
