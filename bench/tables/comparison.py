"""The tables of the comparison with other systems, from the results of `bench.compare`."""

from collections.abc import Sequence

from bench.compare import publication, results
from bench.compare.figures import (
    APPLICATIONS,
    BASIC,
    CATCH_UP,
    FIXED_RATE,
    LARGE,
    LOADING,
    MONGODB,
    ORDERS,
    PAGES,
    RECOVERY,
    SERIES,
    WRITE_COSTS,
    Case,
    Figures,
    ratio,
)
from bench.compare.parts import BASELINE
from bench.tables import reports
from bench.tables.markdown import NOT_MEASURED, Row, table

NOTES = (
    "Empty cells were not measured.\n"
    "The other systems gain more from further cores than one member does, because a member runs\n"
    "all short queries on one thread. Expect less favourable ratios on a larger machine."
)
RIVALS = ("MongoDB", "etcd", "PostgreSQL", "DuckDB")
SummaryRows = dict[str, tuple[str, int | None]]
SUMMARY: SummaryRows = {  # the workload and the number of clients
    "A page of 20 with authors, 8 clients": ("page-authors", 8),
    "A page of 20 with authors, counts and flags, 8 clients": ("page-flags", 8),
    "A page of 20 from an index, 1 client": ("page-20", None),
    "Order entry (`orders`), low contention": ("orders-low", None),
    "Order entry (`orders`), high contention": ("orders-high", None),
    "Durable writes, 1 client": ("create", 1),
    "Durable writes, 64 clients": ("create", 64),
    "Linearizable reads by ID, 64 clients": ("read", 64),
    "Shop checkout transactions": ("checkout", None),
    "Backup of small documents": ("backup-small", None),
    "Restore of small documents": ("restore-small", None),
}
FRONT_PAGE = {  # The README has these rows of the summary, and the worst loss of all cases.
    ("orders-low", None),
    ("create", 64),
    ("read", 64),
    ("backup-small", None),
    ("restore-small", None),
}
COMPARED = (*BASIC, *APPLICATIONS, *ORDERS, *PAGES, *LARGE, *LOADING, *MONGODB, *RECOVERY)


def comparison(factor: float | None) -> str | None:
    """Return a ratio of throughputs in words, or None if it was not measured."""
    if factor is None:
        return None
    times = max(factor, 1 / factor)
    if times < 1.1:
        return "about the same"
    return f"{times:,.{0 if times >= 10 else 1}f} times {'faster' if factor > 1 else 'slower'}"


