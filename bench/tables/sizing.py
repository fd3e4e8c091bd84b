"""The tables of the sizing guide, and those about storage on the performance page.

They come from `bench.sizing`, `bench.large_member`, `bench.recovery_time`, `bench.move_database`
and `bench.operator_cost`. The data limits are computed by the code that enforces them.
"""

import json
import math
from collections.abc import Callable, Iterable, Iterator

from bench.compare import results
from bench.compare.results import Part
from bench.tables.markdown import Row, table

from faunadb.disk.space import MIB, data_limit_bytes

VOLUMES_MIB = (128, 256, 1024, 2048, 20 * 1024, 100 * 1024)
FILE_SYSTEM_SHARE = 0.89  # about what ext4 leaves of a 2 GiB volume with default options
SMALL, MEDIUM = "100", "1024"  # the runs of `bench.large_member`, in MiB
READS_PER_S = 3000
STEPS = {"replace": "Member replaced", "backup": "Backup", "restore": "Restore"}
OPERATOR_RESULTS = results.FOLDER / "operator-cost.json"
CLUSTERS = (10, 100, 1000)
RECONCILES_PER_S = 4  # two clusters, each of which is polled twice a second
MILLICORES_MAX = 900  # one process uses at most one core
STEP_MILLICORES = 50


def sections() -> dict[str, str]:
    sizing, large, restores, moves = (
        json.loads((results.FOLDER / f"{name}.json").read_text())
        for name in ("sizing", "large-member", "recovery-time", "move-database")
    )
    operator = results.read(OPERATOR_RESULTS)
    sizes = [(name, f"{size:,}") for name, size in sizing["bytes_per_version"].items()]
    return {
        "document-sizes": table([("Document", "Bytes per version"), *sizes], [sizing]),
        "data-limits": table(_limits()),
        "recoveries": table(_recoveries(restores, moves, sizing), [restores, moves, sizing]),
        "operator": table(_fleets(operator), operator.values()),
        "storage": table(_storage(sizing, large), [sizing, *large[MEDIUM].values()]),
        "bandwidth": table(_bandwidth(sizing), [sizing]),
        "large-member": table(_load(large), large[MEDIUM].values()),
    }


def _limits() -> Iterator[Row]:
    yield "Volume", "Data limit"
    for mib in VOLUMES_MIB:
        limit_mib = data_limit_bytes(int(mib * MIB * FILE_SYSTEM_SHARE)) // MIB
        yield f"`{mib}Mi`" if mib < 1024 else f"`{mib // 1024}Gi`", f"{limit_mib:,} MiB"


def _bandwidth(sizing: Part) -> Iterator[Row]:
    yield "Small updates a second", "Written for each", "Bandwidth"
    for run in sizing["updates"]:
        load = (
            f"{run['per_second']}{', with an open event stream' if run.get('has_stream') else ''}"
        )
        yield load, f"{run['kib']} KiB", f"{run['kib'] * run['per_second'] / 1024:.1f} MiB/s"


def _recoveries(recovery: Part, moves: Part, sizing: Part) -> Iterator[Row]:
    yield "Operation", "Tested size", "Result", "Benchmark"
    restores = recovery["runs"]
    mib = max(run["backup"]["bytes"] for run in restores) / MIB
    backups = f"Backups of up to {mib:,.0f} MiB"
    times = _range((run["actual_s"] for run in restores), _duration)
    ratios = _range((run["estimate_s"] / run["actual_s"] for run in restores), "{:.2f}".format)
    yield "A restore in place, until the first write", backups, times, "`recovery_time`"
    yield "The operator's estimate, divided by that time", backups, ratios, "`recovery_time`"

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


def _load(large: Part) -> Iterator[Row]:
    """Yield the figures of each step at the largest size at which it was measured."""
    columns: dict[str, Callable[[Part], float]] = {
        "Duration, s": lambda run: run["seconds"],
        "Writes a second": lambda run: run["writes_before"]["per_second"],
        "Acknowledged": lambda run: run["writes"]["acknowledged"],
        "Failed": lambda run: run["writes"]["failed"],
        "Lost": lambda run: run["missing"],
        "p99 before, ms": lambda run: run["writes_before"]["p99_ms"],
        "p99 meanwhile, ms": lambda run: run["writes"]["p99_ms"],
        "Unplanned elections": lambda run: run["unplanned_elections"],
        "Most memory without the page cache, MiB": lambda run: run["anonymous_mib_peak"],
    }
    yield "Step", "Tested size", *columns
    for step, title in STEPS.items():
        mib = max(int(size) for size, runs in large.items() if step in runs)
        figures = (f"{figure(large[str(mib)][step]):,}" for figure in columns.values())
        yield title, f"{mib} MiB" if mib < 1024 else f"{mib / 1024:g} GiB", *figures


def _storage(sizing: Part, large: Part) -> Iterator[Row]:
    yield "Measure", "Result"
    yield "100 KB documents on a 2 GiB volume", f"{sizing['mib_on_2_gib_volume']:,} MiB"
    yield "State against JSON, 2 KB of English", f"{sizing['english_to_json']} times"
    starts = (f"{large[size]['power-loss']['seconds']} s" for size in (SMALL, MEDIUM))
    yield "Start after a power loss, with 100 MiB and 1 GiB", " and ".join(starts)
    written = large[MEDIUM]["updates"]["kib_per_update_and_member"]
    yield "Disk writes for an update of an 8 KB document, with 1 GiB", f"{written} KiB"


def _duration(seconds: float) -> str:
    """Return a time with two significant digits."""
    value, unit = seconds, "s"
    if seconds >= 100:
        value, unit = (seconds / 60, "min") if seconds < 6000 else (seconds / 3600, "h")
    return f"{float(f'{value:.2g}'):g} {unit}"


def request_millicores(parts: results.Results, clusters: float) -> int:
    """Return the CPU request for one operator with this many clusters."""
    reconcile_ms: float = parts["change"]["figures"][0]["cpu_ms"]
    needed = _figure(parts, "idle_millicores", clusters) + RECONCILES_PER_S * reconcile_ms
    return STEP_MILLICORES * math.ceil(needed / STEP_MILLICORES)


def _fleets(parts: results.Results) -> Iterator[Row]:
    yield "FaunaClusters", "Idle CPU in all", "Operators", "CPU request", "Peak memory"
    for clusters in CLUSTERS:
        operators = next(
            count
            for count in range(1, clusters + 1)
            if request_millicores(parts, clusters / count) <= MILLICORES_MAX
        )
        yield (
            f"{clusters:,}" + ("" if str(clusters) in parts else " (estimate)"),
            f"{_figure(parts, 'idle_millicores', clusters):,.0f}m",
            str(operators),
            f"`{request_millicores(parts, clusters / operators)}m`",
            f"{_figure(parts, 'peak_mib', clusters / operators):.0f} MiB",
        )


def _figure(parts: results.Results, name: str, clusters: float) -> float:
    """Return a measured figure, or else its value on the line through the two largest runs."""
    points = {int(key): part["figures"][name] for key, part in parts.items() if key.isdecimal()}
    (low, at_low), (high, at_high) = sorted(points.items())[-2:]
    on_line = at_low + (at_high - at_low) * (clusters - low) / (high - low)
    return float(points.get(int(clusters), on_line))
