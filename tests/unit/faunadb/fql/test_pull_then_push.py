"""Pulling the schema files and pushing them changes nothing, however the schema was made.

The pulled files must also describe the schema completely: pushed to an empty database, they produce
definitions with the same meaning. `meaning` compares syntax trees, and does not use the printer.
"""

import json
import re
from random import Random
from typing import Any

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from faunadb.fql.fsl.to_definition import split_path
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.parser import parse_expression, parse_lambda, parse_schema_type
from faunadb.model.schema import SystemCollection
from support.effort import examples
from support.fql.real_store import RealStore

COLLECTIONS, FUNCTIONS, ROLES = ["Ship", "index", "_c1"], ["fee", "role"], ["clerk", "read"]
FIELDS = ["a", "compute", "index", "history_days", "unique", "migrations"]
COMPUTED = ["k", "check"]
PATHS = [".a", "a.b", "['a']", '.["x y"][0]', "['#\\t\"']", ".k", ".data.ttl", ".a['if']"]
EXPRESSIONS = [
    "x.a == 1",
    "x { a }",
    "{ a: x }",
    "{ x }",
    "[x]",
    "(x)",
    "-1",
    "if (x.a) 1 else 2",
    "y => x",
    '"two\n  lines"',
    "'}\r\n'",
    '"#{x.a} \\#{ é"',
    "{\n  let y = x // note\n\n  y\n}",
    "x /* } */ .a",
    "<<-END\n  raw\n   text\nEND",
    "x\n  .a",
]
TYPED_DEFAULTS = [
    ("Int", "1"),
    ("Int?", "null"),
    ("Double", "1e21"),
    ("Number", "-0.5 // half"),
    ("Any", "{ 'a b': [1] }"),
    ("String", "'#{\n\"'"),
    ("'on' | \"off\"", "'on'"),
    ("Time", "Time.now()"),
    ("Array<Int | Null>", "[]"),
    ("{ b: Int = 1, 'c d': String?, *: Any }", None),
    ("Ref<Key>?", None),
    ("[Int, String]", None),
    ("(Int | String)? // any", None),
    ("Ref<Ship>", None),
    ("-1 | 2 | true", None),
]
RESULTS = ["Any", "Int | Null", "{ a: Int }", "Int => Int", "Array<Ship>", "(Int | String)?"]
ARITIES = {"read": 1, "create": 1, "delete": 1, "write": 2, "create_with_id": 1, "call": 3,
           "history_read": 1, "history_write": 4, "unrestricted_read": 1}  # fmt: skip


def some(rng: Random, items: list[Any], most: int = 2) -> list[Any]:
    return rng.sample(items, rng.randint(0, min(most, len(items))))


def optional(rng: Random, **fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if rng.random() < 0.5}


def one_or_many(rng: Random, items: list[Any]) -> Any:
    return items[0] if len(items) == 1 and rng.random() < 0.5 else items


def code(rng: Random, parameters: list[str], *, short: bool = True) -> str:
    text = f"({', '.join(parameters)}) => {rng.choice(EXPRESSIONS)}"
    if short and len(parameters) == 1 and rng.random() < 0.25:
        text = rng.choice(["(.a)", "( .a == 'x\ny' )", "(.['a'] // note\n)"])
    elif rng.random() < 0.2:
        text = f"({text})"
    return (
        rng.choice(["", "", "\n  ", "// first\n"]) + text + rng.choice(["", "", "\n", " // last"])
    )


def predicate(rng: Random, arity: int = 1) -> str:
    return code(rng, ["x", "_", "c", "d"][:arity])


def term(rng: Random, path: str) -> dict[str, Any]:
    return {"field": path, **optional(rng, mva=rng.random() < 0.5)}


