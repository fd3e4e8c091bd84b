"""The writer of the audit entries of committed transactions."""

import asyncio
from collections import Counter, deque
from collections.abc import Iterator
from typing import Any

from faunadb.api.ports import Audit
from faunadb.node.audit import SUMMARY, AuditEntry, audit_entries
from faunadb.raft.entries import Entry

STEP_LINES_MAX = 500  # takes about 10 ms
SUMMARY_INTERVAL_S = 10.0


class AuditWriter:
    """Writes entries in log order. Those of a very large transaction take several steps.

    The summaries of one database are added up, and written once in `SUMMARY_INTERVAL_S`.
    """

    def __init__(self, audit: Audit) -> None:
        self._audit = audit
        self._unwritten: deque[Iterator[AuditEntry]] = deque()
        self._summaries: dict[str, dict[str, Any]] = {}  # by database

    def committed(self, entry: Entry) -> None:
        """Write the changes of an audited log entry, at once unless there are many."""
        self._unwritten.append(audit_entries(entry))
        if len(self._unwritten) == 1:
            self._write_step()

    def close(self) -> None:
        """Write everything that remains."""
        while self._unwritten:
            for line in self._unwritten.popleft():
                self._write(*line)
        self._write_summaries()

    def _write(self, action: str, fields: dict[str, Any]) -> None:
        if action != SUMMARY:
            self._audit(action, fields)
            return
        total = self._summaries.setdefault(fields["database"], {**fields, "counts": Counter()})
        total["counts"].update(fields["counts"])
        total["last_id"] = fields["id"]

    def _write_summaries(self) -> None:
        summaries = self._summaries
        self._summaries = {}
        for fields in summaries.values():
            self._audit(SUMMARY, fields)

    def _write_step(self) -> None:
        had_summaries = bool(self._summaries)
        for _ in range(STEP_LINES_MAX):
            if not self._unwritten:
                break
            if (line := next(self._unwritten[0], None)) is None:
                self._unwritten.popleft()
            else:
                self._write(*line)
        if self._summaries and not had_summaries:
            asyncio.get_running_loop().call_later(SUMMARY_INTERVAL_S, self._write_summaries)
        if self._unwritten:
            asyncio.get_running_loop().call_soon(self._write_step)
