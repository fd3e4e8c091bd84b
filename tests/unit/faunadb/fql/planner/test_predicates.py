"""The work that role predicates share: its cost, and its equality with a plain evaluation."""

import json
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from random import Random
from typing import Any
from unittest.mock import patch

import msgspec
import pytest

from faunadb.fql import evaluate
from faunadb.fql.optimizer import predicates
from faunadb.fql.runtime.planning import Planner
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.node.requests import Fql, LiveQuery, LiveResult, Query
from support.effort import by_effort, seeds
from support.fql.column_cache import seeds_and_caches
from support.fql.engine_store import SECOND_US, EngineStore, caller_of
from support.fql.work import measure

USER, ME = "@doc/User/1", "Query.identity()"
MINE = f"Member.byUser({ME})"
SCHEMA = f"""
collection User {{ history_days 1 }}
collection Team {{ history_days 1 }}
collection Project {{ history_days 1; index byTeam {{ terms [.team] }} }}
collection Seat {{ history_days 1; index byPair {{ terms [.user, .team] }} }}
collection Member {{
  history_days 1
  index byUser {{ terms [.user] }}
  index teams {{ terms [.user]; values [.team] }}
  index byTeam {{ terms [.team] }}
  index byPair {{ terms [.user, .team] }}
}}
collection Item {{
  history_days 1
  compute parity = (.n % 2)
  index byTeam {{ terms [.team]; values [.n]; aggregates [count, sum(.n)] }}
  index byProject {{ terms [.project]; aggregates [count, sum(.n)] }}
  index byKind {{ terms [.kind, .team]; aggregates [count] }}
  index byOwner {{ terms [.owner]; aggregates [count, sum(.n)] }}
  index byReader {{ terms [mva(.readers)]; aggregates [count, sum(.n)] }}
}}
function myTeams() {{ {MINE}.map(.team) }}
function isMember(team) {{ {MINE}.any(m => m.team == team) }}
@role(server) function mayRead(doc) {{ isMember(doc.team) }}
function isFirst(doc) {{ doc == Item("1") }}
@role(narrow) function narrowTeams() {{ {MINE}.map(.team).toArray() }}
@role(narrow) function narrowCall(f) {{ f() }}
@role(narrow) function narrowKind(doc) {{ doc.kind }}
@role(narrow) function narrowCount(team) {{ Item.byTeam(team).count() }}
@role(server) function leave() {{ {MINE}.first()?.delete(); 0 }}
@role(server) function move() {{ Project.all().forEach(.update({{ team: Team("3") }})) }}
role narrow {{
  privileges Member {{ read {{ predicate (.level == 1) }} }}
  privileges Item {{ read {{ predicate (.n < 6) }} }}
}}"""
# Each of these means that the caller is a member of the document's team.
MEMBERSHIP = (
    f"{MINE}.map(.team).includes(d.team)",
    f"{MINE}.map(.team).toArray().includes(d.team)",
    f"{MINE}.any(m => m.team == d.team)",
    f"{MINE}.any(m => m.level >= 0 && d.team == m.team)",
    f"{MINE}.where(.team == d.team).nonEmpty()",
    f"!{MINE}.where(.team == d.team).isEmpty()",
    f"Member.teams({ME}).firstWhere(.team == d.team) != null",
    f"Member.byPair({ME}, d.team).first() != null",
    f"Seat.byPair({ME}, d.team).count() > 0",
    f"Seat.where(.user == {ME}).map(.team).includes(d.team)",
    f"Member.where(.user == {ME} && .team == d.team).nonEmpty()",
    f"Member.byTeam(d.team).any(.user == {ME})",
    f"{{ let me = {ME}; let team = d.team; Member.byUser(me).any(.team == team) }}",
    "myTeams().includes(d.team)",
    "isMember(d.team)",
    "mayRead(d)",
    f"d.team != null && {MINE}.map(.team).includes(d!.team)",
    f"{ME}!.isAdmin == true || d.owner == {ME} || isMember(d?.team)",
)
THROUGH_PROJECT = (f"{MINE}.map(.team).includes(d.project.team)", "mayRead(d.project)")
OTHERS = (
    f"d.owner == {ME}",
    f"d.readers.includes({ME})",
    f"{ME}!.kind == d.kind",
    "d.owner == d.team",
    "d.owner == null",
    "d.open",
    "d.kind isa Int",
    "d.kind + 1 == 2",
    "d.n < 6",
    "d.parity == 0",
    "d.id < 6",
    "d['n'] > 3",
    "d.data.kind == 1",
    "isFirst(d)",
    "!isFirst(d)",
    "{ let mayRead = isFirst; !mayRead(d) }",
    "abort(d.team)",
    "narrowTeams().includes(d.team)",
    "narrowKind(d) == 1",
    "narrowCall(() => d.kind) == 1",
    "(at (THEN) { d.kind }) == 1",
    "(at (THEN) { isMember(d.team) })",
    f"{MINE}.any(m => (at (THEN) {{ m.team }}) == d.team)",
    f"{MINE}.any(a => {MINE}.any(b => a != b && b.team == d.team))",
    f"{MINE}.any(m => m.level == d.kind || m.team == d.team)",
    # Without the test for null, a scan would fail for a membership that a plan does not read.
    f"{MINE}.any(m => m.team != null && m.team.id == d.team.id)",
    f"{MINE}.where(.team == d.team).isEmpty()",
    f"{MINE}.reverse().first()?.team == d.team",
    f"Member.teams({ME}).any(m => m.team == d.team && m.level == d.kind)",
    f"Member.teams({ME}).any(m => m.team == d.team && (at (THEN) {{ m.team }}) == m.team)",
    f"{MINE}.take(1).any(.team == d.team)",
    f"Member.byPair({ME}, d.team).first()?.level == 1",
    f"Member.byPair({ME}, d.team).first()?.level != 1",
    f"Member.byPair({ME}, d.team).first() == null",
    f"Member.byPair({ME}, d.team).count() >= 0",
    f"{MINE}.any(d => d.team == d.team)",
    f"{MINE}.where(.team == d.team).count() != null",
    f"{{ let m = Seat.byPair({ME}, d.team).first(); m != null && m.level == 1 }}",
    "Member.byPair(d.owner, d.team).nonEmpty()",
    "Member.all().map(.level).includes(d.kind)",
    "Set.paginate([1, 2].toSet().map(_ => d.n).paginate(1).after).data[0] > 3",
    "Time.now().second % 2 == 0",
    f"d.owner == {ME} || d.team == Team(2)",
    f"d.readers.any(r => [{ME}, User(9)].includes(r))",
    f"{MINE}.map(.user).any(u => d.readers!.includes(u))",
    "{ let r = User(9); d.readers.any(r => [r].includes(r)) }",
    "d.readers.any(r => [d.owner].includes(r))",
)
READS = (
    "Item.all().map(.n).toArray()",
    "Item.all().count()",
    "Item.all().groupBy(.team).map(.count).toArray()",
    "Item.byTeam(TEAM).toArray()",
    "Item.byTeam(TEAM).count()",
    "Item.byTeam(TEAM).where(.n > 2).map(.kind).toArray()",
    "Item.where(.team == TEAM).sum(.n)",
    "Item.where(.kind == 1).count()",
    "Item.byKind(1, TEAM).count()",
    "Item.byProject(Project('1')).sum(.n)",
    f"Item.byOwner({ME}).count()",
    f"Item.byReader({ME}).count()",
    "Array.sequence(1, 9).map(n => Item(n)?.n)",
    "Item('2')!.n",
    "narrowCount(TEAM)",
    "(at (THEN) { Item.byTeam(TEAM).map(.n).toArray() })",
    "(at (THEN) { Item.all().count() })",
)
WRITES = ("leave()", "move()", "Item.all().first()?.update({ team: TEAM })?.n")
TEAMS = ("Team('1')", "Team('1')", "Team('2')", "Team('3')", "Team('9')", "null", "1", "1.0")


