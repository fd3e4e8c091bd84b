"""A read is refused exactly if it compares a declared field with another kind of type."""

import itertools
import json

import pytest

from support.fql.engine_store import EngineStore
from support.fql.pushes import push, refusal_of, warnings_of

# By name: the kind, the declared type, and a value in FQL and in the tagged format.
TYPES = {
    "text": ("string", "String", "'7'", "7"),
    "state": ("string", "'open' | 'shut'", "'open'", "open"),
    "whole": ("number", "Int", "7", {"@int": "7"}),
    "ratio": ("number", "Double?", "7.5", {"@double": "7.5"}),
    "flag": ("boolean", "Boolean", "true", True),
    "day": ("date", "Date", "Date('2020-01-01')", {"@date": "2020-01-01"}),
    "time": ("time", "Time?", "Time('2020-01-01T00:00:00Z')", {"@time": "2020-01-01T00:00:00Z"}),
    "user": ("user", "Ref<User>", "User(7)", {"@ref": {"id": "7", "coll": {"@mod": "User"}}}),
    "tags": ("array", "Array<Date>", "[Date('2020-01-01')]", [{"@date": "2020-01-01"}]),
}
FIELDS = "; ".join(f"{name}: {declared}" for name, (_, declared, *_) in TYPES.items())
INDEXES = "; ".join(
    f"""index by_{name} {{ terms [.{name}] }}; index from_{name} {{ values [.{name}] }}
    index after_{name} {{ values [.whole, .{name}, .id] }}"""
    for name in TYPES
)
SCHEMA = f"""
collection User {{}}
collection Typed {{ {FIELDS}; {INDEXES} }}
collection Open {{ {INDEXES} }}
role reader {{ privileges Typed {{ read }} }}
"""
# C is the collection, F the field and V the value. `some` is an argument that is not null.
PLACES = [
    *(f"C.where(.F {operator} V)" for operator in ("==", "!=", "<", "<=", ">", ">=")),
    "C.where(one => V < one.F)",
    "C.where(.flag == true && .F < V)",
    "C.where(one => some == null || one.F < V || [V].isEmpty())",
    "C.where(one => (some == 'all' || one.text == some) && one.F < V)",
    "if (some != null) C.where(.F < V) else C.all()",
    "if (some == '7') C.where(.F < V) else C.all()",
    "C.where(one => some == 'all' || one.F > V && one.F < V)",
    "C.firstWhere(.F < V) ?? 'none'",
    "C.firstWhere(.F < V) != null",
    "C.firstWhere(.flag == false) ?? C.firstWhere(.F < V)",
    "C.all().map(.F).where(value => value < V)",
    "C.all().map(.F).includes(V)",
    "(C.all() { found: .F }).where(.found == V)",
    "C.all() { isLate: .F < V }",
    "let value = C(1)?.F; let limit = V; value < limit",
    "let isLate = one => one.F < V; C.where(isLate)",
    "C.where(.F < V).eventSource()",
    "C.by_F(V)",
    "C.by_F(V).first() ?? 'none'",
    "C.from_F({ from: V })",
    "C.from_F({ to: V }).first() == null",
    "C.after_F({ to: [7, V] })",
]
OVERDUE = "Typed.where(.day < Time.now()).count()"


@pytest.fixture(scope="module")
def store():
    store = EngineStore()
    push(store, SCHEMA)
    values = ", ".join(f"{name}: {value}" for name, (_, _, value, _) in TYPES.items())
    store.data(f"[Typed, Open].forEach(coll => coll.create({{ id: 1, {values} }}))")
    return store


def run(store, text, who="admin", **arguments):
    options = {"typecheck": None, "form": "tagged", "hints": False, "commit": False}
    return store.query(text, who, **options, **arguments)


