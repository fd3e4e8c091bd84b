"""Helpers that run the simulator against a mutated copy of the database sources.

`MUTATIONS` lists the catalogue entries that the simulator must detect: those with `violations`.
"""

import os
import subprocess
import sys
from pathlib import Path

from mutation import MUTATIONS as ALL
from mutation.model import Mutation, apply_mutation, copy_database

CHECKOUT = Path(__file__).parents[3]
DATABASE = CHECKOUT / "database"
RUN_S_MAX = 3000  # only detects a hang: all seeds take about 40 s of CPU time, at a low priority
SEEDS = 48
MUTATIONS = tuple(mutation for mutation in ALL if mutation.violations)


def make_mutant(mutation: Mutation, into: Path) -> Path:
    """Copy the database sources, apply `mutation`, and return the directory for PYTHONPATH."""
    copy = copy_database(CHECKOUT, into, with_bytecode=True)
    apply_mutation(mutation, copy)
    return copy


def simulate(database: Path, *arguments: str, hash_seed: str = "0") -> tuple[int, str]:
    """Run the simulator from the sources in `database`. Return its exit code and output."""
    environment = {
        **os.environ,
        "PYTHONPATH": str(database),
        "PYTHONHASHSEED": hash_seed,
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    process = subprocess.run(
        [sys.executable, "-m", "faunadb_sim", *arguments],
        env=environment,
        capture_output=True,
        text=True,
        timeout=RUN_S_MAX,
        check=False,
    )
    return process.returncode, process.stdout + process.stderr
