"""A shell for running the `kubectl` and `kubectl fauna` commands of the manual."""

import os
import subprocess
import sys
from pathlib import Path

from devcluster.cluster import Cluster
from devcluster.deploy import READY_SECONDS_MAX, Database
from devcluster.paths import REPOSITORY
from devcluster.tool_versions import HELM
from devcluster.tools import program

TIMEOUT_S = READY_SECONDS_MAX  # a command may wait for a new cluster
PLUGIN = """#!/bin/sh
exec {python} -m fauna_plugin "$@"
"""


def install_programs(cluster: Cluster, folder: Path) -> None:
    """Put kubectl, helm and the plugin into `folder`."""
    (folder / "kubectl").symlink_to(cluster.kubectl_program)
    (folder / "helm").symlink_to(program(HELM))
    plugin = folder / "kubectl-fauna"
    plugin.write_text(PLUGIN.format(python=sys.executable))
    plugin.chmod(0o755)


class Terminal:
    """A shell environment with kubectl and the plugin on the PATH."""

    def __init__(self, database: Database, folder: Path) -> None:
        self.database = database
        cluster = self.database.cluster
        install_programs(cluster, folder)
        self._environment = {
            **os.environ,
            "PATH": f"{folder}:{os.environ['PATH']}",
            "KUBECONFIG": str(cluster.kubeconfig),
            "PYTHONPATH": f"{REPOSITORY}/operator:{REPOSITORY}/database",
        }

    def is_leader(self, member: str) -> bool:
        return bool(self.database.status().get("leader") == member)

    def start(self, *arguments: str, stderr: int | None = None) -> subprocess.Popen[str]:
        """Start the plugin in the test cluster's namespace, with its standard output as a pipe."""
        command = ["kubectl", "fauna", "-n", self.database.namespace, *arguments]
        return subprocess.Popen(
            command, env=self._environment, stdout=subprocess.PIPE, stderr=stderr, text=True
        )

    def run(self, line: str) -> tuple[int, str]:
        """Run a command in the test cluster's namespace and return (exit code, output)."""
        command = line.replace("-n shop", f"-n {self.database.namespace}")
        result = subprocess.run(
            ["sh", "-c", command],
            env=self._environment,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        print(f"$ {command}\n{result.stdout}{result.stderr}")
        return result.returncode, result.stdout + result.stderr
