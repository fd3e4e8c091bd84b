"""The command that opens a cluster's web console."""

import signal
import sys
import threading
import webbrowser

import click
import httpx

from fauna_plugin.arguments import cluster_argument
from fauna_plugin.connection import forward_client_port
from fauna_plugin.kubectl import CLUSTER, Kubectl, Refused
from fauna_plugin.member_client import TIMEOUT_S
from fauna_plugin.root_secret import root_secret_command
from fauna_plugin.specs import cluster_spec
from faunadb.cli.output import echo


@click.command()
@cluster_argument
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    default=0,
    help="Local port to listen on. Default: a free port.",
)
@click.option("--no-browser", is_flag=True, help="Print the address without opening it.")
@click.pass_obj
def console(kubectl: Kubectl, name: str, port: int, *, no_browser: bool) -> None:
    """Open the web console of cluster NAME.

    Forwards a port on 127.0.0.1 until you press Ctrl-C, and moves to another member if one fails.
    The command reads no root secret: you sign in to the console with a secret of your choice.
    """
    cluster = kubectl.get(CLUSTER, name)
    if not cluster_spec(cluster).server.console.enabled:
        raise Refused(
            f"the console of {name} is turned off; set spec.server.console.enabled to true"
        )
    previous = signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops kubectl too
    try:
        with forward_client_port(kubectl, cluster, port) as endpoint:
            address = f"{endpoint}/console/"
            _require_console(name, address)
            echo(f"The console of {name} is at {address}")
            echo("Sign in with any key. To print the root secret, run:\n")
            echo(f"  {root_secret_command(kubectl, cluster)}\n\nPress Ctrl-C to stop.")
            sys.stdout.flush()
            if not no_browser:
                webbrowser.open(address)
            threading.Event().wait()
    except KeyboardInterrupt:
        pass
    finally:
        signal.signal(signal.SIGTERM, previous)


def _require_console(name: str, address: str) -> None:
    try:
        status = httpx.get(address, timeout=TIMEOUT_S, trust_env=False).status_code
    except httpx.HTTPError:
        raise Refused(f"no member of {name} responds; see kubectl fauna status {name}") from None
    if status != httpx.codes.OK:
        raise Refused(
            f"the member does not serve the console (status {status}). Its image may have none, or "
            f"a rolling update may be in progress; see kubectl fauna status {name}"
        )
