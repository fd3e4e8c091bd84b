"""A lookup or range in any legal index equals a filter over the documents, followed by a sort.

The expected results come from a model of the documents in this file, which shares no code with the
store: it extracts, flattens, compares and orders values itself.
"""

import itertools
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cmp_to_key
from random import Random
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from faunadb.errors import QueryError
from faunadb.store.catalog import definitions as catalog_writes
from faunadb.store.catalog import index_backfill
from support.effort import examples
from support.fql.real_store import RealStore
from support.store import next_build_step


@dataclass(frozen=True)
class Opaque:
    """A value that JSON lacks. `rank` is the position of its type in index order."""

    rank: int
    text: str


LONG = "m" * 300  # Index keys hold only the beginning of this string.
SCALARS = [
    *(
        None,
        None,
        True,
        False,
        -1,
        0,
        1,
        1.0,
        1.5,
        2**40,
        "",
        "a",
        "ab",
        "b",
        f"{LONG}a",
        f"{LONG}b",
    ),
    *(Opaque(1, 'Bytes("AA==")'), Opaque(5, "C(1)"), Opaque(5, "C(2)")),
    *(Opaque(6, 'Time("2020-01-01T00:00:00Z")'), Opaque(7, 'Date("2020-01-01")')),
]
KEYS = ["a", "b", "c d", "x#\t'\"\\é"]
# The body of each computed field, and the same function of a document's fields.
COMPUTED: dict[str, tuple[str, Callable[[dict[str, Any]], Any]]] = {
    "same": ("(.a)", lambda data: data.get("a")),
    "pair": ("(d => [d.a, [d.b, 'b']])", lambda data: [data.get("a"), [data.get("b"), "b"]]),
    "boxed": ("(d => { a: d['c d'] })", lambda data: stored({"a": data.get("c d")})),
}
META_PATHS = [("id",), ("ts",), ("data",), ("ttl",)]


def random_value(rng: Random, scalars: list[Any], depth: int = 0) -> Any:
    kind = rng.random() + depth * 0.2
    if kind < 0.4:
        return [random_value(rng, scalars, depth + 1) for _ in range(rng.randrange(3))]
    if kind < 0.6:
        return random_object(rng, scalars, depth + 1)
    return rng.choice(scalars)


def random_object(rng: Random, scalars: list[Any], depth: int = 0) -> dict[str, Any]:
    names = rng.sample(KEYS, rng.randrange(3) if depth else rng.randint(2, 4))
    return {name: random_value(rng, scalars, depth) for name in names}


def literal(value: Any) -> str:
    if isinstance(value, list):
        return f"[{', '.join(map(literal, value))}]"
    if isinstance(value, dict):
        return f"{{ {', '.join(f'{literal(k)}: {literal(v)}' for k, v in value.items())} }}"
    return value.text if isinstance(value, Opaque) else json.dumps(value)


def stored(value: Any) -> Any:
    """Drop null fields."""
    if isinstance(value, list):
        return [stored(v) for v in value]
    if isinstance(value, dict):
        return {k: stored(v) for k, v in value.items() if v is not None}
    return value


def merged(old: Any, change: dict[str, Any]) -> dict[str, Any]:
    result = dict(old) if isinstance(old, dict) else {}
    for key, value in change.items():
        is_object = isinstance(value, dict)
        result[key] = merged(result.get(key), value) if is_object else stored(value)
    return {key: value for key, value in result.items() if value is not None}


def identity(value: Any) -> str:
    """Return a text that is equal for values that match as terms. 1 does not match 1.0."""
    if isinstance(value, dict):
        return repr({key: identity(value[key]) for key in sorted(value)})
    return repr([*map(identity, value)] if isinstance(value, list) else value)


def rank(value: Any) -> tuple[Any, ...]:
    """Return the position of a value in ascending index order."""
    if isinstance(value, Opaque):
        return value.rank, value.text
    if isinstance(value, list):
        return 3, [*map(rank, value)]
    if isinstance(value, dict):
        return 4, [(key, rank(value[key])) for key in sorted(value)]
    return {int: 0, float: 0, str: 2, bool: 9, type(None): 10}[type(value)], value


def leaves(value: Any) -> Iterator[Any]:
    if isinstance(value, list):
        yield from itertools.chain.from_iterable(map(leaves, value))
    else:
        yield value


@dataclass(frozen=True)
class Column:
    path: tuple[str | int, ...]
    mva: bool
    descending: bool

    def text(self, rng: Random) -> str:
        """Write the path in one of the notations that FQL allows."""
        text = ""
        for part in self.path:
            notations = [f"[{literal(part)}]", f"[ {literal(part)} ]", f"[/* . */{literal(part)}]"]
            if isinstance(part, int):
                notations.append(f"[{hex(part)}]")
            elif part.isidentifier():
                notations += [f".{part}"] * 4 + [f"['{part}']"]
            text += rng.choice(notations)
        return rng.choice(["", "."]) + text.removeprefix(".")

    def values(self, doc_id: int, version: int, data: dict[str, Any]) -> list[Any]:
        computed = {name: compute(data) for name, (_, compute) in COMPUTED.items()}
        value: Any = {**data, **computed, "id": doc_id, "ts": version, "data": data}
        for part in self.path:
            if isinstance(value, list) and isinstance(part, int):
                value = value[part] if part < len(value) else None
            else:
                value = value.get(part) if isinstance(value, dict) else None
        return ([*leaves(value)] or [None]) if self.mva else [value]


