"""The tables of reports and vector searches between writes, from the results of `bench.reports`."""

from collections.abc import Iterator
from itertools import chain

from bench.compare import results
from bench.tables.markdown import Row, table

RESULTS = results.FOLDER / "reports.json"
PEERS = {"postgresql": "PostgreSQL", "duckdb": "DuckDB"}
CALLERS = {"server": "", "large": ", a large tenant", "small": ", a small tenant"}


def sections() -> dict[str, str]:
    reports, vectors = (results.read(RESULTS)[name] for name in ("reports", "vectors"))
    return {
        "reports": table(_times(reports, "Report", PEERS), [reports]),
        "vectors": table(_times(vectors, "Search", {"pgvector": "pgvector"}), [vectors]),
    }


def speedups(parts: results.Results) -> Iterator[tuple[str, dict[str, float]]]:
    """Yield the rows of the summary: a title, and each other system's CPU time divided by ours."""
    for size in parts["reports"]["sizes"]:
        title = f"Median of ten reports on {size['size']:,} documents{_caller(size)} (CPU time)"
        yield title, {name: 1 / size["median_ratio"][peer] for peer, name in PEERS.items()}
    queries = (query for size in parts["reports"]["sizes"] for query in size["queries"])
    worst = max(queries, key=lambda query: query["ratio"]["postgresql"])
    title = "The worst of those reports (CPU time)"
    yield title, {name: 1 / worst["ratio"][peer] for peer, name in PEERS.items()}
    for size in parts["vectors"]["sizes"]:
        title = f"Exact search in {size['size']:,} vectors{_caller(size)} (CPU time)"
        yield title, {"PostgreSQL": 1 / size["median_ratio"]["pgvector"]}


def _caller(size: results.Part) -> str:
    return CALLERS[size.get("caller", "server")]


def _times(part: results.Part, title: str, peers: dict[str, str]) -> Iterator[Row]:
    """Yield each caller's CPU times at each size, and the median ratio to each peer."""
    callers: dict[str, list[results.Part]] = {}
    for size in part["sizes"]:
        callers.setdefault(_caller(size), []).append(size)
    columns = ((f"{each['size']:,}: faunadb", *peers.values()) for each in callers[min(callers)])
    yield title, *chain.from_iterable(columns)
    for caller, sizes in callers.items():
        for runs in zip(*(each["queries"] for each in sizes), strict=True):
            times_ms = (run["cpu_ms"][system] for run in runs for system in ("faunadb", *peers))
            yield runs[0]["name"] + caller, *(f"{each:,.0f}" for each in times_ms)
        ratios = (["", *(f"{each['median_ratio'][peer]:.2f}" for peer in peers)] for each in sizes)
        yield f"Median ratio of faunadb's time{caller}", *chain.from_iterable(ratios)
