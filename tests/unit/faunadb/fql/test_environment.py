"""The type environment that describes a database to editors."""

import re

from faunadb.fql.runtime.registry import FIELDS, INSTANCES, METHODS, STATIC_FIELDS, STATICS
from faunadb.fql.schema_api.environment import environment
from faunadb.fql.syntax.parser import parse_type
from faunadb.fql.typecheck.signatures import instance_members, module_members
from support.fql.real_store import RealStore
from support.fql.specification import evaluate


def test_collection_is_a_global_with_collection_and_document_types() -> None:
    """The collection type lists the indexes, and the document type lists the fields."""
    database = RealStore()
    text = 'Collection.create({ name: "P", fields: { a: { signature: "Int" } }, indexes: { byA: '
    evaluate(database, text + '{ terms: [{ field: "a" }] } } })', "admin", bytes)
    env = environment(database.view().schema)

    assert "PCollection" == env["globals"]["P"]
    overloads = ("((a: Int) => Set<P>)", "((a: Int, range: { *: Any }) => Set<P>)")
    assert " & ".join(overloads) == env["types"]["PCollection"]["fields"]["byA"]
    assert "Int" == env["types"]["P"]["fields"]["a"]


def test_collection_and_function_aliases_are_globals() -> None:
    database = RealStore()
    index = 'indexes: { i: { terms: [{ field: "n" }] } }'
    for text in (
        f'Collection.create({{ name: "P", alias: "Sums", {index} }})',
        'Function.create({ name: "f", alias: "g", body: "x => x" })',
    ):
        evaluate(database, text, "admin", bytes)
    env = environment(database.view().schema)
    names, types = env["globals"], env["types"]

    assert ["PCollection", "SumsCollection"] == [names["P"], names["Sums"]]
    assert names["f"] == names["g"]
    assert "((n: Any) => Set<Sums>)" == types["SumsCollection"]["fields"]["i"].split(" & ")[0]
    assert "() => NullSums" == types["Sums"]["fields"]["delete"]


def test_missing_document_has_a_null_type() -> None:
    """The type is an alias of Null that keeps the ID or name of the document."""
    types = environment(RealStore().view().schema)["types"]
    fields = {"coll": "KeyCollection", "exists": "() => false", "id": "ID"}
    assert {
        "self": "NullKey", "alias": "Null", "fields": {**fields, "toString": "() => String"},
    } == types["NullKey"]  # fmt: skip
    assert "String" == types["NullCollectionDef"]["fields"]["name"]


def test_key_and_token_types_list_their_fields() -> None:
    types = environment(RealStore().view().schema)["types"]
    assert {"role", "database", "ttl", "data"} <= types["Key"]["fields"].keys()
    assert {"document", "ttl", "data"} <= types["Token"]["fields"].keys()


def test_every_type_in_the_environment_parses() -> None:
    """Apart from a leading list of type variables, each one is valid FQL type syntax."""
    for shape in environment(RealStore().view().schema)["types"].values():
        members = [*shape.get("fields", {}).values(), *shape.get("ops", {}).values(), shape["self"]]
        for text in (*members, shape.get("apply", "Any"), shape.get("access", "Any")):
            parse_type(re.sub(r"^<[A-Z, ]+> ", "", text))


def test_signatures_match_the_implemented_members() -> None:
    for owner, kinds in INSTANCES.items():
        declared = instance_members(owner.removesuffix("#"))
        if declared is not None and kinds:
            implemented = {*METHODS.get(kinds[0], {}), *FIELDS.get(kinds[0], {})}
            assert implemented == {name for name in declared if name != "[]"}, owner
    for owner in STATICS:
        declared = module_members(owner)
        if declared is not None:
            implemented = {*STATICS[owner], *STATIC_FIELDS.get(owner, {})}
            assert not implemented - {*declared, "toString", "Deleted"}, owner
