"""A change of types without steps is accepted exactly if every document fits, and loses nothing."""

import random
import re

import pytest

from faunadb.fql.migrations import narrowing
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.store.catalog import index_backfill
from support.effort import IS_SMALL, seeds
from support.fql.engine_store import EngineStore
from support.fql.pushes import push, push_and_commit, refusal_of

LINE, TAXED = {"cents": 1}, {"cents": 1, "tax": 2}
# Each type, with all of the values in these tests that it admits.
TYPES = {
    "Int": [1],
    "Int?": [1, None],
    "Int | String": [1, "a", "b"],
    "Int | String | Null": [1, "a", "b", None],
    '"a"': ["a"],
    '"a" | "b"': ["a", "b"],
    "Array<{ cents: Int, tax: Int? }>": [[], [LINE], [TAXED], [TAXED, LINE]],
    "Array<{ cents: Int, tax: Int }>": [[], [TAXED]],
    "Any": [1, "a", "b", None, [], [LINE], [TAXED], [TAXED, LINE]],
}
NAMES = "xyz"
ALL = "C.all().map(c => [c.id, c.data]).toArray()"


class Schema:
    """The model of the collection `C`."""

    def __init__(self, types, has_wildcard, defaults=()):
        self.types, self.defaults = types, defaults
        self.is_open = has_wildcard or not types
        fields = [f"{n}: {t}" + " = 1" * (n in defaults) for n, t in types.items()]
        fields += ["*: Any"] * (has_wildcard and bool(types))
        self.text = "collection C {\n" + "\n".join(fields) + "\nhistory_days 1 }"

    def values(self, name):
        if name in self.types:
            return TYPES[self.types[name]]
        return TYPES["Any"] if self.is_open else [None]

    def admits(self, document):
        return all(document.get(name) in self.values(name) for name in NAMES)

    def migrated(self, document, live):
        """Return a document of the schema `live` as this one reads it."""
        new = [name for name in self.defaults if name not in live.types and not live.is_open]
        return dict.fromkeys(new, 1) | document

    def successor(self, rng, documents):
        """Return a schema that often fits the documents, and that removes no field."""
        types = dict(self.types)
        for name in rng.sample(NAMES, rng.randint(1, 2)):
            used = [one.get(name) for one in documents.values()]
            fitting = [text for text, values in TYPES.items() if all(v in values for v in used)]
            types[name] = rng.choice(fitting if rng.random() < 0.7 else [*TYPES])
        defaults = [
            name for name, text in types.items() if "Int" in text[:3] and rng.random() < 0.3
        ]
        return Schema(types, rng.random() < 0.3, defaults)


def write(rng, store, schema, documents, liked):
    """Change a document as a client of the active schema does, with a taste for `liked` values."""
    doc_id = str(rng.randrange(1, 12))
    if rng.random() < 0.2:
        documents.pop(doc_id, None)
        store.data("C(id)?.delete(); null", id=doc_id)
        return
    fields = {}
    for name in NAMES:
        preferred = [value for value in schema.values(name) if value in liked.values(name)]
        fields[name] = rng.choice(
            preferred if preferred and rng.random() < 0.9 else schema.values(name)
        )
    fields = {name: v for name, v in fields.items() if v is not None or name in schema.types}
    text = "C(id)?.replace(fields) ?? C.create(Object.assign({ id: id }, fields)); null"
    store.data(text, id=doc_id, fields=fields)
    documents[doc_id] = {name: value for name, value in fields.items() if value is not None}


def request(store, action, schema=None, **options):
    files = (("main.fsl", schema.text),) if schema else ()
    return store.schema(SchemaRequest(action, files, **options))


def named_ids(text):
    return set(re.findall(r"(\d+) \(`", text))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", seeds(2, 20, 100))
