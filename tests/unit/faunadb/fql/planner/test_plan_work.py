"""The work of a planned query is near that of its best single plan."""

import re
import tracemalloc
from collections.abc import Iterator
from random import Random
from typing import Any
from unittest.mock import patch

import pytest

from faunadb.fql import evaluate
from faunadb.fql.lookups import reading, skipping
from faunadb.fql.optimizer import selection
from faunadb.fql.optimizer.prepared.binding import Statements
from faunadb.fql.planner import constraints
from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.fql.runtime.planning import Planner
from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.effort import seeds
from support.fql import engine_store, tenants
from support.fql.engine_store import EngineStore
from support.fql.work import Work, measure

SCHEMA = """
collection User {}
collection Todo {
  compute loud = (d => d.title)
  index byStatus { terms [.status] }
  index byOwner { terms [.owner] }
  index byEmail { terms [.email] }
  index byN { terms [.n] }
  index byAssignee { terms [.assignee] }
  index byOrgKind { terms [.org, .kind] }
  index byTitle { values [.title] }
  index byCreated { values [desc(.created)] }
  index search { text [.title] }
  index ofOrg { terms [.org]; text [.title] }
}"""
DATA = """
Set.sequence(0, 4).forEach(i => User.create({ id: i }))
Set.sequence(0, 600).forEach(i => Todo.create({
  id: i, n: i, owner: User(i % 60), status: "open", email: "e#{i}", org: i % 60, kind: i % 7,
  title: "#{['task', 'Task', 'Éa'][i % 3]} #{i} invoice", created: Time.epoch(i, "seconds"),
  assignee: if (i % 100 > 1) User(i % 4) else if (i % 100 == 1) User(99) }))"""
EVERYDAY = [
    'Todo.where(.status == "open" && .email == "e501")',
    'Todo.where(.status == "open").order(desc(.created)).take(10)',
    "Todo.where(.owner == User(7)).order(.created).take(5)",
    "Todo.all().order(.title).take(10)",
    "Todo.all().order(desc(.title)).take(10)",
    "Todo.all().order(.title.collationKey()).take(10)",
    'Todo.where(.title.startsWith("Task 49"))',
    'Todo.where(.title >= "task 51" && .title < "task 54")',
    "Todo.where(.assignee == null)",
    'Todo.where(.owner.id == "7")',
    'Todo.where(.email == "e5" || .n == 400)',
    "Todo.where(t => ns.includes(t.n))",
    "Todo.where(.org == 5)",
    'Todo.search("invoice").where(.owner == User(7))',
    'Todo.ofOrg("invoice").where(.org == 5)',
    'Todo.ofOrg(5, "invoice")',
    'Todo.byStatus("open").where(.n == 501)',
    "Todo.all().order(.title).where(.n == 501)",
]
WRITE = "Todo(3)!.update({ created: TransactionTime(), title: 'A', assignee: null })\n"
ALTERNATIVES = f".where({' && '.join(['(.c == true || .d == true)'] * 20)})"


def store_with(schema: str) -> EngineStore:
    store = EngineStore(typechecked=False)
    response = store.schema(SchemaRequest("update", (("main.fsl", schema),)))
    assert response["status"] == 200, response
    return store


@pytest.fixture(name="store", scope="module")
def _store() -> EngineStore:
    store = store_with(SCHEMA)
    store.data(DATA)
    return store


def scanned(store: EngineStore, text: str, who: str = "admin") -> Any:
    """Return the result of a query without the planner."""
    with patch.object(evaluate, "IndexPlanner", Planner):
        return store.query(text, who, commit=False, hints=False)["data"]


@pytest.mark.sampled(7)
@pytest.mark.parametrize("source", EVERYDAY)
def test_everyday_condition_reads_little_more_than_its_results(
    store: EngineStore, source: str
) -> None:
    for before in ("", WRITE):
        text = f"{before}let ns = Array.sequence(0, 130)\n{source}.map(.n).toArray()"
        work = measure(store, text, hints=False)

        assert work.response["data"]
        assert work.documents <= 2 * len(work.response["data"]) + 10
    assert scanned(store, text) == work.response["data"]


@pytest.mark.parametrize("key", [".title", "desc(.title)", ".title.collationKey()"])
def test_later_page_of_an_order_by_strings_seeks(store: EngineStore, key: str) -> None:
    after = store.data(f"Todo.all().order({key}).map(.n).paginate(300).after")
    assert measure(store, f"Set.paginate('{after}', 5)").keys < 30


