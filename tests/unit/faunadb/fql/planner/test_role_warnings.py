"""The warnings about predicates that a dangling reference satisfies, and about unusable indexes."""

import re
from itertools import product
from pathlib import Path

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.fql.engine_store import EngineStore

ROOT = Path(__file__).parents[5]
ME = "Query.identity()"
FORMS = [
    "d => d.org == MINE", "MINE == .org", "d => d.org == MINE!", "d => d.org! == MINE",
    "d => MINE != null && d.org == MINE", "d => d.org == MINE && null != d.org",
    "d => d.id != null && d.org == MINE", "d => MINE != null || d.org == MINE",
    "d => { let x = MINE; d.org == x }", "d => { let x = MINE; x != null && d.org == x }",
    "d => if (MINE == null) false else d.org == MINE", "d => if (d.org != MINE) false else true",
    "d => !(d.org != MINE)", "d => d.org.exists() && d.org == MINE",
    "d => { if (MINE == null) abort(0); d.org == MINE }", "d => d.org == (MINE ?? 0)",
    "d => [MINE].any(x => x == d.org)", "d => [MINE].includes(d.org)",
]  # fmt: skip


def push(store: EngineStore, text: str) -> str:
    response = store.schema(SchemaRequest("update", (("main.fsl", text),)))
    assert 200 == response["status"], response
    return " ".join(response["data"].get("warnings", ()))


def role(predicate: str, action: str = "read", membership: str = "membership U;") -> str:
    return f"\nrole R {{ {membership} privileges C {{ {action} {{ predicate ({predicate}) }} }} }}"


@pytest.mark.slow
def test_push_warns_exactly_if_a_stranger_can_read_an_orphan() -> None:
    schema = f"""collection Org {{}}; collection U {{ org: Ref<Org>?; home: Ref<Org> }}
      collection C {{ org: Ref<Org>; index byOrg {{ terms [.org] }} }}
      function myOrg() {{ {ME}!.org }}""".replace("}; ", "}\n")
    store = EngineStore(typechecked=False)
    push(store, schema)
    store.data("C.create({ org: Org(1) }); U.create({ id: 1, home: Org(2) }).id")
    for form, mine in product(FORMS, [f"{ME}!.org", f"{ME}?.org", "myOrg()", f"{ME}!.home"]):
        predicate = form.replace("MINE", mine)
        is_warned = "can be null" in push(store, schema + role(predicate))
        is_unknown = ".any(" in form  # The type of a callback's parameter is not inferred.
        assert is_warned == (store.data("C.all().nonEmpty()", "@doc/U/1") or is_unknown), predicate


@pytest.mark.parametrize(
    ("fields", "definition", "is_warned"),
    [
        ("", role(f"d => d.a == {ME}"), False),
        ("", role(f"d => d.a == {ME}", membership=""), True),
        ("", role(f"d => d.a == {ME}") + "\n@role(R) function f() { 1 }", True),
        ("", role(f"d => d == {ME}", membership=""), False),
        ("", role(f"(old, new) => new.a == {ME}!.a", "write"), True),
        ("", role("(old, new) => new.a == old.a", "write"), False),
        ("", role(f"d => d.a?.id == {ME}!.a?.id", "delete"), True),
        ("a: String", role("d => d.a == Query.token()!.sub"), False),
        ("a: String | Null", role("d => d.a == Query.token()!.sub"), True),
        ("a: { b: Int }", role(f"d => d.a.b == {ME}!.a"), False),
    ],
)
def test_null_warning_depends_on_types_and_callers(
    *, fields: str, definition: str, is_warned: bool
) -> None:
    text = f"collection U {{}}\ncollection C {{ {fields} }}{definition}"
    assert is_warned == ("can be null" in push(EngineStore(typechecked=False), text))


def test_query_that_creates_a_role_gets_the_null_warning() -> None:
    store = EngineStore()
    push(store, "collection C {}")
    text = "Role.create({ name: 'R', privileges: { resource: 'C', actions: { read: test } } }).name"

    assert "can be null" in store.query(text, test=f"d => d.a == {ME}!.a")["summary"]


