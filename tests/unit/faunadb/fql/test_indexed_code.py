"""The operations that a type-checked database forbids in indexed computed fields."""

import pytest

from support.fql.engine_store import EngineStore

TS, COMPUTED = "use a doc's ts field", "use computed fields"
CREATE = """Collection.create({ name: "Probe",
  computed_fields: { base: { body: "p => 4" }, k: { body: body } },
  indexes: { byK: { terms: [{ field: path }] } } }).name"""


@pytest.fixture(scope="module")
def store() -> EngineStore:
    store = EngineStore()
    store.data('Database.create({ name: "typed", typechecked: true }).name')
    store.data(
        'Collection.create({ name: "Other" }); Function.create({ name: "f", body: "x => x" }).name',
        "typed:admin",
    )
    return store


@pytest.mark.parametrize(
    "body",
    [
        "p => { let p = { ts: 9 }; p.ts }",
        "p => [{ ts: 1, base: 2 }].map(p => p.ts + p.base)",
        "p => [{ ts: 1 }].map(.ts)",
        "p => { let o = { base: 1 }; o { base } }",
        "p => { let Other = 1; let f = x => x; f(Other) }",
        "p => p.items.map(f => f.ts)",
        "p => [p.inner.ts, p.data.base]",
        "p => { let me = p; let me = { ts: 1 }; me.ts }",
        "p => { let o = { doc: p, other: { ts: 1 } }; o.other.ts }",
    ],
)
def test_shadowed_and_unrelated_names_are_allowed(store: EngineStore, body: str) -> None:
    response = store.query(CREATE, "typed:admin", commit=False, body=body, path=".k")
    assert "Probe" == response["data"]


@pytest.mark.parametrize("path", [".k", "['k']", "k[0]"])
@pytest.mark.parametrize(
    ("body", "operation"),
    [
        ("p => { let me = p; me.base * 2 }", COMPUTED),
        ("(.base)", COMPUTED),
        ("p => p['ts']", TS),
        ("p => (p)!.ts", TS),
        ("p => p { ts }", TS),
        ("p => (if (p.a) p else p.b).ts", TS),
        ("p => { let get = d => d.base; get(p) }", COMPUTED),
        ("p => [p].map(.ts)", TS),
        ("p => { let o = { doc: p }; o.doc.ts }", TS),
        ("p => { let a = { let p = 1; p }; p.ts }", TS),
        ("p => { let f = f(1); f }", "call UDFs"),
        ("p => [[1].map(Other => Other), Other.all()]", "access collections"),
        ("p => FQL.Collection('Other')", "access collections"),
    ],
)
def test_forbidden_operation_is_found_behind_any_name(
    store: EngineStore, body: str, operation: str, path: str
) -> None:
    error = store.query(CREATE, "typed:admin", commit=False, body=body, path=path)["data"]
    assert "invalid_schema" == error["code"]
    assert f"in indexes or constraints cannot {operation}" in error["message"]
