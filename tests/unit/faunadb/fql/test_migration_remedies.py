"""Migrations that are refused, and the remedies that their messages give."""

import pytest

from support.fql.engine_store import EngineStore
from support.fql.pushes import push, refusal_of

VALUES = "C.all().map(.data).toArray()"


def schema(fields: str, steps: str = "") -> str:
    block = f"migrations {{ {steps} }}" if steps else ""
    return f"collection C {{ {fields}\n{block} }}"


@pytest.fixture
def store() -> EngineStore:
    found = EngineStore()
    push(found, schema("n: Int; o: { x: Int }?"))
    found.data("C.create({ n: 1, o: { x: 1 } }); C.create({ n: 2 })")
    return found


@pytest.mark.parametrize(
    ("fields", "steps", "path"),
    [
        ("n: Int; o: { x: Int, y: Int }?", "add .o.y; backfill .o.y = 4", ".o.y"),
        ("o: { x: Int, n: Int }?", "move .n -> .o.n", ".o.n"),
        ("n: Int; x: Int?; o: { y: Int? }?", "move .o.x -> .x", ".o.x"),
        ("n: Int; o: { y: Int? }?", "drop .o.x", ".o.x"),
    ],
)
def test_step_inside_an_optional_object_names_the_cause(
    store: EngineStore, fields: str, steps: str, path: str
) -> None:
    message = refusal_of(store, schema(fields, steps))

    assert f"Cannot migrate field `{path}`, as `.o` is optional" in message
    assert "not in the" not in message


def test_new_required_field_in_an_object_is_filled_without_a_split(store: EngineStore) -> None:
    message = refusal_of(store, schema("n: Int; o: { x: Int, y: Int }?"))
    assert "faunadb bulk update" in message
    assert ".tmp" not in message

    push(store, schema("n: Int; o: { x: Int, y: Int? }?"))
    store.data("C.where(.o != null).forEach(.update({ o: { x: 1, y: 4 } }))")
    push(store, schema("n: Int; o: { x: Int, y: Int }?"))

    assert [{"n": 1, "o": {"x": 1, "y": 4}}, {"n": 2}] == store.data(VALUES)


def test_suggested_split_keeps_the_values(store: EngineStore) -> None:
    fields = "n: Int; o: { x: String }?"
    assert "split .o -> .o, .<other_field>" in refusal_of(store, schema(fields))

    push(store, schema(f"{fields}; tmp: Any", "split .o -> .o, .tmp"))

    assert [{"n": 1, "tmp": {"x": 1}}, {"n": 2}] == store.data(VALUES)


def test_move_to_an_undefined_field_names_the_target(store: EngineStore) -> None:
    message = refusal_of(store, schema("o: { x: Int }?", "move .n -> .m"))

    assert "Define the target `.m`" in message


@pytest.mark.parametrize(
    ("field", "steps"),
    [
        ("key: String = UUID.random()", "add .key"),
        ("key: String = UUID.random()", ""),
        ("key: String? = newId().toString()", "add .key"),
        ("key: { a: String }", "add .key; backfill .key = { a: UUID.random() }"),
    ],
)
def test_generated_value_for_all_documents_is_refused(
    store: EngineStore, field: str, steps: str
) -> None:
    text = schema(f"n: Int; o: {{ x: Int }}?; {field}", steps)

    assert "faunadb bulk update" in refusal_of(store, text)


def test_generated_default_is_added_after_the_documents_are_filled(store: EngineStore) -> None:
    fields = "n: Int; o: { x: Int }?; key: String"
    push(store, schema(f"{fields}?"))
    store.data("C.all().forEach(.update({ key: UUID.random() }))")

    push(store, schema(f"{fields} = UUID.random()"))

    assert 2 == store.data("C.all().map(.key).distinct().count()")


def test_applied_step_with_a_generated_default_stays_valid() -> None:
    store = EngineStore()
    fields = "key: String = UUID.random()"
    push(store, schema(fields, "add .key"))
    store.data("C.create({})")

    push(store, schema(fields, "add .key"))
    push(store, schema(f"{fields}; seen: Time = Time.now()", "add .key; add .seen"))
