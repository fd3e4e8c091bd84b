"""A job that writes a later page back acts as if it ran after the other client's writes."""

from itertools import product

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.node.requests import FeedRequest
from support.fql.engine_store import EngineStore

CURRENT_SETS = ("A.all()", "A.all() { n, sum }")
COPIED_SETS = ("(A.all() { n, sum }).take(9)", "(A.all() { n, sum }).order(.n)")
JOBS = (
    "A.upsert({ n: r.n }, { sum: r.sum + 1 })",
    "A.firstWhere(.n == r.n)!.update({ sum: r.sum + 1 })",
    "if (r.sum < 120) abort('too low') else A.upsert({ n: r.n }, { sum: r.sum + 1 })",
)
# What the other client does to an account of the page, and its sum after the job.
CHANGES = {
    "A(ID).update({ sum: 150 })": 151,
    "A(ID).delete()": None,
    "A(ID).delete(); A.create({ n: ID, sum: 500 })": 500,
}


def store_with(schema):
    store = EngineStore(typechecked=False)
    push(store, schema)
    return store


def push(store, schema):
    pushed = store.schema(SchemaRequest("update", (("main.fsl", schema),)))
    assert pushed["status"] == 200, pushed


@pytest.mark.sampled(1)
@pytest.mark.parametrize("job", JOBS)
@pytest.mark.parametrize("source", [*CURRENT_SETS, *COPIED_SETS])
def test_job_is_right_or_writes_nothing(source, job):
    store = store_with("collection A { unique [.n] }")
    for third, fourth in product(CHANGES, repeat=2):
        store.data("A.all().forEach(.delete())")
        store.data("[1, 2, 3, 4].forEach(n => A.create({ id: n, n: n, sum: 100 }))")
        cursor = store.data(f"({source}).paginate(2).after")
        store.data(f"{third.replace('ID', '3')}; {fourth.replace('ID', '4')}; null")
        sums = "[3, 4].map(n => A.firstWhere(.n == n)?.sum)"
        before = store.data(sums)

        response = store.query(f"Set.paginate(c).data.forEach(r => {job})", c=cursor)

        expected = [CHANGES[third], CHANGES[fourth]] if source in CURRENT_SETS else before
        assert (response["status"] == 200) == (source in CURRENT_SETS), (third, fourth, response)
        assert store.data(sums) == expected, (third, fourth)


@pytest.mark.parametrize("fields", ["n", "nm", "ijkn"])
@pytest.mark.parametrize(("stored", "asked"), [("2", "2.0"), ("2.0", "2"), ("[2]", "[2.0]")])
def test_upsert_with_an_equal_number_does_not_revive_a_deleted_document(fields, stored, asked):
    store = store_with(f"collection A {{ unique [{', '.join('.' + name for name in fields)}] }}")

    def key(value):
        return "{ " + ", ".join(f"{name}: {value}" for name in fields) + " }"

    store.data(f"A.create({key(1)}); A.create({key(stored)}); null")
    cursor = store.data("(A.all() { id }).take(9).paginate(1).after")
    store.data("A.all().last()!.delete(); null")
    job = f"Set.paginate(c).data.forEach(r => A.upsert({key(asked)}, {{}}))"

    assert store.error(job, c=cursor) == "outdated_page"
    assert store.data("A.all().count()") == 1


