"""One seed is one run, and a run is a storm that is survived."""

import msgspec
import pytest

from faunadb_sim.options import LINK_MESSAGES_MAX, Options, draw_options
from faunadb_sim.run import Simulation
from faunadb_sim.transcript import Story


def test_a_seed_is_a_run() -> None:
    """The same seed gives the same events, another seed others."""
    first, again, other = Simulation(3).run(), Simulation(3).run(), Simulation(4).run()

    assert first == again
    assert first.digest != other.digest


def test_a_story_tells_a_run_and_leaves_it_as_it_is() -> None:
    """Phases, faults and leaders are in it; ticks only when every event is asked for."""
    short: list[str] = []
    long: list[str] = []
    result = Simulation(7).run()

    assert result == Simulation(7, Story(short.append)).run()
    assert result == Simulation(7, Story(long.append, every_event=True)).run()
    for words in ("=== storm", "FAULT", "is leader in term", "operations ok", "=== the end"):
        assert any(words in line for line in short), words
    assert not any(line.endswith(" tick") for line in short)
    assert len(long) > result.events


def calm(disaster: str = "") -> Options:
    """Return three members, a learner and no fault."""
    nothing = {
        field: 0.0
        for field, value in msgspec.structs.asdict(draw_options(1)).items()
        if isinstance(value, float)
        and field not in {"storm_s", "latency_ms", "disk_ms", "think_ms"}
    }
    return msgspec.structs.replace(
        draw_options(1),
        **nothing,
        voters=3,
        storm_s=2.0,
        latency_ms=1,
        disk_ms=0.5,
        link_messages_max=LINK_MESSAGES_MAX,
        quorum_first=False,
        disaster=disaster,
    )


def test_a_calm_cluster_answers_everything() -> None:
    """Without faults no operation is unknown, and three members are equal at once."""
    result = Simulation(1, options=calm()).run()

    assert "" == result.violation
    assert {} == result.faults
    assert 0 == result.operations_unknown
    assert result.operations_ok > 50


def test_clogged_links_overflow_and_a_bare_quorum_writes() -> None:
    """What is held back fills a link; afterwards two of three members are enough."""
    options = msgspec.structs.replace(calm(), clogs=5.0, link_messages_max=8, quorum_first=True)
    result = Simulation(1, options=options).run()

    assert "" == result.violation
    assert {"clog", "full link", "stays down"} == set(result.faults)
    assert 1 == result.reached["write by a bare quorum"]


@pytest.mark.parametrize("disaster", ["recover", "restore", "lose"])
def test_a_cluster_that_lost_its_majority_goes_on(disaster: str) -> None:
    """One survivor, or a backup, becomes three members again; what was answered stays true.

    Only who asked while the others went may never hear what came of it.
    """
    options = calm(disaster)
    result = Simulation(1, options=options).run()

    assert "" == result.violation
    assert 1 == result.faults[f"disaster: {disaster}"]
    assert result.faults["repair add_learner"] >= 2
    assert result.operations_unknown <= (options.clients if disaster == "lose" else 0)
    assert result.operations_ok > 100
