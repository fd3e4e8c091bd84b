"""The plans that queries get, and their reports in statistics, hints and the slow-query log."""

import json
import re
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.node.requests import FeedRequest, Fql, Query
from support.fql import tenants
from support.fql.engine_store import EngineStore, caller_of
from support.fql.work import measure
from support.importing import tagged
from support.yaml_text import load_yaml

CASES = load_yaml(Path(__file__).with_name("cases.yaml").read_text())
PAGE = Path(__file__).parents[5] / "docs/how-to/query-plans.md"
SCHEMA = """
collection T {
  o: { x: Any }?
  *: Any
  compute computed = (d => d.a)
  unique [.u]
  index byA { terms [.a] }
  index byAB { terms [.a, .b] }
  index byBN { terms [.b]; values [.n] }
  index byN { values [.n] }
  index byX { terms [.o.x] }
  index byLoose { terms [.loose.x] }
  index byList { terms [mva(.list)] }
  index byComputed { terms [.computed] }
}
collection Parent { compute children = (parent => T.where(.a == parent)) }
function having(a) { T.where(.a == a) }
function same(x) { x }
@role(server) function hidden() { T.where(.secret == 1).count() + T.byN().count() }
@role(server) function lazy(x) { T.where(.b == x).order(.n) }
role Owner {
  membership Parent
  privileges Parent { read }
  privileges T { read { predicate (d => T.where(.a == d.a && .b == d.b).nonEmpty()) } }
}
role Even {
  privileges T { read { predicate (d => T.byX(1).isEmpty() && d.n % 2 == 0) } }
  privileges hidden { call }
  privileges lazy { call }
}
"""


def store_with(schema: str) -> EngineStore:
    store = EngineStore()
    response = store.schema(SchemaRequest("update", (("main.fsl", schema),)))
    assert response["status"] == 200, response
    return store


@pytest.fixture(name="store", scope="module")
def _store() -> EngineStore:
    store = store_with(SCHEMA)
    store.data(
        "Set.sequence(0, 200).forEach(n =>"
        " T.create({ id: n, n: n, a: if (n < 10) 'x' else 'y', b: 'x', list: [] }))"
    )
    store.data("Parent.create({ id: 1 }).id")
    return store


def plan_of(store: EngineStore, query: Any, who: str = "admin") -> str:
    body = json.dumps({"query": query, "arguments": {"argument": "X"}}).encode()
    response = store.respond(Query(Fql(body, hints=True), caller=caller_of(who)), commit=False)
    assert response.http_status == 200, response
    return response.plan


def key_for(store: EngineStore, role: str) -> str:
    return str(store.data(f"Key.create({{ role: '{role}' }}).secret"))


def plans(store: EngineStore, text: str, who: str = "admin") -> Any:
    return store.query(text, who, explain=True)["stats"]["plans"]


@pytest.mark.sampled(31)
@pytest.mark.parametrize(("text", "plan"), [case for cases in CASES.values() for case in cases])
def test_case(store: EngineStore, text: str, plan: str) -> None:
    assert plan == plan_of(store, text)


def test_template_values_are_operands(store: EngineStore) -> None:
    template = {"fql": ["T.where(.a == T.byId(", {"value": "1"}, "))"]}
    assert "index T.byA" == plan_of(store, template)


def test_identity_is_an_operand_and_role_predicates_are_planned(store: EngineStore) -> None:
    assert "index T.byA" == plan_of(store, "T.where(.a == Query.identity())", "@doc/Parent/1")
    assert "index T.byAB" == plan_of(store, "T('1')!.n", "@doc/Parent/1")


def test_values_that_python_confuses_are_different_conditions() -> None:
    store = store_with("collection C { index byA { terms [.a] } }")
    store.data("C.create({ a: false })")
    assert 0 == store.data("C.where(.a == false && .a == -0.0).count()")


def test_planning_adds_no_log_lines(store: EngineStore) -> None:
    text = "let s = Set.single('none').map(dbg); T.where(.a == s.first()).count()"
    assert "" == store.query(text, hints=False)["summary"]


def test_examples_of_the_guide_have_the_plans_that_it_shows() -> None:
    page = PAGE.read_text()
    store = store_with(re.findall(r"```text\n(.*?)```", page, re.DOTALL)[0])
    examples = re.findall(r"^\| `(Ticket.*)` \| `(.*)` \|$", page, re.MULTILINE)
    assert examples
    assert examples == [(text, plan_of(store, text)) for text, _ in examples]


