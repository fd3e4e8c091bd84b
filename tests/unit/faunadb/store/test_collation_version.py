"""Tests of indexes that were built with another collation version (safety rule 13)."""

import pytest

from faunadb.model.codec import QueryResponse
from faunadb.store import schema
from faunadb.store.indexes import entries as index_entries
from faunadb.store.indexes import reuse as index_reuse
from support.node import Cluster

DEFINITION = """Collection.create({
  name: "A", indexes: {sorted: {values: [{field: ".s"}]}}, constraints: [{unique: ["s"]}]
})"""


def test_index_with_another_collation_is_unusable_until_it_is_rebuilt(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    leader = Cluster().elect()
    leader.data(DEFINITION)
    leader.data('A.create({id: 1, s: "b"})')
    for module in (index_entries, index_reuse, schema):
        monkeypatch.setattr(module, "COLLATION_VERSION", 2)

    for text in ("A.sorted().first()", 'A.create({s: "a"})', "A.byId(1)!.delete()"):
        response = leader.execute(text)
        assert isinstance(response, QueryResponse)
        assert 400 == response.http_status
        assert b"collation version 1, but this server uses version 2" in response.data
    assert "b" == leader.data("A.byId(1)!.s")

    leader.data("A.definition.update({})")
    leader.data('A.create({s: "a"})')
    assert ["a", "b"] == leader.data("A.sorted().map(.s).toArray()")
