"""The entry points of `kubectl fauna` and of its shell completion, which collect the commands.

The exit code is 0 for success, 1 for failure and 2 for bad usage.
"""

import sys
from typing import Any

import click

from fauna_operator.errors import OperatorError
from fauna_plugin.arguments import names_of
from fauna_plugin.client_commands.console import console
from fauna_plugin.client_commands.forwarded import bulk, export, import_, query, schema, workload
from fauna_plugin.client_commands.shell import shell
from fauna_plugin.commands import backup, cluster, fencing, member, namespace, standby, volume
from fauna_plugin.commands.plan import plan
from fauna_plugin.commands.status import status
from fauna_plugin.commands.troubleshooting import logs, report
from fauna_plugin.kubectl import Kubectl, Refused
from faunadb.cli.completion import completion_examples, kubectl_completions, shell_argument
from faunadb.cli.groups import HELP_SETTINGS, Group, examples, walk
from faunadb.cli.output import echo, escape


def _kubectl_option(*declarations: str, **settings: Any) -> click.Option:
    """Return an option that changes the `Kubectl` which the command receives."""

    def apply(context: click.Context, option: click.Parameter, value: str | None) -> None:
        if value:
            context.obj = context.obj.with_options(**{str(option.name): value})

    return click.Option(declarations, expose_value=False, callback=apply, **settings)


# As in kubectl, these may come before or after the name of a command.
SCOPE_OPTIONS = (
    _kubectl_option(
        "-n",
        "--namespace",
        shell_complete=names_of("namespaces"),
        help="Namespace of the cluster. Default: that of the kubeconfig context.",
    ),
    _kubectl_option("--context", help="Kubeconfig context to use."),
)
PROGRAM_OPTION = _kubectl_option(
    "--kubectl",
    "program",
    envvar="KUBECTL",
    help="The kubectl executable to run. Default: $KUBECTL, or kubectl.",
)


@click.group(
    cls=Group,
    params=[*SCOPE_OPTIONS, PROGRAM_OPTION],
    context_settings={**HELP_SETTINGS, "obj": Kubectl("kubectl", "", "")},
    epilog=examples("""
        # Create and query a cluster. For all fields: kubectl explain faunacluster.spec
        kubectl apply -f - <<EOF
        apiVersion: fauna.dev/v1beta1
        kind: FaunaCluster
        metadata: {name: orders}
        spec: {replicas: 3, storage: {size: 2Gi}}
        EOF
        kubectl fauna status orders --wait
        kubectl fauna shell orders

        # Set up backups and restore one, or switch over to a standby.
        kubectl fauna backup --help
        kubectl fauna standby --help
    """),
)
@click.version_option(package_name="faunadb-kubernetes")
def commands() -> None:
    """Inspect, query, maintain, back up and restore FaunaClusters."""


@click.command(epilog=completion_examples("kubectl fauna"))
@shell_argument
@click.pass_obj
def completion(kubectl: Kubectl, shell: str) -> None:
    """Print a script that makes the Tab key complete commands, options and names.

    This is the script of kubectl itself, so you do not need it if kubectl is completed already.
    kubectl 1.26 or later asks kubectl_complete-fauna, which is installed beside this plugin.
    """
    echo(kubectl.text("completion", shell), nl=False)


commands.add_section("Getting started", status, shell, console)
commands.add_section("Working with data", schema, import_, export, bulk, workload)
commands.add_section(
    "Backups and disaster recovery", backup.commands, standby.commands, fencing.commands
)
commands.add_section(
    "Maintenance", plan, cluster.commands, member.commands, volume.commands, namespace.commands
)
commands.add_section("Troubleshooting", query, logs, report)
for _, _command in walk(commands):
    _command.params += SCOPE_OPTIONS
commands.add_section("Setup", completion)


def main() -> None:
    """Run a command, printing expected errors as a message instead of a traceback."""
    try:
        commands(prog_name="kubectl fauna")
    except (Refused, OperatorError) as refused:
        sys.exit(escape(str(refused)))


def complete() -> None:
    """Print the completions of the last argument. kubectl runs this as `kubectl_complete-fauna`."""
    echo("\n".join(kubectl_completions(commands, sys.argv[1:])))


if __name__ == "__main__":
    main()
