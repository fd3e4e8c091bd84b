"""The groups of a set's values, and its distinct values. Only the query's memory limits them.

Two keys belong to one group if they compare as equal, as 1 and 1.0 or 0 and -0.0 do.
"""

from collections.abc import Callable, Sequence
from itertools import count, filterfalse, repeat
from math import isnan
from operator import attrgetter, length_hint
from typing import Any

from faunadb.fql.runtime.arithmetic import NUMBERS
from faunadb.fql.runtime.calls import add_callback_frame
from faunadb.fql.runtime.comparison import (
    COMPARED_CHARS_PER_STEP,
    comparison_key,
    hash_key,
    structurally_equal,
)
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.errors import type_mismatch
from faunadb.fql.runtime.registry import FUNCTION_TYPES
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc, EventSource, SetValue
from faunadb.model.values import Date, Long, Time

_INCOMPARABLE = (SetValue, EventSource, *FUNCTION_TYPES)
_ELEMENTS_MAX = 8  # A key that is an array of up to this many values is handled by column.
_PLAIN_KEYS = frozenset({str, int, type(None)})  # These never equal each other in Python.
# For keys of one of these types, a value that is equal only within a group, and sorts as they do.
_IDENTITIES: dict[type, Callable[[Any], Any]] = {
    bool: bool, Time: attrgetter("_key"), Date: attrgetter("_key"),
    Doc: lambda doc: (doc.coll, doc.id, doc.name or ""),
}  # fmt: skip


def _charge_keys(rt: Runtime, keys: Sequence[Any], kinds: set[type]) -> bool:
    """Charge for looking up `keys`, and return whether they can be the keys of a `dict`."""
    rt.charge(len(keys))
    if not kinds <= _PLAIN_KEYS:
        return False
    if str in kinds:
        rt.charge(sum(map(length_hint, keys)) // COMPARED_CHARS_PER_STEP)
    return True


class Groups:
    """Numbers the groups in the order of their first `keys`. `function` has returned the keys."""

    def __init__(self, function: Any, group_steps: int) -> None:
        self._function = function
        self._group_steps = group_steps
        self._numbers: dict[Any, int] = {}  # by `_identity`
        self.keys: list[Any] = []
        self.known: dict[Any, Any] = {}  # A wide batch keeps numbers here for the next one.

    def numbers_of(self, rt: Runtime, keys: Sequence[Any]) -> list[int]:
        kinds = set(map(type, keys))
        if any(issubclass(kind, _INCOMPARABLE) for kind in kinds):
            found = type_name(next(key for key in keys if isinstance(key, _INCOMPARABLE)))
            error = type_mismatch("a value that can be compared", found)
            raise add_callback_frame(error, self._function)
        identities = _identities(rt, keys, kinds, is_nested=False)
        known = self._numbers
        first = len(known)
        if new := list(filterfalse(known.__contains__, identities)):
            known.update(zip(dict.fromkeys(new), count(first)))
            rt.charge(self._group_steps * (len(known) - first))
            if len(known) - first == len(keys):  # Each is new, as in a wide batch with many groups.
                self.keys += keys
                return list(range(first, len(known)))
            first_keys = dict(zip(reversed(identities), reversed(keys), strict=True))
            self.keys += map(first_keys.__getitem__, dict.fromkeys(new))
        return list(map(known.__getitem__, identities))

    def in_order(self, rt: Runtime) -> list[int]:
        """Return the numbers of the groups, sorted by their keys."""
        columns = _elements_of(self.keys, set(map(type, self.keys)))
        ranks = list(zip(*[_ranks(rt, one) for one in columns], strict=True)) or _ranks(
            rt, self.keys
        )
        return sorted(range(len(ranks)), key=ranks.__getitem__)


def _elements_of(keys: Sequence[Any], kinds: set[type]) -> list[Sequence[Any]]:
    """Return the columns of keys that are short arrays of one length, and otherwise none."""
    is_table = kinds == {list} and len(set(map(len, keys))) == 1 and len(keys[0]) <= _ELEMENTS_MAX
    return list(zip(*keys, strict=True)) if is_table else []


def _identities(
    rt: Runtime, keys: Sequence[Any], kinds: set[type], *, is_nested: bool
) -> Sequence[Any]:
    """Return hashable values that are equal only for keys of the same group."""
    if _charge_keys(rt, keys, kinds):
        return keys
    if len(kinds) == 1 and (kind := type(keys[0])) in _IDENTITIES:
        return list(zip(repeat(kind), map(_IDENTITIES[kind], keys)))
    if not is_nested and (columns := _elements_of(keys, kinds)):
        parts = [_identities(rt, one, set(map(type, one)), is_nested=True) for one in columns]
        return list(zip(repeat(list), *parts))
    return [_identity(rt, key, is_nested=is_nested) for key in keys]


def _identity(rt: Runtime, key: Any, *, is_nested: bool) -> Any:
    kind = type(key)
    if kind in _IDENTITIES:
        return kind, _IDENTITIES[kind](key)
    if kind in _PLAIN_KEYS or kind is Long:
        rt.charge(length_hint(key) // COMPARED_CHARS_PER_STEP)
        return key
    if kind is float and not isnan(key):
        return key
    if kind is list and not is_nested and len(key) <= _ELEMENTS_MAX:
        rt.charge(len(key))
        return list, *[_identity(rt, one, is_nested=True) for one in key]
    return comparison_key(rt, key)


def _ranks(rt: Runtime, keys: Sequence[Any]) -> Sequence[Any]:
    """Return values that compare as the `comparison_key` of `keys` does."""
    kinds = set(map(type, keys))
    if kinds == {int}:
        return keys
    if len(kinds) == 1 and (kind := type(keys[0])) in _IDENTITIES:
        return list(map(_IDENTITIES[kind], keys))
    ranks = []
    for key in keys:
        rt.charge(1)
        ranks.append(comparison_key(rt, key))
    return ranks


class DistinctValues:
    """Collects `values` without structural duplicates, keeping the first of each."""

    def __init__(self) -> None:
        self.values: list[Any] = []
        self._buckets: dict[Any, list[Any]] = {}
        # The values that Python compares as FQL does. A set can take four times as much memory.
        self._plain: dict[Any, None] = {}

    def add(self, rt: Runtime, values: Sequence[Any]) -> None:
        plain = self._plain
        if _charge_keys(rt, values, set(map(type, values))):
            added = dict.fromkeys(filterfalse(plain.__contains__, values))
            self.values += added
            plain.update(added)
            return
        for value in values:
            if type(value) in _PLAIN_KEYS or (type(value) in NUMBERS and not isnan(value)):
                rt.charge(length_hint(value) // COMPARED_CHARS_PER_STEP)
                if value in plain:
                    continue
                plain[value] = None
            else:
                if bucket := self._buckets.setdefault(hash_key(rt, value), []):
                    rt.charge(len(bucket))
                    if any(structurally_equal(rt, value, other) for other in bucket):
                        continue
                bucket.append(value)
            self.values.append(value)
