"""The snapshot of a resumed cursor, which the documents and sets of its page retain.

A page is read with `Runtime.base_at` set to the snapshot. Its values outlive that read, so `pinned`
gives them a `PageTime`, with which each later read of them is again a read of that page. It needs
the privileges of a cursor, and not `history_read` (safety rule 31 in `docs/internals/safety.md`).

A write that is computed from an earlier version would lose an update. `PageDocuments` therefore
records what the pages of a query have shown. If the query then fails, or writes to a collection
that they have read, `evaluate.run` starts it again. Its pages then select the same documents, but
show current versions. If a function with a role reads them (`PageTime.is_fixed`), that holds only
for the documents that no other query has changed.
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
from faunadb.fql.runtime.view import Document, View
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

    def is_fixed(self, rt: Runtime) -> bool:
        """Return whether the page hides the changes of others even from a query that writes it.

        The filter of a function with a role may be all that hides a document from a limited caller,
        and it has only accepted the version at the snapshot.
        """
        return bool(self.context.function_role) and rt.caller.role not in SERVER_ROLES

    def run[T](self, rt: Runtime, read: Callable[..., T], *args: Any) -> T:
        """Return `read(*args)`, as a part of reading the page."""
        saved = rt.at, rt.base_at, rt.past
        rt.at = rt.base_at = self.micros
        rt.past = self.past
        try:
            return read(*args)
        finally:
            rt.at, rt.base_at, rt.past = saved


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
        is_fixed = time.is_fixed(rt)
        if kind is Doc:
            rt.pages.keys.add(value.key)
        if kind is not Doc or is_fixed:
            rt.pages.copies_us = min(time.micros, rt.pages.copies_us or time.micros)
        if rt.pages.are_current and not is_fixed:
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

    - `keys` has the `Doc.key` of each document.
    - `copies_us` is the earliest snapshot of a page with any other value, which may come from any
      document of the collections that they read. A document of a fixed page counts as such a value.
    - `has_reads` is set once the query has read one of the documents.
    - `committed_us` caches `_committed_us` by `Doc.key`.
    - `are_current` is set for the second evaluation of the query.
    """

    are_current: bool
    keys: set[tuple[int, int | str]] = field(default_factory=set)
    copies_us: int | None = None
    has_reads: bool = False
    committed_us: dict[tuple[int, int | str], int | None] = field(default_factory=dict)

    def copied_us(self, view: View, coll: int) -> int | None:
        """Return the time of the values that may have been copied from a collection, if any."""
        return self.copies_us if coll in view.past_reads else None

    def check_write(self, view: View, doc: Doc, current: Document | None) -> None:
        """Raise `PageIsWritten` or `outdated_page` if a write of `doc` could lose an update."""
        has_values = (self.copies_us or self.has_reads) and doc.coll in view.past_reads
        if not self.are_current and (has_values or doc.key in self.keys):
            raise PageIsWritten
        if current is None or (copied_us := self.copied_us(view, doc.coll)) is None:
            return
        if (current.ts or _committed_us(view, doc.coll, doc.id) or 0) > copied_us:
            raise _outdated_page(f"The document with id {doc.id} has changed")

    def shows_present(self, rt: Runtime, doc: Doc, time: PageTime) -> bool:
        """Return whether to read `doc` without its `time`, so that it has this query's writes."""
        if not self.are_current or doc.coll not in rt.schema.collections or doc.id < 0:
            return False
        if doc.key not in self.committed_us:
            rt.charge(READ_STEPS)
            self.committed_us[doc.key] = _committed_us(rt.view, doc.coll, doc.id)
        return _is_unchanged(self.committed_us[doc.key], time.micros)

    def check_creation(self, rt: Runtime, coll: CollectionDefinition, new: Document) -> None:
        """Raise `outdated_page` if `new` could bring back a document from its copy in a page.

        That is one with the same ID or unique key, which an earlier query has deleted or changed.
        """
        view = rt.view
        if (copied_us := self.copied_us(view, coll.id)) is None:
            return
        rt.charge(READ_STEPS * (1 + len(coll.constraints)))
        for doc_id in view.former_holders(coll, new, copied_us):
            rt.charge(READ_STEPS)
            if not _is_unchanged(_committed_us(view, coll.id, doc_id), copied_us):
                raise _outdated_page("The document with this ID or key has been deleted or changed")


def _committed_us(view: View, coll: int, doc_id: int) -> int | None:
    """Return the `ts` of a document without this query's writes, or None if it is missing."""
    found = view.get(coll, doc_id, at=view.before_writes_us)
    return None if found is None else found.ts


def _is_unchanged(committed_us: int | None, since_us: int) -> bool:
    return committed_us is not None and committed_us <= since_us


def _outdated_page(change: str) -> QueryError:
    """Return the error for a write that is computed from the copies in a page."""
    return QueryError(
        "outdated_page",
        f"{change} since the first page, and this page has values from before that. Nothing was "
        "written. Start again from the first page. Unless a function with a role reads the page, "
        "a set of documents, or one that ends with its projection, avoids this error.",
    )
