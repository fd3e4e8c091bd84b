"""The warnings about paths, compared with what the store finds at each path."""

import re
from typing import Any

import pytest

from support.fql.engine_store import EngineStore
from support.fql.pushes import push, refusal_of, warnings_of

# A type, and values that have every part that it allows.
FIELDS = {
    "String": ['"word"'],
    "Int?": ["7"],
    "Time": ["Time.now()"],
    "Ref<Other>": ['Other.byId("1")'],
    "Array<String>": ['["word"]'],
    "Array<Array<Int>>": ["[[7]]"],
    "[Int, String]": ['[7, "word"]'],
    "{ a: String }?": ['{ a: "word" }'],
    "{ a: Array<Int> }": ["{ a: [7] }"],
    "{ b: Int }": ["{ b: 7 }"],
    "{ *: Int }": ["{ a: 7, length: 7, id: 7, '0': 7, '2': 7 }"],
    "Array<{ a: String }>": ['[{ a: "word" }]'],
    "Array<Ref<Other>>": ['[Other.byId("1")]'],
    "String | { a: Int }": ['"word"', "{ a: 7 }"],
    "Array<{ a: Int }> | { b: Int }": ["[{ a: 7 }]", "{ b: 7 }"],
}
PATHS = [".f", ".f.a", ".f[0]", ".f[0].a", ".f.length", ".f.a.a", ".data.f.a", ".g", ".ts.a"]
OTHER = "collection Other { a: String }\n"


def indexes_of(number: int, path: str) -> list[str]:
    found = [
        f"index value{number} {{ values [{path}] }}",
        f"index term{number} {{ terms [{path}] }}",
        f"index mva{number} {{ values [mva({path})] }}",
    ]
    if not path.startswith(".ts"):
        found.append(f"index text{number} {{ text [{path}] }}")
    if "[" not in path and not path.startswith((".ts", ".data")):
        found.append(f"index sum{number} {{ aggregates [sum({path})] }}")
    return found


def stored_values(store: EngineStore, index: str) -> list[Any]:
    """Return the first value of each entry of an index."""
    with store.world.kv.read() as reader:
        view = store.engine.view(
            reader,
            lambda number: store.world.schemas.at(reader, number, store.now_us),
            store.now_us,
            store.world.ids.generate,
        )
        coll: Any = view.schema.names["C"]
        return [entry.values[0] for entry in view.scan_index(coll.index(index), coll.id, [])]


@pytest.mark.sampled(3)
@pytest.mark.parametrize("signature", FIELDS)
def test_exactly_the_paths_without_a_suitable_value_get_a_warning(signature: str) -> None:
    store = EngineStore(typechecked=False)
    indexes = [text for pair in enumerate(PATHS) for text in indexes_of(*pair)]
    schema = OTHER + f"collection C {{ f: {signature}\n" + "\n".join(indexes) + "}"
    warned = set(re.findall(r"Check index `(\w+)`", " ".join(warnings_of(push(store, schema)))))
    for value in FIELDS[signature]:
        store.data(f"C.create({{ f: {value} }})")

    useless = set()
    for number in range(len(PATHS)):
        values = stored_values(store, f"value{number}")
        elements = stored_values(store, f"mva{number}")
        works = {
            "value": any(value is not None for value in values),
            "term": any(value is not None for value in values),
            "mva": elements != values,
            "text": "word" in elements,
            "sum": any(type(value) is int for value in values),
        }
        useless |= {f"{kind}{number}" for kind in works if not works[kind]}

    assert useless & set(re.findall(r"index (\w+)", schema)) == warned


