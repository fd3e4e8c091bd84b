"""An event that depends on a collection with a shorter history is right, or an error."""

import itertools
from typing import Any

import pytest

from faunadb.model.schema import ROOT
from faunadb.node.requests import FeedRequest
from faunadb.store.horizon import HISTORY_MIN_US
from faunadb.store.keyspace import keys
from support.fql.engine_store import SECOND_US, EngineStore

USER = "@doc/User/1"
# The read predicate and the source. Each has the event "a" as long as user 1 is in the red team.
READERS = [
    ("t => t.team == Query.identity()!.team", "Task.all().map(.s)"),
    ("t => t.owner.team == 'red'", "Task.all().map(.s)"),
    ("t => User.byTeam(t.team).nonEmpty()", "Task.all().map(.s)"),
    ("t => User.where(.team == t.team).nonEmpty()", "Task.all().map(.s)"),
    (True, "Task.where(.owner?.team == 'red').map(.s)"),
    (True, "Task.where(.owner.team == 'red').map(.s)"),
    (True, "let me = Query.identity()!; Task.where(.team == me.team).map(.s)"),
    (True, "Task.all().map(t => if (User.byTeam('red').count() == 1) t.s else 'wrong')"),
]
CHANGES = {"nothing": None, "same team": "{ seen: true }", "other team": "{ team: 'blue' }"}


def tasks(predicate: Any, history_days: int) -> EngineStore:
    store = EngineStore(typechecked=False)
    store.data(
        """Collection.create({ name: "Task", history_days: 1 })
        Collection.create({ name: "User", history_days: days,
          indexes: { byTeam: { terms: [{ field: "team" }], values: [{ field: "seen" }] } } })""",
        days=history_days,
    )
    store.data(
        """User.create({ id: 1, team: "red" })
        Role.create({ name: "r", membership: { resource: "User" }, privileges: [
          { resource: "User", actions: { read: true } },
          { resource: "Task", actions: { read: predicate } }] })""",
        predicate=predicate,
    )
    return store


def remove_history_of_users(store: EngineStore) -> None:
    coll = store.world.view().schema.names["User"]
    prefixes = keys.collection_prefix(ROOT, coll.id), keys.index_prefix(ROOT, coll.indexes[0].id)
    with store.world.kv.write() as writer:
        for prefix in prefixes:
            found = [key for key, _ in writer.scan(prefix, keys.successor(prefix))]
            for _, versions in itertools.groupby(found, lambda key: key[: -keys.SUFFIX_BYTES]):
                writer.delete_many(list(versions)[1:])


def events_after(predicate: Any, source: str, change: str | None, history_days: int) -> list[Any]:
    store = tasks(predicate, history_days)
    token = store.data(f"{source}.eventSource()", USER)
    store.data("Task.create({ s: 'a', team: 'red', owner: User(1) })")
    if change:
        store.data(f"User(1)!.update({change})")
    store.now_us += HISTORY_MIN_US + SECOND_US
    if not history_days:
        remove_history_of_users(store)
    events = store.feed(FeedRequest(token, 16), USER)["events"]
    return [event.get("data") or event["error"] for event in events]


@pytest.mark.parametrize(("predicate", "source"), READERS)
def test_event_is_right_if_the_history_suffices_or_nothing_has_changed(
    predicate: Any, source: str
) -> None:
    assert ["a"] == events_after(predicate, source, None, 0)
    for change in CHANGES.values():
        assert ["a"] == events_after(predicate, source, change, 1)


@pytest.mark.parametrize(("predicate", "source"), READERS)
def test_event_whose_history_is_gone_is_an_error(predicate: Any, source: str) -> None:
    (error,) = events_after(predicate, source, CHANGES["same team"], 0)

    assert "invalid_stream_start_time" == error["code"]
    assert "give `User` the `history_days`" in error["message"]


def test_hidden_document_causes_no_error() -> None:
    predicate = "t => t.team != Query.identity()!.team"

    assert [] == events_after(predicate, "Task.all()", CHANGES["same team"], 0)


@pytest.mark.parametrize(
    "source",
    ["Task.where(.due > Time.now()).map(.s)", "Task.where(.id == '2').map(.parent.s)"],
)
def test_time_and_changes_with_enough_history_cause_no_error(source: str) -> None:
    store = tasks("t => t.team == Query.identity()!.team", 0)
    store.data("Task.create({ id: 1, s: 'a', team: 'red', due: Time.epoch(0, 'seconds') })")
    token = store.data(f"{source}.eventSource()", USER)
    due = "Time.now().add(1, 'second')"
    store.data(f"Task.create({{ id: 2, s: 'a', team: 'red', parent: Task(1), due: {due} }})")
    store.data("Task(1)!.update({ s: 'b' })")
    store.now_us += HISTORY_MIN_US + 2 * SECOND_US

    events = store.feed(FeedRequest(token, 16), USER)["events"]

    assert ["a"] == [event.get("data") or event["error"] for event in events]
