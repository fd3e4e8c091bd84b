"""Type checking of schema changes in a typechecked database, by queries and by pushes."""

from typing import Any

import pytest

from faunadb.fql.typecheck import schema_changes
from support.fql.engine_store import EngineStore
from support.fql.typed_library import ADMIN, SCHEMA, library, push


@pytest.fixture(scope="module")
def store() -> EngineStore:
    return library()


def rejection(store: EngineStore, text: str, who: str = ADMIN) -> str:
    """Return the message of a query that fails with `invalid_schema`."""
    response = store.query(text, who, commit=False)
    assert "invalid_schema" == response["data"].get("code"), response
    return str(response["data"]["message"])


def function(body: str, signature: str | None = None) -> str:
    declared = "" if signature is None else f", signature: {signature!r}"
    return f"Function.create({{ name: 'f', body: {body!r}{declared} }})"


def collection(members: str) -> str:
    row = "row: { signature: 'Int' }"
    return f"Collection.create({{ name: 'Seat', fields: {{ {row} }}, {members} }})"


def field(signature: str, default: str | None = None) -> str:
    value = "" if default is None else f", default: {default!r}"
    slot = f"slot: {{ signature: {signature!r}{value} }}"
    return f"Collection.create({{ name: 'Bin', fields: {{ {slot} }} }})"


def role(resource: str, actions: str) -> str:
    privilege = f"{{ resource: '{resource}', actions: {{ {actions} }} }}"
    return f"Role.create({{ name: 'teller', privileges: [{privilege}] }})"


REJECTED = [
    (function("() => Ballots.all().count()"), "Unbound variable `Ballots`"),
    (function("() => Book.byTitle('a')"), "does not have field `byTitle`"),
    (function("() => total('a')"), "`String` is not a subtype of `Number`"),
    (function("n => n", "(Int) => String"), "`Int` is not a subtype of `String`"),
    (function("n => if (n > 0) 'a' else 1", "(Int) => String"), "`Int` is not a subtype of"),
    (function("b => b.isbn", "(Book) => Any"), "does not have field `isbn`"),
    (function("(a, b) => a", "(Int) => Int"), "does not match the function's parameters"),
    (function("a => 1", "(Bok) => Int"), "Unknown type `Bok`"),
    (function("() => 1", "Int"), "is not a function type"),
    (collection("constraints: [{ unique: ['.rwo'] }]"), "does not have field `.rwo`"),
    (collection("indexes: { i: { values: [{ field: '.row.x' }] } }"), "field `.row.x`"),
    (collection("indexes: { i: { terms: [{ field: '.row[0]' }] } }"), "field `.row[0]`"),
    (collection("constraints: [{ check: { name: 'c', body: '(.row)' } }]"), "`Boolean | Null`"),
    (collection("constraints: [{ check: { name: 'c', body: '(.rows > 0)' } }]"), "field `rows`"),
    (collection("computed_fields: { c: { body: '(.row)', signature: 'String' } }"), "`String`"),
    (field("Date", "Time.now()"), "`Time` is not a subtype of `Date`"),
    (field("{ n: Int = 'a'.concat('b') }"), "`String` is not a subtype of `Int`"),
    (field("Ref<String>"), "is not persistable"),
    (field("Array<Int, String>"), "is not persistable"),
    (field("Array<Book>"), "Use `Ref<Book>`"),
    (field("{ of: Book? }"), "Use `Ref<Book>`"),
    (field("Ref<Reader> | Book"), "Use `Ref<Book>`"),
    (field("Book | NullBook | Array<Book>"), "Use `Ref<Book>`"),
    (function("a => 1", "(Set<Int, Int>) => Int"), "`Set` takes one type"),
    (
        collection("computed_fields: { c: { body: '(.row)', signature: 'Ref<Int>' } }"),
        "`Ref` takes",
    ),
    (role("Book", "read: 'b => Votr.all().nonEmpty()'"), "Unbound variable `Votr`"),
    (role("Book", "read: 'b => Book.byId(1)!.owner == b'"), "does not have field `owner`"),
    # Deletions and renames of what is still in use.
    ("thickest.definition!.delete()", "This change breaks access provider `campus`"),
    ("thickest.definition!.update({ name: 'widest' })", "Unbound variable `thickest`"),
    ("Book.definition.update({ indexes: { byLength: null } })", "breaks function `thickest`"),
    ("Loan.definition.update({ indexes: { byReader: null } })", "breaks collection `Reader`"),
]
MEMBER = """Role.create({ name: "r", membership: { resource: "Reader" },
  privileges: { resource: "Loan", actions: { read: "loan => %s" } } })"""