def test_change_is_accepted_exactly_if_every_document_fits(seed, monkeypatch):
    rng = random.Random(seed)
    monkeypatch.setattr(narrowing, "SYNC_BUILD_DOCUMENTS_MAX", rng.choice([0, 2, 128]))
    monkeypatch.setattr(index_backfill, "STEP_VISITED_MAX", 2)
    store, documents, history = EngineStore(typechecked=False), {}, {}
    active = Schema({}, has_wildcard=True) if seed % 2 else Schema({"x": "Any"}, has_wildcard=False)
    push(store, active.text)
    outcomes = set()
    for _ in range(12):
        for _ in range(rng.randrange(4) if documents else 8):
            write(rng, store, active, documents, Schema({"x": "Int", "y": '"a"'}, False))
        new = active.successor(rng, documents)

        def misfits(new=new, live=active):
            return {n for n, one in documents.items() if not new.admits(new.migrated(one, live))}

        response = request(store, "update", new, staged=True)
        if response["status"] == 200:
            # Clients write, and steps are lost or lack space, while the check runs.
            for _ in range(rng.randrange(8)):
                write(rng, store, active, documents, new)
                store.build_step(lacks_space=rng.random() < 0.2)
                status = request(store, "status", diff="summary")["data"]
                assert status["status"] != "ready" or not misfits()
                assert named_ids(status["pending_summary"]) <= misfits()
            while store.build_step():
                pass
            write(rng, store, active, documents, new)
            status = request(store, "status", diff="summary", details=True)["data"]
            assert [] == status["confirm"]
            response = request(store, "commit")
            if response["status"] != 200:
                response["data"]["message"] = status["pending_summary"]
                request(store, "abandon")

        note = active.text, new.text, documents, response
        assert (response["status"] == 200) == (not misfits()), note
        outcomes.add(response["status"])
        if misfits():
            assert set() < named_ids(response["data"]["message"]) <= misfits(), note
        else:
            for state in (documents, *history.values()):
                state |= {n: new.migrated(one, active) for n, one in state.items()}
            active = new
        history[store.data("Time.now().toString()")] = dict(documents)
        assert documents == dict(store.data(ALL))
    for time, state in history.items():
        assert state == dict(store.data(f"at (Time(time)) {{ {ALL} }}", time=time))
    assert IS_SMALL or 200 in outcomes


WIDE, NARROW = "collection C { n: Int? }", "collection C { n: Int }"


@pytest.fixture
def large():
    store = EngineStore()
    push(store, WIDE)
    store.data("Set.sequence(1, 301).forEach(n => C.create({ id: n, n: n }))")
    return store


def test_large_collection_must_be_staged_and_shows_its_progress(large, monkeypatch):
    monkeypatch.setattr(index_backfill, "STEP_VISITED_MAX", 200)
    assert "Stage the change" in refusal_of(large, NARROW)
    assert ["the check of the new field types of C"] == push(large, NARROW, "diff", details=True)[
        "builds"
    ]

    push(large, NARROW, staged=True)
    large.build_step()

    (check,) = large.schema(SchemaRequest("indexes"))["data"]["indexes"]
    assert ("building", 200) == (check["status"], check["documents_indexed"])
    assert 400 == large.schema(SchemaRequest("commit"))["status"]


def test_staged_schema_becomes_ready_when_its_documents_are_corrected(large):
    large.data("C(300).update({ n: null }); null")
    push(large, NARROW, staged=True)
    while large.build_step():
        pass
    status = large.schema(SchemaRequest("status", diff="summary"))["data"]
    assert ("failed", {"300"}) == (status["status"], named_ids(status["pending_summary"]))

    large.data("C(300).update({ n: 0 }); null")

    assert 200 == large.schema(SchemaRequest("commit"))["status"]
    assert "constraint_failure" == large.error("C.create({})")
    assert [] == large.schema(SchemaRequest("indexes"))["data"]["indexes"]


def test_type_can_be_narrowed_beside_the_steps_of_other_fields(large):
    push(large, "collection C { n: Int?; a: Int? }")
    new = "collection C { n: Int; b: Int?; c: Int = 7; migrations { move .a -> .b } }"

    push_and_commit(large, new)

    assert {"n": 300, "c": 7} == large.data("C(300).data")