def collection(rng: Random, name: str) -> dict[str, Any]:
    fields = {}
    for field in some(rng, FIELDS, 3):
        signature, default = rng.choice(TYPED_DEFAULTS)
        fields[field] = {"signature": signature, **optional(rng, default=default)}
    indexes = {
        index: {
            "terms": [term(rng, path) for path in some(rng, PATHS)],
            "values": [
                term(rng, path) | optional(rng, order=rng.choice(["asc", "desc"]))
                for path in rng.sample([*PATHS, "id"], rng.randint(1, 2))
            ],
        }
        for index in some(rng, ["byA", "terms"])
    }
    constraints = [
        {"check": {"name": one, "body": predicate(rng)}} for one in some(rng, ["c", "check"])
    ]
    constraints += [
        {"unique": [rng.choice([path, term(rng, path)])]} for path in some(rng, PATHS[1:])
    ]
    rng.shuffle(constraints)
    migrations = [{"drop": {"field": "['old one']"}}, {"add": {"field": "gone"}}]
    migrations += [
        {"backfill": {"field": "gone", "value": "'a\nb' // c"}},
        {"drop": {"field": ".gone"}},
    ]
    computed = {
        field: {"body": predicate(rng), **optional(rng, signature=rng.choice(RESULTS))}
        for field in some(rng, COMPUTED)
    }
    return {"name": name, "fields": fields, "computed_fields": computed} | optional(
        rng, alias=f"{name}Alias", indexes=indexes, constraints=constraints, wildcard="Any",
        migrations=migrations, history_days=rng.choice([0, 7, None]), ttl_days=rng.choice([0, 9]),
        document_ttls=rng.random() < 0.5,
    )  # fmt: skip


def function(rng: Random, name: str) -> dict[str, Any]:
    parameters = rng.choice([[], ["x"], ["x", "_"], ["x", "...rest"], ["...x"]])
    types = [("..." if "." in one else "") + f"({rng.choice(RESULTS)})" for one in parameters]
    return {"name": name, "body": code(rng, parameters, short=False)} | optional(
        rng,
        alias=f"{name}Alias",
        role=rng.choice([*ROLES, "server-readonly", "admin"]),
        signature=f"({', '.join(types)}) => {rng.choice(RESULTS)}",
    )


def role(rng: Random, name: str) -> dict[str, Any]:
    def actions() -> dict[str, Any]:
        chosen = some(rng, [*ARITIES], 3)
        return {one: rng.choice([True, False, predicate(rng, ARITIES[one])]) for one in chosen}

    resources = some(rng, [*COLLECTIONS, *FUNCTIONS, "Key", "Credentials"], 3)
    privileges = [{"resource": one, "actions": actions()} for one in resources]
    members = [
        {"resource": one, **optional(rng, predicate=predicate(rng))}
        for one in some(rng, COLLECTIONS)
    ]
    return {"name": name, "privileges": one_or_many(rng, privileges)} | optional(
        rng, membership=one_or_many(rng, members)
    )


def provider(rng: Random, name: str) -> dict[str, Any]:
    roles = [
        rng.choice([one, {"role": one, "predicate": predicate(rng)}]) for one in some(rng, ROLES)
    ]
    fields = {"name": name, "issuer": rng.choice(["i", 'a "#{b}"\n']), "jwks_uri": "https://k/#a"}
    return fields | optional(rng, roles=one_or_many(rng, roles))


KINDS = [
    ("Collection", collection, COLLECTIONS), ("Function", function, FUNCTIONS),
    ("Role", role, ROLES), ("AccessProvider", provider, ["provider"]),
]  # fmt: skip


def literal(value: Any) -> str:
    return json.dumps(value).replace("#", "\\#")


def random_statements(rng: Random, template: str) -> list[str]:
    """Return a statement for each definition, in any order. Some have `data`."""
    statements = [
        template.format(kind=kind, name=name, fields=literal(make(rng, name) | data)).replace(
            '"@ref"', "Key(1)"
        )
        for kind, make, names in KINDS
        for name in names
        for data in [optional(rng, data={"a": ["@ref", None]})]
    ]
    rng.shuffle(statements)
    return statements