# A schema, the fields of the account `N`, and the lookup of the account in the record `r`.
IDENTITIES = {
    "id": ("", "id: N", "A(r.n)"),
    "unique": ("unique [.n]", "", "A.firstWhere(.n == r.n)"),
    "array": ("unique [mva(.all)]", "all: [N, N + 50]", "A.firstWhere(.n == r.n)"),
    "computed": ("compute key = (.n * 2)\n unique [.key]", "", "A.firstWhere(.n == r.n)"),
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("identity", IDENTITIES)
@pytest.mark.parametrize("source", [*CURRENT_SETS, *COPIED_SETS])
def test_job_that_creates_missing_documents_undoes_no_deletion(source, identity):
    schema, fields, lookup = IDENTITIES[identity]
    store = store_with(f"collection A {{ {schema} }}")
    create = f"A.create({{ n: N, sum: SUM, {fields} }})"
    new = create.replace("N", "r.n").replace("SUM", "r.sum + 1")
    jobs = (
        f"if ({lookup} == null) {new} else {lookup}!.update({{ sum: r.sum + 1 }})",
        f"{{ {lookup}?.delete()\n {new} }}",
    )
    for job, deleted in product(jobs, ([], [3], [4], [1, 2], [3, 4])):
        store.data("A.all().forEach(.delete())")
        store.data(f"[1, 2, 3, 4].forEach(N => {create.replace('SUM', '100')})")
        model = dict.fromkeys({1, 2, 3, 4} - {*deleted}, 100)
        cursor = store.data(f"({source}).paginate(2).after")
        store.data(f"A.where(a => {deleted}.includes(a.n)).forEach(.delete())")

        records = "Set.paginate(c).data.map(r => { n: r.n, sum: r.sum })"
        response = store.query(f"{records}.forEach(r => {job})", c=cursor)

        if source in COPIED_SETS and {3, 4} & {*deleted}:
            assert response["status"] == 400, (job, deleted)
            assert response["data"]["code"] == "outdated_page"
        else:
            model |= {n: 101 for n in model if n > 2}
        assert dict(store.data("A.all().map(a => [a.n, a.sum]).toArray()")) == model, (job, deleted)


@pytest.mark.parametrize("order", ["", ".order(.n)"])
def test_job_can_undo_what_happened_before_its_first_page(order):
    store = store_with("collection A { unique [.n] }")
    store.data("[1, 2, 3, 4].forEach(n => A.create({ id: n, n: n, sum: 100 }))")
    before = store.data("Time.now().toString()")
    store.data("A(3).delete(); A(4).update({ sum: 0 }); null")
    old = f"at (Time('{before}')) {{ (A.all() {{ id, n, sum }}).take(9){order} }}"
    cursor = store.data(f"({old}).paginate(2).after")

    undo = "if (A(r.id).exists()) A(r.id).update({ sum: r.sum }) else A.create(r)"
    store.data(f"Set.paginate(c).data.forEach(r => {undo})", c=cursor)

    assert store.data("A.all().map(.sum).toArray()") == [100] * 4


@pytest.mark.parametrize(
    "write", ["null", "A.create({ n: 9 })", "A(1).update({ sum: 0 })", "A(3).update({ sum: 100 })"]
)
@pytest.mark.parametrize(
    "source",
    [
        "(A.all().toArray() { id, sum }).toSet()",
        "[1, 2, 3].map(n => A(n) { id, sum }).toSet()",
        "[1, 2, 3].toSet().map(n => A(n) { id, sum }).order(.id)",
        "[1].toSet().flatMap(_ => A.all() { id, sum }).order(.id)",
    ],
)
def test_records_in_a_cursor_lose_no_update_whatever_its_query_wrote(source, write):
    store = store_with("collection A {}")
    store.data("[1, 2, 3].forEach(n => A.create({ id: n, sum: 100 }))")
    cursor = store.data(f"{write}; ({source}).paginate(2).after")
    store.data("A(3).update({ sum: 150 })")

    job = "Set.paginate(c, 1).data.forEach(r => A(r.id).update({ sum: r.sum + 1 }))"

    assert store.error(job, c=cursor) == "outdated_page"


NOTES = """
collection User {}
collection Note { index byOwner { terms [.owner] } }
@role(server) function mine(cursor, use) {
  let page = if (cursor == null) SOURCE.paginate(1) else Set.paginate(cursor)
  if (use == "add") Note.create({ text: "new" })
  if (use == "mark") page.data.forEach(note => Note(note.id).update({ seen: true }))
  { texts: page.data.map(.text), after: page.after }
}
role user { membership User
  privileges mine { call } }
"""


@pytest.mark.parametrize("projection", ["", "{ id, text }", ".map(note => note)"])
def test_cursor_of_a_function_never_shows_what_its_filter_now_excludes(projection):
    store = store_with(NOTES.replace("SOURCE", f"(Note.byOwner(Query.identity()){projection})"))
    store.data("[1, 2].forEach(id => User.create({ id: id }))")
    store.data("[1, 2].forEach(id => Note.create({ id: id, owner: User(1), text: 'old' }))")
    ada = store.data("Token.create({ document: User(1) }).secret")
    cursor = store.data("mine(null, null).after", ada)
    assert store.data("mine(c, 'mark').texts", ada, c=cursor) == ["old"]
    store.data("Note(2).update({ owner: User(2), text: 'private', seen: null })")

    assert store.data("mine(c, null).texts", ada, c=cursor) == ["old"]
    added = store.query("mine(c, 'add').texts", ada, c=cursor)["data"]
    aborted = store.query("abort([mine(c, null).texts, 'a'.replace('a', 'b')])", ada, c=cursor)
    assert "private" not in str([added, aborted])
    assert added == ["old"] or added["code"] == "outdated_page"
    assert aborted["data"]["code"] == "outdated_page"
    assert store.error("mine(c, 'mark')", ada, c=cursor) == "outdated_page"
    assert store.data("Note(2).seen") is None


SHOP = """
collection User {}
collection Account { index byOwner { terms [.owner] } }
collection Line {}
collection Order {
  compute credit = (.account.balance)
  compute owner = (order => Account(order.account.id).owner)
  compute lines = (order => Line.where(.order == order))
}
role clerk { privileges Order { read\n write\n delete }
  privileges Account { read\n write }
  privileges Line { read\n create } }
@role(ROLE) function job(cursor) {
  if (cursor == null) (SOURCE).paginate(2).after
  else Set.paginate(cursor).data.map(o => { STEPS })
}
role user { membership User
  privileges job { call } }
"""
ADD = "o.account.update({ balance: o.account.balance + 10 })"
# The steps for each of two orders of one account, their results, and what they add to its balance.
STEPS = [
    (f"{ADD}; null", [None, None], 20),
    ("let old = o.credit; o.account.update({ balance: old + 10 }); o.credit - old", [10, 10], 20),
    (f"Account(1).update({{ seen: true }}); {ADD}; null", [None, None], 20),
    ("if (o.id == '3') Account(1).update({ seen: true }); o.account.seen", [True, True], 0),
    ("o.update({ paid: true }).paid", [True, True], 0),
    ("o.update({ paid: true }); (o { paid }).paid", [True, True], 0),
    ("o.update({ first: Line.create({ n: 5 }) }).first.n", [5, 5], 0),
    ("o.delete(); o.exists()", [False, False], 0),
    ("let set = o.lines; Line.create({ order: o }); set.count() + o.lines.count()", [2, 2], 0),
    ("if (o.id == '3') Line.create({ order: o }); o.lines.count()", [1, 0], 0),
]
TOKEN = "Token.create({ document: User.create({}) })"
OWN = "Order.where(.account.owner == 'ada')"
ACCOUNTS = "Account.byOwner('ada').order(.id)"
FILTERS = [
    OWN,
    "Order.where(.owner == 'ada').order(.id).take(9)",
    "Account.byOwner('ada').flatMap(a => Order.where(.account == a))",
    "Account.where(.owner == 'ada').flatMap(a => Order.where(.account == a)).order(.id)",
    f"{OWN}.concat(Order.where(.id == 9))",
    f"{OWN}.map(o => Order(o.id)).order(.id)",
    # The cursor of a query that has written contains the elements of these sets.
    f"{{ Line.create({{}}); {OWN}.order(.n, .id).map(o => o) }}",
    f"{{ Line.create({{}}); {OWN}.distinct() }}",
]
FROZEN = FILTERS[-2:]


def shop_with(source, steps, caller, role="server"):
    """Return a store, the secret of the caller, and the cursor for the last two of four orders."""
    store = store_with(SHOP.replace("SOURCE", source).replace("STEPS", steps).replace("ROLE", role))
    store.data("Account.create({ id: 1, owner: 'ada', balance: 0 })")
    store.data("[1, 2, 3, 4].forEach(id => Order.create({ id: id, account: Account(1) }))")
    secret = store.data(f"{caller}.secret")
    return store, secret, store.data("job(null)", secret)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("caller", [TOKEN, "Key.create({ role: 'admin' })"])
@pytest.mark.parametrize(("steps", "results", "added"), STEPS)
def test_job_on_a_later_page_acts_as_on_the_first(steps, results, added, caller):
    for source in ("Order.all()", *FILTERS):
        store, secret, cursor = shop_with(source, steps, caller)
        # A user's function gets no data that is later than its first page.
        balance = (
            0 if caller == TOKEN else store.data("Account(1).update({ balance: 500 }).balance")
        )

        if caller == TOKEN and source in FROZEN:
            assert store.error("job(c)", secret, c=cursor) == "outdated_page", source
        else:
            assert store.data("job(c)", secret, c=cursor) == results, source
            assert store.data("Account(1).balance") == balance + added, source


@pytest.mark.sampled(7)
@pytest.mark.parametrize("role", ["server", "clerk"])
@pytest.mark.parametrize("source", FILTERS)
def test_job_in_a_function_fails_if_its_filter_now_excludes_a_document(source, role):
    store, secret, cursor = shop_with(source, "o.update({ paid: true }).paid", TOKEN, role)
    store.data("Account(1).update({ owner: 'bob', balance: 500 })")

    response = store.query("job(c)", secret, c=cursor)

    assert response["status"] == 400
    assert response["data"]["code"] == "outdated_page"


@pytest.mark.sampled(6)
@pytest.mark.parametrize("role", ["server", "clerk"])
@pytest.mark.parametrize("source", FILTERS)
def test_job_in_a_function_can_empty_its_set(source, role):
    store, secret, cursor = shop_with(source, "o.delete(); Set.paginate(cursor); null", TOKEN, role)
    store.data("[1, 2].forEach(id => Order(id).delete())")

    found = store.query("job(c)", secret, c=cursor)["data"]

    if "order(" in source or source in FROZEN:  # Its page depends on the deleted documents.
        assert (found["code"], store.data("Order.all().count()")) == ("outdated_page", 2)
    else:
        assert store.data("Order.all().count()") == 0


def without_time(cursor):
    """Return a cursor as a query stores it, or as the decorated format shows it."""
    return cursor.partition(".")[0]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("steps", ["o.credit", "o.update({ paid: true }).credit"])
@pytest.mark.parametrize("form", [str, without_time])
@pytest.mark.parametrize("owner", ["ada", "bob"])
def test_cursor_of_a_query_that_wrote_shows_only_its_snapshot(owner, form, steps):
    for source in FILTERS:
        store, secret, cursor = shop_with(f"{{ Line.create({{}}); {source} }}", steps, TOKEN)
        store.data(f"Account(1).update({{ owner: '{owner}', balance: 500 }})")

        found = store.query("job(c)", secret, c=form(cursor))["data"]

        if form is without_time:
            assert found["code"] == "invalid_cursor", source
        elif steps == "o.credit":
            assert found == [0, 0], source
        else:
            assert found["code"] == "outdated_page", source


@pytest.mark.parametrize(
    "suffix", ["{time}", "{time}~é", "2999-01-01T00:00:00Z~{signature}", "{of_another}"]
)
def test_time_of_a_function_cannot_be_changed(suffix):
    store, secret, cursor = shop_with(f"{{ Line.create({{}}); {OWN} }}", "o.credit", TOKEN)
    time, signature = cursor.partition(".")[2].split("~")
    of_another = store.data("job(null)", secret).partition(".")[2]
    suffix = suffix.format(time=time, signature=signature, of_another=of_another)

    assert store.error("job(c)", secret, c=f"{without_time(cursor)}.{suffix}") == "invalid_cursor"


@pytest.mark.parametrize("now", ["TransactionTime()", "Line.create({}).ts"])
def test_no_time_can_be_appended_to_a_later_cursor_of_a_function(now):
    source = f"{{ let now = {now}; Order.all().map(o => now) }}"
    shop = SHOP.replace("(SOURCE).paginate(2)", f"({source}).paginate(1)").replace("ROLE", "server")
    store = store_with(shop.replace(".data.map(o => { STEPS })", ".after"))
    store.data("[1, 2, 3].forEach(id => Order.create({ id: id }))")
    secret = store.data(f"{TOKEN}.secret")
    second = store.data("job(null)", secret)

    for cursor in (without_time(second), store.data("job(c)", secret, c=second)):
        assert store.error("job(c)", secret, c=f"{cursor}.2999-01-01T00:00:00Z") == "invalid_cursor"


@pytest.mark.parametrize(
    "afterwards",
    ["Order.create({ id: 0, account: Account(1) })", "Account(1).update({ owner: 'nobody' })"],
)
def test_frozen_pages_are_those_of_the_set_when_it_was_read(afterwards):
    page = f"{OWN}.order(.id).take(3).paginate(1)"
    first = f"{{ Line.create({{}}); let page = {page}; {afterwards}; page }}"
    shop = SHOP.replace("(SOURCE).paginate(2)", f"({first})").replace("ROLE", "server")
    store = store_with(shop.replace(".data.map(o => { STEPS })", " { ids: .data.map(.id), after }"))
    store.data("Account.create({ id: 1, owner: 'ada', balance: 0 })")
    store.data("[1, 2, 3, 4].forEach(id => Order.create({ id: id, account: Account(1) }))")
    secret = store.data(f"{TOKEN}.secret")

    second = store.data("job(c)", secret, c=store.data("job(null)", secret))
    third = store.data("job(c)", secret, c=second["after"])

    assert (second["ids"], third["ids"]) == (["2"], ["3"])


@pytest.mark.parametrize(
    ("issuer", "source", "steps"),
    [
        (TOKEN, f"{ACCOUNTS}.map(a => Order.where(.account == a)).take(9)", "o.first().credit"),
        (
            TOKEN,
            f"{ACCOUNTS}.map(a => [Order.where(.account == a)]).take(9)",
            "o[0].first().credit",
        ),
        ("Key.create({ role: 'admin' })", f"{OWN}.order(.id)", "o.credit"),
    ],
)
def test_frozen_page_shows_its_snapshot_only_to_its_own_caller(issuer, source, steps):
    shop = SHOP.replace("SOURCE", f"{{ Line.create({{}}); {source} }}").replace("STEPS", steps)
    store = store_with(shop.replace("ROLE", "server"))
    store.data("""[1, 2, 3, 4].forEach(id => Order.create({
      id: id, account: Account.create({ id: id, owner: 'ada', balance: 0 })
    }))""")
    secret = store.data(f"{issuer}.secret")
    cursor = store.data("job(null)", secret)

    store.data("Account(3).update({ owner: 'bob', balance: 500 })")

    assert store.data("job(c)", secret, c=cursor) == [0, 0]
    assert store.error("job(c)", store.data(f"{TOKEN}.secret"), c=cursor) == "invalid_cursor"


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (
            "blocked: Boolean?",
            "locked: Boolean?\n migrations { move .blocked -> .locked }",
        ),
        ("compute blocked = (a => a.locked)", "compute closed = (a => a.locked)"),
    ],
)
def test_frozen_cursor_shows_no_later_data_when_a_field_of_its_filter_is_gone(before, after):
    source = "{ Line.create({}); Order.where(.account.blocked != true).order(.id) }"
    shop = SHOP.replace("SOURCE", source).replace("STEPS", "o.credit").replace("ROLE", "server")
    shop = shop.replace("collection Account {", "collection Account { *: Any\n FIELD\n")
    store = store_with(shop.replace("FIELD", before))
    store.data("Account.create({ id: 1, balance: 0 })")
    store.data("[1, 2, 3, 4].forEach(id => Order.create({ id: id, account: Account(1) }))")
    secret = store.data(f"{TOKEN}.secret")
    cursor = store.data("job(null)", secret)

    push(store, shop.replace("FIELD", after))
    store.data("Account(1).update({ locked: true, balance: 500 })")

    assert store.data("job(c)", secret, c=cursor) == [0, 0]


