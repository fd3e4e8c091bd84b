"""Tests that index keys sort in the documented order and keep distinct values distinct."""

import hashlib

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from faunadb.model.collation import COLLATION_VERSION, code_unit_key, escaped, string_key
from faunadb.model.values import TRANSACTION_TIME, Long, Time, Value, resolved
from faunadb.store.keyspace.key_encoding import (
    array_prefix,
    has_transaction_time,
    order_key,
    order_keys,
)
from faunadb.store.keyspace.keys import VALUES_PREFIX_BYTES, successor, terms_prefix, values_key
from support.effort import examples
from support.store.values import compare, texts, values

TYPES_IN_ORDER: list[Value] = [
    float("-inf"),
    -(2**63),
    -1.5,
    -1,
    -0.0,
    0,
    Long(1),
    1.5,
    2**53,
    2**53 + 1,
    2**63 - 1,
    2.0**63,
    float("inf"),
    float("nan"),
    b"",
    b"\x00",
    b"\x00\x00",
    b"\x01",
    b"\xff",
    "",
    "\t",
    " ",
    "_",
    "-",
    "0",
    "9",
    "a",
    "A",
    "ab",
    "Ab",
    "b",
    "é",
    "z",
    "\u03b1",
    [],
    [1],
    [1, 2],
    [2],
    ["a"],
    {},
    {"a": 1},
    {"a": 1, "b": 1},
    {"a": 2},
    {"b": 0},
    Time(-1),
    Time(0),
    False,
    True,
    None,
]


def test_sort_order_of_types_and_values() -> None:
    """Types sort as numbers, bytes, strings, arrays, objects, times, booleans, null."""
    assert TYPES_IN_ORDER == sorted(TYPES_IN_ORDER, key=order_key)
    keys = [order_key(value) for value in TYPES_IN_ORDER]
    assert len(keys) == len(set(keys))


def test_numbers_sort_by_value_and_strings_by_collation() -> None:
    """1 and 1.0 have the same key. Accents are secondary, and lower case sorts first."""
    assert order_key(1) == order_key(1.0) == order_key(Long(1))
    assert ["cote", "Cote", "coté", "côte", "côté", "coter"] == sorted(
        ["coter", "côté", "coté", "Cote", "côte", "cote"], key=order_key
    )


@settings(max_examples=examples(300), deadline=None)
@given(values, values)
@example("\uff41", "A")
@example("a", "a\x00")
@example(2**53 + 1, 2.0**53)
@example(float("nan"), float("inf"))
def test_keys_compare_like_values(one: Value, other: Value) -> None:
    """Descending keys compare in reverse."""
    expected = compare(one, other)
    keys = order_key(one), order_key(other)
    assert expected == (keys[0] > keys[1]) - (keys[0] < keys[1])
    descending_keys = order_key(one, descending=True), order_key(other, descending=True)
    assert -expected == (descending_keys[0] > descending_keys[1]) - (
        descending_keys[0] < descending_keys[1]
    )


@settings(max_examples=examples(200), deadline=None)
@given(values, values, st.booleans())
def test_keys_are_prefix_free(one: Value, other: Value, descending: bool) -> None:
    """This allows keys to be concatenated."""
    keys = [order_key(value, descending=descending) for value in (one, other)]
    assert keys[0] == keys[1] or not keys[1].startswith(keys[0])


@settings(max_examples=examples(200), deadline=None)
@given(st.lists(values, max_size=3), values)
def test_array_prefix_is_shared_by_longer_arrays(items: list[Value], more: Value) -> None:
    for descending in (False, True):
        prefix = array_prefix(items, descending=descending)
        for array in (items, [*items, more]):
            assert order_key(array, descending=descending).startswith(prefix)


@settings(max_examples=examples(200), deadline=None)
@given(texts, texts)
def test_string_keys_are_equal_only_for_equal_strings(one: str, other: str) -> None:
    assert (one == other) == (string_key(one) == string_key(other))