DROP_TIER = """Reader.definition.update({ fields: { tier: null }, indexes: { byTier: null },
                                          migrations: [{ drop: { field: '.tier' } }] })"""
REJECTED += [
    (role("Book", "write: '(a, b) => b.owner == 1'"), "does not have field `owner`"),
    (role("lend", "call: '(r, b) => r.pages > 1'"), "does not have field `pages`"),
    (role("Loan", "read: 'loan => loan.reader != 1'"), "compares `Reader` with `Int`"),
    (MEMBER % "loan.reader == Query.identity()!.id", "compares `Reader` with `ID`"),
    (MEMBER % "Query.identity()!.tire != null", "Did you mean `tier`?"),
    (DROP_TIER, "This change breaks role `member`"),
]
WARNED = [
    (role("Book", "create: 'b => b.title'"), "`Boolean | Null`"),
    (role("Book", "create: 'b => b.title * 2 > 1'"), "`String` is not a subtype of `Number`"),
    (
        "AccessProvider.all().first()!.update({ roles: { role: 'member', predicate: 'j => 1' } })",
        "`Boolean | Null`",
    ),
]
CLOSE_NOTES = """Note.definition.update({
  wildcard: null,
  fields: { rest: { signature: "{ *: Any }?" } },
  migrations: [{ add: { field: ".rest" } }, { move_conflicts: { into: ".rest" } },
               { move_wildcard: { into: ".rest" } }]
})"""
ACCEPTED = [
    function("() => g() + Later.all().count()")
    + "\nFunction.create({ name: 'g', body: '() => f()' })\nCollection.create({ name: 'Later' })",
    function("() => Nothing") + "\nFunction.byName('f')!.update({ body: '() => 1' })",
    function("x => x", "(A) => A"),
    function("id => Book.byId(id)!.delete()", "(id: ID) => NullBook"),
    function("id => Book.byId(id)", "(id: String) => Book?"),
    function("b => b { title }", "(b: Ref<Book>) => { title: String }"),
    function("n => if (n > 0) n else abort('no')", "(Number) => Int"),
    function("() => Query.identity()", "() => Reader"),
    function("(...all) => all[0] + all.length", "(...Int) => Int"),
    function("() => Collection('Anything').all()"),
    collection("wildcard: 'Any', constraints: [{ unique: ['.other.x'] }]"),
    collection(
        "indexes: { i: { values: [{ field: '.ts' }, { field: '.id' }, { field: '.ttl' }] } }"
    ),
    field("String", "newId().toString()"),
    field("Array<Ref<Book>>", "[]"),
    role("Token", "create: 't => t.document.tier == t.data.x'"),
    role("Book", "read: 'b => if (b.pages > 1) true'"),
    role("Book", "read: 'b => if (b.pages > 1) true else b.title'"),
    function("order => order.size", "({ size: Int }) => Int")
    + "\n"
    + role("f", "call: 'order => order.owner == Query.identity()'"),
    "Note.definition.delete()",
]


@pytest.mark.sampled(4)
@pytest.mark.parametrize(("text", "message"), REJECTED, ids=[case[0] for case in REJECTED])
def test_query_that_adds_an_error_is_rejected(store: EngineStore, text: str, message: str) -> None:
    found = rejection(store, text)
    assert message in found
    assert "at main.fsl:" in found


@pytest.mark.parametrize(("text", "message"), WARNED, ids=[case[0] for case in WARNED])
def test_likely_mistake_in_a_predicate_is_a_warning(
    store: EngineStore, text: str, message: str
) -> None:
    response = store.query(text, ADMIN, commit=False)
    assert 200 == response["status"], response["summary"]
    assert response["summary"].startswith("warning: Check the ")
    assert message in response["summary"]


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("code", "message"),
    [
        ("Reader.where(.tier == 'x')", "`.tier == 'x'` in function `f`: This compares"),
        ("Book.all() { n: countdown(.pages) }", "`.pages` in function `f`: Expected a value"),
        ("Book.all().forEach(.delete)", "`.delete` in function `f`: Function is not called. Call"),
        ("let g = b => b.page; g(Book(1))", "`page` in function `f`: Type `Ref<Book>` does not"),
        ("Book.all().groupBy(.title, {}).map(.n)", "does not have field `n`"),
    ],
)
def test_likely_mistake_in_a_function_does_not_reject_a_push(
    store: EngineStore, code: str, message: str
) -> None:
    diff = push(store, f"{SCHEMA}\nfunction f() {{ {code} }}", action="diff")["data"]["diff"]
    assert message in diff.partition("\nwarning: Check ")[2]


