"""The options and the output of `faunadb export`, which `kubectl fauna export` shares.

Note: `faunadb serve` imports this module, so the implementation is imported only when it runs.
"""

import signal
import sys
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import click

from faunadb.cli.connection import Connection, connection_options
from faunadb.cli.options import option_group, store_access_options

RETRY_S_MAX = 120.0  # for each request
LIVE_INTERVAL_S, LOG_INTERVAL_S = 0.1, 5.0
export_options = option_group(
    click.argument("destination"),
    click.option("--gzip", "compress", is_flag=True, help="Compress the files of documents."),
    store_access_options,
)


@click.command()
@export_options
@connection_options
def export(**options: Any) -> None:
    """Write one database, with its schema and credentials, as of one point in time.

    DESTINATION is an empty or new folder, or a URL such as s3://bucket/prefix, gs://bucket/prefix
    or az://container/prefix?account=name. `faunadb import` reads the result. The database stays
    available for reads and writes. Requires an admin secret.
    """
    run_export(**options)


def run_export(
    connection: Connection,
    destination: str,
    *,
    compress: bool,
    credentials_dir: Path | None,
    store_ca_file: Path | None,
) -> None:
    """Export a database and print a summary. Raises `click.ClickException`."""
    from faunadb.backup import object_store  # noqa: PLC0415 - see the module's note
    from faunadb.cli.export.source import ExportSource  # noqa: PLC0415
    from faunadb.cli.export.writer import write_export  # noqa: PLC0415

    if not destination:
        raise click.UsageError("DESTINATION must not be empty")
    url = destination if "://" in destination else Path(destination).resolve().as_uri()
    progress = _Progress()
    previous = signal.signal(signal.SIGTERM, signal.default_int_handler)  # removes the files
    try:
        store = object_store.open_store(url, credentials_dir, store_ca_file)
        with closing(ExportSource(connection, RETRY_S_MAX)) as source:
            source.discover_members()
            manifest = write_export(source, store, compress=compress, on_progress=progress.update)
    except object_store.InvalidStoreConfig as error:
        raise click.UsageError(f"DESTINATION {error}") from None
    except OSError as error:
        raise click.ClickException(f"cannot write the export: {error}") from None
    finally:
        signal.signal(signal.SIGTERM, previous)
        progress.clear()
    counts = dict(manifest.document_counts)
    credentials = counts.pop("Credential")
    click.echo(
        f"Exported to {destination} as of {manifest.snapshot_ts}. Collections: {len(counts):,}, "
        f"documents: {sum(counts.values()):,}, credentials: {credentials:,}."
    )
    if credentials:
        click.echo("The export contains password hashes. Keep it private.")


class _Progress:
    """Reports on standard error: a live line on a terminal, and otherwise a line every 5 s."""

    def __init__(self) -> None:
        self._is_live = sys.stderr.isatty()
        self._shown_s = time.monotonic()

    def update(self, collection: str, documents: int, is_finished: bool) -> None:  # noqa: FBT001
        interval_s = LIVE_INTERVAL_S if self._is_live else LOG_INTERVAL_S
        if is_finished or time.monotonic() - self._shown_s >= interval_s:
            self._shown_s = time.monotonic()
            self.clear()
            line = f"{documents:>13,}  {collection}" + ("" if is_finished else " ...")
            click.echo(line, nl=is_finished or not self._is_live, err=True)

    def clear(self) -> None:
        if self._is_live:
            click.echo("\r\x1b[K", nl=False, err=True)
