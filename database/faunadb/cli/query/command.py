"""The options and help text of `faunadb query`, which `kubectl fauna query` shares.

Note: `faunadb serve` imports this module, so the implementation is imported only when it runs.
"""

import re
from functools import partial
from typing import Any

import click

from faunadb.cli.connection import Connection, connection_options
from faunadb.cli.groups import Group, examples
from faunadb.cli.options import Duration, option_group
from faunadb.cli.output import output_option
from faunadb.node.activity.models import ID_PATTERN, INTERVAL_S_MAX, ROWS_MAX
lazy from faunadb.cli.query.report import report

QUERY_HELP = """Find and cancel expensive queries.

The commands cover all members, and the database with its descendants. They require an admin secret.
To run a query, use the command `shell`.
"""
_SORTS = {"cpu": "cpu_s", "wait": "wait_s", "calls": "calls", "keys": "keys", "errors": "errors"}


def _check_id(_: click.Context, __: click.Parameter, text: str) -> str:
    if not re.match(ID_PATTERN, text):
        raise click.BadParameter("expected an ID from `query list` or `query top`")
    return text


def _check_interval(_: click.Context, __: click.Parameter, seconds: int | None) -> int:
    if seconds and seconds > INTERVAL_S_MAX:
        raise click.BadParameter(f"expected at most {INTERVAL_S_MAX}s")
    return seconds or 0


_limit = click.option(
    "--limit",
    type=click.IntRange(1, ROWS_MAX),
    default=20,
    show_default=True,
    help="Number of rows to show.",
)
_sort = click.option(
    "--sort",
    type=click.Choice(list(_SORTS)),
    default="cpu",
    show_default=True,
    callback=lambda _, __, name: _SORTS.get(name),
    help="Total by which to sort.",
)
_interval = click.option(
    "--interval",
    "interval_s",
    type=Duration(),
    callback=_check_interval,
    help="Measure for this long, such as 5s. Default: the totals since each member started.",
)
# The help and the options of each action of `/activity/1`. The options are the request's fields.
ACTIONS = {
    "top": (
        "Show the query shapes that cost the most.",
        option_group(_sort, _interval, _limit, output_option),
    ),
    "list": ("Show the queries in progress, oldest first.", option_group(_limit, output_option)),
    "cancel": (
        (
            "Cancel a query, or all running queries of a shape.\n\nID is from `query list` or "
            "`query top`. A write that is already being committed still succeeds."
        ),
        option_group(click.argument("id", callback=_check_id), output_option),
    ),
}


def run(action: str, connection: Connection, **fields: Any) -> None:
    """Run one of `ACTIONS` with the values of its options."""
    report(connection, action, fields)


@click.group(
    cls=Group,
    help=QUERY_HELP,
    epilog=examples("""
        faunadb query top --interval 5s
        faunadb query list --database shop
    """),
)
def query() -> None:
    pass


for _action, (_help, _options) in ACTIONS.items():
    query.command(_action, help=_help)(_options(connection_options(partial(run, _action))))
