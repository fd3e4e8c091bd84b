"""The Raft consensus algorithm as a pure state machine: `Core.step(event) -> Update`.

The package performs no I/O and uses no clock or random number generator. The docstring of `core.py`
gives a reading order. Section numbers throughout the package refer to Diego Ongaro's dissertation,
"Consensus: Bridging Theory and Practice" (2014).
"""

from faunadb.raft.core import Core, bootstrap_cluster, restore
from faunadb.raft.state import CoreConfig, Restored

__all__ = ["Core", "CoreConfig", "Restored", "bootstrap_cluster", "restore"]
