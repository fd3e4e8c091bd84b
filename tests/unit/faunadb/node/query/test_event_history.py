"""An event that depends on a collection with a shorter history is right, or an error."""

import itertools
import random
from typing import Any

import pytest

from faunadb.model.schema import ROOT
from faunadb.node.requests import FeedRequest
from faunadb.store.history.mvcc_gc import QUERY_US_MAX, RemovalPlanner
from faunadb.store.horizon import HISTORY_MIN_US
from faunadb.store.keyspace import keys
from support.effort import seeds
from support.fql.engine_store import SECOND_US, EngineStore

USER = "@doc/User/1"
ERROR = "error", "invalid_stream_start_time"
# The read predicate and the source. Each has the event "a" as long as user 1 is in the red team.
LOOKUPS = [
    ("t => t.team == Query.identity()!.team", "Task.all().map(.s)"),
    ("t => t.owner.team == 'red'", "Task.all().map(.s)"),
    (True, "Task.where(.owner?.team == 'red').map(.s)"),
    (True, "Task.where(.owner.team == 'red').map(.s)"),
    (True, "let me = Query.identity()!; Task.where(.team == me.team).map(.s)"),
]
SCANS = [
    ("t => User.byTeam(t.team).nonEmpty()", "Task.all().map(.s)"),
    ("t => User.where(.team == t.team).nonEmpty()", "Task.all().map(.s)"),
    (True, "Task.all().map(t => if (User.byTeam('red').count() == 1) t.s else 'wrong')"),
]
READERS = LOOKUPS + SCANS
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


@pytest.mark.sampled(2)
@pytest.mark.parametrize(("predicate", "source"), READERS)
def test_event_is_right_if_the_history_suffices(predicate: Any, source: str) -> None:
    for change in CHANGES.values():
        assert ["a"] == events_after(predicate, source, change, 1)


@pytest.mark.parametrize(("predicate", "source"), LOOKUPS)
def test_lookup_of_an_unchanged_document_needs_no_history(predicate: Any, source: str) -> None:
    assert ["a"] == events_after(predicate, source, None, 0)


@pytest.mark.parametrize(("predicate", "source"), SCANS)
def test_scan_needs_history_because_a_deletion_leaves_no_trace(predicate: Any, source: str) -> None:
    (error,) = events_after(predicate, source, None, 0)

    assert "invalid_stream_start_time" == error["code"]


def test_reference_that_the_source_does_not_follow_needs_no_history() -> None:
    (event,) = events_after(True, "Task.all()", CHANGES["same team"], 0)

    assert "a" == event["@doc"]["s"]


@pytest.mark.parametrize(("predicate", "source"), READERS)
def test_event_whose_history_is_gone_is_an_error(predicate: Any, source: str) -> None:
    (error,) = events_after(predicate, source, CHANGES["same team"], 0)

    assert "invalid_stream_start_time" == error["code"]
    assert "give `User` the `history_days`" in error["message"]


def test_hidden_document_causes_an_error_only_if_it_may_have_been_readable() -> None:
    predicate = "t => t.team != Query.identity()!.team"
    change = CHANGES["same team"]

    assert [] == events_after(predicate, "Task.all()", None, 0)
    assert [] == events_after(f"t => t.s == 'b' && ({predicate})(t)", "Task.all()", change, 0)
    (error,) = events_after(predicate, "Task.all()", change, 0)
    assert "invalid_stream_start_time" == error["code"]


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


