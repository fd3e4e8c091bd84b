"""Generator of the tables and charts in the performance page, the README and the detailed results.

    make bench NAME=compare.report

It replaces the text between `<!-- generated: NAME -->` and `<!-- end -->`. It refuses results that
are incomplete, of mixed commits, of a modified checkout or from a loaded machine, except to write a
preview. A measurement that had an invalid response gives no figure.
"""

import argparse
import re
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path

from bench import operations_report
from bench.compare import publication, results
from bench.compare.charts import COLOURS, bar_chart, number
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
    REPORTS,
    SERIES,
    WRITE_COSTS,
    Case,
    Figures,
    ratio,
)
from bench.compare.parts import BASELINE

PAGE = results.ROOT / "docs" / "explanation" / "performance.md"
README = results.ROOT / "README.md"
DETAILS = results.RESULTS.with_name("README.md")  # the tables that the manual leaves out
CHARTS = "charts"  # the folder beside the page
SECTION = re.compile(r"(<!-- generated: ([\w-]+) -->\n).*?(<!-- end -->)", re.DOTALL)
NOT_MEASURED = "This has not been measured yet."
MORE_CORES = (
    "The other systems gain more from further cores than one member does, because a member runs\n"
    "all short queries on one thread. Expect less favourable ratios on a larger machine."
)
REPLICAS_MAX = 28  # 31 members, of which three vote
RIVALS = ("MongoDB", "etcd", "PostgreSQL")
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
    "Counting a collection": ("count", None),
    "Filtering without an index": ("filtered-scan", None),
    "Sums by group, from a scan": ("grouped-sum", None),
    "Sums by group, declared in the schema": ("declared-sum", None),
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
COMPARED = (*BASIC, *APPLICATIONS, *ORDERS, *PAGES, *LARGE, *LOADING, *MONGODB, *REPORTS, *RECOVERY)


def comparison(factor: float) -> str:
    """Return a ratio of throughputs in words."""
    times = max(factor, 1 / factor)
    if times < 1.1:
        return "about the same"
    return f"{times:,.{0 if times >= 10 else 1}f} times {'faster' if factor > 1 else 'slower'}"


def table(header: Sequence[str], rows: Iterable[Sequence[str | float | None]]) -> str:
    """Return a Markdown table without the columns that have no value."""
    body = list(rows)
    kept = [n for n in range(len(header)) if any(row[n] is not None for row in body)]
    if len(kept) < 2:
        return NOT_MEASURED

    def line(cells: Sequence[str | float | None]) -> str:
        texts = (c if isinstance(c, str) else "" if c is None else number(c) for c in cells)
        return "| " + " | ".join(text for n, text in enumerate(texts) if n in kept) + " |"

    return "\n".join([line(header), "|---" * len(kept) + "|", *map(line, body)])


