"""The run-time values that cannot be stored. They complement the types of `model.values`.

- `Doc`, `Collection` and `Module` refer to a document, a user collection and a built-in module.
- `Lambda`, `UserFunction` and `BoundMethod` are the three kinds of function.
- `SetValue` is the base class of the sets in `executor.sets`.
- `Id`, `Cursor` and `EventSource` are the FQL types `ID`, `SetCursor` and `EventSource`.

Invariants: FQL values are immutable. A set describes its elements and holds no iteration state.

A value that runs code or reads documents records its `author`: the `Context` in which it was
created. `Runtime.context_for` derives the privileges with which it is used, so that a value does
not gain a function's role by being passed to that function.

Note: a `Doc` caches the version that it read only until the query's next write.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Protocol

import msgspec

from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.reading import Demand, Operator
from faunadb.fql.runtime.view import Document
from faunadb.fql.syntax.simple import FieldNames, Subscripts, Term
from faunadb.model.schema import (
    FunctionDefinition,
    SystemCollection,
)
from faunadb.model.values import Ref

if TYPE_CHECKING:
    from faunadb.fql.runtime.interfaces import BatchBody
    from faunadb.fql.runtime.state import Runtime

PAGE_SIZE = 16
PAGE_SIZE_MAX = 16_000
ELEMENTS_MAX = 16_000
STRING_UNITS_MAX = 16_777_216


class Id:
    """A document ID as an FQL value. It cannot be stored."""

    __slots__ = ("value",)

    def __init__(self, value: int) -> None:
        self.value = value

    def __eq__(self, other: object) -> bool:
        return type(other) is Id and other.value == self.value

    def __hash__(self) -> int:
        return hash(("Id", self.value))


class Module:
    """A built-in module, such as `Math` or `Key`. There is one instance per name."""

    __slots__ = ("name",)

    def __init__(self, name: str) -> None:
        self.name = name


class Collection:
    """A user collection as an FQL value. `name` is the name or alias that the query used."""

    __slots__ = ("id", "name")

    def __init__(self, coll_id: int, name: str) -> None:
        self.id = coll_id
        self.name = name

    def __eq__(self, other: object) -> bool:
        return type(other) is Collection and other.id == self.id

    def __hash__(self) -> int:
        return hash(("Collection", self.id))


class Doc(msgspec.Struct, eq=False, gc=False):
    """A reference to a document that may not exist. It is read when a field is accessed.

    - `id` identifies user documents, keys, tokens and credentials. `name` identifies definitions.
    - `at` is a fixed read time in microseconds. If it is None, each read uses the current
      `Runtime.at`.
    - `version` caches the last read, and is valid for the write `epoch` and the time `version_at`.
    - `cause` is set on a value that is missing whatever is stored, such as "deleted" on the result
      of `delete()`.
    - `author` chose the document. It is None for the argument of a predicate or a constraint.
    - `extra` holds fields that only this value exposes, such as a newly generated secret.
    - `read_decision` caches the result of `authorization.may_read` for one caller and version.
    - `scan` found the document and has not decoded it. `row` is its encoded form, and `values` are
      the fields that are known so far (see `executor/scans.py`).
    - `stored_as` is the stored form of a definition that can be stored (`definition_value`).
    """

    coll: int
    id: int
    at: int | None = None
    author: Context | None = None
    scan: Scan | None = None
    row: Any = None
    values: Sequence[Any] = ()
    name: str | None = None
    cause: str = ""
    extra: dict[str, Any] | None = None
    version: Document | None = None
    epoch: int = -1
    version_at: int | None = None
    read_decision: tuple[tuple[str, ...], Document, bool] | None = None
    stored_as: Ref | None = None

    def __eq__(self, other: object) -> bool:
        return type(other) is Doc and other.key == self.key

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash(self.key)

    @property
    def key(self) -> tuple[int, int | str]:
        """Return the document's identity. Definitions use the name, as the ID may be unknown."""
        return self.coll, self.id if self.name is None else self.name


class Scan(Protocol):
    """A scan at the time `at`, in the write `epoch`, whose reader may read every document."""

    epoch: int
    at: int | None

    def is_current(self, rt: Runtime) -> bool:
        """Return whether a read now would have the same versions and privileges as the scan."""
        ...

    def load(self, rt: Runtime, doc: Doc) -> Document | None:
        """Return the version of `doc` that the scan found, and cache it on `doc`."""
        ...

    def field(self, rt: Runtime, doc: Doc, name: str) -> Any:
        """Return the stored field `name` of `doc`, or `NOT_SCANNED` if it must be read as usual."""
        ...


NOT_SCANNED = sentinel("NOT_SCANNED")
NAMED_COLLECTIONS = frozenset(
    {
        SystemCollection.COLLECTION,
        SystemCollection.FUNCTION,
        SystemCollection.ROLE,
        SystemCollection.ACCESS_PROVIDER,
        SystemCollection.DATABASE,
    }
)


