"""The array forms of `Math.similarity`, against the plain function on awkward vectors."""

import math
import random
import struct
from types import SimpleNamespace

import numpy as np
import pytest

from faunadb.fql.stdlib.vectors import similarity
from faunadb.model.arrays import vectors
from faunadb.model.arrays.packed import packed
from faunadb.model.value_codec import encode_value
from support.effort import seeds

RUNTIME = SimpleNamespace(charge=lambda _: None)


def as_bytes(numbers):
    return struct.pack(f"<{len(numbers)}f", *numbers)


def awkward(rng, centre, *, is_extreme):
    """Return a vector of the size of `centre`, as an array or as bytes."""
    shapes = [
        lambda one: one,
        lambda one: one + rng.gauss(0, 1e-7),
        lambda one: one + rng.gauss(0, 0.02),
        lambda one: -one,
        lambda _: rng.gauss(0, 1),
        lambda _: math.ldexp(rng.gauss(0, 1), -rng.randrange(160)),
        lambda _: rng.choice([0.0, -0.0, 0.0, 1.0, -1.0, 2.0**-27]),
        lambda one: math.copysign(0.4999 / 127, one),  # Each code is 0, beside the 1 below.
    ]
    numbers = list(map(rng.choice(shapes + [lambda _: 0.0] * is_extreme), centre))
    if rng.random() < 0.5:
        numbers[0] = 1.0
    is_bytes = rng.random() < 0.6
    extremes = [120, -130, -147] if is_bytes else [1018, 400, -400, -1070]
    exponent = rng.choice([0, 0, 60, -60, *extremes * is_extreme])
    numbers = [math.ldexp(one, exponent) for one in numbers]
    return as_bytes(numbers) if is_bytes else numbers


def sample(seed, *, is_extreme):
    rng = random.Random(seed)
    centre = [
        rng.gauss(0, 1) for _ in range(rng.choice([32, 33, 384, 384, 8192 * (seed > 2) or 64]))
    ]
    rows = [awkward(rng, centre, is_extreme=is_extreme) for _ in range(30)]
    # The signs of the centre line up with the errors of the last shape, which is the worst case.
    return rows, [*rows[:3], [0.0, *(math.copysign(1, one) for one in centre[1:])]]


def floats(rows):
    return vectors.float_rows(rows, vectors.dimensions_of(rows[0]))


def matrix_of(rows):
    return vectors.matrix_of(packed(list(map(encode_value, rows))), lambda: None)


@pytest.mark.parametrize("seed", seeds(3, 20, 300))
def test_estimate_is_within_its_bound(seed):
    rows, queries = sample(seed, is_extreme=True)
    for some in (rows, [one for one in rows if type(one) is bytes]):
        for query in queries:
            unit = vectors.direction(floats([query])[0])

            estimates, margins = vectors.estimates(matrix_of(some), unit)

            exact = [similarity(RUNTIME, None, one, query) for one in some]
            assert (np.abs(estimates - exact) <= margins).all()
            assert margins.max() < 0.36


def test_bound_is_reached_and_is_small_for_ordinary_vectors():
    rng = random.Random(0)
    rows = [[1.0] + [0.4999 / 127] * 383, [rng.gauss(0, 1) for _ in range(384)]]
    query = [0.0] + [1.0] * 383

    estimates, margins = vectors.estimates(matrix_of(rows), vectors.direction(np.array(query)))

    assert 0.99 < (similarity(RUNTIME, None, rows[0], query) - estimates[0]) / margins[0] <= 1
    assert margins[1] < 0.01


@pytest.mark.parametrize("is_extreme", [False, True])
@pytest.mark.parametrize("seed", seeds(3, 20, 300))
def test_exact_cosines_have_the_bits_of_the_plain_function(seed, is_extreme):
    rows, queries = sample(seed, is_extreme=is_extreme)
    for query in queries:
        for some in [rows, *([one] for one in rows[:10])]:
            found = vectors.cosines(floats(some), floats([query])[0])

            if found is not None or not is_extreme:
                exact = [similarity(RUNTIME, None, one, query) for one in some]
                assert list(map(float.hex, exact)) == list(map(float.hex, found))


def test_sum_that_is_almost_a_tie_is_rounded_correctly():
    rows = [[1.0, 2.0**-53, sign * 2.0**-120, *[0.0] * 29] for sign in (1, -1)]
    query = [1.0] * 32

    found = vectors.cosines(np.array(rows), np.array(query))

    assert [similarity(RUNTIME, None, one, query) for one in rows] == found
    assert found[0] != found[1]


@pytest.mark.parametrize("form", [list, as_bytes])
@pytest.mark.parametrize("number", [math.nan, math.inf, -math.inf])
def test_vector_that_is_not_finite_is_left_to_the_plain_function(number, form):
    good, bad = form([1.0] * 32), form([1.0] * 31 + [number])

    assert matrix_of([good, bad]) is None
    assert vectors.direction(floats([bad])[0]) is None
    assert vectors.cosines(floats([good, bad]), floats([good])[0]) is None
    assert vectors.cosines(floats([good]), floats([bad])[0]) is None
