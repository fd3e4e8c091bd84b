"""The `faunadb` entry point, with the options and help texts of all but the backup commands."""

import asyncio
import datetime as dt
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click
import uvloop

from faunadb.cli.admin import call, endpoint_options, leader_status, print_json
from faunadb.cli.backup.commands import BACKUP_COMMANDS
from faunadb.cli.compact import compact
from faunadb.cli.export.command import export
from faunadb.cli.importer.command import import_
from faunadb.cli.shell.command import shell
from faunadb.errors import Corrupt, Unavailable
from faunadb.server.process.exit_codes import (
    IDENTITY_OR_CORRUPTION,
    IO_ERROR,
    USAGE,
    fail,
    finish,
    primary_exception,
)
from faunadb.server.process.log import LEVELS, Logger
from faunadb.server.settings import Address, Tuning

if not __debug__:
    sys.exit("faunadb: cannot run with python -O because its safety checks are assertions")


class _AddressType(click.ParamType[Address]):
    name = "host:port"

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> Address:
        if isinstance(value, Address):
            return value
        try:
            return Address.parse(str(value))
        except ValueError as error:
            self.fail(str(error), param, ctx)


ADDRESS = _AddressType()


def _parse_origins(_: click.Context, __: click.Parameter, texts: tuple[str, ...]) -> list[str]:
    from faunadb.api.cors import parse_origin  # noqa: PLC0415 - keeps --help fast

    try:
        return [parse_origin(text) for text in texts]
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


CORS_ORIGIN_OPTION = click.option(
    "--cors-origin",
    "cors_origins",
    multiple=True,
    metavar="ORIGIN",
    callback=_parse_origins,
    help="Origin of web pages that may use the client API, such as https://app.example, or * for "
    "all. Repeat for each origin.",
)
NO_CONSOLE_OPTION = click.option(
    "--no-console", is_flag=True, help="Do not serve the web console at /console/."
)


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


def _parse_jwks_allow(_: click.Context, __: click.Parameter, text: str) -> tuple[str, ...]:
    from faunadb.api.auth.destinations import parse_allowed  # noqa: PLC0415 - keeps --help fast

    try:
        return parse_allowed(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


_jwks_allow_option = click.option(
    "--jwks-allow",
    "jwks_allowed",
    default="",
    callback=_parse_jwks_allow,
    metavar="HOST|CIDR,...",
    help="Host names and networks from which the keys of access providers may be fetched, in "
    "addition to public addresses.",
)


@commands.command()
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
@_jwks_allow_option
@CORS_ORIGIN_OPTION
@NO_CONSOLE_OPTION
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
    help="Number of members. Several members run as separate processes on consecutive loopback "
    "addresses, each with the port of --listen and the next two.",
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
    demo: bool,
    members: int,
) -> None:
    """Run a database for local development.

    Web pages can use it only if they are served from localhost or listed with --cors-origin.
    """
    from faunadb.server.dev import dev_settings, run_dev  # noqa: PLC0415 - keeps --help fast

    data_dir = data_dir or Path(".faunadb" if members == 1 else ".faunadb-cluster")
    settings = dev_settings(
        data_dir,
        listen,
        secret,
        jwks_allowed,
        origins=cors_origins,
        hosts=hosts,
        has_console=not no_console,
    )

    def on_ready(endpoint: str) -> None:
        if demo:
            from faunadb.cli.demo import load_demo  # noqa: PLC0415 - only needed here

            click.echo(load_demo(endpoint, secret))
        if settings.has_console:
            click.echo(f"The console is at {endpoint}/console/")

    if members == 1:
        run_program(lambda: uvloop.run(run_dev(settings, secret, on_ready)))
    else:
        from faunadb.cli.dev_cluster import run_dev_cluster  # noqa: PLC0415 - keeps --help fast

        run_program(lambda: run_dev_cluster(settings, members, secret, on_ready))


@commands.command(hidden=True)
@click.argument("parent", type=int)
@click.argument("settings")
def dev_member(parent: int, settings: str) -> None:
    """Run one member for `faunadb dev --members`. Do not run this command by hand."""
    from faunadb.server.process.system import die_with_parent  # noqa: PLC0415 - keeps --help fast

    die_with_parent(parent)
    from faunadb.cli.dev_cluster import decode_settings  # noqa: PLC0415 - keeps --help fast
    from faunadb.server.server import serve_member  # noqa: PLC0415 - keeps --help fast

    run_program(lambda: uvloop.run(serve_member(decode_settings(settings))))


