"""The options and help text of `faunadb workload`, which `kubectl fauna workload` shares.

Note: `faunadb serve` imports this module, so the implementation is imported only when it runs.
"""

from typing import Any

import click

from faunadb.cli.connection import Connection, connection_options
from faunadb.cli.groups import Group
from faunadb.cli.options import Duration, option_group
from faunadb.cli.output import output_option
from faunadb.cli.workload import CLIENTS_DEFAULT, IN_FLIGHT_DEFAULT
lazy from faunadb.cli.workload.run import VERBS

WORKLOAD_HELP = """Run a sample application, measure it and check its data.

The workloads are orders (a wholesale supplier), teams (an issue tracker with users and roles),
queue (jobs, sessions, counters and a ranking) and mix, which runs all three and is the default.
They use a child database of their own, and refuse any other. An admin secret is required.
"""
delete_options = option_group(
    click.option(
        "--name",
        "child",
        default="workload",
        show_default=True,
        help="Name of the workload's child database. Concurrent runs need different names.",
    ),
    output_option,
)
check_options = option_group(
    click.argument(
        "workload", type=click.Choice(["orders", "teams", "queue", "mix"]), default="mix"
    ),
    delete_options,
)
run_options = option_group(
    click.option(
        "--clients",
        type=click.IntRange(1, 10_000),
        help="Number of clients, each of which runs one transaction at a time. "
        f"Default: {CLIENTS_DEFAULT}, or {IN_FLIGHT_DEFAULT} with --rate.",
    ),
    click.option(
        "--rate",
        type=click.IntRange(1, 100_000),
        help="Transactions to offer per second, however slowly the cluster responds. One that "
        "finds all clients busy is skipped. Default: as many as the clients can run.",
    ),
    click.option(
        "--duration",
        "duration_s",
        type=Duration(1),
        default="1m",
        show_default=True,
        help="Time for which transactions are started. Ctrl-C or SIGTERM ends it early.",
    ),
    click.option(
        "--interval",
        "interval_s",
        type=Duration(1),
        default="5s",
        show_default=True,
        help="Time between two lines of progress.",
    ),
    click.option(
        "--scale",
        type=click.IntRange(1),
        default=1,
        show_default=True,
        help="Multiplier for the amount of initial data.",
    ),
    click.option(
        "--seed",
        default=1,
        show_default=True,
        help="Seed for the sequence of transactions and their arguments.",
    ),
    click.option(
        "--transaction",
        "selection",
        multiple=True,
        metavar="NAME",
        help="Run only this transaction, such as orders.payment. Can be repeated.",
    ),
    click.option(
        "--tries",
        type=click.IntRange(1),
        default=30,
        show_default=True,
        help="The most attempts for a request while the cluster is unavailable or overloaded.",
    ),
    click.option(
        "--timeout",
        "timeout_s",
        type=Duration(1, 120),
        default="10s",
        show_default=True,
        help="Time limit of each attempt.",
    ),
    check_options,
)


def execute(verb: str, connection: Connection, **options: Any) -> None:
    """Run the command `verb` with the values of its options."""
    VERBS[verb](connection, **options)


@click.group(cls=Group, help=WORKLOAD_HELP)
def workload() -> None:
    pass


@workload.command()
@run_options
@click.option(
    "--discover/--no-discover",
    default=True,
    show_default=True,
    help="Spread the requests over all members that can be reached, as well as --endpoint.",
)
@connection_options
def run(connection: Connection, **options: Any) -> None:
    """Load any missing data, run a workload, and fail if an invariant is broken."""
    execute("run", connection, **options)


@workload.command()
@check_options
@connection_options
def check(connection: Connection, **options: Any) -> None:
    """Check the data that earlier runs have left, without writing."""
    execute("check", connection, **options)


@workload.command()
@delete_options
@connection_options
def delete(connection: Connection, **options: Any) -> None:
    """Delete the workload's database."""
    execute("delete", connection, **options)
