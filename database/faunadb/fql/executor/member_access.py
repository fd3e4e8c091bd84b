"""Resolution of globals, `value.name`, `value.name(...)` and `value[key]` for each value type.

A name resolves first to the built-in methods and fields of the type, and then to the value's own
members: the fields of an object or document, or the indexes of a collection. A call that finds
neither resolves to an extension. A missing field is null. A missing method is an error.

Note: objects have no methods, so that every key is available for data.
"""

from collections.abc import Sequence
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.executor.index_lookup import index_method
from faunadb.fql.runtime.calls import is_callable
from faunadb.fql.runtime.comparison import COMPARED_CHARS_PER_STEP
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.documents import MODULES, document_field, exists, read_existing
from faunadb.fql.runtime.errors import (
    null_access,
    out_of_bounds,
    query_error,
    unknown_function,
    wrong_arity,
)
from faunadb.fql.runtime.registry import (
    FIELDS,
    GLOBALS,
    METHODS,
    MISMATCH,
    STATIC_FIELDS,
    STATICS,
    SYSTEM_METHODS,
    Method,
    coerce_int,
)
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import (
    NOT_SCANNED,
    BoundMethod,
    Collection,
    Doc,
    Module,
    UserFunction,
)
from faunadb.model.schema import CollectionDefinition
from faunadb.model.values import Time, TransactionTime

UNBOUND = sentinel("UNBOUND")
TYPE_MODULES = (
    "Null", "Boolean", "Number", "Int", "Long", "Double", "Float", "String", "Bytes", "Time",
    "TransactionTime", "Date", "UUID", "ID", "Array", "Set", "SetCursor", "EventSource",
    "Object", "Struct", "Doc", "Function", "Math", "Query", "FQL",
)  # fmt: skip
MODULES.update({name: Module(name) for name in TYPE_MODULES if name not in MODULES})
SCHEMA_MODULE = Module("FQL.Schema")


def global_value(rt: Runtime, name: str) -> Any:
    """Resolve a global name to a built-in, a collection or a function, or return `UNBOUND`."""
    found = rt.schema.bindings.get(name)
    if found is not None:
        return found
    found = MODULES.get("Credential" if name == "Credentials" else name) or GLOBALS.get(name)
    if found is None:
        definition = rt.schema.names.get(name)
        if definition is None:
            return UNBOUND
        if not isinstance(definition, CollectionDefinition):
            return UserFunction(definition, name, rt.context)  # It carries the caller's privileges.
        found = Collection(definition.id, name)
    rt.schema.bindings[name] = found
    return found


def unbound_variable(name: str) -> QueryError:
    return query_error("unbound_variable", f"Unbound variable `{name}`")


# ---------------------------------------------------------------- access


def find_method(this: Any, name: str, *, extension: bool = False) -> Method | None:
    """Return the method `name` of a value among Fauna's built-ins or the extensions, or None."""
    kind = type(this)
    if kind is Module:
        table = STATICS.get(this.name)
    elif kind is Doc:
        found = METHODS[Doc].get(name)
        if this.coll < 1024:
            system_methods = SYSTEM_METHODS.get(this.coll)
            return (
                system_methods[name]
                if system_methods is not None and name in system_methods
                else (None if name in ("updateData", "replaceData") else found)
            )
        return found
    else:
        table = METHODS.get(kind)
    found = None if table is None else table.get(name)
    return found if found is not None and found.is_extension == extension else None


def get_member(rt: Runtime, this: Any, name: str) -> Any:
    """Return `this.name`, or null if there is no such member."""
    kind = type(this)
    if kind is dict:
        return this.get(name)
    if this is None and name != "toString":
        raise null_access(name)
    if kind is Doc:
        method = find_method(this, name)
        return (
            document_field(rt, this, name)
            if method is None
            else _bind_document_method(rt, this, method)
        )
    fields = STATIC_FIELDS.get(this.name) if kind is Module else FIELDS.get(kind)
    if fields is not None:
        getter = fields.get(name)
        if getter is not None:
            return getter(rt, this)
    method = find_method(this, name)
    if method is not None:
        return BoundMethod(this, method, rt.context)
    if kind is Module and this.name == "FQL":
        found = fql_member(name)
        return None if found is UNBOUND else found
    index = index_method(rt, this.id, name) if kind is Collection else None
    return None if index is None else BoundMethod(this, index, rt.context)


def get_field(rt: Runtime, this: Any, name: str) -> Any:
    """Return the result of `get_member`, without decoding more of a document than its scan must."""
    is_scanned = type(this) is Doc and this.scan is not None
    if is_scanned and (value := this.scan.field(rt, this, name)) is not NOT_SCANNED:
        return value
    return get_member(rt, this, name)


