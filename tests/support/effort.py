"""The effort of the tests, which the variable `FAUNA_TEST_EFFORT` sets.

    small   `make test` and `make test-fast`
    normal  `make test-full`, and pytest without the variable
    large   the generated tests of `make qualify`

A generated test runs at every effort, and takes its number of cases from this module:

    @pytest.mark.parametrize("seed", seeds(2, 20))
    @settings(max_examples=examples(200))
    @pytest.mark.sampled(2)  # of the cases of all `parametrize` markers together
    for write in sample(range(writes), 3):

An assertion about the distribution of the cases belongs under `if not IS_SMALL`. A slow unit test
that cannot shrink has the marker `slow` instead, which leaves it to `make test-full`.
"""

import os
from collections.abc import Iterable

EFFORTS = ("small", "normal", "large")
EFFORT = os.environ.get("FAUNA_TEST_EFFORT") or "normal"
if EFFORT not in EFFORTS:
    raise ValueError(f"FAUNA_TEST_EFFORT is {EFFORT!r}. Set it to one of {', '.join(EFFORTS)}.")
IS_SMALL = EFFORT == "small"
FIRST_SEED = int(os.environ.get("FAUNA_TEST_SEED") or 0)


def by_effort[T](small: T, normal: T, large: T | None = None) -> T:
    """Return the value for the current effort. `large` defaults to `normal`."""
    return {"small": small, "normal": normal, "large": normal if large is None else large}[EFFORT]


def seeds(small: int, normal: int, large: int | None = None) -> range:
    """Return as many seeds as the effort demands, starting at `FAUNA_TEST_SEED` or 0."""
    return range(FIRST_SEED, FIRST_SEED + by_effort(small, normal, large))


def examples(normal: int) -> int:
    """Return a number of random inputs: a tenth of `normal`, `normal` itself, or twice as many."""
    return by_effort(max(3, normal // 10), normal, 2 * normal)


def fuzz_inputs(normal: int) -> int:
    """Return `examples(normal)`, unless `make fuzz` has set the number in `FAUNA_FUZZ`."""
    return int(os.environ.get("FAUNA_FUZZ") or examples(normal))


def sample[T](cases: Iterable[T], small: int) -> list[T]:
    """Return all cases, or at the small effort at most `small` evenly spaced ones."""
    every = list(cases)
    count = min(len(every), by_effort(small, len(every)))
    return [every[(2 * number + 1) * len(every) // (2 * count)] for number in range(count)]
