"""Random sets in FQL, each with a model that computes its elements from plain lists.

The model uses nothing of the product. Its documents are `Row` objects, and `Data.shown` turns its
values into what a response in the simple format has, apart from `ts`.
"""

import copy
import random
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

from support.fql.engine_store import EngineStore

KINDS = ("a", "b", "c")
OWNERS = (1, 2, 3)
SCHEMA = """
Collection.create({ name: "Owner", indexes: { byName: { terms: [{ field: ".name" }] } } })
Collection.create({ name: "Log" })
Collection.create({ name: "T", indexes: {
  byKind: { terms: [{ field: ".kind" }], values: [{ field: ".n" }] },
  byN: { values: [{ field: ".n" }] },
  byOwner: { terms: [{ field: ".owner" }] },
  search: { text: [{ field: ".word" }] } } })
Role.create({ name: "reader", privileges: [
  { resource: "T", actions: { read: "t => t.kind != 'hidden'", write: true, delete: true } },
  { resource: "Owner", actions: { read: true, write: true } },
  { resource: "Log", actions: { create: true } }] })
"""
CALLERS = ("server", "@role/reader")


@dataclass(frozen=True)
class Row:
    """A reference to a document."""

    coll: str
    id: int


class Data:
    """The fields of each document. No document has the kind that the role hides."""

    def __init__(self) -> None:
        self.rows: dict[Row, dict[str, Any]] = {}

    def copy(self) -> Data:
        return copy.deepcopy(self)

    def all(self, coll: str = "T") -> list[Row]:
        return sorted((row for row in self.rows if row.coll == coll), key=lambda row: row.id)

    def where(self, name: str, value: Any) -> list[Row]:
        return [row for row in self.all() if self.rows[row].get(name) == value]

    def by(self, name: str) -> Callable[[Row], Any]:
        return lambda row: rank(self.rows[row].get(name))

    def shown(self, value: Any, *, is_inside: bool = False) -> Any:
        if isinstance(value, Row):
            fields = {} if is_inside else self.shown(self.rows[value], is_inside=True)
            return {"id": str(value.id), "coll": value.coll, **fields}
        if isinstance(value, dict):
            return {key: self.shown(item, is_inside=is_inside) for key, item in value.items()}
        if isinstance(value, list):
            return [self.shown(item, is_inside=is_inside) for item in value]
        return value


def rank(value: Any) -> Any:
    """Return the sort key of values of one type, among which null comes last."""
    return (True, 0) if value is None else (False, value.id if isinstance(value, Row) else value)


def without_ts(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: without_ts(item) for key, item in value.items() if key != "ts"}
    return [without_ts(item) for item in value] if isinstance(value, list) else value


def _literal(fields: dict[str, Any]) -> str:
    def text(value: Any) -> str:
        if isinstance(value, Row):
            return f"{value.coll}({value.id})"
        return "null" if value is None else repr(value)

    return "{ " + ", ".join(f"{key}: {text(value)}" for key, value in fields.items()) + " }"


def _random_fields(rng: random.Random) -> dict[str, Any]:
    return {
        "kind": rng.choice(KINDS),
        "n": rng.choice((None, 0, 1, 1, 2, 3, 3, 5, 8)),
        "m": rng.randrange(-3, 4),
        "owner": Row("Owner", rng.choice(OWNERS)),
        "word": rng.choice(("red", "blue")),
    }


def write(data: Data, row: Row, fields: dict[str, Any] | None) -> str:
    """Create, update or delete a document of the model, and return the same write in FQL."""
    if fields is None:
        del data.rows[row]
        return f"{row.coll}({row.id}).delete()"
    text = f"{row.coll}({row.id}).update({_literal(fields)})"
    if row not in data.rows:
        text = f"{row.coll}.create({_literal({'id': row.id, **fields})})"
    merged = data.rows.get(row, {}) | fields
    data.rows[row] = {name: value for name, value in merged.items() if value is not None}
    return text


