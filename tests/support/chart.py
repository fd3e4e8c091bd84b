"""Helpers that render the Helm charts."""

import shutil
import subprocess
from pathlib import Path
from typing import Any

from devcluster.tool_versions import HELM, KUBERNETES_VERSION
from devcluster.tools import program
from support.yaml_text import load_yaml, load_yaml_documents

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


def notes(chart: Path, folder: Path, *arguments: str) -> str:
    """Return a release's notes, which Helm prints only with a server. `folder` is for a copy."""
    templates = shutil.copytree(chart, folder / "chart") / "templates"
    text = (templates / "NOTES.txt").read_text()
    (templates / "_notes.tpl").write_text(f'{{{{ define "notes" }}}}{text}{{{{ end }}}}')
    (templates / "notes.yaml").write_text('notes: {{ include "notes" . | quote }}')
    result = helm(
        *("template", RELEASE, str(templates.parent), "--namespace", NAMESPACE, *arguments),
        *("--show-only", "templates/notes.yaml", "--kube-version", KUBERNETES_VERSION),
    )
    assert 0 == result.returncode, result.stderr
    return str(load_yaml(result.stdout)["notes"])


def of_kind(objects: list[Object], kind: str) -> list[Object]:
    return [each for each in objects if each["kind"] == kind]


def names(objects: list[Object], kind: str) -> set[str]:
    return {each["metadata"]["name"] for each in of_kind(objects, kind)}
