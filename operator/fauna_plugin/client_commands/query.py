"""`kubectl fauna query`: `faunadb query` through a port forward, with the root secret."""

from typing import Any

import click

from fauna_plugin.arguments import cluster_argument
from fauna_plugin.connection import connect
from fauna_plugin.kubectl import Kubectl
from faunadb.cli.connection import database_option
from faunadb.cli.groups import Group
from faunadb.cli.query.command import ACTIONS, QUERY_HELP, run


@click.group(cls=Group, help=f"{QUERY_HELP}\nEach command takes the NAME of a cluster.")
def query() -> None:
    pass


def _add(action: str) -> None:
    text, options = ACTIONS[action]

    @query.command(action, help=text)
    @cluster_argument
    @options
    @database_option
    @click.pass_obj
    def command(kubectl: Kubectl, /, name: str, database: tuple[str, ...], **fields: Any) -> None:
        with connect(kubectl, name, database) as connection:
            run(action, connection, **fields)


for _each in ACTIONS:
    _add(_each)
