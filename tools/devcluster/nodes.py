"""The interface through which tests control a node directly, to inject faults.

The local and kind providers implement it. Faults that only need a command on the node are
implemented once, in `tests/kind_test_helpers/faults.py`, on top of `run`.
"""

from pathlib import Path
from typing import Protocol


class FaultyNode(Protocol):
    """A node into which faults can be injected."""

    @property
    def name(self) -> str: ...

    def run(self, *command: str | Path) -> str:
        """Run a command on the node, as root, in its network and mounts, and return its output."""
        ...

    def launch(self, name: str, module: str, *arguments: str) -> None:
        """Start a Python module of `tests/` in the background, on the node's network."""
        ...

    def freeze(self, *, frozen: bool) -> None:
        """Suspend or resume every process on the node."""
        ...

    def limit(self, cpus: float) -> None:
        """Limit the node to a number of CPUs, which may be fractional. 0 removes the limit."""
        ...

    def unplug(self, *, unplugged: bool) -> None:
        """Disconnect the node from the network, or reconnect it."""
        ...

    def power_off(self) -> None:
        """Kill every process on the node at once."""
        ...

    def power_on(self) -> None:
        """Start the node again with its existing disks."""
        ...

    def stop(self, daemon: str) -> None:
        """Kill `containerd`, `kubelet` or a launched module. Containers keep running."""
        ...

    def start(self, daemon: str) -> None:
        """Start `containerd` or `kubelet` again."""
        ...
