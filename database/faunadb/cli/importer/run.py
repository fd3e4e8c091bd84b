"""The sequence of an import: the schema, the batches of every file, and the verification.

Each child database of an export is then created and imported in the same way.

Invariant: the batches of a file depend only on its content. Every run therefore sends the same
batches, which is how the server recognizes those that it has already applied.
"""

import hashlib
import posixpath
import re
from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from threading import Lock

import click
import msgspec

from faunadb.cli.cluster_client import RequestRefused
from faunadb.cli.connection import Connection
from faunadb.cli.importer.choices import Choices
from faunadb.cli.importer.dry_run import check_batch
from faunadb.cli.importer.errors import ImportFailed
from faunadb.cli.importer.fields import FieldSurvey
from faunadb.cli.importer.modes import ModeImport
from faunadb.cli.importer.readings import Reading, find_reading
from faunadb.cli.importer.references import field_warnings
from faunadb.cli.importer.report import RejectsFile, Report
from faunadb.cli.importer.sources.archives import unpacked
from faunadb.cli.importer.sources.contents import (
    DataFile,
    Source,
    read_plain,
    read_schema,
)
from faunadb.cli.importer.sources.databases import read_databases
from faunadb.cli.importer.sources.files import list_files
from faunadb.cli.importer.sources.formats import RecordReader
from faunadb.cli.importer.sources.splitting import Line
from faunadb.cli.importer.target import Target
from faunadb.cli.output import ProgressLine, echo, show_result
from faunadb.fql.fsl.files import InvalidSchemaFiles, parse_files
from faunadb.fql.importing.access import presumed_writers
from faunadb.fql.importing.messages import (
    CREDENTIALS,
    FILE_CHANGED,
    RECORDS_MAX,
    BatchImport,
    BatchResult,
    ConvertedImport,
    InvalidRecord,
    Notation,
    RestrictedSchemaImport,
    SchemaImport,
    SchemaResult,
    Writer,
)
from faunadb.fql.importing.migrated import dropped_fields
from faunadb.fql.importing.records import RecordDecoder, exported_id, references_in
from faunadb.fql.importing.schema import access_rules
from faunadb.fql.wire.exports import DatabaseDefinition
from faunadb.model.schema import SystemCollection
from faunadb.model.times import parse_time
from faunadb.model.values import Ref

BATCH_BYTES_MAX = 1024 * 1024  # A larger record is a batch of its own.
LINE_BYTES_MAX = 8 * 1024 * 1024 - 64 * 1024  # The limit of a request, less room for the header.
SURVEYED_PER_BATCH = 20  # after the first batch of a Fauna export, or of rows with fixed types
INCOMPLETE = 3  # The exit status if the summary has a problem, such as a rejected record.
_NUMBERS = re.compile(rb"[0-9]{1,19}")
_UNKNOWN_WRITERS = (
    "The export does not record who wrote its functions, so new ones count as not written by an "
    "admin, and may be denied access that they had. Review them, and approve them as an admin with "
    "`Function.all().forEach(f => f.update({ body: f.body }))`. An import with --allow-access "
    "approves the functions that it creates."
)
_LOGINS_REJECTED = (
    "The database has been in use, so the credentials that it lacks would be rejected. To import "
    "them, pass --allow-access."
)


@dataclass(frozen=True)
class Options:
    """The options of the command, which `command.py` describes."""

    source: str
    choices: Choices
    schema: str
    no_schema: bool
    allow_access: bool
    trust_ids: bool
    dry_run: bool
    write_schema: Path | None
    rejects: Path
    import_id: str
    concurrency: int
    retry_s: int
    credentials_dir: Path | None
    store_ca_file: Path | None


@dataclass(frozen=True)
class _Batch:
    """Records to send, records that are already rejected, and the bytes read when they end."""

    data: DataFile
    accepted: Sequence[int]  # the IDs that earlier imports of the file have accepted, ascending
    first: int  # the number of records that earlier batches of the file have sent
    lines: list[Line]
    unusable: list[Line]
    done_bytes: int