@pytest.mark.parametrize("descending", [False, True])
@pytest.mark.parametrize("column", ["title", "year"])
def test_guide_to_sorting_by_a_chosen_column_uses_its_index(column: str, descending: bool) -> None:
    section = PAGE.with_name("queries.md").read_text().partition("## Sort by a column")[2]
    [query] = re.findall(r"(?s)let direction.*?toArray\(\)", section)
    store = store_with(
        "collection Book { index title { values [.title] }; index year { values [.year] } }"
    )
    store.data('Set.sequence(0, 200).forEach(n => Book.create({ title: "No. #{n}", year: n }))')

    response = store.query(query, explain=True, column=column, descending=descending)

    [plan] = response["stats"]["plans"]
    assert column == plan["index"]
    assert plan["documents"] <= 3


def test_equal_values_are_read_cheaply_only_in_the_direction_of_an_index() -> None:
    def documents_read(index: str) -> int:
        store = store_with(f"collection Book {{ {index} }}")
        store.data("Set.sequence(0, 200).forEach(n => Book.create({ year: n % 2 }))")
        [plan] = plans(store, "Book.all().order(desc(.year)).take(2).toArray()")
        return int(plan["documents"])

    assert documents_read("index byYear { values [.year] }") >= 100
    assert documents_read("index byYear { values [desc(.year)] }") <= 3


def test_ordered_page_reads_only_its_documents(store: EngineStore) -> None:
    [plan] = plans(store, "T.where(.b == 'x' && .n > 50).order(.n).take(5).toArray()")
    assert ("byBN", 6) == (plan["index"], plan["documents"])  # The bound itself is read too.


def test_later_page_of_an_order_does_not_read_the_earlier_ones(store: EngineStore) -> None:
    after = store.data("T.all().order(.n).paginate(150).after")
    [plan] = plans(store, f"Set.paginate('{after}', 5)")
    assert plan["documents"] <= 7


@pytest.mark.parametrize(
    "source", ["C.all()", "C.byP()", "C.byP().reverse()", "C.where(.k == 'x')"]
)
def test_distinct_reads_one_entry_for_each_value(source: str) -> None:
    store = store_with(
        "collection C { index byP { values [.p] }\nindex byK { terms [.k]; values [desc(.p)] } }"
    )
    store.data("Set.sequence(0, 90).forEach(n => C.create({ k: 'x', p: ['a', 'B', null][n % 3] }))")

    response = store.query(f"{source}.map(.p).distinct().toArray()")

    assert ["B", "a", None] == response["data"]
    assert 3 == response["stats"]["read_ops"]


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ("tags: 'banana'", "C.where(.tags.includes('a'))"),
        ("tags: [['a']]", "C.where(.tags.includes('a'))"),
        ("o: R.create({ x: 1 })", "C.where(.o.x == 1)"),
        ("p: R.create({ y: 1 })", "C.where(.p.y > 0)"),
        ("p: R.create({ y: 1 })", "C.all().order(.p.y)"),
        ("p: null", "C.all().order(.p?.y)"),
    ],
)
def test_index_is_not_used_while_a_readable_document_is_irregular(fields: str, text: str) -> None:
    store = store_with("""
        collection R {}
        collection C {
          unique [mva(.tags)]
          index byX { terms [.o.x] }
          index byY { values [.p.y] }
        }
        role Even { privileges C { read { predicate (d => d.id != 1 && d.id != 3) } } }""")
    regular = "{ id: id, tags: [], o: { x: 0 }, p: { y: 0 } }"
    create = f"[1, 3].forEach(id => C.create(Object.assign({regular}, {{ {fields} }})))"
    store.data(create.replace("['a']", "['a' + id]").replace("'banana'", "'banana' + id"))

    assert "scan" in [plan["operation"] for plan in plans(store, text)]
    assert ["index"] == [plan["operation"] for plan in plans(store, text, "@role/Even")]
    assert 2 == store.data("C.byY().count()")
    store.data("C.all().forEach(.delete())")
    assert ["index"] == [plan["operation"] for plan in plans(store, text)]


def test_imported_document_that_violates_its_type_is_found() -> None:
    store = store_with("collection C { tags: Array<String>; index byTag { terms [mva(.tags)] } }")
    header = {"action": "documents", "collection": "C", "key": ""}
    lines = [header, tagged("C", 1, tags="banana")]
    store.import_request("\n".join(map(json.dumps, lines)).encode())

    assert 1 == store.data("C.where(.tags.includes('a')).count()")


