"""The sequence of `faunadb bulk undo`, which sends a restored copy's documents to the original.

The server decides about each document (`fql/importing/undo.py`). Every request is safe to repeat.
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from typing import Any, get_args

import click
import msgspec

from faunadb.cli.cluster_client import RequestFailed, RequestRefused
from faunadb.cli.connection import Connection
from faunadb.cli.export.source import ExportSource
from faunadb.cli.importer.run import INCOMPLETE, LINE_BYTES_MAX
from faunadb.cli.importer.target import Target
from faunadb.cli.output import ProgressLine, echo, show_result
from faunadb.fql.fsl.to_definition import split_path
from faunadb.fql.importing.messages import PATH, RECORDS_MAX, UndoBatch, UndoOutcome, UndoResult
from faunadb.fql.importing.records import exported_id
from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.model.times import format_micros

_ORIGIN = """let db = Database.byName(name)
let restored = db?.restored
{ id: db?.global_id, source: restored?.source, source_us: restored?.source_ts.toMicros() }"""


@dataclass(frozen=True)
class UndoOptions:
    """The options of the command, which `command.py` describes."""

    collection: str
    copy: tuple[str, ...]
    fields: tuple[str, ...]
    dry_run: bool
    retry_s: int


def run_undo(connection: Connection, options: UndoOptions) -> int:
    """Fill the fields, print the report and return the exit status. Raises `RequestFailed`."""
    paths = list(dict.fromkeys(map(_field_path, options.fields)))
    counts = Counter(dict.fromkeys(get_args(UndoOutcome), 0))

    def send(filled: list[frozenset[int]], lines: list[bytes]) -> UndoResult:
        fields = list(zip(paths, filled, strict=True))
        header = UndoBatch(options.collection, copy_us, fields, options.dry_run)
        return target.post_json(PATH, b"\n".join([msgspec.json.encode(header), *lines]), UndoResult)

    def summary() -> str:
        return (
            f"{'Would fill' if options.dry_run else 'Filled'} {counts['filled']:,} of "
            f"{counts.total():,} documents in {options.collection}: "
        ) + ", ".join(f"{count:,} {name}" for name, count in counts.items() if name != "filled")

    with (
        closing(Target(connection, options.retry_s)) as target,
        closing(ExportSource(connection.in_database(options.copy), options.retry_s)) as copy,
        closing(ProgressLine()) as progress,
    ):
        target.discover_members()
        copy.discover_members()
        copy_us = _copy_time(target, connection.database, options.copy)
        migrations = send([frozenset()] * len(paths), []).migrations
        times = ", ".join(map(format_micros, sorted({ts for ts, _ in migrations})))
        echo(f"The copy is from {format_micros(copy_us)}, and the migration from {times}.")
        earlier = [target.accepted_ids(options.collection, series) for _, series in migrations]
        for lines in _pages(copy, options.collection):
            while batch := lines[:RECORDS_MAX]:
                first, last = exported_id(batch[0]) or 0, exported_id(batch[-1]) or 0
                filled = [ids[bisect_left(ids, first) : bisect_right(ids, last)] for ids in earlier]
                if len(batch[0]) <= LINE_BYTES_MAX:
                    outcomes = send(list(map(frozenset, filled)), batch).outcomes
                else:
                    outcomes = [(first, "refused", "it is too large for a request")]
                del lines[: len(outcomes)]
                for doc_id, outcome, text in outcomes:
                    counts[outcome] += 1
                    if text:
                        progress.close()
                        echo(f"{doc_id} {outcome}: {text}")
                progress.show(f"{summary()} ...")
    show_result({"dry_run": options.dry_run, "documents": counts}, f"{summary()}.")
    return INCOMPLETE if counts["refused"] else 0


def _field_path(text: str) -> tuple[str, ...]:
    try:
        path = split_path(text)
    except InvalidQuery:
        path = ()
    if not path or not all(isinstance(part, str) for part in path):
        raise click.UsageError(f"--field {text!r} is not a path such as .note or .address.zip")
    return tuple(map(str, path))


def _copy_time(client: Target, original: tuple[str, ...], copy: tuple[str, ...]) -> int:
    """Return the restored time of `copy`. Raises `RequestFailed` unless it is of `original`.

    The original may itself have been restored from the same source, for example by a move.
    """

    def origin(path: tuple[str, ...]) -> Any:
        return client.in_database(path[:-1]).query(_ORIGIN, {"name": path[-1]})["data"]

    if copy and original and copy != original:
        found, wanted = origin(copy), origin(original)
        if found["source"] and found["source"] in (wanted["id"], wanted["source"]):
            return int(found["source_us"])
    raise RequestFailed(
        f"--from-database {'/'.join(copy)!r} is not a restored copy of --database "
        f"{'/'.join(original)!r}. Create one with `backup restore-database`."
    )


def _pages(copy: ExportSource, collection: str) -> Iterator[list[bytes]]:
    """Yield the lines of the documents. The copy does not change, so any snapshot will do."""
    after = None
    while True:
        start = copy.start(None)
        found = next((each for each in start.collections if each.name == collection), None)
        if found is None:
            raise RequestFailed(f"the copy has no collection {collection!r}")
        try:
            for page in copy.pages(start.snapshot, found.id, after):
                if lines := page.splitlines():
                    after = exported_id(lines[-1])
                    yield from [lines] if len(page) <= LINE_BYTES_MAX else [lines[:-1], lines[-1:]]
        except RequestRefused as error:
            if error.code != "snapshot_gone":
                raise
        else:
            return
