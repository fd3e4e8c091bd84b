"""Indexes on computed fields, whose values may depend only on the document itself."""

import pytest

from faunadb.errors import QueryError
from support.fql.real_store import RealStore


def test_write_fails_if_an_indexed_computed_field_exceeds_its_budget() -> None:
    """Indexing null instead would hide the document and let duplicates past a unique constraint."""
    store = RealStore()
    store.schema(
        "update",
        """collection Text { body: String
          compute parts = (d => d.body.split(" ").map(part => part.toLowerCase()))
          index byPart { terms [mva(.parts)] } }""",
    )
    store.data(
        'Text.create({ id: 1, body: Array.sequence(0, 500).fold("It", (s, _) => s + " is") })'
    )
    assert 1 == store.data('Text.byPart("it").count()')

    with pytest.raises(QueryError, match="id 2: its computed field parts takes more than"):
        store.data(
            'Text.create({ id: 2, body: Array.sequence(0, 3000).fold("a", (s, _) => s + " b") })'
        )
    store.data("Text(1).delete()")
    assert 0 == store.data('Text.byPart("it").count()')


def test_computed_field_that_reads_the_clock_is_not_indexed() -> None:
    """The index entry would be stale immediately."""
    store = RealStore()
    store.schema(
        "update",
        """collection Pass { until: Time
          compute is_over = (d => d.until < Time.now())
          index isOver { terms [.is_over] } }""",
    )
    store.data('Pass.create({ until: Time("2020-01-01T00:00:00Z") })')
    assert [True] == store.data("Pass.all().map(.is_over).toArray()")
    assert [0, 0] == store.data("[Pass.isOver(true).count(), Pass.isOver(false).count()]")


@pytest.mark.parametrize("member", ["unique [.slug]", "index bySlug { terms [.slug] }"])
def test_computed_field_with_a_regex_cannot_be_indexed(member: str) -> None:
    """This also applies to unique constraints, which are backed by an index."""
    with pytest.raises(QueryError) as caught:
        RealStore().schema(
            "update",
            f"""collection Page {{ name: String
              compute slug = (d => d.name.replaceAllRegex("[^a-z]+", "-"))
              {member} }}""",
        )
    (failure,) = caught.value.constraint_failures
    assert "cannot be indexed" in failure[1]
