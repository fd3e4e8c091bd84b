"""Tests for unique constraints: at most one live document has each tuple of terms."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.errors import QueryError
from faunadb.model.values import Fields, Time, Value
from faunadb.store.transaction import QueryView
from faunadb.store.writes.effects import conflicts
from support.effort import examples
from support.store import LEADER_TERM, StoreHarness, collection

EMAIL = collection(unique=["email", "*tags"])
rows = st.lists(
    st.tuples(
        st.integers(1, 3),
        st.one_of(
            st.none(),
            st.fixed_dictionaries(
                {},
                optional={
                    "email": st.sampled_from(["a", "b", None]),
                    "tags": st.lists(st.sampled_from(["s", "t"]), max_size=2),
                },
            ),
        ),
    ),
    max_size=12,
)


def tuples(data: Fields) -> set[tuple[Value, Value]]:
    tags = data.get("tags")
    assert tags is None or isinstance(tags, list)
    return {(data.get("email"), tag) for tag in tags or [None]} - {(None, None)}


@settings(max_examples=examples(150), deadline=None)
@given(rows, st.sets(st.integers(0, 12)))
def test_write_is_rejected_exactly_when_tuple_is_taken(
    operations: list[tuple[int, Fields | None]], applied: set[int]
) -> None:
    """The check covers applied entries, unapplied entries and deletions."""
    harness, documents = StoreHarness(), dict[int, Fields]()
    for number, (doc_id, data) in enumerate(operations):
        view = harness.view()
        others = [tuples(other) for other_id, other in documents.items() if other_id != doc_id]
        taken = data is not None and any(tuples(data) & other for other in others)
        if data is None:
            view.delete(EMAIL, doc_id)
        elif taken:
            with pytest.raises(QueryError) as failed:
                view.put(EMAIL, doc_id, data, None)
            expected = ((("email",), ("tags",)), "Failed unique constraint")
            assert ("constraint_failure", (expected,)) == (
                failed.value.code,
                failed.value.constraint_failures,
            )
            continue
        else:
            view.put(EMAIL, doc_id, data, None)
        harness.commit(view.effects(harness.overlay.last, LEADER_TERM), apply=number in applied)
        documents.pop(doc_id, None)
        if data is not None:
            documents[doc_id] = data


def test_constraint_sees_writes_of_same_query() -> None:
    harness = StoreHarness()
    harness.run(lambda view: view.put(EMAIL, 1, {"email": "a"}, None))
    view = harness.view()
    view.put(EMAIL, 1, {"email": "b"}, None)
    view.put(EMAIL, 2, {"email": "a"}, None)
    with pytest.raises(QueryError, match="unique"):
        view.put(EMAIL, 3, {"email": "b"}, None)


def test_expired_document_releases_its_tuple() -> None:
    harness = StoreHarness()
    until = Time.from_micros(harness.now_us + 100)
    harness.run(lambda view: view.put(EMAIL, 1, {"email": "a"}, until))
    harness.now_us += 100
    harness.run(lambda view: view.put(EMAIL, 2, {"email": "a"}, None))


@pytest.mark.parametrize("was_used", [False, True])
def test_concurrent_writes_of_same_tuple_conflict(*, was_used: bool) -> None:
    """The read set records that no other document had the tuple, which detects the phantom."""
    harness = StoreHarness()
    if was_used:  # The deleted entry turns the lookup into a scan.
        harness.run(lambda view: view.put(EMAIL, 1, {"email": "a"}, None))
        harness.run(lambda view: view.delete(EMAIL, 1))

    def write_document(doc_id: int) -> tuple[QueryView, list[bytes]]:
        view = harness.view()
        view.put(EMAIL, doc_id, {"email": "a"}, None)
        return view, [prefix for prefix, _ in view.effects((1, 1), LEADER_TERM).writes]

    (one, _), (_, written) = write_document(1), write_document(2)
    assert conflicts(one.reads(), written)