def random_writes(rng: random.Random, data: Data, count: int) -> str:
    """Change the model, and return a query that makes the same changes."""
    lines = [write(data, Row("Owner", rng.choice(OWNERS)), {"name": rng.choice("xyz")})]
    for _ in range(count):
        row = Row("T", rng.randrange(1, 60))
        fields = _random_fields(rng)
        if row in data.rows:
            changed = rng.sample(sorted(fields), rng.randrange(1, 3))
            fields = {name: fields[name] for name in changed}
        is_deleted = row in data.rows and rng.random() < 0.3
        lines.append(write(data, row, None if is_deleted else fields))
    return "\n".join([*lines, "null"])


def filled_store(rng: random.Random, count: int = 40) -> tuple[EngineStore, Data]:
    store = EngineStore()
    data = Data()
    store.data(SCHEMA)
    store.data("\n".join(write(data, Row("Owner", one), {"name": "x"}) for one in OWNERS))
    store.data(random_writes(rng, data, count))
    return store, data


class Modelled(NamedTuple):
    """The `text` of a set, and its `elements` for some data. They are of the given `kind`."""

    text: str
    elements: Callable[[Data], list[Any]]
    kind: str  # "document", "owner", "number" or "object"
    has_order: bool = False  # whether `order` has sorted it, or a part of it

    def then(self, text: str, step: Callable[[Data, list[Any]], Any], kind: str = "") -> Modelled:
        return Modelled(
            self.text + text,
            lambda data: list(step(data, self.elements(data))),
            kind or self.kind,
            text.startswith(".order(") or (self.has_order and not text.startswith(".groupBy(")),
        )


def _base(rng: random.Random) -> Modelled:
    kind = rng.choice(KINDS)
    low = rng.randrange(1, 30)
    numbers = [rng.randrange(5) for _ in range(rng.randrange(8))]

    def documents(text: str, elements: Callable[[Data], list[Row]]) -> Modelled:
        return Modelled(text, elements, "document")

    return rng.choice((
        documents("T.all()", Data.all),
        documents("T.all()", Data.all),
        documents(
            f"T.all({{ from: {low}, to: {low + 20} }})",
            lambda data: [row for row in data.all() if low <= row.id <= low + 20],
        ),
        documents(f"T.where(.kind == '{kind}')", lambda data: data.where("kind", kind)),
        documents(
            f"T.byKind('{kind}')", lambda data: sorted(data.where("kind", kind), key=data.by("n"))
        ),
        documents("T.byN()", lambda data: sorted(data.all(), key=data.by("n"))),
        documents(
            "T.byN({ from: 1, to: 3 })",
            lambda data: [row for n in (1, 2, 3) for row in data.where("n", n)],
        ),
        documents("T.search('red')", lambda data: data.where("word", "red")),
        documents("T.all().toArray().toSet()", Data.all),
        Modelled(f"{numbers}.toSet()", lambda _: numbers, "number"),
        Modelled(f"Set.sequence(-2, {low % 9})", lambda _: list(range(-2, low % 9)), "number"),
        Modelled(f"Set.single({low})", lambda _: [low], "number"),
    ))  # fmt: skip


def _groups(data: Data, rows: list[Row]) -> list[dict[str, Any]]:
    kinds = sorted({data.rows[row]["kind"] for row in rows})
    numbers = {
        one: [data.rows[r]["m"] for r in rows if data.rows[r]["kind"] == one] for one in kinds
    }
    return [{"key": one, "count": len(ms), "total": sum(ms)} for one, ms in numbers.items()]


