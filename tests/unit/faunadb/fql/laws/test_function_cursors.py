"""A cursor from a function with a role shows its own snapshot to its own caller, or is refused."""

import json
import random

import msgspec
import pytest

from faunadb.fql.auth.access_providers import AUDIENCE, global_id, jwt_secret_claim
from faunadb.node.requests import Caller, FeedRequest, Fql, LiveQuery, LiveResult, Query
from support.effort import seeds
from support.fql.engine_store import SECOND_US, EngineStore, caller_of
from support.fql.pushes import push

SCHEMA = """
collection User {}
collection Seat { index byUser { terms [.user] } }
collection Topic {}
collection Note { HISTORY
  index byTeam { terms [.team]; values [.n] } }
collection Reply { index byNote { terms [.note] } }
@role(server) function show(note: Ref<Note>): Any { note.text BODY }
@role(server) function list(after, mark) {
  let team = Seat.byUser(Query.identity()).first()?.team ?? "none"
  let page = if (after == null) (SOURCE).paginate(1) else Set.paginate(after)
  if (mark) page.data.forEach(row => Note(row.id).update({ seen: true }))
  { rows: page.data.map(row => ROW), after: page.after }
}
@role(server) function visit() { Query.identity().update({ seen: Time.now() }); null }
role user { membership User; privileges list { call }; privileges visit { call } }
"""
SETS = ["Note.byTeam(team)", "Note.where(.team == team).order(.n)", "Note.byTeam(team).take(9)"]
# What a page shows of the note `row`, and its value for the note `n` of the model.
ROWS = {
    "row.text": "note {n}",
    "show(row)": "note {n}",
    "row.topic.text": "topic",
    "Reply.byNote(row).map(.text).toArray().join(',')": "reply {n}",
}
FIRST = ["list(null, false)", "visit(); list(null, false)", "let r = list(null, false); visit(); r"]
LATER = [
    "list(c, false)",
    "visit(); list(c, false)",
    "list(c, true)",
    "if (false) visit(); abort(list(c, false))",
    "log(list(c, true)); abort(0)",
    "if (false) visit(); abort(Set.sequence(0, 40).map(_ => list(c, false)).toArray())",
    "Set.paginate(c)",
]
CHANGES = [
    "Seat(1).delete()",
    "Seat(1).update({ team: 'b' })",
    "User(1).update({ name: 'Ada' })",
    "Note.create({ team: 'a', n: 1.5, text: 'later', topic: Topic(1) })",
    "Note(2).update({ text: 'later' })",
    "Topic(1).update({ text: 'later' })",
    "Reply.create({ note: Note(2), text: 'later' })",
    "Reply(2).delete()",
]
EDITS = [
    lambda text: text.partition(".")[0],
    lambda text: text.partition("~")[0],
    lambda text: text.partition(".")[0] + ".2999-01-01T00:00:00Z",
]


def schema(source, row, history="", body=""):
    text = SCHEMA.replace("SOURCE", source).replace("ROW", row)
    return text.replace("HISTORY", history).replace("BODY", body)


def team_with_notes(text):
    store = EngineStore(typechecked=False)
    push(store, text)
    store.data("""
      Topic.create({ id: 1, text: 'topic' })
      [1, 2].forEach(n => Seat.create({ id: n, user: User.create({ id: n }), team: 'ab'[n - 1] }))
      [1, 2, 3].forEach(n => Reply.create({ id: n, text: "reply #{n}",
        note: Note.create({ id: n, n: n, team: 'a', text: "note #{n}", topic: Topic(1) }) }))""")
    return store


def log_in(store, user=1):
    return store.data(f"Token.create({{ document: User({user}) }}).secret")


def live(store, text, secret, frozen_us=0, **arguments):
    body = json.dumps({"query": text, "arguments": arguments}).encode()
    request = LiveQuery(Fql(body, "simple", False), 0, frozen_us=frozen_us)
    response = store.respond(Query(request, caller=caller_of(secret)), commit=False)
    result = msgspec.msgpack.decode(response.data, type=LiveResult)
    return {"status": result.http_status, "data": json.loads(result.data)}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", seeds(2, 12, 40))
