"""No value that a query can make ends the member, whatever built-in function it is given to.

An exception other than `QueryError` would: it is taken for a fault of the program.
"""

import itertools
from collections.abc import Iterator
from typing import Any

import pytest

from faunadb.errors import QueryError
from faunadb.fql import stdlib  # noqa: F401 - fills the tables
from faunadb.fql.executor.sets import ArraySet
from faunadb.fql.runtime.registry import METHODS, STATICS, SYSTEM_METHODS, Overload
from faunadb.fql.runtime.state import Collection, Cursor, Doc, EventSource, Id, Lambda
from faunadb.model.values import Date, Time
from support.fql.real_store import RealStore, draw
from support.fql.specification import evaluate
from support.store import LEADER_TERM

SETUP = (
    """Collection.create({ name: "A", indexes: { by: { terms: [{ field: "n" }] } } })
    Function.create({ name: "f", body: "x => x" })
    Role.create({ name: "r" })
    Database.create({ name: "kid" })""",
    "A.create({ id: 1, n: A(-1) })\nCredential.create({ document: A(1) })",
)
HALF = '"😀".split("")[0]'
VALUES = {
    "Int": ["0", "-1", "2147483647", "-2147483648"],
    "Number": ["-1", "9223372036854775807", "1e308", "Math.NaN", "-Math.Infinity"],
    "ID": ["-1", "9223372036854775807", '"x"'],
    "String": ['""', '"a"', HALF, '"\\0"', '"days"', '"(a|b)*?"', '"9999999999999999999"'],
    "Array": ["[]", "[null]", f"[[{HALF}, 1]]", "[1, A(1), A(-1), Math.NaN]"],
    "Set": ["[].toSet()", "A.all()", "A.by(A(-1))", "Set.sequence(0, 3)"],
    "Struct": ["{}", "{ id: -1 }", '{ name: "x", body: "x => x" }', "{ to: -1 }", "{ from: -1 }"],
    "Object": ["{}", "A(1)", "A(-1)", "A", "A.definition"],
    "Time": ['Time("+999999999-12-31T23:59:59Z")', 'Time("-999999999-01-01T00:00:00Z")'],
    "Date": ['Date("+999999999-12-31")', 'Date("-999999999-01-01")'],
    "Doc": ["A(1)", "A(-1)", 'Role.byName("x")', "A.definition"],
    "F0": ["() => 1"],
    "F1": ["x => x", "x => null", "x => true", "(...x) => x", "f", "x => [x].toSet()"],
    "F2": ["(x, y) => x", "(x, y) => [x, y]"],
}
VALUES["Any"] = [texts[-1] for texts in VALUES.values()]
RECEIVERS: dict[type, list[str]] = {
    str: [HALF, '""', '"a😀b"'],
    int: ["-2147483648"],
    float: ["Math.NaN"],
    list: VALUES["Array"],
    ArraySet: VALUES["Set"],
    Time: VALUES["Time"],
    Date: VALUES["Date"],
    Doc: VALUES["Doc"],
    Id: ["ID(-1)"],
    Collection: ["A"],
    Cursor: ["A.all().paginate(1).after"],
    EventSource: ["A.all().eventSource()"],
    Lambda: ["(x => x)"],
}
TABLES = [
    *((text, METHODS.get(kind, {})) for kind, texts in RECEIVERS.items() for text in texts),
    *STATICS.items(),
    *(("Credential.all().first()!", table) for table in SYSTEM_METHODS.values()),
]


class _Dropping(RealStore):
    """What a query writes is encoded, and then forgotten."""

    def commit(self, view: Any) -> None:
        view.effects(self.world.overlay.last, LEADER_TERM)


@pytest.fixture(scope="module")
def database() -> RealStore:
    made = RealStore()
    for text in SETUP:
        evaluate(made, text, "admin", draw())
    dropping = _Dropping()
    dropping.world = made.world
    return dropping


def calls(receiver: str, name: str, overload: Overload) -> Iterator[str]:
    """Yield calls in which every value of each parameter occurs."""
    pools = [VALUES.get(parameter.type, VALUES["Any"]) for parameter in overload.parameters]
    for turn in range(max(map(len, pools), default=1)):
        for shift in range(min(len(pools), 2) or 1):
            given = [pool[(turn + shift * place) % len(pool)] for place, pool in enumerate(pools)]
            yield f"({receiver}).{name}({', '.join(given)})"


@pytest.mark.parametrize(("receiver", "table"), TABLES, ids=[text for text, _ in TABLES])
def test_odd_values_are_answered(database: RealStore, receiver: str, table: Any) -> None:
    """By a value or by an error of the query."""
    for name, method in table.items():
        for text in itertools.chain(*(calls(receiver, name, one) for one in method.overloads)):
            try:
                evaluate(database, text, "admin", draw())
            except QueryError:
                continue
            except Exception as error:
                raise AssertionError(text) from error
