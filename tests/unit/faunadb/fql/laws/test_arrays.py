"""The laws of arrays, against plain lists."""

import math
from functools import partial, reduce

import pytest

from support.fql.value_laws import INT_MAX, INT_MIN, Law, each_law, require, respond
from support.fql.value_samples import POSITIONS, VALUES, drawn, position, rank, same

ARRAYS = [
    *([], [None], [1, 1.0, True, "1"], [0, -0.0, 0.0], [math.nan, 1, math.nan], [[1], [1.0], {}]),
    VALUES,  # It is long enough to be hashed.
    *drawn(16, lambda rng: rng.choices(VALUES, k=rng.randint(1, 8))),
]
DIGITS = [
    *([], [0], [5], [1] * 200 + [7, 1]),  # A long search continues in batches.
    *drawn(12, lambda rng: rng.choices(range(8), k=rng.randint(2, 8))),
]
LIMITS = [-1, 0, 3, 6, 9]
NESTED = [[], [[]], [[1], [], [[2], None]], [[1], 2], [None]]
WORDS = [[], ["a"], ["a", "b"], list("abc"), list("abcdefg")]
BOUNDS = [0, 1, 3, -2, INT_MIN, INT_MIN + 2, INT_MAX - 1, INT_MAX]
order_key = partial(rank, signed_zeros=True)


def searches(test):
    """Return the models of the first and of the last index whose element passes `test`."""

    def first(a, b, c=None):
        indexes = range(0 if c is None else position(c, a), len(a))
        return next((index for index in indexes if test(a[index], b)), None)

    def last(a, b, c=None):
        indexes = range(len(a) if c is None else position(c, a) + 1)
        return next((index for index in reversed(indexes) if test(a[index], b)), None)

    return first, last


index_of, last_index_of = searches(same)
index_where, last_index_where = searches(lambda x, limit: x > limit)


def above(a, b):
    return [x for x in a if x > b]


def sliced(a, b, c=math.inf):
    return [item for index, item in enumerate(a) if b <= index < c]


def flatten(a):
    require(all(type(inner) is list for inner in a), "type_mismatch")
    return [item for inner in a for item in inner]


def distinct(a):
    return [item for index, item in enumerate(a) if index_of(a, item) == index]


def sequence(a, b):
    require(b - a <= 16_000, "value_too_large")
    return list(range(a, b))


def nested(*items):
    return reduce(lambda x, y: [x, y], items) if items else None


