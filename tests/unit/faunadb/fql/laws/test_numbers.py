"""The laws of arithmetic and of `Math`, against `fractions`, `decimal` and `math`."""

import math
import operator
from decimal import Context, Decimal
from fractions import Fraction
from functools import partial, reduce

import pytest

from support.fql.value_laws import (
    INT_MAX,
    INT_MIN,
    LONG_MAX,
    LONG_MIN,
    Law,
    Long,
    each_law,
    require,
)
from support.fql.value_samples import DOUBLES, INTEGERS, NUMBERS, drawn, fitted, rank

IEEE = Context(prec=2000, traps=[])  # It has infinities and NaN where Python's floats raise.
AMOUNTS = [
    *(-19.99, 4.35, 1.1372, 1.005, 2.675, -0.001, 0.35, 1.5, 15, -15, 25, 149, -3, 1234.5678, 1e17),
    *drawn(60, lambda rng: rng.randint(-100_000, 100_000) / 10 ** rng.randint(1, 4)),
]
PRECISIONS = [0, 1, 2, 3, 10, 16, 17, 324, 400, -1, -2, -18, -19, -308, -400, INT_MAX, INT_MIN]
SUMMANDS = [
    *([], [1, 2], [-1, -2], [LONG_MAX, 1], [LONG_MAX, 1, -LONG_MAX], [LONG_MAX] * 3, [0.1] * 10),
    *([1, 2.5], [math.inf, -math.inf], [1, None], ["1"], [True]),
    *drawn(20, lambda rng: rng.choices(NUMBERS, k=rng.randint(1, 4))),
]


def are_integers(*numbers):
    return all(isinstance(number, int) for number in numbers)


def arithmetic(exact, inexact):
    """Return a model that uses `exact` for two integers, and `inexact` for Doubles."""

    def model(a, b):
        if are_integers(a, b):
            return fitted(exact(a, b))
        return float(inexact(Decimal(float(a)), Decimal(float(b))))

    return model


def quotient(a, b):
    require(b, "divide_by_zero")
    return math.trunc(Fraction(a, b))


def double_power(a, b):
    a, b = float(a), float(b)
    if b and (math.isnan(b) or (abs(a) == 1 and math.isinf(b))):
        return math.nan
    try:
        return math.pow(a, b)
    except OverflowError, ValueError:  # The result is infinite, or it is not a real number.
        if a < 0 and not b.is_integer():
            return math.nan
        return math.copysign(math.inf, a if b % 2 == 1 else 1)


def power(a, b):
    if not are_integers(a, b) or (b < 0 and abs(a) != 1):
        return double_power(a, b)
    return fitted(a ** (abs(b) if abs(b) < 2000 else 2000 + b % 2))


def bits(number):
    require(LONG_MIN <= number <= LONG_MAX, "invalid_argument")
    return math.trunc(number)


def bitwise(run):
    return lambda *numbers: run(*map(bits, numbers))


def keeping_type(run):
    """Return a model whose result is a Long if its argument is, unless it needs a Double."""

    def model(a):
        if isinstance(a, float):
            return run(a)
        is_long = type(a) is Long or not INT_MIN <= a <= INT_MAX
        return Long(run(a)) if is_long and run(a) <= LONG_MAX else fitted(run(a))

    return model


def real(run, domain=lambda _: True):
    """Return the model of a function of Doubles that refuses the numbers outside its `domain`."""

    def model(a):
        require(math.isnan(a) or domain(a), "invalid_argument")
        try:
            return run(float(a))
        except OverflowError:
            return math.copysign(math.inf, run(math.copysign(1, a)))
        except ValueError:
            return math.nan

    return model


def integral(rounding):
    return lambda a: a if are_integers(a) else float(Decimal(a).to_integral_value(rounding))


def whole(a):
    if are_integers(a):
        return a
    require(math.isfinite(a) and a == int(a) and abs(a) <= 2**53, "invalid_argument")
    return int(a)


def fixed(a, digits):
    require(0 <= digits <= 100, "invalid_argument")
    units = math.floor(abs(Fraction(str(a))) * 10**digits + Fraction(1, 2))
    text = str(units).zfill(digits + 1)
    return "-" * (a < 0 < units) + (f"{text[:-digits]}.{text[-digits:]}" if digits else text)


def rounded(a, precision, *, half):
    """Round the digits with which `a` is written, after adding `half` of the last unit."""
    if not math.isfinite(a):
        return a
    unit = Fraction(10) ** -max(-500, min(precision, 500))
    result = math.floor(abs(Fraction(str(a))) / unit + half) * unit * (-1 if a < 0 else 1)
    if are_integers(a):
        return Long(result) if LONG_MIN <= result <= LONG_MAX else float(result)
    return float(IEEE.divide(result.numerator, result.denominator))


