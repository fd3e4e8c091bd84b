"""The paths by which versions reach a caller and by which code crosses a change of role.

These are safety rules 31 and 32 in `docs/internals/safety.md`. `test_non_interference.py` covers
random combinations, and `cases/access.yaml` the privileges themselves.
"""

import json
from typing import Any

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.fql.wire.event_cursors import decode_position
from faunadb.node.requests import FeedRequest
from support.fql.engine_store import EngineStore

pytestmark = pytest.mark.usefixtures("small_batches")

GUEST, READER, HISTORIAN = "@role/guest", "@role/reader", "@role/historian"
SCHEMA = """
collection Note { history_days 1
  index byPay { values [.pay] } }
collection Vault {}
collection User { index byMail { terms [.mail] } }
collection Seat { index byRow { terms [.row] }
  check notFull (s => Seat.byRow(s.row).count() <= 2) }

@role(server) function more(c) { Set.paginate(c) }
@role(server) function moreValues(c) { Set.paginate(c).data.map(.v) }
@role(server) function firstValues() { Vault.all().map(.v).paginate(1) }
@role(server) function firstDocuments() { Vault.all().paginate(1) }
@role(reader) function firstNotes() { Note.all().map(.text).paginate(1) }
@role(server) function lower(x) { x.toLowerCase() }
@role(server) function invoke(f) { f() }
@role(server) function collect(s) { s.toArray() }
@role(server) function greet(x) { "Hello #{x}" }
@role(server) function refuse(x) { abort(x) }
@role(server) function value(d) { d.v }
@role(server) function declared(d: Ref<Vault>): Any { d.v }
@role(server) function text(d) { d.text }
@role(server) function opener() { () => Vault(1)?.v }
@role(server) function chatty() { [Vault(1).v].forEach(log) }
@role(server) function internal() { Vault(1).v }
@role(server) function nested() { invoke(() => Vault(1).v) }
@role(server) function logIn(mail: String, word: String): String {
  Credential.byDocument(User.byMail(mail.toLowerCase()).first()!)!.login(word).secret
}
function judged(f) { null }
function inner() { 1 }
@role(admin) function outer() { inner() }
@role(admin) function outerCalling() { inner()() }
@role(admin) function outerReading() { Vault(1).extra }
@role(server) function viaServer() { inner() }

role reader {
  privileges Note { read { predicate (n => n.public) } }
  privileges text { call }
}
role historian {
  privileges Note {
    read { predicate (n => n.public) }
    history_read { predicate (n => n.public) }
  }
  privileges text { call }
}
role developer {
  privileges Function { read\n create\n write }
  privileges Collection { read\n write }
  privileges viaServer { call }
}
role customer {
  membership User
  privileges Seat { create\n read { predicate (s => s.owner == Query.identity()) } }
}
role guest {
  privileges judged { call { predicate (f => f() == "gold") } }
  CALLABLE
}
"""
CALLABLE = (
    "more moreValues firstValues firstDocuments firstNotes lower invoke collect greet refuse value "
    "declared opener chatty nested logIn"
)
DATA = """
  Vault.create({ id: 1, v: "gold" })
  Vault.create({ id: 2, v: "silver" })
  Vault.create({ id: 3, v: "tin" })
  Note.create({ id: 1, public: false, text: "draft", pay: 73519 })
  Note.create({ id: 2, public: true, text: "old", pay: 1 })
  Note.create({ id: 3, public: false, text: "n3" })
  Note.create({ id: 4, public: true, text: "n4" })
  User.create({ id: 1, mail: "ada" })
  User.create({ id: 2, mail: "bob" })
"""


class Store(EngineStore):
    """A database in which Note 1 was a private draft at `then`, and Note 2 had another text."""

    def __init__(self) -> None:
        super().__init__(typechecked=False)  # Authorization must not rely on type checking.
        calls = "\n".join(f"privileges {name} {{ call }}" for name in CALLABLE.split())
        self.files = (("main.fsl", SCHEMA.replace("CALLABLE", calls)),)
        pushed = self.schema(SchemaRequest("update", self.files))
        assert pushed["status"] == 200, pushed
        self.data(DATA)
        self.then_us = self.now_us
        self.then = f'Time.epoch({self.then_us}, "microseconds")'
        self.data(
            'Note(1).update({ public: true, text: "clean", pay: 2 })\n'
            'Note(2).update({ text: "new" })'
        )


