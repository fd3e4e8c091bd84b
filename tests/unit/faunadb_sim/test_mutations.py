"""Checks that the simulator detects the mutations that list `violations`, and is deterministic."""

import re
from pathlib import Path

import pytest

from mutation import Mutation
from support.sim.mutants import DATABASE, MUTATIONS, SEEDS, make_mutant, simulate

pytestmark = pytest.mark.sim


@pytest.mark.parametrize("mutation", MUTATIONS, ids=lambda mutation: mutation.name)
def test_simulator_detects_mutation(mutation: Mutation, tmp_path: Path) -> None:
    """The simulator fails with an expected violation and prints the command that replays it.

    The seed is not pinned, because any change to the product changes the run of every seed.
    """
    code, output = simulate(make_mutant(mutation, tmp_path), "--fail-fast", "--seeds", str(SEEDS))
    failures = re.findall(r"seed (\d+) FAILED: (.*)", output)

    assert 1 == code, output
    assert 1 == len(failures), output
    assert any(fragment in failures[0][1] for fragment in mutation.violations), output
    assert f"make sim SEED={failures[0][0]} TRACE=1" in output


def test_seeds_pass_without_mutation() -> None:
    """The same seeds pass on the unchanged sources, so the failures are due to the mutations."""
    code, output = simulate(DATABASE, "--seeds", str(SEEDS))

    assert 0 == code, output


@pytest.mark.parametrize("seed", [3, 5, 8])
def test_run_does_not_depend_on_python_hash_seed(seed: int) -> None:
    """No behaviour depends on set order, so a seed can be replayed in any process."""
    runs = [
        simulate(DATABASE, "--seed", str(seed), hash_seed=hash_seed)[1] for hash_seed in ("1", "2")
    ]
    digests = [[line for line in run.splitlines() if "digest" in line] for run in runs]

    assert 1 == len(digests[0])
    assert digests[0] == digests[1]
