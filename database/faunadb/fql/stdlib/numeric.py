"""Numbers: `Math` and `toString` (functions.yaml, Math).

Trap: Java rounds by adding one half and truncating, so negatives are off; see `_at_place`.
"""

import math
from collections.abc import Callable
from typing import Any

from faunadb.fql.executor.sets import iterate
from faunadb.fql.runtime.arithmetic import (
    NUMBERS,
    Number,
    absolute,
    divide,
    divided_by_zero,
    float_power,
    to_double,
    to_long,
)
from faunadb.fql.runtime.comparison import compare
from faunadb.fql.runtime.display import display
from faunadb.fql.runtime.errors import invalid_argument
from faunadb.fql.runtime.operators import OPERATORS
from faunadb.fql.runtime.registry import getter, method
from faunadb.fql.runtime.state import READ, Runtime, SetValue
from faunadb.model.values import INT_MAX, Long


@getter("Math", "E", "Number")
def e(rt: Runtime, this: Any) -> float:
    return math.e


@getter("Math", "PI", "Number")
def pi(rt: Runtime, this: Any) -> float:
    return math.pi


@getter("Math", "NaN", "Number")
def nan(rt: Runtime, this: Any) -> float:
    return math.nan


@getter("Math", "Infinity", "Number")
def infinity(rt: Runtime, this: Any) -> float:
    return math.inf


@method("Number#", "toString", "() => String")
def number_to_string(rt: Runtime, this: Number) -> str:
    return display(rt, this)


@method("Boolean#", "toString", "() => String")
def boolean_to_string(rt: Runtime, this: bool) -> str:
    return "true" if this else "false"


@method("Null#", "toString", "() => String")
def null_to_string(rt: Runtime, this: None) -> str:
    return "null"


@method("Math", "abs", "(x: Number) => Number")
def abs_(rt: Runtime, this: Any, x: Number) -> Number:
    return absolute(x)


def _ieee_call(run: Callable[..., float], *args: float) -> float:
    """Evaluate where Python raises and Java answers NaN or Infinity."""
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
    return _ieee_call(math.atan, to_double(x))


@method("Math", "cos", "(x: Number) => Number")
def cos(rt: Runtime, this: Any, x: Number) -> float:
    return _ieee_call(math.cos, to_double(x))


@method("Math", "cosh", "(x: Number) => Number")
def cosh(rt: Runtime, this: Any, x: Number) -> float:
    return _ieee_call(math.cosh, to_double(x))


@method("Math", "exp", "(x: Number) => Number")
def exp(rt: Runtime, this: Any, x: Number) -> float:
    return _ieee_call(math.exp, to_double(x))


@method("Math", "sin", "(x: Number) => Number")
def sin(rt: Runtime, this: Any, x: Number) -> float:
    return _ieee_call(math.sin, to_double(x))


@method("Math", "sinh", "(x: Number) => Number")
def sinh(rt: Runtime, this: Any, x: Number) -> float:
    return _ieee_call(_sinh, to_double(x))


@method("Math", "tan", "(x: Number) => Number")
def tan(rt: Runtime, this: Any, x: Number) -> float:
    return _ieee_call(math.tan, to_double(x))


@method("Math", "tanh", "(x: Number) => Number")
def tanh(rt: Runtime, this: Any, x: Number) -> float:
    return _ieee_call(math.tanh, to_double(x))


@method("Math", "degrees", "(x: Number) => Number")
def degrees(rt: Runtime, this: Any, x: Number) -> float:
    return _ieee_call(math.degrees, to_double(x))


@method("Math", "radians", "(x: Number) => Number")
def radians(rt: Runtime, this: Any, x: Number) -> float:
    return _ieee_call(math.radians, to_double(x))


def _check_unit_range(x: Number) -> float:
    value = to_double(x)
    if abs(value) > 1.0:
        raise invalid_argument("x", "argument must lie in [-1, 1]")
    return value


@method("Math", "acos", "(x: Number) => Number")
def acos(rt: Runtime, this: Any, x: Number) -> float:
    return math.acos(_check_unit_range(x))


@method("Math", "asin", "(x: Number) => Number")
def asin(rt: Runtime, this: Any, x: Number) -> float:
    return math.asin(_check_unit_range(x))


@method("Math", "hypot", "(x: Number, y: Number) => Number")
def hypot(rt: Runtime, this: Any, x: Number, y: Number) -> float:
    return math.hypot(to_double(x), to_double(y))


def _check_positive(x: Number) -> float:
    value = to_double(x)
    if value <= 0.0:
        raise invalid_argument("x", "x must be positive")
    return value


