"""A function with a role reveals nothing about a hidden document that its signature omits."""

import itertools

import pytest

from support.fql.engine_store import EngineStore
from support.fql.pushes import push

COPIES = "Array.sequence(0, 40)"
# How a document `doc` is passed, and how the function obtains it from its parameter `x`.
CARRIERS = [
    ("doc", "x"),
    ("{ a: [doc] }", "x.a[0]"),
    ("() => doc", "x()"),
    ("Set.single(doc)", "x.first()"),
    ("at (Time.now()) { Note(doc?.id ?? 1) }", "x"),
]
USES = [
    "d.title",
    "d?.title",
    "d.data",
    "d { title }",
    "d.loud",
    "d.exists()",
    "d == null",
    "Copy.create({ title: d.title }).title",
    "d.update({}).title",
    "d.delete()",
    "typed(d)",
    "Note.where(.title == d.title).count()",
    f"{COPIES}.map(_ => d).toSet().map(.title).toArray()",
    "Copy.all().map(_ => d).where(.title == 'gold').count()",
]
ORIGINS = ["Note(1)", "found()", "touched()"]
HEADS = ["(x)", "(x: Any): Any", "(x: Any, ...more: Ref<Copy>): Any"]
BASE = """
collection User {}
collection Copy {}
collection Note { compute loud = (.title.toUpperCase()) }
role user {
  membership User
  privileges Note { read { predicate (.shared == true) } }
  CALLS
}
@role(server) function typed(note: Ref<Note>): Any { note.title }
@role(server) function found() { Note.all().first() }
@role(server) function touched() { Note.all().first()?.update({}) }
@role(server) function untyped(note) { note.title }
@role(server) function relay(note: Ref<Note>): Any { untyped(note) }
@role(server) function reread(note) { Note.byId(note.id).title }
@role(server) function titles(notes) { notes.toSet().map(.title).toArray() }
@role(server) function listed() { Note.all().toArray() }
"""
CASES = [
    *itertools.product(CARRIERS, USES, HEADS[:1]),
    *itertools.product(CARRIERS, USES[:1], HEADS),
]


def world(note):
    store = EngineStore(typechecked=False)
    functions = [
        f"@role(server) function f{number}{head} {{ let d = {unpack}; {use} }}"
        for number, ((_, unpack), use, head) in enumerate(CASES)
    ]
    names = [f"f{number}" for number in range(len(CASES))]
    names += ["typed", "found", "touched", "relay", "reread", "titles", "listed"]
    calls = "\n".join(f"privileges {name} {{ call }}" for name in names)
    push(store, BASE.replace("CALLS", calls) + "\n".join(functions))
    store.data(f"{COPIES}.forEach(id => Copy.create({{ id: id }}))")
    store.data(
        f"{COPIES}.forEach(n => Note.create(Object.assign({{ id: n + 1 }}, note)))", note=note
    )
    return store, store.data("Token.create({ document: User.create({ id: 1 }) }).secret")


@pytest.fixture(scope="module")
def worlds():
    notes = [{"title": "gold"}, {"title": "lead"}, {"title": "gold", "shared": True}]
    return [world(note) for note in notes]


def answer(world, text, who=None):
    store, secret = world
    with store.as_worker():
        response = store.query(text, who or secret, commit=False, hints=False)
    return response["data"]


@pytest.mark.parametrize("origin", ORIGINS)
def test_hidden_document_is_missing_and_a_readable_one_is_not(worlds, origin):
    gold, lead, shared = worlds
    for number, ((pack, _), use, _) in enumerate(CASES):
        text = f"let doc = {origin}; f{number}({pack})"

        assert answer(gold, text) == answer(lead, text), (text, use)
        assert answer(gold, text) != answer(shared, text), (text, use)


def test_documents_that_another_function_has_scanned_are_missing(worlds):
    gold, _, shared = worlds
    hidden = answer(gold, "titles(listed())")

    assert "gold" not in str(hidden)
    assert "document_not_found" == hidden["code"]
    assert ["gold"] * 40 == answer(shared, "titles(listed())")


@pytest.mark.parametrize("function", ["typed", "relay", "reread"])
def test_function_can_read_the_document_deliberately(worlds, function):
    assert "gold" == answer(worlds[0], f"{function}(Note(1))")