# The predicates of the membership and of `read`, and the source. Each depends on other documents.
DEPENDENT = [
    (None, "t => t.team == Query.identity()!.team", "Task.all()"),
    (None, "t => t.team != Query.identity()?.team", "Task.all()"),
    (None, "t => !Ban(1).exists()", "Task.all()"),
    (None, "t => Ban(1).exists()", "Task.all()"),
    (None, "t => Ban.byTeam(t.team).isEmpty()", "Task.all()"),
    (None, "t => Ban.byTeam(t.team).nonEmpty()", "Task.all()"),
    (None, "t => Ban.all().map(.team).toArray().includes(t.team)", "Task.all()"),
    (None, "t => t.team == Ban(1)?.team", "Task.all()"),
    ("u => u.team == 'red'", True, "Task.all()"),
    ("u => !Ban(1).exists()", True, "Task.all()"),
    ("u => Ban.where(.team == u.team).count() == 0", True, "Task.all()"),
    (None, True, "Task.where(t => Ban.byTeam(t.team).nonEmpty())"),
    (None, True, "Task.where(.team == Ban(1)?.team)"),
    (None, True, "Task.where(t => at (t.ts.subtract(1, 'microsecond')) { Ban(1).exists() })"),
]
WRITES = [
    "Task.create({ n: n, team: team })",
    "Task.create({ n: n, team: team })",
    "Task.all().first()?.update({ n: n, team: team })",
    "User(1).update({ team: team })",
    "if (Ban(1).exists()) Ban(1).delete() else Ban.create({ id: 1, team: team })",
]
RESET = "User(1).update({ team: 'red' }); Ban.all().forEach(.delete())"


def dependent_events(case: tuple[Any, Any, str], writes: list[tuple[str, str]], days: int) -> Any:
    """Return the page of a caller that has fallen behind, after a real garbage collection."""
    membership, predicate, source = case
    store = EngineStore(typechecked=False)
    store.data(
        """let indexes = { byTeam: { terms: [{ field: "team" }] } }
        Collection.create({ name: "Task", history_days: 1, indexes: indexes })
        Collection.create({ name: "User", history_days: days })
        Collection.create({ name: "Ban", history_days: days, indexes: indexes })""",
        days=days,
    )
    store.data(
        """User.create({ id: 1, team: "red" })
        Role.create({ name: "r", membership: { resource: "User", predicate: membership },
          privileges: [{ resource: "Ban", actions: { read: true, history_read: true } },
                       { resource: "Task", actions: { read: predicate } }] })""",
        membership=membership,
        predicate=predicate,
    )
    token = store.data(f"{source}.map(.n).eventSource()", USER)
    for n, (write, team) in enumerate(writes):
        store.data(write, n=n, team=team)
    store.now_us += HISTORY_MIN_US + QUERY_US_MAX + SECOND_US
    planner, world = RemovalPlanner(store.world.schemas.at), store.world
    for _ in range(20):
        with world.kv.read() as reader:
            command = planner.next(reader, store.now_us)
        if command is not None:
            world.append(command)
            world.apply()
    return store.feed(FeedRequest(token, 100), USER)


def shown(page: dict[str, Any]) -> list[Any]:
    return [
        (event["type"], event.get("data") or event["error"]["code"]) for event in page["events"]
    ]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", seeds(2, 6))
@pytest.mark.parametrize("case", DEPENDENT, ids=str)
def test_events_are_those_of_a_complete_history_up_to_an_error(case: Any, seed: int) -> None:
    rng = random.Random(f"{case} {seed}")
    writes = [(rng.choice(WRITES), rng.choice(["red", "blue"])) for _ in range(12)] + [(RESET, "")]
    expected = shown(dependent_events(case, writes, 1))

    found = shown(dependent_events(case, writes, 0))

    assert ERROR not in expected
    if ERROR in found:
        assert [*expected[: len(found) - 1], ERROR] == found
    else:
        assert expected == found


def test_cursor_after_the_error_shows_no_hidden_write() -> None:
    case = None, "t => t.team == 'red' || Ban(1).exists()", "Task.all()"

    page = dependent_events(case, [(WRITES[0], "red"), (WRITES[0], "blue"), (WRITES[0], "red")], 0)

    assert [("add", {"@int": "0"}), ERROR] == shown(page)
    assert page["events"][0]["cursor"] == page["cursor"]
    assert not page["has_next"]


def test_error_does_not_quote_a_version_from_a_time_of_unknown_roles() -> None:
    case = "u => u.team == 'red'", True, "Task.where(t => abort(t.team))"
    writes = [(WRITES[3], "blue"), (WRITES[0], "secret"), (RESET, "")]

    page = dependent_events(case, writes, 0)

    assert [ERROR] == shown(page)
    assert "secret" not in str(page)


def test_membership_without_a_predicate_needs_no_history() -> None:
    page = dependent_events((None, True, "Task.all()"), [(WRITES[0], "red"), (RESET, "")], 0)

    assert [("add", {"@int": "0"})] == shown(page)
