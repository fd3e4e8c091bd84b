"""Types for the FQL values that have no Python equivalent, and for query results.

Numbers, strings, booleans, null, arrays, objects, times, dates, bytes and UUIDs map to standard
Python types. The types in this module are frozen and compare by value.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar

from fauna_client.errors import FaunaError

if TYPE_CHECKING:
    import typing_extensions

    # With a default, an annotation may omit the type argument. `typing` has it from Python 3.13.
    T_co = typing_extensions.TypeVar("T_co", covariant=True, default=Any)
    F_co = typing_extensions.TypeVar(
        "F_co", bound=Mapping[str, Any], covariant=True, default=dict[str, Any]
    )
    Coll_co = typing_extensions.TypeVar("Coll_co", bound=str, covariant=True, default=str)
    Id_co = typing_extensions.TypeVar("Id_co", bound=str | None, covariant=True, default=str | None)
else:
    T_co = TypeVar("T_co", covariant=True)
    F_co = TypeVar("F_co", covariant=True)
    Coll_co = TypeVar("Coll_co", covariant=True)
    Id_co = TypeVar("Id_co", covariant=True)


@dataclass(frozen=True)
class Module:
    """An FQL module, such as a collection. It can be passed as a query argument."""

    name: str


@dataclass(frozen=True, kw_only=True)
class Reference(Generic[Coll_co, Id_co]):
    """A reference to a document by `id`, or by `name` in a system collection such as `Role`.

    If the query found that the document is missing, `exists` is false and `cause` gives the reason.
    The type arguments are the types of `coll` and `id`.
    """

    coll: Coll_co
    id: Id_co = None  # type: ignore[assignment]
    name: str | None = None
    exists: bool = True
    cause: str = ""


@dataclass(frozen=True)
class Moment:
    """A time or date that `datetime` cannot represent (nanoseconds, a year after 9999), as text."""

    tag: str  # "@time" or "@date"
    text: str


@dataclass(frozen=True, kw_only=True)
class Document(Generic[F_co, Coll_co, Id_co]):
    """A document. `document["name"]` reads a user-defined field.

    The type arguments are the types of `fields`, `coll` and `id`. If the first is a `TypedDict`, a
    type checker accepts only `document.fields["name"]`, because it can check that name.
    """

    coll: Coll_co
    ts: datetime | Moment
    fields: F_co
    id: Id_co = None  # type: ignore[assignment]
    name: str | None = None
    ttl: datetime | Moment | None = None

    def __getitem__(self: "Document[dict[str, Any]]", name: str) -> Any:
        return self.fields[name]

    def __contains__(self, name: object) -> bool:
        return name in self.fields

    def get(self: "Document[dict[str, Any]]", name: str, default: Any = None) -> Any:
        return self.fields.get(name, default)

    @property
    def reference(self) -> Reference[Coll_co, Id_co]:
        return Reference(coll=self.coll, id=self.id, name=self.name)


@dataclass(frozen=True)
class Page(Generic[T_co]):
    """One page of a set. `after` is the cursor of the next page, or None on the last page."""

    data: list[T_co]
    after: str | None = None

    def __iter__(self) -> Iterator[T_co]:
        return iter(self.data)

    def __len__(self) -> int:
        return len(self.data)


@dataclass(frozen=True)
class SetCursor:
    """The cursor of a set that was not read because it is in a document or deeply nested."""

    cursor: str


@dataclass(frozen=True)
class EventSource(Generic[T_co]):
    """A token from which an event feed or stream starts. `T_co` is the `data` of its events."""

    token: str


@dataclass(frozen=True, kw_only=True)
class Result(Generic[T_co]):
    """The value of a query together with the response metadata.

    `certain` is false only if this attempt wrote nothing and an earlier attempt, which received no
    response, may still write.
    """

    value: T_co
    txn_ts: int  # microseconds since the Unix epoch
    summary: str = ""
    schema_version: int = 0
    stats: dict[str, Any] = field(default_factory=dict)
    attempts: int = 1
    certain: bool = True


@dataclass(frozen=True)
class Event(Generic[T_co]):
    """A change to a set. A feed or stream that starts at `cursor` continues after this event."""

    type: Literal["add", "update", "remove"]
    data: T_co
    txn_ts: int
    cursor: str


@dataclass(frozen=True)
class FeedPage(Generic[T_co]):
    """One page of an event feed. A feed that starts at `cursor` continues after this page.

    `error` is set if the event source failed for the change after the last event. `cursor` then
    points past that change.
    """

    events: list[Event[T_co]]
    cursor: str
    has_next: bool
    error: FaunaError | None = None

    def __iter__(self) -> Iterator[Event[T_co]]:
        return iter(self.events)


@dataclass(frozen=True)
class LiveResult(Generic[T_co]):
    """The value that a live query returns at `txn_ts`."""

    value: T_co
    txn_ts: int


@dataclass(frozen=True)
class LiveSnapshot:
    """The values of several live queries at one `txn_ts`, and the errors of those that fail.

    `snapshot[name]` returns the value of a query or raises its error.
    """

    values: dict[str, Any]
    errors: dict[str, FaunaError]
    txn_ts: int

    def __getitem__(self, name: str) -> Any:
        if name in self.errors:
            raise self.errors[name].with_traceback(None)
        return self.values[name]
