"""Calls of every built-in function with edge-case arguments.

A call may fail only with `QueryError`. Any other exception is an internal error.
"""

import itertools
from collections.abc import Iterator
from typing import Any

import pytest

from faunadb.errors import QueryError
from faunadb.fql import stdlib  # noqa: F401 - registers the built-ins
from faunadb.fql.executor.sets import ArraySet
from faunadb.fql.runtime.registry import METHODS, STATICS, SYSTEM_METHODS, Overload
from faunadb.fql.runtime.values import Collection, Cursor, Doc, EventSource, Id, Lambda
from faunadb.model.values import Date, Time
from support.fql.real_store import RealStore, fake_random_bytes
from support.fql.specification import evaluate
from support.store import LEADER_TERM

SETUP = (
    """Collection.create({ name: "A", indexes: { by: { terms: [{ field: "n" }] } } })
    Function.create({ name: "f", body: "x => x" })
    Role.create({ name: "r" })
    Database.create({ name: "kid" })""",
    "A.create({ id: 1, n: A(-1) })\nCredential.create({ document: A(1) })",
)
EMOJI = '"😀"'
VALUES = {
    "Int": ["0", "-1", "2147483647", "-2147483648"],
    "Number": ["-1", "9223372036854775807", "1e308", "Math.NaN", "-Math.Infinity"],
    "ID": ["-1", "9223372036854775807", '"x"'],
    "String": [
        '""',
        '"a"',
        EMOJI,
        '"\\0"',
        '"days"',
        '"(a|b)*?"',
        '"9999999999999999999"',
    ],
    "Array": ["[]", "[null]", f"[[{EMOJI}, 1]]", "[1, A(1), A(-1), Math.NaN]"],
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
    str: [EMOJI, '""', '"a😀b"'],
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


class _DiscardingStore(RealStore):
    """A store that encodes the writes of a query and then discards them."""

    def commit(self, view: Any) -> None:
        view.effects(self.world.overlay.last, LEADER_TERM)


@pytest.fixture(scope="module")
def database() -> RealStore:
    store = RealStore()
    for text in SETUP:
        evaluate(store, text, "admin", fake_random_bytes())
    discarding = _DiscardingStore()
    discarding.world = store.world
    return discarding


def calls(receiver: str, name: str, overload: Overload) -> Iterator[str]:
    """Yield enough calls that each parameter receives each of its test values."""
    pools = [VALUES.get(parameter.type, VALUES["Any"]) for parameter in overload.parameters]
    for step in range(max(map(len, pools), default=1)):
        for shift in range(min(len(pools), 2) or 1):
            arguments = [
                pool[(step + shift * position) % len(pool)] for position, pool in enumerate(pools)
            ]
            yield f"({receiver}).{name}({', '.join(arguments)})"


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("receiver", "table"), TABLES, ids=[text for text, _ in TABLES])
def test_edge_case_arguments_raise_no_internal_error(
    database: RealStore, receiver: str, table: Any
) -> None:
    for name, method in table.items():
        for text in itertools.chain(
            *(calls(receiver, name, overload) for overload in method.overloads)
        ):
            try:
                evaluate(database, text, "admin", fake_random_bytes())
            except QueryError:
                continue
            except Exception as error:
                raise AssertionError(text) from error
