"""The sample bookshop of `faunadb dev --demo`, loaded through the public API.

The schema and the documents are one transaction each. A start that was interrupted between the two
is completed by the next one. A database that has any other content is never changed.
"""

from importlib.resources import files
from typing import Any

import httpx

SCHEMA_FILE = "bookshop.fsl"
TIMEOUT_S = 120.0
EXAMPLES = (
    'Book.byGenre("science fiction") { title, price, author { name } }',
    'Author.byName("Jules Verne").first()',
    'placeOrder("ada@example.com", "Frankenstein", 2)',
)
_IS_EMPTY = "Collection.all().toArray().every(each => Collection(each.name).all().isEmpty())"


class _RequestFailed(Exception):
    """The server could not be reached or refused a request."""


def load_demo(endpoint: str, secret: str) -> str:
    """Load the bookshop if the root database is empty, and return the outcome as a message."""
    try:
        return _load(endpoint, secret)
    except _RequestFailed as error:
        return f"WARNING: cannot load the sample data: {error}. Restart to try again."


def _load(endpoint: str, secret: str) -> str:
    headers = {"authorization": f"Bearer {secret}", "x-format": "simple"}
    with httpx.Client(
        base_url=endpoint, headers=headers, timeout=TIMEOUT_S, trust_env=False
    ) as http:
        listing = _request(http, "GET", "/schema/1/files")
        names = [file["filename"] for file in listing["files"]]
        if names and SCHEMA_FILE not in names:
            return (
                "The sample data was not loaded, because the database already has a schema. "
                "Choose another --data-dir to see it."
            )
        if not names:
            path = f"/schema/1/update?version={listing['version']}"
            _request(http, "POST", path, files={SCHEMA_FILE: _read("schema.fsl").encode()})
        query = f"if ({_IS_EMPTY}) {{\n{_read('documents.fql')}\n}}"
        _request(http, "POST", "/query/1", json={"query": query})
    return "\n  ".join(["The database has a sample bookshop. Try these queries:", *EXAMPLES])


def _read(name: str) -> str:
    return (files(__name__) / name).read_text(encoding="utf-8")


def _request(http: httpx.Client, method: str, path: str, **content: Any) -> Any:
    try:
        response = http.request(method, path, **content)
    except httpx.HTTPError as error:
        raise _RequestFailed(error) from None
    body = response.json()
    if not response.is_success:
        raise _RequestFailed(body.get("summary") or body["error"]["message"])
    return body
