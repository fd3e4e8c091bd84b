"""The Kubernetes tutorial, run from its text against a real cluster.

The `sh` blocks run in order in one shell. The `bash` blocks build the images and install the
plugin, which this test provides instead.
"""

import os
import re
import subprocess
from pathlib import Path

import pytest

from devcluster.cluster import Cluster
from devcluster.deploy import exists
from devcluster.paths import REPOSITORY
from support.e2e.releases import Release
from support.e2e.terminal import install_programs

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

PAGE = (REPOSITORY / "docs/tutorials/kubernetes.md").read_text()
TIMEOUT_S = 1200.0


def tutorial_script(namespace: str) -> str:
    """Return the commands of the page, adapted to run in `namespace`."""
    script = "".join(re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL))
    # The fixture has already applied the CRDs with kubectl.
    script = script.replace("helm install", "helm install --take-ownership")
    return script.replace("fauna-tutorial", namespace)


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
