"""The operations that a type-checked database forbids in indexed computed fields."""

import pytest

from faunadb.fql.catalog import validate_schema
from support.fql.engine_store import EngineStore
from support.fql.pushes import push, refusal_of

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


@pytest.mark.sampled(14)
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


SALE = """collection Shop {}
collection Sale {
  time: Time; note: String; tags: Array<String>; shop: Ref<Shop>; offset: String
  zone: "Europe/Berlin" | "Asia/Tokyo"
  compute k = (s => BODY)
  index byK { terms [.k] }
}"""
WRITE = """Sale.create({ time: Time("2024-01-01T23:30:00Z"), note: "a", tags: ["a"], shop: Shop(1),
  offset: "+01:00", zone: "Asia/Tokyo" }).id"""
ZONE_USES = [
    "s.time.toDate(ZONE)",
    "s.time.format('%Y', ZONE)",
    "s.time.startOf('day', ZONE)",
    "Date('2024-01-01').toTime(ZONE, '09:00')",
    "{ let options = { zone: ZONE }; let day = z => s.time.toDate(z); day(options.zone) }",
    "[ZONE].map(zone => s.time.toDate(zone))",
    "{ let own = { toDate: zone => zone }; own.toDate(ZONE) }",
]
ZONES = ["'Europe/Berlin'", "'Europe/Bern'", "'UTC'", "'-02:30'", "s.zone", "s.offset"]
BODIES = [
    *(use.replace("ZONE", zone) for use in ZONE_USES for zone in ZONES),
    "s.time.format('Europe/Berlin')",
    "s.note.highlights('a')",
    "FQL.Time.now()",
    "FQL.Date('2024-01-01')",
    "s.tags.toSet()",
    "s.tags.toSet().map(.length).take(1)",
    "s.tags.toSet().map(.length).toArray()",
    "s.tags.toSet().first()",
    "{ all: Set.single(s.note) }",
    "Set.sequence(0, 2).count()",
    "[s.coll]",
    "s.shop.coll",
    "s.shop.coll.toString()",
    "s.shop.coll == s.coll",
    "[x => x]",
    "s.tags.map(x => x)",
]


@pytest.mark.sampled(4)
@pytest.mark.parametrize("body", BODIES)
def test_push_is_refused_exactly_if_the_write_would_be(
    body: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The model is the evaluation, in a database whose push was not analysed."""
    schema = SALE.replace("BODY", body)
    stored = EngineStore()
    with monkeypatch.context() as patch:
        patch.setattr(validate_schema, "violations", lambda *_: set())
        push(stored, schema)
    response = stored.query(WRITE)

    if response["status"] == 200:
        push(EngineStore(), schema)
    else:
        assert "cannot index the document" in response["summary"]
        assert "in indexes or constraints cannot" in refusal_of(EngineStore(), schema)
        push(stored, schema.replace("index byK", "history_days 1; index byK"))
