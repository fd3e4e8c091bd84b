"""A property test: `faunadb export` followed by `faunadb import` reproduces a database.

The two databases are compared through their stores and through queries, so a value that both
commands would lose in the same way is noticed too.
"""

import struct
import tempfile
from dataclasses import dataclass
from math import isnan
from pathlib import Path
from typing import Any

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from faunadb.fql.fsl.printer import print_definition
from faunadb.fql.runtime.authorization import SYSTEM_NAMES
from faunadb.fql.runtime.storable import without_nulls
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.schema import SPECIAL_FIELDS, SystemCollection
from faunadb.model.values import LONG_MAX, Date, Ref, Time
from support.effort import examples
from support.exporting import export, without_manifest
from support.fql.engine_store import EngineStore
from support.importing import ImportHarness, write_export
from support.store.harness import put_document
from support.store.values import scalars

NAMES = ("User", "user", "Deleted", "gift-cards", "shop.orders", "..", "100%", "x" * 200)
CLAUSES = (
    "history_days 3",
    "ttl_days 30",
    "index byKind { terms [.kind]\n values [desc(.ts), .a] }",
    "index byTag { terms [mva(.b)] }",
    "unique [.serial]",
    "compute c = (doc => doc.serial + 1)",
    "check positive (doc => doc.serial >= 0)",
    "serial: Int\n seen: Time? = Time.now()\n *: Any",
)
ITEMS = (
    "// A comment.\nfunction double(n: Number): Number { n * 2 }",
    "@role(server)\n@alias(Plus)\nfunction add(a, b) { a + b }",
    "role reader { membership Person\n privileges Person { read { predicate (p => true) } } }",
    'access provider idp { issuer "https://idp.example"\n jwks_uri "https://idp.example/keys" }',
)
FAR_FUTURE_S = 4_000_000_000

keys = st.one_of(
    st.sampled_from([*sorted(SPECIAL_FIELDS), "a", "b", "c", "@int", "@ref", "@object", "$steps"]),
    st.text(max_size=3),
)
leaves = st.one_of(
    scalars,
    st.integers(-(10**20), 10**21).map(Time),
    st.integers(-(10**8), 10**8).map(Date),
    st.builds(Ref, st.sampled_from([SystemCollection.KEY.value, 1027, 5000]), st.integers(-2, 9)),
    st.just(Ref(SystemCollection.COLLECTION.value, 1024)),  # a definition
)
values = st.recursive(
    leaves,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(keys, inner, max_size=3),
    max_leaves=6,
)
document_sets = st.dictionaries(
    st.integers(0, 5) | st.integers(0, LONG_MAX),
    st.tuples(
        st.dictionaries(keys, values, max_size=5).map(without_nulls),
        st.none() | st.integers(0, 10**15).map(lambda n: Time(FAR_FUTURE_S * 10**9 + n)),
    ),
    max_size=5,
)


@dataclass(frozen=True)
class Content:
    """A random database. `collections` maps each name to its clauses and its documents."""

    collections: dict[str, tuple[set[str], dict[int, tuple[dict[str, Any], Time | None]]]]
    items: set[str]
    passwords: list[str]
    is_migrated: bool


contents = st.builds(
    Content,
    st.dictionaries(
        st.sampled_from(NAMES),
        st.tuples(st.sets(st.sampled_from(CLAUSES)), document_sets),
        min_size=1,
        max_size=3,
    ),
    st.sets(st.sampled_from(ITEMS)),
    st.lists(st.text(min_size=1, max_size=8), max_size=1),
    st.booleans(),
)


def build(content: Content, folder: Path) -> EngineStore:
    """Create the database. Its schema is imported, because only an import accepts legacy names."""
    items = ["collection Person { name: String }", *sorted(content.items)]
    for name, (clauses, _) in content.collections.items():
        head = print_definition(SystemCollection.COLLECTION, {"name": name}).partition("{")[0]
        items.append(head + "{\n" + "\n".join(sorted(clauses)) + "\n}")
    harness = ImportHarness(folder)
    harness.run(write_export(folder / "schema-only", {}, "\n".join(items)))
    store = harness.store
    for name, (_, documents) in content.collections.items():
        coll = store.world.view().schema.names[name]
        for serial, (doc_id, (fields, ttl)) in enumerate(documents.items()):
            data = {**fields, "serial": serial, "kind": "any"}
            store.world.run(put_document(coll, doc_id, data, ttl))
    store.data('Person.create({ id: "1", name: "Ada" }); null')
    for password in content.passwords:
        store.data('Credential.create({ document: Person("1"), password: p }); null', p=password)
    if content.is_migrated:  # the stored version keeps its old shape
        store.data("""Person.definition.update({
            fields: { name: null, nick: { signature: "String" } },
            migrations: [{ move: { field: ".name", to: ".nick" } }]
        }); null""")
    return store


def stored_documents(store: EngineStore) -> dict[str, list[Any]]:
    """Return the documents in a form that compares types exactly and collections by name."""
    view = store.world.view()
    names = {coll.id: coll.name for coll in view.schema.collections.values()}

    def exact(value: Any) -> Any:
        match value:
            case dict():
                return {key: exact(item) for key, item in value.items()}
            case list():
                return [exact(item) for item in value]
            case Ref():
                return "Ref", (names | SYSTEM_NAMES).get(value.coll), value.id
            case float():
                return "NaN" if isnan(value) else struct.pack("d", value)
        return type(value), value

    return {
        name: [(doc.id, doc.shown_ts, doc.ttl, exact(doc.data)) for doc in view.scan(number)]
        for number, name in (names | {SystemCollection.CREDENTIAL: "Credential"}).items()
    }


def answers(store: EngineStore, content: Content) -> list[Any]:
    """Return the schema and the contents of the indexes, as clients see them."""
    found = [store.schema(SchemaRequest("file", name="main.fsl"))["data"]]
    for kind in ("Collection", "Function", "Role", "AccessProvider"):
        definitions = store.data(f"{kind}.all().toArray()")
        found.append({each["name"]: each | {"ts": None} for each in definitions})
    for name, (clauses, _) in content.collections.items():
        if any("byKind" in clause for clause in clauses):
            query = 'Collection(name).byKind("any").map(doc => [doc.id, doc.ts]).toArray()'
            found.append(store.data(query, name=name))
    return found


@settings(max_examples=examples(30), suppress_health_check=list(HealthCheck))
@given(contents, st.booleans())
def test_export_and_import_reproduce_a_database(content: Content, compress: bool) -> None:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        original = build(content, folder)
        first = export(original, folder / "first", compress=compress)

        importer = ImportHarness(folder)
        importer.store.now_us = original.now_us + 10**9
        importer.run(folder / "first")
        copy = importer.store

        assert stored_documents(original) == stored_documents(copy)
        assert answers(original, content) == answers(copy, content)
        second = export(copy, folder / "second", compress=compress)
        assert without_manifest(first) == without_manifest(second)
        for password in content.passwords:
            credential = 'Credential.byDocument(Person("1"))!'
            token = copy.data(f"{credential}.login(p).secret", p=password)
            assert "1" == copy.data("Query.identity()?.id", token)
            assert not copy.data(f"{credential}.verify(p)", p=password + "!")
