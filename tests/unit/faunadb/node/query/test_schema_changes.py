"""After a schema change, an event source or a cursor gives the right result or names the change."""

import json
import re
from typing import Any

import msgspec
import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.fql.wire.event_cursors import decode_position
from faunadb.node.requests import FeedRequest, Fql, LiveQuery, LiveResult, Query
from faunadb.store.catalog import definitions
from support.fql.engine_store import EngineStore

KEPT = "status: String; rest: { *: Any }?"
INDEX = "index byStatus { terms [.status] }"
TITLE, SUBJECT = "title: String | Int | Null", "subject: String | Int | Null"
# The fields before and after, the step, and its verb in the error.
MIGRATIONS = [
    (TITLE, SUBJECT, "move .title -> .subject", "moved"),
    (TITLE, "", "drop .title", "dropped"),
    (TITLE, "title: Int?; text: String?", "split .title -> .title, .text", "split"),
    (TITLE, "n: Int?; text: String?", "split .title -> .n, .text", "moved"),
    ("*: Any", "", "move_wildcard .rest", "moved"),
]
SETS_WITH_TITLE = [
    "Ticket.where(.title != null)",
    "Ticket.all().map(t => t?.title)",
    "Ticket.all().map(t => t['title'])",
    "let get = t => t.title; Ticket.all().map(t => get(t))",
    "Ticket.byStatus('open').map(t => t { id, title })",
    "Ticket.where(.title != null && .status.split('p').any(.length > 0))",
    "(Ticket.all() { title, rest { label } })",
    "Ticket.all().map(t => t { title, rest { label } })",
    "Ticket.all().map(t => [1].map(n => t { title }))",
]
SETS_WITHOUT_TITLE = [
    "Ticket.all()",
    "Ticket.byStatus('open')",
    "Ticket.where(.status != 'title')",
    "Ticket.all().map(t => { title: t.status, id: t.id })",
    "let o = { want: 'open' }; Ticket.where(.status == o.want)",
    "let labels = { open: 'Open' }; Ticket.all().map(t => labels[t.status])",
    "let name = 'status'; Ticket.all().map(t => t[name])",
]
# These read fields of other values, which could be documents whose wildcard had such a field.
SETS_WITH_OTHER_FIELDS = [
    "Ticket.where(.status.length > 0)",
    "Ticket.all().map(t => [{ label: t.status }].map(x => x.label))",
    "Ticket.all().map(t => [{ label: t.status }].map(.label))",
    "Ticket.all().map(t => t { status, rest { label } })",
    "Ticket.all().map(t => [{ label: t.status }].map(.label).concat([t.rest { label }]))",
    "Ticket.all().map(t => [t.status, Date.today().year])",
]
# The code does not show that these read the title of a ticket.
HIDDEN_TITLES = [
    "Ticket.all().map(t => t['ti' + 'tle'])",
    "Ticket.all().map(t => t[t.rest.name])",
    "Ticket.all().map(t => ['title'].map(name => t[name]).first())",
    "Ticket.all().map(t => Object.select(t.data, ['title']))",
    "Ticket.all().map(t => { let same = t; same.title })",
    "Ticket.all().map(t => t.data.title)",
    "Note.all().map(.ticket.title)",
    "Note.all().map(.ticket).map(.title)",
    "Note.all().map(n => [n.ticket].map(n => n.title).first())",
    "Note.all().map(n => n.ticket { title }).map(x => Object.values(x)[0])",
    "let get = t => t.title; Note.all().map(n => get(n.ticket))",
    "let name = 'title'; Note.all().map(n => n.ticket[name])",
]
TITLED = {"status": "open", "title": "a", "rest": {"name": "title"}}
CREATE = "[1, 2, 3].forEach(_ => Ticket.create({ status: 'open' }))"


def push(store: EngineStore, ticket: str) -> None:
    text = f"""collection Ticket {{ {ticket} }}
      collection Note {{}}
      role Reader {{ privileges Ticket {{ read; history_read }} }}"""
    response = store.schema(SchemaRequest("update", (("main.fsl", text),)))
    assert 200 == response["status"], response


