"""Every method that reads a set agrees with the same operation on a plain list."""

import random
import re
from pathlib import Path

import pytest

from faunadb.fql.executor import parts
from faunadb.fql.executor.sets import AllSet
from faunadb.fql.runtime.registry import METHODS, STATICS
from support.effort import seeds
from support.fql import set_model
from support.fql.batch_modes import random_sizes
from support.fql.column_cache import seeds_and_caches
from support.fql.engine_store import EngineStore
from support.fql.set_model import CALLERS, Row, filled_store, random_set, without_ts, write

# For each kind of element, a predicate in FQL and in Python.
PREDICATES = {
    "document": ("x => x.m < 1", lambda data, row: data.rows[row]["m"] < 1),
    "owner": ("x => x.name == 'x'", lambda data, row: data.rows[row]["name"] == "x"),
    "number": ("x => x < 2", lambda _, number: number < 2),
    "object": ("x => (x.m ?? x.total) < 1", lambda _, one: one.get("m", one.get("total")) < 1),
}


def laws(source, data):
    """Return the result that each expression on the set `s` must have."""
    items = source.elements(data)
    predicate, holds = PREDICATES[source.kind]
    matches = [item for item in items if holds(data, item)]
    found = {
        "s.toArray()": items,
        "s.reverse().toArray()": items[::-1],
        "s.reverse().reverse().toArray()": items,
        "s.first()": items[0] if items else None,
        "s.last()": items[-1] if items else None,
        "s.count()": len(items),
        "[s.isEmpty(), s.nonEmpty()]": [not items, bool(items)],
        f"s.firstWhere({predicate})": matches[0] if matches else None,
        f"s.lastWhere({predicate})": matches[-1] if matches else None,
        f"s.any({predicate})": bool(matches),
        f"s.every({predicate})": matches == items,
        "s.fold([], (all, x) => all.append(x))": items,
        "s.foldRight([], (all, x) => all.append(x))": items[::-1],
        "s.map(x => [x]).reduce((a, b) => a.concat(b))": items or None,
        "s.map(x => [x]).reduceRight((a, b) => a.concat(b))": items[::-1] or None,
        "s.map(x => [x]).aggregate([], (a, b) => a.concat(b))": items,
        "s.paginate(1000).data": items,
        "s.toString()": "[set]",
    }
    if source.kind == "document":
        found["s.includes(T(7))"] = Row("T", 7) in items
    if source.kind == "number":
        found["s.includes(3)"] = 3 in items
        found["[s.sum(), s.min(), s.max(), s.average()]"] = (
            [sum(items), min(items), max(items), sum(items) / len(items)]
            if items
            else [0, None, None, None]
        )
    return found


@pytest.mark.sampled(1)
@seeds_and_caches(seeds(4, 60, 200), small="warm")
def test_methods_agree_with_a_list(seed, monkeypatch):
    rng = random.Random(seed)
    store, data = filled_store(rng)
    for _ in range(12):
        source = random_set(rng)
        expected = laws(source, data)
        monkeypatch.setattr(parts, "PART_ELEMENTS_MAX", rng.choice((2, 7, 16_000)))
        prefix = rng.choice(("", "if (false) Log.create({})\n"))
        who = rng.choice(CALLERS)
        with random_sizes(rng):
            results = store.data(f"{prefix}let s = {source.text}\n[{', '.join(expected)}]", who)
        for (text, value), result in zip(expected.items(), results, strict=True):
            assert data.shown(value) == without_ts(result), f"{who}: s = {source.text}; {text}"


@pytest.mark.sampled(1)
@seeds_and_caches(seeds(4, 40, 100))
def test_for_each_visits_the_elements_from_before_its_writes(seed, monkeypatch):
    """The callback moves each document within every index, and adds documents."""
    rng = random.Random(seed)
    store, data = filled_store(rng)
    monkeypatch.setattr(parts, "PART_ELEMENTS_MAX", rng.choice((2, 7)))
    for _ in range(8):
        source = random_set(rng, kind="document")
        before = data.copy()
        earlier = write(before, Row("T", 99), data.rows[data.all()[0]]) if seed % 2 else ""
        visited = store.data(
            f"""{earlier}
            {source.text}.forEach(t => {{
              t.update({{ n: (t.n ?? 0) + 2, m: t.m + 1, kind: 'b' }})
              T.create({{ kind: 'a', n: 3, m: 0, owner: t.owner, word: 'red' }})
              Log.create({{ t: t }})
            }})
            Log.all().map(.t).toArray().map(.id)""",
            commit=False,
        )
        assert [str(row.id) for row in source.elements(before)] == visited, source.text


def test_last_of_a_set_that_exceeds_an_array():
    store = EngineStore()
    text = "let s = Set.sequence(0, 16500).drop(1)\n[s.last(), s.reverse().drop(16498).toArray()]"
    assert [16499, [1]] == store.data(text)


def test_every_method_of_sets_has_a_law():
    here = Path(__file__)
    files = [
        Path(set_model.__file__),
        *map(here.with_name, ("test_pages.py", "test_feeds.py", "test_statistics.py")),
        here,
    ]
    called = set(re.findall(r"\.(\w+)\(", "".join(path.read_text() for path in files)))
    assert set() == (METHODS[AllSet].keys() | STATICS["Set"].keys()) - called