def test_filter_of_a_function_is_tested_for_every_later_page():
    source = f"{{ Line.create({{}}); {OWN}.order(.n, .id) }}"
    skip = "if (cursor.endsWith(' ')) Set.paginate(cursor.trim()).after"
    store = store_with(
        SHOP.replace("(SOURCE).paginate(2)", f"({source}).paginate(1)")
        .replace("else Set", f"else {skip} else Set")
        .replace("STEPS", "o.update({ paid: true }).paid")
        .replace("ROLE", "server")
    )
    store.data("Account.create({ id: 1, owner: 'ada', balance: 0 })")
    store.data("[1, 2, 3].forEach(id => Order.create({ id: id, account: Account(1) }))")
    secret = store.data(f"{TOKEN}.secret")
    third = store.data("job(c)", secret, c=store.data("job(null)", secret) + " ")
    store.data("Account(1).update({ owner: 'bob', balance: 500 })")

    assert store.error("job(c)", secret, c=third) == "outdated_page"


@pytest.mark.parametrize("other", ["A(2).update({ sum: 500 })", "A(1).update({ sum: 500 })"])
def test_copy_overwrites_no_earlier_write_of_its_query(other):
    store = store_with("collection A {}")
    store.data("[1, 2].forEach(id => A.create({ id: id, sum: 100 }))")
    cursor = store.data("(A.all() { id, sum }).take(9).paginate(1).after")
    store.data(other)

    job = "Set.paginate(c).data.forEach(r => A(r.id).update({ sum: r.sum + 1 }))"

    assert store.error(f"A(2).update({{ sum: 7 }}); {job}", c=cursor) == "outdated_page"


