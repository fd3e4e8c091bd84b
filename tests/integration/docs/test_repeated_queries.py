"""Sends each read-only query of the first tutorial 1,000 times to a real member.

That is more than a member has reader slots, and too few to start its garbage collector reliably
(safety rule 42). The manual's other FQL examples run on `EngineStore`, which fails if a single
evaluation leaves a reader behind.
"""

import sys
from pathlib import Path

import pytest

import faunadb
from integration.docs.test_first_application import read_tutorial
from integration.docs.test_pages import run_steps
from support.process import repetition
from support.process.markers import needs_root

pytestmark = [pytest.mark.process, pytest.mark.extended]


def step(commands: str) -> str:
    return f"<!-- terminal 9 -->\n```sh\n{commands}\n```\n"


def run_with_repetition(page: str, folder: Path) -> int:
    """Run a page, repeat the queries of each command before the next one, and count them."""
    (queue := folder / "queries").mkdir()
    (command := folder / "venv/bin/faunadb").parent.mkdir(parents=True)
    variables = (
        f"{repetition.QUEUE_VARIABLE}={queue} PYTHONPATH={Path(faunadb.__file__).parents[1]}"
    )
    command.write_text(
        f'#!/bin/sh\n{variables} exec {sys.executable} -P {repetition.__file__} "$@"'
    )
    command.chmod(0o700)
    trap = f"""trap 'if compgen -G "{queue}/*.due" > /dev/null; then {command} || exit; fi' DEBUG"""

    run_steps(step(trap) + page + step("true"), folder)

    assert [] == list(queue.glob("*.due"))
    count = len(list(queue.glob("*.done")))
    print(f"repeated {count} queries")
    return count


@needs_root
def test_queries_of_the_first_application_can_be_repeated(tmp_path: Path) -> None:
    assert 0 < run_with_repetition("".join(map(step, read_tutorial(tmp_path).commands)), tmp_path)
