"""Any list of migration statements is either rejected as invalid, or leaves valid documents.

No value disappears without a confirmation that names its field.
"""

import json
from contextlib import suppress
from random import Random
from typing import Any

from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from faunadb.errors import QueryError
from faunadb.fql.fsl.printer import print_definition
from faunadb.model.schema import SystemCollection
from support.effort import examples
from support.fql.real_store import RealStore

# Each type, and some of its values.
TYPES = {
    "Int": ["1"],
    "String?": ["'s'", "null"],
    "Int?": ["2", "null"],
    "Int | String": ["3", "'t'"],
    "Double | Date": ["0.5", "Date('2020-01-01')"],
    "Any": ["true", "{ x: 's' }", "null"],
    "{ *: Any }?": ["{ a: 1 }", "null"],
    "{ x: Int }": ["{ x: 4 }"],
    "{ x: Int | String, y: String? }": ["{ x: 'u' }", "{ x: 5, y: 'v' }"],
    "{ x: Int = 6, *: Any }": ["{ x: 6, y: 7 }"],
}
NAMES = ["a", "b", "c"]
PATHS = [*NAMES * 4, "a.x", "a.y", "b.x", "c.x.y", "['a']", "tmp"]
FIELDS = "C.all().map(.data).toArray()"
INDEXES = {f"by_{name}": {"terms": [{"field": name}]} for name in NAMES}


def statements(rng: Random, fields: dict[str, str]) -> list[dict[str, Any]]:
    """Return one statement, or a sequence that is often valid, and edit `fields` to match."""
    source, target, other = rng.choices(PATHS, k=3)
    kind = rng.choice(["add", "drop", "move", "split", "backfill", "conflicts", "wildcard"])
    old = fields.pop(source, "Int") if kind in ("drop", "move", "split") else "Int"
    new = old if kind == "move" else rng.choice([*TYPES])
    backfill = {"backfill": {"field": target, "value": rng.choice([*TYPES[new] * 4, "1"])}}
    if kind in ("add", "move", "split"):
        fields[target] = new
    if kind == "split":
        fields[other] = rng.choice([*TYPES, "Any", "Any"])
    if kind in ("conflicts", "wildcard"):
        fields[target] = "{ *: Any }?"
    choices: dict[str, list[dict[str, Any]]] = {
        "add": [{"add": {"field": target}}, backfill],
        "drop": [{"drop": {"field": source}}],
        "move": [{"move": {"field": source, "to": target}}],
        "split": [{"split": {"field": source, "to": [target, other]}}, backfill],
        "backfill": [rng.choice([backfill, {"add_wildcard": {}}])],
        "conflicts": [{"add": {"field": target}}, {"move_conflicts": {"into": target}}],
        "wildcard": [{"add": {"field": target}}, {"move_wildcard": {"into": target}}],
    }
    return [statement for statement in choices[kind] if rng.random() < 0.9]


def definition(fields: dict[str, str], *, wildcard: bool, **more: Any) -> dict[str, Any]:
    declared = {name: {"signature": text} for name, text in fields.items() if name in NAMES}
    more |= {"wildcard": "Any"} if wildcard else {}
    return {"name": "C", "fields": declared, "indexes": INDEXES, **more}


def migrate(rng: Random, store: RealStore, changed: dict[str, Any]) -> str:
    """Send the definition in a query or as a file. Return the error code, or "" if it is valid."""
    try:
        if rng.random() < 0.5:
            store.data(f"C.definition.replace({json.dumps(changed)}).name")
        else:
            text = print_definition(SystemCollection.COLLECTION, changed)
            store.schema("diff", text, diff="semantic")
            store.schema("update", text)
    except QueryError as error:
        return error.code
    return ""


def confirmations(store: RealStore, changed: dict[str, Any]) -> str:
    text = print_definition(SystemCollection.COLLECTION, changed)
    with suppress(QueryError):
        return " ".join(store.schema("diff", text, details=True).body["confirm"])
    return ""


def leaves(value: Any) -> list[str]:
    if isinstance(value, dict):
        return [leaf for item in value.values() for leaf in leaves(item)]
    return [] if value is None else [repr(value)]


@settings(max_examples=examples(40), phases=[Phase.generate])  # A seed cannot be shrunk.
@given(st.randoms(use_true_random=True))
def test_migration_is_rejected_or_leaves_valid_documents_and_indexes(rng: Random) -> None:
    store = RealStore()
    fields = {name: rng.choice([*TYPES]) for name in rng.sample(NAMES, rng.randrange(4))}
    wildcard = not fields or rng.random() < 0.5
    store.data(f"Collection.create({json.dumps(definition(fields, wildcard=wildcard))}).name")
    types = (dict.fromkeys(NAMES, "Any") if wildcard else {}) | fields
    documents = [
        ", ".join(f"{name}: {rng.choice(TYPES[text])}" for name, text in types.items())
        for _ in range(4)
    ]
    store.data("; ".join(f"C.create({{ {document} }}).id" for document in documents))
    stored = store.data(FIELDS)
    for _ in range(12):
        after = dict(fields)
        migrations = [one for _ in range(rng.randint(1, 3)) for one in statements(rng, after)]
        changed = definition(
            after, wildcard=wildcard != (rng.random() < 0.2), migrations=migrations
        )
        confirmed = confirmations(store, changed)
        if not (code := migrate(rng, store, changed)):
            break
        assert "invalid_schema" == code, changed
    lookups = ", ".join(
        f"d.{name} == null || C.by_{name}(d.{name}).toArray().includes(d)" for name in NAMES
    )
    context = fields, wildcard, documents, changed
    for old, new in zip(stored, store.data(FIELDS), strict=True):
        for name in (name for name in old if not set(leaves(old[name])) <= set(leaves(new))):
            is_undefined = name not in fields and "every undefined field" in confirmed
            assert f"`.{name}" in confirmed or is_undefined, (name, confirmed, context)
    assert store.data(f"C.all().every(d => [{lookups}].every(found => found))"), context
    try:
        store.data("C.all().forEach(d => d.update({}))")  # A write checks the types of all fields.
    except QueryError as error:
        raise AssertionError(context, error.constraint_failures) from error