def random_column(rng: Random, *, is_term: bool) -> Column:
    path: tuple[str | int, ...] = (rng.choice([*KEYS, *KEYS, *COMPUTED]),)
    path += tuple(rng.choices([*KEYS, 0, 0, 1], k=rng.choice([0, 0, 0, 1, 1, 2])))
    if rng.random() < 0.15:
        path = ("data", *path)
    if rng.random() < 0.12:
        path = rng.choice(META_PATHS[2:] if is_term else META_PATHS)
    return Column(path, rng.random() < 0.5, not is_term and rng.random() < 0.5)


class Scenario:
    """One collection with one random index, and the model of its documents."""

    def __init__(self, rng: Random) -> None:
        self.rng, self.store = rng, RealStore()
        self.scalars = rng.sample(SCALARS, rng.randint(3, 8))
        self.documents: dict[int, tuple[int, dict[str, Any]]] = {}  # (version, fields) by ID
        self.versions = itertools.count()
        self.seen_terms: list[tuple[Any, ...]] = []
        term_count = rng.choice([0, 1, 1, 2])
        self.terms = [random_column(rng, is_term=True) for _ in range(term_count)]
        self.values = [
            random_column(rng, is_term=False) for _ in range(rng.randint(not term_count, 2))
        ]
        self.store.data('Collection.create({ name: "C", history_days: 1 }).name')

    def stage(self) -> None:
        def text(column: Column) -> str:
            path = "." + column.text(self.rng).removeprefix(".")
            path = f"mva({path})" if column.mva else path
            return f"desc({path})" if column.descending else path

        used = {column.path[0] for column in (*self.terms, *self.values)}
        members = [f"compute {name} = {COMPUTED[name][0]}" for name in COMPUTED if name in used]
        parts = {"terms": self.terms, "values": self.values}
        lists = [f"{name} [{', '.join(map(text, some))}]" for name, some in parts.items() if some]
        members += ["history_days 1", f"index find {{ {'; '.join(lists)} }}"]
        self.store.schema("update", f"collection C {{ {'\n'.join(members)} }}", staged=True)

    def define(self) -> None:
        def fields(column: Column) -> dict[str, Any]:
            return {"field": column.text(self.rng), "mva": column.mva}

        values = [
            {**fields(one), "order": "desc" if one.descending else "asc"} for one in self.values
        ]
        used = {column.path[0] for column in (*self.terms, *self.values)}
        definition = {
            "indexes": {"find": {"terms": [*map(fields, self.terms)], "values": values}},
            "computed_fields": {
                name: {"body": COMPUTED[name][0]} for name in COMPUTED if name in used
            },
        }
        self.store.data(f"C.definition.update({literal(definition)}).name")

    def writes(self) -> str:
        """Return the statements of one transaction, and apply them to the model."""
        statements, version = [], next(self.versions)
        for _ in range(self.rng.randint(2, 6)):
            doc_id, data = self.rng.randint(1, 7), random_object(self.rng, self.scalars)
            action = self.rng.choice(["update", "update", "replace", "delete"])
            if doc_id not in self.documents:
                statements.append(f"C.create({literal({**data, 'id': doc_id})})")
                self.documents[doc_id] = version, stored(data)
            elif action == "delete":
                statements.append(f"C({doc_id})!.delete()")
                del self.documents[doc_id]
            else:
                statements.append(f"C({doc_id})!.{action}({literal(data)})")
                old = self.documents[doc_id][1]
                self.documents[doc_id] = (
                    version,
                    merged(old, data) if action == "update" else stored(data),
                )
            self.seen_terms += [terms for other, terms, _ in self.entries() if other == doc_id]
        return "; ".join(statements)

    def entries(self) -> Iterator[tuple[int, tuple[Any, ...], list[tuple[Any, ...]]]]:
        """Yield (document, terms, the combinations of its values)."""
        for doc_id, document in self.documents.items():
            values = itertools.product(*(one.values(doc_id, *document) for one in self.values))
            distinct = [*{repr([*map(rank, row)]): row for row in values}.values()]
            for terms in itertools.product(*(one.values(doc_id, *document) for one in self.terms)):
                yield doc_id, terms, distinct

    def compare(self, one: tuple[Any, ...], other: tuple[Any, ...]) -> int:
        """Compare rows of values in index order, as far as both go."""
        for column, a, b in zip(self.values, map(rank, one), map(rank, other), strict=False):
            if a != b:
                return 1 if (a > b) != column.descending else -1
        return 0

    def is_before_end(self, row: tuple[Any, ...], end: tuple[Any, ...]) -> bool:
        """An array as the only value of `to` also admits the arrays that begin with it."""
        if len(row) == 1 and isinstance(end[0], list) and isinstance(row[0], list):
            row = (row[0][: len(end[0])],)
        return self.compare(row, end) <= 0

    def lookup(self) -> tuple[str, list[str]]:
        """Return a call of the index, and the IDs that it must find."""
        rng = self.rng
        terms = rng.choice(self.seen_terms)
        if rng.random() < 0.15:
            terms = tuple(stored(random_value(rng, self.scalars)) for _ in terms)
        matches = {
            doc_id: rows
            for doc_id, found, rows in self.entries()
            if identity([*found]) == identity([*terms])
        }
        if terms and all(term is None for term in terms):
            matches = {}
        found = [(row, doc_id) for doc_id, rows in matches.items() for row in rows]
        found.sort(key=cmp_to_key(lambda a, b: self.compare(a[0], b[0]) or a[1] - b[1]))
        bounds: dict[str, Any] = {}
        ends = [end for end in ("from", "to") if found and rng.random() < 0.4]
        candidates = found
        for end in ends if all(one.path != ("ts",) for one in self.values) else ():
            row, doc_id = rng.choice(candidates)
            bound = row[: rng.randint(1, 2)]
            bounds[end] = doc_id if not row else row[0] if len(row) == 1 else [*bound]
            if not row:
                found = [
                    one
                    for one in found
                    if (one[1] >= doc_id if end == "from" else one[1] <= doc_id)
                ]
            elif end == "from":
                found = [one for one in found if self.compare(one[0], bound) >= 0]
            else:
                found = [one for one in found if self.is_before_end(one[0], bound)]
        arguments = ", ".join(map(literal, [*terms, *([bounds] if bounds else [])]))
        return f"C.find({arguments})", [str(doc_id) for _, doc_id in found]

    def check(self, statements: str = "null") -> tuple[str, list[Any]]:
        """Compare some lookups, after `statements`. Return their query and their results."""
        lookups = [self.lookup() for _ in range(6)]
        query = f"""[{", ".join(call for call, _ in lookups)}].map(s => [
          s.map(.id).toArray(), s.reverse().map(.id).toArray(), s.count(),
          s.every(d => [d.a, d.b] == [C(d.id)!.a, C(d.id)!.b])])"""
        expected = [[ids, ids[::-1], len(ids), True] for _, ids in lookups]
        assert expected == self.store.data(f"{statements}; {query}"), (
            self.terms,
            self.values,
            query,
        )
        return query, expected

    def check_pages(self) -> None:
        call, expected = self.lookup()
        page = self.store.data(f"{call}.map(.id).paginate({1 + len(expected) // 3})")
        found = page["data"]
        while page.get("after"):
            page = self.store.data(f"Set.paginate({literal(page['after'])})")
            found += page["data"]
        assert expected == found, (self.terms, self.values, call)