@commands.command()
@click.option(
    "--data-dir",
    required=True,
    type=click.Path(file_okay=False, path_type=Path),
    help="Data directory. It is created if it does not exist.",
)
@click.option(
    "--cluster-id",
    required=True,
    help="Cluster ID, as 32 hex digits. Generate it once and use it for all members.",
)
@click.option(
    "--incarnation",
    required=True,
    type=click.IntRange(min=1),
    help="Incarnation of the cluster: 1 for a new cluster, higher after each restore or recovery.",
)
@click.option(
    "--member-id",
    required=True,
    type=click.IntRange(min=1),
    help="ID of this member. An ID must never be reused within a cluster.",
)
@click.option(
    "--name",
    required=True,
    help="DNS name at which peers reach this member. Append :PORT if the peer port is not 7500.",
)
@click.option(
    "--tls-dir",
    required=True,
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Directory with this member's ca.crt, tls.crt and tls.key, for the peer and admin ports.",
)
@click.option(
    "--client-tls-dir",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Directory with tls.crt and tls.key for the client API. Without it, the client "
    "API uses plain HTTP.",
)
@click.option(
    "--root-secret-file",
    required=True,
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="File that contains the root secret, of at least 16 characters. It must be the same "
    "on all members. It is reloaded every second. During a rotation, put one secret on each line.",
)
@click.option(
    "--root-secret-set-file",
    envvar="FAUNADB_ROOT_SECRET_SET_FILE",
    show_envvar=True,
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="JSON file with root secrets and their expiry times, as the operator writes it. It is "
    "used in place of --root-secret-file.",
)
@CORS_ORIGIN_OPTION
@NO_CONSOLE_OPTION
@click.option(
    "--api-listen",
    type=ADDRESS,
    default=":8443",
    show_default=True,
    help="Listen address of the client API. An empty host means all IPv4 and IPv6 addresses.",
)
@click.option(
    "--admin-listen",
    type=ADDRESS,
    default=":8444",
    show_default=True,
    help="Listen address of the admin API, the probes and the metrics.",
)
@click.option(
    "--peer-listen",
    type=ADDRESS,
    default=":7500",
    show_default=True,
    help="Listen address for other members.",
)
@click.option(
    "--recover-single",
    is_flag=True,
    help="Recover from quorum loss by making this member the only voter of a new "
    "incarnation. Writes that this member has not received are lost.",
)
@click.option(
    "--from-incarnation",
    type=click.IntRange(min=1),
    help="With --recover-single: the incarnation that lost its quorum.",
)
@click.option(
    "--to-incarnation",
    type=click.IntRange(min=1),
    help="With --recover-single: the new incarnation. Must equal --incarnation.",
)
@click.option(
    "--min-timestamp",
    type=click.IntRange(min=0),
    metavar="MICROSECONDS",
    help="With --recover-single: start transaction timestamps above this value. Use the "
    "highest ts_ceiling that any lost member reported.",
)
@click.option(
    "--log-format",
    type=click.Choice(["text", "json"]),
    default="text",
    show_default=True,
    envvar="FAUNADB_LOG_FORMAT",
    help="Format of the log on standard error.",
)
@click.option(
    "--log-level",
    type=click.Choice(LEVELS),
    default="info",
    show_default=True,
    help="Least severe level of the events that are logged.",
)
@click.option(
    "--query-timeout",
    "query_timeout_s",
    type=click.IntRange(1, 600),
    default=Tuning.query_timeout_s,
    show_default=True,
    metavar="SECONDS",
    help="Longest time that a query may take, whatever timeout its client requests.",
)
@click.option(
    "--slow-query-ms",
    type=click.IntRange(0, 600_000),
    default=Tuning.slow_query_ms,
    show_default=True,
    metavar="MILLISECONDS",
    help="Log each query that takes at least this long, without its values. 0 turns this off.",
)
@click.option(
    "--idle-timeout",
    "idle_timeout_s",
    type=click.IntRange(min=1),
    default=Tuning.idle_timeout_s,
    show_default=True,
    metavar="SECONDS",
    help="Time after which an idle client connection is closed.",
)
@click.option(
    "--max-connection-age",
    "max_connection_age_s",
    type=click.IntRange(min=1),
    metavar="SECONDS",
    help="Time after which a client is asked to use a new connection, so that a load balancer can "
    "move it to a new member. By default there is no limit.",
)
@click.option(
    "--shutdown-delay",
    "shutdown_delay_s",
    type=click.IntRange(min=0),
    default=Tuning.shutdown_delay_s,
    show_default=True,
    metavar="SECONDS",
    help="Time for which the member keeps serving after SIGTERM, while a load balancer moves "
    "its clients to other members.",
)
@click.option(
    "--shutdown-timeout",
    "shutdown_timeout_s",
    type=click.IntRange(min=0),
    default=Tuning.shutdown_timeout_s,
    show_default=True,
    metavar="SECONDS",
    help="Time that requests in progress get to finish after the shutdown delay.",
)
@click.option(
    "--query-cache-entries",
    "query_cache_entries",
    type=click.IntRange(min=0),
    default=Tuning.query_cache_entries,
    show_default=True,
    metavar="COUNT",
    help="Number of compiled queries to cache.",
)
@click.option(
    "--change-cache-keys",
    "change_cache_keys",
    type=click.IntRange(min=0),
    default=Tuning.change_cache_keys,
    show_default=True,
    metavar="COUNT",
    help="Number of recently written keys to cache for event feeds and streams.",
)
@click.option(
    "--snapshot-log-mib",
    "snapshot_log_mib",
    type=click.IntRange(min=1),
    default=Tuning.snapshot_log_mib,
    show_default=True,
    metavar="MIB",
    help="Least amount of log after which a snapshot is taken. By default it depends on the "
    "size of the volume.",
)
@_jwks_allow_option
def serve(**options: Any) -> None:
    """Run one member of a cluster.

    A member with an empty data directory waits until you run `faunadb init` against it or add it to
    a cluster with `faunadb member add`.
    """
    from faunadb.cli.serve_options import parse_serve_options  # noqa: PLC0415 - keeps --help fast
    from faunadb.server.server import serve_member  # noqa: PLC0415 - keeps --help fast

    settings = parse_serve_options(options)
    run_program(lambda: uvloop.run(serve_member(settings)))


