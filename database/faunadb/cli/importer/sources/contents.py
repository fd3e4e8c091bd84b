"""Recognition of what a source contains: data files, schema files and manifests.

An export has its data in `**/collections/<Name>/`. Without such folders, every JSON file of
documents is taken, as a script with a driver or `mongoexport` writes them. Manifests are optional.
They reveal what is missing, and the names of collections whose folders had to be renamed.
"""

import codecs
import hashlib
import posixpath
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain
from typing import Any

import msgspec

from faunadb.cli.importer.errors import ImportFailed
from faunadb.cli.importer.sources.files import DAMAGE, SourceFile
from faunadb.cli.importer.sources.foreign import collection_name
from faunadb.cli.importer.sources.formats import (
    Format,
    describe,
    detect,
    is_table,
    unsupported_format,
)
from faunadb.cli.importer.sources.splitting import split_records
from faunadb.cli.importer.sources.tables import find_layout
from faunadb.fql.importing.messages import CREDENTIALS, Origin, Writer
from faunadb.fql.runtime.names import is_legacy_name
from faunadb.fql.wire.exports import FORMAT_VERSION, INCOMPLETE_FILE, DatabaseDefinition
from faunadb.model.limits import DISABLED, READ_ONLY

SMALL_FILE_BYTES_MAX = 8 * 1024 * 1024  # of a schema file or manifest
DESCRIBED_FILES_MAX = 3
_SEVERAL_EXPORTS = "the source holds several exports; pass the folder of one of them"
_JSON_SUFFIXES = frozenset({"json", "jsonl", "ndjson"})
_CSV_SUFFIXES = frozenset({"csv", "tsv"})
_MANIFEST = re.compile(r"manifest\.json|metadata_[0-9]+\.json")
_CONVEX_METADATA = re.compile(r"(^|/)(_tables/documents|generated_schema)\.jsonl$")
_DATA_NAME = re.compile(r"\.(jsonl?|ndjson|[ct]sv|zip|tar|tgz|parquet|xlsx?|sql)(\.|$)")
_NUMBERED_FILE = re.compile(r".+_[0-9]{2}_[0-9]{6}(?=\.)")
_FILE_NUMBER = re.compile(r"_[0-9]{2}_[0-9]{6}$")


@dataclass(frozen=True)
class DataFile:
    """A file of records. `key` identifies it in every run, so that its batches are recognized.

    Only a file of plain rows has a `digest` of its content.
    """

    file: SourceFile
    collection: str
    origin: Origin
    key: str
    format: Format
    digest: str = ""

    @property
    def stem(self) -> str:
        """The part of the name that stays the same when the file is unpacked and corrected."""
        return _stem(self.file)


@dataclass
class Source:
    """The contents of a source. `problems` are the signs that it is incomplete."""

    data: list[DataFile] = field(default_factory=list)
    schema: dict[str, str] = field(default_factory=dict)
    collections: set[str] = field(default_factory=set)  # includes those without files
    document_counts: dict[str, int] = field(default_factory=dict)
    ignored: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    typechecked: bool | None = None  # None if no manifest has the setting, as in Fauna's exports
    audience: str = ""  # of the exported access providers, if the manifest has it
    is_of_target: bool = False  # It was exported from the target, or with an ancestor of that.
    mode: str | None = None
    snapshot_ts: str = ""  # identifies an export of `faunadb export`
    # None if `faunadb export` has not recorded them. Other sources have only an admin's functions.
    function_writers: dict[str, Writer] | None = field(default_factory=dict)
    databases: dict[str, DatabaseDefinition] = field(default_factory=dict)  # listed, by folder
    children: list[tuple[DatabaseDefinition, Source]] = field(default_factory=list)  # found


def read_export(files: Sequence[SourceFile], *, with_schema: bool = True) -> Source:
    """Classify the files of an export. Raises `ImportFailed` if it is not one."""
    files = _without_uploads(files)
    if marker := next((file for file in files if file.base_name == INCOMPLETE_FILE), None):
        raise ImportFailed(
            f"the export is still being written or was interrupted, because {marker.name} exists; "
            "wait for it, or export again to a new destination"
        )
    source = Source(schema=read_schema(files))
    candidates = [file for file in files if file.suffix in _JSON_SUFFIXES | _CSV_SUFFIXES]
    has_folders = any(_folder_collection(file) for file in candidates)
    manifests = []
    for file in candidates:
        if (name := _folder_collection(file)) is not None:
            source.data.append(DataFile(file, name, "snapshot", file.base_name, Format("export")))
        elif _MANIFEST.fullmatch(file.base_name) and (manifest := _manifest(file)) is not None:
            manifests.append(manifest)
        elif not has_folders and (found := _recognized(file)):
            source.data += found
        else:
            source.ignored.append(file.name)
    if not (source.data or source.schema or manifests):
        raise _nothing_found(files, "exported documents and no .fsl files")
    _require_one_database(source.data)
    source.data = _with_real_names(source.data, manifests)
    source.data.sort(key=lambda data: data.collection == CREDENTIALS)
    source.collections |= {data.collection for data in source.data}
    _check_manifests(source, manifests, with_schema=with_schema)
    _read_own_manifest(source, [each for each in manifests if "format_version" in each])
    source.problems += _unread_data_files(files, source.data)
    if not has_folders:
        _warn_about_unread(source, files)
    return source


