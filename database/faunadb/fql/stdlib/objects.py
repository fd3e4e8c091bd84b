"""The `Object` module, the global functions, and members of IDs, bytes and function values."""

import base64
import binascii
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.executor.materialize import materialize
from faunadb.fql.runtime.budget import LOG_LINES_MAX, OverBudget
from faunadb.fql.runtime.comparison import COMPARED_CHARS_PER_STEP
from faunadb.fql.runtime.context import SERVER_ROLES
from faunadb.fql.runtime.display import checked_string, debug, display, joined, type_name
from faunadb.fql.runtime.documents import (
    SYSTEM_BY_NAME,
    as_object,
    definition_value,
    missing_document_error,
    read_whole,
)
from faunadb.fql.runtime.errors import invalid_argument
from faunadb.fql.runtime.registry import MISMATCH, coerce_id, getter, method
from faunadb.fql.runtime.sizes import charge_value
from faunadb.fql.runtime.state import OBSERVATION, READ, LogLine, Runtime
from faunadb.fql.runtime.values import Collection, Id, Module
from faunadb.fql.stdlib.spare_copies import extended
from faunadb.model.schema import SystemCollection
from faunadb.model.values import Ref

Fields = dict[str, Any]


def _object_fields(rt: Runtime, value: Any, name: str = "object") -> Fields:
    """Return the fields of an object or a readable document, or raise `invalid_argument`."""
    if type(value) is dict:
        rt.charge(len(value) >> 4)
        return value
    if type(value) in (Module, Collection):
        raise invalid_argument(name, "expected either an object or a document")
    document = read_whole(rt, value)
    if document is None:
        text = missing_document_error(rt, value, "").message
        raise invalid_argument(name, text[:1].lower() + text[1:])
    return _object_fields(rt, as_object(rt, value, document))


@method("Object", "keys", "(object: Object) => Array<String>", effect=READ)
def keys(rt: Runtime, this: Any, value: Any) -> list[str]:
    """Return the field names of an object or document.

    Object.keys({ a: 1, b: 2 }) // => ["a", "b"]
    """
    return list(_object_fields(rt, value))


@method("Object", "values", "(object: Object) => Array<A>", effect=READ)
def values(rt: Runtime, this: Any, value: Any) -> list[Any]:
    """Return the field values of an object or document.

    Object.values({ a: 1, b: 2 }) // => [1, 2]
    """
    return list(_object_fields(rt, value).values())


@method("Object", "entries", "(object: Object) => Array<[String, A]>", effect=READ)
def entries(rt: Runtime, this: Any, value: Any) -> list[Any]:
    """Return a `[name, value]` pair for each field of an object or document.

    Object.entries({ a: 1, b: 2 }) // => [["a", 1], ["b", 2]]
    """
    fields = _object_fields(rt, value)
    rt.charge(len(fields))
    return [[key, item] for key, item in fields.items()]


