"""`faunadb export` against a query engine in the same process, and the files that it writes."""

import gzip
import json
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import httpx

from faunadb.api.endpoints.exports import (
    PAGE_PATH,
    START_PATH,
    ExportEndpoints,
    parse_export_request,
)
from faunadb.api.responses import Response, protocol_error
from faunadb.backup.stores.object_store import FolderObjectStore
from faunadb.cli.connection import ENDPOINT_DEFAULT
from faunadb.cli.export import writer
from faunadb.cli.export.source import ExportSource
from faunadb.node.requests import Export, Query
from support.fql.engine_store import EngineStore, caller_of
from support.importing import InProcess, scoped

Files = dict[str, Any]  # by path: the parsed lines of a data file, or the text of any other


class EngineHttp:
    """Answers each request as the caller `who`. `audit` collects the entries of the audit log."""

    def __init__(self, store: EngineStore, who: str = "admin") -> None:
        self.store, self._who = store, who
        self.audit: list[tuple[str, dict[str, object]]] = []
        self._exports = ExportEndpoints(lambda *entry: self.audit.append(entry))

    def client(self) -> httpx.Client:
        return httpx.Client(base_url=ENDPOINT_DEFAULT, transport=httpx.MockTransport(self.handle))

    def handle(self, request: httpx.Request) -> httpx.Response:
        response = self._respond(request.url.path, request.read(), scoped(self._who, request))
        return httpx.Response(response.status, headers=response.headers, content=response.body)

    def _respond(self, path: str, body: bytes, who: str) -> Response:
        if path in (START_PATH, PAGE_PATH):
            export = parse_export_request(path, body)
            query = Query(Export(export), caller=caller_of(who))
            return self._exports.response(export, self.store.respond(query, commit=False))
        return protocol_error(404, "not_found", "Not found")


def export(
    server: EngineStore | EngineHttp,
    folder: Path,
    before: Callable[[int], httpx.Response | None] = lambda _: None,
    *,
    compress: bool = False,
    retry_s: float = 600,
) -> Files:
    """Export and return the parsed files. `before` gets the number of each request for a page."""
    http = server if isinstance(server, EngineHttp) else EngineHttp(server)
    pages = iter(range(10_000))

    def handle(request: httpx.Request) -> httpx.Response:
        is_page = request.url.path.endswith("page")
        return (before(next(pages)) if is_page else None) or http.handle(request)

    connection = InProcess(ENDPOINT_DEFAULT, "secret", handle=handle)
    with closing(ExportSource(connection, retry_s)) as source:
        writer.write_export(
            source,
            FolderObjectStore(folder),
            compress=compress,
            on_progress=lambda *_: None,
        )
    return read_files(folder)


def read_files(folder: Path) -> Files:
    files: Files = {}
    for path in sorted(path for path in folder.rglob("*") if path.is_file()):
        name, raw = str(path.relative_to(folder)), path.read_bytes()
        raw = gzip.decompress(raw) if name.endswith(".gz") else raw
        lines = name.startswith("collections/")
        files[name] = [json.loads(line) for line in raw.splitlines()] if lines else raw.decode()
    return files


def documents(files: Files, folder: str) -> list[Any]:
    prefix = f"collections/{folder}/"
    return [line for name, lines in files.items() if name.startswith(prefix) for line in lines]


def without_manifest(files: Files) -> Files:
    return {name: content for name, content in files.items() if name != "manifest.json"}