def _warn_about_unread(source: Source, files: Sequence[SourceFile]) -> None:
    """Warn about each file that is named like data, but was not recognized."""
    read = {data.file.name for data in source.data}
    for file in files:
        is_metadata = _MANIFEST.fullmatch(file.base_name) or _is_dump_metadata(file)
        if _DATA_NAME.search(file.base_name.lower()) and not is_metadata and file.name not in read:
            source.warnings.append(f"A file was not imported. {describe(file)}")


def _nothing_found(files: Sequence[SourceFile], expected: str) -> ImportFailed:
    likely = sorted(files, key=lambda file: (file.suffix != "bson", -file.size_bytes))
    found = [describe(file) for file in likely[:DESCRIBED_FILES_MAX]] or ["It has no files."]
    return ImportFailed("\n".join([f"the source has no {expected}.", *found]))


def _require_one_database(files: Sequence[DataFile]) -> None:
    first: dict[str, str] = {}
    for data in files:
        if data.format.kind != "mongodb":
            continue
        if (other := first.setdefault(data.collection, data.file.name)) != data.file.name:
            raise ImportFailed(
                f"{other} and {data.file.name} would both become the collection "
                f"{data.collection}. Import each database by itself, or rename one file."
            )


def _unread_data_files(files: Sequence[SourceFile], data: Sequence[DataFile]) -> Iterator[str]:
    """Yield a problem for each file that is named like a data file, unless it is a copy of one."""
    stems = {_stem(each.file) for each in data}
    for file in files:
        if file.suffix == "bson" and _stem(file) not in stems:
            yield describe(file)
        if (found := _NUMBERED_FILE.match(file.base_name)) and found[0] not in stems:
            yield (
                f"The file {file.name} was not read. A data file must be in collections/NAME/ and "
                "end in .jsonl, .ndjson or .json, optionally followed by .gz."
            )


def read_plain(
    files: Sequence[SourceFile], collection: str, delimiter: str, header_line: int
) -> Source:
    """Take the CSV and JSON files as records for `collection`. Raises `ImportFailed`.

    `delimiter` and `header_line` are found in each CSV file if they are empty or 0.
    """
    source = Source(collections={collection})
    for file in files:
        is_data = file.suffix in _JSON_SUFFIXES | _CSV_SUFFIXES and not _is_dump_metadata(file)
        if not is_data and len(files) > 1:
            source.ignored.append(file.name)
        elif text := unsupported_format(file):
            raise ImportFailed(text)
        elif is_table(file):
            digest = _text_digest(file)
            found = Format("rows", layout=find_layout(file, delimiter, header_line))
            source.data.append(_plain_file(file, collection, "csv", found, digest))
        elif (found := detect(file, has_collection=True)).kind in ("mongodb", "v4"):
            source.data.append(DataFile(file, collection, "snapshot", file.base_name, found))
        else:
            origin: Origin = "tagged" if found.kind == "tagged" else "json"
            source.data.append(_plain_file(file, collection, origin, found, _text_digest(file)))
    if not source.data:
        raise _nothing_found(files, ".csv, .tsv, .json, .jsonl or .ndjson files")
    _warn_about_unread(source, files)
    return source


def _plain_file(
    file: SourceFile, collection: str, origin: Origin, found: Format, digest: str
) -> DataFile:
    # Rows without IDs cannot be matched with documents, so only the same file is resumed.
    return DataFile(file, collection, origin, f"{file.base_name}/{digest}", found, digest=digest)


