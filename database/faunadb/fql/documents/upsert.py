"""The upsert: an update of the document with a given unique key, or its creation.

The lookup adds the key's range in the constraint's index to the read set, so concurrent upserts of
one key are serialized like any other transactions.

Note: a document that the caller cannot read counts as missing. The creation then fails the unique
constraint, which reveals no more than `create` does.
"""

from collections.abc import Callable, Iterator, Sequence

from faunadb.fql.documents import writes
from faunadb.fql.documents.writes import Fields
from faunadb.fql.runtime.budget import READ_STEPS
from faunadb.fql.runtime.documents import read
from faunadb.fql.runtime.errors import invalid_argument, query_error
from faunadb.fql.runtime.state import Doc, Runtime
from faunadb.fql.runtime.storable import Path, path_text, to_stored
from faunadb.model.schema import CollectionDefinition, IndexDefinition, IndexStatus
from faunadb.model.values import Value

PATHS_SHOWN_MAX, PATH_CHARS_MAX = 16, 255


def upsert(
    rt: Runtime, coll: int, key: Fields, data: Fields, changes: Callable[[Doc], Fields]
) -> Doc:
    """Update the document that has `key` with `changes`, or create it from `key` and `data`."""
    writes.check_may_write(rt, "upsert")
    definition = writes.writable_collection(rt, coll)
    index, terms = _constraint(definition, to_stored(rt, key, keep_nulls=True))

    def holders() -> Iterator[Doc]:
        for entry in rt.view.scan_index(index, coll, terms):
            rt.charge(READ_STEPS)
            yield Doc(coll, entry.id, author=rt.context)

    match [doc for doc in holders() if read(rt, doc) is not None]:
        case []:
            computed = definition.computed_field_names
            stored_key = {name: value for name, value in key.items() if name not in computed}
            written = writes.create(rt, coll, _merged(stored_key, data))
        case [existing]:
            data = changes(existing)
            written = writes.update(rt, existing, data)
        case _:
            raise invalid_argument(
                "key",
                "several documents have this key, because they are older than the unique "
                "constraint. Delete or change all but one of them.",
            )
    may_differ = not (definition.computed_field_names.union(data)).isdisjoint(key)
    if may_differ and all(doc.id != written.id for doc in holders()):
        raise invalid_argument("data", "the written document must have the values of `key`")
    return written


def _constraint(coll: CollectionDefinition, key: Fields) -> tuple[IndexDefinition, list[Value]]:
    """Return the index of the unique constraint on exactly the fields of `key`, and its terms."""
    if all(value is None for value in _leaves(key, (), set()).values()):
        raise invalid_argument("key", "expected at least one field that is not null")
    is_building = False
    for index in coll.indexes:
        if not index.unique or any(term.mva for term in index.terms):
            continue
        paths = [term.parts for term in index.terms]
        values = _leaves(key, (), set(paths))
        if values.keys() == set(paths):
            if index.status is IndexStatus.COMPLETE:
                return index, [values[path] for path in paths]
            is_building = True
    fields = _field_list(list(_leaves(key, (), set())))
    if is_building:
        raise query_error(
            "invalid_index_invocation",
            f"The constraint `unique [{fields}]` of `{coll.name}` is not built yet.",
        )
    raise invalid_argument(
        "key",
        f"`{coll.name}` has no constraint `unique [{fields}]`. Pass exactly the fields of a unique "
        "constraint as the key, and the other fields in the second argument.",
    )


def _field_list(paths: Sequence[Path]) -> str:
    """Format paths for an error, whose size must not be the product of a key's dimensions."""
    shown = [f".{path_text(path)[:PATH_CHARS_MAX]}" for path in paths[:PATHS_SHOWN_MAX]]
    return ", ".join(shown + ["..."] * (len(paths) > PATHS_SHOWN_MAX))


def _leaves(fields: Fields, prefix: Path, whole: set[Path]) -> dict[Path, Value]:
    """Return the values in nested objects by path. The objects at `whole` count as values."""
    found: dict[Path, Value] = {}
    for name, value in fields.items():
        path = (*prefix, name)
        is_nested = type(value) is dict and value and path not in whole
        found |= _leaves(value, path, whole) if is_nested else {path: value}
    return found


def _merged(key: Fields, data: Fields) -> Fields:
    """Merge nested objects. Nulls are kept, because they suppress the default of a field."""
    merged = key | data
    for name, value in key.items():
        if type(value) is dict and type(data.get(name)) is dict:
            merged[name] = _merged(value, data[name])
    return merged