def test_copy_into_another_collection_has_the_snapshot():
    store = store_with("collection A {}\ncollection Copy {}")
    store.data("[1, 2].forEach(n => A.create({ id: n, sum: 100 }))")
    cursor = store.data("A.all().paginate(1).after")
    store.data("A(2).delete()")

    store.data("Set.paginate(c).data.forEach(r => Copy.create({ sum: r.sum }))", c=cursor)

    assert store.data("Copy.all().map(.sum).toArray()") == [100]


def test_backfill_of_a_filtered_field_ends_a_cursor_and_an_event_source():
    store = store_with("collection T { a: Int? }")
    store.data("[null, 2, null, 2].forEach(a => T.create({ a: a }))")
    filtered = store.data("T.where(.a == 2).paginate(1).after")
    whole = store.data("T.all().paginate(1).after")
    token = store.data("T.where(.a == 2).eventSource()")

    steps = "split .a -> .a, .old\n drop .old\n backfill .a = 2"
    push(store, f"collection T {{ a: Int\n migrations {{ {steps} }} }}")

    assert store.error("Set.paginate(c)", c=filtered) == "invalid_cursor"
    assert "`.a`" in store.feed(FeedRequest(token, 16))["invalid"]
    assert len(store.data("Set.paginate(c, 9).data", c=whole)) == 3