@settings(max_examples=examples(100), phases=[Phase.generate])  # A seed cannot be shrunk.
@given(
    st.randoms(use_true_random=True), st.sampled_from(["first", "later", "background", "staged"])
)
def test_index_equals_filter(rng: Random, build: str) -> None:
    """The index is defined before or after the data, and built at once or between writes."""
    scenario = Scenario(rng)
    store = scenario.store
    if build == "first":
        scenario.define()
    store.data(scenario.writes())
    store.data(scenario.writes())
    if build == "later":
        scenario.define()
    elif build != "first":
        with patch.object(catalog_writes, "SYNC_BUILD_DOCUMENTS_MAX", -1):
            (scenario.stage if build == "staged" else scenario.define)()
        with patch.object(index_backfill, "STEP_VISITED_MAX", 3):
            while (view := next_build_step(store.view())) is not None:
                store.commit(view)
                store.data(scenario.writes())
        if build == "staged":
            store.schema("commit")
    query, expected = scenario.check()
    then = store.data("Time.now()")
    scenario.check(scenario.writes())  # A query sees its own writes.
    scenario.check()
    scenario.check_pages()
    assert expected == store.data(f'at (Time("{then}")) {{ {query} }}')


@pytest.mark.parametrize("together", [True, False])
def test_input_of_an_indexed_field_cannot_become_computed(together: bool) -> None:
    """An indexed computed field cannot read another one."""
    store = RealStore()
    indexed = "compute k = (d => d.base ?? 0); index byK { terms [.k] }"
    store.schema("update", f"collection C {{ {'' if together else indexed} }}")
    store.data("C.create({ id: 1 }).id")
    with pytest.raises(QueryError, match="uses the computed field base"):
        store.schema("update", f"collection C {{ {indexed}; compute base = (d => 1) }}")


def test_expired_duplicate_does_not_keep_its_unique_terms() -> None:
    store = RealStore()
    store.schema("update", "collection C { unique [.a] }")
    store.data('C.create({ id: 1, a: 1, ttl: Time.now().add(1500, "milliseconds") }).id')
    store.data("null")
    store.data("C.create({ id: 2, a: 1 }).id")
    with pytest.raises(QueryError, match="Failed unique constraint"):
        store.data("C.create({ id: 1, a: 1 })")
