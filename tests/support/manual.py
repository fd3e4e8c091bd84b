"""The text, the shell commands and the manifests of the manual, for tests that run its pages."""

import re
import textwrap
from typing import Any

from devcluster.paths import REPOSITORY
from devcluster.release import NATIVE_ARCHITECTURE
from support.yaml_text import load_yaml


def read_page(address: str) -> str:
    """Return a page of the manual, or the section of it that `page.md#anchor` names."""
    page, _, anchor = address.partition("#")
    text = (REPOSITORY / "docs" / page).read_text()
    if not anchor:
        return text
    sections = {part.partition("\n")[0].lower(): part for part in text.split("\n## ")}
    return sections[anchor.replace("-", " ")]


def commands(page: str, heading: str) -> list[str]:
    """Return the shell blocks of one section of a page, adapted to this machine's architecture."""
    blocks = re.findall(r"```(?:ba)?sh\n(.*?)```", _section(page, heading), re.DOTALL)
    return [block.replace("amd64", NATIVE_ARCHITECTURE) for block in blocks]


def manifests(page: str, heading: str) -> list[Any]:
    """Return the YAML blocks of one section of a page."""
    blocks = re.findall(r"```yaml\n(.*?)```", _section(page, heading), re.DOTALL)
    return [load_yaml(textwrap.dedent(block)) for block in blocks]


def _section(page: str, heading: str) -> str:
    return (REPOSITORY / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
