"""What exists while a query runs: its values beyond the storable ones, and its state.

    Doc         a reference to a document; read when a field is asked for
    Collection  a user's collection, by number
    Module      a built-in: `Math`, `Time`, `Collection`, `Key`
    Id Cursor EventSource
    Lambda      compiled code and what it captured
    UserFunction BoundMethod Native
    SetValue    base of `sets.py`: what a set is, never how far it was read

House rules: values are never changed in effect_scope; state is in `Runtime`, one a query.
Trap: a `Doc` remembers the version it read only until the query writes anything (`epoch`).
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, Protocol

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.runtime.budget import FRAMES_MAX, OverBudget
from faunadb.fql.runtime.errors import invalid_effect
from faunadb.fql.runtime.view import Document, View
from faunadb.model.schema import (
    EMPTY_SCHEMA,
    CollectionDefinition,
    FunctionDefinition,
    Schema,
    SystemCollection,
)
from faunadb.model.values import Ref, Time

PURE, OBSERVATION, READ, WRITE = range(4)
PAGE_SIZE = 16
PAGE_SIZE_MAX = 16_000
ELEMENTS_MAX = 16_000
STRING_UNITS_MAX = 16_777_216
FREE_READ_BYTES = 1024  # read for the steps of a document


class Id:
    """A document id as a value; not storable."""

    __slots__ = ("value",)

    def __init__(self, value: int) -> None:
        self.value = value

    def __eq__(self, other: object) -> bool:
        return type(other) is Id and other.value == self.value

    def __hash__(self) -> int:
        return hash(("Id", self.value))


class Module:
    """A built-in module, one object for each name."""

    __slots__ = ("name",)

    def __init__(self, name: str) -> None:
        self.name = name


class Collection:
    """A user's collection as a value; `name` is the name or alias that was used."""

    __slots__ = ("id", "name")

    def __init__(self, coll_id: int, name: str) -> None:
        self.id = coll_id
        self.name = name

    def __eq__(self, other: object) -> bool:
        return type(other) is Collection and other.id == self.id

    def __hash__(self) -> int:
        return hash(("Collection", self.id))


class Doc:
    """A reference to a document, existing or not.

    `id` is set for documents of users and for keys, tokens, credentials; `name` for the other
    definitions. `at` is the snapshot in microseconds that it keeps, or None: then it is read as of
    the time that counts where it is read, and `version_at` is that of `version`. `cause` is "deleted"
    for the very value that `delete()` returned. `extra` is what only this value shows (a new
    secret). `read_decision` is `rights`' own: who was told what about which version.
    """

    __slots__ = (
        "at",
        "cause",
        "coll",
        "epoch",
        "extra",
        "id",
        "name",
        "read_decision",
        "version",
        "version_at",
    )  # fmt: skip

    def __init__(
        self,
        coll: int,
        doc_id: int,
        at: int | None = None,
        *,
        name: str | None = None,
        cause: str = "",
    ) -> None:
        self.coll = coll
        self.id = doc_id
        self.at = at
        self.name = name
        self.cause = cause
        self.extra: dict[str, Any] | None = None
        self.version: Document | None = None
        self.epoch = -1
        self.version_at: int | None = None
        self.read_decision: tuple[Context, Document, bool] | None = None

    def __eq__(self, other: object) -> bool:
        return type(other) is Doc and other.key == self.key

    def __hash__(self) -> int:
        return hash(self.key)

    @property
    def key(self) -> tuple[int, int | str]:
        """What it refers to; the number of a definition may not be known yet."""
        return self.coll, self.id if self.name is None else self.name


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
    """Where a page ended, as signed text; `page.after`.

    `begins_now`: it needs the time of the transaction that is running (`TokenResult`).
    """

    __slots__ = ("begins_now", "text")

    def __init__(self, text: str, *, begins_now: bool = False) -> None:
        self.text, self.begins_now = text, begins_now

    def __eq__(self, other: object) -> bool:
        return type(other) is Cursor and other.text == self.text

    def __hash__(self) -> int:
        return hash(("Cursor", self.text))


