"""Tests of the surplus of a filter: the rows that it has read and that the query does not need."""

import json
import random
from collections.abc import Callable
from functools import partial
from itertools import product
from typing import Any

import pytest

from faunadb.errors import Malformed
from faunadb.fql.auth.password_state import PasswordAttempt
from faunadb.fql.evaluate import STEPS_PER_COMPUTE_OP
from faunadb.fql.executor.batches import calls, filters, operators
from faunadb.fql.runtime.budget import STEPS_ON_LOOP, Budget, OverBudget
from faunadb.fql.runtime.columns import Column
from faunadb.fql.runtime.login_budget import LoginBudget
from faunadb.fql.runtime.state import Runtime
from faunadb.store import row_blocks
from faunadb.store.writes.effects import conflicts
from support.effort import by_effort, seeds
from support.fql import batch_data
from support.fql.batch_modes import (
    assert_same_as_plain,
    counted_calls,
    may_write,
    plain_evaluator,
    random_sizes,
)
from support.fql.column_cache import seeds_and_caches
from support.fql.engine_store import EngineStore
from support.fql.scan_data import evaluate, evaluate_on_loop

pytestmark = pytest.mark.usefixtures("small_batches")

Dependencies = Callable[[str, str], set[str]]
COUNT = 120
CALLERS = "server", "@doc/U/1", "@doc/U/3", "@doc/U/5"  # No user may read every third ticket.
# `<trap>` is true for each ticket `d` that the query needs.
SOURCES = (
    "T.all()",
    "T.byKind(1)",
    'T.byOrg("a")',
    "T.where(.kind == 1)",
    "T.all({to: 30}).concat(T.all({from: 31}))",
    "Set.sequence(1, 120).flatMap(n => T.all({from: n, to: n}).where(d => <trap>))",
)
FILTERS = (
    ".where(d => <trap> && d.n % 7 == 1)",
    ".where(d => <trap> && d.parent.n % 10 == 1)",
    ".where(d => <trap> && d.n > 34)",
    ".map(d => if (<trap>) d).where(.n % 5 == 0)",
    ".where(.n % 2 == 0).drop(1).where(d => <trap> && d.n % 5 == 0)",
    ".where(d => <trap> && d.n % 4 != 0).take(90).where(.n > 19)",
)
ENDS = (
    ".first()?.id",
    ".map(.n).first()",
    ".nonEmpty()",
    ".take(2).map(.id).toArray()",
    ".take(5).count()",
    ".map(.n).includes(50)",
    ".map(.id).paginate(1)",
    ".map(.id).paginate(3)",
)
ENDLESS = "Set.sequence(0, 2000000000).fold(0, (a, b) => a) == 0"
TRAPS = (
    "abort(d.n)",
    "d.n",
    "log(d.n) == null",
    "Key.all().count() == 0",
    "T(3)!.n == 0",
    '"".padEnd(16000000, "x") == ""',
    "{\nlet f = g => g(g)\nf(f)\n}",
    ENDLESS,
)


@pytest.fixture(scope="module")
def store() -> EngineStore:
    """The tickets from 1 on, each with its own `parent`."""
    store = batch_data.empty_store()
    store.data(f"""Set.sequence(1, {COUNT}).forEach(n => {{
      let parent = U.create({{id: 1000 + n, n: n, org: "a"}})
      let org = if (n % 3 == 0) "b" else "a"
      T.create({{id: n, n: n, i: if (org == "a") 1 else 0, kind: 1, org: org, parent: parent}})
    }})""")
    return store


def random_search(rng: random.Random) -> str:
    return rng.choice(SOURCES) + rng.choice(FILTERS) + rng.choice(ENDS)


def with_trap(store: EngineStore, search: str, who: str, trap: str) -> str:
    """Return `search`, in which each ticket that the plain evaluator does not reach runs `trap`."""
    with plain_evaluator():
        response, _ = evaluate(store, search.replace("<trap>", "log(d.n) == null"), who)
    last = max(int(line.split()[-1]) for line in response.summary.splitlines() if line)
    return search.replace("<trap>", f"(if (d.n <= {last}) true else {trap})")


def steps_of(store: EngineStore, text: str, who: str = "server") -> int:
    budget = Budget(2_000_000, deep=True)
    assert 200 == evaluate(store, text, who, budget)[0].http_status, (who, text)
    return budget.spent


@seeds_and_caches(seeds(1, 3, 12))
def test_surplus_row_causes_no_error_no_log_line_and_little_work(
    store: EngineStore, seed: int
) -> None:
    rng = random.Random(seed)
    repetitions = 0
    for trap in TRAPS * by_effort(2, 5):
        who = rng.choice(CALLERS)
        text = with_trap(store, random_search(rng), who, trap)
        needed = steps_of(store, may_write(text), who)
        with random_sizes(rng), counted_calls() as counts:
            assert steps_of(store, text, who) < 30 * needed + 2 * STEPS_ON_LOOP, (who, text)
            assert not assert_same_as_plain(store, text, who)[0].summary
        repetitions += counts["repetitions"]

    assert repetitions  # Some traps have been reached.