def tickets(fields: str) -> EngineStore:
    store = EngineStore(typechecked=False)
    push(store, f"{KEPT}; {INDEX}; {fields}")
    store.data(CREATE)
    return store


def migrate(store: EngineStore, fields: str, step: str) -> None:
    push(store, f"{KEPT}; {INDEX}; migrations {{ {step} }}; {fields}")


def feed(store: EngineStore, token: str, start: Any = None, who: str = "admin") -> dict[str, Any]:
    return store.feed(FeedRequest(token, 16, start), who)


def names_the_change(message: str, text: str, step: str, verb: str) -> bool:
    if "wildcard" in step and "get(t)" in text:
        return "a field of `Ticket` that `move_wildcard` has moved." in message
    return f"`.title` of `Ticket`, which a later migration {verb}." in message


def unaffected_sets(step: str) -> list[str]:
    return SETS_WITHOUT_TITLE + ([] if "wildcard" in step else SETS_WITH_OTHER_FIELDS)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("before", "after", "step", "verb"), MIGRATIONS)
def test_migration_invalidates_only_the_event_sources_that_name_its_field(
    before: str, after: str, step: str, verb: str
) -> None:
    store = tickets(before)
    named = [f"{one}.eventSource()" for one in SETS_WITH_TITLE] + ["Ticket.all().eventsOn(.title)"]
    others = [f"{one}.eventSource()" for one in unaffected_sets(step)]
    others.append("Ticket.all().eventsOn(.status)")
    tokens = {text: store.data(text) for text in named + others}
    unrelated = store.data("Note.all().eventsOn(.title).where(.text != null)")
    store.data(CREATE)
    migrate(store, after, step)
    store.data(CREATE)

    for text in named:
        message = feed(store, tokens[text]).get("invalid", "")
        assert message.startswith("Invalid request body: invalid event source provided. "), text
        assert names_the_change(message, text, step, verb), text
    for text in others:
        assert 6 == len(feed(store, tokens[text])["events"]), text
    assert [] == feed(store, unrelated)["events"]


def test_renamed_computed_field_invalidates_only_the_tokens_that_use_it() -> None:
    store = tickets("title: String?; compute big = (.status != 'x')")
    using, other = "Ticket.where(.big == true)", "Ticket.where(.status != 'big')"
    sources = [store.data(f"{one}.eventSource()") for one in (using, other)]
    cursors = [store.data(f"{one}.paginate(1).after") for one in (using, other)]
    store.data(CREATE)
    assert feed(store, sources[0])["events"]

    push(store, f"{KEPT}; {INDEX}; title: String?; compute large = (.status != 'x')")

    message = "the computed field `.big` of `Ticket`, which no longer exists."
    assert message in feed(store, sources[0])["invalid"]
    assert message in store.query("Set.paginate(after)", after=cursors[0])["data"]["message"]
    assert feed(store, sources[1])["events"]
    assert 1 == len(store.data("Set.paginate(after).data", after=cursors[1]))


SCORED = """collection Post { votes: Int; compute score = (p => weigh(p.votes)); %s }
  function weigh(n) { n * %d }
  function label(n) { n + %d }"""
# Each set, and whether its order depends on `weigh`.
SCORED_SETS = [
    ("Post.all().order(desc(.score)).map(p => label(p.votes))", True),
    ("Post.all().order(p => weigh(p.votes)).take(7).map(.votes)", True),
    ("Post.all().map(.votes).order(weigh).pageSize(3)", True),
    ("let by = { key: p => p.score }; Post.all().order(p => by.key(p)).map(.votes)", True),
    ("let key = 'score'; Post.all().order(p => p[key]).map(.votes)", True),
    ("let by = { keys: ['score'] }; Post.all().order(p => p[by.keys[0]]).map(.votes)", True),
    ("Post.all().map(.score).distinct()", True),
    ("Post.all().map(.score).where(n => n != 0).order().map(n => n / 10)", True),
    ("Post.where(.score != 0).order(.votes).map(.votes)", False),
    ("Post.all().concat(Post.all().order(.score)).map(.votes)", True),
    ("[1, 2].toSet().flatMap(_ => Post.all().order(.score)).map(.votes)", True),
    ("Post.all().order(.votes).map(p => p.score * 0 + p.votes)", False),
    ("Post.where(.score != 0).map(.votes)", False),
]