def outcome(store, text, who="admin", **arguments):
    response = run(store, text, who, **arguments)
    return "runs" if response["status"] == 200 else response["data"]["code"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("place", PLACES)
def test_read_is_refused_exactly_if_a_declared_field_meets_another_kind(store, place):
    for field, other in itertools.product(TYPES, repeat=2):
        kind, _, written, tagged = TYPES[other]
        text = place.replace(".F", f".{field}").replace("_F", f"_{field}")
        typed = text.replace("C", "Typed")
        expected = "runs" if kind == TYPES[field][0] else "invalid_query"

        assert expected == outcome(store, typed.replace("V", written), some="7"), (field, other)
        assert expected == outcome(store, typed.replace("V", "v"), some="7", v=tagged), typed
        if field == "day":
            undeclared = text.replace("C", "Open").replace("V", written)
            assert "runs" == outcome(store, undeclared, some="7"), undeclared


@pytest.mark.parametrize(
    "text",
    [
        OVERDUE,
        "Typed.where(.day.add(30, 'days') < now)",
        "Typed.where(one => one.day < one.time)",
        "Typed.where(.tags.includes(now))",
        "Typed.where(.tags == [now])",
        "Typed.where(.ts > Date.today())",
        "Typed.where(one => now == null || one.day < now)",
        "Typed.from_day(range)",
        "Typed.where(one => range.all == true || one.day < range.to)",
        "Typed.from_tags({ from: [now] })",
        "Typed.after_day({ to: several })",
    ],
)
@pytest.mark.parametrize("who", ["admin", "@role/reader"])
def test_date_is_not_compared_with_a_time(store, text, who):
    now = TYPES["time"][3]
    response = run(store, text, who, now=now, range={"to": now}, several=[{"@int": "7"}, now])

    assert "invalid_query" == response["data"]["code"]
    assert "which have no value in common" in response["summary"]


def test_error_names_the_conversions(store):
    assert "`toDate()` or `toTime()`" in run(store, OVERDUE)["summary"]


@pytest.mark.parametrize(
    "text",
    [
        "Typed.where(.state == 'gone')",
        "Typed.by_state('gone')",
        "Typed.all().map(.state).includes('gone')",
        "[1 < 'a', Date.today() < Time.now(), some == 1 + 1, Typed(1)!.day]",
        "Typed.where(one => [one.whole, one.day] > [7])",
        "Typed.where(one => if (some == 'day') one.day == other else one.text == other)",
    ],
)
def test_other_mistakes_in_a_read_stay_warnings(store, text):
    response = run(store, text, some="7", other="7")
    assert (200, "warning") == (response["status"], response["summary"][:7]), response


@pytest.mark.parametrize(
    "text",
    [
        "let now: Any = Time.now(); Typed.where(.day < now)",
        "Typed.where(one => some == '' || one.whole == some)",
        "Typed.where(one => none == null || one.day < none)",
        "Typed.after_day({ from: [7, Date.today(), Typed(1)], to: [8, null] })",
        "Typed.from_tags({ from: [], to: [Date.today()] })",
    ],
)
def test_intended_comparison_runs_without_a_warning(store, text):
    response = run(store, text, some="", none=None)
    assert (200, "") == (response["status"], response["summary"])


def test_comparison_runs_without_type_checking(store):
    assert 0 == store.data(OVERDUE, typecheck=False)


DEFINITIONS = [
    SCHEMA + f"function late() {{ {OVERDUE} }}",
    SCHEMA + "function late(now: Time): Any { Typed.from_day({ to: now }) }",
    SCHEMA.replace("collection Typed {", "collection Typed { compute late = (.day < Time.now());"),
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("schema", DEFINITIONS)
def test_new_definition_is_refused_and_a_stored_or_imported_one_is_kept(schema):
    assert "which have no value in common" in refusal_of(EngineStore(), schema)

    stored = EngineStore(typechecked=False)
    push(stored, schema)
    stored.engine = EngineStore().engine
    push(stored, schema.replace("collection Typed {", "collection Typed { history_days 1;"))

    request = {"action": "schema", "files": {"main.fsl": schema}}
    assert 200 == EngineStore().import_request(json.dumps(request).encode())["status"]


def test_stored_function_can_still_be_called():
    store = EngineStore(typechecked=False)
    push(store, DEFINITIONS[0])
    store.engine = EngineStore().engine

    assert 0 == store.data("late()", typecheck=True)


@pytest.mark.parametrize("body", ["1 < 'a'", "Typed.where(.state == 'gone')"])
def test_function_with_another_mistake_keeps_its_warning(body):
    assert warnings_of(push(EngineStore(), SCHEMA + f"function odd() {{ {body} }}"))
