"""What does `python -m faunadb_sim` run, and what does it say of it?"""

import pytest

from faunadb_sim.run import Simulation
from faunadb_sim.summary import Ran, Totals
from support.sim.mutants import DATABASE, simulate


@pytest.mark.sim
@pytest.mark.parametrize("jobs", ["1", "2"])
def test_seeds_run_until_enough_events_have_happened(jobs: str) -> None:
    """The seed that reaches the number is the last; one that runs twice counts once."""
    first, second = Simulation(20).run().events, Simulation(21).run().events

    code, said = simulate(DATABASE, "--first", "20", "--events", str(first + 1), "--jobs", jobs)

    assert 0 == code, said
    assert f"events {first + second:,}, " in said
    assert "seeds compared under two hash seeds 1, equal 1" in said


def test_a_second_run_that_differs_is_a_failure() -> None:
    """A seed that cannot be replayed fails, though it broke no promise."""
    totals = Totals()
    totals.add(Ran(Simulation(7).run(), 1.0, same_again=False))

    assert 1 == totals.failed
    assert "seeds compared under two hash seeds 1, equal 0" in totals.report()
