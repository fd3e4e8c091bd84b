"""A driver: a process that operates one client library on behalf of a test.

The driver reads one JSON request per line of its standard input, and writes one reply per line.
It exits at the end of its input. The field `op` selects the operation:

    connect   endpoints, secret_file, timeout_ms
                                              closes the previous client and its subscriptions
    derive    secret                          continues with a client for another secret
    together  query, count                    runs a query concurrently, and replies with value
    query     query, save?                    replies with value, txn_ts and attempts
    paginate  query                           replies with value, a list of pages
    feed      source, cursor?, page_size?     replies with value, a list of events, and cursor
    stream    name, source                    opens an event stream
    live      name, query                     opens a live query
    next      name                            replies with value, and txn_ts for a live query

A query is `{"text": "User.byId(${id})", "values": {"id": VALUE}}`. A value is `{"json": ANY}`,
`{"query": QUERY}` or `{"saved": NAME}`. With `save`, the driver keeps the decoded result under that
name, and replies with the value null. `source` is the name of a saved event source. An event is
`{"type": ..., "data": ...}`.

The reply to a failed operation has `error`, which is `query`, `unauthorized`, `unavailable` or
`outcome_unknown`. The first also has the server's `code`, the argument of `abort`, and
`retry_after` in seconds.
"""

import json
import select
import subprocess
from collections.abc import Sequence
from typing import Any

from support.process.cluster import DIE_WITH_PARENT

REPLY_S_MAX = 150.0  # only detects a hang


class Driver:
    """The process of a driver. A request starts it if it is not running."""

    def __init__(self, command: Sequence[str]) -> None:
        self._command = command
        self._process: subprocess.Popen[bytes] | None = None

    def request(self, op: str, **fields: Any) -> dict[str, Any]:
        """Perform an operation and return the reply."""
        if self._process is None:
            self._process = subprocess.Popen(
                [*DIE_WITH_PARENT, *self._command], stdin=subprocess.PIPE, stdout=subprocess.PIPE
            )
        requests, replies = self._process.stdin, self._process.stdout
        assert requests is not None
        assert replies is not None
        requests.write(json.dumps({"op": op, **fields}).encode() + b"\n")
        requests.flush()
        line = replies.readline() if select.select([replies], [], [], REPLY_S_MAX)[0] else b""
        if not line:
            self.stop()
            raise AssertionError(f"the driver did not reply to {op} {fields}")
        reply: dict[str, Any] = json.loads(line)
        return reply

    def stop(self) -> None:
        process, self._process = self._process, None
        if process is not None:
            with process:
                process.kill()
