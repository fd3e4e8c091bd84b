"""A write stores the equal number that its field admits, and an index call finds it by either."""

import math

import pytest

from support.fql.engine_store import EngineStore
from support.fql.pushes import push_and_commit

# Each number as text and as a value.
NUMBERS = {
    **{text: int(text) for text in ("0", "1", "-7", "2147483648", str(2**53), str(2**53 + 1))},
    **{text: float(text) for text in ("0.0", "1.0", "1.5", "2147483648.0", f"{2**53}.0", "1e17")},
    "Math.Infinity": math.inf,
}
TYPES = {
    "Int": lambda n: type(n) is int and abs(n) < 2**31,
    "Long": lambda n: type(n) is int,
    "Double": lambda n: type(n) is float,
    "Double?": lambda n: type(n) is float,
    "Number": lambda _: True,
    "Any": lambda _: True,
    "Int | Double": lambda n: type(n) is float or abs(n) < 2**31,
    "1 | String": lambda n: type(n) is int and n == 1,
}
# The field's type, its value, the path of the number, and the index's path.
PLACES = [
    ("%s", "%s", ".n", ".n"),
    ("Array<%s>", "[%s]", ".n[0]", "mva(.n)"),
    ("[String, %s]", '["a", %s]', ".n[1]", ".n[1]"),
    ("{ a: %s, b: String? } | String", "{ a: %s }", ".n.a", ".n.a"),
    ("{ *: %s }", "{ a: %s }", ".n.a", ".n.a"),
]
WRITES = [
    "C.create({ n: %s })",
    "C.createData({ n: %s })",
    "C.byId(1)!.update({ n: %s })",
    "C.byId(1)!.replace({ n: %s })",
]


def stored_form(admits, number):
    """Return the number that the model stores, or None."""
    equal = [number]
    if type(number) is int and int(float(number)) == number:
        equal.append(float(number))
    if type(number) is float and abs(number) <= 2**53 and number == int(number):
        equal.append(int(number))
    return next(filter(admits, equal), None)


def store_with(schema):
    store = EngineStore()
    push_and_commit(store, schema)
    return store


@pytest.mark.sampled(1)
@pytest.mark.parametrize("place", PLACES, ids=lambda place: place[0])
@pytest.mark.parametrize("name", TYPES)
def test_writes_and_index_calls_convert_as_the_model_does(name, place):
    signature, literal, path, indexed = place
    store = store_with(f"""collection C {{
        n: {signature % name}
        index byTerm {{ terms [{indexed}] }}
        index byValue {{ values [{indexed}] }}
    }}""")
    store.data(f"C.create({{ id: 1, n: {literal % 1} }}).id")

    for text, number in NUMBERS.items():
        expected = stored_form(TYPES[name], number)
        for write in WRITES:
            response = store.query(
                f"""let doc = {write % (literal % text)}
                let sets = [C.byTerm({text}), C.byValue({{ from: {text}, to: {text} }}),
                    C.where(c => c{path} == {text})]
                [doc{path} isa Double, doc{path} == {text},
                    sets.map(found => found.where(.id == doc.id).count())]""",
                commit=False,
            )
            if expected is None:
                assert "constraint_failure" == response["data"]["code"], (text, write)
            else:
                assert [type(expected) is float, True, [1, 1, 1]] == response["data"], (text, write)


def test_defaults_backfills_and_upserts_convert():
    store = store_with("collection C { k: Double\n unique [.k] }")
    store.data("C.upsert({ k: 1 }, {}).id")
    push_and_commit(
        store,
        """collection C { k: Double\n unique [.k]\n a: Double = 2\n b: Int\n c: { d: Int = 4.0 }
        migrations { add .b\n backfill .b = 3.0 } }""",
    )
    store.data("[C.upsert({ k: 1 }, {}).id, C.upsert({ k: 2 }, { b: 3.0 }).id]")

    found = store.data("C.all().map(c => [c.k, c.a, c.b, c.c.d].map(n => n isa Int)).toArray()")

    assert [[False, False, True, True]] * 2 == found


def test_predicates_and_constraints_see_the_converted_number():
    store = store_with("""
        collection C { n: Int\n check isOdd (c => c.n / 2 * 2 != c.n) }
        role writer { privileges C {
          read
          create { predicate (c => c.n isa Int) }
          write { predicate ((old, new) => new.n isa Int) }
        } }""")
    query = "C.create({ n: 1.0 }).update({ n: 3.0 }).replace({ n: 5.0 }).n isa Int"

    assert store.data(query, "@role/writer") is True


def test_index_call_in_the_past_finds_the_number_of_a_wider_type():
    schema = "collection C { n: %s\n index byN { terms [.n] }\n history_days 1 }"
    store = store_with(schema % "Number")
    store.data("[C.create({ id: 1, n: 1 }).id, C.create({ id: 2, n: 1.0 }).id]")
    before = store.data("Time.now().toMicros()")
    store.data("C.byId(1)!.delete().id")
    push_and_commit(store, schema % "Double")

    ids = "[1, 1.0].map(n => C.byN(n).map(.id).toArray())"
    past, present = store.data(
        f"[at (Time.epoch(before, 'microseconds')) {{ {ids} }}, {ids}]",
        before=before,
    )

    assert ([["1"], ["2"]], [["2"], ["2"]]) == (past, present)
