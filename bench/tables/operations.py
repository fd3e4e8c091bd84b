"""The tables of operations on Kubernetes, from the results of `bench.operations`."""

from collections.abc import Iterator, Sequence

from bench.compare import publication, results
from bench.tables.markdown import table

RESULTS = results.FOLDER / "operations.json"
COMMAND = 'make bench NAME=operations ARGS="--output bench/results/operations.json"'
TITLES = {  # in the order of a run; a switchover ends the first site's time as the primary
    "start": "Start three members",
    "failover": "Kill the leader",
    "lost-volume": "Lose a follower's volume",
    "scale-up": "Scale from three to five members",
    "scale-down": "Scale from five to three members",
    "restart": "Restart all members in turn",
    "move": "Move a database to another cluster",
    "restore": "Restore a backup in place",
    "switchover": "Switch over to a standby",
}
FRONT_PAGE = [name for name in TITLES if name not in ("restart", "move")]
COLUMNS = {  # the heading and the format of each figure
    "duration_s": ("Duration", "{:.0f} s"),
    "pause_s": ("Longest pause of writes", "{:.2f} s"),
    "failed_writes": ("Failed writes, our client", "{:,}"),
    "driver_failed_writes": ("Failed writes, Fauna's driver", "{:,}"),
}


def sections() -> dict[str, str]:
    parts = results.read(RESULTS)
    front_page = section({name: parts[name] for name in FRONT_PAGE}, ("duration_s", "pause_s"))
    return {"operations": section(parts), "front-page-operations": front_page}


def section(parts: results.Results, keys: Sequence[str] = tuple(COLUMNS)) -> str:
    """Return a table of some figures. A cluster that starts has no clients, and so no pause."""
    rows = [["Operation", *(COLUMNS[key][0] for key in keys)]]
    for name, part in parts.items():
        cells = (COLUMNS[key][1].format(part[key]) if key in part else "" for key in keys)
        rows.append([TITLES[name], *cells])
    megabytes = min(part["megabytes"] for part in parts.values())
    return (
        f"{table(rows, parts.values())} Each operation ran once, with {megabytes} MB of documents."
        "\nKubernetes, all members and the clients shared the machine."
    )


def objections(parts: results.Results) -> Iterator[str]:
    """Yield the reasons against publishing the results."""
    for name in TITLES:
        if name not in parts:
            yield f"{name} has not run"
        elif parts[name]["commit"].endswith(results.MODIFIED):
            yield f"{name} ran with uncommitted changes"
        elif (cores := parts[name]["other_cores"]) > publication.OTHER_CORES_MAX:
            limit = publication.OTHER_CORES_MAX
            yield f"{name} ran while other programs used {cores} cores, and the limit is {limit}"
