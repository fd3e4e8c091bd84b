"""The commands behind `make run` and `make down`: `python -m devcluster COMMAND`.

`check` verifies the machine's requirements and changes nothing. `build` builds the product's images
in advance. `up` starts or reuses a three-node cluster and deploys a sample database. `status` lists
the clusters of this checkout. `down` removes them, including what an interrupted run left behind.

Invariants: `down` needs only the standard library. A test runs the commands that `up` suggests.
"""

import os
import shlex
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

from devcluster import deploy, requirements, sizes
from devcluster.api import Json
from devcluster.cluster import RESTRICTED, Cluster
from devcluster.failures import CommandFailed, Unavailable, WaitTimeout
from devcluster.paths import cluster_folder, run_folder
from devcluster.progress import say, stage
from devcluster.providers import lifecycle
from devcluster.providers.kind.cluster import CONFIG_FILE
from devcluster.select_provider import NAMED
from devcluster.tools import remove_go_build_cache

CONVENIENCE_FILES = ("kubeconfig", "kubectl", "environment")
# The kubeconfig is passed in the environment, because kubectl rejects flags before a plugin's name.
PROGRAM = """#!/bin/sh
KUBECONFIG={kubeconfig} exec {kubectl} "$@"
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
PATH="$PWD/.run:$PWD/.venv/bin:$PATH" kubectl fauna status orders --wait

The database is in the namespace `default`. `make down` removes the cluster.
"""


def up() -> None:
    """Start the cluster and deploy the sample database.

    An existing cluster is refused, because `present` restricts the namespace `default`, overwrites
    the CRDs and opens a NodePort, and `down` could not undo that.
    """
    if os.environ.get(NAMED):
        raise Unavailable(
            f"`make run` does not change an existing cluster, and {NAMED} is only for the tests."
            f" Unset it to start a local cluster, or {requirements.USE_EXISTING}."
        )
    requirements.check()
    with stage("preparing Kubernetes"):
        cluster = lifecycle.up(cluster_folder(), sizes.RUN)
    present(cluster)
    remove_go_build_cache()


def present(cluster: Cluster) -> None:
    """Deploy the operator and a database, run sample queries, and print what to try next."""
    from devcluster.demo import show  # noqa: PLC0415 - it needs the official driver

    _write_kubectl(cluster)
    cluster.make_namespace(deploy.OPERATOR)
    cluster.apply(_restricted("default"))
    deploy.install_crds(cluster)
    deploy.install_operator(cluster, deploy.OPERATOR, watch=("default",))
    database = deploy.Database(cluster, "default")
    fresh = not deploy.exists(cluster, database.path)
    if fresh:
        database.create(deploy.manifest(cluster))
    seconds = database.await_ready()
    endpoint, secret, ca_file = database.endpoint(), database.secret(), database.ca_file()
    _write_environment(FAUNA_ENDPOINT=endpoint, FAUNA_SECRET=secret, FAUNA_CA_FILE=ca_file or "")
    show(endpoint, secret, ca_file)
    print(f"\n{cluster.kubectl('get', 'faunacluster,pods')}")
    if fresh:
        print(f"{seconds:.1f} s from apply to Ready")
    print(f"clients: {endpoint}, secret and CA in .run/environment\n\n{TRY_NEXT}\n\n{TRY}")


def _write_kubectl(cluster: Cluster) -> None:
    """Write a kubeconfig link and a kubectl wrapper into the run folder."""
    link = run_folder() / "kubeconfig"
    link.unlink(missing_ok=True)
    link.symlink_to(cluster.kubeconfig)
    program = run_folder() / "kubectl"
    program.unlink(missing_ok=True)
    kubectl, kubeconfig = (shlex.quote(str(p)) for p in (cluster.kubectl_program, link))
    program.write_text(PROGRAM.format(kubectl=kubectl, kubeconfig=kubeconfig))
    program.chmod(0o755)
    say(f"kubeconfig: {link}")


def _write_environment(**variables: str) -> None:
    path = run_folder() / "environment"
    path.touch(mode=0o600)
    path.write_text(
        "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
    )


def _restricted(namespace: str) -> Json:
    metadata = {"name": namespace, "labels": RESTRICTED}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}


def down() -> None:
    """Remove every cluster that was started from this checkout."""
    for name in CONVENIENCE_FILES:
        (run_folder() / name).unlink(missing_ok=True)
    shutil.rmtree(run_folder() / deploy.CA_FOLDER, ignore_errors=True)
    for folder in clusters():
        lifecycle.down(folder)
    say("all clusters of this checkout are removed")


def status() -> None:
    """Print the state of each cluster."""
    found = clusters()
    if not found:
        print("no cluster: `make run` starts one")
    for folder in found:
        state = "runs" if lifecycle.is_complete(folder) else "is incomplete: `make down` removes it"
        print(f"{folder.name}: {state}")


def clusters() -> list[Path]:
    """Return the folders of all clusters, including partly started ones."""
    marks = ("ledger.json", CONFIG_FILE, "kubeconfig")
    return sorted({found.parent for mark in marks for found in run_folder().glob(f"*/{mark}")})


COMMANDS: dict[str, Callable[[], None]] = {
    "check": requirements.check,
    "build": lifecycle.build_images,
    "up": up,
    "down": down,
    "status": status,
}


def main(arguments: list[str]) -> int:
    """Run one command and return the exit status. Failures are reported without a traceback."""
    if len(arguments) != 1 or arguments[0] not in COMMANDS:
        print(f"usage: python -m devcluster {'|'.join(COMMANDS)}", file=sys.stderr)
        return 64
    try:
        COMMANDS[arguments[0]]()
    except Unavailable as reason:
        print(reason, file=sys.stderr)
        return 69
    except (CommandFailed, WaitTimeout) as failed:
        print(f"{failed}\nRun `make down` to remove a partly started cluster.", file=sys.stderr)
        return 70
    except KeyboardInterrupt:
        print("Interrupted. Run `make down` to remove a partly started cluster.", file=sys.stderr)
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
