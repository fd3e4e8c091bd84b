"""Type checking for callers with user-defined roles: what it finds, and what it must not reveal."""

import json
from random import Random
from typing import Any

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.node.query.program_cache import ProgramCache
from faunadb.node.requests import Fql, Query
from support.fql.engine_store import EngineStore, caller_of

SCHEMA = """
collection User { isActive: Boolean }
@alias(Article)
collection Post {
  title: String
  hidden: Boolean
  author: Ref<User>?
  compute size: Number = (.title.length)
  compute shout = (.title.toUpperCase())
  index byTitle { terms [.title] }
}
function newest(): Post? { Post.all().last() }
function card(user) { { isActive: user.isActive } }
role reader {
  membership User { predicate (.isActive) }
  privileges Post { read }
  privileges newest { call }
  privileges card { call }
}
role other { privileges User { read } }
"""
MISSPELLED = 'Post.where(.titel != "a").count()'


def push(store: EngineStore, text: str) -> None:
    response = store.schema(SchemaRequest("update", (("main.fsl", text),)))
    assert 200 == response["status"], response["data"]


def blog() -> EngineStore:
    store = EngineStore()
    push(store, SCHEMA)
    store.data("User.create({ id: 1, isActive: true })")
    store.data('Post.create({ title: "Draft", hidden: true, author: User(1) })')
    return store


@pytest.fixture(scope="module")
def shared() -> EngineStore:
    return blog()


def token_of(store: EngineStore) -> str:
    return str(store.data("Token.create({ document: User(1) }).secret"))


def type_errors(store: EngineStore, text: str, who: str) -> str:
    """Return the summary if the query fails the type check, or else ""."""
    response = store.query(text, who, commit=False, typecheck=None)
    is_rejected = response["status"] != 200 and response["data"]["code"] == "invalid_query"
    return response["summary"] if is_rejected else ""


@pytest.mark.parametrize(
    "text",
    [
        MISSPELLED,
        "Article.all() { titel }",
        "Post.all().first()!.size.length",
        "Post.byTitle(1)",
        'Post.create({ title: "a" })',
        "newest(1)",
        "newest()!.titel",
        "newst()",
        "Post.all() { author: card(.author) }",
    ],
)
def test_every_kind_of_secret_gets_the_errors_of_a_server_key(
    shared: EngineStore, text: str
) -> None:
    key = shared.data('Key.create({ role: "reader" }).secret')
    expected = type_errors(shared, text, "server")

    assert expected
    for who in (token_of(shared), key, "@role/reader", "@doc/User/1"):
        assert expected == type_errors(shared, text, who)


@pytest.mark.parametrize(
    "text",
    ["Post.all().first()!.author.isActiv", "Post.all().first()!.shout * 2", "card(User(1)).other"],
)
def test_hidden_and_inferred_types_are_any(shared: EngineStore, text: str) -> None:
    assert type_errors(shared, text, "server")
    assert not type_errors(shared, text, token_of(shared))


@pytest.mark.parametrize(
    ("resource", "actions", "is_visible"),
    [
        ("Post", {"create": True}, True),
        ("Post", {"history_read": "post => false"}, True),
        ("Article", {"delete": True}, True),
        ("Post", {"read": False}, False),
        ("Post", {}, False),
        ("Post", {"call": True}, False),
    ],
)
def test_any_granted_privilege_makes_a_collection_visible(
    resource: str, actions: dict[str, Any], *, is_visible: bool
) -> None:
    store = blog()
    privilege = {"resource": resource, "actions": actions}
    store.data('Role.create({ name: "r", privileges: privilege })', privilege=privilege)

    assert is_visible == bool(type_errors(store, MISSPELLED, "@role/r"))


def test_verdict_is_not_shared_with_another_role(shared: EngineStore) -> None:
    callers = ("@role/reader", "@role/other", "client", "@role/reader")
    assert [True, False, False, True] == [
        bool(type_errors(shared, MISSPELLED, who)) for who in callers
    ]


@pytest.mark.parametrize(
    "change",
    ["User(1)!.update({ isActive: false })", 'Role.byName("reader")!.update({ privileges: [] })'],
)
def test_lost_privilege_hides_the_types_from_the_next_query(change: str) -> None:
    store = blog()
    token = token_of(store)
    assert type_errors(store, MISSPELLED, token)

    store.data(change)

    assert not type_errors(store, MISSPELLED, token)


def test_query_of_the_previous_release_fails_after_a_rename() -> None:
    store = blog()
    token = token_of(store)
    text = "Post.where(.hidden != true).count()"
    assert 0 == store.data(text, token, typecheck=None)

    moved = "archived: Boolean\n  migrations { move .hidden -> .archived }"
    push(store, SCHEMA.replace("hidden: Boolean", moved))

    assert "does not have field `hidden`" in type_errors(store, text, token)
    assert 1 == store.data(text, token, typecheck=False)


