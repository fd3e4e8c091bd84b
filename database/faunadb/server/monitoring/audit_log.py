"""The writer of the audit entries of committed transactions."""

import asyncio
from collections import deque
from collections.abc import Iterator

from faunadb.api.ports import Audit
from faunadb.node.audit import AuditEntry, audit_entries
from faunadb.raft.entries import Entry

STEP_LINES_MAX = 500  # takes about 10 ms


class AuditWriter:
    """Writes entries in log order. Those of a very large transaction take several steps."""

    def __init__(self, audit: Audit) -> None:
        self._audit = audit
        self._unwritten: deque[Iterator[AuditEntry]] = deque()

    def committed(self, entry: Entry) -> None:
        """Write the changes of an audited log entry, at once unless there are many."""
        self._unwritten.append(audit_entries(entry))
        if len(self._unwritten) == 1:
            self._write_step()

    def close(self) -> None:
        """Write everything that remains."""
        while self._unwritten:
            for line in self._unwritten.popleft():
                self._audit(*line)

    def _write_step(self) -> None:
        for _ in range(STEP_LINES_MAX):
            if not self._unwritten:
                return
            if (line := next(self._unwritten[0], None)) is None:
                self._unwritten.popleft()
            else:
                self._audit(*line)
        if self._unwritten:
            asyncio.get_running_loop().call_soon(self._write_step)