def new_store() -> EngineStore:
    store = EngineStore(typechecked=False)
    response = store.schema(SchemaRequest("update", (("main.fsl", SCHEMA),)))
    assert 200 == response["status"], response
    store.data("Role.create({ name: 'user', membership: { resource: 'User' } }).name")
    store.data("[1, 2].forEach(n => User.create({ id: n, kind: n }))")
    return store


def set_rule(store: EngineStore, rule: str) -> None:
    actions = {"read": f"d => {rule}", "history_read": f"d => {rule}", "write": True}
    privileges = [
        {"resource": "Item", "actions": actions},
        {"resource": "Team", "actions": {"read": True}},
        *({"resource": f, "actions": {"call": True}} for f in ("leave", "move", "narrowCount")),
    ]
    store.data("Role.byName('user')!.update({ privileges: given }).name", given=privileges)


# ---------------------------------------------------------------- costs

ROWS, MEMBERSHIPS = 200, 30


@pytest.fixture(scope="module")
def teams() -> EngineStore:
    """The caller's last team has `ROWS` items, as do its other teams together and team 31."""
    store = new_store()
    store.data(f"""
      Set.sequence(1, 32).forEach(n => Project.create({{ id: n, team: Team.create({{ id: n }}) }}))
      Set.sequence(1, {MEMBERSHIPS + 1}).forEach(n =>
        [Member, Seat].forEach(.create({{ user: User(1), team: Team(n), level: 1 }})))
      Set.sequence(0, {ROWS}).forEach(n => [30, 31, 1 + n % 29].forEach(t =>
        Item.create({{ n: n, team: Team(t), project: Project(t), owner: User(2 + n) }})))""")
    return store


