"""The log entries for the queries that have stalled the event loop (`node/overload/stalls.py`).

An entry has no values: the query appears as its shape. There are few entries, because each stall
moves its callers off the event loop.
"""

import asyncio

from faunadb.fql.wire.query_shape import query_name, query_text, text_shape
from faunadb.node.overload.stalls import MOVED_S, Stall
from faunadb.node.state.callers import Callers
from faunadb.server.process.log import Logger


def log_stall_soon(logger: Logger, callers: Callers, stall: Stall) -> None:
    """Log a stall after the current batch, because finding its caller reads the state."""
    asyncio.get_running_loop().call_soon(_log_stall, logger, callers, stall)


def _log_stall(logger: Logger, callers: Callers, stall: Stall) -> None:
    query = stall.query
    database, secret = callers.locate(query.caller)
    claim = query.caller.claim
    assert claim is not None, "the root secret causes no stall"
    text, is_complete = query_text(query.kind.body)
    fields = {
        "cpu_s": round(stall.cpu_s, 3),
        "moved": stall.moved.value,
        "database": database,
        claim.kind: None if secret is None else str(secret.id),
        "source": query.source,
        "query_name": query_name(text),
        "query": query.kind.label or text_shape(text, is_complete=is_complete),
        "message": f"the moved callers use only worker processes for {MOVED_S / 60:.0f} minutes",
    }
    logger.query_warning("query_stalled_member", {k: v for k, v in fields.items() if v})
