"""The `Math` module, the methods of numbers, and `toString()` for Booleans and null."""

import math
from collections.abc import Callable
from decimal import ROUND_DOWN, ROUND_HALF_UP, Context, Decimal
from typing import Any

from faunadb.fql.executor.sets import iterate
from faunadb.fql.runtime.arithmetic import (
    NUMBERS,
    Number,
    as_long,
    divided_by_zero,
    float_power,
    narrow,
    negate,
    shortest_decimal,
    to_double,
)
from faunadb.fql.runtime.comparison import compare
from faunadb.fql.runtime.display import display
from faunadb.fql.runtime.errors import invalid_argument
from faunadb.fql.runtime.registry import getter, method
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import SetValue
from faunadb.model.exact_numbers import with_exact_numbers
from faunadb.model.field_types import Scalar

_PLACES_MAX = 400  # No number has a digit this far from the decimal point.
_FIXED_DIGITS_MAX = 100
_DECIMALS = Context(prec=2 * _PLACES_MAX)


@getter("Math", "E", "Number")
def e(rt: Runtime, this: Any) -> float:
    """Return Euler's number, about 2.718.

    Math.E // => 2.718281828459045
    """
    return math.e


@getter("Math", "PI", "Number")
def pi(rt: Runtime, this: Any) -> float:
    """Return pi, about 3.14159.

    Math.PI // => 3.141592653589793
    """
    return math.pi


@getter("Math", "NaN", "Number")
def nan(rt: Runtime, this: Any) -> float:
    """Return the floating-point value NaN (not a number).

    NaN equals itself, and is greater than every other number.

    Math.NaN.toString() // => "NaN"
    """
    return math.nan


@getter("Math", "Infinity", "Number")
def infinity(rt: Runtime, this: Any) -> float:
    """Return positive infinity.

    Math.Infinity > 1e308 // => true
    """
    return math.inf


@method("Number#", "toString", "() => String")
def number_to_string(rt: Runtime, this: Number) -> str:
    """Return the number as a string.

    A whole Double has no decimal point. Any other has an exponent if its magnitude is below 0.001
    or at least 10,000,000.

    [1.5, 2.0, 12345678.9].map(.toString()) // => ["1.5", "2", "1.23456789E7"]
    """
    return display(rt, this)


@method("Number#", "toInt", "() => Number", extension=True)
def to_int(rt: Runtime, this: Number) -> Number:
    """Return the integer that equals the number, or fail if it has a fraction or exceeds 2^53.

    Round it first with `Math.round`, `Math.floor` or `Math.trunc`. An integer is returned as it is.

    Math.round(1999 * 0.19, 0).toInt() // => 380
    """
    if type(this) is not float:
        return this
    whole = with_exact_numbers(Scalar("Long"), this)
    if type(whole) is not int:
        reason = f"{display(rt, this)} is not a whole number of at most 2^53"
        raise invalid_argument("this", reason, ("Round it first, as in `Math.round(x, 0)`.",))
    return narrow(whole)


@method("Number#", "toFixed", "(digits: Int) => String", extension=True)
def to_fixed(rt: Runtime, this: Number, digits: int) -> str:
    """Return the number with 0 to 100 `digits` after the point, rounded as by `Math.round`.

    [(1999 / 100.0).toFixed(2), 5.toFixed(2), 1.005.toFixed(2)] // => ["19.99", "5.00", "1.01"]
    """
    if not 0 <= digits <= _FIXED_DIGITS_MAX:
        raise invalid_argument("digits", f"expected 0 to {_FIXED_DIGITS_MAX}, received {digits}")
    if not math.isfinite(this):
        return display(rt, this)
    return f"{_quantized(this, digits, ROUND_HALF_UP):zf}"


@method("Boolean#", "toString", "() => String")
def boolean_to_string(rt: Runtime, this: bool) -> str:
    """Return "true" or "false".

    (1 < 2).toString() // => "true"
    """
    return "true" if this else "false"


@method("Null#", "toString", "() => String")
def null_to_string(rt: Runtime, this: None) -> str:
    """Return the string "null".

    null.toString() // => "null"
    """
    return "null"


@method("Math", "abs", "(x: Number) => Number")
def abs_(rt: Runtime, this: Any, x: Number) -> Number:
    """Return the absolute value of `x`.

    Math.abs(-3) // => 3
    """
    return negate(x) if math.copysign(1, x) < 0 else x


def _ieee_call(run: Callable[..., float], *args: float) -> float:
    """Call a `math` function, returning NaN or infinity as Java does where Python raises."""
    try:
        return run(*args)
    except OverflowError:
        return math.inf
    except ValueError:
        return math.nan


def _sinh(x: float) -> float:
    try:
        return math.sinh(x)
    except OverflowError:
        return math.copysign(math.inf, x)


@method("Math", "atan", "(x: Number) => Number")
def atan(rt: Runtime, this: Any, x: Number) -> float:
    """Return the arctangent of `x` in radians.

    Math.degrees(Math.atan(1)) // => 45.0
    """
    return _ieee_call(math.atan, to_double(x))


