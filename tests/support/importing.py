"""Exports on disk, and `faunadb import` against a query engine in the same process."""

import json
import threading
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, ClassVar

import click
import httpx
from click.testing import CliRunner, Result

from faunadb.cli.connection import Connection, parse_database
from faunadb.cli.importer.command import import_options, run
from support.fql.engine_store import EngineStore

TS = "2022-04-05T06:07:08.090Z"
BCRYPT_HASH = "$2a$05$abcdefghijklmnopqrstuupx2xBUC4954936wVIjyyPHmUBFu0wCW"
PASSWORD = "open sesame"


def ref(coll: str, doc_id: int) -> dict[str, Any]:
    return {"@ref": {"id": str(doc_id), "coll": {"@mod": coll}}}


def tagged(coll: str, doc_id: int, /, **fields: Any) -> dict[str, Any]:
    """Return a document as the tagged format exports it. `fields` must already be tagged."""
    return {"id": str(doc_id), "coll": {"@mod": coll}, "ts": {"@time": TS}, **fields}


def write_export(folder: Path, collections: Mapping[str, Iterable[Any]], schema: str = "") -> Path:
    """Write one JSON Lines file for each collection. A string is written as it is."""
    for name, documents in collections.items():
        path = folder / "collections" / name / f"{name}_00_000000.jsonl"
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("w") as file:
            for document in documents:
                file.write(f"{document if isinstance(document, str) else json.dumps(document)}\n")
    if schema:
        (folder / "schema").mkdir(parents=True, exist_ok=True)
        (folder / "schema" / "main.fsl").write_text(schema)
    return folder


def scoped(who: str, request: httpx.Request, depth: int = 0) -> str:
    """Return the caller `who`, in the database that the request selects below `depth` levels."""
    path = "".join(request.headers.get("authorization", "").split(":")[1:-1])
    *above, role = who.split(":")
    return ":".join([*above, *parse_database(path)[depth:], role])


@dataclass(frozen=True)
class InProcess(Connection):
    """A connection whose requests are answered by the function `handle`."""

    handle: Any = None

    def client(self, timeout_s: float = 0) -> httpx.Client:
        return httpx.Client(base_url=self.endpoint, transport=httpx.MockTransport(self.handle))


@dataclass
class ImportHarness:
    """Runs the command with `store` as its server.

    `after_batch` is called with the number of each batch that the store has evaluated. A response
    that it returns replaces the real one.
    """

    folder: Path
    store: EngineStore = field(default_factory=EngineStore)
    who: str = "admin"
    after_batch: Callable[[int], httpx.Response | None] = lambda _: None
    batches_count: int = 0
    database: ClassVar[tuple[str, ...]] = ()  # the value of `--database`
    _lock: threading.Lock = field(default_factory=threading.Lock)

    @property
    def rejects_path(self) -> Path:
        return self.folder / "import-rejects.jsonl"

    def rejects(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.rejects_path.read_text().splitlines()]

    def run(self, source: Path | str, *arguments: str, status: int | None = 0) -> Result:
        """Run an import, and assert its exit status unless `status` is None."""

        @click.command()
        @import_options
        def command(**options: Any) -> None:
            run(InProcess("http://member", "secret", self.database, handle=self.handle), options)

        arguments = str(source), "--rejects", str(self.rejects_path), *arguments
        result = CliRunner().invoke(command, arguments, catch_exceptions=False)
        assert status in {None, result.exit_code}, result.output
        return result

    def handle(self, request: httpx.Request) -> httpx.Response:
        """Answer a request as a member would."""
        who = scoped(self.who, request, len(self.database))
        with self._lock:
            if request.url.path == "/cluster/1":
                return httpx.Response(200, json={"members": []})
            if request.url.path == "/query/1":
                body = json.loads(request.content)
                data = self.store.data(body["query"], who, **body["arguments"])
                return httpx.Response(200, json={"data": data, "txn_ts": self.store.now_us})
            answer = self.store.import_request(request.content, who)
            content = answer["data"] if answer["status"] < 300 else {"error": answer["data"]}
            response = httpx.Response(answer["status"], json=content)
            if not request.content.startswith((b'{"action":"documents"', b'{"action":"convert"')):
                return response
            self.batches_count += 1
            return self.after_batch(self.batches_count) or response
