"""The options and help text of `faunadb schema`, which `kubectl fauna schema` shares.

`generate` needs no cluster, so only `faunadb` has it.

Note: `faunadb serve` imports this module, so the implementation is imported only when it runs.
"""

from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import click

from faunadb.cli.connection import Connection, connection_options
from faunadb.cli.groups import Group, examples
from faunadb.cli.options import Decorator, option_group, retry_option
from faunadb.cli.output import output_option
lazy from faunadb.cli.schema import actions, client, generation

SCHEMA_HELP = """Keep the schema of a database in a directory of .fsl files.

A change that discards data, deletes a definition or adds a unique constraint over duplicates needs
confirmation: at a prompt on a terminal, and otherwise with --yes.
"""
_directory = click.argument(
    "directory", type=click.Path(exists=True, file_okay=False, path_type=Path)
)
_yes = partial(click.option, "-y", "--yes", "is_confirmed", is_flag=True)
_confirm_changes = _yes(help="Confirm lost data, deleted definitions and duplicates.")
_fail_on_warnings = click.option(
    "--fail-on-warnings",
    is_flag=True,
    help="Exit with 1 if the change has warnings, and leave the active schema unchanged.",
)


@dataclass(frozen=True)
class Subcommand:
    """A subcommand without its connection. `name` is also that of its function in `actions.py`."""

    name: str
    help: str
    own_options: tuple[Decorator, ...] = ()

    @property
    def options(self) -> Decorator:
        return option_group(*self.own_options, retry_option, output_option)

    def run(self, connection: Connection, retry_s: int, **options: Any) -> None:
        """Run with the values of `options`."""
        database = client.SchemaClient(connection, retry_s)
        try:
            getattr(actions, self.name)(database, **options)
        finally:
            database.close()


SUBCOMMANDS = (
    Subcommand(
        "pull",
        "Write the schema to DIRECTORY.\n\nOverwriting or deleting a local .fsl file needs "
        "confirmation. An admin secret is required, because others cannot read roles.",
        (
            click.argument("directory", type=click.Path(file_okay=False, path_type=Path)),
            click.option("--staged", is_flag=True, help="Write the staged schema."),
            _yes(help="Confirm that local files are overwritten or deleted."),
        ),
    ),
    Subcommand(
        "diff",
        "Validate the files in DIRECTORY, and show what a push would change.",
        (
            _directory,
            click.option("--text", is_flag=True, help="Compare lines instead of definitions."),
            click.option("--exit-code", is_flag=True, help="Exit with 2 if there is a difference."),
            _fail_on_warnings,
        ),
    ),
    Subcommand(
        "push",
        "Replace the schema with the .fsl files in DIRECTORY and its subdirectories.\n\nIf an "
        "index must be built in the background, the schema is staged, and committed when the index "
        "is ready. Run an interrupted push again to resume it. An admin secret is required.",
        (
            _directory,
            click.option(
                "--stage",
                "only_stage",
                is_flag=True,
                help="Only stage the schema. Activate it later with `schema commit`.",
            ),
            _confirm_changes,
            _fail_on_warnings,
        ),
    ),
    Subcommand(
        "status",
        "Show the staged schema, the progress of index builds, and the number of duplicates under "
        "unique constraints.",
    ),
    Subcommand(
        "commit",
        "Wait for the indexes of the staged schema, and make it the active schema.",
        (_confirm_changes, _fail_on_warnings),
    ),
    Subcommand("abandon", "Discard the staged schema. The active schema stays as it is."),
)


@click.group(cls=Group, help=SCHEMA_HELP)
def schema() -> None:
    pass


for _each in SUBCOMMANDS:
    schema.command(_each.name, help=_each.help)(_each.options(connection_options(_each.run)))


def _output_file(language: str) -> Decorator:
    return click.option(
        f"--{language.lower()}",
        type=click.Path(dir_okay=False, path_type=Path),
        help=f"File for the {language} types.",
    )


@schema.command(
    epilog=examples("""
        faunadb schema generate schema --typescript src/schema.ts --python app/schema.py
        faunadb schema generate schema --typescript src/schema.ts --check
    """)
)
@_directory
@_output_file("TypeScript")
@_output_file("Python")
@click.option("--check", is_flag=True, help="Write nothing, and exit with 2 if a file is stale.")
@click.option(
    "--typecheck/--no-typecheck",
    default=True,
    show_default=True,
    help="Fail if the schema has a type error. Named queries are always checked.",
)
@output_option
def generate(**options: Any) -> None:
    """Write TypeScript and Python types for the .fsl and .fql files in DIRECTORY.

    The output has the types of the documents, and a typed call for each function and each named
    query. No server is needed.
    """
    generation.generate(**options)