class Comparison:
    """The generated sections for the parts of one result file."""

    def __init__(self, parts: results.Results) -> None:
        self._parts, self._figures = parts, Figures(parts)

    def sections(self) -> dict[str, str]:
        speed, cpu = "Operations per second", "Server CPU time, µs"
        return {
            "front-page": self._summary(self._front_page_rows(), {}),
            "summary": self._summary(SUMMARY, results.read(reports.RESULTS)),
            "basic": self._tables(BASIC, per_second=speed),
            "basic-cpu": self._tables(BASIC, cpu_us=f"{cpu} per operation"),
            "latency": self._tables(
                FIXED_RATE, p99_ms="p99 latency, ms", per_second="Completed requests per second"
            ),
            "applications": self._tables(APPLICATIONS, per_second=speed),
            "applications-cpu": self._tables(APPLICATIONS, cpu_us=f"{cpu} per operation"),
            "orders": self._tables(
                ORDERS,
                per_second="Transactions per second",
                leader_cpu_us="CPU time of the leader, µs per transaction",
            ),
            "orders-cpu": self._tables(
                ORDERS,
                cpu_us="CPU time of all servers, µs per transaction",
                client_cpu_us="CPU time of the clients, µs per transaction",
            ),
            "pages": self._tables(PAGES, per_second="Pages per second"),
            "pages-cpu": self._tables(PAGES, cpu_us=f"{cpu} per page"),
            "large": self._tables(LARGE, per_second="Queries per second"),
            "large-cpu": self._tables(LARGE, cpu_us=f"{cpu} per query"),
            "loading": self._tables(LOADING, per_second="Documents per second"),
            "loading-cpu": self._tables(LOADING, cpu_us=f"{cpu} per document"),
            "mongodb": self._tables(MONGODB, per_second=speed),
            "mongodb-cpu": self._tables(MONGODB, cpu_us=f"{cpu} per operation"),
            "write-costs": self._tables(WRITE_COSTS, cpu_us=f"{cpu} per operation"),
            "replicas": self._replicas(),
            "catch-up": self._catch_up(),
            "recovery": self._tables(RECOVERY, seconds="Elapsed time, s"),
            "recovery-cpu": self._tables(RECOVERY, cpu_us="CPU time, µs per document"),
            "runs": self._runs(),
        }

    def _labelled(self, rows: Sequence[Row], part: str) -> str:
        return table(rows, [self._parts[part]]) if part in self._parts else NOT_MEASURED

    def _tables(self, cases: Sequence[Case], **titles: str) -> str:
        """Return a table for each figure that `titles` names. The cases belong to one part."""

        def rows(key: str) -> list[Row]:
            body = [(c.title, *(self._figures.value(c, s, key) for s in SERIES)) for c in cases]
            return [(titles[key], *SERIES), *body]

        *others, last = map(rows, titles)
        return "\n\n".join([*map(table, others), self._labelled(last, cases[0].part)])

    def _speedup(self, case: Case, other: str) -> float | None:
        """Return our speed as a multiple of another system's, or None if it was not measured."""
        if case in RECOVERY:
            return ratio(1, self._figures.relative(case, "seconds", other))
        return self._figures.relative(case, "per_second", other)

    def _front_page_rows(self) -> SummaryRows:
        rows = {title: row for title, row in SUMMARY.items() if row in FRONT_PAGE}
        speedups = {
            speedup: case
            for case in COMPARED
            for other in RIVALS
            if (speedup := self._speedup(case, other))
        }
        if not speedups:
            return rows
        case = speedups[min(speedups)]
        worst = (case.workload, case.clients)
        title = next((title for title, row in SUMMARY.items() if row == worst), case.title)
        rows.pop(title, None)
        return rows | {f"{title} (the worst of this comparison)": worst}

    def _summary(self, selected: SummaryRows, reported: results.Results) -> str:
        """Return our speed as a multiple of each other system's in the same part."""
        rows: list[Row] = [("Speed", *(f"Against {other}" for other in RIVALS))]
        for title, (workload, clients) in selected.items():
            cases = [Case(part, workload, clients) for part in self._parts]
            found = (filter(None, [self._speedup(c, other) for c in cases]) for other in RIVALS)
            rows.append((title, *(comparison(next(each, None)) for each in found)))
        for title, speedups in reports.speedups(reported) if reported else ():
            rows.append((title, *(comparison(speedups.get(other)) for other in RIVALS)))
        summary = table(rows, [*self._parts.values(), *reported.values()])
        return f"{summary} All servers and clients shared the machine.\n{NOTES}"

    def _replicas(self) -> str:
        rows = []
        for run in self._parts.get("replicas", {}).get("runs", ()):
            if run["errors"]:
                continue
            (leader_us, replica_us), idle = run["member_cpu_us"], run["idle_leader_cpu_share"]
            leader_us = max(0, leader_us - idle * 1e6 / run["per_second"])
            case = (run["mode"], str(run["clients"]), run["per_second"])
            rows.append((*case, leader_us, replica_us))
        header = ("Mode", "Clients", "Reads per second", "Leader, µs per read")
        return self._labelled([(*header, "Replica, µs per read"), *rows], "replicas")

    def _catch_up(self) -> str:
        columns = {
            "Documents, MiB": "mib",
            "State, MB": "state_mb",
            "Catching up, s": "seconds",
            "Catching up, MB/s": "mb_per_s",
            "Disk, MB/s": "disk_mb_per_s",
        }
        row = [self._figures.value(CATCH_UP, "faunadb", key) for key in columns.values()]
        return self._labelled([list(columns), row], CATCH_UP.part)

    def _runs(self) -> str:
        rows = []
        for name, part in self._parts.items():
            errors = sum(run["errors"] for run in part["runs"] if run["system"] != BASELINE)
            machine = f"{publication.other_cores(part):.2f}", f"{part['machine']['fdatasync_us']:,}"
            rows.append((f"`{name}`", f"{part['seconds']} s", *machine, f"{errors:,}"))
        if not rows:
            return NOT_MEASURED
        part = next(iter(self._parts.values()))
        about = (
            "The other systems were etcd {versions[etcd]}, MongoDB {versions[mongodb]} and "
            "PostgreSQL {versions[postgresql]}.\n"
            "A small collection had {documents:,} documents, and a large one {large_documents:,}."
        )
        header = ("Part", "Each measurement", "Cores used by other programs", "fsync, µs")
        runs = table([(*header, "Failed requests"), *rows], self._parts.values())
        return f"{about.format_map(part)}\n\n{runs}"
