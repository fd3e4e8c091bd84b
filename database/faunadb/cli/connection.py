"""The connection of the commands that act as a client, such as `shell`, `import` and `export`.

A command's implementation takes a `Connection`. `faunadb` builds it from the options of
`connection_options`, and `kubectl fauna` builds it from a port forward and the cluster's Secrets.

Note: `faunadb serve` imports this module, so httpx is imported only when a client command runs.
"""

import functools
import re
import ssl
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import click
from click.core import ParameterSource
lazy import httpx

from faunadb.cli.options import option_group
from faunadb.fql.auth.credentials import decode_secret
from faunadb.trust import verifying_context

ENDPOINT_DEFAULT = "http://127.0.0.1:8443"
SECRET_DEFAULT = "secret"  # noqa: S105 - the default secret of `faunadb dev`
CONNECT_TIMEOUT_S = 10.0
TIMEOUT_S = 60.0
_DATABASE_NAME = re.compile(r"[A-Za-z0-9_-]+")


@dataclass(frozen=True)
class Connection:
    """The address of a cluster's client API, and the credentials for one of its databases."""

    endpoint: str  # scheme, host and port, without a trailing slash
    secret: str = field(repr=False)  # as the user gave it; `scoped_secret` adds the database
    database: tuple[str, ...] = ()  # the path from the secret's own database
    ca_pem: str = field(default="", repr=False)  # "" selects the default trust store
    is_forwarded: bool = False  # the endpoint is the tunnel of `kubectl fauna`

    @property
    def scoped_secret(self) -> str:
        """The secret that selects `database`. It keeps the path and role that `secret` has."""
        if not self.database:
            return self.secret
        key, *scope = self.secret.split(":")
        role = scope.pop() if scope else "admin"
        return f"{key}:{'/'.join((*scope, *self.database))}:{role}"

    def in_database(self, database: tuple[str, ...]) -> Connection:
        """Return a copy for another path from the secret's own database."""
        return replace(self, database=database)

    def as_caller(self, scope: str) -> Connection:
        """Return a copy that acts as the role or the document `scope`, such as `@role/clerk`.

        Raises `click.UsageError` for a token, because the server would ignore its scope.
        """
        key, *own = self.secret.split(":")
        if (claim := decode_secret(key)) is not None and claim.kind == "token":
            raise click.UsageError(
                f"cannot run as {scope}: the secret is a token, which always acts as its own "
                "document. Use an admin secret."
            )
        return replace(self, secret=":".join((key, *own[:-1], scope)))

    def tls_context(self) -> ssl.SSLContext | None:
        """Return the context that verifies the server, or None for a plain HTTP endpoint."""
        if not self.endpoint.startswith("https:"):
            return None
        context = verifying_context(self.ca_pem or None)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        return context

    def client_arguments(self, timeout_s: float = TIMEOUT_S) -> dict[str, Any]:
        """Return the keyword arguments for an `httpx.Client` or an `httpx.AsyncClient`."""
        return {
            "base_url": self.endpoint,
            "headers": {"authorization": f"Bearer {self.scoped_secret}"},
            "verify": self.tls_context() or False,
            "timeout": httpx.Timeout(timeout_s, connect=CONNECT_TIMEOUT_S),
            "trust_env": False,
        }

    def client(self, timeout_s: float = TIMEOUT_S) -> httpx.Client:
        """Return an authenticated HTTP client, which the caller must close."""
        return httpx.Client(**self.client_arguments(timeout_s))

    def describe_failure(self, error: Exception) -> str:
        """Return a message for a request that received no response, with the likely remedy."""
        reason = str(error) or type(error).__name__
        if "CERTIFICATE_VERIFY_FAILED" in reason:
            hint = "Pass the certificate of the cluster's CA with --ca-file."
        elif self.is_forwarded:
            hint = "Check the cluster with kubectl fauna status."
        else:
            hint = "Check that the server is running, and the scheme and port of --endpoint."
        return f"no response from {self.endpoint}: {reason.rstrip('.')}. {hint}"

    def describe_rejection(self) -> str:
        """Return a message for a 401 response, which does not reveal its cause."""
        if (scope := self.secret.rpartition(":")[2]).startswith(("@role/", "@doc/")):
            return (
                f"cannot run as {scope}: it does not exist in this database, or the secret is not "
                "an admin secret"
            )
        if self.database:
            return (
                f"cannot use the database {'/'.join(self.database)}: it does not exist, or the "
                "secret is not an admin secret of a database above it"
            )
        if self.is_forwarded:
            return "the root secret was rejected; if it has been rotated, run the command again"
        return "the secret was rejected; pass a valid one with --secret-file or FAUNA_SECRET"


