"""The snapshot of a resumed cursor, which the documents and sets of its page retain.

A page is read with `Runtime.base_at` set to the snapshot. Its values outlive that read, so `pinned`
gives them a `PageTime`, with which each later read of them is again a read of that page. It needs
the privileges of a cursor, and not `history_read` (safety rule 31 in `docs/internals/safety.md`).

A write that is computed from an earlier version would lose an update. `PageDocuments` therefore
records what the pages of a query have shown. If the query then fails, or writes to a collection
that they have read, `evaluate.run` starts it again. Its pages then select the same documents, but
show current versions. A page that `guards_access` does that only if they equal its snapshot.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any, Self

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.runtime.budget import READ_STEPS
from faunadb.fql.runtime.context import SERVER_ROLES, Context
from faunadb.fql.runtime.state import Past, Runtime
from faunadb.fql.runtime.values import Doc, Id, SetValue
from faunadb.fql.runtime.view import Document
from faunadb.model.schema import CollectionDefinition
from faunadb.model.values import Date, Time

_PLAIN = frozenset({type(None), bool, int, float, str, Id, Time, Date})


class PageTime(int):
    """The snapshot of a page in microseconds, which was read in `context`.

    `past` is None for a caller that may read every version of every document.
    """

    micros: int
    context: Context
    past: Past | None

    def __new__(cls, micros: int, context: Context, past: Past | None) -> Self:
        time = super().__new__(cls, micros)
        time.micros = micros
        time.context = context
        time.past = past
        return time

    def applies(self, rt: Runtime) -> bool:
        """Return whether the current code reads at this time, and not as if it had none.

        A predicate, or a function with a role to which a limited caller has passed a value, reads
        current data. It would otherwise grant access on the basis of a version that was replaced.
        """
        if rt.in_predicate:
            return False
        role = rt.context.function_role
        is_trusted = not role or rt.caller.role in SERVER_ROLES
        return is_trusted or rt.context_for(self.context).function_role == role

    def run[T](self, rt: Runtime, read: Callable[..., T], *args: Any) -> T:
        """Return `read(*args)`, as a part of reading the page."""
        saved = rt.at, rt.base_at, rt.past
        rt.at = rt.base_at = self.micros
        rt.past = self.past
        try:
            return read(*args)
        finally:
            rt.at, rt.base_at, rt.past = saved


def guards_access(rt: Runtime, reader: Context) -> bool:
    """Return whether a set that `reader` pages may be all that hides a document from the caller.

    That is so in a function with a role, which has decided about access only for the snapshot.
    """
    return bool(reader.function_role) and rt.caller.role not in SERVER_ROLES


def on_page[T](rt: Runtime, time: PageTime, read: Callable[..., T], *args: Any) -> T:
    """Return `read(*args)` for a value of a page, at `time` if that applies."""
    return time.run(rt, read, *args) if time.applies(rt) else read(*args)


@dataclass(slots=True, unsafe_hash=True)
class PinnedSet(SetValue):
    """The set `source` of a page, which has not been read yet."""

    tag = "pinned"
    source: SetValue
    time: PageTime
    size: int
    at: None = None

    def elements(self, rt: Runtime, after: Any) -> Iterator[tuple[Any, Any]]:
        time = self.time
        found = on_page(rt, time, self.source.elements, rt, after)
        while (element := on_page(rt, time, next, found, None)) is not None:
            yield pinned(rt, element[0], time), element[1]

    def reverse(self) -> SetValue:
        return replace(self, source=self.source.reverse())


def pinned(rt: Runtime, value: Any, time: PageTime) -> Any:
    """Return `value` with the documents and sets in it at `time`, unless they have a time."""
    kind = type(value)
    if kind is list or kind is dict:
        rt.charge(1 + (len(value) >> 2))
        plain = _PLAIN if rt.pages is None else ()  # `PageDocuments` must see every value.
        if kind is list:
            return [one if type(one) in plain else pinned(rt, one, time) for one in value]
        return {k: one if type(one) in plain else pinned(rt, one, time) for k, one in value.items()}
    if rt.pages is not None:
        rt.pages.add(value, time)
        if rt.pages.are_current:
            return value
    if kind is Doc and value.at is None:
        return msgspec.structs.replace(value, at=time)
    if isinstance(value, SetValue) and kind is not PinnedSet:
        return PinnedSet(value, time, value.size)
    return value


def unpinned[T](value: T) -> T:
    """Return a document or a set without the time of its page, and any other value unchanged."""
    found: Any = value
    if type(found) is PinnedSet:
        found = replace(found.source, size=found.size)  # type: ignore[type-var]
    elif type(found) is Doc and type(found.at) is PageTime:
        found = msgspec.structs.replace(found, at=None)
    return found  # type: ignore[no-any-return]


class PageIsWritten(Exception):
    """The query must start again with the current versions of the documents of its pages."""


@dataclass(slots=True)
class PageDocuments:
    """What the later pages of a query which may write have shown.

    - `are_current` is set for the second evaluation of the query.
    - `keys` has the `Doc.key` of each document.
    - `copies_us` is the earliest snapshot of a page with any other value, which may come from any
      document of the collections that they read.
    - `has_reads` is set once the query has read one of the documents.
    - `written` has the `Doc.key` of each document whose write has passed `check_write`.
    - `unread` has the collections that the query wrote before a page had read them.
    - `guarded_us` is the earliest snapshot of a page that `guards_access` and shows current
      versions, until its function returns.
    """

    are_current: bool
    keys: set[tuple[int, int | str]] = field(default_factory=set)
    copies_us: int | None = None
    has_reads: bool = False
    written: set[tuple[int, int | str]] = field(default_factory=set)
    unread: set[int] = field(default_factory=set)
    guarded_us: int | None = None

    def call[T](self, rt: Runtime, function: Callable[..., T], *args: Any) -> T:
        """Call a function for the query's caller, and withhold an outcome that shows later data.

        Raises `outdated_page` in place of its result or its error.
        """
        try:
            result = function(*args)
        except QueryError:
            self._check_guarded(rt)
            raise
        self._check_guarded(rt)
        return result

    def _check_guarded(self, rt: Runtime) -> None:
        since_us, self.guarded_us = self.guarded_us, None
        if since_us is not None and rt.view.has_read_changes(since_us):
            raise outdated_guarded_page() from None

    def add(self, value: Any, time: PageTime) -> None:
        """Record a value of a page."""
        if type(value) is Doc:
            self.keys.add(value.key)
        else:
            self.copies_us = min(time.micros, self.copies_us or time.micros)

    def check_write(self, rt: Runtime, doc: Doc, current: Document | None) -> None:
        """Raise `PageIsWritten` or `outdated_page` if a write of `doc` could lose an update."""
        is_read = doc.coll in rt.view.past_reads
        if not self.are_current:
            if doc.key in self.keys or (is_read and (self.copies_us or self.has_reads)):
                raise PageIsWritten
            self.written.add(doc.key)
            if not is_read:
                self.unread.add(doc.coll)
        elif current is not None and is_read and self.copies_us and doc.key not in self.written:
            if current.ts is None:  # A copy lacks a write that this query made before the page.
                is_changed = _committed_us(rt, doc.coll, doc.id) is not None
            else:
                is_changed = current.ts > self.copies_us
            if is_changed:
                raise _outdated_copy(f"The document with id {doc.id} has changed")
            self.written.add(doc.key)

    def check_creation(self, rt: Runtime, coll: CollectionDefinition, new: Document) -> None:
        """Raise `outdated_page` if `new` could bring back a document from its copy in a page.

        That is one with the same ID or unique key, which an earlier query has deleted or changed.
        """
        if not self.copies_us or coll.id not in rt.view.past_reads:
            return
        rt.charge(READ_STEPS * (1 + len(coll.constraints)))
        for doc_id in rt.view.former_holders(coll, new, self.copies_us):
            committed_us = _committed_us(rt, coll.id, doc_id)
            if committed_us is None or committed_us > self.copies_us:
                raise _outdated_copy("The document with this ID or key has been deleted or changed")

    def check_end(self, rt: Runtime) -> None:
        """Raise `PageIsWritten` if a page has read something after the query had written it."""
        if self.are_current or not (self.copies_us or self.has_reads):
            return
        if not (self.written.isdisjoint(self.keys) and self.unread.isdisjoint(rt.view.past_reads)):
            raise PageIsWritten


def _committed_us(rt: Runtime, coll: int, doc_id: int) -> int | None:
    """Return the `ts` of a document without this query's writes, or None if it is missing."""
    rt.charge(READ_STEPS)
    found = rt.view.get(coll, doc_id, at=rt.view.before_writes_us)
    return None if found is None else found.ts


def _outdated_copy(change: str) -> QueryError:
    return QueryError(
        "outdated_page",
        f"{change} since the first page, and this page has values from before that. Nothing was "
        "written. Start again from the first page. A set of documents, or one that ends with its "
        "projection, avoids this error.",
    )


def outdated_guarded_page() -> QueryError:
    """Return the error for a page that `guards_access`, and may differ from its snapshot."""
    return QueryError(
        "outdated_page",
        "A function with a role has continued a cursor in a query that writes, and what the page "
        "or the query reads may have changed since the first page. Nothing was written. Continue "
        "from the last ID instead of a cursor.",
    )
