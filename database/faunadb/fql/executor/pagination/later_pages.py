"""The page that a cursor points to. `runtime/page_time.py` describes the times of its values."""

from dataclasses import replace
from functools import partial
from typing import Any

from faunadb.fql.executor.consumers import read_all
from faunadb.fql.executor.index_lookup import authorize_list
from faunadb.fql.executor.member_access import is_null
from faunadb.fql.executor.pagination.cursors import DecodedCursor, encode_cursor, page_time
from faunadb.fql.executor.pagination.pages import Page, page
from faunadb.fql.executor.search import SearchSet
from faunadb.fql.executor.sets import ArraySet, IndexSet, MapSet, parts_of
from faunadb.fql.runtime.page_time import (
    PageDocuments,
    PageTime,
    guards_access,
    outdated_guarded_page,
    pinned,
)
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc, SetValue


def page_object(
    rt: Runtime, source: SetValue, size: int, previous: DecodedCursor | None
) -> dict[str, Any]:
    """Read one page as an object with `data` and, unless it is the last page, `after`."""
    position = previous.position if previous else None
    items, after = page(rt, source, size, position)
    if after is None:
        return {"data": items}
    cursor = encode_cursor(rt, source, after, size, is_first=position is None, previous=previous)
    return {"data": items, "after": cursor}


def resume(rt: Runtime, cursor: DecodedCursor, size: int) -> dict[str, Any]:
    """Return the result of `page_object` at the snapshot of a cursor."""
    source = cursor.source
    _check_index_privileges(rt, source)
    time = page_time(rt, cursor.snapshot, cursor.privileges)
    if time is None:
        return page_object(rt, source, size, cursor)
    if rt.may_write:
        rt.pages = rt.pages or PageDocuments(are_current=False)
        for coll in cursor.copied:
            rt.view.past_reads[coll] = min(time.micros, rt.view.past_reads.get(coll, time.micros))
    items, after = _page_at(rt, time, source, size, cursor)
    if after is None:
        return {"data": items}
    encode = partial(encode_cursor, rt, source, after, size, previous=cursor)
    return {"data": items, "after": time.run(rt, encode)}


def _page_at(
    rt: Runtime, time: PageTime, source: SetValue, size: int, cursor: DecodedCursor
) -> Page:
    """Read a page. In a query that may write, the last projections are applied to its documents."""
    are_current = rt.pages is not None and rt.pages.are_current
    if rt.pages is not None and type(source) is MapSet:
        items, after = _page_at(rt, time, source.source, size, cursor)
        mapped = replace(source, source=ArraySet(items))
        if are_current:
            return read_all(rt, mapped), after
        return pinned(rt, time.run(rt, read_all, rt, mapped), time), after
    items, after = time.run(rt, page, rt, source, size, cursor.position)
    if rt.pages is not None and are_current and guards_access(rt, time.context):
        # The same read of the present adds all that selects the page to the read set.
        rt.pages.guarded_us = min(time.micros, rt.pages.guarded_us or time.micros)
        present = PageTime(rt.view.before_writes_us, time.context, time.past)
        current, _ = present.run(rt, page, rt, source, size, cursor.position)
        if cursor.is_frozen or _documents(current) != _documents(items):
            raise outdated_guarded_page()
    items = pinned(rt, items, time)
    if are_current:
        items = [item for item in items if type(item) is not Doc or not is_null(rt, item)]
    return items, after


def _documents(items: list[Any]) -> list[Doc]:
    return [item for item in items if type(item) is Doc]


def _check_index_privileges(rt: Runtime, source: SetValue) -> None:
    """Raise `permission_denied` as an index lookup would, because a cursor grants no access."""
    if isinstance(source, IndexSet | SearchSet):
        authorize_list(rt, source.coll)
    for part in parts_of(source).values():
        _check_index_privileges(rt, part)