@commands.command()
@endpoint_options
@click.option("--cluster-id", required=True, help="Cluster ID with which the member was started.")
@click.option(
    "--incarnation", required=True, type=int, help="Incarnation with which the member was started."
)
def init(cluster_id: str, incarnation: int, **connection: Any) -> None:
    """Bootstrap a new cluster on an empty member.

    Run this against exactly one member, and add the others with `faunadb member add`.
    """
    print_json(call(**connection, path="/cluster/init", body=_body(cluster_id, incarnation)))


def _body(cluster_id: str, incarnation: int) -> dict[str, Any]:
    return {"cluster_id": cluster_id, "incarnation": incarnation}


@commands.command("enable-writes")
@endpoint_options
@click.option(
    "--voters",
    required=True,
    type=int,
    help="Fail unless the cluster has at least this many voters.",
)
def enable_writes(voters: int, **connection: Any) -> None:
    """Enable client writes.

    Writes are disabled after a bootstrap, restore or recovery. Run this once all voters have been
    added.
    """
    print_json(call(**connection, path="/cluster/open", body={"voters": voters}))


@commands.command()
@endpoint_options
def status(**connection: Any) -> None:
    """Show a member's status.

    The leader also reports the committed configuration and the progress of each member.
    """
    print_json(call(**connection, path="/cluster"))


@commands.command()
@endpoint_options
@click.option(
    "--to",
    type=int,
    default=None,
    help="ID of the new leader. Defaults to the most up-to-date voter.",
)
def transfer_leader(to: int | None, **connection: Any) -> None:
    """Transfer leadership to another voter."""
    print_json(call(**connection, path="/cluster/transfer", body={"to": to}))


@commands.command()
@endpoint_options
def confirm_clock(**connection: Any) -> None:
    """Confirm that the members' wall clocks are right.

    Cluster time follows a forward jump of the clocks only after ten minutes. This command makes it
    follow at once. That cannot be undone: documents expire and history is removed by the new time.
    """
    print_json(call(**connection, path="/cluster/confirm-clock", body={}))


commands.add_command(compact)
commands.add_command(export)
commands.add_command(import_)
commands.add_command(shell)


@commands.group()
def member() -> None:
    """Add, promote, remove and replace members."""


@member.command("add")
@endpoint_options
@click.argument("member_id", type=int)
@click.argument("name")
def member_add(member_id: int, name: str, **connection: Any) -> None:
    """Add a member as a learner.

    MEMBER_ID and NAME are the --member-id and --name with which the member was started.
    """
    _change_membership(connection, {"op": "add_learner", "member": {"id": member_id, "name": name}})


@member.command("promote")
@endpoint_options
@click.argument("member_id", type=int)
def member_promote(member_id: int, **connection: Any) -> None:
    """Promote a learner that has caught up to a voter."""
    _change_membership(
        connection,
        {
            "op": "promote",
            "member": {"id": member_id, "nonce": _member_nonce(connection, member_id)},
        },
    )


