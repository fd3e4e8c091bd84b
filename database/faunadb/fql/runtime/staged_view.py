"""The view of a query while a schema is staged: active data and code, and staged definitions.

Names resolve through the active schema, which also supplies field types, indexes and privileges.
The documents of `Collection`, `Function`, `Role` and `AccessProvider` are those of the staged
schema, and a write to one of them changes only the staged schema. A query may therefore make no
change that decides access.

Each definition that differs from the active one is a hidden document among the schema files:

    ID      system collection << 32 | the ID of the definition
    fields  name: STAGED, item: the definition's name, definition: its fields, unless it is deleted

A definition therefore keeps its identity when it is renamed. `schema_api/staging.py` activates or
discards these documents.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, NoReturn, cast

from faunadb.errors import QueryError
from faunadb.fql.runtime.view import DocumentRows, View
from faunadb.model.migration_steps import Step
from faunadb.model.schema import (
    STAGED_ID_BITS,
    Bound,
    CollectionDefinition,
    Document,
    SystemCollection,
)
from faunadb.model.values import Fields

STAGED = "*staged"  # The name of the documents of a staged schema. No file name starts with `*`.
ACCESS_RULES = (SystemCollection.FUNCTION, SystemCollection.ROLE, SystemCollection.ACCESS_PROVIDER)
STAGED_COLLECTIONS = (SystemCollection.COLLECTION, *ACCESS_RULES)
_SOURCES = SystemCollection.SCHEMA_SOURCE


def query_view(view: View) -> View:
    """Return the view that a query uses, which is `view` itself unless a schema is staged."""
    return cast("View", StagedView(view)) if view.schema.is_staged else view


def active_view(view: View) -> View:
    """Return a view of the active definitions. This is the inverse of `query_view`."""
    return view.active if isinstance(view, StagedView) else view


def require_unstaged(view: View, change: str) -> None:
    """Refuse a change that can decide access, if it would wait for a staged schema's commit."""
    if isinstance(view, StagedView):
        raise QueryError(
            "invalid_schema",
            f"Cannot {change} while a schema is staged, because the change would not be in force. "
            "Run `faunadb schema commit` or `faunadb schema abandon`, and repeat the query.",
        )


def require_active_rules(view: View, coll: int) -> None:
    """Refuse a query that can write if the staged schema hides an active definition of `coll`.

    `Role.byName("a")?.delete()` would otherwise succeed, and leave that role in force.
    """
    if coll in ACCESS_RULES and isinstance(view, StagedView):
        for doc_id, staged in staged_definitions(view.active, coll).items():
            active = view.active.get(coll, doc_id)
            if active and (staged is None or staged.data["name"] != active.data["name"]):
                require_unstaged(view, "change a role, an access provider or a function")


def staged_definitions(view: View, coll: int, at: int | None = None) -> dict[int, Document | None]:
    """Return the definitions that the staged schema changes, by ID. None is a deletion."""
    first = coll << STAGED_ID_BITS
    lower = Bound(id=first)
    upper = Bound(id=first + (1 << STAGED_ID_BITS) - 1)
    records = view.scan(_SOURCES, lower=lower, upper=upper, at=at)
    return {record.id - first: _definition(record) for record in records}


def stage_definition(view: View, coll: int, doc_id: int, name: str, data: Fields | None) -> None:
    """Record a definition of the staged schema, or its deletion if `data` is None."""
    record: Fields = {"name": STAGED, "item": name}
    if data is not None:
        record["definition"] = data
    view.catalog.put_definition(_SOURCES, coll << STAGED_ID_BITS | doc_id, record)


def _definition(record: Document) -> Document | None:
    data = record.data.get("definition")
    coll, doc_id = divmod(record.id, 1 << STAGED_ID_BITS)
    return Document(coll, doc_id, record.ts, data) if isinstance(data, dict) else None


