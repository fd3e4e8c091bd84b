"""The files of an export, in the layout of Fauna's snapshot exports.

    INCOMPLETE                                  exists from the first write to the last
    schema/**/*.fsl
    collections/{name}/{name}_00_{number}.jsonl[.gz]
    databases/{name}.{number}/                  a child database, in the same layout
    manifest.json

Invariant: a destination without INCOMPLETE holds a whole export or none of it. A failed export
removes its files, and `faunadb import` refuses those of an export that was killed.
"""

import gzip
import re
import uuid
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field

import click
import msgspec

from faunadb.backup.stores.object_store import ObjectStore, StoreFailed
from faunadb.cli.cluster_client import RequestFailed
from faunadb.cli.export.source import ExportSource
from faunadb.fql.wire.exports import (
    FORMAT_VERSION,
    INCOMPLETE_FILE,
    DatabaseDefinition,
    ExportedCollection,
    ExportStart,
)
from faunadb.model.schema import CREDENTIALS
from faunadb.model.times import format_nanos

MANIFEST = "manifest.json"
FILE_BYTES = 32 * 1024 * 1024  # before compression; a file is buffered in memory
GZIP_LEVEL = 3
NAME_CHARACTERS_MAX = 100  # a file name contains the name and a suffix, and is limited to 255
DATABASE_CHARACTERS_MAX = 40  # an object key has up to ten such names, and is limited to 1,024
_INCOMPLETE_TEXT = b"This export is still being written, or was interrupted. Do not import it.\n"
_UNSAFE_CHARACTER = re.compile(r"[^A-Za-z0-9_-]")
_SAFE_SCHEMA_PATH = re.compile(r"([\w-]{1,100}/){0,8}[\w-][\w.-]{0,100}\.fsl", re.ASCII)


class ExportFailed(click.ClickException):
    """The export cannot be completed. The message includes what to do. The exit status is 1."""


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """The content of `manifest.json`. `object_keys` lists the other files of its database.

    `collection_folders` maps each folder that is not named like its collection to that name.
    `databases` has the exported children by folder, and `omitted_databases` names the others.
    `function_writers` is that of `ExportStart`.
    """

    format_version: int = 1
    snapshot_ts: str
    document_format: str = "tagged"
    datafile_format: str = "jsonl"
    datafile_compression: bool
    document_counts: dict[str, int]
    collection_folders: dict[str, str]
    typechecked: bool
    object_count: int
    object_keys: list[str]
    databases: dict[str, DatabaseDefinition] = {}
    omitted_databases: list[str] = []
    audience: str = ""
    mode: str | msgspec.UnsetType = msgspec.UNSET
    function_writers: dict[str, str] | None = None


@dataclass
class _Database:
    """A database whose export has started. `path` and `folder` are empty or end in a slash."""

    source: ExportSource
    start: ExportStart
    path: str
    folder: str
    keys: list[str] = field(default_factory=list)  # relative to `folder`
    counts: dict[str, int] = field(default_factory=dict)
    renamed: dict[str, str] = field(default_factory=dict)  # names of collections by folder
    children: dict[str, DatabaseDefinition] = field(default_factory=dict)
    omitted: list[str] = field(default_factory=list)


def write_export(
    source: ExportSource,
    store: ObjectStore,
    *,
    compress: bool,
    with_children: bool = True,
    on_progress: Callable[[str, int, bool], None],
) -> dict[str, Manifest]:
    """Export a database to an empty store. Raises `click.ClickException` and `StoreFailed`.

    Return the manifests by the path of their database, which is "" for that of `source`.
    `on_progress` receives a collection's path, its documents so far, and whether it is finished.
    """
    if (found := next(iter(store.list("")), None)) is not None:
        raise ExportFailed(
            f"the destination is not empty (it contains {found.key}); choose a new folder or prefix"
        )
    writer = _Writer(store, compress, with_children, on_progress)
    try:
        writer.start(source, source.start(None), "", "")
        writer.write_collections()
        manifests = {each.path[:-1]: writer.write_manifest(each) for each in writer.databases}
    except BaseException:
        with suppress(StoreFailed):
            writer.remove_files()
        raise
    for database in reversed(writer.databases):
        store.delete(database.folder + INCOMPLETE_FILE)
    return manifests


