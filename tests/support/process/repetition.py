"""The repetition of read-only queries on one connection, for `test_repeated_queries.py`.

As a program, this has two modes. Both use the folder that `QUEUE_VARIABLE` names.

- With arguments, it is the `faunadb` command. A member saves each read-only query in the folder.
- Without arguments, it repeats the saved queries that it has not repeated before.
"""

import hashlib
import json
import os
import socket
import sys
from collections import Counter
from pathlib import Path
from typing import Any

TIMES = int(os.environ.get("QUERY_REPEATS", "1000"))
TIMEOUT_S = 120.0
QUEUE_VARIABLE = "REPEATED_QUERIES"
_SAVED_HEADERS = ("host", "authorization", "x-format", "x-typecheck", "x-performance-hints")


def repeat(headers: dict[str, str], body: str) -> int:
    """Send a query `TIMES` times, and return the status that all responses must have.

    Each request waits for the previous response, because the reads of a batch share one reader.
    An HTTP library would take more CPU time than the member.
    """
    head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    request = f"POST /query/1 HTTP/1.1\r\n{head}content-length: {len(body.encode())}\r\n\r\n{body}"
    host, port = headers["host"].split(":")
    statuses = Counter[int]()
    with (
        socket.create_connection((host, int(port)), TIMEOUT_S) as link,
        link.makefile("rb") as file,
    ):
        for number in range(1, TIMES + 1):
            link.sendall(request.encode())
            status_line, length = file.readline(), 0
            assert status_line, f"request {number} got no response: {body}"
            while line := file.readline().strip():
                if line.startswith(b"content-length:"):
                    length = int(line.split()[1])
            file.read(length)
            statuses[int(status_line.split()[1])] += 1
    assert 1 == len(statuses), (statuses, body)
    assert max(statuses) < 500, (statuses, body)
    return max(statuses)


def _run_command(queue: Path) -> None:
    # The other mode runs often, and starts faster without the product.
    from faunadb.cli.main import main  # noqa: PLC0415

    if sys.argv[1] in ("dev", "serve"):
        _save_queries(queue)
    main()


def _save_queries(queue: Path) -> None:
    from faunadb.api.endpoints.query import QueryEndpoint  # noqa: PLC0415
    from faunadb.node.leader.leader import Leader  # noqa: PLC0415

    reply, propose = QueryEndpoint.encode, Leader._propose_write
    written = set[bytes]()  # The statistics of a user omit the writes of functions with a role.

    def propose_and_note(self: Leader, write: Any, *arguments: Any, **options: Any) -> Any:
        written.add(write.query.kind.body)
        return propose(self, write, *arguments, **options)

    def reply_and_save(self: QueryEndpoint, request: Any, outcome: Any) -> Any:
        headers = {"host": "127.0.0.1:8443"}  # HTTP/2 has no such header.
        headers |= {key: value for key, value in request.headers.items() if key in _SAVED_HEADERS}
        saved = json.dumps([headers, request.body.decode()])
        path = queue / hashlib.sha256(saved.encode()).hexdigest()
        response = reply(self, request, outcome)
        is_new_read = not path.exists() and request.body not in written
        if is_new_read and is_repeatable(saved, json.loads(response.body)):
            path.write_text(saved)
            path.with_suffix(".due").touch()
        return response

    Leader._propose_write = propose_and_note  # type: ignore[method-assign]
    QueryEndpoint.encode = reply_and_save  # type: ignore[method-assign]


def is_repeatable(query: str, response: dict[str, Any]) -> bool:
    """Return whether a query has written nothing and checks no password, which is throttled."""
    has_password = any(call in query.lower() for call in ("login(", "verify("))
    return not has_password and 0 == response.get("stats", {}).get("write_ops")


if __name__ == "__main__":
    folder = Path(os.environ[QUEUE_VARIABLE])
    if sys.argv[1:]:
        _run_command(folder)
    else:
        for due in folder.glob("*.due"):
            repeat(*json.loads(due.with_suffix("").read_text()))
            due.rename(due.with_suffix(".done"))