@pytest.fixture(scope="module")
def shared() -> Store:
    """Return a database for the tests that do not change it."""
    return Store()


@pytest.fixture
def store() -> Store:
    return Store()


# ---------------------------------------------------------------- versions

PAST_READS = [
    "let d = Note(ID); at (THEN) { d?.text }",
    "let s = Note.all(); at (THEN) { s.where(.id == ID).first()?.text }",
    "let s = Note.byPay(); at (THEN) { s.toArray().firstWhere(.id == ID)?.text }",
    "let d = Note(ID); at (THEN) { d { text } }",
    "let d = Note(ID); at (THEN) { '' + d }",
]


@pytest.mark.parametrize("text", PAST_READS)
def test_past_version_needs_history_read_and_its_own_predicate(shared: Store, text: str) -> None:
    text = text.replace("THEN", shared.then)
    draft, old = text.replace("ID", "1"), text.replace("ID", "2")

    assert "draft" not in str(shared.query(draft, READER))
    assert "draft" not in str(shared.query(draft, HISTORIAN))
    assert "old" not in str(shared.query(old, READER))
    if ".where" not in text:  # The callback of a set that was created outside `at` reads now.
        assert "old" in str(shared.data(old, HISTORIAN))


def test_index_entry_is_judged_by_the_version_that_it_belongs_to(shared: Store) -> None:
    text = f"let s = Note.byPay({{ from: 73519, to: 73519 }}); at ({shared.then}) {{ s.count() }}"

    assert [1, 0] == [shared.data(text, who) for who in ("admin", HISTORIAN)]


@pytest.mark.parametrize(
    "text", ["at (THEN) { text(Note(2)) }", "let d = at (THEN) { Note(2) }; at (THEN) { text(d) }"]
)
def test_function_role_does_not_grant_history_to_its_caller(shared: Store, text: str) -> None:
    text = text.replace("THEN", shared.then)

    assert shared.query(text, READER)["status"] == 400
    assert "old" == shared.data(text, HISTORIAN)


def test_only_the_issuer_of_a_cursor_reads_its_snapshot(store: Store) -> None:
    first = "Note.all().map(.text).paginate(1).after"
    own, foreign = store.data(first, READER), store.data(first)
    store.data('Note(2).update({ text: "newest" })')

    assert ["new"] == store.data("Set.paginate(c).data", READER, c=own)
    assert ["newest"] == store.data("Set.paginate(c).data", READER, c=foreign)


def test_feed_before_its_source_needs_history_read(shared: Store) -> None:
    token = shared.data("Note.all().map(.text).eventSource()", READER)
    earlier = FeedRequest(token, 16, (shared.then_us - 1, 0))
    then = shared.data(f"{shared.then}.subtract(1, 'microsecond').toString()")

    assert "`history_read`" in shared.feed(earlier, READER)["invalid"]
    assert "`history_read`" in shared.feed(FeedRequest(f"{token}.{then}", 16), READER)["invalid"]
    token = shared.data("Note.all().map(.text).eventSource()", HISTORIAN)
    events = shared.feed(FeedRequest(token, 16, earlier.start), HISTORIAN)["events"]
    assert ["old", "n4", "clean", "new"] == [event["data"] for event in events]


def test_feed_before_its_source_applies_the_history_predicate(store: Store) -> None:
    store.data(
        "Role.byName('reader')!.update({ privileges: { resource: 'Note',"
        " actions: { read: true, history_read: 'n => n.id == 4' } } })"
    )
    token = store.data("Note.all().map(.text).eventSource()", READER)
    events = store.feed(FeedRequest(token, 16, (store.then_us - 1, 0)), READER)["events"]

    assert ["n4"] == [event["data"] for event in events]


def test_limited_caller_pages_through_a_transaction_without_gaps(store: Store) -> None:
    token = store.data("Note.byPay().map(.id).eventSource()", READER)
    store.data(
        "Set.sequence(10, 30).forEach(i => Note.create({ id: i, public: i % 3 == 0, pay: -i }))"
    )
    seen, start, more = [], None, True
    while more:
        page = store.feed(FeedRequest(token, 2, start), READER)
        seen += [int(event["data"]) for event in page["events"]]
        start, more = decode_position(page["cursor"]), page["has_next"]

    assert list(range(12, 30, 3)) == seen