def total(numbers):
    require(all(type(one) in (int, Long, float) for one in numbers), "invalid_argument")
    return reduce(operator.add, numbers, 0)


def sum_of(numbers):
    return fitted(found) if are_integers(found := total(numbers)) else found


def mean_of_set(numbers):
    require(numbers, "divide_by_zero")
    return total(numbers) / len(numbers)


LAWS = [
    Law("a + b", arithmetic(operator.add, IEEE.add), NUMBERS, NUMBERS),
    Law("a - b", arithmetic(operator.sub, IEEE.subtract), NUMBERS, NUMBERS),
    Law("a * b", arithmetic(operator.mul, IEEE.multiply), NUMBERS, NUMBERS),
    Law("a / b", arithmetic(quotient, IEEE.divide), NUMBERS, NUMBERS),
    Law("a % b", arithmetic(lambda a, b: a - b * quotient(a, b), IEEE.remainder), NUMBERS, NUMBERS),
    Law("a ** b", power, NUMBERS, NUMBERS),
    Law("a & b", bitwise(operator.and_), NUMBERS, NUMBERS),
    Law("a | b", bitwise(operator.or_), NUMBERS, NUMBERS),
    Law("a ^ b", bitwise(operator.xor), NUMBERS, NUMBERS),
    Law("~a", bitwise(operator.invert), NUMBERS),
    Law("-a", keeping_type(operator.neg), NUMBERS),
    Law("Math.E", lambda: float(Decimal(1).exp())),
    Law("Math.PI", lambda: 4 * math.atan(1)),
    Law("Math.NaN", lambda: math.nan),
    Law("Math.Infinity", lambda: math.inf),
    Law("Math.abs(a)", keeping_type(abs), NUMBERS),
    Law("Math.sign(a)", lambda a: a if math.isnan(a) else int(Decimal(a).compare(0)), NUMBERS),
    Law("Math.ceil(a)", integral("ROUND_CEILING"), NUMBERS),
    Law("Math.floor(a)", integral("ROUND_FLOOR"), NUMBERS),
    Law("Math.round(a, b)", partial(rounded, half=Fraction(1, 2)), NUMBERS + AMOUNTS, PRECISIONS),
    Law("Math.trunc(a, b)", partial(rounded, half=0), NUMBERS + AMOUNTS, PRECISIONS),
    Law("a.toInt()", whole, [*NUMBERS, 380.0, 2.0**53, 2.0**53 + 2]),
    Law("a.toFixed(b)", fixed, [*filter(math.isfinite, NUMBERS), *AMOUNTS], [-1, 0, 2, 100, 101]),
    Law("a.toFixed(2) == a.toString()", lambda _: True, [math.nan, math.inf, -math.inf]),
    Law("Math.max(a, b)", partial(max, key=rank), NUMBERS, NUMBERS),
    Law("Math.min(a, b)", partial(min, key=rank), NUMBERS, NUMBERS),
    Law("Math.pow(a, b)", double_power, NUMBERS, NUMBERS),
    Law("Math.hypot(a, b)", math.hypot, DOUBLES, NUMBERS),
    Law("Math.sqrt(a)", real(math.sqrt, lambda x: x >= 0), NUMBERS),
    Law("Math.log(a)", real(math.log, lambda x: x > 0), NUMBERS),
    Law("Math.log10(a)", real(math.log10, lambda x: x > 0), NUMBERS),
    Law("Math.acos(a)", real(math.acos, lambda x: -1 <= x <= 1), NUMBERS),
    Law("Math.asin(a)", real(math.asin, lambda x: -1 <= x <= 1), NUMBERS),
    *(
        Law(f"Math.{name}(a)", real(getattr(math, name)), NUMBERS)
        for name in (
            "atan",
            "cos",
            "cosh",
            "degrees",
            "exp",
            "radians",
            "sin",
            "sinh",
            "tan",
            "tanh",
        )
    ),
    Law("Math.sum(a)", sum_of, SUMMANDS),
    Law("Math.sum(a.toSet())", sum_of, SUMMANDS),
    Law("Math.mean(a)", lambda a: total(a) / len(a) if a else math.nan, SUMMANDS),
    Law("Math.mean(a.toSet())", mean_of_set, SUMMANDS),
    Law("a / b * b + a % b == a", lambda *_: True, INTEGERS, [1, 2, -3, 7, INT_MIN, LONG_MAX]),
]


@pytest.mark.sampled(12)
@each_law(LAWS)
def test_result_equals_that_of_the_model(law):
    law.check()
