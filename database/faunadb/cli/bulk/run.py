"""The sequence of a bulk change: the check of its code, its batches and the summary.

The server keeps the position (`fql/bulk.py`), so every request is safe to repeat.
"""

import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass

import msgspec

from faunadb.cli.cluster_client import ClusterClient, RequestFailed, RequestRefused, decode_response
from faunadb.cli.connection import Connection
from faunadb.cli.output import ProgressLine, echo, show_result
from faunadb.errors import InvalidRequest
from faunadb.fql.runtime.names import is_identifier
from faunadb.fql.wire.bulk import (
    PATH,
    RUN_ENDED,
    SHARE_HEADER,
    BulkChange,
    BulkProgress,
    BulkRequest,
    Step,
)
from faunadb.model.times import format_micros
from faunadb.node.overload.pacer import pause_for_share_s

PAUSE_S_MAX = 10.0  # The time of a batch can include a failover.
_FORMS = "Write --where like '.total > 10', and --set like '{ total: doc.total + 1 }'."
_UNSEEN = (
    " A dry run tries each batch without the changes of the earlier ones. If this failure depends "
    "on them, as a unique constraint can, it may not occur in a real run."
)


@dataclass(frozen=True)
class Options:
    """The options of the command, which `command.py` describes. `fields` is None to delete."""

    collection: str
    where: str
    dry_run: bool
    restart: bool
    batch_size: int
    retry_s: int
    fields: str | None = None


def run_bulk(connection: Connection, options: Options) -> None:
    """Apply the change and print a summary. Raises `RequestFailed`."""
    with closing(_Run(connection, options)) as run, closing(ProgressLine()) as line:
        run.discover_members()
        run.check_code()
        if options.restart:
            run.end(None)
        progress = run.begin()
        if progress.examined:
            started = format_micros(progress.started_us)
            echo(f"Resuming the run of {started}: {run.summary(progress)}", err=True)
        try:
            while progress.next_id is not None:
                time.sleep(run.pause_s)
                progress = run.batch(progress)
                note = ", slowed because the cluster is busy" if run.pause_s else ""
                line.show(f"{run.summary(progress)}{note} ...")
        except KeyboardInterrupt:
            line.close()
            if not options.dry_run:
                echo(f"Interrupted. The finished batches are applied. {run.advice}", err=True)
            raise
        line.close()
        counts = {"examined": progress.examined, "changed": progress.changed}
        show_result({"dry_run": options.dry_run, **counts}, f"{run.summary(progress)}.")
        if not options.dry_run:
            run.advice = "The change is complete. Repeating the command could apply it again."
            run.end(progress)  # Only now does the same command start a new run.


class _Run(ClusterClient):
    """The requests of one bulk change. The next batch should wait for `pause_s`."""

    advice = "Run the same command again to resume."

    def __init__(self, connection: Connection, options: Options) -> None:
        super().__init__(connection, options.retry_s)
        self._options = options
        self._size = options.batch_size
        self.pause_s = 0.0
        if options.restart:
            self.advice = "Run the same command without --restart to resume."
        call = "delete()" if options.fields is None else f"update(\n{options.fields.strip()}\n)"
        where = options.where.strip() or "_ => true"
        self._change = BulkChange(options.collection, where, f"doc => doc.{call}")

    def check_code(self) -> None:
        """Have the code parsed and type checked, so that a misspelled field selects nothing."""
        change = self._change
        name = self._change.collection
        coll = name if is_identifier(name) else f"Collection({msgspec.json.encode(name).decode()})"
        query = f"if (false) {coll}.where(\n{change.where}\n).forEach({change.action})"
        try:
            self.post("/query/1", msgspec.json.encode({"query": query}), typecheck=True)
        except RequestRefused as error:
            reason = f"{error.summary}\n{_FORMS}" if error.summary else error.message
            raise RequestFailed(f"nothing was changed: {reason}") from None

    def begin(self) -> BulkProgress:
        return self.post_json(PATH, self._body("begin", None), BulkProgress)

    def batch(self, progress: BulkProgress) -> BulkProgress:
        """Apply the next batch. One that exceeds a limit is tried again with fewer documents."""
        bodies = self._shrinking_batches(progress)
        while True:
            began_s = time.monotonic()
            try:
                response = self.post(PATH, bodies)
            except RequestRefused as error:
                if error.code != InvalidRequest.code or self._size == 1:
                    raise self._failure(error, progress) from None
            else:
                self._size = min(2 * self._size, self._options.batch_size)
                share = float(response.headers.get(SHARE_HEADER, 1))
                self._plan_pause(time.monotonic() - began_s, share)
                return decode_response(response, BulkProgress)

    def _plan_pause(self, work_s: float, share: float) -> None:
        """Yield to the queries of a busy cluster. A deletion frees space, so it does not yield."""
        if self._options.fields is not None:
            self.pause_s = min(PAUSE_S_MAX, pause_for_share_s(work_s, share))

    def _shrinking_batches(self, progress: BulkProgress) -> Iterator[bytes]:
        """Halve the batch after any failure, such as a timeout or a lack of disk space for it."""
        while True:
            yield self._body("batch", progress)
            self._size = max(1, self._size // 2)

    def _failure(self, error: RequestRefused, progress: BulkProgress) -> RequestFailed:
        if error.code == RUN_ENDED:
            return RequestFailed(
                f"{error.message} Check the output of that command. Repeating this one could "
                "apply the change a second time."
            )
        if self._options.dry_run:
            outcome = f"Nothing was changed. {self.summary(progress)} before this batch."
            return RequestFailed(f"{error.message}\n{outcome}{_UNSEEN if progress.changed else ''}")
        return RequestFailed(
            f"{error.message}\nThis batch was not applied. {self.summary(progress)} before it. "
            f"Remove the cause first. {self.advice} With another --where or --set, the change "
            "starts again at the first document."
        )

    def end(self, progress: BulkProgress | None) -> None:
        self.post(PATH, self._body("end", progress))

    def summary(self, progress: BulkProgress) -> str:
        options = self._options
        verb = "delete" if options.fields is None else "update"
        outcome = f"Would {verb}" if options.dry_run else f"{verb.capitalize()}d"
        counts = f"{progress.changed:,} of {progress.examined:,}"
        return f"{outcome} {counts} documents in {options.collection}"

    def _body(self, step: Step, progress: BulkProgress | None) -> bytes:
        request = BulkRequest(self._change, step, progress, self._size, self._options.dry_run)
        return msgspec.json.encode(request)