class EventSource:
    """A set that is followed instead of read; `fields` are watched, () for all."""

    __slots__ = ("fields", "source")

    def __init__(self, source: "SetValue", fields: tuple[tuple[str | int, ...], ...] = ()) -> None:
        self.source = source
        self.fields = fields


Frame = list[Any]
Code = Callable[["Runtime", Frame], Any]


class LambdaCode:
    """A compiled lambda: shared by all its closures. `text` is how it is written in a cursor.

    `site` is the call whose argument it is: what reads a set later is not where errors began.
    """

    __slots__ = ("body", "captures", "lets", "parameters", "site", "source", "text", "variadic")

    def __init__(
        self,
        *,
        parameters: int,
        variadic: bool,
        captures: tuple[str, ...],
        lets: int,
        body: Code,
        text: Callable[[], str],
        source: str,
        site: tuple[str, tuple[int, int]] | None = None,
    ) -> None:
        self.parameters = parameters
        self.variadic = variadic
        self.captures = captures
        self.lets = (None,) * lets
        self.body = body
        self.text = text
        self.source = source
        self.site = site


class Lambda:
    """A function with the values that it captured, in the order of `code.captures`."""

    __slots__ = ("captured", "code")

    def __init__(self, code: LambdaCode, captured: list[Any]) -> None:
        self.code = code
        self.captured = captured


class UserFunction:
    """A function of the schema; `name` is the one that it was called by, perhaps its alias."""

    __slots__ = ("definition", "name")

    def __init__(self, definition: FunctionDefinition, name: str) -> None:
        self.definition = definition
        self.name = name

    def __eq__(self, other: object) -> bool:
        return type(other) is UserFunction and other.definition.id == self.definition.id

    def __hash__(self) -> int:
        return hash(("UserFunction", self.definition.id))


class Callee(Protocol):
    """A built-in function with its name, arity and effect (`registry.Method`)."""

    @property
    def name(self) -> str: ...

    def accepts(self, count: int) -> bool: ...

    def arity(self) -> tuple[tuple[int, ...], bool]: ...

    def __call__(self, rt: "Runtime", this: Any, args: Sequence[Any], /) -> Any: ...


class BoundMethod:
    """A method read without a call."""

    __slots__ = ("method", "this")

    def __init__(self, this: Any, method: Callee) -> None:
        self.this = this
        self.method = method


class SetValue:
    """A set: what it consists of. `size` is its page size, `at` the time it was made under."""

    __slots__ = ()
    tag: str
    size: int
    at: int | None

    def elements(self, rt: "Runtime", after: Any) -> Iterator[tuple[Any, Any]]:
        """Yield (element, position); `after` is a position that an earlier run gave, or None."""
        raise NotImplementedError

    def reverse(self) -> "SetValue":
        raise NotImplementedError


class Context(msgspec.Struct, frozen=True):
    """Who asks, and what the member lends to an evaluation.

    `role` is a built-in one, or "" for the rights of `roles` (of the schema) alone; only `rights`
    looks at them. `random_bytes` gives random bytes (secrets of keys); `cursor_key` seals cursors,
    `incarnation` is in them (SAFETY 25). `identity` is the document of the token in use,
    `payload` what a JWT says.
    """

    role: str = "admin"
    roles: tuple[str, ...] = ()
    identity: Ref | None = None
    token: int | None = None
    payload: dict[str, Any] | None = None
    cursor_key: bytes = bytes(32)
    incarnation: bytes = b""
    random_bytes: Callable[[int], bytes] | None = None
    typechecked: bool = False
    protected: bool = False
    hints: bool = False  # tell what makes the query read more than it needs