def is_missing_method(rt: Runtime, this: Any, name: str) -> bool:
    """Return whether `this.name?.(...)` short-circuits because `this.name` is null."""
    if this is None or find_method(this, name) is not None:
        return False
    try:
        return get_member(rt, this, name) is None
    except QueryError:
        return False  # The call raises the error again, with the right location.


def fql_member(name: str) -> Any:
    """Return the global that `FQL.<name>` refers to, such as `FQL.Math`, or `UNBOUND`."""
    if name == "Schema":
        return SCHEMA_MODULE
    if name == "FQL":
        return UNBOUND
    module = MODULES.get(name)
    return module if module is not None else GLOBALS.get(name, UNBOUND)


def resolve_callee(rt: Runtime, this: Any, name: str) -> Any:
    """Return the function that `this.name(...)` calls. Runs before the arguments are evaluated."""
    method = find_method(this, name)
    kind = type(this)
    if method is not None:
        return (
            _bind_document_method(rt, this, method)
            if kind is Doc
            else BoundMethod(this, method, rt.context)
        )
    if kind is Collection:
        own = index_method(rt, this.id, name) or find_method(this, name, extension=True)
        if own is None:
            raise unknown_function(name, this.name)
        return BoundMethod(this, own, rt.context)
    if (method := find_method(this, name, extension=True)) is not None:
        return BoundMethod(this, method, rt.context)
    if kind is TransactionTime and name in METHODS[Time]:
        raise query_error(
            "invalid_function_invocation",
            f"The function `{name}` does not exist on `TransactionTime`, because the time of the "
            "commit is not known until the query has ended. Read the value in a later query, or "
            "use `Time.now()`.",
        )
    if kind is dict:
        if name not in this:
            raise unknown_function(name, type_name(this))
        value = this[name]
    else:
        value = document_field(rt, this, name) if kind is Doc else get_member(rt, this, name)
        if value is None:
            raise unknown_function(name, "Doc" if kind is Doc else type_name(this))
    if is_callable(value):
        return value
    raise query_error(
        "invalid_function_invocation",
        f"`{name}`: Expected a function, found `{type_name(value)}`",
    )


def _bind_document_method(rt: Runtime, this: Doc, method: Method) -> BoundMethod:
    """Bind a method to a document. A missing or unreadable document supports only `exists`."""
    if method.name != "exists":
        rt.require_effect(READ, "Reading a field")
        read_existing(rt, this, method.name)
    return BoundMethod(this, method, rt.context)


SUBSCRIPTABLE = frozenset({type(None), list, str, dict, Doc})


def get_index(rt: Runtime, this: Any, args: Sequence[Any]) -> Any:
    """Return `this[key]`. As for variadic functions, errors number the argument (`key0`)."""
    if this is None:
        raise null_access("[]")
    kind = type(this)
    if kind not in SUBSCRIPTABLE:
        raise unknown_function("[]", type_name(this))
    if len(args) != 1:
        raise wrong_arity((1,), len(args))
    key = args[0]
    if kind is dict or kind is Doc:
        if type(key) is not str:
            raise query_error(
                "invalid_argument",
                f"expected value for `key0` of type String, received {type_name(key)}",
            )
        if len(key) >= COMPARED_CHARS_PER_STEP:
            rt.charge(len(key) // COMPARED_CHARS_PER_STEP)
        return get_member(rt, this, key)
    index = coerce_int(key)
    if index is MISMATCH:
        raise query_error(
            "invalid_argument",
            f"expected value for `index0` of type Int, received {type_name(key)}",
        )
    if not 0 <= index < len(this):
        raise out_of_bounds(index, len(this))
    return this[index]


def is_null(rt: Runtime, value: Any) -> bool:
    """Return whether `??` and `?.` treat a value as null, as they do a missing document."""
    return value is None or (type(value) is Doc and not exists(rt, value))


def null_has_member(value: Doc | None, name: str, *, called: bool) -> bool:
    """Return whether `name` exists even on null or a missing document, so that `?.` proceeds."""
    if value is None:
        return name == "toString"
    return name == "exists" or (
        not called and name in ("coll", "id" if value.name is None else "name")
    )


def null_has_key(value: Doc | None, args: Sequence[Any]) -> bool:
    """Return whether `value?.[key]` names a member that exists even on a missing document."""
    if value is None or len(args) != 1 or type(args[0]) is not str:
        return False
    return null_has_member(value, args[0], called=False)
