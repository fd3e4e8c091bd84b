"""Ratios of this checkout to a baseline, etcd and MongoDB, from short runs that take turns.

    make bench NAME=compare.paired ARGS="BASELINE [--rounds 5] [--seconds 1.5] [--only WORKLOAD]"

All clusters stay up, and one has clients at a time. Each ratio is the median of the ratios within a
round, so a slow period of the machine affects both sides. Nothing is saved.
"""

import argparse
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path
from statistics import median

from bench.compare import results
from bench.compare.measure import Meter, Row
from bench.compare.orders.measure import CONTENTION, order_entry
from bench.compare.parts import BASELINE, Settings
from bench.compare.systems import verify_checkout

OURS = "faunadb"
SMALL = {  # the systems for each workload and number of clients
    ("read", 1): (BASELINE, OURS),
    ("read", 64): (BASELINE, OURS, "etcd"),
    ("create", 1): (BASELINE, OURS),
    ("create", 64): (BASELINE, OURS, "etcd", "mongodb"),
}


def compare(title: str, sides: Mapping[str, Callable[[], Row]], rounds: int) -> None:
    """Run the sides in alternating order, and print our ratio to each of the others."""
    rows: dict[str, list[Row]] = {name: [] for name in sides}
    for number in range(rounds):
        for name in list(sides)[:: -1 if number % 2 else 1]:
            rows[name].append(row := sides[name]())
            if row["errors"]:
                print(f"INVALID: {title} on {name}: {row['first_error']}")
    ours = rows.pop(OURS)
    for name, theirs in rows.items():
        print(f"{title}, against {name}")
        for key in ("cpu_us", "leader_cpu_us", "per_second"):
            ratios = [a[key] / b[key] for a, b in zip(ours, theirs, strict=True)]
            figures = " / ".join(f"{median(r[key] for r in side):,.0f}" for side in (ours, theirs))
            spread = f"({min(ratios):.2f} to {max(ratios):.2f})"
            print(f"  {key:14} {median(ratios):.2f} {spread}  {figures}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("baseline", type=Path, help="another checkout of this database")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1.5, help="length of each run")
    parser.add_argument("--only", choices=("read", "create", "orders"))
    options = parser.parse_args()
    checkouts = {BASELINE: options.baseline.resolve(), OURS: results.ROOT}
    settings = Settings(checkouts, seconds=options.seconds)
    for checkout in checkouts.values():
        verify_checkout(checkout)
    with ExitStack() as stack:

        @cache
        def meter(name: str) -> Meter:
            found = settings.meter(stack.enter_context(settings.start(name, 3)), settings.documents)
            found.load("Item")
            return found

        for (workload, clients), names in SMALL.items():
            if options.only in (None, workload):
                sides = {name: partial(meter(name).run, workload, clients) for name in names}
                compare(f"{workload}, clients: {clients}", sides, options.rounds)
        if options.only in (None, "orders"):
            entries = {name: stack.enter_context(order_entry(meter(name))) for name in checkouts}
            for workload in CONTENTION:
                sides = {name: partial(measure, workload) for name, measure in entries.items()}
                compare(workload, sides, options.rounds)


if __name__ == "__main__":
    main()
