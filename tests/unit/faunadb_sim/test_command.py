"""Tests of the simulator's command line and summary report."""

import pytest

from faunadb_sim.run import Simulation
from faunadb_sim.summary import SeedRun, Summary
from support.sim.mutants import DATABASE, simulate


@pytest.mark.sim
@pytest.mark.parametrize("jobs", ["1", "2"])
def test_events_option_runs_seeds_until_target_is_reached(jobs: str) -> None:
    """The seed that reaches the target is the last one. The events of a rerun are not counted."""
    first, second = Simulation(20).run().events, Simulation(21).run().events

    code, output = simulate(DATABASE, "--first", "20", "--events", str(first + 1), "--jobs", jobs)

    assert 0 == code, output
    assert f"events {first + second:,}, " in output
    assert "seeds compared under two hash seeds 1, equal 1" in output


@pytest.mark.slow
def test_nondeterministic_seed_counts_as_failure() -> None:
    """A seed that cannot be replayed fails even if it violates no invariant."""
    summary = Summary()
    summary.add(SeedRun(Simulation(7).run(), 1.0, is_reproducible=False))

    assert 1 == summary.failed
    assert "seeds compared under two hash seeds 1, equal 0" in summary.report()