def test_restricted_caller_gets_no_read_counts(shared: Store) -> None:
    stats = shared.query("Note.all().count()", READER)["stats"]
    exact = shared.query("Note.all().count()", "server")["stats"]

    assert (0, 0) == (stats["read_ops"], stats["storage_bytes_read"])
    assert exact["read_ops"] == 4
    assert exact["storage_bytes_read"] > 0


def test_reference_argument_does_not_reveal_whether_a_definition_exists(shared: Store) -> None:
    def response(name: str) -> Any:
        argument = {"@ref": {"coll": {"@mod": "Role"}, "name": name}}
        return shared.query("r.exists()", "server", form="tagged", r=argument)

    assert response("reader") == response("absent")


# ---------------------------------------------------------------- code from the caller

STEAL = "Vault.all().map(.v).toArray()"


@pytest.mark.parametrize(
    "text",
    [
        f"invoke(() => {STEAL})",
        f"lower({{ toLowerCase: () => {STEAL} }})",
        "lower({ toLowerCase: internal })",
        "lower({ toLowerCase: Vault.all().map(.v).toArray })",
        "invoke(opener())",
        "opener()()",
        "collect(Vault.all().map(.v))",
        f"collect([1].toSet().map(x => {STEAL}))",
        f"more([0, 1].toSet().map(x => {STEAL}).paginate(1).after)",
        "more([0].toSet().concat(Vault.all().map(.v)).paginate(1).after)",
        "more([0, 1].toSet().map(x => Set.paginate(firstValues().after)).paginate(1).after)",
        "moreValues([0, Vault(1)].toSet().paginate(1).after)",
        "Set.paginate(firstValues().after)",
        "value(Vault(1))",
        "greet(Vault(1))",
        "refuse(Vault(1))",
        "chatty()",
    ],
)
def test_caller_cannot_use_the_role_of_a_function(shared: Store, text: str) -> None:
    response = shared.query(text, GUEST)

    assert "invalid_query" not in str(response)
    assert not any(secret in str(response) for secret in ("gold", "silver"))
    assert any(secret in str(shared.query(text)) for secret in ("gold", "silver"))


def test_caller_cannot_use_the_role_of_a_predicate(shared: Store) -> None:
    assert "permission_denied" == shared.error("judged(() => Vault(1).v)", GUEST)
    assert shared.data('judged(() => "gold")', GUEST) is None


def test_callback_cannot_write_with_the_role_of_a_function(shared: Store) -> None:
    text = "lower({ toLowerCase: () => Token.create({ document: User(1) }).secret })"

    assert "permission_denied" == shared.error(text, GUEST)


def test_code_keeps_the_privileges_of_its_author(shared: Store) -> None:
    assert "gold" == shared.data("nested()", GUEST)
    assert "gold" == shared.data("declared(Vault(1))", GUEST)
    assert [2] == shared.data("more([1, 2].toSet().paginate(1).after).data", GUEST)


def test_functions_with_a_role_page_through_hidden_documents(shared: Store) -> None:
    page = shared.data("firstValues()", GUEST)
    seen = page["data"]
    while "after" in page:
        page = shared.data("more(c)", GUEST, c=page["after"])
        seen += page["data"]
    after = shared.data("firstDocuments().after", GUEST)

    assert ["gold", "silver", "tin"] == seen
    assert ["silver"] == shared.data("moreValues(c)", GUEST, c=after)


def test_cursor_of_a_function_keeps_its_role_in_a_function_with_the_server_role(
    shared: Store,
) -> None:
    after = shared.data("more(firstNotes().after).after", GUEST)

    assert {"data": ["n4"]} == shared.data("more(c)", GUEST, c=after)  # Note 3 is private.


@pytest.mark.parametrize("who", ["server", READER])
def test_caller_with_more_privileges_cannot_resume_a_cursor(shared: Store, who: str) -> None:
    cursor = shared.data(f"[0, 1].toSet().map(x => {STEAL}).paginate(1).after", GUEST)

    assert "invalid_cursor" == shared.error("Set.paginate(c)", who, c=cursor)


def test_server_cannot_open_the_event_source_of_a_limited_caller(shared: Store) -> None:
    token = shared.data(f"Note.all().map(n => {STEAL}).eventSource()", READER)

    assert "invalid event source" in shared.feed(FeedRequest(token, 16), "server")["invalid"]


