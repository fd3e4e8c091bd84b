"""What editors are told of a database."""

import re
from typing import Any

from faunadb.fql.runtime.registry import FIELDS, INSTANCES, METHODS, STATIC_FIELDS, STATICS
from faunadb.fql.syntax.parser import parse_type
from faunadb.fql.typecheck.environment import environment
from faunadb.fql.typecheck.signatures import instance_members, module_members
from support.fql.memory_view import MemoryDatabase
from support.fql.specification import evaluate


def test_a_collection_is_a_global_with_types() -> None:
    """Its own type has the indexes, that of its documents the fields."""
    database = MemoryDatabase()
    text = 'Collection.create({ name: "P", fields: { a: { signature: "Int" } }, indexes: { byA: '
    evaluate(_Committing(database), text + '{ terms: [{ field: "a" }] } } })', "admin", bytes)
    told = environment(database.schema())

    assert "PCollection" == told["globals"]["P"]
    ways = ("((term1: Any) => Set<P>)", "((term1: Any, range: { *: Any }) => Set<P>)")
    assert " & ".join(ways) == told["types"]["PCollection"]["fields"]["byA"]
    assert "Int" == told["types"]["P"]["fields"]["a"]


def test_an_alias_is_a_name_like_any_other() -> None:
    """Of a collection and its types, and of a function."""
    database = MemoryDatabase()
    index = 'indexes: { i: { terms: [{ field: "n" }] } }'
    for text in (
        f'Collection.create({{ name: "P", alias: "Sums", {index} }})',
        'Function.create({ name: "f", alias: "g", body: "x => x" })',
    ):
        evaluate(_Committing(database), text, "admin", bytes)
    told = environment(database.schema())
    names, types = told["globals"], told["types"]

    assert ["PCollection", "SumsCollection"] == [names["P"], names["Sums"]]
    assert names["f"] == names["g"]
    assert "((term1: Any) => Set<Sums>)" == types["SumsCollection"]["fields"]["i"].split(" & ")[0]
    assert "() => NullSums" == types["Sums"]["fields"]["delete"]


def test_a_document_that_is_not_there_has_a_type() -> None:
    """Which is null, and knows what it is known by."""
    types = environment(MemoryDatabase().schema())["types"]
    fields = {"coll": "KeyCollection", "exists": "() => false", "id": "ID"}
    assert {
        "self": "NullKey", "alias": "Null", "fields": {**fields, "toString": "() => String"},
    } == types["NullKey"]  # fmt: skip
    assert "String" == types["NullCollectionDef"]["fields"]["name"]


def test_the_fields_of_secrets_are_told() -> None:
    """What a key and a token are created with."""
    types = environment(MemoryDatabase().schema())["types"]
    assert {"role", "database", "ttl", "data"} <= types["Key"]["fields"].keys()
    assert {"document", "ttl", "data"} <= types["Token"]["fields"].keys()


def test_every_type_can_be_read() -> None:
    """What is told is the notation of the type language, with its variables in front."""
    for shape in environment(MemoryDatabase().schema())["types"].values():
        members = [*shape.get("fields", {}).values(), *shape.get("ops", {}).values(), shape["self"]]
        for text in (*members, shape.get("apply", "Any"), shape.get("access", "Any")):
            parse_type(re.sub(r"^<[A-Z, ]+> ", "", text))


def test_signatures_name_what_there_is() -> None:
    """Each member of a built-in type has a signature, and none is made up."""
    for owner, kinds in INSTANCES.items():
        told = instance_members(owner.removesuffix("#"))
        if told is not None and kinds:
            built = {*METHODS.get(kinds[0], {}), *FIELDS.get(kinds[0], {})}
            assert built == {name for name in told if name != "[]"}, owner
    for owner in STATICS:
        told = module_members(owner)
        if told is not None:
            built = {*STATICS[owner], *STATIC_FIELDS.get(owner, {})}
            assert not built - {*told, "toString", "Deleted"}, owner


class _Committing:
    def __init__(self, database: MemoryDatabase) -> None:
        self.view = database.view

    def commit(self, view: Any) -> None:
        view.commit()
