"""Markdown tables, and the label that names the version and the machine of their figures."""

from collections.abc import Iterable, Sequence

from bench.compare.results import Part

NOT_MEASURED = "This has not been measured yet."
Row = Sequence[str | float | None]  # None is a figure that was not measured.


def table(rows: Iterable[Row], measured: Iterable[Part] = ()) -> str:
    """Return a table whose first row is its header, without the columns that have no value.

    `measured` has the results from which the figures come, each with the keys of `results.origin`.
    """
    header, *body = rows
    kept = [n for n in range(len(header)) if any(row[n] is not None for row in body)]
    if len(kept) < 2:
        return NOT_MEASURED
    lines = ["| " + " | ".join(_text(row[n]) for n in kept) + " |" for row in (header, *body)]
    lines.insert(1, "|---|" + "---:|" * (len(kept) - 1))
    origins = {f"version {each['version']} on {each['processors']} cores" for each in measured}
    label = f"\n\nMeasured with {', and with '.join(sorted(origins))}." if origins else ""
    return "\n".join(lines) + label


def _text(cell: str | float | None) -> str:
    """Format a measurement with about three significant digits."""
    if cell is None or isinstance(cell, str):
        return cell or ""
    return f"{cell:,.{0 if cell >= 100 else 1 if cell >= 10 else 2}f}"
