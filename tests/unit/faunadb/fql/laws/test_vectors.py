"""The laws of `Math.similarity`, against exact fractions."""

import math
import random
import struct
from fractions import Fraction

import pytest

from support.effort import by_effort, seeds
from support.fql.value_laws import LONG_MAX, Law, each_law, require, respond

ERROR_MAX = 4 * 2.0**-53  # Each of the few steps is rounded once.


def packed(vector):
    return struct.pack(f"<{len(vector)}f", *vector)


# Their lengths are exact, so a result must be the Double that is nearest to the cosine.
EXACT = [[3, 4], [4.0, 3.0], [-4, 3], [-3, -4.0], [0, 0], [-0.0, 0.5], [5, 12], [1, 2, 2], [], [7]]
VECTORS = [
    *EXACT, *map(packed, EXACT), [3 * 2.0**1000, 2.0**1002], [3 * 2.0**-1070, 2.0**-1068],
    [math.nan, 1], [1, math.inf], packed([1, -math.inf]), [1, None], ["1", 2], [[1], [2]],
    [True, False], b"abc", "ab", None, 1, {"a": 1},
]  # fmt: skip


def elements(vector):
    require(type(vector) in (list, bytes), "invalid_argument")
    if type(vector) is bytes:
        require(len(vector) % 4 == 0, "invalid_argument")
        vector = [number for (number,) in struct.iter_unpack("<f", vector)]
    is_number = (type(one) in (int, float) and math.isfinite(one) for one in vector)
    require(all(is_number), "invalid_argument")
    return list(map(Fraction, vector))


def cosine(a, b):
    """Return the cosine with about 100 correct bits."""
    a, b = elements(a), elements(b)
    require(len(a) == len(b), "invalid_argument")
    product = sum(x * y for x, y in zip(a, b, strict=True))
    if not product:
        return Fraction(0)
    square = product**2 / sum(x * x for x in a) / sum(y * y for y in b)
    root = Fraction(math.isqrt(square.numerator * square.denominator << 200), square.denominator)
    return root / 2**100 * (1 if product > 0 else -1)


LAWS = [Law("Math.similarity(a, b)", lambda a, b: float(cosine(a, b)), VECTORS, VECTORS)]


@each_law(LAWS)
def test_law(law):
    law.check()


def random_pair(rng):
    """Return vectors of any magnitudes, which are often almost parallel or almost orthogonal."""
    size = rng.choice([1, 2, 3, 32, 384])
    spread = rng.choice([0, 0, 5, 200])
    a, b = (
        [math.ldexp(rng.gauss(0, 1), -rng.randint(0, spread)) for _ in range(size)] for _ in "ab"
    )
    form = rng.randrange(4)
    if form == 1:
        b = [x * (1 + 1e-9 * y) * 3 for x, y in zip(a, b, strict=True)]
    elif form == 2 and size > 1:
        b = [*(-x for x in a[size // 2 :]), *a[: size // 2]]
    return [random_form(rng, vector) for vector in (a, b)]


def random_form(rng, vector):
    match rng.randrange(4):
        case 0:
            return packed(vector)
        case 1:
            return [max(-LONG_MAX, min(LONG_MAX, int(x * 2**40))) for x in vector]
    exponent = rng.choice([0, 0, 330, -330, 520, -520, 1018, -1060])
    return [math.ldexp(x, exponent) for x in vector]


@pytest.mark.parametrize("seed", seeds(1, 5, 25))
def test_similarity_is_symmetric_and_within_a_few_roundings_of_the_cosine(seed):
    rng = random.Random(seed)
    pairs = [random_pair(rng) for _ in range(by_effort(30, 200))]

    response = respond(
        """pairs.map(p => [Math.similarity(p[0], p[1]), Math.similarity(p[1], p[0]),
                           Math.similarity(p[0], p[0])])""",
        pairs=pairs,
    )

    for (a, b), results in zip(pairs, response["data"], strict=True):
        found, swapped, same = (float(result["@double"]) for result in results)
        assert found == swapped
        assert -1 <= found <= 1
        assert abs(Fraction(found) - cosine(a, b)) <= ERROR_MAX, (a, b)
        assert same == pytest.approx(1 if any(elements(a)) else 0, abs=ERROR_MAX), a


def test_bytes_and_their_numbers_have_the_same_similarity():
    rng = random.Random(0)
    a, b = (packed([rng.gauss(0, 1) for _ in range(384)]) for _ in "ab")
    forms = [
        [one, other]
        for one in (a, [*map(float, elements(a))])
        for other in (b, [*map(float, elements(b))])
    ]

    assert 1 == len(
        respond("forms.map(p => Math.similarity(p[0], p[1])).distinct()", forms=forms)["data"]
    )


def test_error_names_both_lengths():
    summary = respond("Math.similarity([1, 2, 3], [1, 2])")["summary"]

    assert "it has 2 elements, but `a` has 3" in summary