def test_caller_that_cannot_read_the_documents_learns_nothing_about_them():
    messages = []
    for value in (1, None):
        store = EngineStore(typechecked=False)
        push(store, WIDE + "\nrole editor { privileges Collection { read; write } }")
        store.data("C.create({ n: n }); null", n=value)
        change = "C.definition.update({ fields: { n: { signature: 'Int' } } })"
        messages.append(store.query(change, "@role/editor")["data"])

    assert messages[0] == messages[1]
    assert "invalid_schema" == messages[0]["code"]


def test_step_cannot_displace_a_value_while_the_wildcard_is_removed():
    store = EngineStore()
    push(store, "collection C {}")
    store.data("C.create({ n: 'text' }); null")

    assert "wildcard" in refusal_of(store, "collection C { n: Int?; migrations { add .n } }")


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ("o: { x: Int }; note: String?", {"o": {"x": 1}}),
        ("o: { x: Int }; note: String? = 'new'", {"o": {"x": 1}, "note": "new"}),
        ("o: { x: Int, y: Int = 2 }", {"o": {"x": 1, "y": 2}}),
        ("o: { x: Int }; p: { y: Int = 2, z: Int? }", {"o": {"x": 1}, "p": {"y": 2}}),
        ("o: { x: Int }; *: Any", {"o": {"x": 1}}),
        *(
            (f"o: {{ x: Int }}; c: Ref<C>; migrations {{ add .c; backfill .c = {doc} }}", "1")
            for doc in ("C('1')", "C.byId('1')")
        ),
    ],
)
def test_addition_needs_neither_a_step_nor_a_check(fields, expected):
    store = EngineStore()
    push(store, "collection C { o: { x: Int } }")
    store.data("Set.sequence(1, 201).forEach(n => C.create({ id: n, o: { x: 1 } }))")

    push(store, f"collection C {{ {fields} }}")

    assert expected == store.data("C(200).c?.id ?? C(200).data")


LINES = "lines: Array<Int>"


@pytest.mark.parametrize(
    ("fields", "steps", "expected"),
    [
        (
            LINES,
            "split .lines -> .lines, .tmp; drop .tmp; backfill .lines = []",
            (
                "erase each whole value of `.lines` in collection `C` that does not have the type "
                "`Array<Int>`, and put `[]` in its place"
            ),
        ),
        ("n: Int?", "move .lines -> .tmp; drop .tmp", "drop field `.lines` from collection `C`"),
        (
            "a: Int?",
            "split .lines -> .a, .b; move .b -> .tmp; drop .tmp",
            (
                "erase each whole value of `.lines` in collection `C` that does not have the type "
                "`Int | Null`"
            ),
        ),
    ],
)
def test_confirmation_names_the_field_that_loses_values(fields, steps, expected):
    store = EngineStore()
    push(store, "collection C { lines: Array<Int?> }")
    store.data("C.create({ lines: [1, null] }); null")

    found = push(
        store, f"collection C {{ {fields}; migrations {{ {steps} }} }}", "diff", details=True
    )

    assert [expected] == found["confirm"]


def test_hint_for_the_first_field_of_a_collection_keeps_a_value_that_does_not_fit():
    store = EngineStore()
    push_and_commit(store, "collection C {}")
    store.data("C.create({ id: 1, n: 2.5, other: 1 }).id")

    hint = refusal_of(store, "collection C { n: Int }").partition("hint: Or define")[2]
    steps = re.findall(r"(?:add|move_\w+|backfill) \.\w+(?: = <expr>)?", hint.partition("hint")[0])
    migrations = "\n".join(steps).replace("<expr>", "0")
    fields = "n: Int\nconflicts: { *: Any }?"
    push_and_commit(store, f"collection C {{\n{fields}\nmigrations {{\n{migrations}\n}} }}")

    assert [["1", {"n": 0, "conflicts": {"n": 2.5, "other": 1}}]] == store.data(ALL)
