"""A unique constraint compares numbers by value, as `==` does.

The model is Python's own equality, which is exact for an integer and a float.
"""

import json
import random
from collections import defaultdict
from typing import Any
from unittest.mock import patch

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.store.catalog import definitions, duplicates
from faunadb.store.indexes.equal_terms import COMBINATIONS_MAX
from support.effort import seeds
from support.fql.engine_store import EngineStore
from support.fql.pushes import push, push_and_commit

SCALARS = [0, 0.0, -0.0, 1, 1.0, 1.5, 2**53, 2.0**53, 2**53 + 1, 2**63 - 1, 2.0**63, "1", True]
NESTED = [[1, 0], [1.0, -0.0], [1, 1.0], [[1.0]], [[1]], {"x": 1, "y": 2.0}, {"y": 2, "x": 1.0}]
FEW = [1, 1.0, 1, 1.0, 1, 1.0, 2]
# The terms of a constraint, and the values of their fields.
SHAPES = {
    ".a": [*SCALARS, *NESTED, None],
    "mva(.a)": [*SCALARS[:6], *NESTED, [], None],
    ".a, .b": [0, -0.0, 1, 1.0, None, [1], [1.0]],
    "mva(.a), .b": [1, 1.0, [1, 2.0], [2, 1.0], None],
    ".a, .b, .c, .d, .e": FEW,
}


def literal(value: Any) -> str:
    return json.dumps(value).replace("e+", "e")


def model_key(value: Any) -> Any:
    if isinstance(value, list):
        return tuple(map(model_key, value))
    if isinstance(value, dict):
        return frozenset((name, model_key(item)) for name, item in value.items())
    return ("boolean", value) if isinstance(value, bool) else value


def elements(value: Any) -> list[Any]:
    if not isinstance(value, list):
        return [value]
    return [element for item in value for element in elements(item)]


def model_keys(terms: str, row: dict[str, Any]) -> set[Any]:
    first, *rest = row.values()
    firsts = (elements(first) or [None]) if "mva" in terms else [first]
    return {model_key([one, *rest]) for one in firsts} - {(None,) * len(row)}


def random_row(rng: random.Random, terms: str) -> dict[str, Any]:
    return {name: rng.choice(SHAPES[terms]) for name in "abcde"[: terms.count(".")]}


def store_with(body: str, *rows: str) -> EngineStore:
    """Return a store whose documents are older than the schema `body`."""
    store = EngineStore()
    push(store, f"collection C {{ {'' if rows else body} }}")
    if rows:
        store.data(";".join(f"C.create({{ id: {n}, {row} }})" for n, row in enumerate(rows, 1)))
        push(store, f"collection C {{ {body} }}")
    return store


def duplicate_count(store: EngineStore) -> int:
    while store.build_step():
        pass
    indexes = store.schema(SchemaRequest("indexes"))["data"]["indexes"]
    return next(index["duplicates"] for index in indexes if not index["name"])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", seeds(1, 5))
@pytest.mark.parametrize("terms", SHAPES)
def test_write_is_refused_exactly_if_another_document_has_equal_terms(terms, seed):
    rng = random.Random(seed)
    store = store_with(f"unique [{terms}]")
    held: dict[int, set[Any]] = {}
    for _ in range(40):
        after = dict(held)
        statements = []
        is_refused = False
        for doc_id in rng.choices(range(1, 9), k=rng.choice([1, 1, 3])):
            row = random_row(rng, terms)
            exists = after.pop(doc_id, None) is not None
            if exists and rng.random() < 0.2:
                statements.append(f"C({doc_id}).delete()")
                continue
            wanted = model_keys(terms, row)
            is_refused |= any(wanted & other for other in after.values())
            after[doc_id] = wanted
            statements.append(
                f"C({doc_id}).replace({literal(row)})"
                if exists
                else f"C.create({literal(row | {'id': doc_id})})"
            )
        text = ";".join(statements)
        if is_refused:
            assert "constraint_failure" == store.error(text), text
        else:
            store.data(text)
            held = after


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", seeds(1, 3))
@pytest.mark.parametrize("step_entries", [None, 1, 1000])
@pytest.mark.parametrize("terms", SHAPES)
def test_search_counts_equal_terms_as_one_value(monkeypatch, terms, step_entries, seed):
    rng = random.Random(f"{seed} {step_entries}")
    store = store_with("")
    holders = defaultdict(set)
    for doc_id in range(1, 15):
        row = random_row(rng, terms)
        store.data(f"C.create({literal(row | {'id': doc_id})})")
        if rng.random() < 0.2:
            store.data(f"C({doc_id}).{rng.choice(['delete()', 'update({ ttl: Time.now() })'])}")
        else:
            for key in model_keys(terms, row):
                holders[key].add(doc_id)
    if step_entries:
        monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", -1)
        monkeypatch.setattr(duplicates, "STEP_VISITED_MAX", step_entries)
        monkeypatch.setattr(duplicates, "STEP_DOCUMENTS_MAX", step_entries)

    push_and_commit(store, f"collection C {{ unique [{terms}] }}")

    assert sum(len(ids) > 1 for ids in holders.values()) == duplicate_count(store)


