"""The snapshot time of reads in and around `at` expressions."""

import pytest

from support.fql.real_store import RealStore


@pytest.fixture(scope="module")
def store() -> RealStore:
    """Return a store in which K(1).a was 1 at THEN and is 2 now, and K(2) was created later."""
    store = RealStore()
    index = '{ byN: { terms: [{ field: ".n" }] } }'
    store.data(f'Collection.create({{ name: "K", history_days: 1, indexes: {index} }})')
    store.data("K.create({ id: 1, a: 1, n: 0 })")
    store.then = f'Time("{store.data("Time.now()")}")'  # type: ignore[attr-defined]
    store.data("K(1)!.update({ a: 2 })")
    store.data("K.create({ id: 2, a: 9, n: 0 })")
    return store


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("at (THEN) K(1)!.a", 1),
        ("let d = K(1)!; [d.a, at (THEN) d.a, d.a]", [2, 1, 2]),
        ("let d = at (THEN) K(1)!; d.a", 1),
        ("let s = K.all(); at (THEN) s.map(.a).toArray()", [1]),
        ("let s = K.byN(0); at (THEN) s.map(.a).toArray()", [1]),
        ("let s = K.all(); let x = at (THEN) s.toArray(); x.map(.a)", [2]),
        ("let s = at (THEN) K.all(); s.map(.a).toArray()", [1]),
        ("let d = K(1)!; let s = at (THEN) K.all().map(x => d.a); [d.a, s.toArray()]", [2, [1]]),
    ],
)
def test_at_applies_to_reads_and_values_created_in_its_body(
    store: RealStore, query: str, expected: object
) -> None:
    """A document or set created outside `at` is read at the time in effect where it is used."""
    assert expected == store.data(query.replace("THEN", store.then))  # type: ignore[attr-defined]
