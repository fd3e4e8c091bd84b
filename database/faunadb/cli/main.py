"""The `faunadb` entry point, which collects the commands from their modules."""

import sys

import click

from faunadb.cli.admin import cluster, fencing, member, standby, status
from faunadb.cli.backup.commands import backup, replay
from faunadb.cli.bulk.command import bulk
from faunadb.cli.completion import completion
from faunadb.cli.dev import dev, dev_ca, dev_member
from faunadb.cli.export.command import export
from faunadb.cli.groups import HELP_SETTINGS, Group, examples
from faunadb.cli.importer.command import import_
from faunadb.cli.query.command import query
from faunadb.cli.schema.command import schema
from faunadb.cli.serve import serve, worker
from faunadb.cli.shell.command import shell
from faunadb.cli.volume import volume
from faunadb.cli.workload.command import workload
from faunadb.server.process.exit_codes import USAGE

if not __debug__:
    sys.exit("faunadb: cannot run with python -O because its safety checks are assertions")


def main() -> None:
    """Run the command line. Usage errors exit with code 64."""
    try:
        code = commands.main(prog_name="faunadb", standalone_mode=False)
    except click.UsageError as error:
        error.show()
        sys.exit(USAGE)
    except click.Abort:
        sys.exit(130)
    except click.ClickException as error:
        error.show()
        sys.exit(1)
    sys.exit(code if isinstance(code, int) else 0)


@click.group(
    cls=Group,
    context_settings=HELP_SETTINGS,
    epilog=examples("""
        # Run a database with sample data, and query it from another terminal.
        faunadb dev --demo
        faunadb shell 'Book.all() { title }'

        # Each group of commands has its own help, with examples.
        faunadb backup --help
    """),
)
@click.version_option(package_name="faunadb-kubernetes")
def commands() -> None:
    """Run and administer a replicated document database that works with Fauna's drivers."""


standby.add_command(replay)
commands.add_section("Getting started", dev, shell)
commands.add_section("Working with data", schema, import_, export, bulk, workload)
commands.add_section("Running a cluster", serve, status, query, cluster, member, volume, dev_ca)
commands.add_section("Backups and disaster recovery", backup, standby, fencing)
commands.add_section("Setup", completion)
commands.add_command(worker)
commands.add_command(dev_member)
