"""Seeded random fault injection tests for Raft. `Cluster` checks the invariants at every step.

The test ID shows the seed. `FAUNA_TEST_SEED` sets the first one.
"""

import pytest

from support.effort import seeds
from support.raft.chaos import Chaos

STEPS = 3000


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", seeds(3, 24, 100))
def test_random_faults(seed: int) -> None:
    """No committed entry is lost, and the cluster recovers when the faults stop."""
    Chaos(seed).run(STEPS)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", seeds(2, 12, 50))
def test_random_faults_with_lost_states(seed: int) -> None:
    """Every state is repaired, or a member reports that it blocks the election."""
    Chaos(seed, repairs=True).run(STEPS)


@pytest.mark.slow
def test_same_seed_reproduces_run() -> None:
    runs = [Chaos(3), Chaos(3)]
    for run in runs:
        run.run(STEPS)

    assert runs[0].cluster.applied_entries == runs[1].cluster.applied_entries


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "seed",
    [
        68,  # the only member with the newest entries had removed itself
        164,  # the same, in a joint configuration
        16020234,  # a snapshot replaced a conflicting log, and a restart followed later entries
    ],
)
def test_regression_seeds(seed: int) -> None:
    """Each of these seeds reaches a rare order of events."""
    Chaos(seed).run(STEPS)