def _document_steps(rng: random.Random, source: Modelled) -> list[Modelled]:
    m = rng.randrange(-2, 3)
    then = source.then

    def ordered(data: Data, rows: list[Row], *keys: tuple[str, bool]) -> list[Row]:
        for name, is_descending in reversed(keys):
            rows = sorted(rows, key=data.by(name), reverse=is_descending)
        return rows

    def is_of_x(data: Data, row: Row) -> bool:
        return bool(data.rows[data.rows[row]["owner"]]["name"] == "x")

    return [
        then(f".where(.m > {m})", lambda d, rows: [r for r in rows if d.rows[r]["m"] > m]),
        then(".where(.n == 1)", lambda d, rows: [r for r in rows if d.rows[r].get("n") == 1]),
        then(".where(.owner.name == 'x')", lambda d, rows: [r for r in rows if is_of_x(d, r)]),
        then(".order(.n)", lambda d, rows: ordered(d, rows, ("n", False))),
        then(".order(desc(.n))", lambda d, rows: ordered(d, rows, ("n", True))),
        then(".order(.kind, desc(.m))",
             lambda d, rows: ordered(d, rows, ("kind", False), ("m", True))),
        then(".map(.m)", lambda d, rows: [d.rows[r]["m"] for r in rows], "number"),
        then(".map(.owner)", lambda d, rows: [d.rows[r]["owner"] for r in rows], "owner"),
        then(
            ".map(t => t { m, owner })",
            lambda d, rows: [{name: d.rows[r][name] for name in ("m", "owner")} for r in rows],
            "object",
        ),
        then(
            ".map(t => T.byKind(t.kind).order(.n).last()!)",
            lambda d, rows: [ordered(d, d.where("kind", d.rows[r]["kind"]), ("n", False))[-1]
                             for r in rows],
        ),
        then(
            ".map(t => T.where(.kind == t.kind).order(desc(.n)).last()!)",
            lambda d, rows: [ordered(d, d.where("kind", d.rows[r]["kind"]), ("n", True))[-1]
                             for r in rows],
        ),
        then(".groupBy(.kind, { total: Set.sum(.m) })", _groups, "object"),
    ]  # fmt: skip


def _steps(rng: random.Random, source: Modelled, depth: int) -> list[Modelled]:
    count = rng.randrange(7)
    then = source.then
    other = random_set(rng, 1, source.kind) if depth > 1 and rng.random() < 0.5 else source
    steps = [
        then(".reverse()", lambda _, items: items[::-1]),
        then(".reverse()", lambda _, items: items[::-1]),
        then(f".take({3 * count})", lambda _, items: items[: 3 * count]),
        then(f".drop({count})", lambda _, items: items[count:]),
        then(f".concat({other.text})", lambda data, items: items + other.elements(data))._replace(
            has_order=source.has_order or other.has_order
        ),
        then(rng.choice((".toSet()", ".pageSize(3)")), lambda _, items: items),
    ]
    if source.kind != "object" and source.has_order:
        steps += 2 * [then(".distinct()", lambda _, items: dict.fromkeys(items))]
    elif source.kind != "object":
        steps.append(then(".distinct()", lambda _, items: sorted(set(items), key=rank)))
    if source.kind == "document":
        return steps + _document_steps(rng, source)
    if source.kind == "owner":
        steps += 3 * [
            then(".flatMap(o => T.byOwner(o).take(2))",
                 lambda d, owners: [r for o in owners for r in d.where("owner", o)[:2]], "document")
        ]  # fmt: skip
    if source.kind == "number":
        steps += [
            then(".order()", lambda _, items: sorted(items)),
            then(".order(x => x * x)", lambda _, items: sorted(items, key=abs)),
            then(".where(x => x != 1)", lambda _, items: [x for x in items if x != 1]),
            then(".flatMap(x => Set.sequence(x, 2))",
                 lambda _, items: [y for x in items for y in range(x, 2)]),
        ]  # fmt: skip
    return steps


def random_set(rng: random.Random, depth: int = 4, kind: str = "") -> Modelled:
    """Return a set with up to `depth` methods, whose elements are of `kind` unless that is ""."""
    while True:
        source = _base(rng)
        for _ in range(rng.randrange(depth + 1)):
            source = rng.choice(_steps(rng, source, depth))
        if kind in ("", source.kind):
            return source
