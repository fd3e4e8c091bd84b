"""The commands that run those of `faunadb` through a port forward, with the root secret."""

from collections.abc import Callable
from functools import partial, wraps
from typing import Any

import click

from fauna_plugin.arguments import cluster_argument
from fauna_plugin.connection import connect
from fauna_plugin.kubectl import Kubectl
from faunadb.cli.bulk import command as bulk_command
from faunadb.cli.connection import Connection, database_option
from faunadb.cli.export.command import export_options, run_export
from faunadb.cli.groups import Group
from faunadb.cli.importer import command as import_command
from faunadb.cli.options import Decorator, option_group
from faunadb.cli.query import command as query_command
from faunadb.cli.schema.command import SCHEMA_HELP, SUBCOMMANDS
from faunadb.cli.workload import command as workload_command

_TAKES_NAME = "\nEach command takes the NAME of a cluster."

bulk = Group("bulk", help=bulk_command.BULK_HELP)
query = Group("query", help=query_command.QUERY_HELP + _TAKES_NAME)
schema = Group("schema", help=SCHEMA_HELP + _TAKES_NAME)
workload = Group("workload", help=workload_command.WORKLOAD_HELP)


def _forwarded(options: Decorator) -> Decorator:
    """Give a function of a `Connection` the argument NAME, `options` and `--database`."""
    return option_group(cluster_argument, options, database_option, click.pass_obj, _connected)


def _connected(run: Callable[..., None]) -> Callable[..., None]:
    @wraps(run)
    def command(kubectl: Kubectl, /, name: str, database: tuple[str, ...], **options: Any) -> None:
        with connect(kubectl, name, database) as connection:
            run(connection, **options)

    return command


@bulk.command()
@_forwarded(bulk_command.update_options)
def update(connection: Connection, **options: Any) -> None:
    """Update the selected documents of COLLECTION in cluster NAME."""
    bulk_command.run(connection, options)


@bulk.command()
@_forwarded(bulk_command.delete_options)
def delete(connection: Connection, **options: Any) -> None:
    """Delete the selected documents of COLLECTION in cluster NAME, even if it is full."""
    bulk_command.run(connection, options)


@bulk.command(help=bulk_command.UNDO_HELP.format(place=" in cluster NAME"))
@_forwarded(bulk_command.undo_options)
def undo(connection: Connection, **options: Any) -> None:
    bulk_command.undo_migration(connection, options)


@click.command()
@_forwarded(export_options)
def export(connection: Connection, **options: Any) -> None:
    """Write a database of cluster NAME, with its schema, credentials and children, as of one time.

    DESTINATION is an empty or new folder or an object store URL, and is written from this machine.
    """
    run_export(connection, **options)


@click.command("import")
@_forwarded(import_command.import_options)
def import_(connection: Connection, **options: Any) -> None:
    """Load a Fauna or MongoDB export, or plain CSV or JSON files, into cluster NAME.

    SOURCE is a folder, a file, a zip or tar archive, or an object store URL, and is read from this
    machine. The format is detected. If the import is interrupted, run the same command again to
    resume it.

    The exit status is 0 if everything was imported, 3 if records were rejected or are missing, and
    1 if the import did not finish.
    """
    import_command.run(connection, options)


for _each in SUBCOMMANDS:
    schema.command(_each.name, help=_each.help)(_forwarded(_each.options)(_each.run))

for _name, (_help, _options) in query_command.ACTIONS.items():
    query.command(_name, help=_help)(_forwarded(_options)(partial(query_command.run, _name)))

for _name, _options in (
    ("run", workload_command.run_options),
    ("check", workload_command.check_options),
    ("delete", workload_command.delete_options),
):
    _run = _forwarded(_options)(partial(workload_command.execute, _name))
    workload.command(_name, help=workload_command.workload.commands[_name].help)(_run)
