"""The keys that the leader completes with its timestamp, and the limit on that work."""

from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from faunadb.errors import QueryError
from faunadb.model.values import TRANSACTION_TIME, Time, resolved
from faunadb.store.indexes import deferred
from faunadb.store.keyspace import key_encoding, keys
from support.fql.real_store import RealStore

LEAVES = st.sampled_from([TRANSACTION_TIME, None, 1, 1.5, "a", "\u00e9" * 300, b"\0", Time(7)])
VALUES = st.recursive(
    LEAVES,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from("ba"), inner),
    max_leaves=5,
)


@given(
    terms=st.lists(VALUES, max_size=keys.LEADING_TERMS_MAX + 2),
    columns=st.lists(st.tuples(VALUES, st.booleans()), max_size=4),
    is_copy=st.booleans(),
)
def test_completed_key_is_that_of_the_resolved_entry(
    terms: list[Any], columns: list[tuple[Any, bool]], *, is_copy: bool
) -> None:
    values, descending = [value for value, _ in columns], [down for _, down in columns]
    time = Time.from_micros(1_700_000_000_000_001)
    final_terms: Any = resolved(terms, time)
    final_values: Any = resolved(values, time)
    head = keys.terms_prefix(3, 5000, final_terms)
    head = keys.copy_prefix(head) if is_copy else head

    key = deferred.deferred_key(
        keys.terms_prefix(3, 5000, terms), terms, values, descending, 9, is_copy=is_copy
    )

    expected = keys.entry_prefix(head, keys.values_key(final_values, descending), 9)
    assert expected == key.prefix_at(time.micros)


def test_completion_neither_sorts_nor_decodes_the_parts_without_the_time() -> None:
    terms: list[Any] = [[0] * 30_000]
    values: list[Any] = ["\u00e9" * 250, TRANSACTION_TIME, ["\ufdfa" * 250] * 7]
    head = keys.terms_prefix(3, 5000, terms)
    key = deferred.deferred_key(head, terms, values, [False] * 3, 9, is_copy=False)

    with patch.object(key_encoding, "string_key", side_effect=AssertionError):
        key.prefix_at(1)

    assert len(key.terms + key.values) < 8


@pytest.mark.slow
@pytest.mark.parametrize(
    ("index", "field"),
    [
        ("values [.ts, .x]", "Array.sequence(0, 50).map(_ => ''.padEnd(250, '\u2167'))"),
        ("values [.x]", "[TransactionTime(), ''.padEnd(250, '\u00e9')]"),
        ("values [.x]", "{ times: Array.sequence(0, 200).map(_ => TransactionTime()) }"),
        ("terms [.x]", "[TransactionTime(), Array.sequence(0, 3000).map(_ => 0)]"),
    ],
    ids=["long sort key", "time beside text", "many times", "time among the terms"],
)
def test_remaining_work_counts_against_the_size_of_the_transaction(
    monkeypatch: pytest.MonkeyPatch, index: str, field: str
) -> None:
    monkeypatch.setattr("faunadb.store.writes.buffer.TRANSACTION_BYTES_MAX", 2 * 1024 * 1024)
    store = RealStore()
    store.schema("update", f"collection E {{ index by {{ {index} }} }}")
    write = f"let x = {field}\nlet e = E.create({{ x: x }})\nArray.sequence(0, 20).forEach"

    store.data(f"{write}(n => e.update({{ x: x, n: n }}))")  # Only the last version counts.
    with pytest.raises(QueryError, match="Transaction exceeded limit"):
        store.data(f"{write}(_ => E.create({{ x: x }}))")


@pytest.mark.parametrize("value", [TRANSACTION_TIME, {"by": "alice", "at": TRANSACTION_TIME}])
def test_usual_key_counts_nothing_more(value: Any) -> None:
    terms: list[Any] = ["tenant", 5]
    head = keys.terms_prefix(3, 5000, terms)

    key = deferred.deferred_key(head, terms, [value, "Caf\u00e9"], [True, False], 9, is_copy=False)

    assert 0 == key.size_bytes
