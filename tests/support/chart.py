"""Helpers that render the Helm chart."""

import subprocess
from pathlib import Path
from typing import Any

from devcluster.tool_versions import HELM, KUBERNETES_VERSION
from devcluster.tools import program
from support.yaml_text import load_yaml_documents

ROOT = Path(__file__).parents[2]
CHART = ROOT / "charts/fauna-operator"
RELEASE, NAMESPACE = "fauna-operator", "databases"
MONITORING = tuple(f"monitoring.coreos.com/v1/{kind}" for kind in ("PodMonitor", "PrometheusRule"))

Object = dict[str, Any]


def helm(*arguments: str) -> subprocess.CompletedProcess[str]:
    words = [str(program(HELM)), *arguments]
    return subprocess.run(words, capture_output=True, text=True, check=False, timeout=120)


def render(
    *settings: str,
    apis: tuple[str, ...] = (),
    kubernetes: str = KUBERNETES_VERSION,
    namespace: str = NAMESPACE,
) -> list[Object]:
    """Return the objects of a release, with one `--set` per setting. Raises ValueError if Helm
    fails.
    """
    result = helm(
        *("template", RELEASE, str(CHART), "--namespace", namespace),
        *("--kube-version", kubernetes),
        *(word for each in settings for word in ("--set", each)),
        *(word for each in apis for word in ("--api-versions", each)),
    )
    if result.returncode:
        raise ValueError(result.stderr)
    return load_yaml_documents(result.stdout)


def of_kind(objects: list[Object], kind: str) -> list[Object]:
    return [each for each in objects if each["kind"] == kind]


def names(objects: list[Object], kind: str) -> set[str]:
    return {each["metadata"]["name"] for each in of_kind(objects, kind)}