def read_schema(files: Sequence[SourceFile]) -> dict[str, str]:
    """Return the text of the `.fsl` files, by their path below the schema's folder."""
    found = [file for file in files if file.name.endswith(".fsl")]
    if not found:
        return {}
    common = posixpath.commonpath([posixpath.dirname(file.name) for file in found])
    if "schema" in (parts := common.split("/")):
        common = "/".join(parts[: parts.index("schema") + 1])
    try:
        return {file.name.removeprefix(f"{common}/"): _read_small(file).decode() for file in found}
    except (UnicodeDecodeError, *DAMAGE) as error:
        raise ImportFailed(f"a schema file is not UTF-8 text: {error}") from None


def _read_small(file: SourceFile) -> bytes:
    with file.open() as (content, _):
        data = content.read(SMALL_FILE_BYTES_MAX + 1)
    if len(data) > SMALL_FILE_BYTES_MAX:
        raise ImportFailed(f"{file.name} is larger than {SMALL_FILE_BYTES_MAX >> 20} MiB")
    return data


def _text_digest(file: SourceFile) -> str:
    """Return a hash of the content. Raises `ImportFailed` if it is not text in its encoding."""
    digest = hashlib.sha256()
    decoder = codecs.getincrementaldecoder("utf-8")()
    line = 1
    with suppress(*DAMAGE), file.open() as (content, _):
        for part in chain(iter(partial(content.read, 64 * 1024), b""), [b""]):
            digest.update(part)
            try:
                line += decoder.decode(part, final=not part).count("\n")
            except UnicodeDecodeError as error:
                raise _wrong_encoding(file, line, error) from None
    return digest.hexdigest()


def _wrong_encoding(file: SourceFile, line: int, error: UnicodeDecodeError) -> ImportFailed:
    before, after = error.object[: error.start], error.object[error.start :]
    line += before.count(b"\n")
    excerpt = before.rpartition(b"\n")[2][-20:] + after.splitlines()[0][:20]
    return ImportFailed(
        f"{file.name}:{line}: the text {str(excerpt)[1:]} is not valid {file.encoding or 'UTF-8'}, "
        "so nothing was imported. Save the file as UTF-8, or name its encoding with --encoding. "
        "Windows uses cp1252 in Western Europe and the Americas, and cp1250 in Central Europe."
    )


def _stem(file: SourceFile) -> str:
    return file.base_name.removesuffix(".gz").rpartition(".")[0]


def _folder_collection(file: SourceFile) -> str | None:
    match file.name.split("/"):
        case [*_, "collections", name, _] if file.suffix in _JSON_SUFFIXES:
            return CREDENTIALS if name == "Credentials" else name
    return None


def _is_dump_metadata(file: SourceFile) -> bool:
    return _stem(file).endswith(".metadata") or _CONVEX_METADATA.search(file.name) is not None


def _convex_table(file: SourceFile) -> str | None:
    """Return the table of a file in a Convex export. Its documents all have a creation time."""
    match file.name.split("/"):
        case [*_, table, "documents.jsonl"]:
            with suppress(*DAMAGE), file.open() as (content, _):
                first = content.readline(SMALL_FILE_BYTES_MAX)
                return table if not first or b'"_creationTime"' in first else None
    return None


def _without_uploads(files: Sequence[SourceFile]) -> list[SourceFile]:
    """Omit the stored files of a Convex export, whose content the application's users chose."""
    tables = {file.name for file in files if _convex_table(file) == "_storage"}
    folders = tuple(name.removesuffix("documents.jsonl") for name in tables)
    return [file for file in files if file.name in tables or not file.name.startswith(folders)]


def _recognized(file: SourceFile) -> list[DataFile]:
    """Return a data file for each collection that has documents in `file`."""
    if file.suffix in _CSV_SUFFIXES or _is_dump_metadata(file):
        return []
    if table := _convex_table(file):  # As in MongoDB, `_id` is a document's key.
        key = f"{table}/{file.base_name}"
        return [DataFile(file, collection_name(table), "snapshot", key, Format("mongodb"))]
    found = detect(file, has_collection=False)
    is_numbered = _FILE_NUMBER.search(_stem(file)) is not None
    name = _FILE_NUMBER.sub("", _stem(file))
    if found.kind == "mongodb":
        names: Sequence[str] = [collection_name(name)]
    elif not (names := found.collections):
        with file.open() as (content, _):
            is_empty = next(split_records(content, file.suffix, has_pages=True), None) is None
        found = Format("export")
        names = [name] if (is_numbered or is_empty) and is_legacy_name(name) else []
    origin: Origin = "query" if found.kind == "export" and not is_numbered else "snapshot"
    return [DataFile(file, each, origin, file.base_name, found) for each in names]


