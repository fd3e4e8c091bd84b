"""Groups of command-line options, which `faunadb` and `kubectl fauna` both add to commands."""

import re
from collections.abc import Callable, Mapping
from dataclasses import fields
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

Decorator = Callable[[Callable[..., Any]], Callable[..., Any]]
_UNITS_S = {"h": 3600, "m": 60, "s": 1}


class Duration(click.IntRange):
    """A number of seconds, which can also be written as in a manifest.

    >>> Duration().convert("1h30m", None, None), Duration().convert("90", None, None)
    (5400, 90)
    """

    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if not re.fullmatch(r"[0-9]{1,12}|([0-9]{1,12}[hms])+", text := str(value)):
            self.fail(f"{text!r} is not a duration such as 30s, 10m or 1h30m.", param, ctx)
        parts = re.findall(r"([0-9]+)(.?)", text)
        return super().convert(sum(int(n) * _UNITS_S[unit or "s"] for n, unit in parts), param, ctx)

    def _describe_range(self) -> str:
        if self.max is None:
            return f"{self.min}s or more" if self.min else ""
        return f"{self.min}s to {self.max}s"


class _Int64(click.IntRange):
    """A whole number that can be stored. The help omits that maximum."""

    def __init__(self, lowest: int, highest: int = 2**63 - 1) -> None:
        super().__init__(lowest, highest)

    def _describe_range(self) -> str:
        return f"x>={self.min}"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if self.max is not None and click.INT.convert(value, param, ctx) > self.max:
            self.fail(f"{value} is too large. Check its unit; the limit is {self.max}.", param, ctx)
        return super().convert(value, param, ctx)


POSITIVE = _Int64(1)
# Document IDs end in the year 2291, so a time in nanoseconds would make a cluster unusable.
MICROSECONDS = _Int64(0, 10**16)


def option_group(*options: Decorator) -> Decorator:
    """Return a decorator that adds the options and arguments to a command, in this order."""

    def add_options(command: Callable[..., Any]) -> Callable[..., Any]:
        for option in reversed(options):
            command = option(command)
        return command

    return add_options


def typed[Options: "DataclassInstance"](kind: type[Options], values: Mapping[str, Any]) -> Options:
    """Return a dataclass whose fields have the values of the options with the same names."""
    return kind(**{field.name: values[field.name] for field in fields(kind)})


store_access_options = option_group(
    click.option(
        "--credentials-dir",
        type=click.Path(exists=True, file_okay=False, path_type=Path),
        help="Directory with credential files. S3: access-key-id, secret-access-key and "
        "optionally session-token. GCS: service-account.json. Azure: account-key or sas-token. "
        "Without it, the credentials of the environment are used.",
    ),
    click.option(
        "--store-ca-file",
        type=click.Path(exists=True, dir_okay=False, path_type=Path),
        help="PEM file with additional CA certificates for the object store's endpoint.",
    ),
)
member_identity_options = option_group(
    click.option(
        "--member-id",
        required=True,
        type=POSITIVE,
        help="ID of this member. An ID must never be reused within a cluster.",
    ),
    click.option(
        "--name",
        required=True,
        help="DNS name at which peers reach this member. Append :PORT if the peer port is not "
        "7500.",
    ),
)
cluster_id_option = click.option(
    "--cluster-id", required=True, help="Cluster ID, as 32 hex digits."
)
admin_tls_option = click.option(
    "--tls-dir",
    required=True,
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    envvar="FAUNADB_TLS_DIR",
    show_envvar=True,
    help="Directory with ca.crt, tls.crt and tls.key for connecting to the admin API.",
)
log_format_option = click.option(
    "--log-format",
    type=click.Choice(["text", "json"]),
    default="text",
    show_default=True,
    envvar="FAUNADB_LOG_FORMAT",
    help="Format of the log on standard error.",
)
retry_option = click.option(
    "--retry-for",
    "retry_s",
    type=Duration(),
    default="5m",
    show_default=True,
    help="Time for which a request is retried while the cluster is unavailable.",
)
min_idle_option = click.option(
    "--min-idle",
    type=Duration(),
    default="10m",
    show_default=True,
    help="Refuse a cluster that has archived or backed up data more recently than this.",
)
