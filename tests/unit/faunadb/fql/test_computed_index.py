"""What an index holds of a computed field: what the field says of one document, or nothing."""

import pytest

from faunadb.errors import QueryError
from support.fql.real_store import RealStore


def test_a_field_that_takes_too_long_for_an_index_refuses_the_write() -> None:
    """Null in its place would find no document, and let a unique constraint pass twice."""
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


def test_the_time_of_day_is_in_no_index() -> None:
    """It would be out of date at once."""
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


@pytest.mark.parametrize("kept", ["unique [.slug]", "index bySlug { terms [.slug] }"])
def test_no_index_waits_for_a_regular_expression(kept: str) -> None:
    """A unique constraint has an index, too."""
    with pytest.raises(QueryError) as caught:
        RealStore().schema(
            "update",
            f"""collection Page {{ name: String
              compute slug = (d => d.name.replaceAllRegex("[^a-z]+", "-"))
              {kept} }}""",
        )
    (failure,) = caught.value.constraint_failures
    assert "has no index" in failure[1]