@method("Math", "log", "(x: Number) => Number")
def log(rt: Runtime, this: Any, x: Number) -> float:
    return math.log(_check_positive(x))


@method("Math", "log10", "(x: Number) => Number")
def log10(rt: Runtime, this: Any, x: Number) -> float:
    return math.log10(_check_positive(x))


@method("Math", "sqrt", "(x: Number) => Number")
def sqrt(rt: Runtime, this: Any, x: Number) -> float:
    value = to_double(x)
    if value < 0.0 or (value == 0.0 and math.copysign(1.0, value) < 0):
        raise invalid_argument("x", "x must be nonnegative")
    return math.sqrt(value)


@method("Math", "pow", "(x: Number, power: Number) => Number")
def pow_(rt: Runtime, this: Any, x: Number, power: Number) -> float:
    return float_power(to_double(x), to_double(power))


@method("Math", "ceil", "(x: Number) => Number")
def ceil(rt: Runtime, this: Any, x: Number) -> Number:
    return _to_integral(x, math.ceil)


@method("Math", "floor", "(x: Number) => Number")
def floor(rt: Runtime, this: Any, x: Number) -> Number:
    return _to_integral(x, math.floor)


def _to_integral(x: Number, run: Callable[[float], int]) -> Number:
    if type(x) is not float or not math.isfinite(x):
        return x
    return math.copysign(float(run(x)), x)


@method("Math", "round", "(x: Number, precision: Int) => Number")
def round_(rt: Runtime, this: Any, x: Number, precision: int) -> Number:
    return _round_to_precision(x, precision, 0.5)


@method("Math", "trunc", "(x: Number, precision: Int) => Number")
def trunc(rt: Runtime, this: Any, x: Number, precision: int) -> Number:
    return _round_to_precision(x, precision, 0.0)


def _round_to_precision(x: Number, precision: int, bias: float) -> Number:
    """Add `bias` a unit of the place and cut; behind the point only the fraction is scaled."""
    scale = float_power(10.0, float(precision))
    if precision > 0:
        return _round_fraction(x, min(scale, float(INT_MAX)), bias) if type(x) is float else Long(x)
    rounded = divide(float(to_long(to_double(x) * scale + bias)), scale)
    if type(x) is not float:
        return Long(to_long(rounded))
    return float(to_long(rounded)) if bias else rounded


def _round_fraction(x: float, scale: float, bias: float) -> float:
    integral = to_long(x)
    return integral + to_long((x - integral + bias / scale) * scale) / scale


@method("Math", "sign", "(x: Number) => Number")
def sign(rt: Runtime, this: Any, x: Number) -> int:
    if type(x) is float:
        if math.isnan(x):
            return 1
        return 0 if x == 0.0 and math.copysign(1.0, x) > 0 else int(math.copysign(1.0, x))
    return (x > 0) - (x < 0)


@method("Math", "max", "(x: Number, y: Number) => Number")
def max_(rt: Runtime, this: Any, x: Number, y: Number) -> Number:
    return y if compare(rt, x, y) == -1 else x


@method("Math", "min", "(x: Number, y: Number) => Number")
def min_(rt: Runtime, this: Any, x: Number, y: Number) -> Number:
    return y if compare(rt, x, y) == 1 else x


def _items(rt: Runtime, numbers: Any) -> Any:
    return iterate(rt, numbers) if isinstance(numbers, SetValue) else numbers


def _total(rt: Runtime, numbers: Any) -> tuple[Number, int, bool]:
    """Return (sum, count, whether all were integers)."""
    if isinstance(numbers, SetValue):
        rt.require_effect(READ, "`sum`")
    total: Number = 0
    count, all_integers = 0, True
    for value in _items(rt, numbers):
        if type(value) not in NUMBERS:
            raise invalid_argument("numbers", "all array elements must be numbers")
        rt.charge(1)
        total = OPERATORS["+"](rt, total, value)
        count += 1
        all_integers = all_integers and type(value) is not float
    return total, count, all_integers


@method("Math", "sum", "(numbers: Array<Number>) => Number", "(numbers: Set<Number>) => Number")
def sum_(rt: Runtime, this: Any, numbers: Any) -> Number:
    return _total(rt, numbers)[0]


@method("Math", "mean", "(numbers: Array<Number>) => Number", "(numbers: Set<Number>) => Number")
def mean(rt: Runtime, this: Any, numbers: Any) -> Number:
    total, count, all_integers = _total(rt, numbers)
    if isinstance(numbers, SetValue):
        if count == 0:
            raise divided_by_zero()
        result: Number = OPERATORS["/"](rt, total, count)
        return result if all_integers else to_double(result)
    return to_double(total) / count if count else math.nan
