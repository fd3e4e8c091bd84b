"""The record of what `down` must undo, even if `up` was killed.

A change is recorded before it is made, and the file is replaced atomically.
"""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

from devcluster.providers.local.layout import Layout


@dataclass(slots=True)
class Ledger:
    """A cluster's layout, and the changes to the host that cannot be derived from it."""

    layout: Layout
    folders_made: list[str] = field(default_factory=list)  # outside the cluster's own folder
    controllers_made: list[str] = field(default_factory=list)  # cgroup version 2, at the root
    firewall: bool = False  # whether a chain was added to the host's iptables

    def save(self, folder: Path) -> None:
        """Write the ledger atomically."""
        folder.mkdir(parents=True, exist_ok=True)
        unfinished = folder / "ledger.json.tmp"
        unfinished.write_text(json.dumps(asdict(self), indent=1))
        unfinished.rename(folder / "ledger.json")

    @classmethod
    def load(cls, folder: Path) -> Ledger | None:
        """Read the ledger, or return None if there is no cluster."""
        try:
            text = (folder / "ledger.json").read_text()
        except FileNotFoundError:
            return None
        stored = json.loads(text)
        return cls(**{**stored, "layout": Layout(**stored["layout"])})
