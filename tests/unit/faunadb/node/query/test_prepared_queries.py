"""Tests that everything prepared for a schema version changes no outcome, and ends with it.

The reference is the same engine with empty caches and with every specialization switched off.
"""

from functools import partial
from random import Random
from typing import Any

import pytest

from faunadb.cache import MEMO, LookupCounts
from faunadb.fql.documents import field_types
from faunadb.fql.executor import materialize
from faunadb.fql.runtime import storable
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.sizes import charge_value
from faunadb.model.codec import QueryResponse
from faunadb.node.query.program_cache import ProgramCache
from faunadb.node.requests import Caller, Query
from faunadb.store import document_writer
from faunadb.store.documents import DecodedVersions, decode_document
from faunadb.store.indexes import entries as index_entries
from faunadb.store.transaction import QueryView
from faunadb.store.writes.effects import Effects
from fuzz.fql_programs.database import Database
from fuzz.fql_programs.expressions import ProgramGenerator
from fuzz.fql_programs.literals import SETUP
from support.effort import seeds
from support.fql.deep_stack import on_deep_stack
from support.node.cluster import reraise
from support.store import LEADER_TERM

CHILD = Caller("admin", ("child",))
CALLERS = (
    *(Caller(), Caller("server"), Caller("server"), CHILD),
    *(Caller("server-readonly"), Caller("@role/clerk")),
)
# Equal numbers of different types, and values that each specialization must pass on.
VALUES: tuple[Any, ...] = (
    *({"@int": "1"}, {"@int": "1"}, {"@double": "1.0"}, True, {"@long": "3000000000"}, None),
    *(
        "a",
        "a",
        "b",
        "x" * 130,
        [],
        ["a", "b"],
        ["a", {"@int": "1"}, None],
        {"@date": "2024-02-29"},
    ),
    {"k": {"none": None, "refs": [{"@ref": {"id": "1", "coll": {"@mod": "P"}}}]}},
)
SIGNATURES = (
    *("Any", "String?", "Int | String | Null", "Array<String | Int | Null> | String | Null"),
    *("'a' | 'b' | true | Null", "Null | Number | Array<String>", "{ k: Any, n: Int = 1 }"),
)
INDEXES = (
    "{ terms: [{ field: 'a' }] }",
    "{ terms: [{ field: 'b' }] }",
    "{ terms: [{ field: 'b', mva: true }] }",
    "{ terms: [{ field: 'a' }], values: [{ field: 'c', order: 'desc' }] }",
    "{ terms: [{ field: 'a' }], values: [{ field: 'ts' }] }",
)
SCALAR_INDEXES = """{
  byTerm: { terms: [{ field: 'a' }], values: [{ field: 'id' }] },
  byValue: { values: [{ field: 'a', order: 'desc' }, { field: 'a' }] } }"""
# `$` is a random value, `%` a random object, `#` a random ID and `@` a random collection.
TEMPLATES = (
    *("@.create(%)", "@.create({ a: $, c: TransactionTime() })", "@.byId(#)", "@(#)! { a, b, ts }"),
    *("@.byId(#)!.update(%)", "@.byId(#)!.update({ a: $ })", "@(#)!.update({ a: $ })"),
    *("@(#)?.replace(%) ?? @.create({ id: #, a: $ })", "@(#)?.update(%)?.update(%)"),
    *("@(#)!.update({ ttl: Time.now().add(1, 'day') })", "@(#)!.update({ ttl: null })"),
    "@.create({ c: [P.definition] })",
    *("@.by($)", "@.by($).first()", "@.all().pageSize(2)", "@.all() { a, c }", "save(#, %)"),
    *("[#, #].map(id => @(id)?.update(%))", "$.length", "@(#)?.a.length"),
)


def collection(rng: Random, name: str) -> str:
    """Return a query that creates a collection with a random definition."""
    parts = [f"name: '{name}', document_ttls: true, indexes: {{ by: {rng.choice(INDEXES)} }}"]
    if name == "T":
        fields = [f'{field}: {{ signature: "{rng.choice(SIGNATURES)}" }}' for field in "ab"]
        parts.append(f"fields: {{ {', '.join(fields)}, c: {{ signature: 'Any', default: '7' }} }}")
        parts += rng.choice(([], ["wildcard: 'Any'"]))
    parts += rng.choice(([], [], ["constraints: [{ unique: ['u'] }]"]))
    return f"Collection.create({{ {', '.join(parts)} }})"


