"""A short run of the FQL program fuzzer, which fails on any internal error.

For a longer run, see `tests/fuzz/fql_programs`.
"""

from functools import partial

import pytest

from fuzz.fql_programs import fuzz_queries, fuzz_schema
from fuzz.fql_programs.catalogue import CALLS
from support.effort import IS_SMALL, seeds
from support.fql.deep_stack import on_deep_stack

pytestmark = pytest.mark.usefixtures("small_batches")


@pytest.mark.parametrize("seed", seeds(1, 20))
def test_random_queries_raise_no_internal_error(seed: int) -> None:
    """This includes reading their pages and event feeds, and sending their results back."""
    on_deep_stack(partial(fuzz_queries, seed, 40))


@pytest.mark.generated
def test_random_schema_files_raise_no_internal_error() -> None:
    """Many requests must succeed, or the fuzzer would only exercise the error paths."""
    statuses: dict[int, int] = {}

    def run_seeds() -> None:
        for seed in seeds(1, 10):
            for status, count in fuzz_schema(seed, 30).items():
                statuses[status] = statuses.get(status, 0) + count

    on_deep_stack(run_seeds)
    if not IS_SMALL:
        assert statuses[200] > 100


def test_fuzzer_covers_methods_globals_constructors_and_constants() -> None:
    members = {(call.owner, call.name) for call in CALLS}

    assert {("Array#", "fold"), ("", "log"), ("Time", "()"), ("Math", "PI")} <= members
    assert len(members) > 250