@pytest.mark.parametrize("source", ["all().where(.status == 'open').order(.created)",
                                    "search('invoice').where(.status == 'open')"])  # fmt: skip
def test_plan_that_wins_late_does_not_read_the_documents_of_its_rival_again(
    store: EngineStore, source: str
) -> None:
    work = measure(store, f"Todo.{source}.map(.n).count()", hints=False)

    assert 600 == work.response["data"]
    assert work.documents <= 610


def test_race_in_a_worker_reads_the_versions_of_its_time() -> None:
    store = store_with(
        "collection C { history_days 1; index byA { terms [.a] }; index byB { terms [.b] } }"
    )
    store.data("C.create({ id: 1, a: 'x', b: 'y', n: 1 }).id")
    past = f"Time.epoch({store.now_us}, 'microseconds')"
    store.data("C(1)!.update({ n: 2 }).id")
    text = f"at ({past}) {{ C.where(.a == 'x' && .b == 'y').sum(.n) }}"

    with store.as_worker():
        assert 1 == store.query(text, hints=False)["data"]


def test_computed_term_of_a_call_is_found_for_a_role_with_a_range_of_strings() -> None:
    store = store_with("""
        collection U {}
        collection C {
          compute label = (d => d.kind)
          index byLabel { terms [.label] }
          index byOwner { terms [.owner]; values [.label, .name] }
        }
        role R {
          membership U
          privileges C { read { predicate (d => d.owner == Query.identity() && d.name >= "a") } }
        }""")
    store.data("C.create({ owner: U.create({ id: 1 }), kind: 'x', name: 'b' }).id")

    assert 1 == store.data("C.byLabel('x').count()", "@doc/U/1")


def test_id_of_a_reference_can_be_between_a_number_and_a_string(store: EngineStore) -> None:
    text = "Todo.where(.assignee?.id >= 99 && .assignee?.id <= '99').count()"
    assert 6 == store.query(text, hints=True)["data"]


def test_lookups_of_many_alternatives_take_little_memory_on_the_event_loop() -> None:
    store = store_with("collection C { index x { terms [.a, .c] }; index y { terms [.a, .d] } }")
    text = f"C.where(d => few.includes(d.a)){ALTERNATIVES * 7}.first()"
    store.query(text, hints=False, few=[])  # It is now compiled.

    tracemalloc.start()
    try:
        with patch.object(engine_store, "_budget", Budget), pytest.raises(OverBudget):
            store.query(text, hints=False, few=[*range(1, 129)])
        assert tracemalloc.get_traced_memory()[1] < 8 * 1024 * 1024
    finally:
        tracemalloc.stop()


def test_long_list_with_many_alternatives_is_planned_in_a_worker() -> None:
    indexes = [f"index x{n} {{ terms [.c]; values [.a, .z{n}] }}" for n in range(20)]
    store = store_with(f"collection C {{ index y {{ terms [.d] }}; {'; '.join(indexes)} }}")
    text = f"C.where(d => many.includes(d.a)){ALTERNATIVES}.first()"
    store.query(text, hints=False, many=[])  # It is now compiled.

    with (
        patch.object(engine_store, "_budget", Budget),
        patch.object(selection.Chooser, "choose", side_effect=AssertionError),
        pytest.raises(OverBudget),
    ):
        store.query(text, hints=False, many=[*range(1000)])


@pytest.mark.parametrize(
    "test", ["names.includes(t.email)", "ns.includes(t.n) && names.includes(t.title) == false"]
)
def test_long_list_costs_the_sum_of_its_length_and_the_documents(
    store: EngineStore, test: str
) -> None:
    def steps(length: int) -> int:
        lists = {"ns": [*range(length)], "names": [f"e{n}" for n in range(length)]}
        work = measure(store, f"Todo.where(t => {test}).count()", hints=False, **lists)
        assert length == work.response["data"]
        return work.steps

    assert steps(600) < 2.2 * steps(300)


def test_hashed_array_includes_the_same_values_as_a_searched_one(store: EngineStore) -> None:
    values = """[0, 0.0, -0.0, 1, 1.0, 1.5, Math.NaN, 9007199254740993, 9007199254740992.0, true,
      false, null, '', '1', '01', '+1', ID(1), ID(2), 'a', long + 'a' + long, long + 'b' + long,
      Bytes('AA=='), User(1), User(2), Todo(1), Todo.definition, [1], [1.0], { a: '1' },
      { a: ID(1) }, Time.epoch(1, 'seconds'), Date('2020-01-01'), TransactionTime(), Todo]"""
    text = f"""let values = {values}
      values.flatMap(one => {{
        let array = Array.sequence(100, 140).append(one)
        values.concat(values).map(x => array.includes(x) == (array.indexOf(x) != null))
      }}).distinct()"""

    assert [True] == store.data(text, long="x" * 100)