@pytest.mark.parametrize(
    "schema",
    [
        (
            "collection T { to: { city: String, zip: String? }\n migrations { add .to.zip } }\n"
            "collection U { x: Int? }"
        ),
        (
            "collection T { to: { city: String } }\n"
            "collection U { x: Int?\n city: String?\n migrations { add .city } }"
        ),
    ],
)
def test_new_empty_field_ends_no_cursor_and_no_event_source(schema):
    store = store_with("collection T { to: { city: String } }\ncollection U { x: Int? }")
    store.data("U.create({}); [1, 2].forEach(_ => T.create({ to: { city: 'a' } }))")
    cursor = store.data("T.where(.to.city == 'a').paginate(1).after")
    token = store.data("T.where(.to.city == 'a').eventSource()")

    push(store, schema)
    store.data("T.create({ to: { city: 'a' } })")

    assert len(store.data("Set.paginate(c, 9).data", c=cursor)) == 1
    assert [event["type"] for event in store.feed(FeedRequest(token, 16))["events"]] == ["add"]


def test_new_field_that_creates_a_filtered_object_ends_a_cursor():
    store = store_with("collection T { x: Int? }")
    store.data("[1, 2].forEach(_ => T.create({}))")
    cursor = store.data("T.where(.to == null).paginate(1).after")

    push(store, "collection T { x: Int?\n to: { zip: String? }\n migrations { add .to.zip } }")

    assert store.error("Set.paginate(c)", c=cursor) == "invalid_cursor"


