"""The `faunadb` entry point, which collects the commands from their modules."""

import sys

import click

from faunadb.cli.admin import ADMIN_COMMANDS
from faunadb.cli.backup.commands import BACKUP_COMMANDS
from faunadb.cli.bulk.command import bulk
from faunadb.cli.compact import compact
from faunadb.cli.dev import dev, dev_ca, dev_member
from faunadb.cli.export.command import export
from faunadb.cli.importer.command import import_
from faunadb.cli.schema.command import schema
from faunadb.cli.serve import serve, worker
from faunadb.cli.shell.command import shell
from faunadb.server.process.exit_codes import USAGE

if not __debug__:
    sys.exit("faunadb: cannot run with python -O because its safety checks are assertions")


def main() -> None:
    """Run the command line. Usage errors exit with code 64."""
    try:
        code = commands.main(standalone_mode=False)
    except click.UsageError as error:
        error.show()
        sys.exit(USAGE)
    except click.Abort:
        sys.exit(130)
    except click.ClickException as error:
        error.show()
        sys.exit(1)
    sys.exit(code if isinstance(code, int) else 0)


@click.group(context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100})
@click.version_option(package_name="faunadb-kubernetes")
def commands() -> None:
    """Run and administer a replicated document database that works with Fauna's drivers."""


for _command in (
    *(serve, worker),
    *(dev, dev_member, dev_ca),
    *(shell, schema, export, import_, bulk),
    *ADMIN_COMMANDS,
    compact,
    *BACKUP_COMMANDS,
):
    commands.add_command(_command)