def schema_change(rng: Random) -> list[str]:
    """Return queries that change the schema. Some also use it before and after the change."""
    name, index = rng.choice("PT"), rng.choice(INDEXES)
    rename = "let p = P.definition; let t = T.definition; p.update({ name: 'U' })"
    return rng.choice(
        (
            [f"{name}.by(1); {name}.definition.update({{ indexes: {{ by: null }} }}); {name}(1)",
             f"{name}.definition.update({{ indexes: {{ by: {index} }} }}); {name}.by(1)"],
            [f"{name}.definition.delete(); {name}(1)", collection(rng, name), fill(name)],
            [f"{rename}; P(1)", "T.definition.update({ name: 'P' })",
             "U.definition.update({ name: 'T' })"],
            ["P.definition.update({ computed_fields: { twice: { body: 'p => [p.a, p.a]' } } })"],
            [f"save.definition.update({{ body: '(id, data) => {name}(id)?.replace(data)' }})"],
        )
    )  # fmt: skip


def fill(name: str) -> str:
    return f"[1, 2, 3].forEach(id => {name}.create({{ id: id }}))"


def template(rng: Random) -> dict[str, Any]:
    parts: list[Any] = []
    name = rng.choice("PT")
    for char in rng.choice(TEMPLATES):
        if char == "%":
            keys = rng.sample("abcu", rng.randrange(3))
            parts.append({"object": {key: {"value": rng.choice(VALUES)} for key in keys}})
        elif char in "$#":
            parts.append({"value": rng.choice(VALUES) if char == "$" else str(rng.randint(1, 4))})
        else:
            parts.append(name if char == "@" else char)
    return {"fql": parts}


def populated(rng: Random) -> Database:
    database = Database()
    database._store.now_us += 123  # A time with six fractional digits.
    for text in (*SETUP, "Database.create({ name: 'child' })"):
        assert "data" in database.run_query(text)
    for caller in (Caller(), CHILD):
        for text in (
            *(collection(rng, "P"), collection(rng, "T"), fill("P"), fill("T")),
            "Function.create({ name: 'save', body: '(id, data) => P(id)?.update(data)' })",
            """Role.create({ name: 'clerk', privileges: [
                 { resource: 'P', actions: { read: 'p => p.a != 1', write: true, create: true } },
                 { resource: 'T', actions: { read: true } },
                 { resource: 'save', actions: { call: true } }] })""",
        ):
            response = database.run_query(text, caller=caller)
            assert "data" in response, response
    return database


class _EveryName:
    def isdisjoint(self, _: object) -> bool:
        return False


