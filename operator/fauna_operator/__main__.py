"""The `fauna-operator` command: `run` starts the operator and `plan` previews its next step."""

import asyncio
import logging
import os
import sys
import time
from collections.abc import Coroutine
from typing import Any, NoReturn

import click
import uvloop

from fauna_operator.clients.admin_api import AdminClient, AdminSession
from fauna_operator.clients.kube import Kube, connect
from fauna_operator.clients.lookups import read_referents
from fauna_operator.controllers.cluster.observe.observe import observe
from fauna_operator.controllers.cluster.plan import plan
from fauna_operator.errors import OperatorError
from fauna_operator.manager.manager import run as run_operator
from fauna_operator.manager.watchdog import WatchStalled
from fauna_operator.model import Desired
from fauna_operator.model.api.cluster.members import DEFAULT_IMAGE
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.policy import UPGRADES_MAX, OperatorPolicy
from fauna_operator.render.network_policy import OPERATOR_NAMESPACE, members_policy_name
from fauna_operator.runtime.log import JsonFormatter, TextFormatter
from fauna_operator.settings import Settings, default_kubeconfig, identity

USAGE, UNAVAILABLE = 64, 69  # EX_USAGE and EX_UNAVAILABLE of sysexits.h
# The API server stores JSON with up to 10,000 levels of nesting. One such object in any namespace
# would otherwise end the watches and the resync, whose decoders recurse.
RECURSION_LIMIT = 11_000


@click.group()
@click.version_option(package_name="faunadb-kubernetes")
def main() -> None:
    """Kubernetes operator that creates, repairs, scales and upgrades FaunaClusters."""


@main.command()
@click.option(
    "--namespace",
    multiple=True,
    help="Namespace to watch. May be repeated. Default: all namespaces.",
)
@click.option("--kubeconfig", type=click.Path(), help="Kubeconfig file. Required outside a pod.")
@click.option(
    "--lease-namespace",
    default=None,
    help="Namespace of the leader election Lease. Default: the pod's namespace.",
)
@click.option(
    "--lease-name",
    default="fauna-operator",
    show_default=True,
    help="Name of the leader election Lease.",
)
@click.option(
    "--member-image",
    default=Settings.member_image,
    show_default=True,
    help="Image of the FaunaClusters that do not set spec.image. The Helm chart sets this.",
)
@click.option(
    "--allowed-image",
    multiple=True,
    metavar="PATTERN",
    help="Image that pods may run besides --member-image. May be repeated. Default: any image.",
)
@click.option(
    "--allowed-endpoint",
    multiple=True,
    metavar="PATTERN",
    help="Endpoint that backup stores may have. May be repeated. Default: any endpoint.",
)
@click.option(
    "--max-concurrent-upgrades",
    default=UPGRADES_MAX,
    show_default=True,
    help="Clusters that restart their members at the same time after an operator upgrade. With "
    "0, each cluster waits until its owner restarts it.",
)
@click.option(
    "--continue-failed-upgrades",
    is_flag=True,
    help="Upgrade further clusters even though the upgrade of one has failed.",
)
@click.option(
    "--health-port",
    default=8080,
    show_default=True,
    help="Port that serves /livez, /readyz and /metrics.",
)
@click.option("--log-format", default="text", show_default=True, help="Log format: text or json.")
@click.option("--verbose", is_flag=True, help="Include the debug log of kopf's watches.")
def run(
    *,
    namespace: tuple[str, ...],
    kubeconfig: str | None,
    lease_namespace: str | None,
    lease_name: str,
    member_image: str,
    allowed_image: tuple[str, ...],
    allowed_endpoint: tuple[str, ...],
    max_concurrent_upgrades: int,
    continue_failed_upgrades: bool,
    health_port: int,
    log_format: str,
    verbose: bool,
) -> None:
    """Run the operator.

    Waits to become the leader, then reconciles until it is terminated. If it loses the Lease, it
    waits for the Lease again.
    """
    settings = Settings(
        namespaces=namespace,
        kubeconfig=kubeconfig,
        lease_namespace=lease_namespace or os.environ.get("POD_NAMESPACE", "default"),
        lease_name=lease_name,
        identity=identity(os.environ),
        member_image=member_image,
        allowed_images=allowed_image,
        allowed_endpoints=allowed_endpoint,
        pod_namespace=os.environ.get("POD_NAMESPACE", ""),
        upgrades_max=max_concurrent_upgrades,
        halts_upgrades=not continue_failed_upgrades,
        health_port=health_port,
        log_format=log_format,
    )
    problems = settings.problems()
    if problems:
        _exit("\n".join(problems), USAGE)
    _configure_logging(json=log_format == "json", verbose=verbose)
    run_program(run_operator(settings))


@main.command(name="plan")
@click.argument("name")
@click.option("--namespace", default="default", show_default=True, help="Namespace of the cluster.")
@click.option(
    "--kubeconfig",
    type=click.Path(exists=True),
    help="Kubeconfig file. Default: $KUBECONFIG, the pod's service account, or ~/.kube/config.",
)
def show_plan(name: str, namespace: str, kubeconfig: str | None) -> None:
    """Print the operator's next step for the FaunaCluster NAME, without changing anything."""
    kubeconfig = kubeconfig or default_kubeconfig(os.environ)

    async def describe_plan() -> str:
        async with await connect(kubeconfig) as client, AdminSession() as session:
            kube = Kube(client)
            resource = await kube.get("FaunaCluster", namespace, name)
            if resource is None:
                return f"FaunaCluster {namespace}/{name} not found"
            # The objects show the image and the namespace of the running operator.
            image = cluster_status(resource).get("image") or DEFAULT_IMAGE
            referents = await read_referents(kube, resource)
            desired, now = Desired.from_resource(resource, image, referents), time.time()
            observed = await observe(kube, AdminClient(session), resource, desired, now=now)
            stored = observed.inventory.objects.get(f"NetworkPolicy/{members_policy_name(desired)}")
            annotations = stored["metadata"].get("annotations", {}) if stored else {}
            policy = OperatorPolicy(image, namespace=annotations.get(OPERATOR_NAMESPACE, ""))
            return str(plan(desired, observed, now, policy))

    try:
        click.echo(asyncio.run(describe_plan()))
    except OperatorError as error:
        _exit(str(error), UNAVAILABLE)


def run_program(program: Coroutine[Any, Any, None]) -> None:
    """Run `program`, turning an expected failure into a one-line message and an exit code."""
    sys.setrecursionlimit(RECURSION_LIMIT)
    failure: BaseException | None = None
    try:
        uvloop.run(program)
    except* (WatchStalled, OperatorError) as errors:
        failure = errors
    while isinstance(failure, BaseExceptionGroup):
        failure = failure.exceptions[0]
    # Exit here: inside `except*`, the SystemExit would be wrapped in an exception group.
    if failure is not None:
        _exit(str(failure), UNAVAILABLE if isinstance(failure, OperatorError) else 1)


def _configure_logging(*, json: bool, verbose: bool) -> None:
    handler = logging.StreamHandler()
    handler.setFormatter(JsonFormatter() if json else TextFormatter())
    logging.basicConfig(level=logging.INFO, handlers=[handler])
    logging.getLogger("kopf").setLevel(logging.DEBUG if verbose else logging.WARNING)


def _exit(message: str, code: int) -> NoReturn:
    click.echo(message, err=True)
    sys.exit(code)


if __name__ == "__main__":
    main()