@pytest.mark.parametrize(
    ("signature", "path", "value", "term"),
    [
        ("Array<{ sku: String }>", "mva(.f.sku)", '[{ sku: "a" }, { sku: "b" }]', '"b"'),
        ("Array<{ sku: String }>?", ".f.sku", '[{ sku: "b" }]', '"b"'),
        ("Array<{ sku: String }?>", "mva(.f.sku)", '[null, { sku: "b" }]', '"b"'),
        ("Array<Array<{ sku: Int }>>", "mva(.f.sku)", "[[{ sku: 2 }]]", "2"),
        ("{ a: Array<{ b: Array<{ c: Int }>? }> }?", ".f.a.b.c", "{a: [{}, {b: [{c: 2}]}]}", "2"),
        ('Array<{ "b c": { t: Int } }>', 'mva(.f["b c"].t)', '[{ "b c": { t: 2 } }]', "2"),
        ("Array<{ length: Int }>", "mva(.f.length)", "[{ length: 2 }]", "2"),
        ("Array<Int>", ".f.length", "[5, 6]", "2"),
        ("String?", ".f.length", '"ab"', "2"),
        ("Time", ".f.year", 'Time("2030-01-01T00:00:00Z")', "2030"),
    ],
)
def test_suggested_computed_field_finds_the_document(
    signature: str, path: str, value: str, term: str
) -> None:
    store = EngineStore()
    schema = f"collection C {{ f: {signature}; skus: Int?; MORE index i {{ terms [{path}] }} }}"
    refusal = refusal_of(store, schema.replace("MORE", ""))
    ((computed, new_path),) = re.findall(r"Add `(.*)`, and use `(.*)` instead", refusal)

    corrected = schema.replace(path, new_path).replace("MORE", f"{computed};")

    assert [] == warnings_of(push(store, corrected))
    store.data(f"C.create({{ f: {value} }})")
    assert 1 == store.data(f"C.i({term}).count()", typecheck=True)
    if signature.endswith("?"):
        store.data("C.create({})")  # Returning the document evaluates the computed field.


@pytest.mark.parametrize(
    ("members", "text"),
    [
        (
            "items: Array<{ sku: String }>; unique [mva(.items.sku)]",
            "Add `compute skus = (.items.map(.sku))`, and use `mva(.skus)` instead.",
        ),
        ("to: Ref<Other>; unique [.to.a]", "`.to` is a reference"),
        ("to: Array<Ref<Other>>; unique [mva(.to.a)]", "store the value in a field"),
        ("a: Int; *: Any; compute c = (d => [{ b: d.a }]); unique [mva(.c.b)]", "`.c` is an array"),
        ("a: Int; unique [.update]", "does not have field `update`"),
        ("name: String; unique [.data.nmae]", "Did you mean `name`?"),
    ],
)
def test_path_without_a_value_is_refused_unless_checks_are_off(members: str, text: str) -> None:
    schema = f"{OTHER}collection C {{ {members} }}"
    assert text in refusal_of(EngineStore(), schema)
    (warning,) = warnings_of(push(EngineStore(typechecked=False), schema))
    assert text in warning


@pytest.mark.parametrize(
    "members",
    [
        "index i { terms [mva(.a.b)]; values [.ts, .id, .ttl, .data.c] }",
        "a: Int; *: Any; index i { text [.b.c] }",
        "a: Any; index i { terms [mva(.a.b)]; aggregates [sum(.a.c)] }",
        "a: Ref<Other>; index i { terms [.a.id, .a.coll] }",
        "a: Array<String>; unique [.a]",
        'a: "x" | "y"; b: 1 | 2; index i { text [.a] }; index j { aggregates [sum(.b)] }',
        'a: String; compute words = (.a.split(" ")); index i { terms [mva(.words)] }',
    ],
)
def test_path_that_can_work_has_no_warning(members: str) -> None:
    assert [] == warnings_of(push(EngineStore(), f"{OTHER}collection C {{ {members} }}"))


def test_query_gets_the_warning_and_an_unchanged_push_does_not() -> None:
    store = EngineStore()
    schema = "collection C { a: String; index i { terms [mva(.a)] } }"
    push(store, schema)

    assert [] == warnings_of(push(store, schema))
    assert "" == push(store, schema, "diff")["diff"]
    assert store.query("C.definition.update({})")["summary"].startswith("warning: Check index `i`")
