"""The options and help text of `faunadb import`, which `kubectl fauna import` shares.

Note: `faunadb serve` imports this module, so the implementation is imported only when it runs.
"""

import sys
from dataclasses import replace
from pathlib import Path
from typing import Any, NoReturn

import click

from faunadb.cli.connection import Connection, connection_options
from faunadb.cli.options import option_group, retry_option, store_access_options, typed
from faunadb.cli.output import output_option
from faunadb.server.process.memory import configure_collector
lazy from faunadb.cli.importer.choices import Choices
lazy from faunadb.cli.importer.run import Options, run_import


def _or_empty(_context: click.Context, _option: click.Parameter, value: str | None) -> str:
    return value or ""


import_options = option_group(
    click.argument("source"),
    click.option(
        "--collection",
        default="",
        metavar="NAME",
        help="Load plain CSV, JSON or JSON Lines files into this collection, which is created if "
        "it does not exist. Defaults and constraints apply to their rows.",
    ),
    click.option(
        "--type",
        "types",
        multiple=True,
        metavar="COLLECTION.FIELD=TYPE",
        help="Convert a field to String, Number, Int, Long, Double, Boolean, Time, Date or "
        "Ref<COLLECTION>. With --collection, FIELD=TYPE is enough. Can be repeated.",
    ),
    click.option(
        "--missing",
        multiple=True,
        metavar="TEXT",
        help="A CSV cell that stands for a missing value in every column. Can be repeated.",
    ),
    click.option(
        "--decimal",
        type=click.Choice([".", ","]),
        callback=_or_empty,
        help="Decimal mark of numbers. The other character then separates thousands. Default: "
        "the one that the file shows.",
    ),
    click.option(
        "--date-order",
        type=click.Choice(["dmy", "mdy", "ymd"]),
        callback=_or_empty,
        help="Order of day, month and year in dates such as 01/02/2024. Default: the one that the "
        "file shows.",
    ),
    click.option(
        "--time-zone",
        default="",
        metavar="NAME",
        help="Zone of times without an offset, such as Europe/Paris. Default: UTC.",
    ),
    click.option(
        "--time-format",
        default="",
        metavar="FORMAT",
        help="Notation of times or dates, such as '%d/%m/%Y %H:%M'. For Unix times, pass seconds, "
        "milliseconds or microseconds, and name the fields with --type.",
    ),
    click.option(
        "--encoding",
        default="",
        metavar="NAME",
        help="Encoding of the data files, such as cp1252 or shift_jis. Default: UTF-8, or the "
        "one that a byte order mark names.",
    ),
    click.option(
        "--delimiter",
        default="",
        metavar="CHARACTER",
        callback=lambda _context, _option, text: "\t" if text in ("tab", "\\t") else text,
        help="Character between the cells of a CSV file, or tab. Default: detected.",
    ),
    click.option(
        "--header-line",
        type=click.IntRange(1),
        metavar="NUMBER",
        callback=lambda _context, _option, number: number or 0,
        help="Line of a CSV file that names the columns. The lines above it are skipped. Default: "
        "the first one that is not a title.",
    ),
    click.option(
        "--schema",
        default="",
        metavar="FOLDER|URL",
        help="Location of the .fsl files. Default: those in SOURCE.",
    ),
    click.option("--no-schema", is_flag=True, help="Ignore the .fsl files in SOURCE."),
    click.option(
        "--allow-access",
        is_flag=True,
        help="Create roles and access providers even if they apply to existing data, identities "
        "or keys, and credentials even if the database has been in use. Also approve functions "
        "whose writer the export does not record.",
    ),
    click.option(
        "--trust-ids",
        is_flag=True,
        help="Import references to an ID even if the document that has it differs from its record.",
    ),
    click.option(
        "--dry-run", is_flag=True, help="Check the schema and every record, but write nothing."
    ),
    click.option(
        "--write-schema",
        type=click.Path(dir_okay=False, path_type=Path),
        metavar="FILE",
        help="Do a dry run, and save a definition of each collection's fields in this new .fsl "
        "file. If you import with it, queries with a misspelled field are refused.",
    ),
    click.option(
        "--rejects",
        type=click.Path(dir_okay=False, path_type=Path),
        default="import-rejects.jsonl",
        show_default=True,
        help="File for the records that cannot be imported. It is written only if there are any.",
    ),
    click.option(
        "--import-id",
        default="",
        metavar="NAME",
        help="Name under which the database remembers the progress for 30 days. Pass a new one to "
        "load the same files again instead of resuming.",
    ),
    click.option(
        "--concurrency",
        type=click.IntRange(1, 32),
        default=4,
        show_default=True,
        help="Number of batches in flight. Use 1 to leave more capacity to other clients.",
    ),
    retry_option,
    store_access_options,
    output_option,
)


def run(connection: Connection, values: dict[str, Any]) -> NoReturn:
    """Import with the values of `import_options`, and exit."""
    options = typed(Options, values | {"choices": typed(Choices, values)})
    if options.schema and options.no_schema:
        raise click.UsageError("--schema and --no-schema are mutually exclusive")
    if (path := options.write_schema) is not None:
        if path.exists():
            raise click.UsageError(f"--write-schema {path} exists. Remove it, or name a new file.")
        options = replace(options, dry_run=True)
    sys.exit(run_import(connection, options))


@click.command("import")
@import_options
@connection_options
def import_(connection: Connection, **options: Any) -> None:
    """Load a Fauna or MongoDB export, or plain CSV or JSON files, into a database.

    SOURCE is a folder, a file, a zip or tar archive, or an object store URL such as
    s3://BUCKET/PREFIX?region=REGION. The format is detected. An admin secret is required. If the
    import is interrupted, run the same command again to resume it.

    The exit status is 0 if everything was imported, 3 if records were rejected, are missing or
    violate a unique constraint, and 1 if the import did not finish.
    """
    configure_collector()
    run(connection, options)
