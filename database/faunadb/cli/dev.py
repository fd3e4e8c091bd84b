"""The commands for local development: `faunadb dev`, its members and `faunadb dev-ca`."""

import datetime as dt
import time
from pathlib import Path

import click
import uvloop

from faunadb.cli.options import cluster_id_option
from faunadb.cli.output import echo, output_option, show_result
from faunadb.cli.program import run_program
from faunadb.cli.serve import (
    ADDRESS,
    CORS_ORIGIN_OPTION,
    JWKS_ALLOW_OPTION,
    NO_CONSOLE_OPTION,
    NO_TYPECHECK_OPTION,
)
from faunadb.server.process.exit_codes import fail
from faunadb.server.settings import Address
from faunadb.syscalls import die_with_parent
lazy from faunadb.cli.demo import load_demo
lazy from faunadb.cli.dev_ca import CLIENTS, write_dev_ca
lazy from faunadb.cli.dev_cluster import decode_settings, run_dev_cluster
lazy from faunadb.server.dev import dev_settings, run_dev
lazy from faunadb.server.server import serve_member


@click.command()
@click.option(
    "--data-dir",
    show_default=".faunadb, or .faunadb-cluster with --members",
    type=click.Path(file_okay=False, path_type=Path),
    help="Data directory. It is created if it does not exist.",
)
@click.option(
    "--listen",
    type=ADDRESS,
    default="127.0.0.1:8443",
    show_default=True,
    help="Listen address of the client API.",
)
@click.option(
    "--secret",
    default="secret",
    show_default=True,
    help="Root secret with which clients authenticate.",
)
@JWKS_ALLOW_OPTION
@CORS_ORIGIN_OPTION
@NO_CONSOLE_OPTION
@NO_TYPECHECK_OPTION
@click.option(
    "--allow-host",
    "hosts",
    multiple=True,
    metavar="NAME",
    help="DNS name by which clients may reach the server. IP addresses, names without a dot and "
    "names under .localhost and .internal are always allowed. Repeat for each name.",
)
@click.option(
    "--demo", is_flag=True, help="Load a sample bookshop, unless the database already has a schema."
)
@click.option(
    "--members",
    type=click.IntRange(1, 7),
    default=1,
    show_default=True,
    metavar="COUNT",
    help="Number of members. Several members run as separate processes on the address of "
    "--listen. Each takes three consecutive ports, and serves clients on the first of them.",
)
def dev(
    data_dir: Path | None,
    listen: Address,
    secret: str,
    cors_origins: list[str],
    hosts: tuple[str, ...],
    *,
    jwks_allowed: tuple[str, ...],
    no_console: bool,
    no_typecheck: bool,
    demo: bool,
    members: int,
) -> None:
    """Run a database for local development.

    Web pages can use it only if they are served from localhost or listed with --cors-origin.
    """
    data_dir = data_dir or Path(".faunadb" if members == 1 else ".faunadb-cluster")
    settings = dev_settings(
        data_dir,
        listen,
        secret,
        jwks_allowed,
        origins=cors_origins,
        hosts=hosts,
        has_console=not no_console,
        typechecked=not no_typecheck,
    )

    def on_ready(endpoint: str) -> None:
        if demo:
            echo(load_demo(endpoint, secret))
        if settings.has_console:
            echo(f"The console is at {endpoint}/console/")

    if members == 1:
        run_program(lambda: uvloop.run(run_dev(settings, secret, on_ready)))
    else:
        run_program(lambda: run_dev_cluster(settings, members, secret, on_ready))


@click.command(hidden=True)
@click.argument("parent", type=int)
@click.argument("settings")
def dev_member(parent: int, settings: str) -> None:
    """Run one member for `faunadb dev --members`. Do not run this command by hand."""
    die_with_parent(parent)
    run_program(lambda: uvloop.run(serve_member(decode_settings(settings))))


@click.command()
@click.argument("directory", type=click.Path(file_okay=False, path_type=Path))
@cluster_id_option
@click.option(
    "--member",
    "members",
    multiple=True,
    required=True,
    metavar="NAME=HOST[,HOST]",
    help="Name of a member's certificate directory, and the DNS names or IP addresses in "
    "its certificate. Repeat for each member.",
)
@output_option
def dev_ca(directory: Path, cluster_id: str, members: tuple[str, ...]) -> None:
    """Generate a CA and certificates for a local cluster.

    Writes one subdirectory of DIRECTORY for each member, plus `operator`, `backup`, `replay` and
    `load`. The CA key is stored unencrypted, so use this for development only.
    """
    hosts_by_member = {}
    for text in members:
        name, equals, hosts = text.partition("=")
        if not equals or not hosts or not hosts.isascii():
            raise click.BadParameter(f"--member must be NAME=HOST[,HOST] in ASCII, got {text!r}")
        if name in CLIENTS:
            raise click.BadParameter(f"--member cannot be named {name}, which is a client's name")
        hosts_by_member[name] = hosts.split(",")
    try:
        write_dev_ca(
            directory,
            cluster_id,
            hosts_by_member,
            now=dt.datetime.fromtimestamp(time.time(), dt.UTC),
        )
    except FileExistsError:
        fail(1, "exists", f"{directory} already contains a CA; choose another directory")
    except OSError as error:
        fail(1, "io", f"cannot write to {directory}: {error.strerror}; choose another directory")
    names = [*hosts_by_member, *CLIENTS]
    result = {"directory": str(directory), "certificates": names}
    show_result(result, f"wrote {directory}: {', '.join(names)}")
