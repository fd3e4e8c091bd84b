"""The statistics of reads in batches, which must not reveal hidden documents or old versions."""

import random

import pytest

from faunadb.fql.executor.batches import control
from support.effort import by_effort
from support.fql import batch_data
from support.fql.engine_store import EngineStore
from support.fql.scan_data import evaluate

# The last user may read all current documents, and the others have read predicates.
USERS = 1, 2, 3, 5, 6
SOURCES = (
    "T.all()",
    "T.all().reverse()",
    'T.byOrg("a")',
    "T.where(.i > 2)",
    "T.where(.kind == 1 && .i > 6)",
    "T.where(.kind == 1).order(.n)",
    "T.where(.owner == U(2)).order(desc(.when))",
    'T.byOrg("a").where(.kind == 1 && .n < 9)',
    "T.byKind(1).where(.m % 3 == 0).order(.n)",
    "T.byKind(2).concat(T.all())",
)
STAGES = (
    ".where(.m % 3 == 1)",
    ".where(.m % 20 == 1)",
    ".where(d => d.m % 40 > 20 && d.parent.n > 0)",
    ".where(d => d.m % 9 > 5 && U(1)!.n > 0)",
    ".drop(1)",
    ".drop(9)",
    ".take(30)",
    ".map(d => d)",
)
ENDS = (
    ".map(.parent).take(40).toArray().map(.n)",
    ".map(d => C.byK(1).count()).take(20).toArray()",
    ".first()?.id",
    ".paginate(9).data.length",
    ".includes(T(200))",
)
Database = tuple[EngineStore, dict[int, str]]  # With the secret of each user.


def database(other: str, last: str = "null") -> Database:
    """Return 120 tickets. `other` runs for some IDs between them, and `last` runs afterwards."""
    store = batch_data.empty_store()
    store.data(f"""Set.sequence(0, 120).forEach(n => {{
      let d = {{
        m: n, n: n / 3, i: 1 + n % 5 * 2, kind: 1 + n / 100, org: "a", owner: U(2), parent: U(1),
        when: if (n < 5 || n > 105) n else 50
      }}
      let create = fields => T.create(Object.assign(d, fields))
      create({{id: 4 * n}})
      if (n * n % 7 < 2) Array.sequence(4 * n + 1, 4 * n + 2 + n % 3).forEach(id => {other})
    }})""")
    store.data(last)
    return store, {n: store.data(f"Token.create({{document: U({n})}}).secret") for n in USERS}


@pytest.fixture(scope="module")
def databases() -> list[Database]:
    return [
        database("null"),
        database("create({id: id, old: true})", "T.where(.old).forEach(.delete())"),
        database('create({id: id, i: 4, org: "z", owner: null})'),
    ]


def assert_alike(databases: list[Database], text: str, user: int, *, explain: bool = False) -> None:
    expected, *others = (
        evaluate(store, text, secrets[user], explain=explain)[0]
        for store, secrets in databases[: 2 if user == USERS[-1] else 3]
    )
    assert 200 == expected.http_status, text
    for found in others:
        assert (expected.data, expected.summary) == (found.data, found.summary), (user, text)
        assert expected.stats == found.stats, (user, text)


@pytest.mark.sampled(3)
@pytest.mark.parametrize("source", SOURCES)
def test_statistics_do_not_show_the_ends_of_blocks(databases: list[Database], source: str) -> None:
    for user in USERS:
        assert_alike(databases, f"{source}.sum(.parent.n)", user)
    assert_alike(databases, f"{source}.sum(.parent.n)", USERS[-1], explain=True)


def test_statistics_do_not_show_how_far_filters_look_ahead(databases: list[Database]) -> None:
    assert_alike(databases, f"T.where(.i > 2){STAGES[3]}.drop(9).drop(1).sum(.parent.n)", 5)
    rng = random.Random(0)
    for _ in range(by_effort(10, 150)):
        stages = rng.choices(STAGES, k=rng.randrange(1, 4))
        text = "".join([rng.choice(SOURCES), *stages, rng.choice(ENDS)])
        assert_alike(databases, text, rng.choice(USERS), explain=rng.random() < 0.2)


@pytest.mark.parametrize("read", ["sum(%s)", "map(%s).toArray()", "where(%s > 0).count()"])
def test_hints_do_not_show_the_documents_after_a_batch(
    databases: list[Database], read: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A field has a hint only if the index has already returned its document."""
    monkeypatch.setattr(control, "BATCH_ROWS", 8)
    function = "d => (if (d.m < %d) T(%d)!.i else 0)"
    assert_alike(databases, f"T.byKind(1).{read % (function % (1, 32))}", 3, explain=True)
    rng = random.Random(0)
    for _ in range(by_effort(5, 100)):
        stages = "".join(rng.choices(STAGES, k=rng.randrange(3)))
        last = rng.randrange(1, 20)
        end = read % (function % (last, 4 * (last + rng.randrange(16))))
        source = rng.choice([each for each in SOURCES if ".by" in each] + ["T.byKind(1)"])
        assert_alike(databases, f"{source}{stages}.{end}", rng.choice(USERS), explain=True)


def test_batch_may_hold_several_collections_and_times() -> None:
    store = batch_data.empty_store()
    store.data("[1, 2].forEach(n => [T, C].forEach(c => c.create({n: n})))")
    secret = store.data("Token.create({document: U(7)}).secret")
    past = batch_data.time_of(store)
    store.data("T.all().forEach(.update({n: 3}))")
    text = "T.all().concat(%s).map(.twice?.first()).toArray()"

    assert [3, 3, None, None] == store.data(text % "C.all()", secret)
    assert [3, 3, 1, 2] == store.data(text % f"at ({past}) {{ T.all() }}", secret)


@pytest.mark.parametrize("test", ["d.list.map(n => 1 / n) == []", "newId() == d.id"])
def test_predicate_on_a_hidden_document_does_not_repeat_the_read(test: str) -> None:
    store = batch_data.empty_store()
    privilege = {"resource": "T", "actions": {"read": f"d => d.list == null || {test}"}}
    store.data('Role.byName("odd")!.update({privileges: [privilege]})', privilege=privilege)
    secret = store.data("T.create({id: 1})\nToken.create({document: U(5)}).secret")
    text = "[1, 2, 3].map(n => [T(1).exists(), T(2).exists()])"
    before, _ = evaluate(store, text, secret)
    store.data("T.create({id: 2, list: [2, 1, 0]})")

    after, _ = evaluate(store, text, secret)

    assert before.data == after.data
    assert before.stats == after.stats
