"""Pages, events and the other results that contain values."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, ClassVar, Generic, Literal, TypeVar, overload

from fauna_client.errors import FaunaError

T_co = TypeVar("T_co", covariant=True, default=Any)


class _Container:
    """A dataclass whose content Pydantic validates.

    Pydantic would otherwise trust the instance. With the response type `Page[PublicUser]`, FastAPI
    would then send the fields that the model omits.
    """

    __pydantic_config__: ClassVar = {"revalidate_instances": "always"}


@dataclass(frozen=True)
class Page(_Container, Generic[T_co]):
    """One page of a set. `after` is the cursor of the next page, or None on the last page."""

    data: list[T_co]
    after: str | None = None

    def __iter__(self) -> Iterator[T_co]:
        return iter(self.data)

    def __len__(self) -> int:
        return len(self.data)

    @overload
    def __getitem__(self, index: int) -> T_co: ...

    @overload
    def __getitem__(self, index: slice) -> list[T_co]: ...

    def __getitem__(self, index: int | slice) -> T_co | list[T_co]:
        return self.data[index]


@dataclass(frozen=True)
class SetCursor:
    """The cursor of a set that was not read because it is in a document or deeply nested."""

    cursor: str


@dataclass(frozen=True)
class EventSource(Generic[T_co]):
    """A token from which an event feed or stream starts. `T_co` is the `data` of its events."""

    token: str


@dataclass(frozen=True, kw_only=True)
class Result(_Container, Generic[T_co]):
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
class Event(_Container, Generic[T_co]):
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

    def __len__(self) -> int:
        return len(self.events)


@dataclass(frozen=True)
class LiveResult(_Container, Generic[T_co]):
    """The value that a live query returns at `txn_ts`."""

    value: T_co
    txn_ts: int


@dataclass(frozen=True)
class LiveSnapshot:
    """The values of several live queries at one `txn_ts`, and the errors of those that fail.

    `snapshot[name]` returns the value of a query or raises its error. Iteration yields the
    names of all queries.
    """

    values: dict[str, Any]
    errors: dict[str, FaunaError]
    txn_ts: int

    def __getitem__(self, name: str) -> Any:
        if name in self.errors:
            raise self.errors[name].with_traceback(None)
        return self.values[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self.keys())

    def __len__(self) -> int:
        return len(self.keys())

    def keys(self) -> list[str]:
        return [*self.values, *self.errors]
