"""Groups and sorted pages of random data, compared with the same computation in Python."""

import random
from typing import Any

import pytest

from faunadb.fql.executor import consumers, parts, sets
from faunadb.fql.executor.batches import control, operators
from faunadb.fql.executor.pagination import pages
from support.fql.engine_store import EngineStore

pytestmark = pytest.mark.usefixtures("small_batches")

SOURCES = ["T.all()", "T.byB()", "T.all().where(.a != 9)", "T.all().order(desc(.b))"]


def store_with(rows: list[dict[str, Any]]) -> EngineStore:
    store = EngineStore()
    store.data('Collection.create({ name: "T", indexes: { byB: { values: [{ field: "b" }] } } })')
    store.data("rows.forEach(row => T.create(row))", rows=rows)
    return store


def random_rows(rng: random.Random, count: int) -> list[dict[str, Any]]:
    return [
        {"id": n, "n": n, "a": rng.randrange(3), "b": rng.choice("xyé"), "v": rng.choice(
            [None, rng.randrange(9), rng.randrange(9) / 2]
        )}
        for n in range(count)
    ]  # fmt: skip


def all_pages(store: EngineStore, query: str) -> tuple[list[Any], list[int]]:
    """Return the elements of all pages, and the length of each cursor."""
    page = store.data(query)
    items, lengths = page["data"], []
    while "after" in page:
        lengths.append(len(page["after"]))
        page = store.data("Set.paginate(after)", after=page["after"])
        items += page["data"]
    return items, lengths


@pytest.fixture(name="small_limits")
def _small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sets, "ELEMENTS_MAX", 7)
    monkeypatch.setattr(consumers, "ELEMENTS_MAX", 7)
    monkeypatch.setattr(pages, "ELEMENTS_MAX", 7)
    monkeypatch.setattr(control, "BATCH_ROWS", 4)
    monkeypatch.setattr(operators.Rows, "SIZE_MAX", 4)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("count", [1, 40, 1500])
def test_groups_match_a_computation_in_python(count: int) -> None:
    rows = random_rows(random.Random(count), count)
    expected = []
    for key in sorted({row["b"] for row in rows}):
        group = [row["v"] for row in rows if row["b"] == key]
        values = [value for value in group if value is not None]
        expected.append({
            "key": key, "count": len(group), "some": len(values), "sum": sum(values),
            "min": min(values, default=None), "max": max(values, default=None),
            "mean": sum(values) / len(values) if values else None,
        })  # fmt: skip
    store = store_with(rows)

    for source in SOURCES:
        found, _ = all_pages(
            store,
            f"""{source}.groupBy(.b, {{ some: Set.count(.v), sum: Set.sum(.v), min: Set.min(.v),
                max: Set.max(.v), mean: Set.average(.v) }}).pageSize(2)""",
        )
        assert expected == found


def test_groups_are_not_limited_to_the_size_of_an_array() -> None:
    assert 17_000 == EngineStore().data("Set.sequence(0, 17000).groupBy(n => n).count()")


@pytest.mark.parametrize("key", [".v", "row => [row.v]", "row => Math.round(row.w, 0)"])
def test_equal_zeros_share_a_group(key: str) -> None:
    store = store_with([])
    store.data("[-0.0, 0, 0.0, -0.0].forEach(v => T.create({ v: v, w: -0.1 }))")
    store.data("T.create({ v: 0, w: 0.1 })")

    assert [5] == store.data(f"T.all().groupBy({key}).map(.count).toArray()")


def test_type_checker_knows_the_fields_of_groups() -> None:
    store = store_with([{"b": "x", "v": 1}])
    valid = "T.all().groupBy(.b, { s: Set.sum(.v) }).map(g => g.count + g.s).sum() + 1"

    assert 3 == store.query(valid, typecheck=True)["data"]
    assert 400 == store.query("T.all().groupBy(.b).map(.cuont)", typecheck=True)["status"]
    assert 400 == store.query("['a'].toSet().sum(x => x)", typecheck=True)["status"]


@pytest.mark.slow
@pytest.mark.usefixtures("small_limits")
@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize("orderings", [".a", "desc(.b), .v", "desc(d => [d.a, d.b])", ".id", ""])
def test_pages_of_a_sorted_set_equal_the_sorted_array(source: str, orderings: str) -> None:
    store = store_with(random_rows(random.Random(source), 30))
    array = f"{source}.fold([], (all, d) => all.append(d))"
    expected = store.data(f"{array}.order({orderings}).map(.n)")
    query = f"{source}.order({orderings}).map(.n)"

    for size in (1, 4, 8, 50):
        found, cursor_lengths = all_pages(store, f"{query}.pageSize({size})")
        assert expected == found
        assert max(cursor_lengths, default=0) < 600
    assert expected[17:26] == all_pages(store, f"{query}.drop(17).take(9).pageSize(4)")[0]
    assert expected == all_pages(store, f"T(0)!.update({{}})\n{query}.pageSize(4)")[0]


@pytest.mark.usefixtures("small_limits")
def test_deleting_sorted_elements_skips_none_with_an_equal_key() -> None:
    store = store_with([{"id": n, "a": n % 2} for n in range(30)])

    page = store.data("let page = T.all().order(.a).paginate(4)\nT.create({ a: 2 })\npage")
    deleted = 0
    while "after" in page:
        page = store.data(
            "let page = Set.paginate(after)\npage.data.forEach(.delete())\npage",
            after=page["after"],
        )
        deleted += len(page["data"])

    assert 26 == deleted


@pytest.mark.usefixtures("small_limits")
def test_sorted_set_that_shrinks_below_the_limit_skips_nothing() -> None:
    store = store_with([{"id": n, "n": n} for n in range(14)])

    page, found = store.data("T(13)!.update({})\nT.all().order(.n).map(.n).paginate(2)"), []
    while "after" in page:
        found += page["data"]
        text = "ids.forEach(id => T(id)!.delete())\nSet.paginate(after)"
        page = store.data(text, ids=page["data"], after=page["after"])

    assert list(range(14)) == found + page["data"]


@pytest.mark.sampled(4)
@pytest.mark.usefixtures("small_limits")
@pytest.mark.parametrize("change", ["+ 100", "* -1"])
@pytest.mark.parametrize(
    "source",
    [
        "T.where(.b >= 0)",
        "T.where(.b >= 0).order(.b)",
        "T.all().order(desc(.b))",
        "T.all().order(.n, .b).where(.n != null).take(99)",
        "T.all().groupBy(.b, { doc: Set.min(d => d) }).map(.doc)",
    ],
)
def test_callback_that_changes_the_sort_key_visits_each_document_once(
    source: str, change: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(parts, "PART_ELEMENTS_MAX", 7)
    store = store_with([{"id": n, "n": 0, "b": n} for n in range(30)])

    store.data(f"{source}.forEach(d => d.update({{ b: d.b {change}, n: d.n + 1 }}))")

    assert [1] == store.data("T.all().map(.n).distinct().toArray()")
