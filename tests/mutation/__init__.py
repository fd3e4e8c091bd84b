"""Bugs to plant in a copy of the product, and the test that must notice each (RAFT.md 5).

    make mutation                       all of them; one that survives fails
    PYTHONPATH=tests python -m mutation NAME ...     those whose name contains one of the words

`BUGS` is the whole catalogue; one module an area. The simulator plants the same bugs again:
those that have `says` (tests/unit/faunadb_sim/test_mutations.py).
"""

from mutation.databases import BUGS as DATABASES
from mutation.disk import BUGS as DISK
from mutation.mutant import Bug
from mutation.node import BUGS as NODE
from mutation.raft import BUGS as RAFT
from mutation.state import BUGS as STATE
from mutation.transactions import BUGS as TRANSACTIONS

BUGS: tuple[Bug, ...] = (*RAFT, *DISK, *NODE, *STATE, *TRANSACTIONS, *DATABASES)

__all__ = ["BUGS", "Bug"]
