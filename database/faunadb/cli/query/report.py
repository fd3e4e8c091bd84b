"""The request and the output of `faunadb query`."""

from collections.abc import Iterator, Sequence
from contextlib import closing

import click
import msgspec

from faunadb.cli.cluster_client import ClusterClient
from faunadb.cli.connection import Connection
from faunadb.cli.output import aligned, echo, show_result
from faunadb.node.activity.models import Activity, RunningQuery, Shape

PATIENCE_S = 10.0
NAMED_QUERY_CHARACTERS_MAX = 80


def report(connection: Connection, action: str, fields: dict[str, object]) -> None:
    """Send one request and print its result. Raises `ClickException`."""
    with closing(ClusterClient(connection, PATIENCE_S)) as client:
        body = msgspec.json.encode({"action": action, **fields})
        activity = client.post_json("/activity/1", body, Activity)
    if activity.missing_members:
        echo(
            f"warning: the queries of {', '.join(activity.missing_members)} are not covered. A "
            "member does not respond if it is unreachable or stalled.",
            err=True,
        )
    if action == "cancel" and not activity.count:
        raise click.ClickException(
            f"no query in progress has the ID {fields['id']}. It may have ended; see `query list`."
        )
    lines = {"top": _top, "list": _list, "cancel": _cancel}[action](activity)
    show_result(msgspec.to_builtins(activity), *lines)


def _top(activity: Activity) -> Iterator[str]:
    rows = []
    details = []
    for each in activity.shapes:
        times = f"{each.cpu_s:.3f}s", f"{each.wait_s:.3f}s"
        errors = each.errors, each.refusals, each.timeouts
        rows.append((each.id, each.calls, *times, each.keys, *errors, each.database))
        details.append(
            {
                **_identity(each),
                "per call": _cost_of_call(each),
                "plan": each.plan,
                "hint": each.hint,
            }
        )
    yield from _table("SHAPE CALLS CPU WAIT KEYS ERRORS REFUSALS TIMEOUTS DATABASE", rows, details)
    yield f"Showing {len(rows)} of {activity.count} shapes."
    yield "A query is counted when it ends. Use `query list` for those that are still running."


def _list(activity: Activity) -> Iterator[str]:
    rows = []
    details = []
    for each in activity.queries:
        age = f"{each.age_s:.1f}s{' (cancelled)' if each.cancelled else ''}"
        rows.append((each.id, each.shape, age, each.member, each.source or "-", each.database))
        details.append(_identity(each))
    yield from _table("ID SHAPE AGE MEMBER CLIENT DATABASE", rows, details)
    yield f"Showing {len(rows)} of {activity.count} queries in progress."


def _cancel(activity: Activity) -> Iterator[str]:
    yield f"Asked {activity.count} {'query' if activity.count == 1 else 'queries'} to stop."


def _identity(row: Shape | RunningQuery) -> dict[str, str]:
    """Return the name and the text. Callers choose the names, so a part of the text is shown."""
    is_shortened = row.name and len(row.query) > NAMED_QUERY_CHARACTERS_MAX
    text = f"{row.query[:NAMED_QUERY_CHARACTERS_MAX]}..." if is_shortened else row.query
    return {"name": row.name, "query": text}


def _cost_of_call(shape: Shape) -> str:
    """Describe the average call, or return "" if none has ended."""
    if not (calls := shape.calls):
        return ""
    return (
        f"{1000 * shape.cpu_s / calls:.2f} ms CPU, {shape.keys / calls:.1f} keys, "
        f"{shape.evaluations / calls:.2f} evaluations"
    )


def _table(
    headings: str, rows: Sequence[Sequence[object]], details: list[dict[str, str]]
) -> Iterator[str]:
    """Yield a table with the details of each row below it."""
    lines = aligned([headings.split(), *([str(cell) for cell in row] for row in rows)])
    for line, texts in zip(lines, [{}, *details], strict=True):
        yield line
        for name, text in texts.items():
            if text:  # A plan can contain a tenant's field names, which may be escape sequences.
                yield f"  {name}: {''.join(filter(str.isprintable, text))}"