class Report:
    """The generated sections of the page, and the charts that they refer to by file name."""

    def __init__(self, parts: results.Results) -> None:
        self._parts, self._figures = parts, Figures(parts)
        self.charts: dict[str, str] = {}
        speed, cpu = "Operations per second (more is better)", "Server CPU time, µs"
        operations = results.read(operations_report.RESULTS)
        self.sections = {
            "front-page": self._summary(self._front_page_rows()),
            "summary": self._summary(SUMMARY),
            "operations": operations_report.section(operations) or NOT_MEASURED,
            "front-page-operations": operations_report.front_page(operations) or NOT_MEASURED,
            "basic": self._compared("basic", speed, BASIC, "per_second"),
            "basic-cpu": self._table(f"{cpu} per operation", BASIC, "cpu_us"),
            "latency": self._latency(),
            "applications": self._compared("applications", speed, APPLICATIONS, "per_second"),
            "applications-cpu": self._table(f"{cpu} per operation", APPLICATIONS, "cpu_us"),
            "orders": self._orders(
                per_second="Transactions per second",
                leader_cpu_us="CPU time of the leader, µs per transaction",
            ),
            "orders-cpu": self._orders(
                cpu_us="CPU time of all servers, µs per transaction",
                client_cpu_us="CPU time of the clients, µs per transaction",
            ),
            "pages": self._table("Pages per second", PAGES, "per_second"),
            "pages-cpu": self._table(f"{cpu} per page", PAGES, "cpu_us"),
            "large": self._compared("large", f"{cpu} (less is better)", LARGE, "cpu_us"),
            "large-rates": self._table("Queries per second", LARGE, "per_second"),
            "loading": self._table("Documents per second", LOADING, "per_second"),
            "loading-cpu": self._table(f"{cpu} per document", LOADING, "cpu_us"),
            "reports": self._table("Queries per second", REPORTS, "per_second"),
            "reports-cpu": self._table(f"{cpu} per query", REPORTS, "cpu_us"),
            "mongodb": self._table("Operations per second", MONGODB, "per_second"),
            "mongodb-cpu": self._table(f"{cpu} per operation", MONGODB, "cpu_us"),
            "write-costs": self._table(f"{cpu} per operation", WRITE_COSTS, "cpu_us"),
            "replicas": self._replicas(),
            "catch-up": self._catch_up(),
            "recovery": self._table("Elapsed time, s", RECOVERY, "seconds"),
            "recovery-cpu": self._table("CPU time, µs per document", RECOVERY, "cpu_us"),
            "runs": self._runs(),
        }

    def page(self, template: str) -> str:
        """Return a page with its generated sections replaced."""
        return SECTION.sub(lambda m: f"{m[1]}\n{self.sections[m[2]]}\n\n{m[3]}", template)

    def _table(self, title: str, cases: Sequence[Case], key: str) -> str:
        rows = [(c.title, *(self._figures.value(c, s, key) for s in SERIES)) for c in cases]
        return table((title, *SERIES), rows)

    def _compared(self, name: str, title: str, cases: Sequence[Case], key: str) -> str:
        """Return a chart and a table of the same figures."""
        groups = {
            case.title: bars
            for case in cases
            if (bars := {s: v for s in COLOURS if (v := self._figures.value(case, s, key))})
        }
        if not groups:
            return NOT_MEASURED
        self.charts[f"{name}.svg"] = bar_chart(title, groups)
        figures = self._table(title.partition(" (")[0], cases, key)
        return f"![{title}]({CHARTS}/{name}.svg)\n\n{figures}"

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

    def _summary(self, selected: SummaryRows) -> str:
        """Return our speed as a multiple of each other system's in the same part."""
        rows = []
        for title, (workload, clients) in selected.items():
            cases = [Case(part, workload, clients) for part in self._parts]
            cells = []
            for other in RIVALS:
                factor = next(filter(None, (self._speedup(case, other) for case in cases)), None)
                cells.append(factor and comparison(factor))
            if any(cells):
                rows.append((title, *cells))
        summary = table(("Throughput", *(f"Against {other}" for other in RIVALS)), rows)
        if summary == NOT_MEASURED:
            return summary
        part = self._parts.get("mongodb") or next(iter(self._parts.values()))
        return (
            f"{summary}\n\nMeasured on commit `{publication.commit(part)}`, with all servers and "
            f"clients on one machine with {part['machine']['processors']} cores.\n"
            f"Large collections have {part['large_documents']:,} documents. Empty cells were not "
            "measured."
            f"\n{MORE_CORES}"
        )

    def _orders(self, **titles: str) -> str:
        tables = [self._table(title, ORDERS, key) for key, title in titles.items()]
        return NOT_MEASURED if NOT_MEASURED in tables else "\n\n".join(tables)

    def _latency(self) -> str:
        chart_and_table = self._compared(
            "latency", "p99 latency, ms (less is better)", FIXED_RATE, "p99_ms"
        )
        if chart_and_table == NOT_MEASURED:
            return NOT_MEASURED
        achieved = self._table("Completed requests per second", FIXED_RATE, "per_second")
        return f"{chart_and_table}\n\n{achieved}"

    def _replicas(self) -> str:
        rows = []
        for run in self._parts.get("replicas", {}).get("runs", ()):
            if run["errors"]:
                continue
            (leader_us, replica_us), idle = run["member_cpu_us"], run["idle_leader_cpu_share"]
            leader_us = max(0, leader_us - idle * 1e6 / run["per_second"])
            count = (1 - idle) * replica_us / max(leader_us, 1e-9)
            busy = f"{count:.1f}" if count <= REPLICAS_MAX else f"more than {REPLICAS_MAX}"
            case = (run["mode"], str(run["clients"]), run["per_second"])
            rows.append((*case, leader_us, replica_us, busy if run["clients"] > 1 else ""))
        header = ("Mode", "Clients", "Reads per second", "Leader, µs per read")
        return table((*header, "Replica, µs per read", "Busy replicas per leader"), rows)

    def _catch_up(self) -> str:
        columns = {
            "Documents, MiB": "mib",
            "State, MB": "state_mb",
            "Catching up, s": "seconds",
            "Catching up, MB/s": "mb_per_s",
            "Disk, MB/s": "disk_mb_per_s",
        }
        row = [self._figures.value(CATCH_UP, "faunadb", key) for key in columns.values()]
        return table(list(columns), [row])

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
            "The run of {date:.10} measured commit `{versions[faunadb]}`, etcd {versions[etcd]}, "
            "MongoDB {versions[mongodb]} and PostgreSQL {versions[postgresql]}\n"
            "on {machine[processors]} cores. A small collection had {documents:,} documents, and "
            "a large one {large_documents:,}."
        )
        header = ("Part", "Each measurement", "Cores used by other programs", "fsync, µs")
        about = about.format_map(part)
        return f"{about}\n\n{table((*header, 'Failed requests'), rows)}"


def main(arguments: Sequence[str] | None = None) -> int:
    """Write the pages. Return 1, and write nothing, if the results cannot be published."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--results", type=Path, default=results.RESULTS, help="the result file")
    add("--preview", type=Path, metavar="FILE", help="write only this file, from any results")
    options = parser.parse_args(arguments)
    parts = results.read(options.results)
    if not options.preview and (objections := publication.objections(parts)):
        print(publication.explain(objections), file=sys.stderr)
        return 1
    refused = list(operations_report.objections(results.read(operations_report.RESULTS)))
    if not options.preview and refused:
        print(*refused, f"Repeat them with: {operations_report.COMMAND}", sep="\n", file=sys.stderr)
        return 1
    report, page = Report(parts), options.preview or PAGE
    if options.preview:
        page.write_text(report.page(f"{PAGE.read_text()}\n{DETAILS.read_text()}"))
    else:
        for path in PAGE, README, DETAILS:
            path.write_text(report.page(path.read_text()))
        for old in PAGE.with_name(CHARTS).glob("*.svg"):
            old.unlink()
    for name, chart in report.charts.items():
        page.with_name(CHARTS).mkdir(exist_ok=True)
        (page.with_name(CHARTS) / name).write_text(chart)
    print(report.sections["summary"])
    return 0


if __name__ == "__main__":
    sys.exit(main())
