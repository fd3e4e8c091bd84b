"""The mutation catalogue: deliberate bugs in the product, each with the test that must detect it.

    make mutation                                  run all; fails if a mutation survives
    PYTHONPATH=tests python -m mutation WORD ...   run those whose name or file has a WORD

`MUTATIONS` combines one module per area. The simulator must also detect every mutation that lists
`violations` (see tests/unit/faunadb_sim/test_mutations.py).
"""

from mutation.aggregates import MUTATIONS as AGGREGATES
from mutation.authorization import MUTATIONS as AUTHORIZATION
from mutation.background import MUTATIONS as BACKGROUND
from mutation.backups import MUTATIONS as BACKUPS
from mutation.batches import MUTATIONS as BATCHES
from mutation.columns import MUTATIONS as COLUMNS
from mutation.commit_time import MUTATIONS as COMMIT_TIME
from mutation.databases import MUTATIONS as DATABASES
from mutation.disk import MUTATIONS as DISK
from mutation.executor import MUTATIONS as EXECUTOR
from mutation.fencing import MUTATIONS as FENCING
from mutation.laws import MUTATIONS as LAWS
from mutation.live import MUTATIONS as LIVE
from mutation.loads import MUTATIONS as LOADS
from mutation.model import Mutation
from mutation.network import MUTATIONS as NETWORK
from mutation.node import MUTATIONS as NODE
from mutation.offload import MUTATIONS as OFFLOAD
from mutation.operator_decisions import MUTATIONS as OPERATOR
from mutation.passwords import MUTATIONS as PASSWORDS
from mutation.pauses import MUTATIONS as PAUSES
from mutation.planner import MUTATIONS as PLANNER
from mutation.prepared import MUTATIONS as PREPARED
from mutation.raft import MUTATIONS as RAFT
from mutation.resources import MUTATIONS as RESOURCES
from mutation.stalls import MUTATIONS as STALLS
from mutation.standby import MUTATIONS as STANDBY
from mutation.state import MUTATIONS as STATE
from mutation.stores import MUTATIONS as STORES
from mutation.transactions import MUTATIONS as TRANSACTIONS
from mutation.undo import MUTATIONS as UNDO
from mutation.values import MUTATIONS as VALUES

MUTATIONS: tuple[Mutation, ...] = (
    *RAFT,
    *DISK,
    *NETWORK,
    *NODE,
    *PAUSES,
    *OFFLOAD,
    *COMMIT_TIME,
    *STALLS,
    *STATE,
    *TRANSACTIONS,
    *BATCHES,
    *DATABASES,
    *LOADS,
    *AUTHORIZATION,
    *PASSWORDS,
    *VALUES,
    *PLANNER,
    *EXECUTOR,
    *AGGREGATES,
    *COLUMNS,
    *BACKGROUND,
    *PREPARED,
    *LAWS,
    *LIVE,
    *RESOURCES,
    *BACKUPS,
    *UNDO,
    *STORES,
    *STANDBY,
    *FENCING,
    *OPERATOR,
)

__all__ = ["MUTATIONS", "Mutation"]