@pytest.mark.parametrize(
    ("signature", "accepted", "rejected"),
    [
        ("String", ["'a'", "Vault.all().paginate(1).after"], ["{ toLowerCase: () => 1 }", "null"]),
        ("Number?", ["1", "1.5", "null"], ["'1'"]),
        ("ID", ["'1'", "Vault(1).id"], ["'x'"]),
        ("'a' | true", ["'a'", "true"], ["'b'", "1"]),
        ("Array<Ref<Note>>", ["[]", "[Note(99)]"], ["[Vault(1)]", "Note.all()"]),
        ("{ v: String, w: Int? }", ["{ v: 'a', more: 1 }"], ["{}", "Vault(1)"]),
        ("{ *: Int }", ["{ a: 1 }"], ["{ a: 'x' }"]),
        ("[Int, Time]", ["[1, Time.now()]"], ["[1]"]),
        ("Set<Note>", ["Note.all()"], ["[]"]),
        ("(Int => Int)", ["x => x"], ["1"]),
        ("T", ["1", "x => x"], []),
    ],
)
def test_signature_is_enforced_at_the_call(
    shared: Store, signature: str, accepted: list[str], rejected: list[str]
) -> None:
    name = "f" + signature.encode().hex()
    function = {"name": name, "role": "server", "body": "x => 1"}
    shared.data("Function.create(f)", f=function | {"signature": f"(x: {signature}) => Int"})

    assert all(shared.data(f"{name}({value})") == 1 for value in accepted)
    assert all(shared.error(f"{name}({value})") == "invalid_argument" for value in rejected)


# ---------------------------------------------------------------- stored code

ESCALATE = "Key.create({ role: 'admin' }).role"


def redefine_inner(store: Store, body: str, who: str) -> None:
    store.data("Function.byName('inner')!.update({ body: body }).name", who, body=body)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("who", ["server", "admin"])
@pytest.mark.parametrize(
    ("body", "call"),
    [(ESCALATE, "outer()"), (ESCALATE, "inner()"), (f"() => {ESCALATE}", "outerCalling()")],
)
def test_function_that_a_server_key_wrote_cannot_act_as_admin(
    store: Store, body: str, call: str, who: str
) -> None:
    redefine_inner(store, f"() => {body}", "server")
    store.data("Function.byName('inner')!.update({ data: { reviewed: false } })")
    assert "permission_denied" == store.error(call, who)

    redefine_inner(store, f"() => {body}", "admin")
    assert "admin" == store.data(call)
    assert "written_by" not in str(store.data("Function.byName('inner')"))


def test_computed_field_cannot_read_as_admin(store: Store) -> None:
    field = {"extra": {"body": "d => Role.all().count()"}}
    store.data("Vault.definition.update({ computed_fields: f })", "server", f=field)

    assert 0 == store.data("outerReading()", "server")


def test_user_defined_role_cannot_write_code_that_runs_with_another_role(store: Store) -> None:
    who = "@role/developer"
    redefine_inner(store, "() => Vault(1)?.v", who)
    check = {"check": {"name": "c", "body": "d => abort(Vault(1).v)"}}

    assert store.data("viaServer()", who) is None
    assert "constraint_failure" == store.error(
        "Function.byName('inner')!.update({ role: 'server' })", who
    )
    assert "constraint_failure" == store.error(
        "Note.definition.update({ constraints: [c] })", who, c=check
    )
    store.data("Seat.definition.update({ history_days: 2 })", who)


def test_check_constraint_sees_documents_that_the_writer_cannot_read(store: Store) -> None:
    book = "Seat.create({ row: 1, owner: Query.identity() })"
    store.data(f"{book}\n{book}", "@doc/User/1")

    assert "constraint_failure" == store.error(book, "@doc/User/2")


def test_default_value_can_abort_with_a_callback(store: Store) -> None:
    field = {"signature": "Int", "default": "abort([1].toSet().map(x => x))"}
    text = "Collection.create({ name: 'D', fields: { n: f } })"

    assert "constraint_failure" == store.error(text, f=field)


SHOP = """
collection Shelf { compute items: Set<Item> = (s => Item.byShelf(s).pageSize(1))
  compute total: Number = (s => s.items.fold(0, (sum, item) => sum + item.price)) }
collection Item { index byShelf { terms [.shelf] }
  check limited (i => Item.byShelf(i.shelf).count() <= 3) }
function stock(id: ID, price: Number): Item { Item.create({ shelf: Shelf(id)!, price: price }) }
role app {
  privileges Shelf { read }
  privileges Item { read\n create }
  privileges stock { call }
}
"""