@seeds_and_caches(seeds(1, 2, 12))
def test_query_that_meets_its_budget_without_a_surplus_succeeds(
    store: EngineStore, seed: int
) -> None:
    rng = random.Random(seed)
    wasteful = 0
    for _ in range(by_effort(10, 30)):
        who = rng.choice(CALLERS)
        text = with_trap(store, random_search(rng), who, rng.choice(["true", "abort(0)", ENDLESS]))
        needed = steps_of(store, may_write(text), who) * 5 // 4  # A batch charges differently.
        wasteful += steps_of(store, text, who) > needed

        response, _ = evaluate(store, text, who, Budget(needed, deep=True))

        assert evaluate(store, text, who)[0].data == response.data, (who, text)

    assert wasteful


@pytest.mark.sampled(2)
@pytest.mark.parametrize("source", SOURCES)
def test_search_that_ends_early_meets_its_budget_without_a_surplus(
    store: EngineStore, source: str
) -> None:
    """A race of plans can read index entries ahead before any filter has a surplus."""
    for test, who in product(FILTERS, ("server", "@doc/U/5")):
        text = f"{source}{test}.first()?.id".replace("<trap>", "true")
        needed = steps_of(store, may_write(text), who) * 5 // 4

        response, _ = evaluate(store, text, who, Budget(needed, deep=True))

        assert 200 == response.http_status, (who, text)


def test_second_evaluation_conceals_the_cost_of_admin_data_in_the_first(store: EngineStore) -> None:
    text = f"T.all().firstWhere(d => d.n == 40 || (d.n > 40 && !Key(1).exists() && {ENDLESS}))!.n"
    budget = Budget(3 * steps_of(store, may_write(text)), deep=True)

    response, _ = evaluate(store, text, "server", budget)

    assert 200 == response.http_status
    assert budget.spent > budget.steps_max
    assert 0 == json.loads(response.stats)["storage_bytes_read"]


def test_query_that_needs_more_than_its_budget_fails(store: EngineStore) -> None:
    text = f"T.all().firstWhere(d => d.n > 40 && {ENDLESS})"
    with pytest.raises(OverBudget, match="steps"):
        evaluate(store, text, budget=Budget(50_000, deep=True))


@pytest.mark.parametrize(
    "run",
    [evaluate_on_loop, partial(evaluate, budget=Budget(10**6, deep=True))],
    ids=["loop", "worker"],
)
def test_expensive_surplus_row_wastes_few_steps(
    store: EngineStore, run: Callable[..., Any]
) -> None:
    text = f"T.all().firstWhere(d => d.n == 40 || (d.n > 40 && {ENDLESS}))!.n"

    response, _ = run(store, text)

    assert 200 == response.http_status
    assert json.loads(response.stats)["compute_ops"] * STEPS_PER_COMPUTE_OP < 50_000


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 3])
def test_surplus_does_not_change_the_end_of_a_page(store: EngineStore, size: int) -> None:
    for first in (5, 12, 14, 16, 17, 60, 78, 80, 81):
        for last in (16, 17, 30, 80, 81, 100):
            test = f"d => d.n - {first} >= 0 && d.n - {first} < {size}"  # No index can serve it.
            assert_same_as_plain(store, f"T.all({{to: {last}}}).where({test}).paginate({size})")