def test_event_sources_do_not_depend_on_plans_or_marks() -> None:
    store = store_with("collection C { index byA { terms [.a] }; index byY { values [.p.y] } }")
    store.data("C.create({ id: 1, a: 'x', p: {} })")
    tokens = store.data("[C.where(.a == 'x').eventSource(), C.byY().eventSource()]")
    store.data("C(1)!.update({ p: null })")  # It adds a mark, and changes no entry.

    pages = [store.feed(FeedRequest(token, 16)) for token in tokens]

    assert [["update"], []] == [[event["type"] for event in page["events"]] for page in pages]


def test_page_does_not_fail_for_a_document_that_a_scan_would_not_reach() -> None:
    store = store_with("collection C { index byA { terms [.a] } }")
    store.data("Set.sequence(0, 40).forEach(n => C.create({ id: n, a: n % 39, b: true }))")
    store.data("C(39)!.update({ b: 'not a Boolean' })")
    source = "C.where(.a == 0 && .b).map(.id)"

    page = store.data(f"{source}.paginate(1)")

    assert ["0"] == page["data"]
    assert "type_mismatch" == store.error("Set.paginate(after)", after=page["after"])


def test_plans_are_absent_unless_requested(store: EngineStore) -> None:
    assert "plans" not in store.query("T.all()")["stats"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("end", ["", "; abort(1)"])
@pytest.mark.parametrize("option", ["hints", "explain"])
def test_restricted_caller_gets_no_plans_hints_or_read_counts(
    store: EngineStore, option: str, end: str
) -> None:
    of_server = f"{key_for(store, 'server')}:@doc/Parent/1"
    callers = {
        key_for(store, "Even"): "T.where(.z == 1).count() + hidden()",
        store.data("Token.create({ document: Parent(1) }).secret"): "T.where(.z == 1).first()",
        of_server: "T.where(.z == 1).first()",
        "server": "T.where(.z == 1).count(); Function.create({ name: 'f', body: '() => 1' })",
    }
    for secret, text in callers.items():
        run = partial(store.query, text + end, secret, commit=False, hints=False)
        response = run(**{option: True})

        assert ["plan_concealed"] == re.findall(r"performance_hint: (\w+)", response["summary"])
        assert "plans" not in response["stats"]
        assert 0 == response["stats"]["read_ops"]
        assert "performance_hint" not in run()["summary"]


def test_hints_do_not_show_a_server_key_the_predicate_of_a_function_role() -> None:
    store = store_with("""
        collection C {}
        role clerk { privileges C { read { predicate (d => d.clearance == 1) } } }
        @role(clerk)
        function list() { C.where(.a == 1).order(.n).toArray() }""")

    assert "clearance" in store.query("list()", "admin", explain=True)["summary"]
    response = store.query("list()", "server", explain=True)
    assert ["plan_concealed"] == re.findall(r"performance_hint: (\w+)", response["summary"])
    assert "plans" not in response["stats"]


def test_admin_sees_the_real_work_of_the_role_that_it_runs_as(store: EngineStore) -> None:
    text = "T.where(.a == 'x').count()"
    stats = store.query(text, "@role/Even", explain=True)["stats"]

    assert [10] == [plan["documents"] for plan in stats["plans"]]
    assert stats["read_ops"] >= 10
    assert 0 == store.query(text, "@role/Even")["stats"]["read_ops"]


@pytest.mark.slow
@pytest.mark.parametrize("role", tenants.ROLES)
def test_admin_sees_the_plan_that_a_token_runs(role: str) -> None:
    store, secret = tenants.database(role, 40)
    for text in (*tenants.QUERIES, *tenants.EXACT_LOOKUPS):
        own = measure(store, text, secret, hints=False)
        explained = measure(store, text, "@doc/User/1", explain=True)
        shown = [one for one in explained.response["stats"]["plans"] if "reason" not in one]

        assert own.plan == explained.plan, text
        assert own.documents == explained.response["stats"]["read_ops"], text
        assert {one.get("index", "") for one in shown if one.get("collection") == "Note"} == {
            index for _, collection, index in own.plan if collection == "Note"
        }, text


@pytest.mark.parametrize(
    "text",
    [
        "C.where(.a == 'x')",
        "C.firstWhere(d => d['a b'] == 1 && d.n > 2)",
        "C.where(.tags.includes('a'))",
        "C.where(.address.city == 'a').order(.rank.score)",
        "C.where(.a == 'x').order(desc(.n), .m)",
        "C.all().order(.n)",
    ],
)
def test_suggested_index_is_used_and_ends_the_hints(text: str) -> None:
    summary = store_with("collection C {}").query(text)["summary"]
    [definition] = re.findall(r"missing_index - .* has `(.*)`", summary)
    store = store_with(f"collection C {{ {definition} }}")
    assert "" == store.query(text)["summary"]
    assert re.fullmatch(r"index C\.\w+", plan_of(store, text))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("C.where(.title.includes('x'))", []),
        ("C.where(.owner.id == '1')", ["terms [.owner]"]),
        ("C.where(.owner.title == 'text')", []),
        ("C.all().order(.owner.title)", []),
        ("C.where(.title == 'x' && .owner.title == 'x')", ["terms [.title]"]),
        ("C.where(.tags.includes('x'))", ["terms [mva(.tags)]"]),
        ("C.where(.address.city == 'x')", ["terms [.address.city]"]),
    ],
)
def test_suggestion_omits_substrings_and_fields_of_references(
    text: str, expected: list[str]
) -> None:
    store = store_with("collection C {}")
    store.data("C.create({ id: 1, title: 'text', owner: C(1), tags: [], address: { city: 'x' } })")
    assert expected == re.findall(r"`index \w+ { (.*) }`", store.query(text)["summary"])


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        (".a == other.a", "terms [.a]"),
        (".a == other", "terms [.a]"),
        ("d => other.list.includes(d.a)", "terms [.a]"),
        (".n > 0 && .n < other.n", "values [.n]"),
    ],
)
def test_suggestion_reads_no_operand(condition: str, expected: str) -> None:
    store = store_with("collection C {}\ncollection R {}")
    store.data("R.create({ id: 1, a: 1, n: 2, list: [1] })")

    response = store.query(f"let other = R(1); C.where({condition})")

    assert [expected] == re.findall(r"`index \w+ { (.*) }`", response["summary"])
    assert 0 == response["stats"]["read_ops"]