@method("Object", "fromEntries", "(entries: Array<[String, A]>) => { *: A }")
def from_entries(rt: Runtime, this: Any, pairs: list[Any]) -> Fields:
    """Build an object from an array of `[name, value]` pairs.

    Object.fromEntries([["a", 1], ["b", 2]]) // => { a: 1, b: 2 }
    """
    fields: Fields = {}
    for index, pair in enumerate(pairs):
        rt.charge(1)
        if type(pair) is not list:
            raise invalid_argument(
                "entries",
                "expected an array for each element of the outer array, but saw type "
                f"{type_name(pair)} at index {index}",
            )
        if len(pair) != 2:
            raise invalid_argument(
                "entries",
                f"expected inner array of length 2 but saw length {len(pair)} at index {index}",
            )
        if type(pair[0]) is not str:
            raise invalid_argument(
                "entries",
                "expected a string for the first element of each inner array, but saw type "
                f"{type_name(pair[0])} at index {index}",
            )
        if len(pair[0]) >= COMPARED_CHARS_PER_STEP:
            rt.charge(len(pair[0]) // COMPARED_CHARS_PER_STEP)
        fields[pair[0]] = pair[1]
    return fields


@method("Object", "assign", "(destination: Object, source: Object) => { *: Any }", effect=READ)
def assign(rt: Runtime, this: Any, destination: Any, source: Any) -> Any:
    """Return a new object with the fields of both arguments, preferring those of `source`.

    Nested objects are replaced and not merged, and a field whose value is null is kept.

    Object.assign({ size: "M", count: 1 }, { count: 2 }) // => { size: "M", count: 2 }
    """
    if type(destination) is not dict:
        destination = _object_fields(rt, destination, "destination")
    return extended(rt, destination, _object_fields(rt, source, "source"))


_ABSENT = sentinel("_ABSENT")


def _follow_path(rt: Runtime, value: Any, path: list[Any]) -> Any:
    charge_value(rt, path)
    for part in path:
        if type(part) is not str:
            raise invalid_argument("path", "expected an array of strings")
        if type(value) is not dict or part not in value:
            return _ABSENT
        value = value[part]
    return value


@method("Object", "select", "(object: Struct, path: Array<String>) => Any")
def select(rt: Runtime, this: Any, value: Fields, path: list[Any]) -> Any:
    """Return the value at a path of field names in nested objects, or null if it is absent.

    A path that continues inside a document or an array is absent.

    Object.select({ address: { city: "Bath" } }, ["address", "city"]) // => "Bath"
    """
    found = _follow_path(rt, value, path)
    return None if found is _ABSENT else found


@method("Object", "hasPath", "(object: Struct, path: Array<String>) => Boolean")
def has_path(rt: Runtime, this: Any, value: Fields, path: list[Any]) -> bool:
    """Return whether a path of field names exists in nested objects.

    A field whose value is null exists. A path into a document or an array does not.

    Object.hasPath({ address: { city: "Bath" } }, ["address", "street"]) // => false
    """
    return _follow_path(rt, value, path) is not _ABSENT


@method("Object", "toString", "(object: Any) => String")
def to_string(rt: Runtime, this: Any, value: Any) -> str:
    """Return any value formatted as a string.

    Object.toString({ a: [1, 2] }) // => "{ a: [1, 2] }"
    """
    return display(rt, value)


# ---------------------------------------------------------------- ids, bytes, functions


@method("ID", "()", "(id: String) => ID", "(id: Number) => ID")
def make_id(rt: Runtime, this: Any, value: Any) -> Id:
    """Convert an integer or a decimal string to a document ID.

    ID(42) // => "42"
    """
    found = coerce_id(value)
    if found is MISMATCH:
        raise QueryError("invalid_id", f"`{debug(rt, value)}` is not a valid ID.")
    return Id(found)


@method("Bytes", "()", "(encoded: String) => Bytes")
@method("Bytes", "fromBase64", "(encoded: String) => Bytes")
def make_bytes(rt: Runtime, this: Any, encoded: str) -> bytes:
    """Decode a Base64 string into Bytes.

    Bytes("SGk=") // => Bytes("SGk=")
    Bytes.fromBase64("SGk=") // => Bytes("SGk=")
    """
    try:
        return base64.b64decode(encoded + "=" * (-len(encoded) % 4), validate=True)
    except binascii.Error, ValueError:
        raise invalid_argument("encoded", "expected standard base64") from None


@method("Bytes#", "toBase64", "() => String")
def to_base64(rt: Runtime, this: bytes) -> str:
    """Return the bytes encoded as a Base64 string.

    Bytes("SGk=").toBase64() // => "SGk="
    """
    return base64.b64encode(this).decode()


@method("ID#", "toString", "() => String")
def id_to_string(rt: Runtime, this: Id) -> str:
    """Return the ID as a decimal string.

    ID(42).toString() // => "42"
    """
    return display(rt, this)


@method("UUID#", "toString", "() => String")
def uuid_to_string(rt: Runtime, this: Any) -> str:
    """Return the UUID in its hyphenated hexadecimal form.

    Author.byId("3")!.uuid.toString() // => "7d444840-9dc0-41d1-b245-5ffdce74fad2"
    """
    return display(rt, this)


@method("Bytes#", "toString", "() => String")
def bytes_to_string(rt: Runtime, this: bytes) -> str:
    """Return the bytes encoded as a Base64 string, like `toBase64()`.

    Bytes("SGk=").toString() // => "SGk="
    """
    return to_base64(rt, this)


@method("SetCursor#", "toString", "() => String")
def cursor_to_string(rt: Runtime, this: Any) -> str:
    """Return the cursor as a string that `Set.paginate()` accepts.

    let cursor = Book.all().map(.title).paginate(2).after!
    Set.paginate(cursor.toString())
    // => { data: ["Ulysses"] }
    """
    return display(rt, this)


@method("Function#", "toString", "() => String")
@method("Collection#", "toString", "() => String")
@method("EventSource#", "toString", "() => String")
def debug_string(rt: Runtime, this: Any) -> str:
    """Return a short description of the value, such as the name of a collection.

    Book.toString() // => "Book"
    withTax.toString() // => "[function withTax()]"
    Book.all().eventSource().toString() // => "[event source]"
    """
    return debug(rt, this)


@getter("Function#", "definition", "FunctionDef | Null")
def function_definition(rt: Runtime, this: Any) -> Any:
    """Return the definition document of a user-defined function, or null for other functions.

    withTax.definition?.name // => "withTax"
    """
    definition = getattr(this, "definition", None)
    if definition is None:
        return None
    return definition_value(rt, Ref(SystemCollection.FUNCTION, definition.id), rt.explicit_at)


# ---------------------------------------------------------------- global functions


@method("", "abort", "(return: Any) => Never")
def abort(rt: Runtime, this: Any, value: Any) -> Any:
    """Stop the query, discard its writes and return the given value in an `abort` error.

    if (Book.byId("1")!.price > 5) abort("Too expensive") // error abort: "Too expensive"
    """
    if rt.in_predicate:
        value = None  # The error only denies access, and reading a document would recurse.
    # Like a function's result, the value is read with the privileges of the query's caller.
    raise QueryError("abort", "Query aborted.", abort=rt.run_as(rt.caller, materialize, rt, value))


@method("", "dbg", "(value: A) => A")
def dbg(rt: Runtime, this: Any, value: Any) -> Any:
    """Add `value` and its source location to the query summary, and return `value`.

    dbg(2 + 3) * 10
    // => 50
    // summary: info: 5
    """
    _append_log(rt, checked_string(rt, debug(rt, value)), long=True)
    return value


@method("", "log", "(args: ...Any) => Null")
def log(rt: Runtime, this: Any, *args: Any) -> None:
    """Add a line with the arguments, separated by spaces, to the query summary.

    log("Books:", Book.all().count())
    // => null
    // summary: info at *query*:1: Books: 3
    """
    _append_log(rt, joined(rt, " ", [display(rt, value) for value in args]), long=False)


def _append_log(rt: Runtime, text: str, *, long: bool) -> None:
    """Add an entry to the query log. The compiled call fills in its location afterwards."""
    rt.charge(4)
    if rt.context.function_role and rt.caller.role not in SERVER_ROLES:
        return
    rt.require_rows("dbg" if long else "log")
    if len(rt.log) >= LOG_LINES_MAX:
        raise OverBudget("log")
    rt.log.append(LogLine(text, (0, 0), long))


@method("", "newId", "() => ID", effect=OBSERVATION)
def new_id(rt: Runtime, this: Any) -> Id:
    """Generate a new unique ID.

    newId() == newId() // => false
    """
    rt.refuse_if_live("The result of `newId`")
    rt.require_rows("newId")
    rt.unique_values += 1
    return Id(rt.view.new_id())


@method("", "asc", "(accessor: (A => Any)) => { asc: A => Any }")
def asc(rt: Runtime, this: Any, accessor: Any) -> Fields:
    """Mark an accessor as ascending for `order()`.

    Book.all().order(asc(.price)).map(.price) // => { data: [6, 9, 15] }
    """
    return {"asc": accessor}


@method("", "desc", "(accessor: (A => Any)) => { desc: A => Any }")
def desc(rt: Runtime, this: Any, accessor: Any) -> Fields:
    """Mark an accessor as descending for `order()`.

    Book.all().order(desc(.price)).map(.price) // => { data: [15, 9, 6] }
    """
    return {"desc": accessor}


def _module_string(rt: Runtime, this: Module) -> str:
    """Return the name of the system collection.

    Collection.toString() // => "Collection"
    Function.toString() // => "Function"
    Role.toString() // => "Role"
    Database.toString() // => "Database"
    AccessProvider.toString() // => "AccessProvider"
    Key.toString() // => "Key"
    Token.toString() // => "Token"
    Credential.toString() // => "Credential"
    """
    return this.name


for _name in SYSTEM_BY_NAME:  # Of all modules, only the system collections have `toString()`.
    method(_name, "toString", "() => String", hidden=_name == "Credentials")(_module_string)
