"""The tables of the sizing guide and some of the performance page.

    make bench NAME=sizing_report

They are written from the results of `bench.sizing`, `bench.scrub`, `bench.large_member`,
`bench.recovery_time`, `bench.scaling`, `bench.two_clusters`, `bench.move_database` and
`bench.operator_cost`. A table replaces the one that has the same first heading. The data limits are
computed by the code that enforces them.
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain
from pathlib import Path
from statistics import fmean
from typing import Any

from bench import operator_report, scaling_report
from bench.compare import results

from faunadb.disk.space import MIB, data_limit_bytes

RESULTS = Path(__file__).parent / "results"
GUIDE = results.ROOT / "docs" / "how-to" / "size.md"
PERFORMANCE = results.ROOT / "docs" / "explanation" / "performance.md"
VOLUMES_MIB = (128, 256, 1024, 2048, 20 * 1024, 100 * 1024)
FILE_SYSTEM_SHARE = 0.89  # about what ext4 leaves of a 2 GiB volume with default options
SMALL, MEDIUM = "100", "1024"  # the runs of `bench.large_member`, in MiB
READS_PER_S = 3000
STEPS = {
    "replace": "Member replaced",
    "backup": "Backup",
    "restore": "Restore",
}
COPIES = {
    "join": "new member under inserts",
    "join-updates": "new member under updates",
    "backup-inserts": "backup under inserts",
    "backup-updates": "backup under updates",
}
Row = Sequence[str]


def pages() -> dict[Path, str]:
    """Return the text that each page should have."""
    sizing = _read("sizing.json")
    sizes = [(name, f"{size:,}") for name, size in sizing["bytes_per_version"].items()]
    tables: dict[Path, list[list[Row]]] = {
        GUIDE: [
            list(_limits()),
            [("Document", "Bytes per version"), *sizes],
            list(_recoveries(sizing)),
            operator_report.table(),
        ],
        PERFORMANCE: performance_tables(),
    }
    return {page: _with_tables(page.read_text(), each) for page, each in tables.items()}


def performance_tables() -> list[list[Row]]:
    """Return the tables about reports, scaling and storage, each beginning with its header."""
    sizing, large = _read("sizing.json"), _read("large-member.json")
    reports = _read("reports.json")["parts"]
    return [
        list(
            _reports(reports["reports"], "Report", {"postgresql": "PostgreSQL", "duckdb": "DuckDB"})
        ),
        list(_reports(reports["vectors"], "Search", {"pgvector": "pgvector"})),
        *map(list, scaling_report.tables(scaling_report.read())),
        list(_clusters(_read("two-clusters.json")["runs"])),
        [row for row in _measurements(sizing, large) if row[1]],
        list(_load(large)),
        list(_bandwidth(sizing)),
    ]


def _reports(part: dict[str, Any], title: str, peers: dict[str, str]) -> Iterator[Row]:
    """Yield the CPU times of each query at each size, and the median ratio to each peer."""
    sizes = part["sizes"]
    yield (
        title,
        *(name for each in sizes for name in (f"{each['size']:,}: faunadb", *peers.values())),
    )
    for runs in zip(*(each["queries"] for each in sizes), strict=True):
        times_ms = (run["cpu_ms"][system] for run in runs for system in ("faunadb", *peers))
        yield runs[0]["name"], *(f"{each:,.0f}" for each in times_ms)
    ratios = (["", *(f"{each['median_ratio'][peer]:.2f}" for peer in peers)] for each in sizes)
    yield "Median ratio of faunadb's time", *chain.from_iterable(ratios)


def _clusters(runs: Sequence[dict[str, Any]]) -> Iterator[Row]:
    yield "Clusters", "Per second", "Gain", "Each leader, cores", "Cores used by other programs"
    groups = [[run for run in runs if run["clusters"] == count] for count in (1, 2)]
    rates = [fmean(run["per_second"] for run in group) for group in groups]
    for group, rate in zip(groups, rates, strict=True):
        yield (
            str(group[0]["clusters"]),
            f"{rate:.1f}",
            f"{rate / rates[0]:.1f}",
            f"{fmean(cores for run in group for cores in run['leader_cores']):.2f}",
            f"{fmean(run['other_cores'] for run in group):.2f}",
        )


def _limits() -> Iterator[Row]:
    yield "Volume", "Data limit"
    for mib in VOLUMES_MIB:
        limit_mib = data_limit_bytes(int(mib * MIB * FILE_SYSTEM_SHARE)) // MIB
        yield f"`{mib}Mi`" if mib < 1024 else f"`{mib // 1024}Gi`", f"{limit_mib:,} MiB"


def _bandwidth(sizing: dict[str, Any]) -> Iterator[Row]:
    yield "Small updates a second", "Written for each", "Bandwidth"
    for run in sizing["updates"]:
        load = (
            f"{run['per_second']}{', with an open event stream' if run.get('has_stream') else ''}"
        )
        yield load, f"{run['kib']} KiB", f"{run['kib'] * run['per_second'] / 1024:.1f} MiB/s"


def _recoveries(sizing: dict[str, Any]) -> Iterator[Row]:
    yield "Operation", "Tested size", "Result", "Benchmark"
    if restores := _read("recovery-time.json").get("runs"):
        mib = max(run["backup"]["bytes"] for run in restores) / MIB
        backups = f"Backups of up to {mib:,.0f} MiB"
        times = _range((run["actual_s"] for run in restores), _duration)
        ratios = _range((run["estimate_s"] / run["actual_s"] for run in restores), "{:.2f}".format)
        yield "A restore in place, until the first write", backups, times, "`recovery_time`"
        yield "The operator's estimate, divided by that time", backups, ratios, "`recovery_time`"

    moves = _read("move-database.json")
    mib = moves["log_mib"]
    times = _range((run["cpu_s"] * 1024 / mib for run in moves["runs"]), _duration)
    yield "Decoding the log, estimated for each GiB", f"{mib} MiB", times, "`move_database`"

    runs = sizing["verification"].values()
    mib = max(run["mib"] for run in runs)
    seconds = ((run["cpu_s"] + run["reads"] / READS_PER_S) * 1024 / run["mib"] for run in runs)
    times = _range(seconds, _duration)
    yield "Verifying the state, estimated for each GiB", f"{mib:.0f} MiB", times, "`sizing`"


def _range(figures: Iterable[float], text: Callable[[float], str]) -> str:
    ordered = sorted(figures)
    return f"{text(ordered[0])} to {text(ordered[-1])}"


def _largest_mib(large: dict[str, Any], step: str) -> int:
    """Return the largest size at which a step was measured, or 0."""
    return max((int(mib) for mib, run in large.items() if step in run), default=0)


def _size(mib: int) -> str:
    return f"{mib} MiB" if mib < 1024 else f"{mib / 1024:g} GiB"


def _load(large: dict[str, Any]) -> Iterator[Row]:
    columns = {
        "Duration, s": ("seconds",),
        "Writes a second": ("writes_before", "per_second"),
        "Acknowledged": ("writes", "acknowledged"),
        "Failed": ("writes", "failed"),
        "Lost": ("missing",),
        "p99 before, ms": ("writes_before", "p99_ms"),
        "p99 meanwhile, ms": ("writes", "p99_ms"),
        "Unplanned elections": ("unplanned_elections",),
        "Most memory without the page cache, MiB": ("anonymous_mib_peak",),
    }
    yield "Step", "Tested size", *columns
    for step, title in STEPS.items():
        if mib := _largest_mib(large, step):
            figures = (_find(large, str(mib), step, *path) for path in columns.values())
            yield title, _size(mib), *(f"{each:,}" for each in figures)


def _measurements(sizing: dict[str, Any], large: dict[str, Any]) -> Iterator[Row]:
    """Yield each measure with its result, which is empty if it was not measured."""
    yield "Measure", "Result"
    yield "100 KB documents on a 2 GiB volume", _figures("MiB", sizing.get("mib_on_2_gib_volume"))
    yield "State against JSON, 2 KB of English", _figures("times", sizing.get("english_to_json"))
    starts = (_find(large, size, "power-loss", "seconds") for size in (SMALL, MEDIUM))
    yield "Start after a power loss, with 100 MiB and 1 GiB", _figures("s", *starts)
    written = _find(large, MEDIUM, "updates", "kib_per_update_and_member")
    yield "Disk writes for an update of an 8 KB document, with 1 GiB", _figures("KiB", written)
    for title, size, step, period in (
        ("a snapshot, 1 GiB, full rate", MEDIUM, "join", "writes_during_snapshot"),
        ("a backup, 1 GiB, half rate", MEDIUM, "backup-latency", "writes"),
    ):
        times = (_find(large, size, step, each, "p99_ms") for each in ("writes_before", period))
        yield f"Write p99 before and during {title}", _figures("ms", *times)
    for step, title in COPIES.items():
        ratio = _find(large, MEDIUM, step, "sent_ratio")
        yield f"Bytes sent against state and writes, 1 GiB, {title}", _figures("times", ratio)
    percent = _find(large, MEDIUM, "leader-change", "sent_again_percent")
    yield "Sent again after a change of leader, 1 GiB", _figures("percent", percent)
    scrub = sizing.get("scrub")
    seconds = scrub and round(scrub["seconds"] * 1_000_000 / scrub["pairs"])
    yield "Scrub of a million pairs on an idle member", _figures("s", seconds)


def _figures(unit: str, *figures: float | None) -> str:
    return "" if None in figures else " and ".join(f"{each:,} {unit}" for each in figures)


def _duration(seconds: float) -> str:
    """Return a time with two significant digits."""
    value, unit = seconds, "s"
    if seconds >= 100:
        value, unit = (seconds / 60, "min") if seconds < 6000 else (seconds / 3600, "h")
    return f"{float(f'{value:.2g}'):g} {unit}"


def _with_tables(page: str, tables: Sequence[Sequence[Row]]) -> str:
    for header, *rows in tables:
        lines = ["| " + " | ".join(row) + " |\n" for row in (header, *rows)]
        lines.insert(1, "|---|" + "---:|" * (len(header) - 1) + "\n")
        found = re.search(rf"^\| {header[0]} \|.*\n(?:\|.*\n)*", page, re.MULTILINE)
        assert found is not None, f"no table begins with {header[0]!r}"
        page = page[: found.start()] + "".join(lines) + page[found.end() :]
    return page


def _find(figures: Any, *path: str) -> Any:
    for key in path:
        figures = figures and figures.get(key)
    return None if figures == {} else figures


def _read(name: str) -> dict[str, Any]:
    path = RESULTS / name
    return json.loads(path.read_text()) if path.exists() else {}


if __name__ == "__main__":
    for path, text in pages().items():
        path.write_text(text)
