"""`faunadb serve` and its query workers. `faunadb dev` shares some of the options."""

import uuid
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Any

import click
import msgspec
lazy import uvloop

from faunadb.cli.options import (
    MICROSECONDS,
    POSITIVE,
    log_format_option,
    member_identity_options,
    typed,
)
from faunadb.cli.program import run_program
from faunadb.model.role import SITE_CHARACTERS_MAX, Role
from faunadb.raft.entries import MemberId
from faunadb.server.process.exit_codes import USAGE, fail
from faunadb.server.process.log import LEVELS, Level, Logger
from faunadb.server.settings import (
    CLIENT_PORT,
    Address,
    FencingSettings,
    MemberSettings,
    RecoverSingle,
    Tuning,
)
from faunadb.syscalls import missing_guarantees
lazy from faunadb.api.auth.destinations import parse_allowed
lazy from faunadb.api.cors import parse_origin
lazy from faunadb.server.server import serve_member
lazy from faunadb.server.worker_main import run_worker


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
LOOPBACK = "127.0.0.1"


def _parse_origins(_: click.Context, __: click.Parameter, texts: tuple[str, ...]) -> list[str]:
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
NO_TYPECHECK_OPTION = click.option(
    "--no-typecheck",
    is_flag=True,
    help="Turn type checking off in the root database, and in the databases that inherit its "
    "setting. It must be the same on all members.",
)


def _parse_jwks_allow(_: click.Context, __: click.Parameter, text: str) -> tuple[str, ...]:
    try:
        return parse_allowed(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


JWKS_ALLOW_OPTION = click.option(
    "--jwks-allow",
    "jwks_allowed",
    default="",
    callback=_parse_jwks_allow,
    metavar="HOST|CIDR,...",
    help="Host names and networks from which the keys of access providers may be fetched, in "
    "addition to public addresses.",
)


@click.command()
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
    type=POSITIVE,
    help="Incarnation of the cluster: 1 for a new cluster, higher after each restore or recovery.",
)
@member_identity_options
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
    "API uses plain HTTP, and by default accepts connections only from this machine.",
)
@click.option(
    "--root-secret-file",
    required=True,
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="File that contains the root secret, of at least 16 characters. It must be the same "
    "on all members. It is reloaded every second. During a rotation, put one secret on each line. "
    "The operator writes a JSON file with expiry times instead.",
)
@CORS_ORIGIN_OPTION
@NO_CONSOLE_OPTION
@NO_TYPECHECK_OPTION
@click.option(
    "--no-http2",
    is_flag=True,
    help="Serve only HTTP/1.1 on the client port. The JavaScript driver on Node.js and the streams "
    "of the JVM driver need HTTP/2.",
)
@click.option(
    "--api-listen",
    type=ADDRESS,
    help="Listen address of the client API. An empty host means all IPv4 and IPv6 addresses. "
    f"Default: :{CLIENT_PORT} with --client-tls-dir, and otherwise {LOOPBACK}:{CLIENT_PORT}.",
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
    type=POSITIVE,
    help="With --recover-single: the incarnation that lost its quorum.",
)
@click.option(
    "--to-incarnation",
    type=POSITIVE,
    help="With --recover-single: the new incarnation. Must equal --incarnation.",
)
@click.option(
    "--min-timestamp",
    type=MICROSECONDS,
    metavar="MICROSECONDS",
    help="With --recover-single: start transaction timestamps above this value. Use the "
    "highest ts_ceiling that any lost member reported.",
)
@log_format_option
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
    "--election-timeout-ms",
    type=click.IntRange(500, 10_000),
    default=Tuning.election_timeout_ms,
    show_default=True,
    metavar="MILLISECONDS",
    help="Shortest time without a leader before an election. Slow hardware extends it.",
)
@click.option(
    "--pause-background-work",
    is_flag=True,
    help="While this member leads, build no indexes and remove no expired history.",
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
    help="Time after which a client is asked to use a new connection, whatever the load. "
    "By default there is no limit.",
)
@click.option(
    "--no-load-balancing",
    is_flag=True,
    help="Never ask clients to use another member because this one has more load.",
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
    help="Most compiled queries to cache. Their memory is limited too.",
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
    "--audit-kib-per-minute",
    type=click.IntRange(min=0),
    default=Tuning.audit_kib_per_minute,
    show_default=True,
    metavar="KIB",
    help="Rate at which the changes of one top-level database may write to the audit log. Its "
    "logins and its revocations each have the same rate. 0 means no limit.",
)
@click.option(
    "--wrong-passwords-max",
    type=click.IntRange(min=0),
    default=Tuning.wrong_passwords_max,
    show_default=True,
    metavar="COUNT",
    help="Number of wrong passwords after which a credential's password checks are refused. The "
    "credential regains one each minute. 0 means no limit. The leader's value applies.",
)
@click.option(
    "--log-retention-mib",
    "log_retention_mib",
    type=click.IntRange(min=0),
    default=Tuning.log_retention_mib,
    metavar="MIB",
    help="Most log to keep for lagging members and the archiver. The default is an eighth of the "
    "volume, and at most 4096.",
)
@JWKS_ALLOW_OPTION
@click.option(
    "--role-file",
    type=click.Path(dir_okay=False, path_type=Path),
    help="File with the latest cluster_role that GET /cluster has reported, which is read at the "
    "start if it exists. If that is a standby, data that was reverted to before it accepts no "
    "writes.",
)
@click.option(
    "--fencing-store",
    metavar="URL",
    help="Bucket and prefix of the fencing record, as an s3://, gs:// or az:// URL. Give the same "
    "one to all members of the primary and its standbys, and then run `faunadb fencing set`.",
)
@click.option(
    "--fencing-key-dir",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Directory with the keys that authenticate the fencing record, like those that encrypt "
    "backups. Required with --fencing-store.",
)
@click.option(
    "--fencing-credentials-dir",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Directory with the credentials for --fencing-store. By default they come from the "
    "environment.",
)
@click.option(
    "--fencing-ca-file",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="PEM file with additional CAs to trust for --fencing-store.",
)
@click.option(
    "--fencing-site",
    default="",
    metavar="NAME",
    help="Name of this cluster in the fencing record. A rebuilt cluster takes over the record only "
    "under the same name and cluster ID.",
)
def serve(**values: Any) -> None:
    """Run one member of a cluster.

    A member with an empty data directory waits until you run `faunadb cluster init` against it or
    add it to a cluster with `faunadb member add`.
    """
    settings = _parse_options(values)
    if missing := missing_guarantees():
        fail(
            USAGE,
            "usage",
            f"this system lacks {' and '.join(missing)}; run `faunadb serve` on Linux, for example "
            "in a container, or use `faunadb dev` for development",
        )
    run_program(lambda: uvloop.run(serve_member(settings)))


