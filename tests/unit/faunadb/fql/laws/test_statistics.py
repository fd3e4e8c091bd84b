"""The laws of `percentile` and `countDistinct`, against exact fractions and Python's sets."""

import math
import random
import tracemalloc
from fractions import Fraction
from itertools import chain

import pytest

from faunadb.fql.executor import aggregates, percentiles
from faunadb.fql.runtime.budget import GROWTH_BYTES_MAX
from support.effort import by_effort, seeds
from support.fql.column_cache import seeds_and_caches
from support.fql.engine_store import EngineStore
from support.fql.value_laws import LONG_MAX, Date, Long, Time, respond, tagged

GROUPS = 3
ROWS = by_effort(100, 400)
NUMBERS = (
    lambda rng: rng.randrange(5),
    lambda rng: rng.randrange(-(10**6), 10**6),
    lambda rng: rng.gauss(0, 1),
    lambda rng: rng.choice([None, 0, -0.0, 1, 1.0, 0.1, rng.random()]),
    lambda rng: rng.choice([LONG_MAX, -LONG_MAX, 2**53 + 1, 1.7e308, -1.7e308, 5e-324]),
    lambda rng: rng.choice([math.nan, math.inf, -math.inf, None, *[rng.random()] * 9]),
)
VALUES = (
    *NUMBERS,
    lambda rng: f"visitor {rng.randrange(40)}",
    lambda rng: rng.choice([True, False, None]),
    lambda rng: Time(rng.randrange(30)),
    lambda rng: rng.choice([
        0, -0.0, False, "", 1, 1.0, Long(1), True, "1", b"1", Date(1), Time(1), None, 2**53 + 1,
        2.0**53, [1], [1.0], [True], [1, 2], [2, 1], {"a": 1, "b": 2}, {"b": 2.0, "a": 1}, {}, [],
    ]),
)  # fmt: skip


def percentile(values, fraction):
    """Return the exact result of SQL's `percentile_cont`, and the error that rounding may add."""
    numbers = [float(value) for value in values if value is not None]
    numbers.sort(key=lambda number: (math.isnan(number), number))
    if not numbers:
        return None, 0
    position = Fraction((len(numbers) - 1) * fraction)
    low, high = numbers[math.floor(position)], numbers[math.ceil(position)]
    if low == high:
        return low, 0
    if not (math.isfinite(low) and math.isfinite(high)):
        return low + high, 0
    exact = Fraction(low) + (Fraction(high) - Fraction(low)) * (position % 1)
    return float(exact), 3 * math.ulp(max(abs(low), abs(high)))


def identity(value):
    """Return a key that is equal for the values that `==` finds equal. NaN equals itself."""
    match value:
        case bool():
            return bool, value
        case float() if math.isnan(value):
            return float, "NaN"
        case list():
            return list, *map(identity, value)
        case dict():
            return dict, frozenset((name, identity(one)) for name, one in value.items())
    return value


def store_with(rng, kinds):
    """Return a store with a field for each kind of value, and the rows of its groups."""
    rows = [
        {"group": rng.randrange(GROUPS)} | {f"v{n}": kind(rng) for n, kind in enumerate(kinds)}
        for _ in range(ROWS)
    ]
    store = EngineStore()
    store.data('Collection.create({name: "T"}).name')
    created = store.query("rows.forEach(row => T.create(row))", form="tagged", rows=tagged(rows))
    assert 200 == created["status"]
    return store, [[row for row in rows if row["group"] == group] for group in range(GROUPS)]


@pytest.mark.sampled(1)
@seeds_and_caches(seeds(1, 4, 20), small="warm")
def test_percentile_interpolates_between_the_two_nearest_numbers(seed, monkeypatch):
    rng = random.Random(seed)
    run_values = rng.choice([4, 16])
    for module in (aggregates, percentiles):
        monkeypatch.setattr(module, "RUN_VALUES", run_values)
    monkeypatch.setattr(percentiles, "_SHORT_RUN_VALUES", 2)
    store, groups = store_with(rng, NUMBERS)

    for name in [f"v{number}" for number in range(len(NUMBERS))]:
        for fraction in (0, 1, 0.5, *[rng.random() for _ in range(by_effort(1, 5))]):
            text = f"""T.all().groupBy(.group, {{p: Set.percentile(f, .{name})}}).map(.p).toArray()
                         .append(T.all().percentile(f, .{name}))"""
            results = store.query(text, form="tagged", f=tagged(fraction))["data"]

            for rows, result in zip([*groups, [*chain(*groups)]], results, strict=True):
                expected, error = percentile([row[name] for row in rows], fraction)
                found = result and float(result["@double"])
                assert pytest.approx(expected, rel=0, abs=error, nan_ok=True) == found, text


@seeds_and_caches(seeds(1, 4, 20), small="warm")
def test_count_of_distinct_values_is_the_size_of_their_set(seed):
    store, groups = store_with(random.Random(seed), VALUES)

    for name in [f"v{number}" for number in range(len(VALUES))] * 2:
        text = f"""T.all().groupBy(.group, {{n: Set.countDistinct(.{name})}}).map(.n).toArray()
                     .append(T.all().map(.{name}).distinct().where(v => v != null).count())"""

        expected = [
            len({identity(row[name]) for row in rows} - {None})
            for rows in [*groups, [*chain(*groups)]]
        ]
        assert expected == store.data(text), name


@pytest.mark.slow
def test_statistics_are_not_limited_by_the_number_of_values():
    text = """Set.sequence(0, 40000).map(n => n * 7919 % 40000).groupBy(_ => 0, {
                n: Set.countDistinct(n => n), p: Set.percentile(0.25, n => n)}).first()"""

    group = respond(text)["data"]

    assert ({"@int": "40000"}, {"@double": "9999.75"}) == (group["n"], group["p"])


@pytest.mark.slow
def test_distinct_values_of_a_few_groups_leave_room_on_the_event_loop():
    """A query that takes more memory moves to a worker, which has no column cache."""
    text = "Set.sequence(0, 80000).groupBy(n => n % 4, {n: Set.countDistinct(n => n)}).sum(.n)"
    tracemalloc.start()
    try:
        assert {"@int": "80000"} == respond(text)["data"]
        assert tracemalloc.get_traced_memory()[1] < GROWTH_BYTES_MAX * 2 // 3
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("fraction", ["-0.1", "1.5", "95", "Math.NaN", "null", '"0.5"'])
def test_fraction_must_be_from_0_to_1(fraction):
    for text in (f"[1].toSet().percentile({fraction})", f"Set.percentile({fraction}, n => n)"):
        assert "invalid_argument" == respond(text)["data"]["code"]


def test_percentile_of_no_numbers_is_null_and_of_other_values_an_error():
    assert respond("[null].toSet().percentile(0.5)")["data"] is None
    assert "type_mismatch" == respond('[1, "2"].toSet().percentile(0.5)')["data"]["code"]
