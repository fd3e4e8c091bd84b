"""The manual's table of operations on Kubernetes, from the results of `bench.operations`."""

from collections.abc import Iterator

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
HEADER = (
    "| Operation | Duration | Longest pause of writes | Failed writes, our client "
    "| Failed writes, Fauna's driver |\n|---|---:|---:|---:|---:|"
)


def section(parts: results.Results) -> str:
    """Return the table and the conditions of its measurement, or "" without results."""
    if not parts:
        return ""
    rows = [_row(title, parts[name]) for name, title in TITLES.items() if name in parts]
    conditions = (
        "Measured once on commit `{commit}`, with {megabytes} MB of documents. Kubernetes, all\n"
        "members and the clients shared one machine with {processors} cores."
    ).format_map(_newest(parts))
    return "\n".join([HEADER, *rows, "", conditions])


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


def _row(title: str, part: results.Part) -> str:
    cells = ["", "", ""]  # A cluster that starts has no clients yet.
    if "pause_s" in part:
        failures = (f"{part[name]:,}" for name in ("failed_writes", "driver_failed_writes"))
        cells = [f"{part['pause_s']:.1f} s", *failures]
    return "| " + " | ".join([title, f"{part['duration_s']:.0f} s", *cells]) + " |"