_Outcomes = list[tuple[Sequence[Line], BatchResult]]


def run_import(connection: Connection, options: Options) -> int:
    """Import, print the summary and return the exit status. Raises `ImportFailed`."""
    with ExitStack() as resources:
        source = _read_source(options, resources)
        target = resources.enter_context(closing(Target(connection, options.retry_s)))
        report = Report(RejectsFile(options.rejects, resources), source, is_dry_run=options.dry_run)
        target.discover_members()
        report.databases = _import_tree(target, options, source, report, "")
    show_result(report.result(), *report.summary())
    if options.write_schema is not None:
        _write_schema(options.write_schema, report)
    return 0 if report.is_complete else INCOMPLETE


def _import_tree(
    target: Target, options: Options, source: Source, report: Report, path: str
) -> dict[str, Report]:
    """Import a database and its descendants, and return the reports of the latter by path."""
    with _naming_database(path):
        mode = ModeImport(target, source, options.import_id, is_dry_run=options.dry_run)
        if not mode.is_closed:
            _import_database(target, options, source, report)
    descendants: dict[str, Report] = {}
    if not mode.is_closed:
        for_children = replace(options, choices=replace(options.choices, types=()))
        descendants = dict(_import_children(target, for_children, source, report.rejects, path))
    is_complete = not any(each.has_problems for each in (report, *descendants.values()))
    with _naming_database(path):
        mode.finish(report, is_complete=is_complete)
    return descendants


@contextmanager
def _naming_database(path: str) -> Iterator[None]:
    """Add the path of a child database to the message of a failure."""
    try:
        yield
    except click.ClickException as error:
        if not path:
            raise
        raise ImportFailed(
            f"the import stopped at the child database {path}. There, {error.message}"
        ) from None


def _import_database(target: Target, options: Options, source: Source, report: Report) -> None:
    loader = _Loader(target, options, source, report)
    if source.typechecked is not None:
        report.warnings += target.keep_typechecked(
            wanted=source.typechecked, is_dry_run=options.dry_run
        )
    loader.load()
    report.problems += report.duplicates.problems()
    report.problems += options.choices.unused_types(report.surveys)
    report.warnings += field_warnings(report.surveys, target)
    report.warnings += _audience_warnings(target, source)
    _verify(None if options.dry_run else target, source, report)


def _import_children(
    parent: Target | None, options: Options, source: Source, rejects: RejectsFile, above: str
) -> Iterator[tuple[str, Report]]:
    """Import the descendants of a database, and yield the path and the report of each.

    `above` is the path of that database. `parent` is None in a dry run if it does not exist.
    """
    for definition, child in source.children:
        path = posixpath.join(above, definition.name)
        report = Report(rejects, child, is_dry_run=options.dry_run)
        yield path, report
        with _naming_database(path):
            target = parent and _child(parent, definition, is_dry_run=options.dry_run)
        if target is None:
            mode = f" with the mode {child.mode}" if child.mode else ""
            report.warnings.append(
                f"The database {path} would be created{mode}. A dry run can check and count its "
                f"schema and its {sum(child.document_counts.values()):,} records only if it "
                "exists."
            )
            with suppress(InvalidSchemaFiles):
                report.add_access_rules(access_rules(parse_files(child.schema).definitions))
            yield from _import_children(None, options, child, rejects, path)
        else:
            yield from _import_tree(target, options, child, report, path).items()


def _child(parent: Target, definition: DatabaseDefinition, *, is_dry_run: bool) -> Target | None:
    """Create a child database if it is missing. A dry run returns None instead."""
    if not is_dry_run:
        parent.create_child(definition)
    elif not parent.has_child(definition.name):
        return None
    return parent.child(definition.name)