def _manifest(file: SourceFile) -> dict[str, Any] | None:
    """Return a manifest, or None for a file that merely has the name of one."""
    if file.size_bytes > SMALL_FILE_BYTES_MAX:
        return None
    with suppress(msgspec.DecodeError, UnicodeDecodeError, RecursionError, *DAMAGE):
        found = msgspec.json.decode(_read_small(file), type=dict[str, Any])
        return None if found.keys() & {"coll", "data", "_id"} else found
    return None


def _with_real_names(files: list[DataFile], manifests: list[dict[str, Any]]) -> list[DataFile]:
    """Replace the folder names that `faunadb export` chose for names that are unsafe as paths."""
    names: dict[str, str] = {}
    for manifest in manifests:
        if isinstance(folders := manifest.get("collection_folders"), dict):
            names |= {folder: name for folder, name in folders.items() if type(name) is str}
    return [replace(data, collection=names.get(data.collection, data.collection)) for data in files]


def _check_manifests(source: Source, manifests: list[dict[str, Any]], *, with_schema: bool) -> None:
    # The exports of Fauna have no version.
    if (found := max(_integers(manifests, "format_version"), default=0)) > FORMAT_VERSION:
        raise ImportFailed(
            f"the export has format version {found}, but this version of faunadb supports only "
            f"{FORMAT_VERSION}; import it with the version that wrote it, or a later one"
        )
    parts = [manifest for manifest in manifests if "part" in manifest]
    for group in (parts, [manifest for manifest in manifests if "part" not in manifest]):
        if len({str((each.get("export_id"), each.get("snapshot_ts"))) for each in group}) > 1:
            raise ImportFailed(_SEVERAL_EXPORTS)
    names = {data.file.base_name for data in source.data}
    names |= {posixpath.basename(path) for path in source.schema}
    for manifest in manifests:
        source.collections |= set(_strings(manifest.get("collections")))
        if with_schema and isinstance(manifest.get("typechecked"), bool):
            source.typechecked = manifest["typechecked"]
        if isinstance(counts := manifest.get("document_counts"), dict):
            source.document_counts |= {k: v for k, v in counts.items() if type(v) is int}
        source.problems += [
            f"The manifest lists the file {key}, which is missing."
            for key in _strings(manifest.get("object_keys"))
            if ("collections/" in key or (with_schema and key.endswith(".fsl")))
            and posixpath.basename(key) not in names
        ]
    source.collections |= source.document_counts.keys()
    parts_count = max(_integers(parts, "total_parts"), default=0)
    if len(parts) < parts_count:
        source.problems.append(f"The export has {parts_count} parts, but {len(parts)} were found.")
    if len(source.data) < (files_count := sum(_integers(parts, "files_count"))):
        text = f"The export has {files_count} data files, but {len(source.data)} were found."
        source.problems.append(text)


def _read_own_manifest(source: Source, manifests: list[dict[str, Any]]) -> None:
    """Take the fields that only the manifest of `faunadb export` has."""
    if not manifests:
        return
    if len(manifests) > 1:  # The children of one database have the same time.
        raise ImportFailed(_SEVERAL_EXPORTS)
    (manifest,) = manifests
    try:
        writers = manifest.get("function_writers")
        source.function_writers = msgspec.convert(writers, dict[str, Writer] | None)
    except msgspec.ValidationError as error:
        raise ImportFailed(f"`function_writers` in the manifest is invalid: {error}") from None
    if "databases" not in manifest:
        source.warnings.append(
            "The version that wrote this export left out child databases. If the exported "
            "database had any, import each from its own export."
        )
        return
    source.audience = str(manifest.get("audience", ""))
    source.snapshot_ts = str(manifest.get("snapshot_ts", ""))
    source.mode = manifest.get("mode")
    if source.mode not in (None, READ_ONLY, DISABLED):
        raise ImportFailed(f"`mode` in the manifest must be {READ_ONLY} or {DISABLED}; correct it")
    try:
        source.databases = msgspec.convert(manifest["databases"], dict[str, DatabaseDefinition])
    except msgspec.ValidationError as error:
        raise ImportFailed(f"`databases` in the manifest is invalid: {error}") from None
    if omitted := _strings(manifest.get("omitted_databases")):
        source.warnings.append(f"The export left out these child databases: {', '.join(omitted)}.")


def _strings(value: object) -> list[str]:
    return [item for item in value if type(item) is str] if isinstance(value, list) else []


def _integers(manifests: list[dict[str, Any]], name: str) -> Iterator[int]:
    return (each[name] for each in manifests if type(each.get(name)) is int)