@pytest.mark.parametrize(
    ("signature", "first", "second"),
    [
        ("Number", "1", "1.0"),
        ("Int | Double", "1.0", "1"),
        ("Long | Float", "1", "1.0"),
        ("1 | Double", "1", "1.0"),
        ("{ y: String?, ... }", "{ x: 1 }", "{ x: 1.0 }"),
        ("Double?", "0.0", "-0.0"),
        ("Double", "Math.NaN", "-Math.NaN"),
        ("Array<Number>", "[1, 2.0]", "[1.0, 2]"),
        ("{ *: Any }", "{ x: 1 }", "{ x: 1.0 }"),
        ("Any", "-9223372036854775807 - 1", "-9223372036854775808.0"),
    ],
)
def test_declared_type_that_admits_both_numbers_is_checked(signature, first, second):
    store = store_with(f"a: {signature}; unique [.a]")
    store.data(f"C.create({{ a: {first} }})")

    assert "constraint_failure" == store.error(f"C.create({{ a: {second} }})")


def ranges_read(body: str, fields: str) -> int:
    store = store_with(body)
    with patch.object(store.world, "commit") as commit:
        store.data(f"C.create({fields}).id")
    return len(commit.call_args.args[0].reads.ranges)


@pytest.mark.parametrize(
    ("field", "value"),
    [("", "'1'"), ("", "1.5"), ("a: Int;", "1"), ("a: Double;", "1.0"), ("a: Array<Long>;", "[1]")],
)
def test_term_without_an_equal_value_takes_one_lookup(field, value):
    assert 1 == ranges_read(f"{field} unique [.a]", f"{{ a: {value} }}")


def test_lookups_are_bounded_for_many_numbers():
    names = [f"f{number}" for number in range(30)]
    many = f"unique [{', '.join(f'.{name}' for name in names)}]"

    assert 4 == ranges_read("unique [.a, .b, .c]", "{ a: 1, b: 2, c: 3 }")
    assert 5 == ranges_read(many, literal(dict.fromkeys(names, 1)))
    assert COMBINATIONS_MAX == ranges_read("unique [.a]", "{ a: [0, 0, 0, 0] }")
    assert 2 == ranges_read("unique [.a]", literal({"a": [*range(1, 1000)]}))


@pytest.mark.parametrize("kind", [int, float])
def test_many_numbers_are_compared_with_all_integers_and_all_doubles(kind):
    store = store_with("unique [.a]")
    store.data(f"C.create({literal({'a': [*map(kind, range(20))]})})")

    for other in ([*range(20)], [*map(float, range(20))], [0.0, *range(1, 20)]):
        assert "constraint_failure" == store.error(f"C.create({literal({'a': other})})")


def test_existing_pair_is_reported_and_stays_writable():
    store = store_with("", "a: 1", "a: 1.0", "a: 2")
    schema = "collection C { unique [.a] }"

    (text,) = push(store, schema, "diff", details=True)["confirm"]
    push(store, schema)

    assert text.endswith("over 1 duplicate value (documents 1, 2)")
    assert 2 == store.data("C.all().forEach(.update({ b: 1 })); C.where(.a == 1).count()")
    assert "invalid_argument" == store.error("C.upsert({ a: 1 }, { b: 2 })")
    store.data("C(2).update({ a: 3.0 }); C(1).update({ a: 1.0 })")


def test_staged_commit_reports_a_pair_that_was_written_meanwhile(monkeypatch):
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", -1)
    store = store_with("", "a: 1")
    push(store, "collection C { compute b = (.a * 2); unique [.b] }", staged=True)
    assert 0 == duplicate_count(store)
    store.data("C.create({ a: 1.0 })")

    store.schema(SchemaRequest("commit"))

    assert 1 == duplicate_count(store)


@pytest.mark.parametrize(
    ("field", "stored", "key"),
    [("", 1, 1.0), ("", -0.0, 0), ("", [1.0, 2], [1, 2.0]), ("a: Int; b: Int;", 1, 1.0)],
)
def test_upsert_updates_the_document_with_an_equal_key(field, stored, key):
    store = store_with(f"{field} unique [.a]")
    store.data(f"C.create({{ id: 7, a: {literal(stored)}, b: 0 }})")

    found = store.data(f"C.upsert({{ a: {literal(key)} }}, {{ b: 1 }}) {{ id, a, b }}")

    assert literal({"id": "7", "a": stored, "b": 1}) == literal(found)