def test_surplus_row_may_be_undecodable(
    store: EngineStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    field = row_blocks.DocumentBlock.field

    def failing(block: Any, name: str, places: Any) -> Any:
        if 41 in block.ids(places):
            raise Malformed("the version is damaged")
        return field(block, name, places)

    monkeypatch.setattr(row_blocks.DocumentBlock, "field", failing)

    assert 200 == evaluate(store, "T.all().firstWhere(.n % 40 == 0)!.id")[0].http_status


@pytest.mark.sampled(1)
@pytest.mark.parametrize("guarded", ["T", "check"])
def test_role_predicate_checks_no_password_for_a_surplus_row(guarded: str) -> None:
    """The leader counts each attempt against the account, and can refuse it with an error."""
    store = EngineStore()
    predicate = "d => d.n <= 40 || Credential.byDocument(T(1))!.verify(d.n.toString())"
    privileges = [
        {"resource": name, "actions": {action: predicate if name == guarded else True}}
        for name, action in (("T", "read"), ("check", "call"))
    ]
    store.data('Collection.create({name: "T"})')
    store.data('Function.create({name: "check", body: "d => d.n == 40"})')
    store.data('Role.create({name: "r", privileges: privileges})', privileges=privileges)
    store.data("Set.sequence(1, 60).forEach(n => T.create({id: n, n: n}))")
    store.data('Credential.create({document: T(1), password: "secret"})')
    attempts: list[PasswordAttempt] = []
    store.engine.passwords.approve = attempts.append

    assert 40 == store.data("T.all().firstWhere(d => check(d))!.n", "@role/r")
    assert [] == attempts


def test_login_does_not_read_ahead(store: EngineStore) -> None:
    """Its budget cannot be used for a second evaluation."""
    text = "apply(n => T.all().firstWhere(.n % n == 0)!.n, 40)"
    budgets = [Budget(10**6, deep=True), Budget(10**6, deep=True, login=LoginBudget())]

    for budget in budgets:
        assert 200 == evaluate(store, text, "server", budget)[0].http_status

    assert [True, False] == [budget.has_read_ahead for budget in budgets]


@seeds_and_caches(seeds(1, 3, 12))
def test_function_never_sees_a_hidden_row(
    store: EngineStore, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An error would not show that, because the repetition by row conceals it."""
    seen = set[int]()

    def spy(
        call: Callable[..., Any], rt: Runtime, function: Any, rows: Column, *args: Any, **named: Any
    ) -> Any:
        if not rt.in_predicate:
            seen.update(getattr(row, "id", 1) for row in rows.values())
        return call(rt, function, rows, *args, **named)

    monkeypatch.setattr(filters, "accepted", partial(spy, calls.accepted))
    monkeypatch.setattr(operators, "mapped", partial(spy, calls.mapped))
    rng = random.Random(seed)
    for _ in range(by_effort(15, 40)):
        with random_sizes(rng):
            evaluate(store, random_search(rng).replace("<trap>", "true"), rng.choice(CALLERS[1:]))

    assert {1, 2} == {number % 3 for number in seen}


@pytest.fixture(scope="module")
def dependencies(store: EngineStore) -> Dependencies:
    """A function that returns the documents whose update conflicts with a query of a caller."""
    docs = [doc for n in range(1, COUNT) for doc in (f"T({n})", f"U({1000 + n})")]
    updates = {doc: evaluate(store, f"{doc}!.update({{x: 1}})")[1] for doc in docs}
    written = {doc: [key for key, _ in effects.writes] for doc, effects in updates.items()}

    def of_query(text: str, who: str) -> set[str]:
        reads = evaluate(store, text, who)[1].reads
        return {doc for doc, keys in written.items() if conflicts(reads, keys)}

    return of_query


@pytest.mark.sampled(3)
@pytest.mark.parametrize("who", ["server", "@doc/U/5"])
@pytest.mark.parametrize(
    "text",
    [
        "T.where(.kind == 1).where(d => true && d.n > 34).take(5).count()",
        "T.where(.kind == 1).where(d => true && d.n > 34).map(.id).paginate(3)",
        "T.where(.kind == 1 && .n > 34).map(.id).toArray()",
        "T.where(.kind == 1 && .n > 60 && .i >= 1).map(.id).paginate(3)",
        'Set.sequence(0, 9).map(n => T.byKind(1).where(.org != "c").take(2))',
    ],
)
def test_query_that_may_write_depends_on_no_more_documents_than_by_row(
    dependencies: Dependencies, text: str, who: str
) -> None:
    with plain_evaluator():
        needed = dependencies(text, who)

    assert set() == dependencies(may_write(text), who) - needed


@pytest.mark.parametrize("seed", seeds(1, 3, 12))
def test_query_that_may_write_reads_no_surplus(
    store: EngineStore, dependencies: Dependencies, seed: int
) -> None:
    rng = random.Random(seed)
    has_surplus = False
    for _ in range(by_effort(15, 40)):
        who = rng.choice(CALLERS)
        text = random_search(rng).replace("<trap>", "true")
        with plain_evaluator():
            needed = dependencies(text, who)
            needed_reads = json.loads(evaluate(store, text, who)[0].stats)["read_ops"]
        with random_sizes(rng):
            if extra := dependencies(may_write(text), who) - needed:
                # The row that shows whether a page is the last. By row, its index entry suffices.
                reads = json.loads(evaluate(store, may_write(text), who)[0].stats)["read_ops"]
                assert "paginate" in text, (who, text)
                assert (1, needed_reads) == (len(extra), reads), (who, text)
            has_surplus |= dependencies(text, who) > needed

    assert has_surplus


@pytest.mark.parametrize("match", [1, 2, 5, 17, 28, 40])
def test_surplus_is_at_most_twice_the_needed_rows(store: EngineStore, match: int) -> None:
    response, _ = evaluate(store, f"T.all().where(.n % {match} == 0).take(1).count()")

    assert json.loads(response.stats)["read_ops"] <= 3 * match


def test_long_gap_in_a_filtered_source_does_not_repeat_the_read(store: EngineStore) -> None:
    """The rows that the inner filter rejects are needed, so they do not count as a surplus."""
    text = "Set.sequence(0, 9000).where(n => n < 9 || n > 8000).firstWhere(n => n > 8500)"
    with counted_calls() as counts:
        assert 200 == evaluate(store, text)[0].http_status

    assert 0 == counts["repetitions"]
