"""The upsert: an update of the document with a given unique key, or its creation.

The lookup adds the key's range in the constraint's index to the read set, so concurrent upserts of
one key are serialized like any other transactions.

Note: a document that the caller cannot read counts as missing. The creation then fails the unique
constraint, which reveals no more than `create` does.
"""

from collections.abc import Callable, Iterator
from itertools import islice

from faunadb.fql.documents import writes
from faunadb.fql.documents.writes import Fields
from faunadb.fql.runtime.budget import READ_STEPS
from faunadb.fql.runtime.documents import read
from faunadb.fql.runtime.errors import invalid_argument, query_error
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.storable import Path, path_text, to_stored, without_nulls
from faunadb.fql.runtime.values import Doc
from faunadb.model.schema import CollectionDefinition, IndexDefinition, IndexStatus
from faunadb.model.values import Value
from faunadb.text import BoundedText

_FIELD_LIST = BoundedText(4096)


def upsert(
    rt: Runtime, coll: int, key: Fields, data: Fields, changes: Callable[[Doc], Fields]
) -> Doc:
    """Update the document that has `key` with `changes`, or create it from `key` and `data`.

    Empty changes write nothing, and therefore need no `write` privilege.
    """
    writes.check_may_write(rt, "upsert")
    definition = writes.writable_collection(rt, coll)
    index, terms = _constraint(definition, to_stored(rt, key, keep_nulls=True))

    def holders() -> Iterator[Doc]:
        for entry in rt.view.scan_constraint(index, definition, terms):
            rt.charge(READ_STEPS)
            yield Doc(coll, entry.id, author=rt.context)

    match [doc for doc in holders() if read(rt, doc) is not None]:
        case []:
            computed = definition.computed_field_names
            stored_key = {name: value for name, value in key.items() if name not in computed}
            written = writes.create(rt, coll, _merged(stored_key, data))
        case [existing]:
            data = changes(existing)
            written = writes.update(rt, existing, data) if data else existing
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
    if all(value is None for _, value in _leaves(key, (), set())):
        raise invalid_argument("key", "expected at least one field that is not null")
    unusable = None
    for index in coll.indexes:
        if not index.unique or any(term.mva for term in index.terms):
            continue
        paths = [term.parts for term in index.terms]
        values = dict(islice(_leaves(key, (), set(paths)), len(paths) + 1))
        if values.keys() == set(paths):
            if index.status is IndexStatus.COMPLETE:
                return index, [without_nulls(values[path]) for path in paths]
            unusable = index
    fields = _FIELD_LIST.join(", ", (f".{path_text(path)}" for path, _ in _leaves(key, (), set())))
    if unusable is not None:
        has_failed = unusable.status is IndexStatus.FAILED
        state = "has failed. See `faunadb schema status`" if has_failed else "is not built yet"
        raise query_error(
            "invalid_index_invocation",
            f"The constraint `unique [{fields}]` of `{coll.name}` {state}.",
        )
    raise invalid_argument(
        "key",
        f"`{coll.name}` has no constraint `unique [{fields}]`. Pass exactly the fields of a unique "
        "constraint as the key, and the other fields in the second argument.",
    )


def _leaves(fields: Fields, prefix: Path, whole: set[Path]) -> Iterator[tuple[Path, Value]]:
    """Yield the values in nested objects with their paths. Objects at `whole` count as values."""
    for name, value in fields.items():
        path = (*prefix, name)
        if type(value) is dict and value and path not in whole:
            yield from _leaves(value, path, whole)
        else:
            yield path, value


def _merged(key: Fields, data: Fields) -> Fields:
    """Merge nested objects. Nulls are kept, because they suppress the default of a field."""
    merged = key | data
    for name, value in key.items():
        if type(value) is dict and type(data.get(name)) is dict:
            merged[name] = _merged(value, data[name])
    return merged