def store_with_operand(operand: str) -> tuple[EngineStore, str]:
    """Return a store whose role compares `.a` with `operand`, which is 7, and a token for it."""
    store = store_with(f"""
        collection Setting {{ index byKey {{ terms [.key] }} }}
        collection User {{}}
        collection C {{ index byA {{ terms [.a] }} }}
        function code() {{ Setting(1)!.code }}
        role R {{
            membership User
            privileges C {{ read {{ predicate (d => d.a == {operand}) }} }}
        }}
    """)
    store.data("Setting.create({ id: 1, key: 'k', code: 7 })")
    store.data("User.create({ id: 1, code: 7, setting: Setting(1) })")
    return store, store.data("Token.create({ document: User(1) }).secret")


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    "operand",
    [
        "Setting(1)!.code",
        "Setting.byKey('k').first()!.code",
        "Setting.all().count() + 6",
        "Query.identity()!.setting!.code",
        "code()",
    ],
)
@pytest.mark.parametrize("method", ["count()", "order(.z).first()"])
def test_plans_and_hints_do_not_reveal_what_a_predicate_reads(operand: str, method: str) -> None:
    store, secret = store_with_operand(operand)
    wrong, right = (
        store.query(f"let n = {guess}; C.where(.a == n).{method}", secret, explain=True)
        for guess in (6, 7)
    )

    assert "plan_concealed" in right["summary"]
    assert wrong["summary"].replace("n = 6", "n = 7") == right["summary"]
    assert wrong["stats"] == right["stats"]
    assert plans(store, f"C.where(.a == 7).{method}", "@doc/User/1")


def test_hints_link_to_sections_of_the_manual(store: EngineStore) -> None:
    summary = store.query("[T.where(.z == 1).count(), T.byA('x')]")["summary"]
    store = store_with("collection C {}")
    store.data("Set.sequence(0, 500).forEach(n => C.create({}))")
    summary += store.query("[C.firstWhere(.z == 1), C.all().count()]")["summary"]
    store, secret = store_with_operand("code()")
    summary += store.query("C.all()", secret)["summary"]
    anchors = set(re.findall(r"docs/how-to/query-plans\.md#(\w+)", summary))
    assert set(re.findall(r"^### (\w+)$", PAGE.read_text(), re.MULTILINE)) == anchors
    assert set(re.findall(r"\A# (.*)", PAGE.read_text())) == set(re.findall('See "(.*?)"', summary))
