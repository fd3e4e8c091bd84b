"""The withdrawal of a request whose command is interrupted, so that it cannot run unattended.

Invariant: a request is reported as cancelled only if the version that was deleted could still be.
"""

import json
import signal
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

import click

from fauna_operator.model import names
from fauna_operator.model.objects import Object
from fauna_plugin.kubectl import Kubectl, NotFound, Refused
from faunadb.cli.output import echo

ATTEMPTS_MAX = 10  # an attempt fails if the operator writes the status at the same moment
INTERRUPTED = 130  # the exit code of a shell command after Ctrl-C
STOP_SIGNALS = [each for each in signal.Signals if each.name in ("SIGTERM", "SIGHUP")]


@contextmanager
def on_interrupt(clean_up: Callable[[], str]) -> Iterator[None]:
    """After Ctrl-C, SIGTERM or the loss of the terminal, print what `clean_up` returns and exit."""
    with ExitStack() as handlers:
        for number in STOP_SIGNALS:
            if signal.getsignal(number) == signal.SIG_DFL:  # nohup lets the command continue
                signal.signal(number, signal.default_int_handler)
                handlers.callback(signal.signal, number, signal.SIG_DFL)
        try:
            yield
        except KeyboardInterrupt:
            echo(f"\n{clean_up()}", err=True)
            raise click.exceptions.Exit(INTERRUPTED) from None


def withdraw(
    kubectl: Kubectl, kind: str, name: str, cluster: str, obstacle: Callable[[Object], str]
) -> str:
    """Delete a request for `cluster` unless it is too late, and describe the outcome.

    `kind` is the resource type for kubectl. `obstacle` returns why it is too late, or "".
    """
    error = ""
    for _ in range(ATTEMPTS_MAX):
        try:
            resource = kubectl.get(kind, name)
            if why := obstacle(resource):
                return why
            _delete_version(kubectl, kind, resource["metadata"])
        except NotFound:
            return f"The request {name} does not exist; see kubectl fauna status {cluster}"
        except Refused as refused:
            error = str(refused)
            if "(Conflict)" not in error:
                break
        except KeyboardInterrupt:
            error = "The withdrawal was interrupted."
            break
        else:
            return f"The request was cancelled, and {cluster} is unchanged."
    command = kubectl.command_line("delete", kind, name)
    return f"{error}\nThe request may still run until its timeout. To withdraw it: {command}"


def _delete_version(kubectl: Kubectl, kind: str, metadata: Object) -> None:
    options = {"preconditions": {"resourceVersion": metadata["resourceVersion"]}}
    stdin = json.dumps({"apiVersion": "v1", "kind": "DeleteOptions", **options})
    folder = f"/apis/{names.API_VERSION}/namespaces/{metadata['namespace']}"
    path = f"{folder}/{kind.partition('.')[0]}/{metadata['name']}"
    kubectl.text("delete", "--raw", path, "-f", "-", stdin=stdin)
