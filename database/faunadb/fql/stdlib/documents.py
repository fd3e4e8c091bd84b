"""Built-in members of documents and of user collections.

Note: documents of system collections share `update`, `replace` and `delete` with user documents.
Those calls are delegated to `catalog.system_collections`.
"""

from typing import Any

from faunadb.fql.catalog import system_collections
from faunadb.fql.documents import writes
from faunadb.fql.documents.upsert import upsert
from faunadb.fql.executor.index_lookup import all_documents, authorize_list
from faunadb.fql.executor.sets import WhereSet
from faunadb.fql.runtime.calls import call_value
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.documents import definition_value
from faunadb.fql.runtime.errors import invalid_argument
from faunadb.fql.runtime.registry import declare, getter, method
from faunadb.fql.runtime.state import READ, WRITE, Runtime
from faunadb.fql.runtime.values import Collection, Doc
from faunadb.model.schema import USER_COLLECTION_MIN, SystemCollection
from faunadb.model.values import Ref

# `runtime.documents.document_field` implements these fields.
declare(
    "Document#",
    "id",
    "ID",
    """Return the ID of the document.

    Book.firstWhere(.title == "Hamlet")?.id // => "2"
    """,
)
declare(
    "Document#",
    "coll",
    "${coll}Collection",
    """Return the collection of the document.

    Book.byId("1")!.coll // => Book
    """,
)
declare(
    "Document#",
    "ts",
    "Time",
    """Return the time of the last write to the document.

    Book.byId("1")!.ts <= Time.now() // => true
    """,
)
declare(
    "Document#",
    "ttl",
    "Time | Null",
    """Return the expiry time, or null if there is none.

    Book.byId("1")!.update({ ttl: Time("2999-01-01T00:00:00Z") }).ttl
    // => Time("2999-01-01T00:00:00Z")
    """,
)
declare(
    "Document#",
    "data",
    "{ *: Any }",
    """Return the stored fields as an object, including those with reserved names.

    Book.byId("1")!.data // => { title: "Emma", genre: "novel", price: 9 }
    """,
)
# `runtime.calls.call_value` implements this call.
declare(
    "Collection#",
    "()",
    "(id: ID) => Ref<$doc>",
    """Return a reference to the document with this ID, like `byId()`.

    Book("1")?.title // => "Emma"
    """,
)


@method("Document#", "exists", "() => true", effect=READ)
def exists(rt: Runtime, this: Doc) -> bool:
    """Return whether the document exists and the caller may read it.

    [Book.byId("1").exists(), Book.byId("99").exists()] // => [true, false]
    """
    return writes.exists(rt, this)


@method("Document#", "update", "(data: Struct) => $doc", effect=WRITE)
def update(rt: Runtime, this: Doc, data: dict[str, Any]) -> Doc:
    """Merge `data` into the document and return the updated document.

    Nested objects are merged, and a null value removes a field.

    Book.byId("1")!.update({ price: 11 }) { title, price } // => { title: "Emma", price: 11 }
    """
    if this.coll < USER_COLLECTION_MIN:
        return system_collections.update(rt, this, data, replace=False)
    return writes.update(rt, this, data)


@method("Document#", "replace", "(data: Struct) => $doc", effect=WRITE)
def replace(rt: Runtime, this: Doc, data: dict[str, Any]) -> Doc:
    """Replace the fields of the document with `data` and return the new document.

    let book = Book.byId("1")!.update({ signed: true })
    book.replace({ title: "Emma", genre: "novel", price: 5 }) { price, signed }
    // => { price: 5, signed: null }
    """
    if this.coll < USER_COLLECTION_MIN:
        return system_collections.update(rt, this, data, replace=True)
    return writes.replace(rt, this, data)


@method("Document#", "updateData", "(data: Struct) => $doc", effect=WRITE)
def update_data(rt: Runtime, this: Doc, data: dict[str, Any]) -> Doc:
    """Update the document like `update()`, treating reserved names such as `id` as plain fields.

    Book.byId("1")!.updateData({ id: "B-1" }) { id, stored: .data.id }
    // => { id: "1", stored: "B-1" }
    """
    return writes.update(rt, this, data, raw=True)


@method("Document#", "replaceData", "(data: Struct) => $doc", effect=WRITE)
def replace_data(rt: Runtime, this: Doc, data: dict[str, Any]) -> Doc:
    """Replace the document like `replace()`, with reserved names such as `id` as plain fields.

    Book.byId("1")!.replaceData({ id: "B-1", title: "Emma", genre: "novel", price: 5 }).data.id
    // => "B-1"
    """
    return writes.replace(rt, this, data, raw=True)


