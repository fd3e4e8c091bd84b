"""The events of a feed rebuild its set."""

import random

import pytest

from faunadb.fql.wire.event_cursors import decode_position
from faunadb.node.requests import FeedRequest
from support.effort import seeds
from support.fql.engine_store import EngineStore
from support.fql.set_model import CALLERS, filled_store, random_writes

ALL = ("kind", "n", "m", "word")
# An event source, which fields make a document a member, and the fields that it keeps current.
SOURCES = (
    ("T.all().eventSource()", lambda _: True, ALL),
    ("T.all().toStream().where(.m > 0)", lambda fields: fields["m"] > 0, ALL),
    ("T.where(.kind == 'a').eventSource()", lambda fields: fields["kind"] == "a", ALL),
    ("T.where(.n == null).eventSource().map(t => t)", lambda fields: "n" not in fields, ALL),
    ("T.byKind('b').eventSource()", lambda fields: fields["kind"] == "b", ("kind", "n")),
    (
        "T.byKind('b').where(.m > 0).eventSource()",
        lambda f: f["kind"] == "b" and f["m"] > 0,
        ("n",),
    ),
    ("T.byN().eventsOn(.n).where(.m > 0)", lambda fields: fields["m"] > 0, ("n",)),
    ("T.byN().eventSource()", lambda _: True, ("n",)),
    ("T.all().eventsOn(.n)", lambda _: True, ("n",)),
    ("T.all().eventsOn(.word, .n)", lambda _: True, ("word", "n")),
    ("T.all().changesOn(.missing)", lambda _: True, ()),
    ("T.all().eventsOn(.n).where(.m > 0)", lambda fields: fields["m"] > 0, ("n",)),
    ("T.byKind('b').eventsOn(.n)", lambda fields: fields["kind"] == "b", ("n",)),
)


def plain(tagged):
    return int(tagged["@int"]) if isinstance(tagged, dict) else tagged


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", seeds(1, 10, 25))
@pytest.mark.parametrize(("text", "is_member", "current"), SOURCES, ids=[s[0] for s in SOURCES])
def test_events_rebuild_the_set(seed, text, is_member, current):
    rng = random.Random(seed)
    store, data = filled_store(rng)
    who = rng.choice(CALLERS)

    def members():
        rows = [row for row in data.all() if is_member(data.rows[row])]
        return {row.id: [data.rows[row].get(name) for name in current] for row in rows}

    copy = members()
    token = store.data(text, who)
    for _ in range(12):
        store.data(random_writes(rng, data, rng.choice((1, 3, 20))))
    page = store.feed(FeedRequest(token, 1000), who)
    assert not page["has_next"]
    for event in page["events"]:
        fields = event["data"]["@doc"]
        number = int(fields["id"])
        assert (number in copy) == (event["type"] != "add"), event
        copy[number] = [plain(fields.get(name)) for name in current]
        if event["type"] == "remove":
            del copy[number]
    assert members() == copy


@pytest.mark.parametrize("others", [0, 40], ids=["few changes", "many changes"])
@pytest.mark.parametrize(
    ("source", "who"),
    [
        ("Job.byDepot('a').where(.open)", "admin"),
        ("Job.byDepot('a').map(j => j).where(.open)", "server"),
        ("Job.byDepot('a')", "@role/driver"),
    ],
)
def test_index_source_follows_a_field_that_it_does_not_cover(source, who, others):
    store = EngineStore(typechecked=False)
    store.data("""
      Collection.create({ name: 'Job',
        indexes: { byDepot: { terms: [{ field: 'depot' }], values: [{ field: 'due' }] } } })
      Role.create({ name: 'driver',
        privileges: { resource: 'Job', actions: { read: 'j => j.open' } } })
    """)
    store.data("[1, 2].forEach(id => Job.create({ id: id, depot: 'a', open: false, due: 3 - id }))")
    token = store.data(f"{source}.map(.id).eventSource()", who)
    for change in ("open: true", "note: 1", "due: 9", "open: false", "due: 8"):
        store.data(f"Job.byDepot('a').forEach(.update({{ {change} }}))")
        store.data(f"Set.sequence(0, {others}).forEach(_ => Job.create({{ open: true }}))")

    events, start = [], None
    for _ in range(7):
        page = store.feed(FeedRequest(token, 1, start), who)
        events += [(event["type"], event["data"]) for event in page["events"]]
        start = decode_position(page["cursor"])

    assert events == [(kind, job) for kind in ("add", "update", "remove") for job in "12"]
