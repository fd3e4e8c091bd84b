"""The tables of a cluster under overload, from the results of `bench.overload`."""

from collections.abc import Iterator

from bench.compare import results
from bench.tables.markdown import Row, table

RESULTS = results.FOLDER / "overload.json"
OFFERED_SHARE_MIN = 0.5  # of the planned rate. A step below it has measured the load generator.


def sections() -> dict[str, str]:
    return {"overload": tables(results.read(RESULTS))}


def tables(loads: results.Results) -> str:
    return f"{table(_steps(loads))}\n\n{table(_capacities(loads), loads.values())}"


def _steps(loads: results.Results) -> Iterator[Row]:
    yield "Load", "Offered", "Succeeded", "429", "Other errors", "Small reads: p99", "Failed"
    for name, load in loads.items():
        for step in load["points"]:
            if step["offered"] >= OFFERED_SHARE_MIN * step["factor"] * load["capacity"]:
                rates = (f"{step[key] / load['capacity']:.0%}" for key in ("offered", "succeeded"))
                errors = f"{step['refused']:,}", f"{step['failed']:,}"
                small = f"{step['small_p99_s'] * 1000:,.0f} ms", f"{step['small_failed']:,}"
                yield name, *rates, *errors, *small


def _capacities(loads: results.Results) -> Iterator[Row]:
    yield "Load", "Capacity per second", "Seconds to recover from a burst", "Elections"
    for name, load in loads.items():
        recovery = load.get("recovery_s", "")
        shown = "did not recover" if recovery is None else str(recovery)
        yield name, f"{load['capacity']:,.0f}", shown, str(load["elections"])