class Compiler(Protocol):
    """How text that is stored in the schema becomes code; given by `compile`."""

    def function(self, text: str, source: str) -> LambdaCode: ...

    def expression(self, text: str, source: str) -> LambdaCode: ...

    def closure(self, text: str, captures: tuple[str, ...], source: str) -> LambdaCode: ...


class Runtime(msgspec.Struct, eq=False):
    """One query that is running; `steps_left` are the steps that it may still take."""

    view: View
    context: Context
    compiler: Compiler
    steps_left: int
    schema: Schema = EMPTY_SCHEMA  # always the view's
    definition_site: tuple[str, tuple[int, int]] | None = None  # the call that defined last
    depth: int = 0
    effect_limit: int = WRITE
    effect_scope: str = ""
    at: int | None = None
    base_at: int | None = None
    epoch: int = 0
    changed: set[tuple[str, int]] = set()  # (definition or documents, collection)
    computing: int = 0
    functions: dict[int, LambdaCode] = {}
    grants: dict[tuple[tuple[str, ...], str, int], Any] = {}  # of `rights`
    hints: Any = None  # `hints.Hints`, for who asks what makes a query slow
    log: list["LogLine"] = []
    # what gave the null that stands there: an empty array, a missing document, no such field
    null_receivers: dict[tuple[str, tuple[int, int]], Any] = {}
    reads: int = 0
    # definitions written, by (collection, number); a collection's with its indexes as they are
    redefined: dict[tuple[int, int], CollectionDefinition | None] = {}
    writes: int = 0
    valid_before: int | None = None
    bytes_charged: int = 0

    def __post_init__(self) -> None:
        self.schema = self.view.schema

    @property
    def explicit_at(self) -> int | None:
        """The time of an `at()` around, in microseconds: what documents and sets keep.

        That of a page which goes on counts for what is in it, not for what is taken from it.
        """
        return None if self.at == self.base_at else self.at

    def charge(self, steps: int) -> None:
        """Pay for work; raises `OverBudget`."""
        self.steps_left -= steps
        if self.steps_left < 0:
            raise OverBudget

    def charge_bytes_read(self) -> None:
        """Pay for the size of what the view gave since the last time."""
        new_bytes = self.view.bytes_read - self.bytes_charged
        if new_bytes > FREE_READ_BYTES:
            self.bytes_charged += new_bytes
            self.charge(new_bytes >> 8)

    def require_effect(self, effect: int, action: str) -> None:
        """Raise `invalid_effect` where this effect is not allowed."""
        if effect > self.effect_limit:
            raise invalid_effect(action, effect, self.effect_scope)

    def call(self, function: Lambda, args: Sequence[Any]) -> Any:
        """Apply a lambda to as many values as it has parameters (the caller checked)."""
        code = function.code
        self.steps_left -= 1
        if self.steps_left < 0:
            raise OverBudget
        self.depth += 1
        if self.depth > FRAMES_MAX:
            raise QueryError(
                "stack_overflow", f"number of stack frames exceeded limit of {FRAMES_MAX}"
            )
        try:
            if code.variadic:
                fixed = code.parameters
                args = [*args[:fixed], list(args[fixed:])]
            return code.body(self, [*function.captured, *args, *code.lets])
        finally:
            self.depth -= 1

    def user_collection(self, coll_id: int) -> CollectionDefinition | None:
        return self.schema.collections.get(coll_id)

    def record_expiry(self, ttl: Time) -> None:
        """Remember that the answer changes when this document expires (SAFETY 12)."""
        micros = ttl.micros
        if self.valid_before is None or micros < self.valid_before:
            self.valid_before = micros


class LogLine(msgspec.Struct):
    """One entry of the summary: `log` has one line, `dbg` and hints the long form with its effect_scope.

    The calling node fills in where it stands; `source` is "*query*" or names a stored body.
    """

    text: str
    span: tuple[int, int]
    long: bool
    source: str = "*query*"
    severity: str = "info"