@method("Math", "cos", "(x: Number) => Number")
def cos(rt: Runtime, this: Any, x: Number) -> float:
    """Return the cosine of an angle in radians.

    Math.cos(Math.PI) // => -1.0
    """
    return _ieee_call(math.cos, to_double(x))


@method("Math", "cosh", "(x: Number) => Number")
def cosh(rt: Runtime, this: Any, x: Number) -> float:
    """Return the hyperbolic cosine of `x`.

    Math.cosh(0) // => 1.0
    """
    return _ieee_call(math.cosh, to_double(x))


@method("Math", "exp", "(x: Number) => Number")
def exp(rt: Runtime, this: Any, x: Number) -> float:
    """Return e raised to the power `x`.

    Math.round(Math.exp(2), 2) // => 7.39
    """
    return _ieee_call(math.exp, to_double(x))


@method("Math", "sin", "(x: Number) => Number")
def sin(rt: Runtime, this: Any, x: Number) -> float:
    """Return the sine of an angle in radians.

    Math.sin(Math.PI / 2) // => 1.0
    """
    return _ieee_call(math.sin, to_double(x))


@method("Math", "sinh", "(x: Number) => Number")
def sinh(rt: Runtime, this: Any, x: Number) -> float:
    """Return the hyperbolic sine of `x`.

    Math.round(Math.sinh(1), 3) // => 1.175
    """
    return _ieee_call(_sinh, to_double(x))


@method("Math", "tan", "(x: Number) => Number")
def tan(rt: Runtime, this: Any, x: Number) -> float:
    """Return the tangent of an angle in radians.

    Math.round(Math.tan(Math.PI / 4), 3) // => 1.0
    """
    return _ieee_call(math.tan, to_double(x))


@method("Math", "tanh", "(x: Number) => Number")
def tanh(rt: Runtime, this: Any, x: Number) -> float:
    """Return the hyperbolic tangent of `x`.

    Math.round(Math.tanh(1), 3) // => 0.762
    """
    return _ieee_call(math.tanh, to_double(x))


@method("Math", "degrees", "(x: Number) => Number")
def degrees(rt: Runtime, this: Any, x: Number) -> float:
    """Convert an angle from radians to degrees.

    Math.degrees(Math.PI) // => 180.0
    """
    return _ieee_call(math.degrees, to_double(x))


@method("Math", "radians", "(x: Number) => Number")
def radians(rt: Runtime, this: Any, x: Number) -> float:
    """Convert an angle from degrees to radians.

    Math.radians(180) // => 3.141592653589793
    """
    return _ieee_call(math.radians, to_double(x))


def _check_unit_range(x: Number) -> float:
    value = to_double(x)
    if abs(value) > 1.0:
        raise invalid_argument("x", "argument must lie in [-1, 1]")
    return value


@method("Math", "acos", "(x: Number) => Number")
def acos(rt: Runtime, this: Any, x: Number) -> float:
    """Return the arccosine in radians of `x`, which must be between -1 and 1.

    Math.acos(-1) // => 3.141592653589793
    """
    return math.acos(_check_unit_range(x))


@method("Math", "asin", "(x: Number) => Number")
def asin(rt: Runtime, this: Any, x: Number) -> float:
    """Return the arcsine in radians of `x`, which must be between -1 and 1.

    Math.degrees(Math.asin(1)) // => 90.0
    """
    return math.asin(_check_unit_range(x))


@method("Math", "hypot", "(x: Number, y: Number) => Number")
def hypot(rt: Runtime, this: Any, x: Number, y: Number) -> float:
    """Return the square root of the sum of the squares of `x` and `y`.

    Math.hypot(3, 4) // => 5.0
    """
    return math.hypot(to_double(x), to_double(y))


def _check_positive(x: Number) -> float:
    value = to_double(x)
    if value <= 0.0:
        raise invalid_argument("x", "x must be positive")
    return value


@method("Math", "log", "(x: Number) => Number")
def log(rt: Runtime, this: Any, x: Number) -> float:
    """Return the natural logarithm of `x`, which must be positive.

    Math.log(Math.E) // => 1.0
    """
    return math.log(_check_positive(x))


@method("Math", "log10", "(x: Number) => Number")
def log10(rt: Runtime, this: Any, x: Number) -> float:
    """Return the base-10 logarithm of `x`, which must be positive.

    Math.log10(1000) // => 3.0
    """
    return math.log10(_check_positive(x))


@method("Math", "sqrt", "(x: Number) => Number")
def sqrt(rt: Runtime, this: Any, x: Number) -> float:
    """Return the square root of `x`, which must not be negative.

    Math.sqrt(81) // => 9.0
    """
    value = to_double(x)
    if value < 0.0:
        raise invalid_argument("x", "x must be nonnegative")
    return math.sqrt(value)


@method("Math", "pow", "(x: Number, power: Number) => Number")
def pow_(rt: Runtime, this: Any, x: Number, power: Number) -> float:
    """Return `x` raised to `power`, as a Double.

    The result is NaN for a negative `x` with a fractional power, and for 1 or -1 with an infinite
    power.

    Math.pow(2, 10) // => 1024.0
    """
    return float_power(to_double(x), to_double(power))