@pytest.mark.sampled(3)
@pytest.mark.parametrize(("text", "is_weighed"), SCORED_SETS)
@pytest.mark.parametrize("factor", [10, -100])
def test_cursor_continues_its_order_or_fails_after_a_change_of_code(
    text: str, *, is_weighed: bool, factor: int
) -> None:
    def push_code(*parts: object) -> None:
        files = (("main.fsl", SCORED % parts),)
        assert 200 == store.schema(SchemaRequest("update", files))["status"]

    store = EngineStore(typechecked=False)
    push_code("history_days 0", 10, 0)
    store.data("Set.sequence(1, 9).forEach(n => Post.create({ votes: n }))")
    whole, first = store.data(f"{text}.toArray()"), store.data(f"{text}.paginate(4)")
    push_code("compute other = (.votes)", factor, 100)
    rest = "Set.paginate(after, 20).data"

    if is_weighed and factor != 10:
        assert "invalid_cursor" == store.error(rest, after=first["after"])
    else:
        found = first["data"] + store.data(rest, after=first["after"])
        assert [n % 100 for n in whole] == [n % 100 for n in found]


WEIGHED = """compute score = (p => weigh(p.votes)) }
  function weigh(n) { n * %d }
  function pick(p, a, b) { p[a + b]"""
RANKED = "votes: Int; rank: Int; compute twice = (p => (p.rank ?? 0) * 2)"
UNRANKED = RANKED.replace("rank: Int", "old: Int")
INDEXED = "index ranked { values [%s] }"
# The members of `Post` before and after a change, and a set whose order it changes
REORDERINGS = [
    *(
        (WEIGHED % 1, WEIGHED % -1, f"Post.all().order(p => {key})")
        for key in (
            "p['sc' + 'ore']",
            "pick(p, 'sc', 'ore')",
            "Function('we' + 'igh')(p.votes)",
        )
    ),
    ("", "compute old = (p => 0 - p.votes)", "Post.all().order(.old)"),
    *(
        (UNRANKED, f"{RANKED}; migrations {{ {steps} }}", f"Post.all().order(desc({key}))")
        for steps in ("move .old -> .rank", "drop .old; add .rank; backfill .rank = 1")
        for key in (".rank", ".twice")
    ),
    (INDEXED % ".old", INDEXED % "desc(.old)", "[1].toSet().flatMap(_ => Post.ranked())"),
]


@pytest.mark.sampled(3)
@pytest.mark.parametrize(("before", "after", "text"), REORDERINGS)
def test_cursor_fails_only_after_the_change_that_reorders_it(
    before: str, after: str, text: str
) -> None:
    def push_members(members: str, others: str = "") -> None:
        files = (("main.fsl", f"collection Post {{ {members} }}\n{others}"),)
        assert 200 == store.schema(SchemaRequest("update", files))["status"]

    store = EngineStore(typechecked=False)
    push_members(before)
    store.data("Set.sequence(1, 9).forEach(n => Post.create({ votes: n, old: n }))")
    cursor = store.data(f"{text}.map(.votes).paginate(4)")["after"]
    push_members(before, "collection Other {}")
    assert [5, 6, 7, 8] == store.data("Set.paginate(after).data", after=cursor)

    push_members(after)

    assert "invalid_cursor" == store.error("Set.paginate(after)", after=cursor)


def test_renamed_computed_field_invalidates_a_token_that_computes_its_name() -> None:
    store = tickets("compute big = (.status != 'x')")
    text = "Ticket.where(t => t['b' + 'ig'] == true)"
    cursor = store.data(f"{text}.paginate(1)")["after"]

    push(store, f"{KEPT}; {INDEX}; compute large = (.status != 'x')")

    assert "invalid_cursor" == store.error("Set.paginate(after)", after=cursor)


