"""The `kubectl fauna status` command."""

import sys
import time
from importlib.metadata import version

import click

from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.api.cluster.versions import unsupported_versions
from fauna_plugin import output, staleness
from fauna_plugin.arguments import names_of
from fauna_plugin.kubectl import BACKUP, CLUSTER, Kubectl, Refused
from fauna_plugin.waiting import wait_with_progress
from faunadb.cli.output import echo, output_option, show_result

FAILED = 1
SHORT_OF_SPACE = 3


@click.command()
@click.argument("name", required=False, shell_complete=names_of(CLUSTER))
@click.option("--wait", is_flag=True, help="Wait until the cluster is ready, showing progress.")
@output_option
@click.pass_obj
def status(kubectl: Kubectl, name: str | None, *, wait: bool) -> None:
    """Show a cluster's members, problems, current operation, recoverable times and backups.

    Exits with 1 if the cluster NAME is not available for writes, or as a standby for reads, and
    with 3 if it is available but a volume is full or nearly full. Without NAME, lists all clusters
    in the namespace. In both cases, exits with 1 if no operator keeps the status current.
    """
    if name is None:
        found = kubectl.text("get", CLUSTER, "-o", "wide")
        text = found.rstrip() or "No FaunaCluster found. Use -n to select a namespace."
        clusters = kubectl.find(CLUSTER)
        show_result({"apiVersion": "v1", "kind": "List", "items": clusters}, text)
        for each in {staleness.release_of(each): each for each in clusters}.values():
            _fail_if_stale(staleness.operator_warning(kubectl, each))
        return
    if wait:
        if stale := staleness.operator_warning(kubectl, kubectl.get(CLUSTER, name)):
            echo(stale, err=True)  # The operator may be about to start.
        wait_with_progress(lambda: kubectl.get(CLUSTER, name), output.is_ready_or_hibernated)
    cluster = kubectl.get(CLUSTER, name)
    try:
        taken = kubectl.find(BACKUP)
        warning = ""
    except Refused as refused:  # the user may be allowed to read clusters but not backups
        taken, warning = [], f"backups are not shown: {refused}"
    show_result(cluster, *output.cluster_lines(cluster, taken, time.time()))
    if warning:
        echo(warning, err=True)
    own = version("faunadb-kubernetes")
    if others := unsupported_versions(cluster_status(cluster), own, minors_ahead=1):
        advice = "use a plugin within one minor version of them"
        echo(f"members run {', '.join(others)}, but this plugin is {own}; {advice}", err=True)
    _fail_if_stale(staleness.operator_warning(kubectl, cluster))
    _fail_if_stale(staleness.quorum_warning(kubectl, cluster))
    if not output.is_available(cluster):
        sys.exit(FAILED)
    if output.is_short_of_space(cluster):
        sys.exit(SHORT_OF_SPACE)


def _fail_if_stale(warning: str) -> None:
    if warning:
        echo(warning, err=True)
        sys.exit(FAILED)
