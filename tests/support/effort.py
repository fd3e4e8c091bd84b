"""The effort of the tests, which the variable `FAUNA_TEST_EFFORT` sets.

    small   `make test` and `make test-fast`
    normal  `make test-full`, and pytest without the variable
    large   the generated tests of `make qualify`

A generated test runs at every effort, and takes its number of cases from this module:

    @pytest.mark.parametrize("seed", seeds(2, 20))
    @settings(max_examples=by_effort(10, 200))

An assertion about the distribution of the cases belongs under `if not IS_SMALL`. A slow unit test
that cannot shrink has the marker `slow` instead, which leaves it to `make test-full`.
"""

import os
from typing import TypeVar

T = TypeVar("T")

EFFORTS = ("small", "normal", "large")
EFFORT = os.environ.get("FAUNA_TEST_EFFORT") or "normal"
if EFFORT not in EFFORTS:
    raise ValueError(f"FAUNA_TEST_EFFORT is {EFFORT!r}. Set it to one of {', '.join(EFFORTS)}.")
IS_SMALL = EFFORT == "small"
FIRST_SEED = int(os.environ.get("FAUNA_TEST_SEED") or 0)


def by_effort(small: T, normal: T, large: T | None = None) -> T:
    """Return the value for the current effort. `large` defaults to `normal`."""
    return {"small": small, "normal": normal, "large": normal if large is None else large}[EFFORT]


def seeds(small: int, normal: int, large: int | None = None) -> range:
    """Return as many seeds as the effort demands, starting at `FAUNA_TEST_SEED` or 0."""
    return range(FIRST_SEED, FIRST_SEED + by_effort(small, normal, large))
