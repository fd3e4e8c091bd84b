"""The options and help text of `faunadb bulk`, which `kubectl fauna bulk` shares.

Note: `faunadb serve` imports this module, so the implementation is imported only when it runs.
"""

import sys
from typing import Any

import click

from faunadb.cli.connection import Connection, connection_options, database_path
from faunadb.cli.groups import Group
from faunadb.cli.options import option_group, retry_option
from faunadb.cli.output import output_option
from faunadb.fql.wire.bulk import BATCH_SIZE_MAX
lazy from faunadb.cli.bulk.run import Options, run_bulk
lazy from faunadb.cli.bulk.undo import UndoOptions, run_undo

BULK_HELP = """Update or delete any number of documents, in batches.

Each batch is one transaction. If the command is interrupted, run it again to resume: no document is
changed twice. An admin secret is required.
"""
UNDO_HELP = """Bring back the values that a migration has discarded from COLLECTION{place}.

Restore a copy of the database from just before the migration, and define the fields again first. A
field is filled only if it still holds what the migration left. The other documents are listed.

The exit status is 3 if a document was refused, for example by a constraint.
"""
_dry_run_option = click.option(
    "--dry-run", is_flag=True, help="Try and count the changes, but do not keep them."
)
delete_options = option_group(
    click.argument("collection"),
    click.option(
        "--where",
        default="",
        metavar="PREDICATE",
        help="FQL predicate that selects the documents, such as '.status == \"closed\"'.",
    ),
    click.option("--all", "everything", is_flag=True, help="Select every document."),
    _dry_run_option,
    click.option(
        "--restart",
        is_flag=True,
        help="Discard the progress of an interrupted run, and begin at the first document.",
    ),
    click.option(
        "--batch-size",
        type=click.IntRange(1, BATCH_SIZE_MAX),
        default=1000,
        show_default=True,
        help="The most documents that one transaction examines. A large or slow batch ends sooner.",
    ),
    retry_option,
    output_option,
)
update_options = option_group(
    delete_options,
    click.option(
        "--set",
        "fields",
        required=True,
        metavar="OBJECT",
        help="FQL object to pass to `update`. It can refer to the document as `doc`, as in "
        "'{ total: doc.total + 1 }'.",
    ),
)
undo_options = option_group(
    click.argument("collection"),
    click.option(
        "--from-database",
        "copy",
        required=True,
        metavar="PATH",
        callback=database_path,
        help="The restored copy, as a path like that of --database.",
    ),
    click.option(
        "--field",
        "fields",
        required=True,
        multiple=True,
        metavar="PATH",
        help="Field to fill, such as .note or .address.zip. Can be repeated.",
    ),
    _dry_run_option,
    retry_option,
    output_option,
)


def undo_migration(connection: Connection, values: dict[str, Any]) -> None:
    """Run with the values of `undo_options`, and exit."""
    sys.exit(run_undo(connection, UndoOptions(**values)))


def run(connection: Connection, values: dict[str, Any]) -> None:
    """Run with the values of `update_options` or `delete_options`."""
    everything: bool = values.pop("everything")
    options = Options(**values)
    if everything == bool(options.where.strip()):
        raise click.UsageError("pass either --where or --all")
    if options.restart and options.dry_run:
        raise click.UsageError("--restart and --dry-run are mutually exclusive")
    run_bulk(connection, options)


@click.group(cls=Group, help=BULK_HELP)
def bulk() -> None:
    pass


@bulk.command()
@update_options
@connection_options
def update(connection: Connection, **options: Any) -> None:
    """Update the selected documents of COLLECTION."""
    run(connection, options)


@bulk.command()
@delete_options
@connection_options
def delete(connection: Connection, **options: Any) -> None:
    """Delete the selected documents of COLLECTION. This also works on a full cluster."""
    run(connection, options)


@bulk.command(help=UNDO_HELP.format(place=""))
@undo_options
@connection_options
def undo(connection: Connection, **options: Any) -> None:
    undo_migration(connection, options)