def test_new_field_that_displaces_a_filtered_value_ends_a_cursor():
    store = store_with("collection T { odd: { *: Any }?\n *: Any }")
    store.data("[1, 2].forEach(_ => T.create({ a: 'x' }))")
    cursor = store.data("T.where(.a == 'x').paginate(1).after")

    steps = "add .a\n move_conflicts .odd"
    push(
        store,
        f"collection T {{ odd: {{ *: Any }}?\n a: Int?\n *: Any\n migrations {{ {steps} }} }}",
    )

    assert store.error("Set.paginate(c)", c=cursor) == "invalid_cursor"


def test_watched_path_follows_a_reference():
    store = store_with("collection T {}\ncollection P {}")
    store.data("['a', 'b', 'b'].map(name => P.create({ name: name }))")
    store.data("T.create({ id: 1, p: P.all().first() })")
    token = store.data("T.all().eventsOn(.p.name).map(.p?.name)")

    store.data("T(1).update({ p: P.all().drop(1).first() })")
    store.data("T(1).update({ p: P.all().last() })")

    assert [event["data"] for event in store.feed(FeedRequest(token, 16))["events"]] == ["b"]


def test_upsert_finds_an_object_key_that_has_a_null():
    store = store_with("collection T { unique [.k] }")
    upsert = "T.upsert({ k: { a: 1, b: null } }, { n: 1 }).id"

    assert store.data(upsert) == store.data(upsert)