def _audience_warnings(target: Target, source: Source) -> Iterator[str]:
    """Yield a warning for each access provider, unless it is known to keep its audience."""
    definitions = parse_files(source.schema).definitions
    names = [name for coll, name in definitions if coll == SystemCollection.ACCESS_PROVIDER]
    if not names:
        return
    audience = target.audience()
    if audience and audience == source.audience:
        return
    new = f"has the audience {audience}" if audience else "would get the audience of this database"
    for name in names:
        yield (
            f"The access provider {name} {new}. Its exported audience is "
            f"{source.audience or 'unknown'}. JWTs for another audience are rejected, so check "
            "the settings of their issuer."
        )


def _write_schema(path: Path, report: Report) -> None:
    text = "\n".join(survey.definition() for _, survey in sorted(report.surveys.items()))
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")
    except OSError as error:
        raise ImportFailed(f"cannot write the schema file {path}: {error.strerror}") from None
    echo(f"Saved the field definitions in {path}. To use them, pass --schema {path.parent}.")


def _read_source(options: Options, resources: ExitStack) -> Source:
    access = options.credentials_dir, options.store_ca_file
    choices = options.choices
    files = unpacked(list_files(options.source, *access), resources)
    files = [replace(file, encoding=choices.encoding) for file in files]
    if Path(options.source).resolve() == options.rejects.resolve():
        raise ImportFailed("the source is the rejects file; choose another with --rejects")
    files = [file for file in files if len(files) == 1 or file.base_name != options.rejects.name]
    with_schema = not (options.no_schema or options.schema)
    if not with_schema:
        files = [file for file in files if not file.name.endswith(".fsl")]
    if choices.collection:
        source = read_plain(files, choices.collection, choices.delimiter, choices.header_line)
    else:
        source = read_databases(files, with_schema=with_schema)
    if options.schema and source.children:
        raise ImportFailed(
            "--schema cannot be used for an export with child databases, because each has its own "
            "schema. Change the .fsl files in a copy of the export instead."
        )
    if options.schema:
        source.schema = read_schema(list_files(options.schema, *access))
        if not source.schema:
            raise ImportFailed(f"--schema {options.schema} has no .fsl files")
    choices.check_collections(source.collections - {CREDENTIALS})
    return source


