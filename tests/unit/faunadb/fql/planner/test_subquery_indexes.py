"""A subquery uses the same index in a batch as it does by itself, for generated schemas."""

import random
from typing import Any

import pytest

from support.effort import by_effort, seeds
from support.fql.engine_store import EngineStore

ROWS = 20
FIELDS = ["a", "b", "org"]
# The read predicate of each role. Every document is readable, so a lookup always finds some.
ROLES = {"tenant": "d => d.org == Query.identity()!.org", "listed": "d => d.a >= 0"}
CALLERS = ["server", "server", "@doc/U/1", "@doc/U/2"]
CONDITIONS = [".a == row", ".b == row", ".org == 7", ".n >= 0", ".u == row", ".free == 1"]
ORDERS = ["", "", ".order(.n)", ".order(desc(.n))", ".order(.b)"]
ENDINGS = [".toArray()", ".first()", ".count()", ".nonEmpty()", ".take(2).toArray()", ".sum(.n)"]


def paths(names: list[str]) -> str:
    return ", ".join(f'{{field: "{name}"}}' for name in names)


def random_index(rng: random.Random) -> str:
    terms = rng.sample(FIELDS, rng.choice([1, 1, 2]))
    values = rng.sample(["n", "n", "b"], rng.randrange(3))
    values = [name for name in dict.fromkeys(values) if name not in terms]
    return f"{{terms: [{paths(terms)}]" + (f", values: [{paths(values)}]}}" if values else "}")


def random_store(rng: random.Random) -> EngineStore:
    """Return a store in which all rows have documents of the same form."""
    indexes = [f"i{number}: {random_index(rng)}" for number in range(6)]
    indexes.append(f"byA: {{terms: [{paths(['a'])}], values: [{paths(['n'])}]}}")
    rng.shuffle(indexes)
    store = EngineStore()
    store.data(f"""
        Collection.create({{name: "U"}})
        Collection.create({{
          name: "C", indexes: {{{", ".join(indexes)}}}, constraints: [{{unique: ["u"]}}]
        }})""")
    for number, (name, predicate) in enumerate(ROLES.items(), 1):
        store.data(f"""
            U.create({{id: {number}, org: 7}})
            Role.create({{
              name: "{name}",
              membership: [{{resource: "U", predicate: "u => u.id == '{number}'"}}],
              privileges: [{{resource: "C", actions: {{read: "{predicate}"}}}}],
            }})""")
    store.data(
        f"Set.sequence(0, {ROWS})"
        ".forEach(n => C.create({a: n, b: n, u: n, n: n, org: 7, free: 1}))"
    )
    return store


def random_subquery(rng: random.Random) -> str:
    conditions = [rng.choice(CONDITIONS[:2]), *rng.sample(CONDITIONS, rng.randrange(3))]
    source = rng.choice(["C", "C", "C", "C.byA(row)"])
    filtered = f"{source}.where({' && '.join(dict.fromkeys(conditions))})"
    return filtered + rng.choice(ORDERS) + rng.choice(ENDINGS)


def plans_of(store: EngineStore, subquery: str, rows: int, who: str) -> list[dict[str, Any]]:
    text = f"Set.sequence(0, {rows}).map(row => {subquery}).toArray()"
    response = store.query(text, who, commit=False, explain=True)
    assert response["status"] == 200, response
    plans: list[dict[str, Any]] = response["stats"]["plans"]
    return plans


def indexes_in(plans: list[dict[str, Any]]) -> set[str]:
    return {plan["index"] for plan in plans if plan["operation"] == "index"}


@pytest.mark.parametrize("seed", seeds(1, 10, 40))
def test_plan_names_the_same_index_for_one_row_and_for_twenty(seed: int) -> None:
    rng = random.Random(seed)
    store = random_store(rng)
    batched = 0

    for _ in range(count := by_effort(30, 60)):
        subquery = random_subquery(rng)
        who = rng.choice(CALLERS)
        together = plans_of(store, subquery, ROWS, who)
        if any(plan["operation"] == "by row" for plan in together):
            continue  # Each row was planned by itself.
        batched += 1

        # One row names several indexes if they take turns. A batch reads only the preferred one.
        (index,) = indexes_in(together)
        alone = plans_of(store, subquery, 1, who)
        # A scan can take turns too, and its first document is that of the first row.
        has_scan_won = [(plan["operation"], plan["documents"]) for plan in alone] == [("scan", 1)]
        assert has_scan_won or index in indexes_in(alone), f"{who}: {subquery}"

    assert batched > count // 10