@method("Math", "ceil", "(x: Number) => Number")
def ceil(rt: Runtime, this: Any, x: Number) -> Number:
    """Round `x` up to an integral value.

    Math.ceil(2.1) // => 3.0
    """
    return _to_integral(x, math.ceil)


@method("Math", "floor", "(x: Number) => Number")
def floor(rt: Runtime, this: Any, x: Number) -> Number:
    """Round `x` down to an integral value.

    Math.floor(2.9) // => 2.0
    """
    return _to_integral(x, math.floor)


def _to_integral(x: Number, run: Callable[[float], int]) -> Number:
    if type(x) is not float or not math.isfinite(x):
        return x
    return math.copysign(float(run(x)), x)


@method("Math", "round", "(x: Number, precision: Int) => Number")
def round_(rt: Runtime, this: Any, x: Number, precision: int) -> Number:
    """Round `x` to `precision` decimal places, with a half rounded away from zero.

    A Double is rounded as it is written, so 1.005 becomes 1.01. A `precision` of -1 rounds to tens.
    An integer gives a Long.

    Math.round(2.746, 2) // => 2.75
    Math.round(-2.5, 0) // => -3.0
    """
    return _to_precision(x, precision, ROUND_HALF_UP)


@method("Math", "trunc", "(x: Number, precision: Int) => Number")
def trunc(rt: Runtime, this: Any, x: Number, precision: int) -> Number:
    """Truncate `x` toward zero to `precision` decimal places.

    A Double is truncated as it is written, so 4.35 keeps its two places. An integer gives a Long.

    Math.trunc(2.746, 2) // => 2.74
    """
    return _to_precision(x, precision, ROUND_DOWN)


def _quantized(x: Number, precision: int, rounding: str) -> Decimal:
    unit = Decimal((0, (1,), max(-_PLACES_MAX, min(-precision, _PLACES_MAX))))
    return shortest_decimal(x).quantize(unit, rounding, _DECIMALS)


def _to_precision(x: Number, precision: int, rounding: str) -> Number:
    if not math.isfinite(x):
        return x
    rounded = _quantized(x, precision, rounding)
    if type(x) is not float:
        return as_long(int(rounded))
    return float(rounded) or 0.0  # An amount such as -0.001 must not be displayed as -0.


@method("Math", "sign", "(x: Number) => Number")
def sign(rt: Runtime, this: Any, x: Number) -> Number:
    """Return -1 if `x` is negative, 0 if it is zero, 1 if it is positive, and NaN for NaN.

    Math.sign(-12) // => -1
    """
    return x if math.isnan(x) else (x > 0) - (x < 0)


@method("Math", "max", "(x: Number, y: Number) => Number")
def max_(rt: Runtime, this: Any, x: Number, y: Number) -> Number:
    """Return the greater of `x` and `y`, or `x` if they are equal. NaN is the greatest number.

    Math.max(3, 7) // => 7
    """
    return y if compare(rt, x, y) == -1 else x


@method("Math", "min", "(x: Number, y: Number) => Number")
def min_(rt: Runtime, this: Any, x: Number, y: Number) -> Number:
    """Return the lesser of `x` and `y`, or `x` if they are equal. NaN is the greatest number.

    Math.min(3, 7) // => 3
    """
    return y if compare(rt, x, y) == 1 else x


def _items(rt: Runtime, numbers: Any) -> Any:
    return iterate(rt, numbers) if isinstance(numbers, SetValue) else numbers


def _total(rt: Runtime, numbers: Any) -> tuple[Number, int]:
    """Return the sum and the count. A sum of integers is exact, and can exceed 64 bits."""
    if isinstance(numbers, SetValue):
        rt.require_effect(READ, "`sum`")
    total: Number = 0
    count = 0
    for value in _items(rt, numbers):
        if type(value) not in NUMBERS:
            raise invalid_argument("numbers", "all array elements must be numbers")
        rt.charge(1)
        total += value
        count += 1
    return total, count


@method("Math", "sum", "(numbers: Array<Number>) => Number", "(numbers: Set<Number>) => Number")
def sum_(rt: Runtime, this: Any, numbers: Any) -> Number:
    """Return the sum of an array or set of numbers.

    The sum of integers is exact. It is a Double if it exceeds 64 bits.

    Math.sum([1, 2, 6]) // => 9
    """
    total, _ = _total(rt, numbers)
    return narrow(total) if isinstance(total, int) else total


@method("Math", "mean", "(numbers: Array<Number>) => Number", "(numbers: Set<Number>) => Number")
def mean(rt: Runtime, this: Any, numbers: Any) -> float:
    """Return the arithmetic mean of an array or set of numbers, as a Double.

    An empty array gives NaN, and an empty set is an error.

    Math.mean([1, 2, 6]) // => 3.0
    """
    total, count = _total(rt, numbers)
    if not count and isinstance(numbers, SetValue):
        raise divided_by_zero()
    return total / count if count else math.nan