class _Loader:
    """Imports the schema when it is created, and the data files in `load`."""

    def __init__(self, target: Target, options: Options, source: Source, report: Report) -> None:
        self._target = target
        self._options = options
        self._source = source
        self._report = report
        self._collections = source.collections - {CREDENTIALS}
        self._schema_lock = Lock()
        # By collection, and only if the source has credentials.
        self._rejected_ids = defaultdict[str, set[int]](set)
        self._colliding = set[Ref]()  # the records whose IDs other documents have
        self._later_schemas: deque[SchemaResult] = deque()
        try:
            self._schema = self._import_schema(source.schema, self._run_name())
        except RequestRefused as error:
            if error.code != "invalid_schema":
                raise
            raise ImportFailed(
                f"the schema cannot be imported, and nothing was written:\n{error.message}\n"
                "Correct a copy of the files and pass it with --schema."
            ) from None
        self._record(self._schema)
        source.is_of_target |= self._schema.is_own_export
        for _, child in source.children:
            child.is_of_target = source.is_of_target
        self._allows_logins = options.allow_access or self._is_first_import()
        report.add_access_rules(self._schema.access_rules)
        if source.function_writers is None and self._function_writers and self._schema.created:
            report.warnings.append(_UNKNOWN_WRITERS)
        self._dropped = {  # Only the export's own schema shows the migrations of its documents.
            name: dropped_fields(fields)
            for (coll, name), fields in parse_files(source.schema).definitions.items()
            if coll == SystemCollection.COLLECTION and not options.schema
        }
        options.choices.check_references(self._schema.collections)
        known_types = self._stored_types()
        self._readings = {  # by the key of a plain file
            data.key: find_reading(data, self._schema.collections, options.choices, known_types)
            for data in source.data
            if data.digest
        }
        for reading in self._readings.values():
            report.notes += reading.notes
            report.warnings += reading.warnings

    def _run_name(self) -> str:
        """Return a name that all attempts of this import share, or "" if it has no credentials."""
        source = self._source
        if CREDENTIALS not in source.collections:
            return ""
        names = [source.snapshot_ts, sorted(map(self._series, source.data))]
        return hashlib.sha256(msgspec.json.encode(names)).hexdigest()

    def _is_first_import(self) -> bool:
        """Return whether the credentials go into an unused database that replaces no other."""
        if CREDENTIALS not in self._source.collections:
            return False
        if self._schema.is_first is None:
            raise ImportFailed(
                "the cluster's leader is older than this command, and could restore revoked "
                "logins. Finish the upgrade of the cluster, or pass --allow-access."
            )
        is_first = self._schema.is_first and not self._source.is_of_target
        if self._options.dry_run and not is_first:
            self._report.warnings.append(_LOGINS_REJECTED)
        return is_first

    def _stored_types(self) -> dict[str, set[str]]:
        """Return the types in the collection for the CSV columns that it does not declare."""
        layouts = [data.format.layout for data in self._source.data]
        if not (names := {name for each in layouts if each for name in each.names}):
            return {}
        collection = self._options.choices.collection
        names -= {"id", "ttl", *self._schema.collections[collection].fields}
        return self._target.stored_types(collection, sorted(names))

    def _import_schema(self, files: dict[str, str], run: str = "") -> SchemaResult:
        names = tuple(sorted(self._collections))
        exported = frozenset(data.collection for data in self._source.data if not data.digest)
        options = self._options
        time = None if options.schema else parse_time(self._source.snapshot_ts)
        exported_us = None if time is None else time.micros
        writers = self._function_writers
        request = (RestrictedSchemaImport if writers else SchemaImport)(
            files,
            names,
            options.dry_run,
            exported,
            options.allow_access,
            exported_us,
            writers,
            run,
            self._source.audience,
        )
        return self._target.import_schema(request)

    @cached_property
    def _function_writers(self) -> dict[str, Writer]:
        """The writers that the export records, or else the least trusted that are possible."""
        source = self._source
        if source.function_writers is not None or self._options.allow_access:
            return source.function_writers or {}
        try:
            return presumed_writers(parse_files(source.schema).definitions)
        except InvalidSchemaFiles:
            return {}  # The member refuses these files.

    def _record(self, schema: SchemaResult) -> None:
        earlier = 0 if self._options.dry_run else self._report.definitions_count
        self._report.definitions_count = earlier + schema.created
        self._report.add_schema_notes(schema.notes)

    def load(self) -> None:
        """Send the batches of all files, several at a time, and report them in order."""
        if not (self._options.dry_run or self._options.trust_ids):
            self._colliding = set(self._find_collisions())
        total_bytes = sum(data.file.size_bytes for data in self._source.data)
        pending: deque[tuple[_Batch, Future[_Outcomes]]] = deque()
        with ExitStack() as stack:
            progress = stack.enter_context(closing(ProgressLine(total_bytes)))
            pool = ThreadPoolExecutor(1 if self._options.dry_run else self._options.concurrency)
            stack.callback(pool.shutdown, cancel_futures=True)
            try:
                for batch in _batches(self._source.data, self._accepted, self._report.warnings):
                    # A credential is sent only when the outcome of every document is known.
                    is_credential = batch.data.collection == CREDENTIALS
                    while (
                        is_credential and pending and pending[0][0].data.collection != CREDENTIALS
                    ):
                        self._finish(*pending.popleft(), progress)
                    pending.append((batch, pool.submit(self._send, batch)))
                    if len(pending) > self._options.concurrency:
                        self._finish(*pending.popleft(), progress)
                while pending:
                    self._finish(*pending.popleft(), progress)
            except BaseException:
                self._target.stop()
                raise

    def _find_collisions(self) -> Iterator[Ref]:
        """Compare the files with the collections that have documents, before any is written."""
        in_use = {name for name in self._collections if not self._target.is_empty(name)}
        files = [data for data in self._source.data if data.collection in in_use]
        with closing(ProgressLine(sum(data.file.size_bytes for data in files))) as progress:
            for batch in _batches(files, lambda _: (), []):
                coll = self._schema.collections[batch.data.collection].id
                yield from (Ref(coll, each) for each in self._colliding_ids(batch))
                progress.show_share("Comparing IDs", batch.done_bytes, "nothing written yet")

    def _colliding_ids(self, batch: _Batch) -> Iterator[int]:
        """Yield the IDs that collide, and those of the records that cannot be compared."""
        yield from _ids_of(batch.unusable)
        sent = 0
        while lines := batch.lines[sent:]:
            if next(_ids_of(lines), None) is None:
                return
            header = self._header(batch.data, batch.first + sent)
            found = self._target.collisions(header, [line.text for line in lines])
            yield from found.ids
            sent += found.consumed

    def _with_collisions(self, header: BatchImport, lines: Sequence[Line]) -> BatchImport:
        """Add the colliding IDs that `lines` refer to. All of them may not fit in a request."""
        collections = self._schema.collections
        decoder = RecordDecoder(header, collections, lambda _coll, _name: 0)
        found = set[Ref]()
        for line in lines:
            with suppress(InvalidRecord):
                found |= references_in(decoder.decode(line.text).fields) & self._colliding
        colliding = {
            name: frozenset(each.id for each in found if each.coll == collections[name].id)
            for name in self._source.collections - {CREDENTIALS}
        }
        return msgspec.structs.replace(header, colliding_documents=colliding)

    def _series(self, data: DataFile) -> str:
        return f"{self._options.import_id}/{data.stem}"

    def _accepted(self, data: DataFile) -> Sequence[int]:
        if self._options.dry_run:
            return ()
        return self._target.accepted_ids(data.collection, self._series(data))

    def _finish(self, batch: _Batch, future: Future[_Outcomes], progress: ProgressLine) -> None:
        rejected = list(batch.unusable)
        for lines, result in future.result():
            self._report.add(batch.data, lines, result)
            rejected += [lines[position] for position in result.rejects]
        if CREDENTIALS in self._source.collections - {batch.data.collection}:
            ids = (exported_id(line.text) for line in rejected)
            self._rejected_ids[batch.data.collection] |= {each for each in ids if each is not None}
        for line in batch.unusable:
            self._report.reject(batch.data, line, line.problem)
        while self._later_schemas:
            self._record(self._later_schemas.popleft())
        if batch.data.collection != CREDENTIALS:
            self._survey(batch, {id(line) for line in rejected})
        progress.show_share("Importing", batch.done_bytes, self._report.rate_text())

    def _survey(self, batch: _Batch, rejected: set[int]) -> None:
        """Decode the accepted records as the server did, and add their fields to the report."""
        data = batch.data
        collections = self._schema.collections
        header = self._header(data, 0)
        survey = self._report.surveys.setdefault(data.collection, FieldSurvey(data.collection))
        survey.use_schema(collections)
        reading = self._readings.get(data.key, Reading())
        survey.chosen |= {f".{path}" for path in (*header.types, *reading.explained)}
        decoder = RecordDecoder(header, collections, lambda _coll, _name: 0)
        is_declared = bool(data.digest) and not collections[data.collection].is_open
        is_sampled = (
            (data.format.kind == "export" or data.origin == "csv" or is_declared)
            and batch.first > 0
            and not self._options.dry_run
            and survey.has_paths({*header.types, *reading.fields - {"id", "ttl"}})
        )
        for line in batch.lines[: SURVEYED_PER_BATCH if is_sampled else None]:
            if id(line) not in rejected:
                with suppress(InvalidRecord):
                    record = decoder.decode(line.text)
                    survey.add(record.id, record.fields)

    def _header(self, data: DataFile, first: int) -> BatchImport:
        """Return the header of the batch that follows the `first` records of a file."""
        choices = self._options.choices
        import_id = self._options.import_id
        types = choices.types_of(data.collection)
        variant = choices.variant(data.collection)
        reading = self._readings.get(data.key, Reading())
        # A compressed copy has other keys, so it counts as another version of the same file.
        name = data.file.name.removesuffix(".gz")
        compression = data.file.name.removeprefix(name)
        is_unchanged = data.format.kind in ("export", "v4") and not types
        return (BatchImport if is_unchanged else ConvertedImport)(
            data.collection,
            f"{import_id}/{data.key}{variant}/{first}",
            data.origin,
            reading.columns,
            file=f"{import_id}/{name}" if choices.collection else "",
            digest=data.digest and data.digest + variant + reading.variant + compression,
            series=self._series(data),
            types=types,
            has_hashed_ids=data.format.kind == "mongodb",
            missing=frozenset(choices.missing),
            time_zone=choices.time_zone,
            time_format=choices.time_format,
            notation=Notation(choices.decimal, choices.date_order),
            notations=reading.notations,
            allow_logins=self._allows_logins,
            dropped=self._dropped.get(data.collection, frozenset()),
        )

    def _send(self, batch: _Batch) -> _Outcomes:
        """Import a batch, in several requests if the server consumes only a part of it."""
        outcomes: _Outcomes = []
        data = batch.data
        sent = 0
        while lines := batch.lines[sent:]:
            header = self._header(data, batch.first + sent)
            if batch.accepted:
                header = msgspec.structs.replace(
                    header, accepted=_among(batch.accepted, _ids_of(lines))
                )
            if data.collection == CREDENTIALS:
                header = self._with_owners(header, lines)
            elif self._colliding:
                header = self._with_collisions(header, lines)
            result = self._evaluate(header, [line.text for line in lines])
            if result.missing_collections:
                self._create_collections(result.missing_collections)
            else:
                outcomes.append((lines[: result.consumed], result))
                sent += result.consumed
        return outcomes

    def _with_owners(self, header: BatchImport, lines: Sequence[Line]) -> BatchImport:
        """Add the rejected IDs in `lines`. All of them may not fit in a request."""
        numbers = frozenset(int(text) for line in lines for text in _NUMBERS.findall(line.text))
        rejected = {name: numbers & ids for name, ids in self._rejected_ids.items() if ids}
        return msgspec.structs.replace(header, rejected_documents=rejected)

    def _evaluate(self, header: BatchImport, lines: list[bytes]) -> BatchResult:
        if self._options.dry_run:
            return check_batch(self._schema.collections, header, lines)
        try:
            return self._target.import_batch(header, lines)
        except RequestRefused as error:
            if error.code == FILE_CHANGED:
                name = header.file.removeprefix(f"{self._options.import_id}/")
                raise ImportFailed(
                    f"{name} has changed since its rows were loaded into {header.collection}, and "
                    "loading it again would duplicate those that lack an ID in either version. Put "
                    "only the corrected or new rows into a file with another name. To load every "
                    "row anyway, pass a new --import-id. Other options for reading it, such as "
                    "--type or --decimal, and compression also count as a change. To apply other "
                    "options, delete the collection first."
                ) from None
            if error.code != "invalid_request" or len(lines[0]) <= BATCH_BYTES_MAX:
                raise
            return BatchResult(consumed=1, rejects={0: error.message})  # too large for a worker

    def _create_collections(self, names: list[str]) -> None:
        """Create the collections that references name, but that have no file and no schema."""
        with self._schema_lock:
            self._collections |= set(names)
            self._schema = self._import_schema(self._source.schema if self._options.dry_run else {})
            self._later_schemas.append(self._schema)


