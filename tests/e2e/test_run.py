"""The output of `make run` and the commands that it suggests, on the shared Kubernetes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from devcluster import __main__, deploy
from devcluster.cluster import Cluster
from support.e2e import run_output

# The demo applies the CRDs and uses fixed namespaces.
pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone]


@pytest.fixture
def output(
    kubernetes: Cluster,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> Iterator[str]:
    """The output of the demo, with `tmp_path` in place of the checkout."""
    if kubernetes.provider == "named":
        pytest.skip("the demo changes the namespace `default` of the cluster")
    monkeypatch.setenv("FAUNA_RUN", str(run_output.fake_checkout(tmp_path)))
    try:
        __main__.present(kubernetes)
        yield capsys.readouterr().out
    finally:
        clean_up(kubernetes)


def clean_up(kubernetes: Cluster) -> None:
    """Delete the demo's resources and wait until they are gone."""
    selector = ("-n", "default", "-l", "fauna.dev/cluster=orders")
    kubernetes.kubectl("delete", "faunacluster", "orders", "-n", "default")
    kubernetes.kubectl("wait", "--for=delete", "pod", *selector, "--timeout=100s")
    kubernetes.kubectl("delete", "pvc,configmap,secret,service", *selector)
    kubernetes.kubectl("delete", "service", "orders-outside", "-n", "default")
    kubernetes.kubectl("delete", "namespace", deploy.OPERATOR)


def test_demo_output_is_correct_and_suggested_commands_succeed(output: str, tmp_path: Path) -> None:
    run_output.assert_output_is_correct(output, tmp_path)