class Cursor:
    """A signed pagination token: the `after` field of a page.

    `begins_now` means that the running transaction's timestamp must be appended to the token once
    it is known (see `TokenResult`).
    """

    __slots__ = ("begins_now", "text", "time_key")

    def __init__(self, text: str, *, begins_now: bool = False, time_key: bytes = b"") -> None:
        self.text, self.begins_now, self.time_key = text, begins_now, time_key

    def __eq__(self, other: object) -> bool:
        return type(other) is Cursor and other.text == self.text

    def __hash__(self) -> int:
        return hash(("Cursor", self.text))


class EventSource:
    """A set to subscribe to. `fields` are the paths to watch, or () for all fields."""

    __slots__ = ("fields", "source")

    def __init__(self, source: SetValue, fields: tuple[tuple[str | int, ...], ...] = ()) -> None:
        self.source = source
        self.fields = fields


Frame = list[Any]
Code = Callable[["Runtime", Frame], Any]


class LambdaCode:
    """A compiled lambda, shared by all of its closures.

    `text` returns the source code to embed in a cursor. `site` is the call that received the lambda
    as an argument. Sets run their callbacks lazily, so errors are reported at `site` instead of at
    the code that reads the set. `steps` is the cost of one call. `term` describes the body of a
    function of one argument, and is None for other functions. If that function has `subscripts`,
    its closures get a copy whose `term` has their `field_names` (see `subscripts.py`).
    """

    __slots__ = (
        "body", "captures", "columns", "conditions", "conjunction", "field_names", "lets",
        "parameter", "parameters", "site", "source", "steps", "subscripts", "term", "text",
        "variadic",
    )  # fmt: skip

    def __init__(
        self,
        *,
        parameters: int,
        variadic: bool,
        captures: tuple[str, ...],
        lets: int,
        steps: int,
        body: Code,
        columns: BatchBody,
        text: Callable[[], str],
        source: str,
        site: tuple[str, tuple[int, int]] | None = None,
        term: Term | None = None,
        parameter: str = "",
        subscripts: Subscripts | None = None,
    ) -> None:
        self.parameters = parameters
        self.variadic = variadic
        self.captures = captures
        self.lets = (None,) * lets
        self.steps = steps
        self.body = body
        self.columns = columns  # It does for a whole batch what `body` does for one call.
        self.text = text
        self.source = source
        self.site = site
        self.term = term
        self.parameter = parameter  # The name of the argument that `term` describes.
        self.subscripts = subscripts
        self.field_names: FieldNames | None = None
        self.conditions: Any = None  # The planner's analysis of `term`, once it is needed.
        self.conjunction: Any = None  # Its shape and operands, for prepared plans.


class Lambda:
    """A closure: compiled code and its captured values, in the order of `code.captures`.

    `author` is None only for stored code that is called at once and never becomes an FQL value.
    """

    __slots__ = ("author", "captured", "code")

    def __init__(
        self, code: LambdaCode, captured: list[Any], author: Context | None = None
    ) -> None:
        self.author = author
        self.code = code
        self.captured = captured


class UserFunction:
    """A user-defined function (UDF). `name` is the name or alias that the query used."""

    __slots__ = ("author", "definition", "name")

    def __init__(self, definition: FunctionDefinition, name: str, author: Context) -> None:
        self.author = author
        self.definition = definition
        self.name = name

    def __eq__(self, other: object) -> bool:
        return type(other) is UserFunction and other.definition.id == self.definition.id

    def __hash__(self) -> int:
        return hash(("UserFunction", self.definition.id))


class Callee(Protocol):
    """The interface of a built-in function, such as a `registry.Method` or an index lookup."""

    @property
    def name(self) -> str: ...

    def arity(self) -> tuple[tuple[int, ...], bool]: ...

    def __call__(self, rt: Runtime, this: Any, args: Sequence[Any], /) -> Any: ...


class BoundMethod:
    """A built-in function bound to its receiver, as produced by `value.method` without a call.

    `author` is None for the global functions, which need no privileges.
    """

    __slots__ = ("author", "method", "this")

    def __init__(self, this: Any, method: Callee, author: Context | None) -> None:
        self.author = author
        self.this = this
        self.method = method


class SetValue:
    """A lazy set. `size` is its page size, and `at` is the time of the `at()` that created it."""

    __slots__ = ()
    tag: str
    size: int
    at: int | None

    def elements(self, rt: Runtime, after: Any) -> Iterator[tuple[Any, Any]]:
        """Yield the (element, position) pairs that follow `after`, or all if it is None."""
        raise NotImplementedError

    def first_element(self, rt: Runtime) -> tuple[Any, Any] | None:
        """Return the first result of `elements`, or None. An index finds it without a scan."""
        return next(self.elements(rt, None), None)

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:  # noqa: ARG002
        """Return an operator with the results of `elements`, or None if the set has none."""
        return None

    def reverse(self) -> SetValue:
        """Return the set in reverse order. `sets.reversed_set` also charges for it."""
        raise NotImplementedError
