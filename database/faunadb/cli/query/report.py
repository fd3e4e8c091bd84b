"""The request and the output of `faunadb query`."""

from collections.abc import Iterator, Sequence
from contextlib import closing

import click
import msgspec

from faunadb.cli.cluster_client import ClusterClient
from faunadb.cli.connection import Connection
from faunadb.cli.output import aligned, show_result
from faunadb.node.activity.models import Activity

PATIENCE_S = 10.0


def report(connection: Connection, action: str, fields: dict[str, object]) -> None:
    """Send one request and print its result. Raises `ClickException`."""
    with closing(ClusterClient(connection, PATIENCE_S)) as client:
        body = msgspec.json.encode({"action": action, **fields})
        activity = client.post_json("/activity/1", body, Activity)
    if activity.missing_members:
        click.echo(
            f"warning: the queries of {', '.join(activity.missing_members)} are not covered. A "
            "member does not respond if it is unreachable or runs version 0.1.0.",
            err=True,
        )
    if action == "cancel" and not activity.count:
        raise click.ClickException(
            f"no query in progress has the ID {fields['id']}. It may have ended; see `query list`."
        )
    lines = {"top": _top, "list": _list, "cancel": _cancel}[action](activity)
    show_result(msgspec.to_builtins(activity), *lines)


def _top(activity: Activity) -> Iterator[str]:
    rows, details = [], []
    for each in activity.shapes:
        times = f"{each.cpu_s:.3f}s", f"{each.wait_s:.3f}s"
        errors = each.errors, each.refusals, each.timeouts
        rows.append((each.id, each.calls, *times, each.keys, *errors, each.database))
        details.append({"query": each.query, "plan": each.plan, "hint": each.hint})
    yield from _table("SHAPE CALLS CPU WAIT KEYS ERRORS REFUSALS TIMEOUTS DATABASE", rows, details)
    yield f"Showing {len(rows)} of {activity.count} shapes."
    yield "A query is counted when it ends. Use `query list` for those that are still running."


def _list(activity: Activity) -> Iterator[str]:
    rows, details = [], []
    for each in activity.queries:
        age = f"{each.age_s:.1f}s{' (cancelled)' if each.cancelled else ''}"
        rows.append((each.id, each.shape, age, each.member, each.source or "-", each.database))
        details.append({"query": each.query})
    yield from _table("ID SHAPE AGE MEMBER CLIENT DATABASE", rows, details)
    yield f"Showing {len(rows)} of {activity.count} queries in progress."


def _cancel(activity: Activity) -> Iterator[str]:
    yield f"Asked {activity.count} {'query' if activity.count == 1 else 'queries'} to stop."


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
