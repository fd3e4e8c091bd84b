"""The commands `kubectl fauna logs` and `kubectl fauna report`."""

import sys
import time
from pathlib import Path

import click

from fauna_plugin.arguments import cluster_argument, member_names
from fauna_plugin.kubectl import CLUSTER, Kubectl, Refused
from fauna_plugin.report import collect
from faunadb.cli.output import echo, output_option, show_result


@click.command()
@cluster_argument
@click.argument("member", default="", shell_complete=member_names)
@click.option("-f", "--follow", is_flag=True, help="Stream new lines until interrupted.")
@click.option("--tail", default=100, show_default=True, help="Number of recent lines per member.")
@click.option("--previous", is_flag=True, help="Show the logs of the previous container.")
@click.pass_obj
def logs(
    kubectl: Kubectl, name: str, member: str, tail: int, *, follow: bool, previous: bool
) -> None:
    """Show the logs of all members of cluster NAME, or only those of MEMBER."""
    kubectl.get(CLUSTER, name)  # `kubectl logs` would succeed on a selector without matches
    selection = (
        [member] if member else ["-l", f"fauna.dev/cluster={name},fauna.dev/component=member"]
    )
    flags = ["--container=faunadb", "--prefix", "--max-log-requests=31", f"--tail={tail}"]
    flags += [flag for flag, on in (("-f", follow), ("--previous", previous)) if on]
    sys.exit(kubectl.follow("logs", *selection, *flags))


@click.command()
@cluster_argument
@click.option(
    "--file",
    "path",
    type=click.Path(dir_okay=False, path_type=Path),
    help="The ZIP file to create. Default: NAME-report-TIMESTAMP.zip.",
)
@click.option(
    "--operator-namespace",
    default="",
    help="Namespace of the operator. Default: search the cluster's namespace, then all.",
)
@click.option("--tail", default=5000, show_default=True, help="Number of recent lines per log.")
@output_option
@click.pass_obj
def report(
    kubectl: Kubectl, name: str, path: Path | None, operator_namespace: str, tail: int
) -> None:
    """Collect a support bundle for cluster NAME: its objects, events and logs.

    The bundle contains no Secrets or ConfigMaps. The values of environment variables and of other
    tools' annotations are redacted.
    """
    path = path or Path(f"{name}-report-{time.strftime('%Y%m%d%H%M%S', time.gmtime())}.zip")
    bundle = collect(kubectl, name, operator_namespace, tail)
    try:
        bundle.write(path)
    except OSError as error:
        raise Refused(f"cannot create {path}: {error.strerror}; choose another --file") from None
    if bundle.errors:
        echo(f"{len(bundle.errors)} items could not be read; see errors.txt", err=True)
    show_result({"file": str(path), "errors": bundle.errors}, str(path))