@pytest.mark.sampled(2)
@pytest.mark.parametrize("rule", MEMBERSHIP + THROUGH_PROJECT)
def test_lookup_costs_its_rows_and_the_memberships(teams: EngineStore, rule: str) -> None:
    set_rule(teams, rule)
    lookup = "Item.byTeam(Team(30))" if rule in MEMBERSHIP else "Item.byProject(Project(30))"
    for text in (f"{lookup}.map(.n).toArray()", f"{lookup}.count()", f"{lookup}.sum(.n)"):
        admin, user = (measure(teams, text, who, hints=False) for who in ("admin", USER))

        assert admin.response["data"] == user.response["data"]
        assert user.documents <= admin.documents + MEMBERSHIPS + 2
        assert user.keys <= admin.keys + 2 * MEMBERSHIPS + 4


@pytest.mark.sampled(2)
@pytest.mark.parametrize("in_worker", [False, True])
@pytest.mark.parametrize("rule", MEMBERSHIP + THROUGH_PROJECT)
def test_list_of_many_teams_reads_the_memberships_once(
    teams: EngineStore, rule: str, in_worker: bool
) -> None:
    set_rule(teams, rule)
    with teams.as_worker() if in_worker else nullcontext():
        work = measure(teams, "Item.all().toArray().length", USER, hints=False)

    assert 2 * ROWS == work.response["data"]
    rows = 2 * ROWS if rule in MEMBERSHIP else 3 * ROWS  # No index follows a reference.
    assert work.documents <= rows + 5 * MEMBERSHIPS


@pytest.mark.parametrize("rule", [MEMBERSHIP[0], "mayRead(d)"])
def test_role_supplies_the_terms_of_totals(teams: EngineStore, rule: str) -> None:
    set_rule(teams, rule)
    work = measure(teams, "Item.all().count()", USER, hints=False)

    assert 2 * ROWS == work.response["data"]
    assert work.documents <= 4 * MEMBERSHIPS  # Two lookups, the team and its total.


@pytest.mark.parametrize(("index", "keys_each"), [("byUser", 2), ("teams", 1)])
def test_first_page_reads_each_membership_once(
    teams: EngineStore, index: str, keys_each: int
) -> None:
    set_rule(teams, f"Member.{index}({ME}).map(.team).includes(d.team)")
    text = "Item.byTeam(Team(30)).pageSize(20)"
    admin, user = (measure(teams, text, who, hints=False) for who in ("admin", USER))

    assert user.keys <= admin.keys + keys_each * MEMBERSHIPS + 4


def test_writes_to_another_collection_keep_the_memberships(teams: EngineStore) -> None:
    set_rule(teams, MEMBERSHIP[0])
    text = "Item.byTeam(Team(30)).take(10).forEach(.update({ open: true }))"
    admin, user = (measure(teams, text, who, hints=False) for who in ("admin", USER))

    assert user.documents <= admin.documents + MEMBERSHIPS


def test_later_page_reads_the_memberships_once_for_each_time(teams: EngineStore) -> None:
    set_rule(teams, MEMBERSHIP[0])
    after = teams.data("Item.byTeam(Team(30)).paginate(100).after", USER)
    work = measure(teams, "Set.paginate(after).data.length", USER, hints=False, after=after)

    assert 100 == work.response["data"]
    assert work.keys <= 2 * (100 + 2 * MEMBERSHIPS) + 20


def test_predicate_that_generates_values_runs_for_each_document(teams: EngineStore) -> None:
    set_rule(teams, "[d.team, UUID.random()][1].endsWith('0')")

    assert 0 < teams.query("Item.byTeam(Team(30)).count()", USER, hints=False)["data"] < ROWS


@pytest.mark.parametrize("test", ["d.n + 1 < 2", "d.n + 1 == 1"])
def test_repeated_variables_are_not_expanded_without_limit(teams: EngineStore, test: str) -> None:
    set_rule(teams, f"{{ let a = {test}; {'let a = a && a; ' * 40} a }}")

    assert 0 == teams.data("Item.all().first()!.n", USER)


def test_plan_does_not_reveal_a_value_that_the_predicate_read(teams: EngineStore) -> None:
    set_rule(teams, "[d.kind] == [User(2)!.kind]")
    secret = teams.data("Token.create({ document: User(1) }).secret")
    for method in ("count", "toArray"):
        wrong, right = (
            teams.query(f"Item.byKind(k, Team(1)).{method}()", secret, explain=True, k=guess)
            for guess in (1, 2)
        )
        assert wrong == right


# ---------------------------------------------------------------- generated rules


@contextmanager
def plain_evaluation() -> Iterator[None]:
    with patch.multiple(evaluate, PredicateCache=lambda: None, IndexPlanner=Planner):
        yield


