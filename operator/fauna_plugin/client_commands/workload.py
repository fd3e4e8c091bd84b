"""`kubectl fauna workload`: `faunadb workload` through a port forward, with the root secret."""

from typing import Any

import click

from fauna_plugin.arguments import cluster_argument
from fauna_plugin.connection import connect
from fauna_plugin.kubectl import Kubectl
from faunadb.cli.connection import database_option
from faunadb.cli.groups import Group
from faunadb.cli.options import Decorator
from faunadb.cli.workload import command


@click.group(cls=Group, help=command.WORKLOAD_HELP)
def workload() -> None:
    pass


def _add_command(verb: str, verb_options: Decorator) -> None:
    @workload.command(verb, help=command.workload.commands[verb].help)
    @cluster_argument
    @verb_options
    @database_option
    @click.pass_obj
    def forward(kubectl: Kubectl, /, name: str, database: tuple[str, ...], **options: Any) -> None:
        with connect(kubectl, name, database) as connection:
            command.execute(verb, connection, options)


_add_command("run", command.run_options)
_add_command("check", command.check_options)
_add_command("delete", command.delete_options)