def _ids_of(lines: Iterable[Line]) -> Iterator[int]:
    return (each for line in lines if (each := exported_id(line.text)) is not None)


def _among(ascending: Sequence[int], ids: Iterable[int]) -> frozenset[int]:
    last = len(ascending) - 1
    return frozenset(
        each for each in ids if ascending[bisect_left(ascending, each, hi=last)] == each
    )


def _batches(
    files: Sequence[DataFile], accepted_of: Callable[[DataFile], Sequence[int]], warnings: list[str]
) -> Iterator[_Batch]:
    done_bytes = 0
    for data in files:
        accepted = accepted_of(data)
        reader = RecordReader(data.file, data.format, data.collection)
        first = size_bytes = 0
        lines: list[Line] = []
        unusable: list[Line] = []
        with data.file.open() as (content, offset):
            for line in reader.records(content):
                size_bytes += len(line.text)
                is_full = size_bytes > BATCH_BYTES_MAX or len(lines) + len(unusable) == RECORDS_MAX
                if is_full and (lines or unusable):
                    yield _Batch(data, accepted, first, lines, unusable, done_bytes + offset())
                    first = first + len(lines)
                    size_bytes = len(line.text)
                    lines = []
                    unusable = []
                if len(line.text) > LINE_BYTES_MAX and not line.problem:
                    unusable.append(line.rejected("the record is larger than 8 MiB"))
                else:
                    (unusable if line.problem else lines).append(line)
        warnings += _file_warnings(data, reader, is_empty=not (lines or unusable))
        done_bytes += data.file.size_bytes
        yield _Batch(data, accepted, first, lines, unusable, done_bytes)


