"""The Kubernetes tutorial and the README, run from their text against a real cluster.

The `sh` blocks run in order in one shell. The `bash` blocks build the images and install the
plugin, which this test provides instead.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from devcluster.cluster import Cluster
from devcluster.commands import run
from devcluster.deploy import Database, exists
from devcluster.paths import REPOSITORY
from devcluster.tool_versions import HELM
from devcluster.tools import program
from support.e2e.releases import Release
from support.manual import commands

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

PAGE = (REPOSITORY / "docs/tutorials/kubernetes.md").read_text()
TIMEOUT_S = 1200.0


def tutorial_script(namespace: str) -> str:
    """Return the commands of the page, adapted to run in `namespace`."""
    script = "".join(re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL))
    # The fixture has already applied the CRDs with kubectl.
    script = script.replace("helm install", "helm install --take-ownership")
    return script.replace("fauna-tutorial", namespace)


def install_programs(cluster: Cluster, directory: Path) -> None:
    """Put kubectl, helm and the plugin into `directory`."""
    (directory / "kubectl").symlink_to(cluster.kubectl_program)
    (directory / "helm").symlink_to(program(HELM))
    plugin = directory / "kubectl-fauna"
    plugin.write_text(f'#!/bin/sh\nexec {sys.executable} -m fauna_plugin "$@"\n')
    plugin.chmod(0o755)


@pytest.mark.alone  # Its Helm release owns the CRDs.
def test_tutorial_runs_from_install_to_cleanup(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    """Every command succeeds, and the data survives the failover and returns with the restore."""
    release = Release(kubernetes, namespace, tmp_path)
    install_programs(kubernetes, tmp_path)
    environment = {
        **release.environment,
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "PYTHONPATH": str(REPOSITORY / "operator"),
        "OPERATOR_IMAGE": kubernetes.images["fauna-operator"],
    }
    kubernetes.kubectl("delete", "namespace", namespace)  # the tutorial creates it
    transcript = tmp_path / "transcript"
    try:
        with transcript.open("w") as output:
            subprocess.run(
                ["sh", "-euxc", tutorial_script(namespace)],
                cwd=REPOSITORY,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                timeout=TIMEOUT_S,
                check=True,
            )
    finally:
        print(transcript.read_text())
        release.clean_up()
        if not exists(kubernetes, f"/api/v1/namespaces/{namespace}"):
            kubernetes.make_namespace(namespace)  # the fixture expects to delete it

    text = transcript.read_text()
    assert ["2", "3", "0", "3"] == re.findall(r"^\d+$", text, re.MULTILINE)
    before, after_failover, _ = re.findall(r"^leader (\S+),", text, re.MULTILINE)
    assert before != after_failover


def test_readme_creates_scales_and_repairs_a_cluster(installed: Database, tmp_path: Path) -> None:
    """The troubleshooting guide's preview then runs in the operator's pod."""
    cluster, namespace = installed.cluster, installed.namespace
    install_programs(cluster, tmp_path)
    kubeconfig = tmp_path / "kubeconfig"
    kubeconfig.write_text(cluster.kubeconfig.read_text())
    variables = {"KUBECONFIG": str(kubeconfig), "PATH": f"{tmp_path}:{os.environ['PATH']}"}
    environment = {**os.environ, **variables, "PYTHONPATH": str(REPOSITORY / "operator")}
    [script] = commands("README.md", "Run it on Kubernetes")
    *_, preview = commands("docs/how-to/troubleshoot.md", "Find the cause")

    def shell(text: str) -> str:
        return run("sh", "-euc", text, environment=environment, seconds_max=TIMEOUT_S)

    shell(f"kubectl config set-context --current --namespace {namespace}")
    _, before, after = re.findall(r"^leader (\S+),", shell(script), re.MULTILINE)

    assert before != after
    shell(f"kubectl wait --for=condition=Ready pod/{before} pod/orders-5 --timeout=5m")
    assert "not found" not in shell(re.sub("OPERATOR_NAMESPACE|shop", namespace, preview))