def test_truncated_string_keys_stay_ordered_and_distinct() -> None:
    """Truncated keys fit the size limit and are ordered by their prefix."""
    one, other = "a" * 300 + "x", "a" * 300 + "y"
    keys = [values_key([text], [False]) for text in (one, other, "b", "A" * 300)]

    assert keys[0] != keys[1]
    assert keys[0][:VALUES_PREFIX_BYTES] == keys[1][:VALUES_PREFIX_BYTES]
    assert max(keys[0], keys[1]) < keys[2]
    assert keys[0] == values_key([one], [False])
    assert all(len(key) <= VALUES_PREFIX_BYTES + 16 for key in keys)


@pytest.mark.parametrize("value", ["é" * 300 + "x", "\x00" * 300, "x" * 100_000, [["a"]] * 2000])
def test_long_value_has_bounded_key(value: Value) -> None:
    """The excess is hashed instead of causing an error."""
    assert len(values_key([value, None], [True, False])) <= VALUES_PREFIX_BYTES + 16


def test_terms_distinguish_types_but_not_field_order() -> None:
    assert terms_prefix(0, 1, [1]) != terms_prefix(0, 1, [1.0])
    assert terms_prefix(0, 1, [[{"a": 1, "b": 2}]]) == terms_prefix(0, 1, [[{"b": 2, "a": 1}]])


def test_each_value_has_its_own_sort_direction() -> None:
    tuples = [(2, 1), (2, 2), (1, 1)]
    assert tuples == sorted(sorted(tuples), key=lambda pair: order_keys(pair, (True, False)))


def test_transaction_time_has_no_key_until_resolved() -> None:
    value: Value = {"a": [1, TRANSACTION_TIME]}
    with pytest.raises(AssertionError, match="no sort key"):
        order_key(value)
    assert has_transaction_time(value)
    assert {"a": [1, Time(5)]} == resolved(value, Time(5))
    assert not has_transaction_time(resolved(value, Time(5)))


def test_successor_skips_trailing_ff_bytes() -> None:
    assert b"b" == successor(b"a\xff\xff")
    assert b"ab" == successor(b"aa")


@example("\ufeff\U0001f600\ud83d\x00\uffff\U0010ffff\ude00")
@given(st.text(st.characters()))
def test_code_unit_key_encodes_each_unit_separately(text: str) -> None:
    raw = text.encode("utf-16-be", "surrogatepass")
    units = "".join(chr(raw[n] << 8 | raw[n + 1]) for n in range(0, len(raw), 2))

    assert escaped(units.encode("utf-8", "surrogatepass")) == code_unit_key(text)


def test_sort_keys_change_only_with_the_collation_version() -> None:
    """If a change to the code or to a library alters this digest, raise `COLLATION_VERSION`."""
    codes = (*range(0x530), *range(0x3041, 0x3097), *range(0x4E00, 0x4E20), 0xAC00, 0x1F600)
    digest = hashlib.sha256(b"".join(string_key(f"a{chr(code)}B") for code in codes)).hexdigest()

    assert (1, "e211ca10126a3556") == (COLLATION_VERSION, digest[:16])


@pytest.mark.parametrize("mark", ["\u1df6", "\u1ac0", "\u1dfa", "\U00010efd"])
def test_sort_keys_do_not_depend_on_newer_unicode_data(mark: str) -> None:
    """Normalization would move these marks, from Unicode 10 to 15, before the iota subscript.

    Only the first is in the collation table, so only it may move on every version of Python.
    """
    first, second = (string_key(text) for text in (f"a\u0345{mark}", f"a{mark}\u0345"))
    tie_breaker_bytes = len(f"a\u0345{mark}".encode()) + 1

    assert (mark == "\u1df6") == (first[:-tie_breaker_bytes] == second[:-tie_breaker_bytes])