@dataclass(frozen=True)
class _Options:
    """The options of `serve`, except those in `Tuning` and `FencingSettings`."""

    data_dir: Path
    cluster_id: str
    incarnation: int
    member_id: MemberId
    name: str
    tls_dir: Path
    client_tls_dir: Path | None
    root_secret_file: Path
    cors_origins: list[str]
    no_console: bool
    no_typecheck: bool
    no_http2: bool
    api_listen: Address | None
    admin_listen: Address
    peer_listen: Address
    recover_single: bool
    from_incarnation: int | None
    to_incarnation: int | None
    min_timestamp: int | None
    log_format: str
    log_level: Level
    role_file: Path | None


def _parse_options(values: dict[str, Any]) -> MemberSettings:
    """Build the member's settings. Exit with the usage error code if an option is invalid."""
    options = typed(_Options, values)
    recovery = _parse_recovery(options)
    try:
        cluster_id = uuid.UUID(options.cluster_id).bytes
    except ValueError:
        fail(USAGE, "usage", f"--cluster-id {options.cluster_id!r} is not 32 hex digits")
    # Plain HTTP would expose secrets to the network.
    default_listen = Address("" if options.client_tls_dir else LOOPBACK, CLIENT_PORT)
    return MemberSettings(
        data_dir=options.data_dir,
        cluster_id=cluster_id,
        incarnation=options.incarnation,
        member_id=options.member_id,
        name=options.name,
        root_secret_file=options.root_secret_file,
        client_listen=options.api_listen or default_listen,
        admin_listen=options.admin_listen,
        peer_listen=options.peer_listen,
        tls_dir=options.tls_dir,
        client_tls_dir=options.client_tls_dir,
        log_format=options.log_format,
        log_level=options.log_level,
        tuning=typed(Tuning, values),
        recovery=recovery,
        fencing=_parse_fencing(values),
        standby_since_us=_read_standby_since_us(options.role_file),
        cors_origins=frozenset(options.cors_origins),
        has_console=not options.no_console,
        allows_http2=not options.no_http2,
        typechecked=not options.no_typecheck,
    )


def _parse_fencing(values: dict[str, Any]) -> FencingSettings | None:
    given = [values[f"fencing_{field.name}"] for field in fields(FencingSettings)]
    if not any(given):
        return None
    settings = FencingSettings(*given)
    if not settings.store or settings.key_dir is None:
        fail(USAGE, "usage", "fencing requires both --fencing-store and --fencing-key-dir")
    if len(settings.site) > SITE_CHARACTERS_MAX:
        fail(USAGE, "usage", f"--fencing-site has more than {SITE_CHARACTERS_MAX} characters")
    return settings


def _read_standby_since_us(role_file: Path | None) -> int:
    if role_file is None or not role_file.exists():
        return 0
    try:
        role = msgspec.json.decode(role_file.read_bytes(), type=Role)
    except (OSError, ValueError) as error:
        fail(
            USAGE, "usage", f"--role-file {role_file} is unreadable: {error}; correct or remove it"
        )
    return 0 if role.is_primary else role.changed_us


def _parse_recovery(options: _Options) -> RecoverSingle | None:
    from_incarnation = options.from_incarnation
    to_incarnation = options.to_incarnation
    min_timestamp_us = options.min_timestamp
    if not options.recover_single:
        if (
            from_incarnation is not None
            or to_incarnation is not None
            or min_timestamp_us is not None
        ):
            fail(
                USAGE,
                "usage",
                "--from-incarnation, --to-incarnation and --min-timestamp require --recover-single",
            )
        return None
    if from_incarnation is None or to_incarnation is None or from_incarnation >= to_incarnation:
        fail(
            USAGE,
            "usage",
            "--recover-single requires --from-incarnation and --to-incarnation, and "
            "--to-incarnation must be the greater",
        )
    if to_incarnation != options.incarnation:
        fail(USAGE, "usage", "--to-incarnation must equal --incarnation")
    return RecoverSingle(from_incarnation, min_timestamp_us or 0)


@click.command(hidden=True)
@click.argument("data_dir", type=click.Path(path_type=Path))
@click.argument("incarnation")
@click.argument("parent", type=int)
@click.argument("log_format")
@click.argument("name")
@NO_TYPECHECK_OPTION
def worker(
    data_dir: Path, *, incarnation: str, parent: int, log_format: str, name: str, no_typecheck: bool
) -> None:
    """Run a query worker. A member starts this command; do not run it by hand."""
    logger = Logger(log_format, name)
    run_worker(data_dir, bytes.fromhex(incarnation), parent, logger, typechecked=not no_typecheck)
