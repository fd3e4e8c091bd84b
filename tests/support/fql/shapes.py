"""Generated queries whose arguments combine long names, many fields and deep nesting.

Each request is small enough for the event loop. Code that repeats one dimension for each element of
another, as an error message easily does, needs memory for their product. The calls come from the
table of built-ins, so a new one is covered without any change here.
"""

import json
import random
import re
from collections.abc import Iterator
from typing import Any

from faunadb.fql import stdlib  # noqa: F401 - registers the built-ins
from faunadb.fql.runtime.registry import DECLARATIONS, parse_signature
from faunadb.fql.wire.request_body import QUICK_BYTES_MAX

SCHEMA = """
Collection.create({ name: "Plain", constraints: [{ unique: ["u"] }], indexes: {
  byA: { terms: [{ field: "a" }], values: [{ field: "b" }] }, text: { text: [{ field: "t" }] } } })
Collection.create({ name: "Strict",
  fields: { a: { signature: "{ *: { *: Null } | { a: Int } } | Array<[Int]>" } } })
Function.create({ name: "strict", body: "x => 1", signature: "(x: { *: { *: Null } }) => Any" })
"""
DATA = "Plain.create({ id: 1, a: 1, t: 'word' }).id"

# Code for each type that can hold the generated value `v` or the long name `s`.
_HOLDERS = {
    "Any": ["v", "[v]", "({ a: v })", "s", "[s, s, s]", "Object.keys(v)"],
    "Array": ["[v, v]", "Object.entries(v)", "Array.sequence(0, 30).map(_ => s)"],
    "Set": ["[v, v].toSet()", "Plain.all()", "Plain.byA(v)", "Plain.all().map(_ => v)"],
    "Function": ["((...xs) => v)", "((...xs) => xs[0][s] == v)", "((...xs) => [s, xs])"],
    "String": ["s"],
    "Collection": ["Plain", "Strict"],
    "Document": ["Plain(1)"],
    "EventSource": ["Plain.all().map(_ => v).eventSource()"],
}
_HOLDERS["Struct"] = _HOLDERS["Object"] = ["v", "({ a: v })"]
_DEFINITIONS = {
    "Collection": "fields indexes computed_fields constraints migrations data",
    "Role": "privileges membership data",
    "Function": "body signature role",
    "AccessProvider": "roles issuer",
    "Database": "limits data",
}
_USES = [
    "v", "abort(v)", "dbg(v)", "v + v", "v[s].x!", "v { a }", "strict(v)", "Plain.byA(v, v)",
    "Plain.byA(1, v)", "Plain.text(s, v)", "Plain.upsert(v, {})", "Strict.create(v)",
    "Plain.where(x => x.a == v).order(.b).first()", "Math.abs(v)", "Strict.create({ a: v })",
    *[
        f"{coll}.create({{ name: 'N', {field}: {value} }})"
        for coll, fields in _DEFINITIONS.items()
        for field in fields.split()
        for value in ("v", "[v]", "{ n: v }")
    ],
]  # fmt: skip


def _name(rng: random.Random, length: int) -> str:
    """One wide character makes a Python string four times as large."""
    return rng.choice(["\U0001f600", "\U0001f600", "n"]) + "n" * length


def shape(rng: random.Random) -> dict[str, Any]:
    """Return an object with a long name, a chain of objects and a wide level, in any order."""
    leaves: list[Any] = [1, None, "", {}, []]
    leaf, width = rng.choice(leaves), rng.choice([300, 1500])
    value: Any = dict.fromkeys([f"{n:x}" for n in range(width)], leaf)
    if rng.random() < 0.25:
        value = list(value.values())
    name, depth = _name(rng, rng.choice([3000, 20_000])), rng.choice([0, 20, 90])
    keys = [name, *[rng.choice(["a", "b" * 100])] * depth]
    rng.shuffle(keys)
    for key in keys:
        value = {key: value}
    return dict(value)


def _calls(rng: random.Random) -> Iterator[str]:
    """Yield a call of each signature that can receive a generated value."""
    for owner, members in DECLARATIONS.items():
        receivers = _HOLDERS.get(owner[:-1]) if owner.endswith("#") else [owner or "FQL"]
        for name, declaration in members.items() if receivers else ():
            for signature in [each for each in declaration.types if each.startswith("(")]:
                kinds = [each.type for each in parse_signature(signature).parameters]
                slots = [_HOLDERS.get(re.sub(r"F\d", "Function", kind), ["1"]) for kind in kinds]
                if owner.endswith("#") or any(slot != ["1"] for slot in slots):
                    listed = ", ".join(map(rng.choice, slots))
                    call = {"()": f"({listed})", "[]": f"[{listed}]"}.get(name)
                    yield rng.choice(receivers or ()) + (call or f".{name}({listed})")


def _typed_programs(rng: random.Random) -> Iterator[str]:
    """Yield programs whose static types or type errors repeat a long part many times."""
    name, count = "n" * rng.choice([3000, 30_000]), rng.choice([100, 500])
    bindings = [
        f"let t = {{ {name}: 1 }}",
        f"let t = '\U0001f600{name}'",
        f"let t = ({name}) => 1",
        f"let t: ({name}: Int) => Int = x => 1",
        f"let t: A.{name} = 1",
        f"let t = {'{ a: ' * 20}{{ {name}: 1 }}{' }' * 20}",
    ]
    listed = ", ".join(["t"] * count)
    uses = [f"['\U0001f600', {listed}]", f"Set.single(1).paginate({listed})", "t.x.y()\n" * 99]
    uses += [f"Math.abs([{listed}])", f"Strict.create({{ a: [{listed}] }})", "dbg(t)\n" * 99]
    for binding in bindings:
        yield from (f"{binding}\n{use}" for use in uses)


def request_bodies(seed: int) -> Iterator[tuple[str, bytes]]:
    """Yield a short description and the body of each request. They need `SCHEMA` and `DATA`."""
    rng = random.Random(seed)
    for code in [*_calls(rng), *_USES]:
        value, name = shape(rng), _name(rng, 8000)
        if rng.random() < 0.3:  # The type checker knows more about a literal.
            text = f"let v = {json.dumps(value, ensure_ascii=False)}\nlet s = '{name}'\n{code}"
            yield code, _body(text)
        else:
            yield code, _body(code, v=value, s=name)
    for text in _typed_programs(rng):
        yield re.sub(r"(.+?)\1{5,}", r"\1...", text.replace("n" * 100, ""))[:99], _body(text)


def _body(text: str, **arguments: Any) -> bytes:
    request = {"query": text, "arguments": arguments}
    body = json.dumps(request, ensure_ascii=False, separators=(",", ":")).encode()
    assert len(body) <= QUICK_BYTES_MAX
    return body