@pytest.mark.parametrize("who", ["admin", "server", "@role/app"])
def test_application_pages_through_computed_sets(who: str) -> None:
    """Typical applications combine functions, check constraints, computed sets and cursors."""
    store = EngineStore()
    assert 200 == store.schema(SchemaRequest("update", (("main.fsl", SHOP),)))["status"]
    store.data("Shelf.create({ id: 1 })")
    store.data("[1, 2, 3].forEach(price => stock('1', price))", who)
    shelf = store.data("Shelf(1) { total, items { price } }", who)
    nested = store.data("Shelf(1)", who, form="tagged")["@doc"]["items"]["@set"]

    assert (6, [{"price": 1}]) == (shelf["total"], shelf["items"]["data"])
    assert [{"price": 2}] == store.data("Set.paginate(c).data", who, c=shelf["items"]["after"])
    assert [1] == store.data("Set.paginate(c).data.map(.price)", who, c=nested)
    assert "constraint_failure" == store.error("stock('1', 4)", who)


# ---------------------------------------------------------------- tokens and credentials


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "removal", ["User(1).delete()", "User(1).update({ ttl: Time.now().add(1, 'microsecond') })"]
)
def test_token_and_password_end_with_their_document(store: Store, removal: str) -> None:
    store.data("Credential.create({ document: User(1), password: 'pw' })")
    token = store.data("logIn('Ada', 'pw')", GUEST)
    assert "1" == store.data("Query.identity().id", token)

    store.data(removal)
    assert "unauthorized" == store.error("1", token)
    assert not store.data("Credential.byDocument(User(1))?.verify('pw')")
    store.data("User.create({ id: 1, mail: 'ada' })")
    assert "unauthorized" == store.error("1", token)
    assert [0, 0] == store.data("[Token.all().count(), Credential.all().count()]")


def test_deleting_a_document_deletes_only_its_secrets(store: Store) -> None:
    store.data("[1, 1, 2].forEach(id => Token.create({ document: User(id) }))")
    store.data("User(1).delete()")

    assert ["2"] == store.data("Token.all().map(.document.id).toArray()")


# ---------------------------------------------------------------- schema


def test_privilege_without_actions_does_not_fail_validation(store: Store) -> None:
    store.data("Role.create({ name: 'bare', privileges: [{ resource: 'Key' }] })")

    store.data("Function.create({ name: 'f', role: 'bare', body: '() => 1' })", "server")


@pytest.mark.slow
@pytest.mark.parametrize("who", ["server", "server-readonly"])
def test_schema_endpoints_hide_roles_and_keys_from_server_keys(store: Store, who: str) -> None:
    store.data("Key.create({ id: 987654, role: 'developer' })")
    edited = SCHEMA[: SCHEMA.index("role reader")].replace("Vault {}", "Vault { history_days 3 }")
    store.schema(SchemaRequest("update", store.files, staged=True))
    requests = [
        SchemaRequest("file", name="main.fsl"),
        SchemaRequest("file", name="main.fsl", staged=True),
        SchemaRequest("item", name="customer", kind="roles"),
        SchemaRequest("check_delete", name="developer", kind="roles", diff="textual"),
        SchemaRequest("diff", (("main.fsl", edited),), diff="textual"),
        SchemaRequest("diff", (("main.fsl", edited),), diff="semantic"),
        SchemaRequest("diff", store.files, diff="semantic"),
    ]
    responses = [store.schema(request, who) for request in requests]

    assert [200, 200, 404, 404, 200, 200, 200] == [response["status"] for response in responses]
    assert "collection Vault" in responses[0]["data"]["content"]
    assert "history_days" in responses[5]["data"]["diff"]
    assert not any(word in json.dumps(responses) for word in ("predicate", "customer", "987654"))


def test_schema_error_does_not_quote_a_role_to_a_server_key(store: Store) -> None:
    assert "privileges Seat" in str(store.query("Seat.definition.delete()"))
    assert "privileges Seat" not in str(store.query("Seat.definition.delete()", "server"))


def test_only_server_secrets_of_the_root_database_may_list_members(store: Store) -> None:
    tenant = store.data(
        "Database.create({ name: 't' })\nKey.create({ role: 'admin', database: 't' }).secret"
    )
    callers = (store.data("Key.create({ role: 'server' }).secret"), tenant, "client", READER)

    assert [True, False, False, False] == [
        store.schema(SchemaRequest("cluster"), who)["data"]["listed"] for who in callers
    ]