@method("Document#", "delete", "() => Null$doc", effect=WRITE)
def delete(rt: Runtime, this: Doc) -> Doc:
    """Delete the document and return a reference to the now missing document.

    Book.byId("1")!.delete()
    Book.all().map(.title)
    // => { data: ["Hamlet", "Ulysses"] }
    """
    if this.coll < USER_COLLECTION_MIN:
        return system_collections.delete(rt, this)
    return writes.delete(rt, this)


@method("Collection#", "create", "(data: Struct) => $doc", effect=WRITE)
def create(rt: Runtime, this: Collection, data: dict[str, Any]) -> Doc:
    """Create a document from `data` and return it.

    Book.create({ title: "Faust", genre: "play", price: 8 }) { title, price }
    // => { title: "Faust", price: 8 }
    """
    return writes.create(rt, this.id, data)


@method("Collection#", "createData", "(data: Struct) => $doc", effect=WRITE)
def create_data(rt: Runtime, this: Collection, data: dict[str, Any]) -> Doc:
    """Create a document like `create()`, treating reserved names such as `id` as plain fields.

    Book.createData({ id: "B-7", title: "Faust", genre: "play", price: 8 }).data.id // => "B-7"
    """
    return writes.create(rt, this.id, data, raw=True)


@method(
    "Collection#",
    "upsert",
    "(key: Struct, data: Struct) => $doc",
    "(key: Struct, data: Struct, update: ($doc => { *: Any })) => $doc",
    effect=WRITE,
    extension=True,
)
def upsert_(
    rt: Runtime, this: Collection, key: dict[str, Any], data: dict[str, Any], function: Any = None
) -> Doc:
    """Update the document that has the fields `key` of a unique constraint, or create it.

    An existing document is updated with `data`, or with the result of `update` if that is given.
    If that object is empty, nothing is written.

    Book.upsert({ title: "Emma" }, { genre: "novel", price: 11 }) { id, price }
    // => { id: "1", price: 11 }
    """

    def changes(existing: Doc) -> dict[str, Any]:
        found = data if function is None else call_value(rt, function, (existing,))
        if type(found) is not dict:
            raise invalid_argument("update", f"must return an object, not {type_name(found)}")
        return found

    authorize_list(rt, this.id)
    return upsert(rt, this.id, key, data, changes)


@method("Collection#", "byId", "(id: ID) => Ref<$doc>")
def by_id(rt: Runtime, this: Collection, doc_id: int) -> Doc:
    """Return a reference to the document with this ID, which may not exist.

    Book.byId("1")?.title // => "Emma"
    Book.byId("99")?.title // => null
    """
    return Doc(this.id, doc_id, rt.explicit_at, author=rt.context)


@method("Collection#", "all", "() => Set<$doc>", "(range: { *: Any }) => Set<$doc>", effect=READ)
def all_(rt: Runtime, this: Collection, *bounds: Any) -> Any:
    """Return the set of all documents in ID order, optionally within a `{ from, to }` range.

    Book.all().map(.title) // => { data: ["Emma", "Hamlet", "Ulysses"] }
    Book.all({ from: ID("2") }).map(.title) // => { data: ["Hamlet", "Ulysses"] }
    """
    return all_documents(rt, this.id, *bounds)


@method("Collection#", "where", "(pred: ($doc => Boolean | Null)) => Set<$doc>", effect=READ)
def where(rt: Runtime, this: Collection, predicate: Any) -> Any:
    """Return the set of documents for which the predicate is true, in ID order.

    Book.where(.genre == "novel" && .price < 10).map(.title) // => { data: ["Emma"] }
    """
    source = all_documents(rt, this.id)
    return WhereSet(source, predicate, source.at, source.size)


@method("Collection#", "firstWhere", "(pred: ($doc => Boolean | Null)) => $doc | Null", effect=READ)
def first_where(rt: Runtime, this: Collection, predicate: Any) -> Any:
    """Return the first document for which the predicate is true, or null.

    Book.firstWhere(.price > 10)?.title // => "Ulysses"
    """
    element = where(rt, this, predicate).first_element(rt)
    return None if element is None else element[0]


@getter("Collection#", "definition", "CollectionDef")
def definition(rt: Runtime, this: Collection) -> Any:
    """Return the definition document of the collection.

    Book.definition.name // => "Book"
    """
    found = rt.schema.collections.get(this.id)
    if found is None:
        return None
    return definition_value(rt, Ref(SystemCollection.COLLECTION, found.id), rt.explicit_at)
