"""Extensions for reports: `groupBy`, and the aggregates of sets and of groups.

`Set.sum(f)` describes an aggregate of a group as the object `{ sum: f }`, in the same way as
`desc(f)` describes an ordering.
"""

from typing import Any

from faunadb.fql.executor.aggregates import ACCUMULATORS, Aggregate, aggregate_all
from faunadb.fql.executor.sets import GroupSet, values_of
from faunadb.fql.runtime.errors import invalid_argument
from faunadb.fql.runtime.registry import FUNCTION_TYPES, check_callback_arity, method
from faunadb.fql.runtime.state import READ, Runtime, SetValue
from faunadb.fql.stdlib import sets  # noqa: F401 - registers the owner `Set#`


@method(
    "Set#",
    "groupBy",
    "(key: (A => B)) => Set<{ key: B, count: Number }>",
    "(key: (A => B), aggregates: Struct) => Set<{ key: B, count: Number, *: Any }>",
    extension=True,
)
def group_by(
    rt: Runtime, this: SetValue, key: Any, aggregates: dict[str, Any] | None = None
) -> SetValue:
    """Return an object with `key` and `count` for each distinct key, sorted by key.

    Each field of `aggregates` adds a field, as in `Order.all().groupBy(.status, { total:
    Set.sum(.price) })`. The set can have any size, and the result up to 100,000 groups.
    """
    parsed = tuple(_parse_aggregate(rt, *field) for field in (aggregates or {}).items())
    return GroupSet(this, key, parsed, rt.explicit_at, this.size)


def _parse_aggregate(rt: Runtime, name: str, description: Any) -> Aggregate:
    rt.charge(1)
    if type(description) is dict and len(description) == 1:
        ((kind, function),) = description.items()
        if kind in ACCUMULATORS and type(function) in FUNCTION_TYPES:
            if name in ("key", "count"):
                reason = f"every group already has the field `{name}`. Choose another name."
                raise invalid_argument("aggregates", reason)
            check_callback_arity(rt, function, name, 1)
            return name, kind, function
    choices = ", ".join(f"`Set.{kind}()`" for kind in ACCUMULATORS)
    raise invalid_argument(
        "aggregates",
        f"the field `{name}` is not an aggregate. Name each field and give it one of {choices}, "
        "as in `{ total: Set.sum(.price) }`.",
    )


def _aggregate(rt: Runtime, kind: str, source: SetValue, selector: Any) -> Any:
    return aggregate_all(rt, kind, selector, values_of(rt, source, selector, rt.explicit_at))


@method(
    "Set#", "sum", "() => Number", "(selector: (A => Number | Null)) => Number",
    effect=READ, extension=True,
)  # fmt: skip
def sum_(rt: Runtime, this: SetValue, selector: Any = None) -> Any:
    """Return the sum of the elements, or of the numbers that `selector` returns for them.

    Null is ignored, and the sum of no numbers is 0. An example is `Order.all().sum(.price)`.
    """
    return _aggregate(rt, "sum", this, selector)


@method(
    "Set#", "average", "() => Number | Null", "(selector: (A => Number | Null)) => Number | Null",
    effect=READ, extension=True,
)  # fmt: skip
def average(rt: Runtime, this: SetValue, selector: Any = None) -> Any:
    """Return the mean of the elements, or of the numbers that `selector` returns, as a Double.

    Null is ignored, and the mean of no numbers is null. An example is
    `Order.all().average(.price)`.
    """
    return _aggregate(rt, "average", this, selector)


@method(
    "Set#", "min", "() => A | Null", "(selector: (A => B)) => B | Null", effect=READ, extension=True
)
def min_(rt: Runtime, this: SetValue, selector: Any = None) -> Any:
    """Return the least element, or the least value that `selector` returns, or null if none.

    Values are compared as in `order()`, and null is ignored. An example is
    `Order.all().min(.created)`.
    """
    return _aggregate(rt, "min", this, selector)


@method(
    "Set#", "max", "() => A | Null", "(selector: (A => B)) => B | Null", effect=READ, extension=True
)
def max_(rt: Runtime, this: SetValue, selector: Any = None) -> Any:
    """Return the greatest element, or the greatest value that `selector` returns, or null if none.

    Values are compared as in `order()`, and null is ignored. An example is
    `Order.all().max(.created)`.
    """
    return _aggregate(rt, "max", this, selector)


def _declare_group_aggregate(kind: str, summary: str) -> None:
    def describe(rt: Runtime, this: Any, selector: Any) -> dict[str, Any]:
        return {kind: selector}

    example = f"Order.all().groupBy(.status, {{ result: Set.{kind}(.price) }})"
    describe.__doc__ = f"Describe a field of `groupBy()`: {summary}. An example is `{example}`."
    signature = f"(selector: (A => Any)) => {{ {kind}: A => Any }}"
    method("Set", kind, signature, extension=True)(describe)


_declare_group_aggregate("count", "how often `selector` returns neither null nor false")
_declare_group_aggregate("sum", "the sum of the numbers that `selector` returns")
_declare_group_aggregate("average", "the mean of the numbers that `selector` returns")
_declare_group_aggregate("min", "the least value that `selector` returns")
_declare_group_aggregate("max", "the greatest value that `selector` returns")
