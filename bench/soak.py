"""The plot of the soak test, for `docs/how-to/size-volumes.md`.

    .venv/bin/python -m pytest tests/integration/cluster/test_soak.py
    make bench NAME=soak ARGS=.run/logs/soak.csv

The given samples replace `bench/results/soak.csv`. Without an argument, that file is plotted again.
"""

import argparse
import csv
import math
import shutil
from pathlib import Path

RESULT = Path(__file__).parent / "results" / "soak.csv"
PLOT = Path(__file__).parent.parent / "docs" / "how-to" / "soak.svg"
# The title, the column and its divisor.
PANELS = (
    ("Used space on the 256 MiB volume (MiB)", "volume_kib", 1024),
    ("Documents, indexes and history (MiB)", "data_kib", 1024),
    ("Anonymous memory, including workers (MiB)", "memory_kib", 1024),
    ("Open file descriptors, including workers", "descriptors", 1),
    ("Raft term (dotted: the leader is killed)", "term", 1),
    ("Total written to the 100 KB document (MiB)", "written_kib", 1024),
)
MEMBERS = {
    "1": "member 1 (never restarted)",
    "2": "member 2 (killed as leader)",
    "3": "member 3 (stopped for a day at a time)",
}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("samples", type=Path, nargs="?", help="the samples of a new run")
    samples = parser.parse_args().samples
    if samples is not None:
        shutil.copyfile(samples, RESULT)
    plot(list(csv.DictReader(RESULT.read_text().splitlines())), PLOT)
    print(f"written to {PLOT}")


def plot(rows: list[dict[str, str]], path: Path) -> None:
    """Plot each member's samples against the simulated day. A stopped member leaves a gap."""
    from matplotlib import pyplot as plt  # noqa: PLC0415 - optional dependency

    days = sorted({float(row["day"]) for row in rows})
    kills = sorted({float(row["day"]) for row in rows if row["fault"] == "leader killed"})
    figure, grid = plt.subplots(3, 2, figsize=(10, 7.5), sharex=True, layout="constrained")
    for panel, (title, column, divisor) in zip(grid.flat, PANELS, strict=True):
        for member, label in MEMBERS.items():
            values = {float(r["day"]): int(r[column]) for r in rows if r["member"] == member}
            line = [values.get(day, math.nan) / divisor for day in days]
            panel.plot(days, line, label=label, linewidth=1.2, zorder=5 - int(member))
        for day in kills if column == "term" else ():
            panel.axvline(day, color="gray", linestyle=":", linewidth=1)
        panel.set_title(title, loc="left", fontsize=11)
        top = 256 if column == "volume_kib" else panel.get_ylim()[1] * 1.1
        panel.set(xlim=(0, days[-1]), ylim=(0, top))
    for panel in grid[-1]:
        panel.set_xlabel("simulated days")
    handles, labels = grid[0][0].get_legend_handles_labels()
    figure.legend(handles, labels, loc="outside upper center", ncols=3, frameon=False)
    figure.savefig(path, metadata={"Date": None})


if __name__ == "__main__":
    main()