def test_predicates_of_the_guide_hide_orphans_and_use_their_index() -> None:
    page = (ROOT / "docs/how-to/query-plans.md").read_text()
    predicates = re.findall(r"^\| .* \| `(doc => .*)` \|$", page, re.MULTILINE)
    schema = """collection U {}\ncollection Member { index byUser { terms [.user] } }
      collection C { index a { terms [.owner] }; index b { terms [.org] }
        index c { terms [.team] }; index d { terms [mva(.members)] }
        index e { terms [mva(.teams)] } }"""
    store = EngineStore(typechecked=False)
    push(store, schema)
    store.data("""[U(1), U(9)].forEach(u => C.create({ owner: u, org: u, team: u, members: [u] }))
      C.all().forEach(doc => doc.update({ teams: doc.members }))
      U.create({ id: 1, org: U(1), teams: [U(1)], isAdmin: false })
      U.create({ id: 2, teams: [], isAdmin: false })
      Member.create({ user: U(1), team: U(1) }).id""")
    assert predicates
    for predicate in predicates:
        assert "" == push(store, schema + role(predicate))
        [plan] = store.query("C.all().count()", "@doc/U/1", explain=True)["stats"]["plans"]
        assert ("index", 1) == (plan["operation"], plan["documents"]), predicate
        assert [0, 0] == [store.data("C.all().count()", who) for who in ("@doc/U/2", "@role/R")]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "folder",
    ["examples/todo/schema", "examples/box-office/schema", "database/faunadb/cli/demo",
     "database/faunadb/cli/workload/teams"],
)  # fmt: skip
def test_shipped_schema_is_safe_for_a_caller_without_an_identity(folder: str) -> None:
    text = "\n".join(path.read_text() for path in sorted((ROOT / folder).glob("*.fsl")))

    assert "" == push(EngineStore(), text)
    assert "can be null" not in push(EngineStore(), re.sub(r"(?m)^ *membership .*", "", text))


@pytest.mark.parametrize(
    ("index", "replacement", "afterwards"),
    [
        ("terms [.a]", "", ""),
        ("terms [.a, .org]; values [.b]", "", ""),
        ("values [desc(.b)]", "terms [.org]; values [desc(.b)]", ""),
        ("terms [.a]; values [.b]", "terms [.org, .a]; values [.b]", ""),
        ("terms [.a]; values [.org]", "", ""),
        ("terms [.a]; aggregates [count]", "terms [.org, .a]; aggregates [count]", ""),
        ("values [.b]; aggregates [count]", "terms [.org]; values [.b]; aggregates [count]", ""),
        ("text [.b]", "terms [.org]; text [.b]", "call `new` instead"),
    ],
)
def test_push_names_an_unusable_index_and_its_replacement(
    index: str, replacement: str, afterwards: str
) -> None:
    def warnings(more: str) -> str:
        indexes = f"index own {{ terms [.org] }}; index old {{ {index} }}\n{more}"
        text = f"collection U {{}}\ncollection C {{ {indexes} }}{role(f'.org == {ME}!.org!')}"
        return push(EngineStore(), text)

    assert replacement == "".join(re.findall(r"`old`.*: add `index \w+ { (.*) }`", warnings("")))
    if replacement:
        remaining = warnings(f"index new {{ {replacement} }}")
        assert afterwards == "".join(re.findall(r"cannot use .*?: (.*?)\. See", remaining))


def test_one_round_of_advice_gives_each_alternative_its_totals() -> None:
    def pushed(*more: str) -> str:
        indexes = "; ".join(["index x { terms [.x]; aggregates [sum(.n)] }", *more])
        rule = role(f"d => d.a == {ME} || d.b == {ME}")
        return push(store, f"collection U {{}}\ncollection C {{ {indexes} }}{rule}")

    store, own = EngineStore(), ["index a { terms [.a] }", "index b { terms [.b] }"]
    assert "add `aggregates [count, sum(.n)]` to `i`" in pushed(*own, "index i { terms [.a, .x] }")
    assert "" == pushed(*own, *re.findall(r"add `(index .*?)`", pushed(*own)))
    store.data("[1, 2, 3, 4].forEach(n => U.create({ id: n }))")
    store.data("""[[1, 2, 1], [1, 3, 10], [3, 3, 100]].forEach(row =>
      C.create({ x: 'x', a: U(row[0]), b: U(row[1]), n: row[2] }))""")

    for user, total in {1: 11, 2: 1, 3: 110, 4: 0}.items():
        response = store.query("C.x('x').sum(.n)", f"@doc/U/{user}", explain=True)
        operations = {plan["operation"] for plan in response["stats"]["plans"]}
        assert total == response["data"]
        assert (user != 3) == (operations == {"aggregates"})  # Its alternatives overlap.
