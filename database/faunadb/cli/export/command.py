"""The options and the output of `faunadb export`, which `kubectl fauna export` shares.

Note: `faunadb serve` imports this module, so the implementation is imported only when it runs.
"""

import signal
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from faunadb.cli.connection import Connection, connection_options
from faunadb.cli.options import option_group, store_access_options
from faunadb.cli.output import ProgressLine, echo, output_option, show_result
lazy from faunadb.backup.stores import cloud_store, object_store
lazy from faunadb.cli.export.source import ExportSource
lazy from faunadb.cli.export.writer import write_export
lazy from faunadb.server.process.log import Logger

if TYPE_CHECKING:
    from faunadb.cli.export.writer import Manifest

RETRY_S_MAX = 120.0  # for each request
export_options = option_group(
    click.argument("destination"),
    click.option("--gzip", "compress", is_flag=True, help="Compress the files of documents."),
    click.option("--no-children", is_flag=True, help="Leave out the child databases."),
    store_access_options,
    output_option,
)


@click.command()
@export_options
@connection_options
def export(**options: Any) -> None:
    """Write a database, with its schema, credentials and children, as of one point in time.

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
    no_children: bool,
    credentials_dir: Path | None,
    store_ca_file: Path | None,
) -> None:
    """Export a database and print a summary. Raises `click.ClickException`."""
    if not destination:
        raise click.UsageError("DESTINATION must not be empty")
    url = destination if "://" in destination else Path(destination).resolve().as_uri()
    progress = ProgressLine()
    log = Logger("text", "store").event

    def show(collection: str, documents: int, is_finished: bool) -> None:  # noqa: FBT001
        line = f"{documents:>13,}  {collection}" + ("" if is_finished else " ...")
        progress.show(line, is_final=is_finished)

    previous = signal.signal(signal.SIGTERM, signal.default_int_handler)  # removes the files
    try:
        store = cloud_store.open_store(url, credentials_dir, store_ca_file, log)
        with closing(ExportSource(connection, RETRY_S_MAX)) as source:
            source.discover_members()
            manifests = write_export(
                source, store, compress=compress, with_children=not no_children, on_progress=show
            )
    except object_store.InvalidStoreConfig as error:
        raise click.UsageError(f"DESTINATION {error}") from None
    except OSError as error:
        raise click.ClickException(f"cannot write the export: {error}") from None
    finally:
        signal.signal(signal.SIGTERM, previous)
        progress.close()
    _show_summary(destination, manifests)
    if not no_children and any(each.omitted_databases for each in manifests.values()):
        echo("Warning: Only the root secret can export the disabled databases.", err=True)


def _contents(manifest: Manifest) -> dict[str, Any]:
    counts = dict(manifest.document_counts)
    credentials = counts.pop("Credential")
    return {"snapshot_ts": manifest.snapshot_ts, "documents": counts, "credentials": credentials}


def _show_summary(destination: str, manifests: dict[str, Manifest]) -> None:
    contents = {path: _contents(manifest) for path, manifest in manifests.items()}
    lines = []
    for path, each in contents.items():
        subject = f"the child database {path}" if path else f"to {destination}"
        counts = each["documents"]
        lines.append(
            f"Exported {subject} as of {each['snapshot_ts']}. Collections: {len(counts):,}, "
            f"documents: {sum(counts.values()):,}, credentials: {each['credentials']:,}."
        )
    top = contents[""]
    omitted = [
        f"{path}/{name}".lstrip("/")
        for path, manifest in manifests.items()
        for name in manifest.omitted_databases
    ]
    result = {
        "destination": destination,
        "snapshot_ts": top["snapshot_ts"],
        "documents": top["documents"],
        "credentials": top["credentials"],
        "databases": {path: each for path, each in contents.items() if path},
        "omitted_databases": omitted,
    }
    show_result(result, *lines)
    if omitted:
        echo(f"These child databases were left out: {', '.join(omitted)}.")
    if any(each["credentials"] for each in contents.values()):
        echo("The export contains password hashes. Keep it private.")