def test_cursor_shows_its_snapshot_or_is_refused(seed):
    rng = random.Random(seed)
    for row, expected in [*ROWS.items()] * 2:
        source, shown = rng.choice(SETS), row
        # Only a subquery of the set belongs to the page. The function's own ones read the present.
        if rng.random() < 0.5 or "(" in row:
            source, shown = f"{source}.map(row => {{ id: row.id, value: {row} }})", "row.value"
        history = rng.choice(["", "history_days 1"])
        store = team_with_notes(schema(source, shown, history))
        secret = log_in(store)
        first = rng.choice([*FIRST, None])
        page = store.query(first, secret) if first else live(store, FIRST[0], secret)
        cursor = page["data"]["after"]
        changes = rng.sample(CHANGES[2:], rng.randrange(5)) + rng.sample(CHANGES[:2], 1)
        store.data("; ".join([*changes, "null"]))
        if is_deployed := rng.random() < 0.3:
            push(store, schema(source, shown, history, body="+ ''"))
        if is_old := rng.random() < 0.3:
            store.now_us += 26 * 60 * SECOND_US
        stranger, again = log_in(store, 2), log_in(store)

        for who in (secret, again, stranger):
            for text in dict.fromkeys([cursor, *(edit(cursor) for edit in EDITS)]):
                responses = [store.query(one, who, commit=False, c=text) for one in LATER]
                responses.append(live(store, LATER[0], who, c=text))
                note = source, first, changes, who == stranger, text == cursor
                assert "later" not in str(responses), note
                served = [one["data"] for one in responses if "rows" in one["data"]]
                assert all(one["rows"] == [expected.format(n=2)] for one in served), note
                if who == stranger:
                    assert "invalid_cursor" == responses[0]["data"]["code"], note
                elif text == cursor and not (is_old or (is_deployed and "show" in row)):
                    assert [200] * 3 == [responses[n]["status"] for n in (0, 1, -1)], note


@pytest.mark.parametrize("source", SETS)
def test_function_can_page_and_write_within_one_query(source):
    store = team_with_notes(schema(source, "row.text"))
    second = "list(list(null, true).after, true).rows"

    assert [["note 2"]] * 2 == store.data(f"[{second}, {second}]", log_in(store))


def test_job_is_refused_once_its_set_no_longer_admits_the_caller():
    source = "Seat.byUser(Query.identity()).flatMap(seat => Note.byTeam(seat.team))"
    store = team_with_notes(schema(source, "row.text"))
    secret = log_in(store)
    second = store.data("list(null, true).after", secret)
    third = store.data("list(c, true).after", log_in(store), c=second)

    store.data("Seat(1).delete()")

    assert "outdated_page" == store.error("list(c, true)", secret, c=third)
    assert [True, True, None] == store.data("Note.all().map(.seen).toArray()")


def test_live_page_is_unchanged_by_a_write_that_it_does_not_show():
    store = team_with_notes(schema(SETS[0], "row.text"))
    secret = log_in(store)
    first, first_us = live(store, FIRST[0], secret), store.now_us

    store.data("Note(3).update({ text: 'later' })")

    assert first == live(store, FIRST[0], secret, first_us)


def test_event_source_of_a_function_has_only_the_privileges_of_its_caller():
    text = schema(SETS[0], "row.text").replace("(Note.byTeam(team)).paginate(1)", "{ data: [] }")
    store = team_with_notes(text.replace("after: page.after", "after: Note.all().eventSource()"))
    secret = log_in(store)
    token = store.data("list(null, false).after", secret)

    store.data("Note(2).update({ text: 'later' })")

    assert "Insufficient privileges" in store.feed(FeedRequest(token, 16), secret)["invalid"]


@pytest.mark.parametrize(
    ("claims", "is_served"),
    [
        ({"sid": "2", "auth_time": 2, "jti": "2"}, True),
        ({"team": "b"}, False),
        ({"sub": "bob"}, False),
    ],
)
def test_cursor_of_a_jwt_survives_only_a_new_login(claims, is_served):
    provider = 'access provider id { issuer "i"; jwks_uri "https://id/k"; role user }'
    source = "Note.where(.team == Query.token().team)"
    store = team_with_notes(schema(source, "row.text") + provider)

    def ask(text, changed, **arguments):
        payload = {"iss": "i", "aud": AUDIENCE + global_id(0, 0), "sub": "ada", "team": "a"}
        payload["exp"] = store.now_us // SECOND_US + 60
        claim = jwt_secret_claim(json.dumps(payload | changed).encode(), "https://id/k", 0)
        body = json.dumps({"query": text, "arguments": arguments}).encode()
        query = Query(Fql(body, "simple", False), caller=Caller("", claim=claim))
        return json.loads(store.respond(query, commit=False).data)

    found = ask(LATER[0], claims, c=ask(FIRST[0], {"sid": "1", "auth_time": 1})["after"])

    assert (["note 2"] if is_served else "invalid_cursor") == found.get("rows", found.get("code"))