def switch_off_specializations(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(materialize, "SPECIAL_FIELDS", _EveryName())
    for module in (materialize, storable):
        patch.setattr(module, "charge_value", lambda *args: charge_value(*args) | {object})
    patch.setattr(DecodedVersions, "document", lambda _, *args: decode_document(*args))
    patch.setattr(field_types, "run_checks", lambda checks, _, stored: (0, [*stored | checks]))
    patch.setattr(index_entries, "_SINGLE_TERMS", frozenset())
    patch.setattr(document_writer, "unchanged_indexes", lambda *_: ())


def transcript(seed: int, *, is_prepared: bool) -> tuple[list[Any], ProgramCache]:
    """Return the response, steps, read set and write set of random queries, and the cache."""
    rng = Random(seed)
    database, programs = populated(rng), ProgramGenerator(rng, seed * 30)
    engine, store = database._engine, database._store
    execute, log = engine.execute, []

    def record(query: Query, root: QueryView, budget: Budget) -> tuple[QueryResponse, QueryView]:
        if not is_prepared:
            engine.forget_uncommitted()
            store.schemas.clear()  # for the next query; this one has loaded its schema
            MEMO.clear()
        response, view = execute(query, root, budget)
        effects = view.effects(store.overlay.last, LEADER_TERM)
        log.append((response, query.kind.body, budget.spent, effects))
        return response, view

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(engine, "execute", record)
        if not is_prepared:
            switch_off_specializations(patch)
        for _ in range(4):
            queries = [*(template(rng) for _ in range(16)), programs.query(), programs.query()]
            for _ in range(2):
                for query in queries * 2:
                    database.run_query(
                        query,
                        caller=rng.choice(CALLERS),
                        format=rng.choice(("tagged", "tagged", "simple", "decorated")),
                        typecheck=rng.random() < 0.5,
                    )
                caller = rng.choice((Caller(), Caller(), CHILD))
                for text in schema_change(rng):
                    database.run_query(text, caller=caller)
    return log, engine.programs


@pytest.mark.parametrize("seed", seeds(1, 4))
def test_preparation_changes_no_response_cost_read_or_write(seed: int) -> None:
    def compare(seed: int) -> None:
        expected, cold = transcript(seed, is_prepared=False)
        actual, warm = transcript(seed, is_prepared=True)

        for expected_entry, entry in zip(expected, actual, strict=True):
            assert expected_entry == entry
        assert cold.verdict_lookups.hits == 0 < warm.verdict_lookups.hits
        assert warm.program_lookups.hits > 50
        assert sum(r.http_status == 200 and not e.read_only for r, *_, e in actual) > 20

    on_deep_stack(partial(compare, seed))


@pytest.mark.sampled(6)
@pytest.mark.parametrize(
    "value",
    [
        *("null", "true", "1", "3000000000", "1.5", "'a'", f"'{'x' * 200}'", "Bytes('AQI=')"),
        *("Time.now()", "Date.today()", "TransactionTime()", "[]", "{}", "[1, 2, 3, 4, 5]"),
        *("P(1)", "P(404)", "P.definition", "'é'", "{ 'é': 1 }", "{ a: null }", "[null]"),
        *("'😀'.at(0)", "Object.fromEntries([['😀'.at(0), 1]])", "'1'.parseLong()"),
    ],
    ids=lambda text: text[:20],
)
def test_stored_value_gives_same_result_and_cost_as_all_fields(value: str) -> None:
    """The value is indexed, and read before and after its commit, also in containers."""

    def responses() -> list[tuple[QueryResponse, int, Effects]]:
        database, found = Database(), []
        database.run_query(f"Collection.create({{ name: 'P', indexes: {SCALAR_INDEXES} }})")
        database.run_query("P.create({ id: 1 })")
        execute = database._engine.execute

        def record(query: Query, root: QueryView, budget: Budget) -> Any:
            response, view = execute(query, root, budget)
            found.append((response, budget.spent, view.effects((0, 0), LEADER_TERM)))
            return response, view

        database._engine.execute = record
        for text in (f"let v = {value}; P.create({{ id: 2, a: v, b: [v, {{ c: v }}] }})", "P(2)"):
            assert "data" in database.run_query(text)
        return found

    actual = responses()
    with pytest.MonkeyPatch.context() as patch:
        switch_off_specializations(patch)
        expected = responses()

    assert expected == actual


# ---------------------------------------------------------------- the verdict of the type checker


@pytest.fixture
def database() -> Database:
    database = Database()
    database.run_query("Database.create({ name: 'child' }); Collection.create({ name: 'P' })")
    return database


def verdict(database: Database, *parts: Any, **options: Any) -> str:
    """Return the static type of a query, or the code of its error."""
    response = database.run_query({"fql": list(parts)}, typecheck=True, **options)
    return str(response["error"]["code"] if "error" in response else response["static_type"])


def test_query_is_checked_once_for_all_values_of_the_same_types(database: Database) -> None:
    programs = database._engine.programs = ProgramCache(reraise)

    for n in range(1, 6):
        data = {"name": f"n{n}", "tags": ["t"] * n, "n": {"@int": str(n)}}
        assert "P" == verdict(database, "P.create(", {"value": data}, ")")

    assert LookupCounts(hits=4, misses=1) == programs.verdict_lookups == programs.program_lookups


def test_query_is_checked_once_for_all_literals_of_the_same_types(database: Database) -> None:
    programs = database._engine.programs = ProgramCache(reraise)

    for n in range(1, 6):
        text = f"P.create({{ url: 'https://{n}', tags: [\"{'t' * n}\"], n: -{n**9}, x: {n}.25 }})"
        assert "P" == verdict(database, text)

    assert LookupCounts(hits=4, misses=1) == programs.verdict_lookups


def test_verdict_depends_on_types_of_values(database: Database) -> None:
    values = [{"a": "text"}, {"a": True}, {"b": "text"}, {"a": "text"}]

    found = [verdict(database, {"value": value}, ".a.length") for value in values]

    assert ["Number", "invalid_query", "invalid_query", "Number"] == found


def test_verdict_ends_with_its_schema_version(database: Database) -> None:
    assert "invalid_query" == verdict(database, "Q.all().count()")

    database.run_query("Collection.create({ name: 'Q' })")

    assert "Number" == verdict(database, "Q.all().count()")


def test_verdicts_and_programs_are_not_shared_between_databases(database: Database) -> None:
    """A hit would reveal that another database has run the query. Both have schema version 0."""
    database.run_query("Database.create({ name: 'other' })")
    programs = database._engine.programs = ProgramCache(reraise)

    for name in ("child", "other"):
        verdict(database, "true", caller=Caller("admin", (name,)))

    assert LookupCounts(hits=0, misses=2) == programs.verdict_lookups == programs.program_lookups


def test_verdict_is_not_shared_with_caller_who_may_not_see_schema(database: Database) -> None:
    database.run_query("Role.create({ name: 'nobody' })")
    programs = database._engine.programs = ProgramCache(reraise)

    for role in ("admin", "@role/nobody", "server"):
        verdict(database, "P.all()", caller=Caller(role))

    assert LookupCounts(hits=1, misses=2) == programs.verdict_lookups


def test_verdicts_are_bounded_in_bytes(database: Database) -> None:
    """The text is the same, but each request has another type."""
    programs = database._engine.programs = ProgramCache(reraise, bytes_max=200_000)

    for n in range(100):
        verdict(database, {"value": {f"{n}".ljust(1000, "k"): True}}, "; 1")

    assert 100_000 < programs.size_bytes <= 200_000
    assert len(programs._programs) < 20


# ---------------------------------------------------------------- names and writes


def test_name_is_bound_again_in_each_schema_version(database: Database) -> None:
    """The compiled body of the function outlives the schema version."""
    index = "P.definition.update({ indexes: { by: { terms: [{ field: '%s' }] } } })"
    database.run_query("Function.create({ name: 'f', body: '() => P.by(1).first()!.name' })")
    database.run_query("P.create({ name: 'a', a: 1 }); P.create({ name: 'b', b: 1 })")
    found = []
    for changes in (
        [index % "a"],
        [index % "b"],
        ["P.definition.delete()", "Collection.create({ name: 'P' })", index % "b",
         "P.create({ name: 'new', b: 1 })"],
    ):  # fmt: skip
        for change in changes:
            database.run_query(change)
        found.append(database.run_query("f()").get("data"))

    assert ["a", "b", "new"] == found


def test_reference_check_ends_with_its_schema_version(database: Database) -> None:
    """The definition of T stays the same, but the name in its type gets another collection."""
    database.run_query("Collection.create({ name: 'Q' })")
    database.run_query("Collection.create({ name: 'T', fields: { p: { signature: 'Ref<P>' } } })")
    assert "data" in database.run_query("T.create({ p: P(1) }).delete()")
    assert "data" in database.run_query(
        "let p = P.definition; let q = Q.definition;"
        "p.update({ name: 'Old' }); q.update({ name: 'P' })"
    )

    assert "data" in database.run_query("T.create({ p: P(1) })")
    assert "error" in database.run_query("T.create({ p: Old(1) })")


def test_prepared_defaults_and_constraints_are_evaluated_for_each_write(database: Database) -> None:
    database.run_query(
        """Collection.create({ name: 'T',
          fields: { a: { signature: '{ b: String = newId().toString() }' } },
          constraints: [{ check: { name: 'few', body: '_ => T.all().count() < 3' } }] })"""
    )

    first, second, third = [database.run_query("T.create({}).a.b") for _ in range(3)]

    assert first["data"] != second["data"]
    assert "constraint_failure" == third["error"]["code"]


def test_update_back_to_stored_value_checks_unique_constraint(database: Database) -> None:
    """The last write equals the stored version, but another document has taken the value."""
    database.run_query("P.definition.update({ constraints: [{ unique: ['u'] }] })")
    database.run_query("P.create({ id: 1, u: 1 })")

    response = database.run_query(
        "P(1)!.update({ u: 2 }); P.create({ u: 1 }); P(1)!.update({ u: 1 })"
    )

    assert "constraint_failure" == response.get("error", {}).get("code")


def test_user_fields_may_have_names_that_are_internal_in_definitions(database: Database) -> None:
    database.run_query("P.create({ id: 1, '$floor': 'ground' })")

    assert "ground" == database.run_query("P(1)!['$floor']")["data"]