def test_two_long_lists_for_one_field_are_not_matched_pair_by_pair() -> None:
    store = store_with("collection C { index byA { terms [.a] } }")
    store.data("['5', '450', '900'].forEach(a => C.create({ a: a }))")
    lists = "let ids = Array.sequence(0, 500).map(n => ID(n))"
    text = f"{lists}; C.where(d => ids.includes(d.a) && more.includes(d.a)).map(.a).toArray()"

    with patch.object(constraints, "_matches", wraps=constraints._matches) as matches:
        assert ["450"] == store.data(text, more=[str(n) for n in range(400, 999)])
    assert matches.call_count < 10_000


def test_any_with_a_function_that_writes_visits_every_document(store: EngineStore) -> None:
    text = "Todo.all().any(t => t.update({ seen: true }).seen && t.n == 5)"
    assert 6 == store.query(text, commit=False)["stats"]["write_ops"]


def test_filter_after_order_does_not_fail_for_a_document_that_it_would_not_reach() -> None:
    store = store_with("collection C { index byA { terms [.a] } }")
    store.data("C.create({ a: 1, n: 1, b: true }); C.create({ a: 1, n: 2, b: 'no Boolean' }).id")

    assert 1 == store.data("C.all().order(.n).where(.a == 1 && .b).first()!.n")


def test_call_of_an_index_keeps_its_results(store: EngineStore) -> None:
    assert 0 == store.data("Todo.byAssignee(null).count()")
    assert ["Éa 101 invoice"] == store.data("Todo.byTitle().take(1).map(.title).toArray()")


def test_documents_without_a_value_do_not_violate_a_unique_constraint() -> None:
    store = store_with("collection C { unique [.a]; unique [.b, .c] }")
    store.data("[1, 2].forEach(n => C.create({ b: 1, c: n }))\nC.create({})\nC.create({}).id")

    assert 4 == store.data("C.where(.a == null).count()")
    assert "constraint_failure" == store.error("C.create({ b: 1, c: 1 })")


@pytest.mark.sampled(5)
@pytest.mark.parametrize(
    ("source", "cause"),
    [
        ("Todo.where(.kind == 9)", "no complete index serves its conditions on `.kind`"),
        ("Todo.where(.n == 9 || .kind == 9)", "serves its conditions on `.n`, `.kind`"),
        ("Todo.where(.loud == 'x')", "computed or built-in field (`.loud`)"),
        ("Todo.where(.n == [1])", "an index cannot look up that value (`.n`)"),
        ("Todo.where(.n != .org)", "an index cannot answer that form of condition"),
        ("Todo.all().map(.n).where(n => n < 0)", "`where` follows a method"),
        ("Todo.all().order(.title).where(.kind == 9)", "`where` follows a method"),
        ("Todo.byTitle().map(.n).where(n => true).where(n => n < 0)", "`where` follows a method"),
        ("Todo.byStatus('open').where(.kind == 9)", "filters the results of the index byStatus"),
        ("Todo.search('invoice').where(.kind == 9)", "filters the results of the index search"),
        ("Todo.where(.status == 'open' && .kind == 9)", "no index serves all of its conditions"),
        ("Todo.where(.kind == 9).order(.title)", "no index serves all of its conditions"),
        ("Set.single(Todo.all().any(.kind == 9))", "its conditions on `.kind`"),
        ("Set.single(Todo.all().lastWhere(.kind == 9))", "its conditions on `.kind`"),
        ("Todo.all().order(.kind)", "no complete index has its order"),
        ("Todo.all().order(.n + 1)", "it is not sorted by a field"),
    ],
)
def test_large_scan_gets_a_hint_with_its_cause(store: EngineStore, source: str, cause: str) -> None:
    is_sorted_by_field = re.search(r"order\(\.\w+\)$", source)  # `count` would omit that order.
    for read in ("toArray()" if is_sorted_by_field else "count()", "paginate(1000)"):
        [hint] = re.findall(r"large_scan - (.*)", store.query(f"{source}.{read}")["summary"])
        assert cause in hint