def test_warning_about_a_function_is_shown_to_a_server_key(store: EngineStore) -> None:
    text = function('() => Reader.where(.tier == "x")')
    summary = store.query(text, "library:server", commit=False)["summary"]
    assert summary.startswith('warning: Check `.tier == "x"` in function `f`')


def test_warning_about_a_role_is_shown_only_to_an_admin() -> None:
    store = library()
    store.data(function("x => x", "(Any) => Any"), ADMIN)
    store.data(role("f", "call: 'x => x * 2 > 1'"), ADMIN)
    change = "f.definition.update({ signature: '(String) => String' })"

    assert "role `teller`" in store.query(change, ADMIN, commit=False)["summary"]
    response = store.query(change, "library:server", commit=False, hints=False)
    assert (200, "") == (response["status"], response["summary"])


def test_mistake_in_a_role_is_shown_only_to_an_admin(store: EngineStore) -> None:
    assert "member" not in rejection(store, DROP_TIER, "library:server")


def test_push_and_its_diff_report_the_warnings() -> None:
    store = library()
    text = SCHEMA + "role odd { privileges Book { read { predicate (b => b.title) } } }"
    warning = (
        "Check the read predicate for `Book` in role `odd`: "
        "Type `String` is not a subtype of `Boolean | Null`."
    )

    assert f"\nwarning: {warning}\n" in push(store, text, action="diff")["data"]["diff"]
    assert warning == push(store, text, staged=True)["data"]["warnings"][0]
    assert warning == push(store, text)["data"]["warnings"][0]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "signature",
    [
        "Book | NullBook",
        "NullBook | Book | Null",
        "(Book | NullBook)?",
        "Book | EmptyRef<Book>",
        "Book | Reader | NullBook | NullReader",
        "Ref<Reader> | Book | NullBook | String",
    ],
)
def test_union_of_a_document_and_its_null_type_is_a_reference(signature: str) -> None:
    store = library()
    store.data(field(f"Array<{signature}>"), ADMIN)

    assert "7" == store.data("Bin.create({ slot: [Book('7')] }).slot[0].id", ADMIN, typecheck=True)
    assert "constraint_failure" == store.error("Bin.create({ slot: [Loan('7')] })", ADMIN)


@pytest.mark.parametrize("text", ACCEPTED)
def test_valid_change_is_accepted(store: EngineStore, text: str) -> None:
    response = store.query(text, ADMIN, commit=False)
    assert 200 == response["status"], response["summary"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("used", "change"),
    [
        ("Note.all().count()", "Note.definition.delete()"),
        ("Note.all().count()", "Note.definition.update({ name: 'Memo' })"),
        ("Patron.all()", "Reader.definition.update({ alias: null })"),
        ("longest()", "thickest.definition!.update({ alias: 'other' })"),
        ("Note.byId(1)!.mood", CLOSE_NOTES),
        ("motto().length", "motto.definition!.update({ body: '() => 1' })"),
        ("motto()", "motto.definition!.update({ body: 'x => 1' })"),
    ],
)
def test_definition_in_use_can_change_only_with_its_user(used: str, change: str) -> None:
    store = library()
    store.data(function(f"() => {used}"), ADMIN)

    assert "This change breaks function `f`" in rejection(store, change)
    store.data(f"{change}\nf.definition!.delete()", ADMIN)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "options", [{}, {"staged": True}, {"action": "validate"}], ids=["push", "stage", "validate"]
)
@pytest.mark.parametrize(
    ("old", "new", "marked"),
    [
        ("book.pages > 0", "book.pages > 0 && book.page < 9", "page <"),
        ("loan.book.pages * 2", "loan.book.title", "loan.book.title"),
        ("terms [.address.city]", "terms [.address.town]", ".address.town"),
        ("unique [.email]", "unique [.mail]", ".mail"),
        ('Time.now().add(14, "days")', "Date.today()", "Date.today()"),
        ("book: book })", "book: reader })", "reader })"),
        ("book: Ref<Book>): Loan", "book: Ref<Book>): Lone", "Lone"),
        ("after.book", "later.book", "later"),
        ("thickest() != null", "thinnest() != null", "thinnest"),
    ],
)
def test_pushed_error_has_file_line_column_and_hint(
    store: EngineStore, old: str, new: str, marked: str, options: dict[str, Any]
) -> None:
    text = SCHEMA.replace(old, new)
    before = text[: text.index(marked, text.index(new))]
    line, column = before.count("\n") + 1, len(before) - before.rfind("\n")

    response = push(store, text, **options)

    assert 400 == response["status"]
    assert f"at main.fsl:{line}:{column}\n" in response["data"]["message"]
    assert "\nhint: " in response["data"]["message"]


