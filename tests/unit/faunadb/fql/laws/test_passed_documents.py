"""A function with a role neither reveals nor ignores a document that is hidden from its caller."""

import itertools
import random

import pytest

from support.effort import seeds
from support.fql.batch_modes import random_sizes
from support.fql.column_cache import seeds_and_caches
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


@pytest.mark.sampled(1)
@pytest.mark.parametrize("origin", ORIGINS)
def test_response_depends_on_a_readable_document_and_not_on_a_hidden_one(worlds, origin):
    gold, lead, shared = worlds
    for number, ((pack, _), use, _) in enumerate(CASES):
        text = f"let doc = {origin}; f{number}({pack})"

        assert answer(gold, text) == answer(lead, text), (text, use)
        assert answer(gold, text) != answer(shared, text), (text, use)


def test_documents_that_another_function_has_scanned_stay_hidden(worlds):
    gold, _, shared = worlds
    hidden = answer(gold, "titles(listed())")

    assert "gold" not in str(hidden)
    assert "permission_denied" == hidden["code"]
    assert ["gold"] * 40 == answer(shared, "titles(listed())")


@pytest.mark.parametrize("function", ["typed", "relay", "reread"])
def test_function_can_read_the_document_deliberately(worlds, function):
    assert "gold" == answer(worlds[0], f"{function}(Note(1))")


ROOMS = """
collection User {}
collection Room { compute closed = (room => room.locked) }
collection Door { index byRoom { terms [.room] } }
collection Log {}
role staff { privileges Room { read; history_read }; privileges Door { read; history_read }
  privileges Log { create; read }; CALLS }
role user { membership User; privileges Door { read; history_read }; CALLS
  privileges Room { read { predicate (SEES) }; history_read { predicate (SEES) } }
}
""".replace("SEES", "room => !room.exists() || Query.identity().sees")
# How a room is wrapped, and how a function obtains it from its parameter.
WRAPPERS = [
    ("{}", "{}"),
    ("{{ a: [{}] }}", "{}.a[0]"),
    ("Set.single({})", "{}.first()"),
    ("(r => () => r)({})", "{}()"),
]
# The ways in which a function can find out something about the room `d`.
CHECKS = [
    "d?.locked == true",
    "d?.closed ?? false",
    "d?.['locked']",
    "d == null",
    "[d] == [null]",
    "(d ?? { locked: false }).locked",
    "d.exists()",
    "d { locked }",
    '"#{d}".length',
    "d.toString == null",
    "Object.keys(d ?? {}).length",
    "Door.where(.room == d).count()",
    "Door.byRoom(d).count()",
    "Door.all().where(_ => d?.locked != true).count()",
    "Door.all().map(_ => d).where(r => r?.locked == true).count()",
    "Door.all().map(_ => d).where(r => r == null).count()",
    "[d, d].toSet().distinct().map(r => r?.locked).toArray()",
    "d?.id.toString()",
    "null",
]
SIGNATURES = ["(x)", "(x: Any): Any", "(x: Any, ...more: Ref<Room>): Any"]
ARGUMENTS = ["Room(n)", "Door(n).room", "Door.all().map(.room).drop(n - 1).first()"]


def generated_functions(rng, count):
    """Return the definitions of `f0` and so on, and for each how a room is passed to it."""
    definitions, wrappers = [], []
    for number in range(count):
        pack, unpack = rng.choice(WRAPPERS)
        value = CHECKS[number % len(CHECKS)]
        if number >= len(CHECKS):
            inner = rng.randrange(number)
            value = f"[f{inner}({wrappers[inner].format('d')}), {rng.choice([value, 0])}]"
        body = rng.choice(["found", "Log.create({ found: found }).found"])
        role = rng.choice(["@role(server)", "@role(staff)"])
        definitions.append(
            f"{role} function f{number}{rng.choice(SIGNATURES)} "
            f"{{ let d = {unpack.format('x')}; let found = {value}; {body} }}"
        )
        wrappers.append(pack)
    return definitions, wrappers