def parse_database(text: str) -> tuple[str, ...]:
    """Split a path such as `shop/eu` into names. Raises `ValueError` if it is malformed."""
    names = tuple(text.strip("/").split("/")) if text.strip("/") else ()
    if not all(map(_DATABASE_NAME.fullmatch, names)):
        raise ValueError(f"{text!r} is not a path of database names, such as shop or shop/eu")
    return names


def database_path(_: click.Context, __: click.Parameter, text: str) -> tuple[str, ...]:
    """Convert the value of an option with `parse_database`."""
    try:
        return parse_database(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def _endpoint(_: click.Context, __: click.Parameter, text: str) -> str:
    """Return the first URL of `text`. The Python client allows a list in FAUNA_ENDPOINT."""
    try:
        url = urlsplit(text.partition(",")[0].strip())
        host = httpx.URL(url.geturl()).raw_host.decode().encode("idna")  # as the resolver does
        is_valid = url.scheme in ("http", "https") and bool(host) and url.port != 0
    except ValueError, httpx.InvalidURL:
        is_valid = False
    if not is_valid or "@" in url.netloc:
        raise click.BadParameter(f"expected a URL such as {ENDPOINT_DEFAULT}")
    return f"{url.scheme}://{url.netloc}{url.path.rstrip('/')}"


database_option = click.option(
    "--database",
    default="",
    metavar="PATH",
    callback=database_path,
    help="Child database to use, such as shop or shop/eu. Requires an admin secret. Default: the "
    "database of the secret.",
)
_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
_add_options = option_group(
    click.option(
        "--endpoint",
        default=ENDPOINT_DEFAULT,
        show_default=True,
        envvar="FAUNA_ENDPOINT",
        show_envvar=True,
        metavar="URL",
        callback=_endpoint,
        help="URL of the client API.",
    ),
    click.option(
        "--secret",
        default=SECRET_DEFAULT,
        envvar="FAUNA_SECRET",
        show_envvar=True,
        help="Secret with which to authenticate. Other users of this machine can see a command's "
        "arguments, so prefer the variable or --secret-file. Default: that of `faunadb dev`.",
    ),
    click.option("--secret-file", type=_FILE, help="File whose first line is the secret."),
    click.option(
        "--ca-file",
        type=_FILE,
        envvar="FAUNA_CA_FILE",
        show_envvar=True,
        help="PEM file of the CA that issued the server's certificate. Default: the system's CAs.",
    ),
    database_option,
)


def connection_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the connection options to a command, which receives them as `connection`."""

    @functools.wraps(command)
    def with_connection(
        *arguments: Any,
        endpoint: str,
        secret: str,
        secret_file: Path | None,
        ca_file: Path | None,
        database: tuple[str, ...],
        **options: Any,
    ) -> Any:
        connection = Connection(
            endpoint, _read_secret(secret, secret_file), database, _read_ca(ca_file)
        )
        return command(*arguments, connection=connection, **options)

    return _add_options(with_connection)


def _read_secret(secret: str, path: Path | None) -> str:
    if path is not None:
        if (
            click.get_current_context().get_parameter_source("secret")
            is ParameterSource.COMMANDLINE
        ):
            raise click.UsageError("--secret and --secret-file are mutually exclusive")
        secret = _read(path, "--secret-file").strip().partition("\n")[0]
    secret = secret.strip()
    if not secret or not secret.isascii() or not secret.isprintable():
        raise click.UsageError(
            "the secret must be a non-empty string of printable ASCII characters"
        )
    return secret


def _read_ca(path: Path | None) -> str:
    if path is None:
        return ""
    pem = _read(path, "--ca-file").encode("ascii", "ignore").decode()  # comments may be UTF-8
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem)
    except ssl.SSLError, ValueError:
        raise click.UsageError(f"--ca-file {path} contains no PEM certificate") from None
    return pem


def _read(path: Path, option: str) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError as error:
        raise click.UsageError(f"cannot read {option} {path}: {error.strerror}") from None