def test_users_with_the_same_roles_share_a_verdict_in_a_bounded_cache() -> None:
    """A verdict in steady use outlasts a flood that replaces the rest of the cache many times."""
    store = blog()
    programs = ProgramCache(store.engine.on_internal_error, bytes_max=200_000)
    store.engine.programs = programs
    tokens = [token_of(store), token_of(store)]
    type_errors(store, "Post.all()", tokens[0])

    for round_number in range(10):
        for name in "abcde":
            type_errors(store, f"User.all().map(.{name * 200}{round_number})", "@role/other")
        misses = programs.verdict_lookups.misses
        type_errors(store, "Post.all()", tokens[round_number % 2])
        assert misses == programs.verdict_lookups.misses

    assert 150_000 < programs.size_bytes <= 200_000


# ---------------------------------------------------------------- generated schemas

TYPES = {
    "String": '"text"',
    "Int": "1",
    '"red" | "green"': '"red"',
    "Array<Int>": "[1]",
    "{ a: Int }": "{ a: 1 }",
}
NAMES = ("a", "b", "salary")


def generated_schema(visible: Random, hidden: Random) -> str:
    """Return a schema. `hidden` chooses everything that the role `r` must not learn."""

    def body(parameter: str) -> str:
        uses = (f"{parameter}.a", f"{parameter} * 2", f"{parameter}(1)", "Secret.all().first()")
        return hidden.choice([*TYPES.values(), *uses])

    def fields(rng: Random) -> str:
        lines = [f"{name}: {rng.choice([*TYPES])}" for name in rng.sample(NAMES, 2)]
        lines += rng.choice(([], ["*: Any"])) + rng.choice(([], ["document_ttls false"]))
        return "\n".join([*lines, f"index byOne {{ terms [.{lines[0].partition(':')[0]}] }}"])

    result = hidden.choice([*TYPES])
    privilege = visible.choice(("read", "create", "read { predicate (doc => %s) }"))
    return f"""
    collection Open {{
      {fields(visible)}
      secret: Ref<Secret>?
      number: Int = {hidden.randrange(99)}
      compute derived = (doc => {hidden.choice([*TYPES.values(), "doc.secret"])})
      compute declared: String = (doc => "{hidden.random()}")
      index {hidden.choice(("byOther", "byOthen"))}s {{ terms [.number] }}
    }}
    @alias(Vault)
    collection Secret {{ {fields(hidden)} }}
    collection {hidden.choice(("Salaries", "Salarys"))} {{}}
    function typed(x: Int): Secret? {{ Secret.all().{hidden.choice(("first", "last"))}() }}
    function untyped(x) {{ {body("x")} }}
    function forbidden(x: {hidden.choice([*TYPES])}): {result} {{ {TYPES[result]} }}
    function {hidden.choice(("promote", "promoter"))}s() {{ 1 }}
    role r {{
      membership Secret
      privileges Open {{ {privilege.replace("%s", hidden.choice(("true", "doc.number > 1")))} }}
      privileges typed {{ call }}
      privileges untyped {{ call }}
    }}
    role s {{ privileges {hidden.choice(("Secret", "Open"))} {{ read }} }}
    """


VALUES = [
    *("Open(1)", "Open(1).secret", "Open(1).derived", "Open(1).declared", "Secret(1)", "Vault(1)"),
    *("Secret.all().first()", "typed(1)", "untyped", "forbidden", "Query.identity()", "Salary"),
    *("promote", "Open.byOthe", "Secret.byOn", "[Open(1), Secret(1)].first()", "Secret.byOne"),
    *TYPES.values(),
]
FORMS = [
    *("$", "$", "$.@", "$.@.@", "$ { @ }", "$.@ == $", "$.@ * 2", "$.update({ @: $ })"),
    *("untyped($)", "untyped(.@)", "forbidden($)", "typed($)", "$ { x: untyped(.@) }"),
    *("Secret.create({ @: $ })", "Open.create({ @: $ })", "Secret.byOne($)", "Open.byOne($)"),
    *("Secret.create({ ttl: Time.now() })", "Secret.upsert({ @: $ }, { @: null })"),
    *("Secret.where(.@ == $)", "Secret.all().map(s => untyped(.@))", "{ let x: Salary = $; x }"),
    *("{ let x: Int = $; x }", "{ let f = d => d.@; f($) }"),
]


def generated_expression(rng: Random) -> str:
    parts = {"$": VALUES, "@": (*NAMES, "salery", "length")}
    return "".join(rng.choice(parts.get(char, char)) for char in rng.choice(FORMS))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(3))
def test_hidden_parts_of_the_schema_change_no_response(seed: int) -> None:
    """Each expression is in a function that is never called, so only its check has an effect."""
    stores = EngineStore(), EngineStore()
    for number, store in enumerate(stores):
        push(store, generated_schema(Random(seed), Random(f"{seed} {number}")))
    rng = Random(seed)
    texts = [f"[() => {generated_expression(rng)}]" for _ in range(120)]

    def responses(store: EngineStore, who: str) -> dict[str, Any]:
        bodies = {text: json.dumps({"query": text}).encode() for text in texts}
        return {
            text: store.respond(
                Query(Fql(body, typecheck=True), caller=caller_of(who)), commit=False
            )
            for text, body in bodies.items()
        }

    first, second = (responses(store, "server") for store in stores)
    assert sum(first[text] != second[text] for text in texts) > 10
    first, second = (responses(store, "@role/r") for store in stores)
    assert first == second
    assert {200, 400} == {response.http_status for response in first.values()}