@member.command("remove")
@endpoint_options
@click.argument("member_id", type=int)
def member_remove(member_id: int, **connection: Any) -> None:
    """Remove a member. Its ID can never be used again."""
    _change_membership(connection, {"op": "remove", "member": {"id": member_id}})


@member.command("swap")
@endpoint_options
@click.argument("learner_id", type=int)
@click.argument("outgoing_id", type=int)
def member_swap(learner_id: int, outgoing_id: int, **connection: Any) -> None:
    """Replace a voter with a learner atomically.

    Promotes LEARNER_ID and removes OUTGOING_ID in one configuration change.
    """
    nonce = _member_nonce(connection, learner_id)
    incoming = {"id": learner_id, "nonce": nonce}
    _change_membership(connection, {"op": "swap", "member": incoming, "outgoing": outgoing_id})


def _change_membership(connection: dict[str, Any], body: dict[str, Any]) -> None:
    """Request a change that applies only if the configuration is still the current one."""
    configuration = leader_status(**connection)["configuration"]
    body["if"] = {key: configuration["id"][key] for key in ("incarnation", "term", "index")}
    print_json(call(**connection, path="/cluster/membership", body=body))


def _member_nonce(connection: dict[str, Any], member_id: int) -> str:
    nonces = {report["id"]: report["nonce"] for report in leader_status(**connection)["members"]}
    if not nonces.get(member_id):
        fail(
            1,
            "change_refused",
            f"member {member_id} has not connected to the leader yet; check that it is "
            "running and was added, then retry",
        )
    return str(nonces[member_id])


@commands.command()
@click.argument("directory", type=click.Path(file_okay=False, path_type=Path))
@click.option("--cluster-id", required=True, help="Cluster ID, as 32 hex digits.")
@click.option(
    "--member",
    "members",
    multiple=True,
    required=True,
    metavar="NAME=HOST[,HOST]",
    help="Name of a member's certificate directory, and the DNS names or IP addresses in "
    "its certificate. Repeat for each member.",
)
def dev_ca(directory: Path, cluster_id: str, members: tuple[str, ...]) -> None:
    """Generate a CA and certificates for a local cluster.

    Writes one subdirectory of DIRECTORY for each member, plus `operator` and `backup`. The CA key
    is stored unencrypted, so use this for development only.
    """
    from faunadb.cli.dev_ca import write_dev_ca  # noqa: PLC0415 - keeps --help fast

    hosts_by_member = {}
    for text in members:
        name, equals, hosts = text.partition("=")
        if not equals or not hosts:
            raise click.BadParameter(f"--member must have the form NAME=HOST[,HOST], got {text!r}")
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
    click.echo(f"wrote {directory}: {', '.join([*hosts_by_member, 'operator', 'backup'])}")


@commands.command()
@click.argument("data_dir", type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.option(
    "--summary",
    is_flag=True,
    help="Print only the identity and the last log entry, which are enough to compare directories.",
)
def inspect(data_dir: Path, *, summary: bool) -> None:
    """Describe the data directory of a stopped member.

    Prints the identity, log range, configuration and snapshots as JSON. DATA_DIR is not modified.
    """
    from faunadb.cli import inspect_data  # noqa: PLC0415 - keeps --help fast

    describe = inspect_data.summarize_directory if summary else inspect_data.inspect_directory
    run_program(lambda: (finish if summary else print_json)(describe(data_dir)))


@commands.command(hidden=True)
@click.argument("data_dir", type=click.Path(path_type=Path))
@click.argument("incarnation")
@click.argument("parent", type=int)
@click.argument("log_format")
@click.argument("name")
def worker(data_dir: Path, *, incarnation: str, parent: int, log_format: str, name: str) -> None:
    """Run a query worker. A member starts this command; do not run it by hand."""
    from faunadb.server.worker_main import run_worker  # noqa: PLC0415 - keeps --help fast

    logger = Logger(log_format, name)
    run_worker(data_dir, bytes.fromhex(incarnation), parent, logger)


for _command in BACKUP_COMMANDS:
    commands.add_command(_command)


def run_program(program: Callable[[], None]) -> None:
    """Run `program`, and turn a fatal error into an exit code and one line of JSON."""
    error: BaseException | None = None
    try:
        program()
    except* (Corrupt, Unavailable, OSError) as group:
        error = primary_exception(group)  # exiting here would wrap SystemExit in an exception group
    except* asyncio.CancelledError:
        pass
    if isinstance(error, Corrupt):
        fail(IDENTITY_OR_CORRUPTION, error.reason, error.detail)
    if error is not None:
        reason = "in-use" if isinstance(error, Unavailable) else "io"
        fail(IO_ERROR, reason, str(error))
