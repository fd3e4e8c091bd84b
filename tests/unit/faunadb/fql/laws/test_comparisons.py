"""The laws of equality, order, type tests and logic, against sort keys of plain Python values."""

import json
import math
import operator
import uuid
from functools import partial

import pytest

from support.fql.engine_store import EngineStore
from support.fql.value_laws import (
    INT_MAX,
    INT_MIN,
    LONG_MAX,
    LONG_MIN,
    Date,
    Law,
    Time,
    each_law,
    require,
    tagged,
)
from support.fql.value_samples import (
    BYTES,
    DATES,
    NUMBERS,
    STRINGS,
    TIMES,
    VALUES,
    is_number,
    rank,
    same,
)

RELATIONS = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
TYPES = {
    "Null": type(None),
    "Boolean": bool,
    "Double": float,
    "Float": float,
    "String": str,
    "Bytes": bytes,
    "Time": Time,
    "Date": Date,
    "Array": list,
    "Object": dict,
    "Struct": dict,
}
LOGICAL = [True, False, None, 0]
IDS = [0, 1, -1, 2**53, 2**53 + 1, LONG_MAX, LONG_MIN]
STORED = [-1, -0.0, 0, 0.0, 5e-324, 1, 1.0, 2**53, 2.0**53, 2**53 + 1, math.inf, math.nan, "0"]


def related(name, a, b):
    is_comparable = name in ("==", "!=") or rank(a)[0] == rank(b)[0]
    return is_comparable and RELATIONS[name](rank(a), rank(b))


def relations(a, b):
    return [related(name, a, b) for name in RELATIONS]


def all_relations(left, right):
    return f"[{', '.join(f'{left} {name} {right}' for name in RELATIONS)}]"


def boolean(value, code="type_mismatch"):
    require(type(value) is bool, code)
    return value


def type_tests(a):
    is_int = type(a) is int and INT_MIN <= a <= INT_MAX
    is_long = is_number(a) and not is_int and type(a) is not float
    return [is_int, is_long, *(type(a) is kind for kind in TYPES.values())]


LAWS = [
    *(Law(f"a {name} b", partial(related, name), VALUES, VALUES) for name in RELATIONS),
    *(
        Law(all_relations("a", "b"), relations, samples, samples)
        for samples in (NUMBERS, STRINGS, BYTES, TIMES, DATES)
    ),
    Law(all_relations("ID(a)", "b"), relations, IDS, NUMBERS),
    Law(all_relations("b.toString()", "ID(a)"), lambda a, b: relations(b, a), IDS, IDS),
    Law("[[ID(a)].includes(b), [b].includes(ID(a))]", lambda a, b: [same(a, b)] * 2, IDS, NUMBERS),
    Law("a isa Number", is_number, VALUES),
    Law(
        f"[{', '.join(f'a isa {name}' for name in ('Int', 'Long', *TYPES))}]",
        type_tests,
        VALUES + NUMBERS,
    ),
    Law("[a isa Set, [a].toSet() isa Set]", lambda _: [False, True], VALUES),
    Law("[a isa Function, (_ => a) isa Function]", lambda _: [False, True], VALUES),
    Law("!a", lambda a: not boolean(a, "invalid_function_invocation"), LOGICAL),
    Law("a && b", lambda a, b: boolean(a) and boolean(b), LOGICAL, LOGICAL),
    Law("a || b", lambda a, b: boolean(a) or boolean(b), LOGICAL, LOGICAL),
    Law("a ?? b", lambda a, b: b if a is None else a, VALUES, LOGICAL),
]
TESTED = ["<UUID>.toString"]  # by a test below


@pytest.mark.sampled(8)
@each_law(LAWS)
def test_result_equals_that_of_the_model(law):
    law.check()


@pytest.fixture(scope="module")
def store():
    store = EngineStore()
    store.data("""Collection.create({ name: "Other" })
      Collection.create({ name: "ByTerm", indexes: { byN: { terms: [{ field: "n" }] } } })
      Collection.create({ name: "ByValue", indexes: { byN: { values: [{ field: "n" }] } } })""")
    create = "[ByTerm, ByValue].forEach(c => all.forEach(e => c.create({ id: e[0], n: e[1] })))"
    store.data(create, form="tagged", all=tagged(list(enumerate(STORED))))
    return store


@pytest.mark.parametrize("collection", ["ByTerm", "ByValue"])
@pytest.mark.parametrize("name", [*RELATIONS, "includes"])
def test_filter_with_an_index_compares_numbers_like_the_model(store, collection, name):
    condition = "[x].includes(d.n)" if name == "includes" else f"d.n {name} x"
    for x in STORED:
        relation = partial(related, "==" if name == "includes" else name)
        expected = [str(place) for place, n in enumerate(STORED) if relation(n, x)]

        query = f"{collection}.where(d => {condition}).map(.id).toArray()"

        assert expected == store.data(query, form="tagged", x=tagged(x)), x


def test_documents_compare_as_they_are_sorted(store):
    query = f"""let sorted = [ByTerm(2), Other(3), ByTerm(1), Other(1)].order()
      sorted.map(a => sorted.map(b => {all_relations("a", "b")}))"""

    assert [[relations(a, b) for b in range(4)] for a in range(4)] == store.data(query)


def test_uuids_compare_like_their_text(store):
    texts = [str(uuid.UUID(int=n)) for n in (1, 2**63, 2**64, 2**127, 2**128 - 1)]
    metadata = {"coll": {"@mod": "Other"}, "ts": {"@time": "2024-03-09T15:04:05Z"}}
    lines = [{"action": "documents", "collection": "Other", "key": ""}]
    lines += [{"id": str(9 - n), **metadata, "u": {"@uuid": text}} for n, text in enumerate(texts)]
    store.import_request("\n".join(map(json.dumps, lines)).encode())
    query = f"""let sorted = Other.all().map(.u).toArray().order()
      [sorted.map(.toString()), sorted.map(a => sorted.map(b => {all_relations("a", "b")}))]"""

    assert [texts, [[relations(a, b) for b in texts] for a in texts]] == store.data(query)
