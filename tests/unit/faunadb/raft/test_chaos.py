"""Seeded random fault injection tests for Raft. `Cluster` checks the invariants at every step.

Set RAFT_SEEDS=N to run N seeds, or RAFT_SEED=S to run only one. The test ID shows the seed.
"""

import os

import pytest

from support.raft.chaos import Chaos

FIRST = int(os.environ.get("RAFT_SEED", "0"))
COUNT = 1 if "RAFT_SEED" in os.environ else int(os.environ.get("RAFT_SEEDS", "24"))
STEPS = 3000


@pytest.mark.parametrize("seed", range(FIRST, FIRST + COUNT))
def test_random_faults(seed: int) -> None:
    """No committed entry is lost, and the cluster recovers when the faults stop."""
    Chaos(seed).run(STEPS)


@pytest.mark.parametrize("seed", range(FIRST, FIRST + max(1, COUNT // 2)))
def test_random_faults_with_lost_states(seed: int) -> None:
    """Every state is repaired, or a member reports that it blocks the election."""
    Chaos(seed, repairs=True).run(STEPS)


def test_same_seed_reproduces_run() -> None:
    runs = [Chaos(3), Chaos(3)]
    for run in runs:
        run.run(STEPS)

    assert runs[0].cluster.applied_entries == runs[1].cluster.applied_entries


@pytest.mark.parametrize(
    "seed",
    [
        68,  # the only member with the newest entries had removed itself
        164,  # the same, in a joint configuration
    ],
)
def test_regression_seeds(seed: int) -> None:
    """Each of these seeds once exposed a bug."""
    Chaos(seed).run(STEPS)
