"""The listing of indexes and of the progress of their builds."""

from typing import Any

import pytest

from faunadb.store.catalog import index_backfill
from support.fql.real_store import RealStore
from support.store import next_build_step

DOCUMENTS, STEP = 200, 50
DEFINITIONS = [
    'index byA { terms [.a, mva(.tags)]; values [desc(.["b c"]), .d.e[0]] }',
    'index search { text [.title]; language "french" }',
    "unique [.a]",
]


def listed(store: RealStore) -> list[dict[str, Any]]:
    indexes: list[dict[str, Any]] = store.schema("indexes").body["indexes"]
    return indexes


def test_each_index_is_listed_as_it_was_defined() -> None:
    store = RealStore()
    store.schema("update", "collection C {\n" + "\n".join(DEFINITIONS) + "\n}")

    indexes = listed(store)

    assert DEFINITIONS == sorted(index["definition"] for index in indexes)
    assert {("complete", None)} == {(one["status"], one["documents_indexed"]) for one in indexes}


@pytest.mark.parametrize("staged", [False, True])
def test_progress_counts_the_documents_that_exist(
    monkeypatch: pytest.MonkeyPatch, *, staged: bool
) -> None:
    monkeypatch.setattr(index_backfill, "STEP_ENTRIES_MAX", STEP)
    store = RealStore()
    store.schema("update", "collection C {}")
    store.data(f"Set.sequence(0, {2 * DOCUMENTS}).forEach(n => C.create({{ a: n }}))")
    store.data("C.where(.a % 2 == 0).forEach(.delete())")
    store.schema("update", "collection C { index byA { terms [.a] } }", staged=staged)

    seen = []
    while (index := listed(store)[0])["status"] == "building":
        seen.append(index["documents_indexed"])
        step = next_build_step(store.view())
        assert step is not None
        store.commit(step)

    assert list(range(0, DOCUMENTS, STEP)) == seen
    assert ("complete", staged) == (index["status"], index["staged"])
