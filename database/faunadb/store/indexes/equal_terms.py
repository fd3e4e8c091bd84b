"""The terms that a unique constraint treats as the same, although they have different keys.

A key holds the hash of a term's encoding, so 1 and 1.0 are far apart in an index. A constraint
therefore looks up each combination of equal numbers that the declared types allow. It skips the
combinations whose leading terms have no entry.

Note: one hash covers a whole array or object, and all terms after the leading ones, so their
combinations cannot be skipped. Beyond `COMBINATIONS_MAX`, the numbers under one hash are only
replaced together: all by integers, or all by Doubles.
"""

from collections.abc import Callable, Sequence
from itertools import product
from typing import Any

from faunadb.model.schema import LEADING_TERMS_MAX, CollectionDefinition, IndexDefinition
from faunadb.model.value_codec import encode_value
from faunadb.model.values import Long, Value, equal_numbers, nested_values
from faunadb.store.keyspace import keys

COMBINATIONS_MAX = 81  # Six whole numbers, or four zeros.
_EQUAL_NUMBERS_MAX = 3  # 0, 0.0 and -0.0
_NUMBERS = frozenset({int, Long, float})
MAY_HOLD_NUMBERS = _NUMBERS | {list, dict}

Terms = list[Value]
_Types = frozenset[type]


def equal_terms(
    scope: int,
    coll: CollectionDefinition,
    index: IndexDefinition,
    terms: Sequence[Value],
    is_unused: Callable[[bytes], bool],
) -> list[Terms]:
    """Return `terms`, and the equal terms that may have entries in `index`.

    Equal terms give the same order, in which integers come first. `is_unused` may return True for
    a `terms_prefix` without entries.
    """
    *leading, last = _choices(terms, [coll.number_types(path) for path in index.terms])
    found: list[Terms] = [[]]
    for choices in leading:
        longer = [start + choice for start in found for choice in choices]
        # A lookup of the own leading terms would conflict with every write that shares them.
        found = [
            start
            for start in longer
            if _is_same(start, terms[: len(start)])
            or not is_unused(keys.terms_prefix(scope, index.id, start))
        ]
    return [start + choice for start in found for choice in last]


def _choices(terms: Sequence[Value], types: Sequence[_Types]) -> list[list[Terms]]:
    """Return the alternatives for each run of terms that has one hash in a key."""
    runs = [slice(at, at + 1) for at in range(min(len(terms), LEADING_TERMS_MAX))]
    if len(terms) > LEADING_TERMS_MAX:
        runs.append(slice(LEADING_TERMS_MAX, None))
    alternatives = _combinations if _has_few_combinations(terms, types) else _uniform_combinations
    return [_distinct([*alternatives(terms[run], types[run]), [*terms[run]]]) for run in runs]


def _has_few_combinations(terms: Sequence[Value], types: Sequence[_Types]) -> bool:
    count = 1
    for term, allowed in zip(terms, types, strict=True):
        for value in nested_values([term]):
            count *= len(_numbers(value, allowed)) if type(value) in _NUMBERS else 1
            if count > COMBINATIONS_MAX:
                return False
    return True


def _combinations(values: Sequence[Value], types: Sequence[_Types]) -> list[Terms]:
    return [*map(list, product(*map(_equal_values, values, types, strict=True)))]


def _equal_values(value: Value, allowed: _Types) -> Sequence[Value]:
    if isinstance(value, list):
        return _combinations(value, [allowed] * len(value))
    if isinstance(value, dict):
        names = sorted(value)
        rows = _combinations([value[name] for name in names], [allowed] * len(names))
        return [dict(zip(names, row, strict=True)) for row in rows]
    return _numbers(value, allowed) if type(value) in _NUMBERS else [value]


def _uniform_combinations(values: Sequence[Value], types: Sequence[_Types]) -> list[Terms]:
    return [
        [_uniform(value, allowed, rank) for value, allowed in zip(values, types, strict=True)]
        for rank in range(_EQUAL_NUMBERS_MAX)
    ]


def _uniform(value: Value, allowed: _Types, rank: int) -> Value:
    """Replace each number in `value` by the equal number at `rank`, or by the last one."""
    if isinstance(value, list):
        return [_uniform(item, allowed, rank) for item in value]
    if isinstance(value, dict):
        return {name: _uniform(item, allowed, rank) for name, item in value.items()}
    return _numbers(value, allowed)[: rank + 1][-1] if type(value) in _NUMBERS else value


def _numbers(number: Any, allowed: _Types) -> list[Value]:
    return [one for one in equal_numbers(number) if type(one) in allowed] or [number]


def _distinct(alternatives: list[Terms]) -> list[Terms]:
    return [*{encode_value(keys.canonical(one)): one for one in alternatives}.values()]


def _is_same(left: Terms, right: Sequence[Value]) -> bool:
    return len(_distinct([left, [*right]])) == 1
