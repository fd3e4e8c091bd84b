"""Whatever is asked, the language has an answer: a value or an error of the query.

More of them by hand: `python -m fuzz.fql_programs`.
"""

from functools import partial

import pytest

from fuzz.fql_programs import play, push
from fuzz.fql_programs.catalogue import CALLS
from support.fql.deep_stack import on_deep_stack


@pytest.mark.parametrize("seed", range(20))
def test_a_random_program_has_an_answer(seed: int) -> None:
    """So have the pages and events that it leads to, and its own value given back."""
    on_deep_stack(partial(play, seed, 40))


def test_random_files_have_an_answer() -> None:
    """Pushed, staged, compared, and with documents between them; many of them are accepted."""
    statuses: dict[int, int] = {}

    def many() -> None:
        for seed in range(10):
            for status, count in push(seed, 30).items():
                statuses[status] = statuses.get(status, 0) + count

    on_deep_stack(many)
    assert statuses[200] > 100


def test_the_programs_know_what_is_built_in() -> None:
    """What is declared is called, also what has no receiver."""
    known = {(call.owner, call.name) for call in CALLS}

    assert {("Array#", "fold"), ("", "log"), ("Time", "()"), ("Math", "PI")} <= known
    assert len(known) > 250