@dataclass
class _Writer:
    """Writes the files of one export. In `databases`, a parent precedes its children."""

    store: ObjectStore
    compress: bool
    with_children: bool
    on_progress: Callable[[str, int, bool], None]
    databases: list[_Database] = field(default_factory=list)

    def start(self, source: ExportSource, start: ExportStart, path: str, folder: str) -> None:
        """Start the export of a database and its descendants, and write their schemas."""
        # This fails if another export has begun, because the text of its marker differs.
        marker = _INCOMPLETE_TEXT + f"{uuid.uuid4()}\n".encode()
        self.store.put_new(folder + INCOMPLETE_FILE, marker)
        database = _Database(source, msgspec.structs.replace(start, schema_files={}), path, folder)
        self.databases.append(database)
        files = start.schema_files
        for name, text in zip(schema_paths(files), files.values(), strict=True):
            self._put(database, f"schema/{name}", text.encode())
        for number, child in enumerate(start.children, 1):
            name = child.definition.name
            started = source.start_child(child) if self.with_children else None
            if started is None:
                database.omitted.append(name)
                continue
            below = f"databases/{name[:DATABASE_CHARACTERS_MAX]}.{number}"
            database.children[below] = child.definition
            self.start(source.child(name), started, f"{path}{name}/", f"{folder}{below}/")

    def write_collections(self) -> None:
        """Write all credentials, whose history cannot be extended, and then the shortest first."""
        pending = []
        for database in self.databases:
            collections = database.start.collections
            for collection, folder in zip(collections, folder_names(collections), strict=True):
                pending.append((collection, database, folder))
        pending.sort(key=lambda each: (each[0].id != CREDENTIALS.id, -each[0].horizon_us))
        for collection, database, folder in pending:
            if folder != collection.name:
                database.renamed[folder] = collection.name
            for number, lines in enumerate(_files(self._counted_pages(database, collection))):
                key = f"collections/{folder}/{folder}_00_{number:06}.jsonl"
                if self.compress:
                    self._put(database, f"{key}.gz", gzip.compress(lines, GZIP_LEVEL, mtime=0))
                else:
                    self._put(database, key, lines)

    def write_manifest(self, database: _Database) -> Manifest:
        manifest = Manifest(
            format_version=FORMAT_VERSION,
            snapshot_ts=format_nanos(database.start.snapshot.ts * 1000),
            datafile_compression=self.compress,
            document_counts=dict(sorted(database.counts.items())),
            collection_folders=database.renamed,
            typechecked=database.start.typechecked,
            object_count=len(database.keys),
            object_keys=sorted(database.keys),
            databases=database.children,
            omitted_databases=database.omitted,
            audience=database.start.audience,
            mode=database.start.mode or msgspec.UNSET,
            function_writers=database.start.function_writers,
        )
        self._put(database, MANIFEST, msgspec.json.format(msgspec.json.encode(manifest)) + b"\n")
        return manifest

    def remove_files(self) -> None:
        for database in reversed(self.databases):
            for key in (*reversed(database.keys), INCOMPLETE_FILE):
                self.store.delete(database.folder + key)

    def _put(self, database: _Database, key: str, data: bytes | bytearray) -> None:
        database.keys.append(key)  # a failed upload may have succeeded
        self.store.put(database.folder + key, data)

    def _counted_pages(
        self, database: _Database, collection: ExportedCollection
    ) -> Iterator[bytes]:
        path = database.path + collection.name
        count = 0
        try:
            for page in database.source.pages(database.start.snapshot, collection.id):
                count += page.count(b"\n")
                self.on_progress(path, count, False)  # noqa: FBT003
                yield page
        except RequestFailed as error:
            raise ExportFailed(f"cannot export {path} after {count:,} documents: {error}") from None
        database.counts[collection.name] = count
        self.on_progress(path, count, True)  # noqa: FBT003


def _files(pages: Iterable[bytes]) -> Iterator[bytearray]:
    """Join pages into the contents of files. An empty collection has no file."""
    lines = bytearray()
    for page in pages:
        lines += page
        if len(lines) >= FILE_BYTES:
            yield lines
            lines = bytearray()
    if lines:
        yield lines


def folder_names(collections: Iterable[ExportedCollection]) -> list[str]:
    """Return a portable folder name for each collection. The manifest has the real name.

    >>> folder_names(ExportedCollection(*each) for each in [(1, "a-b"), (2, ".."), (3, "A-B")])
    ['a-b', '__.2', 'A-B.3']
    """
    names = []
    taken = set[str]()
    for collection in collections:
        name = _UNSAFE_CHARACTER.sub("_", collection.name)[:NAME_CHARACTERS_MAX]
        if name != collection.name or name.lower() in taken:  # some file systems ignore case
            name = f"{name}.{collection.id}"
        taken.add(name.lower())
        names.append(name)
    return names


def schema_paths(names: Iterable[str]) -> list[str]:
    """Return a portable relative path for each schema file. The server is not trusted.

    >>> schema_paths(["shop/main.fsl", "../../etc.fsl", "Shop/Main.fsl"])
    ['shop/main.fsl', 'renamed.d/1-______etc.fsl', 'renamed.d/2-Shop_Main.fsl']
    """
    paths = []
    taken = set[str]()
    for number, name in enumerate(names):
        path = name
        if not _SAFE_SCHEMA_PATH.fullmatch(name) or name.lower() in taken:
            stem = _UNSAFE_CHARACTER.sub("_", name.removesuffix(".fsl"))[:NAME_CHARACTERS_MAX]
            path = f"renamed.d/{number}-{stem}.fsl"  # no other folder has a dot in its name
        taken.add(path.lower())
        paths.append(path)
    return paths
