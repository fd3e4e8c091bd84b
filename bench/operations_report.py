"""The tables of operations on Kubernetes, from the results of `bench.operations`."""

from collections.abc import Iterator, Mapping

from bench.compare import publication, results

RESULTS = results.RESULTS.with_name("operations.json")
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
FRONT_PAGE = {name: title for name, title in TITLES.items() if name not in ("restart", "move")}
COLUMNS = {  # the heading and the format of each figure
    "duration_s": ("Duration", "{:.0f} s"),
    "pause_s": ("Longest pause of writes", "{:.2f} s"),
    "failed_writes": ("Failed writes, our client", "{:,}"),
    "driver_failed_writes": ("Failed writes, Fauna's driver", "{:,}"),
}


def section(parts: results.Results) -> str:
    """Return the manual's table and the conditions of its measurement, or "" without results."""
    return _table(parts, TITLES, COLUMNS)


def front_page(parts: results.Results) -> str:
    """Return the shorter table of the README, or "" without results."""
    return _table(parts, FRONT_PAGE, {key: COLUMNS[key] for key in ("duration_s", "pause_s")})


def _table(
    parts: results.Results, titles: Mapping[str, str], columns: Mapping[str, tuple[str, str]]
) -> str:
    if not parts:
        return ""
    rows = [["Operation", *(heading for heading, _ in columns.values())]]
    for name, title in titles.items():
        if part := parts.get(name):  # A cluster that starts has no clients, and so no pause.
            cells = [form.format(part[k]) if k in part else "" for k, (_, form) in columns.items()]
            rows.append([title, *cells])
    header, *body = ["| " + " | ".join(row) + " |" for row in rows]
    conditions = (
        "Measured once on commit `{commit}`, with {megabytes} MB of documents. Kubernetes, all\n"
        "members and the clients shared one machine with {processors} cores."
    ).format_map(_newest(parts))
    return "\n".join([header, "|---" + "|---:" * len(columns) + "|", *body, "", conditions])


def objections(parts: results.Results) -> Iterator[str]:
    """Yield the reasons against publishing the results. There are none without results."""
    for name in TITLES if parts else ():
        for reason in _objections(parts.get(name), _newest(parts)):
            yield f"{name} cannot be published: {reason}"


def _objections(part: results.Part | None, newest: results.Part) -> Iterator[str]:
    if part is None:
        yield "it has not run"
        return
    if part["commit"].endswith(results.MODIFIED):
        yield "the checkout had uncommitted changes"
    for field in ("commit", "megabytes", "processors"):
        if part[field] != newest[field]:
            yield f"`{field}` was {part[field]}, and {newest[field]} in the newest operation"
    if (cores := part["other_cores"]) > publication.OTHER_CORES_MAX:
        yield f"other programs used {cores} cores, and the limit is {publication.OTHER_CORES_MAX}"


def _newest(parts: results.Results) -> results.Part:
    return max(parts.values(), key=lambda part: part["date"])