@pytest.mark.parametrize(
    "source",
    [
        "Todo.byStatus('open').where(.kind != 9)",
        "Todo.all().order(.title).where(.kind == 1).take(5)",
        "Set.sequence(0, 600).where(n => n < 0)",
    ],
)
def test_filter_that_wastes_few_reads_gets_no_hint(store: EngineStore, source: str) -> None:
    assert "large_scan" not in store.query(f"{source}.count()")["summary"]


def test_caller_with_several_roles_is_advised_of_an_index_for_each() -> None:
    roles = """collection U {}
      role A { membership U; privileges C { read { predicate (d => d.a == Query.identity()) } } }
      role B { membership U; privileges C { read { predicate (d => d.b == Query.identity()) } } }"""
    indexes = [f"index {name} {{ terms [.{name}] }}" for name in "abs"]
    for _ in range(3):
        store = store_with(f"{roles}\ncollection C {{ {'; '.join(indexes)} }}")
        store.data("U.create({ id: 1 }).id")
        summary = store.query("C.s('x').first()", "@doc/U/1", explain=True)["summary"]
        indexes += re.findall(r"missing_index - .* has `(.*)`", summary)

    assert ["index byAS { terms [.a, .s] }; index byBS { terms [.b, .s] }"] == indexes[3:]


def test_search_without_its_terms_covers_every_tenant_and_gets_a_hint(store: EngineStore) -> None:
    response = store.query("Todo.ofOrg('task invoice').count()")

    assert 400 == response["data"]
    assert "gives the terms of the index ofOrg" in response["summary"]


@pytest.mark.parametrize(
    ("indexes", "predicate", "advice"),
    [
        (
            "owner: { *: Any }",
            "d => d.owner == Query.identity()",
            "Add an index that begins with `.owner`.",
        ),
        ("index a { terms [.a] }", "d => d.a == 1 || d.b == 1", "and one with `.b`."),
        ("index a { terms [.a] }", "d => d.a != d.b", "Compare a stored, indexed field"),
        ("index a { terms [.a] }; index s { text [.t] }", "d => d.a", "Its searches in `s`"),
        ("index a { terms [.a] }; index s { terms [.a]; text [.t] }", "d => d.a", None),
        ("t: Ref<C>; a: Int", "d => d.t.a == 1", "`Query.identity()`. An index does not follow"),
        ("t: Ref<C>", "d => d.t.id == 1", "Add an index that begins with `.t`. See"),
        ("", "d => d.t.a == 1", "`.t.a`. An index does not follow references"),
        ("index whole { terms [] }", "d => d == Query.identity()", None),
        ("", "_ => Query.identity() != null", None),
    ],
)
def test_schema_commands_warn_about_a_predicate_that_cannot_narrow_a_read(
    indexes: str, predicate: str, advice: str | None
) -> None:
    text = f"collection C {{ {indexes} }}\n"
    text += f"role R {{ privileges C {{ read {{ predicate ({predicate}) }} }} }}"
    store, files = EngineStore(), (("main.fsl", text),)

    diff = store.schema(SchemaRequest("diff", files))["data"]["diff"]
    warnings = store.schema(SchemaRequest("update", files))["data"].get("warnings", [])

    assert [True] * bool(advice) == [advice in one and one in diff for one in warnings]
    if advice is not None and "searches" not in advice:
        summary = store.query("C.all()", "@role/R", explain=True)["summary"]
        assert "No index serves the caller's" in summary


