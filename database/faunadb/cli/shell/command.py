"""The `shell` command, whose options and behaviour the plugin shares."""

import os
import re
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import click

from faunadb.cli.connection import Connection, connection_options
from faunadb.cli.options import Duration, option_group
lazy from faunadb.cli.shell.prompt import run_prompt
lazy from faunadb.cli.shell.session import Session

INTERRUPTED = 130
_CALLER = re.compile(r"@role/\w+|@doc/\w+/-?\d+", re.ASCII)


@dataclass(frozen=True)
class ShellOptions:
    """The values of `shell_options`. Without a query, the shell reads standard input."""

    query: str | None = None
    command: str | None = None
    output_format: str | None = None
    all_pages: bool = False
    explain: bool = False
    run_as: str | None = None
    timing: bool = False
    timeout_s: int = 120
    no_history: bool = False

    def __post_init__(self) -> None:
        if self.query is not None and self.command is not None:
            raise click.UsageError("pass the query either as an argument or with --command")
        if self.run_as is not None and not _CALLER.fullmatch(self.run_as):
            raise click.UsageError(
                f"--run-as must be @role/NAME or @doc/COLLECTION/ID, not {self.run_as!r}"
            )


shell_options = option_group(
    click.argument("query", required=False),
    click.option("-c", "--command", metavar="QUERY", help="The same as the argument QUERY."),
    click.option(
        "-o",
        "--output",
        "output_format",
        type=click.Choice(["fql", "json", "table"]),
        help="Format of results. Default: fql on a terminal, and otherwise json.",
    ),
    click.option(
        "--all-pages", is_flag=True, help="Print every page of a set, not only the first."
    ),
    click.option(
        "--explain",
        is_flag=True,
        help="Print the plan and the performance hints of each query. The query still runs, "
        "including its writes.",
    ),
    click.option(
        "--run-as",
        metavar="CALLER",
        help="Run queries as a role, such as @role/clerk, or as a document, such as "
        "@doc/Customer/1. Requires an admin secret, with which --explain prints that caller's "
        "plans. A server key can run as a document.",
    ),
    click.option(
        "--timing",
        is_flag=True,
        help="Print the duration of each query. The interactive shell does this by default.",
    ),
    click.option(
        "--timeout",
        "timeout_s",
        type=Duration(1, 600),
        default=f"{ShellOptions.timeout_s}s",
        show_default=True,
        help="Longest time that a query may take.",
    ),
    click.option("--no-history", is_flag=True, help="Do not read or write the history file."),
)


def run_shell(connection: Connection, options: ShellOptions) -> int:
    """Run the query, the queries on standard input, or the prompt. Return the exit code."""
    output_format = options.output_format or ("fql" if sys.stdout.isatty() else "json")
    query = options.command if options.query is None else options.query
    if options.run_as is not None:
        connection = connection.as_caller(options.run_as)
    with Session(
        connection,
        output_format,
        options.timeout_s,
        all_pages=options.all_pages,
        explain=options.explain,
        timing=options.timing or (query is None and sys.stdin.isatty()),
    ) as session:
        try:
            if query is not None:
                return 0 if session.run(query) else 1
            if not sys.stdin.isatty():
                return 0 if session.run_script(_read_input()) else 1
            if not session.check_connection():
                return 1
        except KeyboardInterrupt:
            return INTERRUPTED
        run_prompt(session, None if options.no_history else _history_path())
        return 0


def _read_input() -> str:
    try:
        return sys.stdin.buffer.read().decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise click.ClickException(f"the input is not UTF-8 text (at byte {error.start})") from None


def _history_path() -> Path:
    state = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")  # noqa: PTH111 - does not raise without a home
    return Path(state) / "faunadb" / "shell_history"


@click.command()
@connection_options
@shell_options
def shell(connection: Connection, **options: Any) -> None:
    """Run FQL queries.

    Runs QUERY, or else the queries on standard input. On a terminal, opens an interactive shell.
    Exits with 1 at the first query that fails, unless the shell is interactive.
    """
    sys.exit(run_shell(connection, ShellOptions(**options)))
