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
          compute parts = (d => d.body.split(" ").map(part => part.replaceRegex("I", "i")))
          index byPart { terms [mva(.parts)] } }""",
    )
    store.data(f'Text.create({{ id: 1, body: "It{" is" * 1500}" }}).id')
    assert 1 == store.data('Text.byPart("it").count()')

    with pytest.raises(QueryError, match="id 2: its computed field parts takes more than"):
        store.data(f'Text.create({{ id: 2, body: "a{" b" * 9500}" }}).id')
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


def test_computed_field_with_a_regex_backs_an_index_and_a_unique_constraint() -> None:
    store = RealStore()
    store.schema(
        "update",
        """collection Post { title: String
          compute slug = (p => p.title.toLowerCase().replaceAllRegex("[^a-z0-9]+", "-"))
          unique [.slug]
          index bySlug { terms [.slug] } }""",
    )
    store.data('Post.create({ title: "Hello, World" })')

    assert ["Hello, World"] == store.data('Post.bySlug("hello-world").map(.title).toArray()')
    with pytest.raises(QueryError, match="unique constraint"):
        store.data('Post.create({ title: "hello world" })')