def test_renamed_computed_field_invalidates_a_source_that_watches_it() -> None:
    store = tickets("compute big = (.status != 'x')")
    watching, other = (store.data(f"Ticket.all().eventsOn({path})") for path in (".big", ".status"))

    push(store, f"{KEPT}; {INDEX}; compute large = (.status != 'x')")

    assert "the computed field `.big` of `Ticket`" in feed(store, watching).get("invalid", "")
    assert [] == feed(store, other)["events"]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (TITLE, "migrations { drop .title }"),
        (TITLE, f"{SUBJECT}; migrations {{ move .title -> .subject }}"),
        ("compute title = (.status)", ""),
    ],
)
def test_field_that_another_collection_loses_invalidates_no_token(before: str, after: str) -> None:
    store = tickets(before)
    own = store.data("Note.all().eventsOn(.title).where(.title == 'a')")
    referring = store.data("Note.where(.ticket?.title == 'a').eventSource()")
    store.data("[1, 2].forEach(_ => Note.create({ title: 'a' }))")
    cursor = store.data("Note.all().map(n => n { title }).paginate(1).after")

    push(store, f"{KEPT}; {INDEX}; {after}")

    assert 2 == len(feed(store, own).get("events", ()))
    assert [{"title": "a"}] == store.data("Set.paginate(after).data", after=cursor)
    assert "`.title` of `Ticket`" in feed(store, referring)["invalid"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("before", "after", "step", "verb"), MIGRATIONS)
def test_migration_invalidates_only_the_cursors_that_name_its_field(
    before: str, after: str, step: str, verb: str
) -> None:
    store = tickets(before)
    store.data("Ticket.all().forEach(.update({ title: 'a' }))")
    named = [*SETS_WITH_TITLE, "(Ticket.all() { id, title })", "Ticket.all().order(desc(.title))"]
    others = unaffected_sets(step)
    cursors = {one: store.data(f"{one}.paginate(1).after") for one in named + others}
    migrate(store, after, step)

    for text in named:
        error = store.query("Set.paginate(after)", after=cursors[text])["data"]
        assert "invalid_cursor" == error.get("code"), text
        assert names_the_change(error["message"], text, step, verb), text
    for text in others:
        assert 1 == len(store.data("Set.paginate(after).data", after=cursors[text])), text


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("before", "after", "step"), [one[:3] for one in MIGRATIONS])
def test_migration_invalidates_a_source_whose_code_hides_the_field(
    before: str, after: str, step: str
) -> None:
    store = tickets(before)
    tokens = {text: store.data(f"{text}.eventSource()") for text in HIDDEN_TITLES}
    store.data("Note.create({ ticket: Ticket.create(t) }).id", t=TITLED)
    for text, token in tokens.items():
        assert ["a"] == [event.get("data", event) for event in feed(store, token)["events"]], text
    migrate(store, after, step)

    for text, token in tokens.items():
        assert "`Ticket`" in feed(store, token).get("invalid", ""), text


@pytest.mark.parametrize(
    ("value", "name"),
    [
        ("'title'", "captured"),
        ("['title']", "captured[0]"),
        ("{ sort: [{ by: 'title' }] }", "captured.sort[0].by"),
        ("{ title: 'a' }", "Object.keys(captured)[0]"),
    ],
)
def test_migration_invalidates_a_source_that_captures_the_name_of_its_field(
    value: str, name: str
) -> None:
    store = tickets(TITLE)
    token = store.data(f"let captured = {value}; Ticket.all().map(t => t[{name}]).eventSource()")
    migrate(store, SUBJECT, "move .title -> .subject")

    assert "`.title` of `Ticket`" in feed(store, token)["invalid"]


@pytest.mark.parametrize(("before", "after", "step"), [one[:3] for one in MIGRATIONS])
def test_captured_string_does_not_appear_in_an_error(before: str, after: str, step: str) -> None:
    """A function with more privileges than its caller may have captured it."""
    store = tickets(before)
    text = "let name = 'status'; let secret = 'hidden'; Ticket.where(t => t[name] != secret)"
    token = store.data(f"{text}.eventSource()")
    named = store.data("let name = 'hidden'; Ticket.where(t => t[name] == 1).eventSource()")
    migrate(store, after, step)

    assert [] == feed(store, token).get("events")
    assert "hidden" not in json.dumps(feed(store, named))


