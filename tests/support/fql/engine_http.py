"""The export and import endpoints of an `EngineStore` behind an httpx client, without sockets."""

import httpx

from faunadb.api.exports import PAGE_PATH, START_PATH, ExportResponses, parse_export_request
from faunadb.api.responses import Response, protocol_error
from faunadb.cli.connection import ENDPOINT_DEFAULT
from faunadb.node.query.request import Query
from support.fql.engine_store import EngineStore, caller_of


class EngineHttp:
    """Answers each request as the caller `who`. `audit` collects the entries of the audit log."""

    def __init__(self, store: EngineStore, who: str = "admin") -> None:
        self.store, self._caller = store, caller_of(who)
        self.audit: list[tuple[str, dict[str, object]]] = []
        self._exports = ExportResponses(lambda *entry: self.audit.append(entry))

    def client(self) -> httpx.Client:
        return httpx.Client(base_url=ENDPOINT_DEFAULT, transport=httpx.MockTransport(self.handle))

    def handle(self, request: httpx.Request) -> httpx.Response:
        response = self._respond(request.url.path, request.read())
        return httpx.Response(response.status, headers=response.headers, content=response.body)

    def _respond(self, path: str, body: bytes) -> Response:
        if path in (START_PATH, PAGE_PATH):
            export = parse_export_request(path, body)
            query = Query(b"", caller=self._caller, export=export)
            return self._exports.response(export, self.store.respond(query, commit=False))
        return protocol_error(404, "not_found", "Not found")