def random_rule(rng: Random, depth: int) -> str:
    if not depth:
        return rng.choice(rng.choice([MEMBERSHIP + THROUGH_PROJECT, OTHERS]))
    form = rng.choice(["{} || {}", "({}) && ({})", "!({})", "(if ({}) {} else {})", "{}"])
    return form.format(*(random_rule(rng, rng.randrange(depth)) for _ in range(3)))


def random_write(rng: Random, coll: str, number: int) -> str:
    """Return a statement that creates or replaces a document. Some fields have unusual values."""
    pick, user = rng.choice, f"User({rng.choice([1, 1, 2, 9])})"
    fields = f"team: {pick(TEAMS)}, user: {user}, level: {pick([0, 1])}"
    if coll == "Item":
        fields = f"""team: {pick(TEAMS)}, owner: {user}, n: {number},
          project: {pick(["Project(1)", "Project(2)", "Project(9)", "{ team: Team(1) }"])},
          readers: {pick(["[User(1)]", "[User(2), User(1)]", "[]", "User(1)", "[[User(1)]]"])},
          kind: {pick(["1", "1", "1.0", "2", "true", "[1]"])},
          open: {pick(["true", "false", "0"])}"""
    return f"{coll}({number})?.replace({{{fields}}}) ?? {coll}.create({{id: {number}, {fields}}})"


SIZES = {"Project": 2, "Member": 5, "Seat": 3, "Item": 14}


def random_store(rng: Random) -> tuple[EngineStore, str]:
    """Return a store, and an earlier time at which its documents had other values."""
    store = new_store()
    store.data("[1, 2, 3].forEach(n => Team.create({ id: n }))")
    for _ in range(2):
        writes = [random_write(rng, c, n + 1) for c, size in SIZES.items() for n in range(size)]
        store.data("\n".join(writes))
    return store, f"Time.epoch({store.now_us - SECOND_US // 2}, 'microseconds')"


def random_query(rng: Random, parts: list[tuple[str, ...]], then: str) -> str:
    text = ", ".join(map(rng.choice, parts))
    return f"[{text}]".replace("TEAM", rng.choice(TEAMS)).replace("THEN", then)


def outcome(store: EngineStore, text: str) -> Any:
    """Return the result or the error of a query, without advancing the clock."""
    response = store.query(text, USER, commit=False, hints=False)
    store.now_us -= SECOND_US
    return response["status"], response["data"], response["summary"]


@seeds_and_caches(seeds(1, 8))
def test_shared_predicates_equal_plain_evaluation(seed: int) -> None:
    rng = Random(seed)
    store, then = random_store(rng)
    single = (MEMBERSHIP + THROUGH_PROJECT + OTHERS)[seed % 4 :: 4]
    for rule in (*single, *(random_rule(rng, 2) for _ in range(by_effort(4, 12)))):
        set_rule(store, rule.replace("THEN", then))
        for first in (READS[:1], READS, READS):
            again = (rng.choice(first),)
            text = random_query(rng, [again, READS, WRITES, again], then)
            with plain_evaluation():
                expected = outcome(store, text)
            with (
                rng.choice([store.as_worker, nullcontext])(),
                patch.object(predicates, "ENTRIES_MAX", rng.choice([3, 1000, 1000])),
            ):
                assert expected == outcome(store, text), (rule, text)


def live_result(store: EngineStore, text: str) -> LiveResult | None:
    request = LiveQuery(Fql(json.dumps({"query": text}).encode(), "simple", False), 0)
    response = store.respond(Query(request, caller=caller_of(USER)), commit=False)
    is_ok = response.http_status == 200
    return msgspec.msgpack.decode(response.data, type=LiveResult) if is_ok else None


@seeds_and_caches(seeds(1, 3))
def test_live_result_changes_only_with_its_read_set_or_clock(seed: int) -> None:
    rng, changes = Random(seed), 0
    store, then = random_store(rng)
    for _ in range(20):
        rule, text = random_rule(rng, rng.randrange(2)), random_query(rng, [READS[:11]], then)
        set_rule(store, rule.replace("THEN", then))
        for coll in ("Member", "Member", "Project", "Seat", "Item"):
            before = live_result(store, text)
            with patch.object(store.world, "commit", wraps=store.world.commit) as commit:
                store.data(random_write(rng, coll, rng.randint(1, SIZES[coll])))
            store.now_us += rng.choice([0, SECOND_US])
            with plain_evaluation():
                after = live_result(store, text)
            if before and after and before.data != after.data and not before.has_read_clock:
                changes += 1
                written = [key for key, _ in commit.call_args.args[0].writes]
                assert any(
                    key in before.reads.points or any(a <= key < b for a, b in before.reads.ranges)
                    for key in written
                ), (rule, text)
    assert changes