def tree(node: Any) -> Any:
    """Return a syntax tree without positions, parentheses and blocks of one expression."""
    match node:
        case nodes.Tuple(elements=(inner,)) | nodes.Block(statements=(inner,)):
            return tree(inner)
        case nodes.TypeParameter():
            return tree(node.type)
        case nodes.Node():
            names = [one for one in node.__struct_fields__ if not one.endswith(("span", "dot"))]
            return [type(node).__name__, *(tree(getattr(node, one)) for one in names)]
    return [*map(tree, node)] if isinstance(node, tuple) else repr(node)


def meaning(value: Any, key: str = "") -> Any:
    """Return a part of a definition in a form that does not depend on its notation."""
    if key in ("privileges", "membership", "roles") and not isinstance(value, list):
        value = [value]
    if isinstance(value, list):
        items = [
            {"field": one} if key == "unique" and isinstance(one, str) else one for one in value
        ]
        return sorted(
            map(meaning, items), key=lambda one: "check" in one if key == "constraints" else 0
        )
    if isinstance(value, dict):
        parts = {name: meaning(item, name) for name, item in value.items() if name != "data"}
        if value.get("history_days") == 2**63 - 1:
            parts["history_days"] = None  # FSL's notation for unlimited history.
        return {
            name: item
            for name, item in parts.items()
            if item not in ([], {}, False, "asc") or name in ("ttl_days", "document_ttls")
        }
    if not isinstance(value, str):
        return value
    if key in ("body", "predicate", *ARITIES):
        return tree(parse_lambda(value))
    parse = {
        "signature": parse_schema_type,
        "default": parse_expression,
        "value": parse_expression,
        "field": split_path,
    }
    return tree(parse[key](value)) if key in parse else value


def definitions(store: RealStore) -> dict[tuple[int, Any], Any]:
    """Return the stored version of each definition, including its timestamp."""
    view = store.view()
    kinds = range(SystemCollection.COLLECTION, SystemCollection.ACCESS_PROVIDER + 1)
    return {(kind, one.data["name"]): one for kind in kinds for one in view.scan(kind)}


def pull(store: RealStore) -> str:
    return str(store.schema("file", name="main.fsl").body["content"])


def check_round_trip(store: RealStore) -> RealStore:
    """Check both properties, and return the copy of the schema."""
    before, text = definitions(store), pull(store)
    assert "" == store.schema("diff", text, diff="semantic").body["diff"]
    store.schema("update", text)
    assert before == definitions(store), text
    assert text == pull(store)
    copy = RealStore()
    copy.schema("update", text)
    expected = {key: meaning(one.data) for key, one in before.items()}
    assert expected == {key: meaning(one.data) for key, one in definitions(copy).items()}, text
    return copy


@settings(max_examples=examples(15), phases=[Phase.generate])  # A seed cannot be shrunk.
@given(st.randoms(use_true_random=True))
def test_pull_then_push_changes_nothing(rng: Random) -> None:
    """The schema is made by a query, then by a push, then by a push with later queries."""
    store = RealStore()
    store.data("\n".join([*random_statements(rng, "{kind}.create({fields})"), "null"]))
    copy = check_round_trip(store)
    text = pull(copy).replace("}\n\n", "}\n\n/* about */ // the item\n")
    text = re.sub(r"\n +(read|membership|index|drop|issuer)\b", r" // end\n/* next */\g<0>", text)
    copy.schema("update", text)
    assert text == pull(copy)
    changes = random_statements(rng, "{kind}.byName('{name}')!.replace({fields})")
    copy.data("\n".join([*changes[: rng.randint(1, 4)], "null"]))
    assert text.count("/* about */ // the item") == pull(copy).count("/* about */ // the item")
    check_round_trip(copy)


@pytest.mark.parametrize("staged", [False, True])
def test_push_that_changes_a_definition_keeps_its_data(staged: bool) -> None:
    store = RealStore()
    store.data('Collection.create({ name: "A", data: { a: [Key(1), null] } }).name')
    store.schema("update", "collection A { history_days 1 }", staged=staged)
    if staged:
        store.schema("commit")
    assert store.data("A.definition.data == { a: [Key(1), null] }")