def test_migration_invalidates_a_source_that_follows_a_reference_to_its_field() -> None:
    store = tickets(TITLE)
    token = store.data("Note.where(.ticket.title == 'a').eventSource()")
    migrate(store, SUBJECT, "move .title -> .subject")

    assert "`.title` of `Ticket`" in feed(store, token)["invalid"]


def test_migration_invalidates_a_source_that_watches_the_object_around_its_field() -> None:
    store = tickets("to: { city: String?, zip: Int? } = {}")
    around, beside = (store.data(f"Ticket.all().eventsOn({path})") for path in (".to", ".to.zip"))
    migrate(store, "to: { zip: Int? } = {}; city: String?", "move .to.city -> .city")

    assert "`.to.city` of `Ticket`" in feed(store, around)["invalid"]
    assert [] == feed(store, beside)["events"]


def test_new_source_continues_from_a_cursor_from_before_a_migration() -> None:
    store = tickets(TITLE)
    start = decode_position(feed(store, store.data("Ticket.all().eventsOn(.title)"))["cursor"])
    store.data("Ticket.all().forEach(.update({ title: 'a' }))")
    migrate(store, "title: Int?; text: String?", "split .title -> .title, .text")
    store.data("Ticket.all().forEach(.update({ title: 1 }))")

    assert 6 == len(
        feed(store, store.data("Ticket.all().eventsOn(.title, .text)"), start)["events"]
    )


def test_cursor_of_a_live_query_is_invalidated_only_by_a_later_migration() -> None:
    store = tickets(TITLE)
    migrate(store, SUBJECT, "move .title -> .subject")
    body = json.dumps({"query": "Ticket.all().map(.subject).paginate(1).after"}).encode()
    response = store.respond(Query(LiveQuery(Fql(body, "simple"), 0)), commit=False)
    after = json.loads(msgspec.msgpack.decode(response.data, type=LiveResult).data)

    assert [None] == store.data("Set.paginate(after).data", after=after)
    migrate(store, "", "move .title -> .subject; drop .subject")
    assert "invalid_cursor" == store.error("Set.paginate(after)", after=after)


@pytest.mark.parametrize("who", ["admin", "@role/Reader"])
@pytest.mark.parametrize("sync_documents_max", [0, 128])
def test_errors_for_a_replaced_index_lead_to_all_of_its_events(
    monkeypatch: pytest.MonkeyPatch, sync_documents_max: int, who: str
) -> None:
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", sync_documents_max)
    store, source = tickets(TITLE), "Ticket.byStatus('open').eventSource()"
    old = store.data(source, who)
    start = decode_position(feed(store, old, who=who)["cursor"])
    store.data(CREATE)
    store.data("Ticket.definition.update({indexes: {byStatus: {values: [{field: 'title'}]}}}).name")
    while store.build_step():
        pass
    new = store.data(source, who)

    assert "`byStatus` has failed, or was removed" in feed(store, old, start, who)["invalid"]
    message = feed(store, new, start, who)["invalid"]
    assert "the index `byStatus` has no events before" in message
    earlier, later = ((int(ts), 0) for ts in re.findall(r"`start_ts` (\d+)", message))
    filtered = store.data("Ticket.where(.status == 'open').eventSource()", who)
    assert 3 == len(feed(store, filtered, earlier, who)["events"])
    store.data(CREATE)
    assert 3 == len(feed(store, new, later, who)["events"])


@pytest.mark.parametrize("who", ["admin", "@role/Reader"])
def test_feed_can_start_before_an_index_that_is_as_old_as_its_collection(who: str) -> None:
    store = tickets(TITLE)
    token = store.data("Ticket.byStatus('open').eventSource()", who)

    assert 3 == len(feed(store, token, (store.now_us - 60_000_000, 0), who)["events"])


def test_role_gets_the_error_for_a_new_index_whether_or_not_there_were_writes() -> None:
    """Otherwise the error would reveal the times of writes to hidden documents."""
    store = tickets(TITLE)
    start = store.now_us + 1, 0
    push(store, f"{KEPT}; {TITLE}; index byTitle {{ terms [.title] }}")
    token = store.data("Ticket.byTitle('a').eventSource()")

    assert [] == feed(store, token, start)["events"]
    assert "has no events before" in feed(store, token, start, "@role/Reader")["invalid"]