class StagedView:
    """A `View` that shows the staged definitions in place of those of `active`."""

    def __init__(self, active: View) -> None:
        self.active = active

    def __getattr__(self, name: str) -> Any:
        return getattr(self.active, name)

    @property
    def catalog(self) -> _StagedCatalog:
        return _StagedCatalog(self)

    def get(self, coll: int, doc_id: int, *, at: int | None = None) -> Document | None:
        if coll in STAGED_COLLECTIONS:
            record = self.active.get(_SOURCES, coll << STAGED_ID_BITS | doc_id, at=at)
            if record is not None:
                return _definition(record)
        return self.active.get(coll, doc_id, at=at)

    def scan(self, coll: int, **options: Any) -> Iterator[Document]:
        rows = self.rows(coll, **options)
        return (rows.document(row) for _, row in rows)

    def rows(
        self,
        coll: int,
        *,
        lower: Bound | None = None,
        upper: Bound | None = None,
        reverse: bool = False,
        at: int | None = None,
    ) -> DocumentRows:
        if coll not in STAGED_COLLECTIONS:
            return self.active.rows(coll, lower=lower, upper=upper, reverse=reverse, at=at)
        active = self.active.scan(coll, lower=lower, upper=upper, at=at)
        merged = {item.id: item for item in active} | staged_definitions(self.active, coll, at)
        found = (merged[doc_id] for doc_id in sorted(merged, reverse=reverse))
        return _DecodedRows([item for item in found if item and _is_within(item.id, lower, upper)])


class _DecodedRows:
    """`DocumentRows` whose rows are documents."""

    may_be_cached = False

    def __init__(self, documents: list[Document]) -> None:
        self._documents = documents

    def __iter__(self) -> Iterator[tuple[int, Document]]:
        return ((document.id, document) for document in self._documents)

    def blocks(self, _wanted: Callable[[], int], /) -> NoReturn:
        raise AssertionError("system collections are not read in batches")

    def cached_blocks(self, *_: object) -> NoReturn:
        raise AssertionError("system collections are not cached")

    def document(self, row: Document) -> Document:
        return row

    @property
    def decoder(self) -> NoReturn:
        raise AssertionError("the documents of system collections are decoded whole")


def _is_within(doc_id: int, lower: Bound | None, upper: Bound | None) -> bool:
    if lower is not None and lower.id is not None and doc_id < lower.id + lower.exclusive:
        return False
    return upper is None or upper.id is None or doc_id <= upper.id - upper.exclusive


class _StagedCatalog:
    """A `Catalog` that stages definitions. Databases and secrets are written at once."""

    def __init__(self, view: StagedView) -> None:
        self._view = view
        self._active = view.active

    def __getattr__(self, name: str) -> Any:
        return getattr(self._active.catalog, name)

    def put_definition(
        self, coll: int, doc_id: int, data: Fields, steps: Sequence[Step] = ()
    ) -> CollectionDefinition | None:
        if coll not in STAGED_COLLECTIONS:
            return self._active.catalog.put_definition(coll, doc_id, data, steps)
        stage_definition(self._active, coll, doc_id, str(data["name"]), data)
        return self._stage_indexes(coll, doc_id, data, steps)

    def delete_definition(self, coll: int, doc_id: int) -> None:
        if coll not in STAGED_COLLECTIONS:
            self._active.catalog.delete_definition(coll, doc_id)
        elif (definition := self._view.get(coll, doc_id)) is not None:
            stage_definition(self._active, coll, doc_id, str(definition.data["name"]), None)
            self._stage_indexes(coll, doc_id, None, ())

    def next_definition_id(self, coll: int) -> int:
        taken = staged_definitions(self._active, coll) if coll in STAGED_COLLECTIONS else ()
        return self._active.catalog.next_definition_id(coll, taken)

    def _stage_indexes(
        self, coll: int, doc_id: int, data: Fields | None, steps: Sequence[Step]
    ) -> CollectionDefinition | None:
        if coll != SystemCollection.COLLECTION or doc_id not in self._active.schema.collections:
            return None  # A new collection has no documents to index.
        return self._active.catalog.stage_collection(doc_id, data, steps)
