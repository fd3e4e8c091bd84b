"""Figures from the result file. Each is the median of its runs."""

import statistics
from dataclasses import dataclass

from bench.compare.parts import INDEX_QUERIES, PAGE_CLIENTS
from bench.compare.results import Results
from bench.compare.workloads import BLOG_PAGES

RECOVERY_TITLES = {
    f"{operation}-{size}": f"{title}, {size} documents"
    for size in ("small", "large")
    for operation, title in {"backup": "Backup", "restore": "Restore", "replica": "Replica"}.items()
}
TITLES = {
    **RECOVERY_TITLES,
    "create": "Create",
    "create-with-index": "Create with a second index",
    "create-with-aggregate": "Create with a declared sum",
    "read": "Read by ID",
    "ycsb-a": "YCSB A",
    "ycsb-b": "YCSB B",
    "ycsb-c": "YCSB C",
    "ycsb-e": "YCSB E",
    "checkout": "Checkout",
    "orders-low": "Order entry, low contention",
    "orders-high": "Order entry, high contention",
    "page-authors": "With authors",
    "page-counts": "With authors and counts",
    "page-flags": "With authors, counts and flags",
    "page-20": "Users: page of 20",
    "covered-page": "Users: covered page of 20",
    "index-count": "Users: count within an index",
    "distinct-terms": "Users: distinct terms of an index",
    "bulk-load": "Bulk load",
    "index-build": "Index build",
    "index-page": "Index page of 64",
    "catch-up": "New member",
}
SERIES = {  # the system, and whether clients share connections
    "faunadb": ("faunadb", False),
    "faunadb, HTTP/2": ("faunadb", True),
    "etcd": ("etcd", False),
    "etcd, shared connections": ("etcd", True),
    "PostgreSQL": ("postgresql", False),
    "MongoDB": ("mongodb", False),
    "MongoDB, majority reads": ("mongodb-majority", False),
}


@dataclass(frozen=True)
class Case:
    """What was measured, apart from the system. `clients` is None if only one number was used."""

    part: str
    workload: str
    clients: int | None = None
    fixed_rate: bool = False

    @property
    def title(self) -> str:
        title = TITLES[self.workload]
        if self.clients is None or self.fixed_rate:
            return title
        return f"{title}, {self.clients} client{'' if self.clients == 1 else 's'}"


def cases(part: str, *workloads: str) -> list[Case]:
    return [Case(part, name) for name in workloads]


def creates_and_reads(part: str) -> list[Case]:
    return [Case(part, name, clients) for name in ("create", "read") for clients in (1, 64, 512)]


BASIC = creates_and_reads("basic")
FIXED_RATE = [Case("basic", name, 64, fixed_rate=True) for name in ("create", "read")]
APPLICATIONS = cases("applications", "ycsb-a", "ycsb-b", "ycsb-c", "ycsb-e", "checkout")
ORDERS = cases("orders", "orders-low", "orders-high")
PAGES = [Case("pages", name, clients) for name in BLOG_PAGES for clients in PAGE_CLIENTS]
LARGE = cases("large", "index-page")
LOADING = cases("large", "bulk-load", "index-build")
MONGODB = [*creates_and_reads("mongodb"), *cases("mongodb", *INDEX_QUERIES)]
WRITE_COSTS = cases("write-costs", "create", "create-with-aggregate", "create-with-index")
RECOVERY = cases("catch-up", *RECOVERY_TITLES)
CATCH_UP = Case("catch-up", "catch-up")


def ratio(numerator: float | None, denominator: float | None) -> float | None:
    return numerator / denominator if numerator is not None and denominator else None


@dataclass(frozen=True)
class Figures:
    """Looks up figures. A series is a key of `SERIES`, or the name of any other system."""

    parts: Results

    def value(self, case: Case, series: str, key: str) -> float | None:
        """Return the median of a figure, or None if it was not measured or a run had errors."""
        runs = [
            run
            for run in self.parts.get(case.part, {}).get("runs", ())
            if (run["system"], run.get("multiplexed", False)) == SERIES.get(series, (series, False))
            and (run["workload"], bool(run.get("rate"))) == (case.workload, case.fixed_rate)
            and case.clients in {None, run.get("clients")}
        ]
        if not runs or any(run["errors"] for run in runs):
            return None
        return float(statistics.median(run[key] for run in runs))

    def relative(self, case: Case, key: str, other: str) -> float | None:
        """Return a figure of this database, divided by that of the series `other`."""
        return ratio(self.value(case, "faunadb", key), self.value(case, other, key))