def _file_warnings(data: DataFile, reader: RecordReader, *, is_empty: bool) -> Iterator[str]:
    if is_empty and data.origin != "snapshot":  # `mongoexport` accepts a misspelled collection.
        yield f"{data.file.name} has no records. Check the command that wrote it."
    if reader.has_next_page:
        yield (
            f"The last page in {data.file.name} has an `after` cursor, so {data.collection} has "
            "more documents. Make sure that you also import the following pages."
        )


def _verify(target: Target | None, source: Source, report: Report) -> None:
    """Compare the records with the manifest, and the imported documents with the database."""
    for name in sorted(source.collections):
        counts = report.counts[name]
        listed = source.document_counts.get(name)
        if listed is not None and listed != counts.read:
            report.problems.append(
                f"{name}: the manifest lists {listed:,} documents, but the files have "
                f"{counts.read:,}. The export is incomplete or was changed."
            )
        if target is None:
            continue
        counts.stored, read_us = target.count(name)
        expected = counts.imported - (counts.expiring if counts.first_expiry_us <= read_us else 0)
        if counts.unchecked:
            report.warnings.append(
                f"{name}: an earlier run imported {counts.unchecked:,} of the rows. This run did "
                "not write them, and cannot check whether they still exist. To load them again, "
                "pass a new --import-id, which duplicates any without an ID that do exist."
            )
        if counts.dangling:
            report.problems.append(
                f"{name}: {counts.dangling:,} existing documents still refer to a deleted "
                "collection instead of the imported one. An import changes no document. Repair "
                'them with `bulk update`, as in "Bring back a deleted collection" in the manual.'
            )
        if counts.stored < expected:
            report.problems.append(
                f"{name}: {counts.imported:,} documents were imported, but the collection has "
                f"{counts.stored:,}. Documents that were deleted since stay deleted. To load them "
                "again, pass a new --import-id."
            )
        elif counts.deleted:
            report.problems.append(
                f"{name}: {counts.deleted:,} documents were deleted after an earlier import of "
                "these files, and stay deleted. To load them again, pass a new --import-id."
            )