def by_keys(a):
    return sorted(a, key=lambda x: (x % 2, -(x // 4)))


LAWS = [
    Law("Array.sequence(a, b)", sequence, BOUNDS, BOUNDS),
    Law("Array.sequence(1, a).length", lambda a: len(sequence(1, a)), [16_001, 16_002]),
    Law("a.length", len, ARRAYS),
    Law("a.isEmpty()", lambda a: len(a) == 0, ARRAYS),
    Law("a.nonEmpty()", lambda a: len(a) > 0, ARRAYS),
    Law("a[b]", lambda a, b: a[position(b, a)], ARRAYS, POSITIONS),
    Law("a.at(b)", lambda a, b: a[position(b, a)], ARRAYS, POSITIONS),
    Law("a.first()", lambda a: next(iter(a), None), ARRAYS),
    Law("a.last()", lambda a: next(reversed(a), None), ARRAYS),
    Law("a.append(b)", lambda a, b: [*a, b], ARRAYS, VALUES),
    Law("a.prepend(b)", lambda a, b: [b, *a], ARRAYS, VALUES),
    Law("a.concat(b)", lambda a, b: [*a, *b], ARRAYS, ARRAYS),
    Law("a.take(b)", lambda a, b: sliced(a, 0, b), ARRAYS, POSITIONS),
    Law("a.drop(b)", sliced, ARRAYS, POSITIONS),
    Law("a.slice(b)", sliced, ARRAYS, POSITIONS),
    Law("a.slice(b, c)", sliced, ARRAYS, POSITIONS, POSITIONS),
    Law("a.reverse()", reversed, ARRAYS),
    Law("a.entries()", enumerate, ARRAYS),
    Law("a.flatten()", flatten, NESTED),
    Law("a.toSet().toArray()", list, ARRAYS),
    Law("a.distinct()", distinct, ARRAYS),
    Law("a.includes(b)", lambda a, b: index_of(a, b) is not None, ARRAYS, VALUES),
    Law(
        "a.map(x => b.includes(x))",
        lambda a, b: [index_of(b, x) is not None for x in a],
        [VALUES],
        [VALUES[3:], VALUES[:-5]],
    ),
    Law("a.indexOf(b)", index_of, ARRAYS, VALUES),
    Law("a.lastIndexOf(b)", last_index_of, ARRAYS, VALUES),
    Law("a.indexOf(b, c)", index_of, DIGITS, range(8), POSITIONS),
    Law("a.lastIndexOf(b, c)", last_index_of, DIGITS, range(8), POSITIONS),
    Law("a.indexWhere(x => x > b)", index_where, DIGITS, LIMITS),
    Law("a.indexWhere(x => x > b, c)", index_where, DIGITS, LIMITS, POSITIONS),
    Law("a.lastIndexWhere(x => x > b)", last_index_where, DIGITS, LIMITS),
    Law("a.lastIndexWhere(x => x > b, c)", last_index_where, DIGITS, LIMITS, POSITIONS),
    Law("a.where(x => x > b)", above, DIGITS, LIMITS),
    Law("a.filter(x => if (x > b) true)", above, DIGITS, LIMITS),
    Law("a.firstWhere(x => x > b)", lambda a, b: next(iter(above(a, b)), None), DIGITS, LIMITS),
    Law("a.lastWhere(x => x > b)", lambda a, b: next(reversed(above(a, b)), None), DIGITS, LIMITS),
    Law("a.any(x => x > b)", lambda a, b: any(x > b for x in a), DIGITS, LIMITS),
    Law("a.every(x => if (x < b) true)", lambda a, b: all(x < b for x in a), DIGITS, LIMITS),
    Law("a.map(x => [x])", lambda a: [[x] for x in a], ARRAYS),
    Law("a.flatMap(x => x)", flatten, NESTED),
    Law("a.fold(b, (x, y) => [x, y])", lambda a, b: nested(b, *a), WORDS, [None, 0]),
    Law("a.foldRight(b, (x, y) => [x, y])", lambda a, b: nested(b, *a[::-1]), WORDS, [None, 0]),
    Law("a.reduce((x, y) => [x, y])", lambda a: nested(*a), WORDS),
    Law("a.reduceRight((x, y) => [x, y])", lambda a: nested(*a[::-1]), WORDS),
    Law("a.aggregate(b, (x, y) => x + y)", lambda a, b: "".join(a) + b, WORDS, ["", "z"]),
    Law("a.forEach(x => 1 / x)", lambda a: require(all(a), "divide_by_zero"), DIGITS),
    Law("a.order()", partial(sorted, key=order_key), ARRAYS),
    Law("a.order(asc(x => x))", partial(sorted, key=order_key), ARRAYS),
    Law("a.order(desc(x => x))", partial(sorted, key=order_key, reverse=True), ARRAYS),
    Law("a.order(x => x % 2, desc(x => x / 4))", by_keys, DIGITS),
    Law("asc(x => x + 1).asc(a)", lambda a: a + 1, LIMITS),
    Law("desc(x => x + 1).desc(a)", lambda a: a + 1, LIMITS),
    Law("a.join()", ",".join, WORDS),
    Law("a.join(b)", lambda a, b: b.join(map(str, a)), WORDS + DIGITS, ["", ", ", "😀"]),
]


@pytest.mark.sampled(13)
@each_law(LAWS)
def test_result_equals_that_of_the_model(law):
    law.check()


def test_for_each_visits_the_elements_in_order():
    summary = respond("[3, 1, 2].forEach(x => log(x))")["summary"]

    assert ["3", "1", "2"] == [line[-1] for line in summary.splitlines() if line]


def test_extending_a_long_array_leaves_its_earlier_versions_unchanged():
    query = """Array.sequence(300, 340).fold([Array.sequence(0, 300)], (kept, n) => {
        let next = kept.last().append(n)
        (if (n % 7 == 0) kept else kept.take(kept.length - 1)).append(next)
      }).map(version => version.join())"""
    lengths = [*range(301, 340, 7), 340]

    assert [",".join(map(str, range(n))) for n in lengths] == respond(query)["data"]