def test_no_index_is_suggested_for_a_path_through_a_reference() -> None:
    text = """collection C { t: Ref<C>?; a: Int; n: Int }
      role R { privileges C { read { predicate (d => d.t?.a == 1) } } }"""
    store = EngineStore(typechecked=False)

    (warning,) = store.schema(SchemaRequest("update", (("main.fsl", text),)))["data"]["warnings"]

    assert "Add an index" not in warning
    for who in ("admin", "@role/R"):
        assert ".t.a]" not in store.query("C.where(.t?.a == 1 && .n == 1)", who)["summary"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("role", tenants.ROLES)
def test_confined_caller_gets_the_results_of_scans(role: str) -> None:
    store, secret = tenants.database(role, 6)

    assert 12 == store.data("Note.all().count()", secret)
    for text in (*tenants.QUERIES, *tenants.EXACT_LOOKUPS):
        assert scanned(store, text, secret) == store.data(text, secret), text


class Skewed:
    """A collection with random indexes and a role, whose fields have very different frequencies."""

    def __init__(self, seed: int) -> None:
        self.rng = rng = Random(seed)
        shapes = [f"terms [.{name}]" for name in "abcd"] + ["values [.x]", "values [desc(.y)]"]
        shapes += ["terms [.a, .b]", "terms [.c]; values [.y]", "terms [.own]; values [.x]"]
        shapes += ["terms [.own, .d]", "terms [.b]; values [desc(.y), .x]"]
        self.names = [f"i{number}" for number in range(6)]
        shapes = rng.sample(shapes, 6)
        self.first_fields = [re.findall(r"\.\w+", shape)[0] for shape in shapes]
        indexes = [f"index {n} {{ {s} }}" for n, s in zip(self.names, shapes, strict=True)]
        predicate = rng.choice(["d => d.own == Query.identity()!.n", "d => d.own == 0"])
        self.store = store_with(
            f"collection U {{}}\ncollection C {{ {'; '.join(indexes)} }}\n"
            f"role R {{ membership U\nprivileges C {{ read {{ predicate ({predicate}) }} }} }}"
        )
        self.is_confined = "Query" in predicate
        rows = [
            {name: int(rng.paretovariate(1.5 * n + 1)) - 1 for n, name in enumerate("abcd")}
            | {"id": n, "x": rng.choice([n, rng.randrange(400)]), "y": n // 2, "own": n // 150}
            for n in range(400)
        ]
        self.store.data("U.create({ id: 1, n: 1 })\nrows.forEach(C.create)", rows=rows)

    def query(self) -> str:
        rng = self.rng
        tests = [f"d.{name} == {rng.choice([0, 0, 0, 1, 2, 5])}" for name in "abcd"]
        tests += [f"d.x > {rng.choice([5, 200, 390])}", f"d.y < {rng.choice([3, 100, 195])}"]
        text = f"C.where(d => {' && '.join(rng.sample(tests, rng.randint(1, 3)))})"
        text += rng.choice(["", "", ".reverse()", ".order(.x)", ".order(desc(.y))"])
        return text + ".map(.z)" + rng.choice([".toArray()", ".first()", ".take(5).toArray()"])

    def single_plans(self, text: str, who: str) -> Iterator[Work]:
        """Yield the work of the query with each index alone, and with none.

        A skip scan is among the plans of a query only if no index serves one of its conditions.
        """
        is_served = any(f"d{field} " in text for field in self.first_fields)
        every = selection._Selection._indexes
        for name in (*self.names, ""):

            def only(selection: Any, name: str = name) -> Any:
                return [index for index in every(selection) if index.name == name]

            with (
                patch.object(selection._Selection, "_indexes", only),
                patch.object(Statements, "bind", lambda *_: None),
                patch.object(skipping, "TERMS_MAX", 0 if is_served else skipping.TERMS_MAX),
            ):
                yield measure(self.store, text, who, hints=False)


def races(seed: int, prefix: str = "") -> Iterator[tuple[str, Work, list[Work]]]:
    """Yield random queries, each with its work and the work of its single plans."""
    data = Skewed(seed)
    for _ in range(10):
        text = prefix + data.query()
        who = "admin" if data.is_confined or data.rng.random() < 0.6 else "@doc/U/1"
        with patch.object(reading, "FIRST_ENTRIES", 4):
            work = measure(data.store, text, who, hints=False)
            plans = list(data.single_plans(text, who))
        yield text, work, plans


@pytest.mark.generated
def test_query_reads_at_most_three_times_its_best_single_plan() -> None:
    """That bound is for documents. The entries grow with the number of indexes in the race.

    Each index reads one entry for each entry of the best index. If the scan is best, the indexes
    read two entries for each document of its blocks, half of which may not be needed. Blocks
    double in size, so the last block of each index can double both numbers.
    """
    for seed in seeds(1, 2, 10):
        for text, work, plans in races(seed):
            index_count = sum(one.keys > one.documents for one in plans)
            best = min(plans, key=lambda one: one.keys)
            entries_per_key = index_count if best.keys > best.documents else max(index_count, 4)
            entries_max = 2 * entries_per_key * best.keys + 40

            assert all(work.response["data"] == one.response["data"] for one in plans), text
            assert work.documents <= 3 * min(one.documents for one in plans) + 20, (seed, text)
            assert work.keys - work.documents <= entries_max, (seed, text)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(2))
def test_typical_query_reads_at_most_three_times_the_keys_of_its_best_plan(seed: int) -> None:
    """The queries may write, because the surplus of a filter that reads ahead varies by plan."""
    for text, work, plans in races(seed, "if (false) C.create({})\n"):
        assert work.keys <= 3 * min(one.keys for one in plans) + 40, text
