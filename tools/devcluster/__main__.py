"""What do `make run` and `make down` do?

`python -m devcluster check|up|down|status`. `check` verifies the machine's requirements
and changes nothing. `up` starts a cluster of three nodes, or finds the one that runs, and shows the
product on it. `down` takes away every cluster of this checkout, also what an interrupted run or
test left. House rules: standard library only on the way down, so that it works with whatever is
installed; what `up` tells a person to type is run by a test from the printed text.
"""

import shlex
import sys
from collections.abc import Callable
from pathlib import Path

from devcluster import deploy, requirements
from devcluster.api import Json
from devcluster.cluster import RESTRICTED, Cluster
from devcluster.failures import CommandFailed, HangLimit, Unavailable
from devcluster.paths import run_folder
from devcluster.progress import say, stage
from devcluster.providers import lifecycle
from devcluster.providers.kind import cluster
from devcluster.tools import forget_go_work

NODES = 3
LAID = ("kubeconfig", "kubectl", "environment")
PROGRAM = """#!/bin/sh
exec {kubectl} --kubeconfig={kubeconfig} "$@"
"""
TRY_NEXT = "Try next:"
TRY = """\
.run/kubectl describe faunacluster orders
. .run/environment && .venv/bin/python -c 'from fauna_client import Client; \
c = Client(query_timeout=60); \
print(c.get_node_count(), c.query("Airport.byState(state).count()", state="TX"))'
.run/kubectl delete pod $(.run/kubectl get faunacluster orders -o jsonpath={.status.leader})
.run/kubectl wait --for=condition=Ready faunacluster/orders --timeout=120s
.run/kubectl -n fauna-operator logs -l app.kubernetes.io/name=fauna-operator --tail=3
"""


def up() -> None:
    """Start the cluster, and show the product on it."""
    requirements.check()
    with stage("preparing Kubernetes"):
        cluster = lifecycle.up(cluster_folder(), NODES)
    present(cluster)
    forget_go_work()


def present(cluster: Cluster) -> None:
    """Put the product on a cluster, show it, and say what to try next."""
    from devcluster.demo import show  # noqa: PLC0415 - it needs the official driver

    _lay_kubectl(cluster)
    cluster.make_namespace(deploy.OPERATOR)
    cluster.apply(_restricted("default"))
    deploy.install_operator(cluster, deploy.OPERATOR, watch=("default",))
    database = deploy.Database(cluster, "default")
    fresh = not deploy.exists(cluster, database.path)
    if fresh:
        database.create(deploy.manifest(cluster))
    seconds = database.await_ready()
    endpoint, secret = database.endpoint(), database.secret()
    _lay_environment(endpoint, secret)
    show(endpoint, secret)
    print(f"\n{cluster.kubectl('get', 'faunacluster,pods')}")
    if fresh:
        print(f"{seconds:.1f} s from apply to Ready")
    print(f"clients: {endpoint}, secret in .run/environment\n\n{TRY_NEXT}\n\n{TRY}")


def _lay_kubectl(cluster: Cluster) -> None:
    """Lay kubeconfig and kubectl where a person looks for them."""
    link = run_folder() / "kubeconfig"
    link.unlink(missing_ok=True)
    link.symlink_to(cluster.kubeconfig)
    program = run_folder() / "kubectl"
    program.unlink(missing_ok=True)
    kubectl, kubeconfig = (shlex.quote(str(p)) for p in (cluster.kubectl_program, link))
    program.write_text(PROGRAM.format(kubectl=kubectl, kubeconfig=kubeconfig))
    program.chmod(0o755)
    say(f"kubeconfig: {link}")


def _lay_environment(endpoint: str, secret: str) -> None:
    path = run_folder() / "environment"
    path.touch(mode=0o600)
    path.write_text(f"export FAUNA_ENDPOINT={endpoint}\nexport FAUNA_SECRET={secret}\n")


def _restricted(namespace: str) -> Json:
    metadata = {"name": namespace, "labels": RESTRICTED}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}


def down() -> None:
    """Take away every cluster that was started from this checkout."""
    for name in LAID:
        (run_folder() / name).unlink(missing_ok=True)
    for folder in clusters():
        lifecycle.down(folder)
    say("all clusters of this checkout are removed")


def status() -> None:
    """Say which clusters there are, and whether they are whole."""
    found = clusters()
    if not found:
        print("no cluster: `make run` starts one")
    for folder in found:
        state = "runs" if lifecycle.is_whole(folder) else "is not whole: `make down` cleans up"
        print(f"{folder.name}: {state}")


def cluster_folder() -> Path:
    return run_folder() / "run"


def clusters() -> list[Path]:
    """The folders of clusters, whole or not."""
    marks = ("ledger.json", cluster.TOLD, "kubeconfig")
    return sorted({found.parent for mark in marks for found in run_folder().glob(f"*/{mark}")})


COMMANDS: dict[str, Callable[[], None]] = {
    "check": requirements.check,
    "up": up,
    "down": down,
    "status": status,
}


def main(arguments: list[str]) -> int:
    """Run one command; a failure is a sentence, not a traceback."""
    if len(arguments) != 1 or arguments[0] not in COMMANDS:
        print(f"usage: python -m devcluster {'|'.join(COMMANDS)}", file=sys.stderr)
        return 64
    try:
        COMMANDS[arguments[0]]()
    except Unavailable as reason:
        print(reason, file=sys.stderr)
        return 69
    except (CommandFailed, HangLimit) as failed:
        print(f"{failed}\n`make down` takes away what was begun.", file=sys.stderr)
        return 70
    except KeyboardInterrupt:
        print("Interrupted. Run `make down` to remove a partly started cluster.", file=sys.stderr)
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
