"""Iteration over the pages of a set and of an event feed."""

from collections.abc import Mapping
from functools import partial
from typing import Any

from fauna_client.session import Session
from fauna_client.steps import Emit, Iteration, Request
from fauna_client.template import Template
from fauna_client.values import Document, EventSource, FeedPage, Page, SetCursor


def set_pages(
    session: Session, start: str | Template | Page | SetCursor, arguments: Mapping[str, Any]
) -> Iteration:
    """Emit each `Page` of a set. `start` is a query, or a set from an earlier result."""
    value: Any = start
    if isinstance(start, str | Template):
        value = (yield Request(partial(session.query, start, arguments))).value
    if isinstance(value, SetCursor):
        after: str | None = value.cursor
    else:
        page = _as_page(value)
        after = page.after
        yield Emit(page)
    while after is not None:
        result = yield Request(partial(session.query, "Set.paginate(after)", {"after": after}))
        page = _as_page(result.value)
        after = page.after
        yield Emit(page)


def feed_pages(
    session: Session,
    source: str | Template | EventSource,
    start: Mapping[str, Any],
    page_size: int | None,
) -> Iteration:
    """Emit each `FeedPage` up to the present. `start` is a result of `start_position`."""
    request: dict[str, Any] = {"token": (yield from source_token(session, source))}
    if page_size is not None:
        request["page_size"] = page_size
    while True:
        page: FeedPage = yield Request(partial(session.feed_page, {**request, **start}))
        yield Emit(page)
        if page.error is not None:
            raise page.error
        if not page.has_next:
            return
        start = {"cursor": page.cursor}


def start_position(cursor: str | None, start_ts: int | None) -> dict[str, Any]:
    """Return the fields of a request that select the start of a feed or stream."""
    if cursor is not None and start_ts is not None:
        raise ValueError("pass either cursor or start_ts, not both")
    if cursor is not None:
        return {"cursor": cursor}
    return {} if start_ts is None else {"start_ts": start_ts}


def source_token(session: Session, source: str | Template | EventSource) -> Iteration[str]:
    """Return the token of an event source, or of the event source that a query returns."""
    value: Any = source
    if not isinstance(source, EventSource):
        value = (yield Request(partial(session.query, source, {}))).value
    if not isinstance(value, EventSource):
        raise TypeError(
            f"the query must return an event source, not {type(value).__name__}; "
            "call eventSource() or eventsOn() on the set"
        )
    return value.token


def _as_page(value: Any) -> Page:
    """Return `value` as a `Page`. Also accepts the plain object that `Set.paginate` returns."""
    match value:
        case Page():
            return value
        case Document():
            pass  # It may have a field named `data`.
        case {"data": list(data), "after": str(after)}:
            return Page(data, after)
        case {"data": list(data)}:
            return Page(data)
    raise TypeError(f"a paginated query must return a set, not {type(value).__name__}")