def test_database_without_typechecked_accepts_errors() -> None:
    library(typechecked=False).data(function("() => Ballots.all()"), ADMIN)


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    "text",
    [
        "Lamp.where(.wats != 60).forEach(.delete())",
        "Collection.byName('Lamp')!.update({ indexes: { i: { terms: [{ field: '.wats' }] } } })",
    ],
)
@pytest.mark.parametrize("root", [True, False])
@pytest.mark.parametrize("child", [True, False, None])
def test_databases_inherit_the_setting_of_the_root(
    text: str, *, root: bool, child: bool | None
) -> None:
    store = EngineStore() if root else EngineStore(typechecked=False)
    store.data("Database.create({ name: 'a', typechecked: flag })", flag=child)
    store.data("Database.create({ name: 'b' })", "a:admin")
    own = root if child is None else child

    for who, is_checked in {"admin": root, "a:admin": own, "a:b:admin": own}.items():
        store.data(
            "Collection.create({ name: 'Lamp', fields: { watts: { signature: 'Int' } } })", who
        )
        response = store.query(text, who, typecheck=None)
        assert (400 if is_checked else 200) == response["status"], who
        assert is_checked == ("hint: Did you mean `watts`?" in response["summary"]), who


def test_typechecked_can_be_turned_on_only_without_errors() -> None:
    store = library(typechecked=False)
    turn_on = "Database.byName('library')!.update({ typechecked: true })"
    store.data(function("() => Ballots.all()"), ADMIN)
    for name, setting in (("annex", "null"), ("exempt", "false")):
        store.data(f"Database.create({{ name: '{name}', typechecked: {setting} }})", ADMIN)
        store.data(function("() => Missing"), f"library:{name}:admin")

    message = rejection(store, turn_on, "admin")
    assert "database `library` has type errors" in message
    assert "Unbound variable `Ballots`\n    at main.fsl:" in message
    store.data("Database.byName('library')!.update({ data: { note: 1 } })")
    store.data("f.definition!.delete()", ADMIN)
    assert "database `library/annex` has type errors" in rejection(store, turn_on, "admin")
    store.data("f.definition!.delete()", "library:annex:admin")
    store.data(turn_on)
    rejection(store, "Database.byName('exempt')!.update({ typechecked: null })")


@pytest.mark.slow
def test_existing_errors_block_neither_repairs_nor_unrelated_changes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    store = library()
    broken = SCHEMA.replace("book.pages > 0", "book.page > 0").replace("after.book", "later.book")
    broken += "function broken() { [Gone.all(), lost()] }\n"
    with monkeypatch.context() as patch:
        patch.setattr(schema_changes, "new_type_errors", lambda _: [])
        assert 200 == push(store, broken)["status"]

    assert 200 == push(store, broken.replace("collection Note", "collection Memo"))["status"]
    for text in (
        "Book.definition.update({ history_days: 3 })",
        "Role.byName('member')!.update({ name: 'patron' })",
        "Function.byName('broken')!.update({ name: 'damaged' })",
        "damaged.definition!.update({ body: '() => lost()' })",
    ):
        store.data(text, ADMIN)
    assert "`Other`" in rejection(
        store, "damaged.definition!.update({ body: '() => lost(Other)' })"
    )
    assert "`lost`" in rejection(store, function("() => lost()"))
    store.data("damaged.definition!.update({ body: '() => 1' })", ADMIN)


def test_errors_in_unreadable_definitions_are_not_shown() -> None:
    store = library()
    store.data(role("Function", "create: true"), ADMIN)

    in_provider = rejection(store, "thickest.definition!.delete()", "library:server")
    own = rejection(store, function("() => Book.byId(1)!.titel"), "library:@role/teller")

    for message in (in_provider, own):
        assert "a definition that this secret cannot read" in message
        assert not any(word in message for word in ("campus", "jwt", "title"))
