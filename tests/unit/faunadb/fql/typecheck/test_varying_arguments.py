"""A right query is accepted without a warning, whatever values one request has."""

import json
from collections.abc import Iterator
from itertools import product
from typing import Any

import pytest

from faunadb.node.requests import Fql, Query
from support.fql.engine_store import EngineStore, caller_of
from support.fql.typed_library import ADMIN, library

ABSENT = object()
TEXT, SIZE = [ABSENT, None, "a"], [ABSENT, None, "", "all", 3, 2.0]
# Right uses of the object `r`, with the values that its key `v` can have.
USES: list[tuple[str, list[Any]]] = [
    ("Book.create({ title: r.name, pages: 1, rating: r.v }).id", [ABSENT, None, 1.5]),
    ("Reader(1)!.update({ email: r['v'] }).id", TEXT),
    ("Reader(1)!.update({ address: { floor: r.v } }).id", [ABSENT, None, 2]),
    ("Note.create(r { name, text: .v }).id", TEXT),
    ("Note.create({ v1: r.v1, v2: r.v2, name1: r.name1, name: r.name }).id", TEXT),
    ("let email: String? = r.v; email", TEXT),
    ("[Reader.byEmail(r.v).count(), Reader.where(.email == r.v).count(), '#{r.v}']", TEXT),
    ("r.v?.length", TEXT),
    ("if (r.v == null) 0 else r.v.length", TEXT),
    ("if (r.v == null) abort(0); r.v.length", TEXT),
    ("r.v?.city", [ABSENT, None, {}, {"city": "c"}]),
    ("(r.v ?? {}).city", [ABSENT, None, {}, {"city": "c"}]),
    ("(r.v ?? []).map(tag => tag?.length)", [ABSENT, None, [], [None], ["a", None]]),
    ("[r].where(.v != null).map(.v.length)", TEXT),
    ("[r.v].toSet().where(v => v != null).map(.length).toArray()", TEXT),
    ("[r].where(.name == 'other').map(x => Book.create({ title: x.v, pages: 1 }))", TEXT),
    ("Book.where(b => r.v == [] || b.pages == r.v).count()", [[], 3]),
    ("[r].filter(x => x.v isa Number).map(x => x.v * 2)", SIZE),
    ("let kept = [r].where(.name == 'other'); kept.map(.v.city)", [ABSENT, {"city": "c"}]),
    ("Book.where(b => r.v == '' || b.pages == r.v).count()", SIZE),
    ("Book.where(b => b.pages == r.v || 'all' == r.v).count()", SIZE),
    ("Book.where(b => ['', 'all'].includes(r.v) || b.pages >= r.v).count()", SIZE),
    ("Book.where(b => r.v isa Number && b.pages == r.v).count()", SIZE),
    ("let isAll = r.v == 'all'; Book.where(b => isAll || b.pages == r.v).count()", SIZE),
    ("let v = r.v ?? 'all'; Book.where(v == 'all' || .pages == v).count()", SIZE),
    ("let any = 'all'; r.v == any || Book.all().map(.pages).includes(r.v)", SIZE),
    ("(if (r.v == '') Book.all() else Book.byLength({ from: r.v })).count()", SIZE),
    ("let f = b => if (r.v != '') b.update({ pages: r.v }).id; f(Book(1)!)", ["", 3]),
]
# The ways in which a request supplies `r`: the query, and its argument for a given object.
FORMS = {
    "let r = input; %s": lambda r: r,
    "let r = input.row; %s": lambda r: {"row": r},
    "input.map(r => { %s })": lambda r: [r, r],
    "input.map(r => { %s }).length": lambda r: [r, {"other": 1, **r}],
    "let each = r => { %s }; input.toSet().forEach(each)": lambda r: [r],
}


@pytest.fixture(scope="module")
def store() -> EngineStore:
    return library()


def tagged(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: tagged(one) for key, one in value.items()}
    if isinstance(value, int | float):
        return {"@int" if isinstance(value, int) else "@double": str(value)}
    return [*map(tagged, value)] if isinstance(value, list) else value


def requests(text: str, value: Any) -> Iterator[dict[str, Any]]:
    """Yield requests that pass `value` as a named argument and in a template."""
    yield {"query": text, "arguments": {"input": value}}
    first, *parts = text.split("input")
    rest = [one for part in parts for one in ({"value": tagged(value)}, part)]
    yield {"query": {"fql": [first, *rest]}}


def check(store: EngineStore, request: dict[str, Any]) -> int:
    """Assert that type checking does not change the response, and return its status."""
    body = json.dumps(request).encode()
    unchecked, checked = (
        store.respond(Query(Fql(body, "simple", is_on), caller=caller_of(ADMIN)), commit=False)
        for is_on in (False, True)
    )
    assert (unchecked.http_status, unchecked.summary) == (checked.http_status, checked.summary), (
        body
    )
    return checked.http_status


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("use", "values"), USES, ids=[use for use, _ in USES])
def test_right_use_of_a_key_is_accepted(store: EngineStore, use: str, values: list[Any]) -> None:
    for (form, wrap), value in product(FORMS.items(), values):
        row = {"name": "n"} if value is ABSENT else {"name": "n", "v": value}
        for request in requests(form % use, wrap(row)):
            assert 200 == check(store, request) or "abort" in use, request


@pytest.mark.parametrize(
    ("text", "values"),
    [
        ("Book.where(b => input == '' || b.pages == input).count()", ["", None, 3]),
        ("Book.where(b => input isa String || b.pages > input).count()", ["", 3]),
        ("input.where(x => x != null).map(x => x.length)", [[], [None], ["a", None]]),
        ("input.ids.map(id => input.by.length)", [{"ids": []}, {"ids": [1], "by": "a"}]),
    ],
)
def test_right_use_of_a_value_is_accepted(store: EngineStore, text: str, values: list[Any]) -> None:
    for value in values:
        assert {200} == {check(store, request) for request in requests(text, value)}