@seeds_and_caches(seeds(1, 6, 15))
def test_hiding_a_passed_document_changes_nothing_or_fails_the_call(seed):
    rng = random.Random(seed)
    definitions, wrappers = generated_functions(rng, 2 * len(CHECKS))
    store = EngineStore(typechecked=False)
    calls = "; ".join(f"privileges f{number} {{ call }}" for number in range(len(wrappers)))
    push(store, ROOMS.replace("CALLS", calls) + "\n".join(definitions))
    store.data("[1, 2].forEach(n => Room.create({ id: n, locked: n == 1 }))")
    store.data("[1, 2, 3].forEach(n => Door.create({ id: n, room: Room(n) }))")
    store.data("Array.sequence(4, 40).forEach(n => Door.create({ id: n }))")
    seeing, blind = store.data(
        "[true, false].map(b => Token.create({ document: User.create({ sees: b }) }).secret)"
    )

    def outcome(text, who, room):
        response = store.query(text, who, commit=False, hints=False, n=room)
        return response["status"], response["data"]

    refusals = 0
    for number, pack in enumerate(wrappers):
        call = f"f{number}({pack.format(rng.choice(ARGUMENTS))})"
        text = rng.choice([call, call, f"at (Time.now().subtract(1, 'millisecond')) {{ {call} }}"])
        with random_sizes(rng):
            hidden, absent = outcome(text, blind, 1), outcome(text, blind, 3)
            visible = outcome(text, seeing, 1)
        note = text, definitions[number]
        assert 200 == visible[0] or "invalid_write" == visible[1]["code"], (visible, note)
        if "was passed a document of `Room`" in str(hidden):
            refusals += 1
            assert "permission_denied" == hidden[1]["code"], note
            # A function whose type names the collection may have tested the existence before.
            assert hidden == absent or "byId" in str(hidden), note
        else:
            assert hidden == visible, note
    assert refusals


@pytest.fixture(scope="module")
def rooms():
    store = EngineStore(typechecked=False)
    functions = """
      @role(server) function enter(room) { room?.locked ?? "absent" }
      @role(server) function print(room: Ref<Room>): Any { "#{room}" }
      @role(server) function locks(cursor: String, ...more: Ref<Room>): Any {
        Set.paginate(cursor).data.map(room => room?.locked ?? "absent")
      }
      @role(server) function doors(room) { Door.where(.room == room).count() }
      role guest { privileges Room { read }; CALLS }"""
    calls = "; ".join(
        f"privileges {one} {{ call }}" for one in ("enter", "print", "locks", "doors")
    )
    push(store, (ROOMS + functions).replace("CALLS", calls))
    store.data("Door.create({ room: Room.create({ id: 1, locked: true }) })")
    store.data("User.create({ id: 1, sees: false })")
    return store


@pytest.mark.parametrize(
    ("text", "remedy"),
    [
        ("enter(Room(n))", "declare the parameter as `Ref<Room>`"),
        ("print(Room(n))", "`Room.byId(doc.id)`"),
        ("locks([0, Room(n)].toSet().paginate(1).after)", "`Room.byId(doc.id)`"),
        ("at (Time.now().subtract(1, 'millisecond')) { print(Room(n)) }", "`history_read`"),
    ],
)
def test_hidden_and_absent_documents_fail_with_the_same_remedy(rooms, text, remedy):
    hidden, absent = (rooms.query(text, "@doc/User/1", n=n)["data"] for n in (1, 3))

    assert hidden == absent
    assert remedy in hidden["message"]


@pytest.mark.parametrize("who", ["@role/guest", "server"])
def test_reader_of_the_whole_collection_can_pass_an_absent_document(rooms, who):
    cursor = "[0, Room(3)].toSet().paginate(1).after"
    text = f"[enter(Room(3)), print(Room(3)), locks({cursor})]"

    assert ["absent", "null", ["absent"]] == rooms.data(text, who)


def test_comparison_with_a_hidden_document_uses_the_index(rooms):
    response = rooms.query("doors(Room(1))", "@doc/User/1", explain=True)

    assert 1 == response["data"]
    assert "byRoom" in str(response)
