"""The shell commands of the manual, for tests that run one section of a page."""

import re

from devcluster.paths import REPOSITORY
from devcluster.release import NATIVE_ARCHITECTURE


def commands(page: str, heading: str) -> list[str]:
    """Return the shell blocks of one section of a page, adapted to this machine's architecture."""
    section = (REPOSITORY / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    blocks = re.findall(r"```(?:ba)?sh\n(.*?)```", section, re.DOTALL)
    return [block.replace("amd64", NATIVE_ARCHITECTURE) for block in blocks]
